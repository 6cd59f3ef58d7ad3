"""Applications stop at the source, and continue on Esker after the promotion."""

import collections
import itertools
import os
import random
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

import connect
from cases import transact
from clients import Skip
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import ResourceType
from harness.apache import LIGHT_JVM
from harness.failure import PATIENCE, Failure, wait_for
from scene import Scene, expect
from side import Side, output

# Partition and offset.
Position = tuple[int, int]
# Reads so many committed records of a topic in a group, commits, and leaves. The arguments are servers, topic, group and count.
Member = Callable[[str, str, str, int], list[Position]]
PARTITIONS = 2


def program_member(command: list[str], bootstrap: str, topic: str, group: str, count: int) -> list[Position]:
    lines = output(*command, "member", bootstrap, topic, group, str(count)).splitlines()
    return [(int(partition), int(offset)) for partition, offset in map(str.split, lines)]


def librdkafka_member(protocol: str, bootstrap: str, topic: str, group: str, count: int) -> list[Position]:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": protocol, "log_level": 0,
                         "enable.auto.commit": False, "auto.offset.reset": "earliest", "isolation.level": "read_committed"})
    found: list[Position] = []

    def poll() -> int:
        messages = consumer.consume(count - len(found), 0.5)
        found.extend((message.partition() or 0, message.offset() or 0) for message in messages if not message.error())
        return len(found)

    try:
        consumer.subscribe([topic])
        wait_for("librdkafka gets too few records", poll, lambda so_far: so_far == count)
        consumer.commit(offsets=[TopicPartition(topic, index, last + 1) for index, last in dict(found).items()], asynchronous=False)
    finally:
        consumer.close()
    return found


def write(side: Side, topic: str, values: list[str]) -> None:
    """One batch in each partition."""
    producer, errors = side.producer({"linger.ms": 100}), []
    for number, value in enumerate(values):
        producer.produce(topic, value, partition=number % PARTITIONS, on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE)
    expect("a write failed", errors, [None] * len(values))


def groups(scene: Scene) -> str:
    old, new, topic, go = scene.old, scene.new, "groups-orders", str(scene.directory / "go-ring")
    environment = {**os.environ, "GOTOOLCHAIN": "local", "GOFLAGS": "-mod=readonly"}
    subprocess.run(["go", "build", "-o", go, "."], cwd=Path(connect.HERE, "go"), env=environment, check=True)
    members: dict[str, Member] = {
        "Java": partial(program_member, ["java", *LIGHT_JVM, "-cp", connect.compiled(scene.args, "java", "Ring.java"), "Ring"]),
        "franz-go": partial(program_member, [go, "franz"]),
        "librdkafka": partial(librdkafka_member, "classic"),
    }
    if scene.source.version.startswith("3."):
        print(f"SKIP  mirror case groups with the consumer protocol: Kafka {scene.source.version} does not enable it", flush=True)
    else:
        members["librdkafka-KIP-848"] = partial(librdkafka_member, "consumer")
    old.create(topic, PARTITIONS)
    transact(old, topic, PARTITIONS, range(6))
    write(old, topic, [str(number) for number in range(100)])
    scene.configure("groups")
    scene.run()
    with scene.leaders_moving({topic: PARTITIONS}):
        # More than a partition has, so each group commits in both, and stops inside a batch.
        read = {name: member(old.bootstrap, topic, f"groups-{name}", 90) for name, member in members.items()}
        scene.mirror("promote", topic)
    write(new, topic, ["after the promotion"] * 10)
    wanted = [(index, record[0]) for (_, index), records in new.read({topic: PARTITIONS}).items() for record in records]
    for name, member in members.items():
        read[name] += member(new.bootstrap, topic, f"groups-{name}", len(wanted) - len(read[name]))
        expect(f"{name} skips or repeats records", sorted(read[name], key=lambda position: position[0]), wanted)
    return f"{', '.join(members)} each read {len(wanted)} records once and in order"


def share_group(scene: Scene) -> str:
    old, new, topic, group = scene.old, scene.new, "pending-jobs", "pending-workers"
    if scene.source.version.startswith("3."):
        raise Skip(f"Kafka {scene.source.version} has no share groups")

    def work(side: Side, count: int) -> list[str]:
        options = ["--topic", topic, "--group", group, "--max-messages", str(count)]
        return sorted(scene.tool(side, "consumer.ConsoleShareConsumer", *options).split())

    finished, pending = ([f"{name}-{number:03}" for number in range(count)] for name, count in (("finished", 10), ("pending", 100)))
    old.create(topic, PARTITIONS, replicas=1)
    old.alter(group, {"share.auto.offset.reset": "earliest"}, ResourceType.GROUP)
    # The start offset that Kafka stores can lag behind the last acknowledgement.
    for jobs in (finished[:6], finished[6:]):
        write(old, topic, jobs)
        expect("Kafka delivers other jobs", work(old, len(jobs)), jobs)
    write(old, topic, pending)
    described = scene.tool(old, "consumer.group.ShareGroupCommand", "--describe", "--group", group).splitlines()
    starts = {int(cells[2]): int(cells[3]) for cells in map(str.split, described) if cells[:1] == [group]}
    wanted = sorted(record[4].decode() for (_, index), each in old.read({topic: PARTITIONS}).items() for record in each[starts[index]:])
    expect("Kafka's start offsets are not among the finished jobs", set(pending) <= set(wanted) < {*finished, *pending}, True)
    scene.configure("pending")
    scene.run()
    scene.catch_up(topic)
    expect("promote does not name the share group", f"share group {group}" in scene.refusal("promote", topic), True)
    scene.mirror("move-group", group)
    scene.mirror("promote", topic)
    expect("Esker delivers other jobs", work(new, len(wanted)), wanted)
    return f"a share group continues at Kafka's start offsets {starts}, and gets its {len(pending)} pending jobs"


def running(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is not None:
        raise Failure("the application exited", f"status {process.returncode}")


def streams(scene: Scene) -> str:
    """The second instance has no local state: it restores its counts from the mirrored changelog."""
    old, new, source, target = scene.old, scene.new, "streams-lines", "streams-counts"
    java = ["java", "-Xmx512m", *LIGHT_JVM, f"-Djava.io.tmpdir={scene.directory}",
            "-cp", connect.compiled(scene.args, "streams", "WordCount.java")]
    chance, expected = random.Random(7), collections.Counter[bytes]()

    def add_lines(side: Side) -> None:
        lines = [" ".join(f"word{chance.randrange(50)}" for _ in range(5)) for _ in range(300)]
        write(side, source, lines)
        expected.update(" ".join(lines).encode().split())

    def counts(side: Side) -> collections.Counter[bytes]:
        return collections.Counter({record[2]: int(record[4]) for each in side.read({target: PARTITIONS}).values() for record in each})

    def count_all(side: Side, state: str) -> subprocess.Popen[bytes]:
        counter = scene.spawn("streams", *java, "WordCount", side.bootstrap, source, target, "exactly_once_v2", scene.directory / state)

        def missing() -> int:
            running(counter)
            return (expected - counts(side)).total()

        wait_for("Streams does not count all words", missing, lambda words: not words, pause_max=1)
        return counter

    for topic in (source, target):
        old.create(topic, PARTITIONS)
    add_lines(old)
    scene.configure("streams")
    scene.run()
    counter = count_all(old, "state-old")
    with scene.leaders_moving(dict.fromkeys([source, target, f"count-{target}-counts-changelog"], PARTITIONS)):
        # It stops with work in progress, and more lines arrive afterwards.
        add_lines(old)
        counter.terminate()
        counter.wait(PATIENCE)
        before = counts(old).total()
        add_lines(old)
        scene.mirror("status", "--wait", f"{PATIENCE}s")
        expect("other topics were promoted", len(scene.mirror("promote", "*streams-*").splitlines()), 4)
    add_lines(new)
    counter = count_all(new, "state-new")
    counter.terminate()
    counter.wait(PATIENCE)
    expect("the counts are wrong", counts(new), expected)
    return f"all counts are right: {before} words were counted on Kafka, {expected.total() - before} on Esker"


def flink(scene: Scene) -> str:
    old, new, source, target, savepoint = scene.old, scene.new, "flink-in", "flink-out", scene.directory / "savepoint"
    java = ["java", "-Xmx1g", *LIGHT_JVM, f"-Djava.io.tmpdir={scene.directory}", f"-Dsavepoint={savepoint}",
            "-cp", connect.compiled(scene.args, "flink", "Copy.java")]
    numbers, lines = itertools.count(), list[str]()

    def add_lines(side: Side, count: int) -> None:
        lines.extend(f"line {next(numbers)}" for _ in range(count))
        write(side, source, lines[-count:])

    def copied(side: Side) -> list[str]:
        return [record[4].decode() for each in side.read({target: PARTITIONS}).values() for record in each]

    def copy_until(side: Side, count: int, options: list[str], restored: list[str]) -> None:
        job = scene.spawn("flink", *java, *options, "Copy", side.bootstrap, source, target, "INCREMENTING", scene.directory, *restored)

        def progress() -> int:
            running(job)
            return len(copied(side))

        wait_for("Flink does not copy", progress, lambda found: found >= count, pause_max=1)
        job.communicate(timeout=PATIENCE)
        expect("Flink does not stop with a savepoint", job.returncode, 0)

    for topic in (source, target):
        old.create(topic, PARTITIONS)
    # The job copies 1,000 lines a second, so the savepoint holds transactions.
    add_lines(old, 8000)
    scene.configure("flink")
    # The savepoint alone must give the position.
    scene.run("--set", "groups=none")
    with scene.leaders_moving(dict.fromkeys([source, target], PARTITIONS)):
        copy_until(old, 100, [], [])
        before = len(copied(old))
        add_lines(old, 200)
        scene.mirror("promote", "flink-*", "--set", "groups=none")
    add_lines(new, 200)
    # As the manual says. The old sink would commit its last transactions again, and only Kafka knows their producer ids.
    copy_until(new, len(lines), ["-Dsink=on-esker"], [savepoint.read_text()])
    expect("lines are missing or duplicated", sorted(copied(new)), sorted(lines))
    return f"each line is copied once: {before} on Kafka, {len(lines) - before} on Esker"
