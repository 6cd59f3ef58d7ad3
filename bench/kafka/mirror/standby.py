"""One Esker cluster is the standby of another: failover with lag, a new copy, and the planned way back."""

from typing import Any

from cases import compacted, transact
from cluster import AgeingCluster
from confluent_kafka import TopicPartition
from harness.failure import PATIENCE, wait_for
from scene import Scene, expect
from side import Side

TOPIC, GROUP = "standby-accounts", "standby-billing"


def latest(side: Side) -> dict[bytes, Any]:
    """The last committed record of each key. Each cluster compacts the earlier ones at its own pace."""
    return {record[2]: record for record in side.read({TOPIC: 1})[TOPIC, 0]}


def committed_offset(side: Side) -> int:
    consumer = side.consumer(GROUP)
    try:
        return consumer.committed([TopicPartition(TOPIC, 0)], PATIENCE)[0].offset
    finally:
        consumer.close()


def follow(scene: Scene) -> None:
    scene.run()
    scene.catch_up(TOPIC)
    scene.mirror("verify")
    expect("the copy differs", latest(scene.new), latest(scene.old))


def standby(scene: Scene) -> str:
    directory = scene.directory / "primary"
    directory.mkdir()
    primary = AgeingCluster(scene.cluster.esker, directory, {})
    forward = Scene(scene.args, scene.directory, scene.source, scene.cluster, primary.bootstrap_servers)
    reverse = Scene(scene.args, directory, scene.source, primary, scene.new.bootstrap)
    try:
        primary.bootstrap()
        seen = fail_over_and_back(forward, reverse)
        primary.check_health()
        return seen
    finally:
        forward.stop()
        reverse.stop()
        primary.stop(primary.nodes)


def fail_over_and_back(forward: Scene, reverse: Scene) -> str:
    first, second = forward.old, forward.new
    forward.configure("standby")
    reverse.configure("standby")
    compacted(first, TOPIC)
    first.alter(TOPIC, {"segment.ms": "600000"})
    # Here and below, the last round has an aborted transaction, whose records must not become the latest.
    transact(first, TOPIC, 1, range(20, 25))
    consumer = first.consumer(GROUP)
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 70)], asynchronous=False)
    consumer.close()
    follow(forward)
    wait_for("the group's offset is not copied", lambda: committed_offset(second), lambda offset: offset == 70)
    copied, end = latest(first), first.offsets(TOPIC)[1]

    forward.stop()
    first.write(TOPIC, ["never copied"])
    reverse.cluster.stop(reverse.cluster.nodes)
    forward.esker("mirror", "failover", TOPIC, "--yes")
    expect("the standby has other records after the failover", latest(second), copied)
    second.write(TOPIC, ["after the failover"])
    expect("the standby continues at another offset", latest(second)[b"after the failover"][0], end)
    transact(second, TOPIC, 1, range(30, 37))

    reverse.cluster.start(reverse.cluster.nodes)
    expect("adopt joins two histories", reverse.refusal("adopt", TOPIC).count("delete the topic"), 1)
    reverse.esker("topic", "delete", TOPIC, "--purge")
    follow(reverse)
    wanted = latest(second)
    reverse.mirror("promote", TOPIC, "--producers-stopped")
    reverse.stop()
    expect("the primary has other records after the way back", latest(first), wanted)
    expect("the group's offset is lost", committed_offset(first), 70)

    # After a planned switch the old side needs no new copy.
    transact(first, TOPIC, 1, range(40, 43))
    forward.mirror("adopt", TOPIC)
    follow(forward)
    return f"failover at offset {end}, a new copy, promotion back and adoption keep the last record of all {len(wanted)} keys"
