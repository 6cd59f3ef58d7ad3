"""What a user does with `esker mirror`. Each case returns a line about what it saw."""

import itertools
import os
import random
import re
import subprocess
import threading
import time
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from cluster import GATEWAYS
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import ResourceType
from failure import PATIENCE, Failure, wait_for
from scene import Scene, expect, expect_records
from side import Side

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def transact(side: Side, topic: str, partitions: int, rounds: Any) -> None:
    """Two producers interleave their transactions, and abort some."""
    producers = [side.producer({"transactional.id": f"{topic}-{number}"}) for number in range(2)]
    for producer in producers:
        producer.init_transactions(PATIENCE)
    chance = random.Random(topic)
    for turn in rounds:
        for producer in producers:
            producer.begin_transaction()
        for step in range(4):
            producers[step % 2].produce(topic, f"{turn}.{step}", f"key {step}", turn % partitions)
            producers[step % 2].flush(PATIENCE)
        for number, producer in enumerate(producers):
            try:
                (producer.abort_transaction if (turn + number) % 3 == 0 or chance.random() < 0.2 else producer.commit_transaction)(PATIENCE)
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                producer.abort_transaction(PATIENCE)


def compacted(side: Side, topic: str) -> None:
    """A topic that Kafka's cleaner has been through: gaps, tombstones with delete horizons, markers without records."""
    side.create(topic, 1, {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.001"})
    transact(side, topic, 1, range(6))
    producer = side.producer()
    for number in range(60):
        producer.produce(topic, None if number > 55 else f"value {number}", f"key {number % 10}")
    producer.flush(PATIENCE)

    def cleaned() -> int:
        side.write(topic, ["filler"])
        return sum(record[2].startswith(b"key") for record in side.read({topic: 1})[topic, 0])

    wait_for("Kafka's cleaner does not run", cleaned, lambda left: left == 10, pause_max=1)


def object_reads(scene: Scene) -> float:
    pages = [urllib.request.urlopen(f"http://{scene.cluster.address(node, 'http')}/metrics", timeout=PATIENCE).read() for node in GATEWAYS]
    return sum(float(found) for page in pages for found in re.findall(rb"^esker_gateway_object_reads\S* (\S+)", page, re.MULTILINE))


def copy(scene: Scene) -> str:
    old, done = scene.old, threading.Event()
    topics = {f"copy-{name}": 3 for name in [*CODECS, "transactions"]} | {"copy-append-time": 1, "copy-trimmed": 1}
    for topic, partitions in topics.items():
        old.create(topic, partitions, {"message.timestamp.type": "LogAppendTime"} if topic == "copy-append-time" else {})
    old.write("copy-append-time", ["a", "b", "c"])
    old.write("copy-trimmed", [str(number) for number in range(10)])
    for future in old.admin.delete_records([TopicPartition("copy-trimmed", 0, 7)]).values():
        future.result(PATIENCE)
    compacted(old, "copy-compacted")
    # Otherwise each cluster would go on compacting it at its own pace.
    old.alter("copy-compacted", {"cleanup.policy": "delete", "segment.ms": "604800000"})
    topics["copy-compacted"] = 1

    def produce() -> None:
        producers = {codec: old.producer({"compression.type": codec, "linger.ms": 100}) for codec in CODECS}
        for number in itertools.takewhile(lambda _: not done.wait(0.05), itertools.count()):
            for codec, producer in producers.items():
                producer.produce(f"copy-{codec}", f"value {number} " * 20, f"key {number}", headers=[("number", str(number).encode())])
        expect("records are not acknowledged", [producer.flush(PATIENCE) for producer in producers.values()], [0] * len(CODECS))

    scene.configure("copy")
    scene.mirror("check")
    with ThreadPoolExecutor() as pool:
        rounds = itertools.takewhile(lambda _: not done.wait(0.1), itertools.count())
        writers = [pool.submit(produce), pool.submit(transact, old, "copy-transactions", 3, rounds)]
        try:
            first, _ = scene.run(), scene.run()
            scene.catch_up("copy-trimmed", "copy-compacted")
            first.kill()
            scene.cluster.kill(GATEWAYS[0])
            leader = old.leaders("copy-transactions")[0]
            scene.source.stop([leader])
            wait_for("Kafka elects no leader", lambda: old.leaders("copy-transactions")[0], lambda now: now not in (leader, -1))
            scene.source.launch([leader])
            scene.run()
        finally:
            done.set()
        for writer in writers:
            writer.result()
    scene.catch_up(*topics)
    wanted = scene.compare("live", topics)
    expect("nothing was aborted", wanted[0]["copy-transactions", 0] != wanted[1]["copy-transactions", 0], True)
    wait_for("the log start does not follow", lambda: scene.new.offsets("copy-trimmed"), lambda found: found == (7, 10))
    for key in ["retention.ms", "message.timestamp.type", "max.message.bytes", "cleanup.policy"]:
        expect(f"{key} differs", scene.new.configs("copy-append-time")[key], old.configs("copy-append-time")[key])
    lookups = {topic: old.seek(topic, wanted[0][topic, 0]) for topic in topics}
    expect("lookups differ", {topic: scene.new.seek(topic, wanted[0][topic, 0]) for topic in topics}, lookups)
    scene.mirror("verify")
    scene.stop()
    scene.esker("cluster", "flush")
    scene.cluster.restore()
    scene.expect_target("after recover", topics, wanted)
    expect("lookups in the bucket differ", {topic: scene.new.seek(topic, wanted[0][topic, 0]) for topic in topics}, lookups)
    expect("the bucket was read", object_reads(scene) > 0, True)
    return f"{sum(map(len, wanted[0].values()))} records agree, also from the bucket after `esker recover`"


def promote(scene: Scene) -> str:
    old, new, topic, partitions = scene.old, scene.new, "promote-orders", 100
    old.create(topic, partitions)
    scene.configure("promote")
    scene.run()
    acked: list[bytes | None] = []
    numbers, done = itertools.count(), threading.Event()

    def produce(side: Side) -> None:
        """Until `done`, or until the cluster rejects a record."""
        producer, errors = side.producer(), list[object]()
        while not errors and not done.wait(0.005):
            number = next(numbers)
            try:
                producer.produce(topic, str(number), partition=number % partitions,
                                 on_delivery=lambda error, message: errors.append(error) if error else acked.append(message.value()))
                producer.poll(0)
            except KafkaException:
                return
        producer.flush(PATIENCE if not errors else 1)

    with ThreadPoolExecutor() as pool:
        try:
            writer = pool.submit(produce, old)
            # The group's offset must exist in every partition, and some get their leader late.
            wait_for("the source acknowledges nothing", lambda: Counter(int(value or 0) % partitions for value in acked[:]),
                     lambda counts: min(counts[index] for index in range(partitions)) > 3)
            consumer = old.consumer("promote-billing")
            consumer.commit(offsets=[TopicPartition(topic, index, 3) for index in range(partitions)], asynchronous=False)
            consumer.close()
            wait_for("the mirror lags", lambda: scene.attempt("status")[1], lambda got: got and got[0]["lag_records"] < 2 * partitions)
            started = time.monotonic()
            scene.mirror("promote", topic)
            seconds = time.monotonic() - started
            writer.result(PATIENCE)
            before, writer = len(acked), pool.submit(produce, new)
            wait_for("Esker acknowledges nothing", lambda: len(acked), lambda count: count > before + partitions)
        finally:
            done.set()
    records = new.read({topic: partitions})
    stored = Counter(record[4] for each in records.values() for record in each)
    expect("acked records are missing or duplicated", [value for value in acked if stored[value] != 1], [])
    at_source = old.read({topic: partitions})
    expect_records("before the cut-over", {key: each[: len(at_source[key])] for key, each in records.items()}, at_source)

    consumer, first = new.consumer("promote-billing"), dict[Any, Any]()
    consumer.subscribe([topic])

    def resumed() -> int:
        for message in consumer.consume(1000, 0.2):
            if not message.error():
                first.setdefault(message.partition(), message.offset())
        return len(first)

    wait_for("the group does not resume", resumed, lambda count: count == partitions)
    consumer.close()
    expect("the group resumes elsewhere", set(first.values()), {3})
    return f"{len(acked)} acked records are there once; promote took {seconds:.1f} s for {partitions} partitions (goal: 5 s)"


def back(scene: Scene) -> str:
    old, topic = scene.old, "back-orders"
    old.create(topic, 2)
    transact(old, topic, 2, range(4))
    scene.configure("back")
    scene.run()
    scene.catch_up(topic)
    scene.mirror("promote", topic)
    transact(scene.new, topic, 2, range(10, 18))
    scene.mirror("back", topic, "--finish")
    wanted = scene.new.read({topic: 2})
    expect_records("back at the source", old.read({topic: 2}), wanted)
    expect("the ends differ", [old.offsets(topic, index) for index in range(2)], [scene.new.offsets(topic, index) for index in range(2)])
    old.write(topic, ["the source accepts producers again"])
    return f"{sum(map(len, wanted.values()))} committed records have the same offsets in Kafka"


def share(scene: Scene) -> str:
    topic, group = "share-jobs", "workers"
    compacted(scene.old, topic)
    scene.old.alter(topic, {"cleanup.policy": "delete"})
    transact(scene.old, topic, 1, range(20, 26))
    scene.configure("share")
    scene.run()
    scene.catch_up(topic)
    scene.mirror("promote", topic)
    scene.new.write(topic, ["after the promotion"])
    wanted = [record[0] for record in scene.new.read({topic: 1})[topic, 0]]
    scene.new.alter(group, {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"}, ResourceType.GROUP)
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{scene.args.tools}/*", "org.apache.kafka.tools.consumer.ConsoleShareConsumer"]
    options = ["--bootstrap-server", scene.target, "--topic", topic, "--group", group, "--property", "print.offset=true"]
    output = subprocess.run([*java, *options, "--max-messages", str(len(wanted))], capture_output=True, text=True, timeout=PATIENCE).stdout
    expect("a share group gets other records", sorted(map(int, re.findall(r"Offset:(\d+)", output))), wanted)
    return f"a share group gets the {len(wanted)} committed records"


def diverge(scene: Scene) -> str:
    old, recreated, truncated, planted = scene.old, "diverge-recreated", "diverge-truncated", "diverge-planted"
    for side, middle in ((old, "b"), (scene.new, "planted")):
        side.create(planted)
        side.write(planted, ["a", middle, "c"], int(time.time()) // 3600 * 3_600_000, {"enable.idempotence": False})
    for topic in (recreated, truncated):
        old.create(topic, replicas=1)
        old.write(topic, [f"before {number}" for number in range(10)])
    scene.configure("diverge")
    scene.mirror("adopt", planted)
    status, lines = scene.attempt("verify", planted)
    expect("verify misses the planted record", (status, [bool(line["difference"]) for line in lines]), (1, [True]))
    scene.run()
    scene.catch_up(recreated, truncated)
    wanted = scene.new.read({recreated: 1, truncated: 1})

    # The mirror must find the difference by itself: it sees no shorter log in between.
    scene.stop()
    old.admin.delete_topics([recreated])[recreated].result(PATIENCE)
    old.create(recreated)
    (node,) = old.leaders(truncated)
    scene.source.stop([node])
    (log,) = (scene.source.data(node) / f"{truncated}-0").glob("*.log")
    os.truncate(log, log.stat().st_size // 2)
    scene.source.launch([node])
    for topic in (recreated, truncated):
        old.write(topic, [f"after {number}" for number in range(12)])
    scene.run()

    def reasons() -> dict[str, str]:
        return {line["topic"]: each["stopped"] for line in scene.attempt("status")[1] for each in line["partitions"] if each["stopped"]}

    found = wait_for("the mirror does not stop", reasons, lambda found: recreated in found and truncated in found, pause_max=1)
    expect_records("after the stop", scene.new.read({recreated: 1, truncated: 1}), wanted)
    return "; ".join(f"{topic}: {reason}" for topic, reason in found.items())


def archive(scene: Scene) -> str:
    old, topic = scene.old, "archive-events"
    old.create(topic, 1, {"retention.ms": "60000"})
    scene.configure("archive", "keep-history = true\n")
    scene.run()
    scene.catch_up(topic)
    transact(old, topic, 1, range(20))
    scene.catch_up(topic)
    wanted = scene.compare("while Kafka has the records", {topic: 1})
    end = old.offsets(topic)[1]
    time.sleep(60)
    wait_for("Kafka's retention does not run", lambda: old.offsets(topic), lambda found: found[0] == end, pause_max=2)
    old.write(topic, ["later"])
    scene.catch_up(topic)
    for each in wanted:
        each[topic, 0] += old.read({topic: 1})[topic, 0]
    if scene.new.configs(topic)["retention.ms"] != "-1":
        raise Failure("the archive has the source's retention", scene.new.configs(topic)["retention.ms"])
    scene.stop()
    scene.esker("cluster", "flush")
    scene.cluster.restore()
    scene.expect_target("from the archive", {topic: 1}, wanted)
    expect("the bucket was read", object_reads(scene) > 0, True)
    return f"Kafka starts at offset {end}; Esker replays all {len(wanted[0][topic, 0])} records from the bucket"
