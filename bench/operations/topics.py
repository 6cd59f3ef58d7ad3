"""Steps that change, write and read topics."""

import random
import time
from functools import partial

import groups
from harness.client import error_name
from harness.failure import Failure, wait_for
from harness.script import Step
from model import FORWARD, HOUR_MS, Config, Record, Topic
from wire import Log, Message
from world import MIRROR, PLAIN, SOURCE, Skipped, Undecided, World, partition_of, position

PARTITIONS_MAX = 3
ANY_SIZE = "16000000"
REJECTIONS = ("MESSAGE_TOO_LARGE", "MESSAGE_SIZE_TOO_LARGE", "INVALID_RECORD", "INVALID_TIMESTAMP", "POLICY_VIOLATION")


def configs_of(world: World, step: Step, partitions: int) -> Config:
    """Creates the topics that the configs name. A timer topic needs a target with the same number of partitions."""
    config = {key: value for key, value in step.args.items() if "." in key}
    for key in (FORWARD, "esker.check.topic"):
        if step.target not in PLAIN:
            config.pop(key, None)
        elif config.get(key, "default") != "default":
            config[key] = create_target(world, f"due{partitions}" if key == FORWARD else f"checks{partitions}", partitions)
    return config


def create_target(world: World, alias: str, partitions: int) -> str:
    name = world.name(alias)
    if name not in world.targets:
        if world.main.partition_counts(name) == {0}:
            world.change(alias, "topic", "create", name, f"--partitions={partitions}", f"--config=max.message.bytes={ANY_SIZE}")
        world.main.wait_for_topic(name, partitions)
        world.targets[name] = time.time()
    return name


def options(config: Config) -> list[str]:
    return [f"--config={key}={'' if value == 'default' else value}" for key, value in config.items()]


def create(world: World, step: Step) -> None:
    if step.target == MIRROR:
        raise Skipped("only a mirror creates this topic")
    if world.find(step.target):
        world.once("create again")
    partitions = int(step.args.get("partitions", 1))
    config = {key: value for key, value in configs_of(world, step, partitions).items() if value}
    world.change(step.target, "topic", "create", world.name(step.target), f"--partitions={partitions}", *options(config))
    if world.find(step.target):
        raise Failure("a topic is gone", f"{world.name(step.target)} could be created again")
    groups.follow_pattern(world, register(world, step.target, partitions, config), True)


def register(world: World, alias: str, partitions: int, config: Config) -> Topic:
    name, acked = world.name(alias), time.time()
    world.kafka(alias).wait_for_topic(name, partitions)
    described = world.query(alias, "topic", "describe", name).documents()[0]
    world.topics.append(Topic(alias, name, described["id"], partitions, [(acked, config)], changed=acked))
    return world.topics[-1]


def ensure(world: World, alias: str) -> Topic:
    """Creates a topic on its first use, so that a shrunk script needs no step for that."""
    if not world.find(alias) and not world.find(alias, "deleted"):
        create(world, Step("create", alias))
    return world.get(alias)


def alter(world: World, step: Step) -> None:
    topic = ensure(world, step.target)
    changes = configs_of(world, step, topic.partitions)
    if not changes:
        raise Skipped("no config")
    # The CLI takes an empty value for a removal.
    if "cli" in step.args and "" not in changes.values():
        world.change(topic.alias, "topic", "alter", topic.name, *options(changes))
    elif (error := world.kafka(topic.alias).configure(topic.name, changes)) != "NONE":
        raise Skipped(error)
    is_first = not topic.ever(FORWARD)
    topic.configs.append((time.time(), {key: value for key, value in (topic.config | changes).items() if value != "default"}))
    if is_first and FORWARD in topic.config:
        for record in topic.records:
            if record.is_safe:
                topic.schedule(record)


def repeat_configs(world: World, topic: Topic) -> None:
    if topic.outdated:
        wanted = configs_of(world, Step("alter", topic.alias, topic.config), topic.partitions)
        changes = {key: "default" for config in topic.outdated for key in config} | wanted
        if changes and (error := world.main.configure(topic.name, changes)) != "NONE":
            raise Undecided(f"the configs cannot be set again: {error}")
        topic.configs += [(time.time(), config) for config in [*topic.outdated, wanted]]
        topic.outdated = []


def grow(world: World, step: Step) -> None:
    topic = ensure(world, step.target)
    if topic.partitions == PARTITIONS_MAX or topic.alias == MIRROR:
        raise Skipped("enough partitions")
    world.change(topic.alias, "topic", "alter", topic.name, f"--partitions={topic.partitions + 1}")
    topic.partitions += 1
    set_state(world, topic, "live")


def set_state(world: World, topic: Topic, state: str) -> None:
    world.advance()
    topic.state, topic.changed = state, time.time()
    wait_for("a gateway does not show a change of a topic", partial(world.kafka(topic.alias).partition_counts, topic.name),
             lambda counts: min(counts) >= topic.partitions if state == "live" else counts == {0})


def delete(world: World, step: Step) -> None:
    topic, is_purge = world.get(step.target), "purge" in step.args
    if topic.alias == MIRROR:
        world.stop_mirrors()
    world.change(topic.alias, "topic", "delete", topic.name, *["--purge"] * is_purge)
    if topic.config.get("esker.deletion.protection") == "true" and not topic.inherited:
        raise Failure("a protected topic is deleted", topic.name)
    # A topic that was never written is purged at once.
    set_state(world, topic, "purged" if is_purge or all(record.lost for record in topic.records) else "deleted")
    groups.follow_pattern(world, topic, False)
    # Backups have no offsets of deleted topics.
    for commit in topic.commits.values():
        commit.flushed = False


def undelete(world: World, step: Step) -> None:
    topic = world.get(step.target, "deleted")
    groups.follow_pattern(world, topic, True)
    try:
        world.change(topic.alias, "topic", "undelete", topic.name, f"--id={topic.id}")
    except Skipped as rejection:
        if world.find(topic.alias):
            raise
        raise Failure("a deleted topic cannot be undeleted", str(rejection)) from None
    set_state(world, topic, "live")
    repeat_configs(world, topic)
    topic.after = topic.after or " after `topic undelete`"


def purge(world: World, step: Step) -> None:
    topic = world.get(step.target, "deleted")
    world.change(topic.alias, "topic", "purge", topic.name, f"--id={topic.id}")
    topic.state, topic.changed = "purged", time.time()


def compose(world: World, step: Step, key: str) -> Message:
    """`key` is a letter, in upper case for a tombstone, or `_` for no key."""
    world.next_id += 1
    headers = {"id": b"%d" % world.next_id, "tag": step.args.get("tag", "x").encode()}
    if "delay" in step.args:
        headers["esker.delay.ms"] = step.args["delay"].encode()
    value = random.Random(f"{world.prefix} {world.next_id}").randbytes(int(step.args.get("bytes", 20)) // 2).hex().encode()
    return Message(int(time.time() * 1000) - int(step.args.get("hours-old", 0)) * HOUR_MS, None if key == "_" else key.lower().encode(),
                   None if key.isupper() else value, headers)


def produce(world: World, step: Step) -> None:
    if "if-deleted" in step.args and not world.find(step.target):
        {"create": create, "undelete": undelete}[step.args["if-deleted"]](world, Step("", step.target))
    topic, ending = ensure(world, step.target), step.args.get("transaction")
    if topic.following:
        raise Skipped("the topic is read-only")
    kafka, index = world.kafka(topic.alias), partition_of(topic, step)
    messages = [compose(world, step, key) for key in step.args.get("keys", "k")]
    topic.sent |= {message.id: message for message in messages}
    if ending:
        response, ended = kafka.transact(topic.name, index, messages, ending == "commit")
    else:
        response, ended = kafka.append(topic.name, index, messages), "NONE"
    if (error := error_name(response.error_code)) in REJECTIONS:
        raise Skipped(f"{error}: {response.error_message}")
    if (error, ended) != ("NONE", "NONE"):
        raise Undecided(f"Produce: {error}, EndTxn: {ended}")
    if ending == "abort":
        topic.aborted |= {message.id for message in messages}
        return
    marker = response.base_offset + len(messages) if ending else None
    for offset, message in enumerate(messages, response.base_offset):
        stamped = response.log_append_time_ms
        topic.add(Record(index, offset, message, message.timestamp if stamped < 0 else stamped, marker))


def delete_records(world: World, step: Step) -> None:
    topic, is_purge = world.get(step.target), "purge" in step.args and "topic undelete-records" in world.site.commands
    index, before = partition_of(topic, step), position(topic, step)
    world.change(topic.alias, "topic", "delete-records", topic.name, f"--partition={index}", f"--before={before}", *["--purge"] * is_purge)
    deleted = {record for record in topic.records if record.partition == index and record.offset < before}
    topic.release(deleted)
    for record in deleted:
        record.allow_trim()
        record.final |= is_purge


def undelete_records(world: World, step: Step) -> None:
    topic, is_partial = world.get(step.target), "percent" in step.args
    if not any(record.trimmable for record in topic.records):
        world.once(step.verb)
    index, first = partition_of(topic, step), position(topic, step)
    world.change(topic.alias, "topic", "undelete-records", topic.name, *[f"--partition={index}", f"--from={first}"] * is_partial)
    expect_back(topic, [each for each in topic.records if not is_partial or each.partition == index and each.offset >= first])


def expect_back(topic: Topic, records: list[Record]) -> None:
    for record in records:
        record.trimmable = record.final
    topic.after, topic.undeleted = " after `undelete-records`", time.time()


def move(world: World, step: Step) -> None:
    topic = world.get(step.target)
    attempt(world, topic, "partition", "move", f"{topic.name}/{partition_of(topic, step)}", "--to", step.args.get("to", "gateway-1"))


def declare_lost(world: World, step: Step) -> None:
    topic = world.get(step.target)
    world.once(step.verb)
    attempt(world, topic, "bucket", "declare-lost", f"{topic.name}/{partition_of(topic, step)}", "--yes")


def force_close(world: World, step: Step) -> None:
    topic = world.get(step.target)
    world.once(step.verb)
    attempt(world, topic, "bookie", "force-close", f"{topic.name}/{partition_of(topic, step)}", "--yes")


def acknowledge(world: World, step: Step) -> None:
    topic = world.get(step.target)
    world.once(step.verb)
    attempt(world, topic, "topic", "deletions", topic.name, "--acknowledge")


def attempt(world: World, topic: Topic, *arguments: str) -> None:
    """A command that must lose nothing, whether it succeeds, fails or is interrupted."""
    if not (result := world.cluster(topic.alias).run(*arguments, seconds=5)).ok:
        raise Skipped(result.err.strip())


def check(world: World, step: Step) -> None:
    check_topic(world, world.get(step.target))


def check_topic(world: World, topic: Topic) -> list[Log]:
    kafka = world.kafka(topic.alias)
    if topic.alias == MIRROR:
        topic.partitions = max(topic.partitions, min(kafka.partition_counts(topic.name)))
    try:
        logs = [kafka.read(topic.name, index) for index in range(topic.partitions)]
    except Failure as failure:
        # Kafka's protocol has only an error code.
        reason = world.cluster(topic.alias).run("consume", topic.name, "--from=earliest", "--to-end", "--skip-lost", seconds=40).err
        raise Failure(f"a topic cannot be read{topic.after}", f"{topic.name}: {failure}; {reason[-500:]}") from None
    for index, log in enumerate(logs):
        if topic.alias == MIRROR:
            note_copies(topic, index, log)
        world.advance()
        topic.check(index, log)
        # Compaction can pass between two fetches of one read, but then the next read is right.
        if (revived := set(topic.revived(index, log))) and revived & set(topic.revived(index, kafka.read(topic.name, index))):
            raise Failure(f"a deleted key has returned{topic.after}", f"{topic.name}: {revived}, offsets {list(log.messages)}")
    if topic.alias not in (SOURCE, MIRROR):
        groups.check(world, topic)
    topic.after = ""
    return logs


def note_copies(topic: Topic, index: int, log: Log) -> None:
    """The mirror's acks are not visible, so a copy counts as acked once a consumer has received it."""
    known = {record.message.id for record in topic.records}
    for original in topic.peers[0].records:
        found = log.messages.get(original.offset)
        if original.partition == index and found and found.id == original.message.id and found.id not in known:
            topic.records.append(Record(index, original.offset, original.message, original.timestamp, original.marker))
