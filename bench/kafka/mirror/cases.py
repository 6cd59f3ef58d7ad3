"""What a user does with `esker mirror`. Each case returns a line about what it saw."""

import itertools
import json
import os
import random
import re
import signal
import threading
import time
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import ResourceType
from harness.failure import PATIENCE, Failure, wait_for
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
    return sum(gateway.metric("esker_gateway_object_reads") for gateway in scene.cluster.gateways)


def evict(scene: Scene, topics: dict[str, int]) -> None:
    """Leaves the first segment of each partition in the bucket alone. Bookies keep the newest closed one, so there must be two."""
    scene.esker("cluster", "flush")
    for topic in topics:
        scene.new.alter(topic, {"local.retention.ms": "0"})

    def on_bookies() -> list[str]:
        urls = [f"http://{scene.cluster.gateways[0].address('console')}/api/v1/topics/{topic}/segments?partition={index}"
                for topic, count in topics.items() for index in range(count)]
        return [url for url in urls if json.load(urllib.request.urlopen(url, timeout=PATIENCE))["segments"][0]["bookies"]]

    wait_for("bookies keep offloaded segments", on_bookies, lambda left: not left, pause_max=1)
    # Empties the caches.
    scene.cluster.kill("gateway")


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
            with scene.leaders_moving(topics):
                first, _ = scene.run(), scene.run()
                scene.catch_up("copy-trimmed", "copy-compacted")
                first.kill()
                scene.cluster.kill("gateway-1")
            leader = old.leaders("copy-transactions")[0]
            scene.source.stop([leader])
            wait_for("Kafka elects no leader", lambda: old.leaders("copy-transactions")[0], lambda now: now not in (leader, -1))
            scene.source.start([leader])
            scene.run()
        finally:
            done.set()
        for writer in writers:
            writer.result()
    scene.catch_up(*topics)
    # A second segment in every partition.
    scene.esker("cluster", "flush")
    producer = old.producer()
    for topic, partitions in topics.items():
        for index in range(partitions):
            producer.produce(topic, "last", "last", index)
    expect("records are not acknowledged", producer.flush(PATIENCE), 0)
    scene.catch_up(*topics)
    wanted = scene.compare("at the source", topics)
    expect("nothing was aborted", wanted[0]["copy-transactions", 0] != wanted[1]["copy-transactions", 0], True)
    wait_for("the log start does not follow", lambda: scene.new.offsets("copy-trimmed"), lambda found: found == (7, 11))
    for key in ["retention.ms", "message.timestamp.type", "max.message.bytes", "cleanup.policy"]:
        expect(f"{key} differs", scene.new.configs("copy-append-time")[key], old.configs("copy-append-time")[key])
    lookups = {topic: old.seek(topic, wanted[0][topic, 0]) for topic in topics}
    printed = [old.kcat(topics, committed) for committed in (False, True)]
    expect("kcat misses records", sum(map(len, printed[0].values())), sum(map(len, wanted[0].values())))

    def agree(where: str) -> None:
        scene.expect_target(where, topics, wanted)
        for committed in (False, True):
            expect_records(f"kcat, {where}, committed={committed}", scene.new.kcat(topics, committed), printed[committed])
        expect(f"lookups differ {where}", {topic: scene.new.seek(topic, wanted[0][topic, 0]) for topic in topics}, lookups)

    agree("on bookies")
    scene.mirror("verify")
    scene.stop()
    evict(scene, topics)
    agree("in the bucket")
    expect("the bucket was read", object_reads(scene) > 0, True)
    scene.cluster.restore()
    agree("after recover")
    return f"{sum(map(len, wanted[0].values()))} records agree: on bookies, in the bucket, and after `esker recover`"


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
            with scene.leaders_moving({topic: partitions}):
                scene.mirror("status", "--wait", f"{PATIENCE}s")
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


def unreplicated(scene: Scene) -> str:
    """Records with acks=1 are acknowledged above the high watermark while a follower is stalled. The promotion must wait for them."""
    old, topic, values = scene.old, "unreplicated-orders", [str(number) for number in range(5)]
    old.create(topic)
    scene.configure("unreplicated")
    scene.run()
    scene.catch_up(topic)
    (leader,) = old.leaders(topic)
    producer, errors = old.producer({"enable.idempotence": False, "acks": 1}), []
    producer.list_topics(topic, PATIENCE)
    follower = scene.source.processes[next(node for node in reversed(scene.source.processes) if node != leader)]
    follower.send_signal(signal.SIGSTOP)
    try:
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        producer.flush(PATIENCE)
        expect("a write failed", errors, [None] * len(values))
        # With groups to copy, the plan would wait until Kafka has removed the stalled broker.
        command = [scene.cluster.esker, "mirror", "promote", scene.file, topic, "--producers-stopped", "--set=groups=", *scene.connect]
        status = scene.spawn("promote", *command).wait(2 * PATIENCE)
    finally:
        follower.send_signal(signal.SIGCONT)
    printed = (scene.directory / "promote.log").read_text()
    if status or "grew after the fence" in printed:
        raise Failure("promote does not wait for the source's log end", printed)
    expect("acked records stay behind", [record[4].decode() for record in scene.new.read({topic: 1})[topic, 0]], values)
    return f"Esker has the {len(values)} records that one replica lacked"


def back(scene: Scene) -> str:
    old, topic = scene.old, "back-orders"
    old.create(topic, 2)
    transact(old, topic, 2, range(4))
    scene.configure("back")
    scene.run()
    with scene.leaders_moving({topic: 2}):
        scene.catch_up(topic)
        scene.mirror("promote", topic)
        transact(scene.new, topic, 2, range(10, 18))
        scene.mirror("back", topic, "--finish")
    # A new leader reports its high watermark a moment later.
    ends = [scene.new.offsets(topic, index) for index in range(2)]
    wait_for("the ends differ", lambda: [old.offsets(topic, index) for index in range(2)], lambda found: found == ends)
    wanted = scene.new.read({topic: 2})
    expect_records("back at the source", old.read({topic: 2}), wanted)
    expect_records("kcat", old.kcat({topic: 2}, True), scene.new.kcat({topic: 2}, True))
    old.write(topic, ["the source accepts producers again"])
    return f"{sum(map(len, wanted.values()))} committed records have the same offsets in Kafka"


def share(scene: Scene) -> str:
    topic, group = "share-jobs", "workers"
    compacted(scene.old, topic)
    scene.old.alter(topic, {"cleanup.policy": "delete"})
    transact(scene.old, topic, 1, range(20, 26))
    scene.configure("share")
    scene.run()
    with scene.leaders_moving({topic: 1}):
        scene.catch_up(topic)
        scene.mirror("promote", topic)
    scene.new.write(topic, ["after the promotion"])
    wanted = [record[0] for record in scene.new.read({topic: 1})[topic, 0]]
    scene.new.alter(group, {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"}, ResourceType.GROUP)
    options = ["--topic", topic, "--group", group, "--property", "print.offset=true", "--max-messages", str(len(wanted))]
    output = scene.tool(scene.new, "consumer.ConsoleShareConsumer", *options)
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
    scene.source.start([node])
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
    with scene.leaders_moving({topic: 1}):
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
