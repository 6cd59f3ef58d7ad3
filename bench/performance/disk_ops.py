"""Device operations of one bookie under keyed traffic of small batches: produce, cold catch-up and offload.

    bench/performance/run disk_ops target/release/esker --loop

Runs `esker standalone`. With --loop (as root), its data is on a file system of its own in
memory, and other users of the machine's disks do not disturb the counts. Without it, they are those of the device that holds the temporary
directory, which must be otherwise idle. A default gp3 volume allows 3,000 operations of up to 256 KiB per second. Exits with 1 if a
target is missed."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import astuple, dataclass
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from harness.failure import PATIENCE, wait_for
from harness.launcher import STANDALONE, Cluster

READS_PER_MB_MAX = 40
WRITTEN_PER_BYTE_MAX = 3
RECORD_BYTES = 1000
TOPIC = "keyed"
NO_SORTING = "bookie.upkeep.sort-bytes=0B"


@dataclass
class Counts:
    reads: float
    read_bytes: float
    writes: float
    written_bytes: float
    seconds: float

    def since(self, before: "Counts") -> "Counts":
        return Counts(*(now - then for now, then in zip(astuple(self), astuple(before), strict=True)))


@contextmanager
def loop_file_system(directory: str) -> Iterator[str]:
    """A sparse ext4 image in memory, with a file system journal as on a cloud volume."""
    with tempfile.NamedTemporaryFile(prefix="esker-disk-", dir="/dev/shm") as image:
        image.truncate(8 << 30)
        subprocess.run(["mkfs.ext4", "-qF", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", image.name], check=True)
        os.mkdir(mount := f"{directory}/disk")
        subprocess.run(["mount", "-o", "loop,discard", image.name, mount], check=True)
        try:
            yield mount
        finally:
            subprocess.run(["umount", mount], check=True)


class Rig:
    """The broker and its device."""

    def __init__(self, options: argparse.Namespace, directory: str, disk: str) -> None:
        self.options, self.directory, self.data = options, directory, f"{disk}/data"
        self.broker = Cluster(options.esker, Path(directory), STANDALONE)
        self.broker.nodes[0].data, self.kafka = Path(self.data), self.broker.bootstrap_servers
        device = os.stat(disk).st_dev
        self.statistics = f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat"
        if not os.path.exists(self.statistics):
            sys.exit(f"{disk} is not on a block device: use --loop, or set TMPDIR")

    def restart(self, *settings: str, bucket: str = "") -> None:
        self.broker.stop(self.broker.nodes, signal.SIGTERM)
        self.drop_cache()
        self.broker.bucket_url, self.broker.options = bucket, [f"--set={each}" for each in [*settings, *self.options.set]]
        self.broker.start(self.broker.nodes)

    def create_topic(self) -> None:
        self.broker.require("topic", "create", TOPIC, "--partitions", str(self.options.partitions))

    def ends(self) -> list[int]:
        """The end offset of each partition. Empty while a partition has no leader."""
        admin = AdminClient({"bootstrap.servers": self.kafka, "log_level": 0})
        partitions = [TopicPartition(TOPIC, index) for index in range(self.options.partitions)]
        try:
            offsets = admin.list_offsets(dict.fromkeys(partitions, OffsetSpec.latest()))
            return [offsets[partition].result(PATIENCE).offset for partition in partitions]
        except KafkaException:
            return []

    def metric(self, name: str) -> float:
        return self.broker.nodes[0].metric(f"esker_{name} ")

    def counts(self) -> Counts:
        with open(self.statistics) as statistics:
            fields = list(map(int, statistics.read().split()))
        # The kernel counts a cache flush as a write too.
        return Counts(fields[0], fields[2] * 512, fields[4] - fields[15], fields[6] * 512, time.monotonic())

    def settle(self, seconds: float) -> None:
        """Waits until the partitions have leaders, and the device has written next to nothing for so long."""
        wait_for("partitions have no leader", self.ends, bool)

        def is_quiet() -> bool:
            before = self.counts()
            time.sleep(seconds)
            return self.counts().since(before).written_bytes < 1e6

        wait_for("the device stays busy", is_quiet, bool)

    def drop_cache(self) -> None:
        for directory, _, names in os.walk(self.data):
            for name in filter(lambda name: name.endswith(".journal"), names):
                with open(f"{directory}/{name}", "rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def produce(rig: Rig) -> list[str]:
    """The client batches as by default, and its queue is unlimited. Returns the targets that were missed."""
    rate, records = rig.options.rate, rig.options.rate * rig.options.seconds
    producer = Producer({"bootstrap.servers": rig.kafka, "batch.num.messages": rig.options.batch_records,
                         "queue.buffering.max.messages": 0, "queue.buffering.max.kbytes": 2**31 - 1, "message.timeout.ms": 0})
    before = rig.counts()
    for number in range(records):
        producer.produce(TOPIC, os.urandom(RECORD_BYTES), key=str(number))
        if number % 5 == 0:
            producer.poll(0)
            time.sleep(max(0, before.seconds + number / rate - time.monotonic()))
    assert producer.flush(PATIENCE) == 0
    counts, payload = rig.counts().since(before), records * RECORD_BYTES
    entries, journal = rig.metric("bookie_add_bytes_total"), rig.metric("bookie_journal_group_bytes_sum")
    print(f"produce of {payload / 1e6:.0f} MB at {payload / 1e6 / counts.seconds:.1f} MB/s: {counts.writes / counts.seconds:.0f} device "
          f"writes per second, {counts.written_bytes / payload:.2f} bytes written per byte (entries {entries / payload:.2f}, block heads "
          f"and padding {(journal - entries) / payload:.2f}, zeros, sorting and metadata {(counts.written_bytes - journal) / payload:.2f})")
    return ["bytes written"] if counts.written_bytes > WRITTEN_PER_BYTE_MAX * payload else []


def report(step: str, counts: Counts, payload: int) -> list[str]:
    reads = counts.reads / payload * 1e6
    print(f"| {step} | {payload / 1e6:.1f} | {reads:.1f} | {counts.read_bytes / payload:.1f} |", flush=True)
    return [step] if reads > READS_PER_MB_MAX else []


def catch_up(rig: Rig, files: str, partitions: int) -> list[str]:
    records = left = sum(rig.ends()[:partitions])
    # By default the client pauses for a second whenever its queue is full.
    consumer = Consumer({"bootstrap.servers": rig.kafka, "group.id": "cold", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10})
    rig.drop_cache()
    before = rig.counts()
    consumer.assign([TopicPartition(TOPIC, index, 0) for index in range(partitions)])
    while left > 0:
        messages = consumer.consume(min(left, 10_000), 0.1)
        if error := next(filter(None, (message.error() for message in messages)), None):
            sys.exit(f"the catch-up of {partitions} partitions failed: {error}")
        left -= len(messages)
        if time.monotonic() > before.seconds + PATIENCE:
            sys.exit(f"the catch-up of {partitions} partitions timed out with {left} records left")
    counts = rig.counts().since(before)
    consumer.close()
    return report(f"catch-up of {partitions} partitions, {files}", counts, records * RECORD_BYTES)


def offload(rig: Rig) -> list[str]:
    """The restart makes the newest files unsorted again."""
    rig.restart("gateway.objects.share-wait=1s", NO_SORTING, bucket=f"file://{rig.directory}/bucket")
    before = rig.counts()
    wait_for("the segments are not offloaded",
             lambda: rig.metric("gateway_offloaded_bytes_total") > 0 and rig.metric("gateway_offload_backlog_bytes") == 0, bool)
    return report("offload", rig.counts().since(before), int(rig.metric("gateway_offloaded_bytes_total")))


def measure(rig: Rig) -> list[str]:
    partitions = rig.options.partitions
    rig.restart()
    rig.create_topic()
    rig.settle(1)
    missed = produce(rig)
    print("\n| step | MB | device reads per MB | bytes read per byte |\n" + "|---" * 4 + "|")
    for count in partitions, max(1, partitions // 10):
        rig.restart(NO_SORTING)
        rig.settle(1)
        missed += catch_up(rig, "newest file unsorted", count)
    rig.restart("bookie.upkeep.gc-interval=1s")
    rig.settle(8)
    for count in 1, max(1, partitions // 10), partitions:
        missed += catch_up(rig, "sorted", count)
        # The bookie remembers for five seconds which extents it has loaded.
        time.sleep(5)
    return missed + offload(rig)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("--loop", action="store_true", help="count on a loop device in memory; requires root")
    parser.add_argument("--partitions", type=int, default=100, help="default 100")
    parser.add_argument("--rate", type=int, default=5000, help="records of 1,000 bytes per second (default 5000)")
    parser.add_argument("--seconds", type=int, default=30, help="how long to produce (default 30)")
    parser.add_argument("--batch-records", type=int, default=10_000,
                        help="maximum records per batch; 1 keeps batches small on a busy machine (default 10000, as in librdkafka)")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the broker")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="esker-disk-"))
        rig = Rig(options, directory, stack.enter_context(loop_file_system(directory)) if options.loop else directory)
        stack.enter_context(rig.broker)
        missed = measure(rig)
    if missed:
        sys.exit("\nmissed: " + "; ".join(missed))


if __name__ == "__main__":
    main()
