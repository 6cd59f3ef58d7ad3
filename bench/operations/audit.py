"""The end of every script: all that is owed is delivered, all that can be undeleted returns, and every gap has a recorded cause."""

from contextlib import suppress

import mirrors
import queues
import topics
from harness.failure import Failure
from harness.script import Step
from model import Topic
from wire import Log
from world import MIRROR, PLAIN, SOURCE, Skipped, World


def check_all(world: World) -> None:
    world.tried.clear()
    for topic in world.live():
        topics.check_topic(world, topic)
        if any(each.rejected for each in topic.subscriptions.values()):
            queues.read_target(world, f"{topic.name}.dlq")


def finish(world: World) -> None:
    world.stop_mirrors()
    for alias in (*PLAIN, SOURCE, MIRROR):
        if world.find(alias, "deleted") and not world.find(alias):
            topics.undelete(world, Step("undelete", alias))
    for topic in world.live():
        logs = topics.check_topic(world, topic)
        for name in topic.subscriptions:
            queues.drain(world, topic, name)
        # The acks have ended the holds, so retention may delete those records now.
        world.advance()
        queues.check_timers(world, topic)
        if "topic undelete-records" in world.site.commands:
            check_deletions(world, topic, logs)
            if any(log.start for log in logs):
                undo(world, topic)
                check_deletions(world, topic, topics.check_topic(world, topic))


def undo(world: World, topic: Topic) -> None:
    if topic.following:
        with suppress(Skipped):
            mirrors.failover(world, Step("failover"))
    topics.alter(world, Step("alter", topic.alias, {"retention.ms": "-1", "retention.bytes": "-1"}))
    topic.inherited = [config | {"retention.ms": "-1", "retention.bytes": "-1"} for config in topic.inherited]
    try:
        topics.undelete_records(world, Step("undelete-records", topic.alias))
    except Skipped as rejection:
        world.site.log(f"{world.prefix}   {rejection}")
        topics.expect_back(topic, topic.records)


def check_deletions(world: World, topic: Topic, logs: list[Log]) -> None:
    gone = [record for record in topic.records if record.offset not in logs[record.partition].messages]
    if not gone:
        return
    entries = world.query(topic.alias, "topic", "deletions", topic.name).documents()

    def causes(partition: int, offset: int) -> set[str]:
        return {each["cause"] for each in entries if each["partition"] == partition and each["from"] <= offset < each["to"]}

    for record in gone:
        # A restore that loses a commit marker aborts the transaction. Its records stay in the log.
        is_aborted = record.lost and record.marker is not None and causes(record.partition, record.marker) & {"lost", "jump"}
        if not (is_aborted or causes(record.partition, record.offset)):
            raise Failure("a deletion is not recorded", f"{topic.name}: {record} is gone; entries: {entries}")
