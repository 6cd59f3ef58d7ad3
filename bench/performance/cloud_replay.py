"""Cold replay by one librdkafka consumer from a bucket with cloud timing, for topics of 12, 64 and 300 partitions.

    bench/performance/run cloud_replay target/release/esker target/release/esker-bench

Runs `esker standalone` with default cache settings against `esker-bench s3`. Before each
replay the broker restarts with an empty cache. Exits with 1 if a target is missed.

With --delays, the first topic is replayed with each delay and without any instead; with --kit, by Kafka's Java consumer too.
With --native, `esker consume` is compared with librdkafka's performance client instead."""

import argparse
import json
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from harness.addresses import free_address, joined
from harness.failure import PATIENCE, wait_for
from harness.launcher import STANDALONE, Cluster

# The least rate of a topic, against that of the first width.
RATIO_MIN = {64: 0.8, 300: 0.6}
DELAYED_RATIO_MIN = 0.7
AMPLIFICATION_MAX = 1.15
SECOND_GETS_MAX = 0.05
MIB = 1 << 20
# The scrub's GETs would be counted as the replay's. The other settings only shorten the offload before the first round.
SETTINGS = ["gateway.objects.scrub-interval=0s", "gateway.objects.share-wait=2s", "gateway.objects.concurrency=16",
            "gateway.objects.cache.store.offload-requests=32"]


@dataclass
class Result:
    rate: float  # MB/s
    gets: int
    amplification: float
    read_ahead: int  # bytes, the highest sample
    resident: int  # bytes, the peak of the whole process


class Rig:
    """The bucket and the broker."""

    def __init__(self, options: argparse.Namespace, directory: str) -> None:
        self.options, self.s3 = options, joined(free_address())
        self.broker = Cluster(options.esker, Path(directory), STANDALONE, options=[f"--set={each}" for each in SETTINGS + options.set],
                              environment={"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"})
        self.node, self.kafka = self.broker.nodes[0], self.broker.bootstrap_servers
        timing = ["--first-byte-ms", str(options.first_byte_ms), "--request-mbps", str(options.request_mbps)]
        self.bucket = subprocess.Popen([options.bench, "s3", "--listen", self.s3, *timing], stdout=subprocess.PIPE, text=True)
        assert self.bucket.stdout
        self.broker.bucket_url = self.bucket.stdout.readline().strip()

    def close(self) -> None:
        self.broker.stop([self.node])
        self.bucket.kill()
        self.bucket.wait()

    def restart(self, keeps_cache: bool = False) -> None:
        self.broker.stop([self.node], signal.SIGTERM)
        if not keeps_cache:
            shutil.rmtree(self.node.data / "cache", ignore_errors=True)
        self.broker.start([self.node])

    def esker(self, *arguments: str) -> str:
        return self.broker.require(*arguments).out

    def take_reads(self) -> tuple[int, int]:
        """GETs and their bytes since the last call."""
        gets, size = urllib.request.urlopen(f"http://{self.s3}/_reads", data=b"", timeout=60).read().split()
        return int(gets), int(size)

    def set_timing(self, first_byte_ms: int) -> None:
        mbps = self.options.request_mbps if first_byte_ms else 0
        urllib.request.urlopen(f"http://{self.s3}/_timing/{first_byte_ms}/{mbps}", data=b"", timeout=60)

    def read_ahead(self) -> int:
        metrics = self.node.get("/metrics")
        return sum(map(int, re.findall(r'accounted_bytes\{part="read-ahead"\} (\d+)', metrics)))

    def read_ahead_budget(self) -> int:
        settings = map(json.loads, self.esker("config", "show", "--all", "--node", "gateway-1", "--json").splitlines())
        value = next(setting["value"] for setting in settings if setting["key"].endswith("scan.read-ahead-total"))
        number, unit = re.findall(r"(\d+)(\w+)", value)[0]
        return int(number) << 10 * ["B", "KiB", "MiB", "GiB"].index(unit)

    def peak_resident(self) -> int:
        with open(f"/proc/{self.node.pid}/status") as status:
            return int(re.findall(r"VmHWM:\s+(\d+)", status.read())[0]) << 10

    def has_leaders(self, width: int) -> bool:
        admin = AdminClient({"bootstrap.servers": self.kafka, "log_level": 0})
        try:
            for offset in admin.list_offsets({TopicPartition(topic(width), index): OffsetSpec.latest() for index in range(width)}).values():
                offset.result(PATIENCE)
        except KafkaException:
            return False
        return True

    def is_offloaded(self, width: int) -> bool:
        """Whether the records of the benchmark are only in the bucket."""
        segments = map(json.loads, self.esker("segment", "list", topic(width), "--json").splitlines())
        tiers = [segment["tier"] for segment in segments if segment["state"] == "closed"]
        return tiers.count("bookies, object") == width and set(tiers) == {"object", "bookies, object"}


def topic(width: int) -> str:
    return f"replay-{width}"


def produce(rig: Rig, width: int, records: int, record_bytes: int) -> None:
    wait_for("partitions have no leader", lambda: rig.has_leaders(width), bool)
    producer = Producer({"bootstrap.servers": rig.kafka, "batch.size": 65536, "linger.ms": 50, "enable.idempotence": True})
    run = max(1, min(50, records // width))
    for number in range(records):
        producer.produce(topic(width), os.urandom(record_bytes), partition=number // run % width)
        if number % 50_000 == 49_999:
            producer.flush(PATIENCE)
    assert producer.flush(PATIENCE) == 0


def fill(rig: Rig, widths: list[int], records: int) -> None:
    """A restart closes the open segments. The newest closed segment stays on bookies, so a tiny one follows."""
    rig.restart()
    for width in widths:
        rig.esker("topic", "create", topic(width), "--partitions", str(width), "--config", "local.retention.ms=0")
        produce(rig, width, records, rig.options.record_bytes)
    rig.restart()
    for width in widths:
        produce(rig, width, width, 0)
    rig.restart()
    print("waiting for the offload", file=sys.stderr, flush=True)
    wait_for("the records are still on bookies", lambda: all(rig.is_offloaded(width) for width in widths), bool)


def replay(rig: Rig, width: int, records: int, keeps_cache: bool = False) -> Result:
    rig.restart(keeps_cache)
    wait_for("partitions have no leader", lambda: all(map(rig.has_leaders, rig.options.partitions)), bool)
    # By default the client pauses for a second whenever its queue is full.
    consumer = Consumer({"bootstrap.servers": rig.kafka, "group.id": "replay", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10})
    consumer.list_topics(topic(width), PATIENCE)
    samples, done = [0], threading.Event()

    def sample() -> None:
        while not done.wait(0.1):
            samples.append(rig.read_ahead())

    threading.Thread(target=sample, daemon=True).start()
    rig.take_reads()
    began, left = time.monotonic(), records + width
    consumer.assign([TopicPartition(topic(width), index, 0) for index in range(width)])
    while left > 0:
        messages = consumer.consume(min(left, 10_000), 0.1)
        if error := next(filter(None, (message.error() for message in messages)), None):
            sys.exit(f"the replay of {width} partitions failed: {error}")
        left -= len(messages)
        if time.monotonic() > began + PATIENCE:
            sys.exit(f"the replay of {width} partitions timed out with {left} records left")
    seconds, (gets, fetched) = time.monotonic() - began, rig.take_reads()
    done.set()
    consumer.close()
    consumed = records * rig.options.record_bytes
    return Result(consumed / seconds / 1e6, gets, fetched / consumed, max(samples), rig.peak_resident())


def replay_by_java(rig: Rig, width: int, records: int) -> float:
    """MB/s with default settings, from the moment at which the consumer has its partitions."""
    rig.restart()
    wait_for("partitions have no leader", lambda: rig.has_leaders(width), bool)
    command = ["java", "-cp", f"{rig.options.kit}/libs/*", "org.apache.kafka.tools.ConsumerPerformance", "--bootstrap-server", rig.kafka,
               "--topic", topic(width), "--num-records", str(records), "--group", f"java-{time.time_ns()}"]
    header, row = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()[-2:]
    figures = dict(zip(header.split(", "), row.split(", "), strict=True))
    assert int(figures["data.consumed.in.nMsg"]) >= records, row
    return records * rig.options.record_bytes / int(figures["fetch.time.ms"]) / 1e3


def measure_delays(rig: Rig) -> list[str]:
    options, width = rig.options, rig.options.partitions[0]
    options.partitions, records = [width], options.megabytes * 1_000_000 // options.record_bytes
    fill(rig, [width], records)
    clients = {"librdkafka": lambda: replay(rig, width, records).rate}
    if options.kit:
        clients["Java"] = lambda: replay_by_java(rig, width, records)
    print(f"{options.megabytes} MB in {width} partitions, median of {options.rounds} rounds\n")
    print("| client | first byte, ms | MB/s | against no delay |\n" + "|---" * 4 + "|")
    missed = []
    for name, client in clients.items():
        rates: dict[int, list[float]] = {delay: [] for delay in [0, *options.delays]}
        for delay in list(rates) * options.rounds:
            rig.set_timing(delay)
            rates[delay].append(client())
        for delay, measured in rates.items():
            ratio = statistics.median(rate / base for rate, base in zip(measured, rates[0], strict=True))
            print(f"| {name} | {delay} | {statistics.median(measured):.0f} | {ratio:.2f} |", flush=True)
            missed += [f"{name} at {delay} ms"] if ratio < DELAYED_RATIO_MIN else []
    return missed


def measure_native(rig: Rig) -> list[str]:
    options, missed = rig.options, []
    records = options.megabytes * 1_000_000 // options.record_bytes
    fill(rig, options.partitions, records)

    def rate(width: int, *command: str) -> float:
        rig.restart()
        wait_for("partitions have no leader", lambda: all(map(rig.has_leaders, options.partitions)), bool)
        began, environment = time.monotonic(), rig.broker.connection | {"LD_LIBRARY_PATH": f"{options.library}/src"}
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment) as client:
            subprocess.run(["wc", "-c"], stdin=client.stdout, stdout=subprocess.DEVNULL, check=True)
        assert client.returncode == 0, f"{command[0]} failed with {width} partitions"
        return float(options.megabytes / (time.monotonic() - began))

    for width in options.partitions:
        native = [options.esker, "consume", topic(width), "--from=earliest", f"--max={records}"]
        kafka = [f"{options.library}/examples/rdkafka_performance", "-C", f"-b{rig.kafka}", f"-t{topic(width)}", "-o0", f"-c{records}",
                 "-Xfetch.queue.backoff.ms=10", *(f"-p{index}" for index in range(width))]
        pairs = [(round(rate(width, *native)), round(rate(width, *kafka))) for _ in range(options.rounds)]
        ratio = statistics.median(ours / theirs for ours, theirs in pairs)
        print(f"{width} partitions: {ratio:.2f}; MB/s of `esker consume` and librdkafka: {pairs}", flush=True)
        missed += [f"native at {width} partitions"] if ratio < 1 else []
    return missed


def measure(rig: Rig) -> list[str]:
    """Prints the results. Returns the targets that were missed."""
    options, widths = rig.options, rig.options.partitions
    records = options.megabytes * 1_000_000 // options.record_bytes
    fill(rig, widths, records)
    budget = rig.read_ahead_budget()
    cold: dict[int, list[Result]] = {width: [] for width in widths}
    warm = {}
    for number in range(1, options.rounds + 1):
        for width in widths:
            cold[width].append(replay(rig, width, records))
            print(f"round {number}, {width} partitions: {cold[width][-1].rate:.0f} MB/s", file=sys.stderr, flush=True)
            if number == options.rounds:
                warm[width] = replay(rig, width, records, keeps_cache=True)
    print(f"{options.megabytes} MB a topic, {options.first_byte_ms} ms to the first byte, {options.request_mbps} MB/s a request, "
          f"median of {options.rounds} rounds, read-ahead budget {budget // MIB} MiB\n")
    print(f"| partitions | MB/s | against {widths[0]} | bytes fetched per byte | GETs | peak read-ahead, MiB | peak process memory, MiB "
          "| second replay: GETs | MB/s |\n" + "|---" * 9 + "|")
    missed = []
    for width, results in cold.items():
        ratio = statistics.median(result.rate / first.rate for result, first in zip(results, cold[widths[0]], strict=True))
        amplification, read_ahead = max(result.amplification for result in results), max(result.read_ahead for result in results)
        second = warm[width].gets / results[-1].gets
        print(f"| {width} | {statistics.median(result.rate for result in results):.0f} | {ratio:.2f} | {amplification:.2f} "
              f"| {results[-1].gets} | {read_ahead // MIB} | {max(result.resident for result in results) // MIB} "
              f"| {warm[width].gets} ({second:.2f}) | {warm[width].rate:.0f} |")
        # A connection may overdraw the budget by one chunk, and a chunk can be a little larger than its estimate.
        targets = {"rate": ratio >= RATIO_MIN.get(width, 0), "bytes fetched": amplification <= AMPLIFICATION_MAX,
                   "read-ahead": read_ahead <= budget * 1.01 + MIB, "second replay": second <= SECOND_GETS_MAX}
        missed += [f"{name} at {width} partitions" for name, is_met in targets.items() if not is_met]
    return missed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("bench")
    parser.add_argument("--megabytes", type=int, default=400, help="size of each topic; the bucket holds all in memory (default 400)")
    parser.add_argument("--rounds", type=int, default=5, help="interleaved rounds (default 5)")
    parser.add_argument("--partitions", type=int, nargs="+", default=[12, 64, 300], help="widths; the first is the baseline")
    parser.add_argument("--record-bytes", type=int, default=1000, help="default 1000")
    parser.add_argument("--first-byte-ms", type=int, default=30, help="default 30")
    parser.add_argument("--request-mbps", type=int, default=80, help="MB/s of each request, 0 for unlimited (default 80)")
    parser.add_argument("--delays", type=int, nargs="+", metavar="MS", help="times to the first byte to compare with no delay")
    parser.add_argument("--kit", help="with --delays: a directory that kit.sh has filled")
    parser.add_argument("--native", action="store_true", help="compare `esker consume` with librdkafka")
    parser.add_argument("--library", required=True, help="librdkafka's directory")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the broker")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="esker-replay-") as directory:
        rig = Rig(options, directory)
        try:
            missed = measure_delays(rig) if options.delays else measure_native(rig) if options.native else measure(rig)
        finally:
            rig.close()
    if missed:
        sys.exit("\nmissed: " + "; ".join(missed))


if __name__ == "__main__":
    main()
