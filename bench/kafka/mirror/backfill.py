"""How fast a full topic is copied: by `esker mirror`, by MirrorMaker 2, and what Esker takes from its own producers."""

import json
import os
import re
import statistics
import subprocess
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import connect
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import OffsetSpec
from harness.addresses import free_address, joined
from harness.failure import PATIENCE, Failure
from scene import Scene, expect

RECORD_BYTES = 1024
# The manual's limits for one mirror process with 2,000 partitions.
BUFFER_MIB_MAX, MEMORY_MIB_MAX = 256, 512
MIRROR_MAKER = """\
clusters = old, new
old.bootstrap.servers = {old}
new.bootstrap.servers = {new}
old->new.enabled = true
old->new.topics = {topic}
new->old.emit.heartbeats.enabled = false
emit.heartbeats.enabled = false
emit.checkpoints.enabled = false
sync.topic.acls.enabled = false
sync.topic.configs.enabled = false
replication.factor = 3
offset.storage.partitions = 1
status.storage.partitions = 1
tasks.max = {tasks}
new.producer.batch.size = 1000000
new.producer.linger.ms = 5
"""


def fill(scene: Scene, topic: str, partitions: int, records: int, replicas: int) -> None:
    scene.old.create(topic, partitions, replicas=replicas)
    producer, value = scene.old.producer({"linger.ms": 50, "batch.size": 1_000_000}), os.urandom(RECORD_BYTES)
    for number in range(records):
        while len(producer) > 50_000:
            producer.poll(0.01)
        producer.produce(topic, value, partition=number % partitions)
    producer.flush(10 * PATIENCE)


def rate(scene: Scene, topic: str, partitions: int, records: int) -> float:
    """MB/s from the first record in Esker to the last, which leaves out the start of the process."""
    started, first, last, progress = 0.0, 0, 0, time.monotonic()
    while last < records:
        time.sleep(0.05 if partitions < 1000 else 1)
        if len(scene.new.leaders(topic)) == partitions:
            request = {TopicPartition(topic, index): OffsetSpec.latest() for index in range(partitions)}
            try:
                now = sum(future.result(PATIENCE).offset for future in scene.new.admin.list_offsets(request).values())
            except KafkaException:
                now = last
            if now > last:
                last, progress = now, time.monotonic()
            if last and not started:
                started, first = progress, last
        if time.monotonic() > progress + 2 * PATIENCE:
            raise Failure("the copy stalls", f"{topic}: {last} of {records} records")
    return (records - first) * RECORD_BYTES / 1e6 / (progress - started) if progress > started else float("nan")


def backfill(scene: Scene) -> str:
    topic, partitions, records = "backfill-events", 12, scene.args.megabytes * 1_000_000 // RECORD_BYTES
    fill(scene, topic, partitions, records, 3)
    rates: dict[str, list[float]] = {"produce": [], "mirror": [], "MirrorMaker 2": []}
    for turn in range(scene.args.rounds):
        bench = [scene.cluster.esker.with_name("esker-bench"), "produce", "--topic", f"own-{turn}", "--partitions", str(partitions)]
        report = subprocess.run([*bench, "--records", str(records), "--json", *scene.connect], check=True, capture_output=True).stdout
        rates["produce"].append(json.loads(report)["produce"]["megabytes_per_second"])

        scene.configure("backfill", f'prefix = "turn-{turn}."\n')
        scene.run()
        rates["mirror"].append(rate(scene, f"turn-{turn}.{topic}", partitions, records))
        scene.stop()

        # The alias names the copy, and the offsets of the connector.
        settings = MIRROR_MAKER.replace("old", f"old{turn}").format(
            **{f"old{turn}": scene.source.bootstrap_servers}, new=scene.new.bootstrap, topic=topic, tasks=os.cpu_count())
        (scene.directory / "mm2.properties").write_text(settings)
        main = "org.apache.kafka.connect.mirror.MirrorMaker"
        java = ["java", "-Xmx2g", "-cp", connect.libraries(scene.args)]
        scene.spawn("mirror-maker", *java, main, scene.directory / "mm2.properties", "--clusters", "new")
        rates["MirrorMaker 2"].append(rate(scene, f"old{turn}.{topic}", partitions, records))
        scene.stop()
        for name in (f"own-{turn}", f"turn-{turn}.{topic}", f"old{turn}.{topic}"):
            scene.esker("topic", "delete", name, "--purge")
    own, mirror, maker = map(statistics.median, rates.values())
    each = "; ".join(f"{name} {' '.join(f'{value:.0f}' for value in values)}" for name, values in rates.items())
    return f"MB/s: {each}. The mirror has {mirror / own:.2f} of the produce rate (goal 0.7), {mirror / maker:.1f} of MirrorMaker 2 (1.5)"


def wide(scene: Scene) -> str:
    topic, partitions, records = "wide-events", scene.args.partitions, scene.args.megabytes * 1_000_000 // RECORD_BYTES
    fill(scene, topic, partitions, records, 1)
    scene.configure("wide")
    address, done = joined(free_address()), threading.Event()
    process = scene.run("--http", address)

    def buffer_samples() -> list[int]:
        samples: list[int] = []
        while not done.wait(0.05):
            with suppress(OSError):
                page = urllib.request.urlopen(f"http://{address}/metrics", timeout=PATIENCE).read()
                samples += map(int, re.findall(rb"^esker_mirror_buffer_bytes (\d+)", page, re.MULTILINE))
        return samples

    with ThreadPoolExecutor() as pool:
        samples = pool.submit(buffer_samples)
        try:
            found = rate(scene, topic, partitions, records)
        finally:
            done.set()
    buffers = max(samples.result()) >> 20
    memory = int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0]) >> 10
    seen = f"{partitions} partitions at {found:.0f} MB/s, with at most {buffers} MiB of buffers and {memory} MiB of memory"
    if buffers > BUFFER_MIB_MAX or memory > MEMORY_MIB_MAX:
        raise Failure("the mirror uses too much memory", seen)
    status, lines = scene.attempt("verify")
    expect("the copy differs", (status, sum(line["records"] for line in lines)), (0, records))
    return seen
