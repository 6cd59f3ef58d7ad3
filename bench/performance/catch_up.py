"""A consumer that is behind: Esker (three bookies; one gateway, and three) against three brokers of Apache Kafka, with librdkafka.

    bench/performance/run catch_up target/release/esker [backlog json]

`backlog` is 2.5 GB of 1 KB records in 12 partitions; `json` is 1.5 million keyed JSON records with lz4 in 24. Esker's tail caches
have 256 MiB together, and there is no bucket. Each round writes a new topic and reads it once. Before the first round, Kafka is
read until its rate stops rising. librdkafka has one thread for each leader, so `json` also runs with all of Kafka's leaders on one broker.
Rates are in thousand records per second."""

import argparse
import json
import mmap
import os
import random
import re
import statistics
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic
from harness.apache import ApacheKafka
from harness.client import Client
from harness.failure import PATIENCE
from harness.launcher import Cluster, node_names, running
from kafka.protocol.admin import IncrementalAlterConfigsRequest

SETTINGS = {"gateway.objects.url": '""', "metadata.objects.url": '""'}
KAFKA_PROPERTIES = "min.insync.replicas=2\nlog.segment.delete.delay.ms=200\n"
ONE_LEADER = "Kafka with one leader"
BACKLOG_RECORDS, JSON_RECORDS = 2_500_000, 1_500_000


@dataclass
class Workload:
    partitions: int
    records: int
    # A command that takes -b and -t.
    producer: list[str]


def write_events(path: Path) -> None:
    draw = random.Random(1)
    with path.open("w") as file:
        for number in range(JSON_RECORDS):
            user = draw.randrange(100_000)
            event = {"id": number, "user": user, "page": f"/items/{draw.randrange(5000)}", "agent": "Mozilla/5.0 (X11; Linux x86_64)",
                     "session": f"{draw.getrandbits(96):x}", "ms": draw.randrange(900), "country": draw.choice(["de", "fr", "us", "jp"]),
                     "kind": "view"}
            print(f"u{user}", json.dumps(event), sep="\t", file=file)


def timed(command: list[str]) -> tuple[str, float]:
    began = time.monotonic()
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=PATIENCE).stdout, time.monotonic() - began


@contextmanager
def written(client: list[str], servers: str, workload: Workload, one_leader: bool) -> Iterator[tuple[float, Callable[[], float]]]:
    """The produce rate of a new topic, and a function that consumes it and returns the rate. Both are in thousand records/s."""
    def consume() -> float:
        # By default the client pauses for a second whenever its queue is full. A start at `beginning` would add half a second.
        output, seconds = timed([*client, "-C", *target, "-o0", f"-c{workload.records}", "-X", "fetch.queue.backoff.ms=10",
                                 *(f"-p{index}" for index in range(workload.partitions))])
        assert int(re.findall(r"(\d+) messages \(\d+ bytes\) consumed", output)[-1]) == workload.records, output
        return workload.records / seconds / 1e3

    admin, topic = AdminClient({"bootstrap.servers": servers, "log_level": 0}), f"t{time.time_ns()}"
    target = ["-b", servers, "-t", topic]
    placement = {"replica_assignment": [[1, 2, 3]] * workload.partitions} if one_leader else {"replication_factor": 3}
    admin.create_topics([NewTopic(topic, workload.partitions, **placement)])[topic].result(PATIENCE)
    time.sleep(1)
    yield workload.records / timed([workload.producer[0], *target, *workload.producer[1:]])[1] / 1e3, consume
    admin.delete_topics([topic])[topic].result(PATIENCE)
    time.sleep(1)
    os.sync()


def purge_at_once(cluster: Cluster) -> None:
    """Like Kafka, Esker then frees the disk when a topic is deleted."""
    client, configs = Client("Esker", cluster.brokers), [{"name": "esker.topic.undelete.ms", "config_operation": 0, "value": "0"}]
    request = {"resources": [{"resource_type": 4, "resource_name": "", "configs": configs}]}
    assert not client.call(client.any_broker, IncrementalAlterConfigsRequest, 0, request, lambda whole: whole.responses[0]).error_code
    client.close()


def disk_rate(cluster: Cluster) -> float:
    """MB/s of direct, sequential reads of one bookie's newest journal files, 4 MiB at a time."""
    files = sorted(cluster.bookies[0].data.rglob("*.journal"))[-10:-2]
    total, began = 0, time.monotonic()
    with mmap.mmap(-1, 4 << 20) as buffer:
        for path in files:
            # The files of a deleted topic can be freed meanwhile.
            with suppress(FileNotFoundError), open(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as file:
                while (count := file.readinto(buffer)) == len(buffer):
                    total += count
    return total / (time.monotonic() - began) / 1e6


def compare(client: list[str], workload: Workload, systems: dict[str, str], disk: Cluster | None, rounds: int) -> None:
    for system, servers in systems.items():
        with written(client, servers, workload, system == ONE_LEADER) as (_, consume):
            warm_up = [consume() for _ in range(3 if "Kafka" in system else 1)]
            while len(warm_up) > 1 and max(warm_up[-2:]) > 1.05 * max(warm_up[:-2]):
                warm_up.append(consume())
        print(f"warm-up, {system}: {[round(rate) for rate in warm_up]}", flush=True)
    rates: dict[str, dict[str, list[float]]] = {"produce": defaultdict(list), "consume": defaultdict(list)}
    for system, servers in list(systems.items()) * rounds:
        with written(client, servers, workload, system == ONE_LEADER) as (produced, consume):
            rates["produce"][system].append(produced)
            rates["consume"][system].append(consume())
            if disk and servers == disk.bootstrap_servers:
                rates["consume"]["raw disk"].append(disk_rate(disk))
    for operation, measured in rates.items():
        for system, ours in measured.items():
            ratios = {f"against {other}": round(statistics.median(a / b for a, b in zip(ours, theirs, strict=True)), 2)
                      for other, theirs in measured.items() if "Esker" in system and "Esker" not in other}
            print(f"{operation}, {system}: {[round(rate) for rate in ours]} {ratios or ''}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("workloads", nargs="*", default=["json", "backlog"], help="default: both")
    parser.add_argument("--library", required=True, help="librdkafka's directory")
    parser.add_argument("--kit", required=True, type=Path, help="a directory that kit.sh has filled")
    parser.add_argument("--rounds", type=int, default=5, help="default 5")
    options = parser.parse_args()
    os.environ["LD_LIBRARY_PATH"] = f"{options.library}/src"
    client = [f"{options.library}/examples/rdkafka_performance"]
    with (running(options.esker, node_names(gateways=1), SETTINGS | {"gateway.tail-cache": "256MiB"}, mtls=True) as esker,
          running(options.esker, node_names(gateways=3), SETTINGS | {"gateway.tail-cache": "85MiB"}, mtls=True) as wide,
          ApacheKafka(options.kit / "libs", esker.directory / "kafka", KAFKA_PROPERTIES, count=3, jvm=()) as kafka):
        events = esker.directory / "events"
        workloads = {
            "backlog": Workload(12, BACKLOG_RECORDS, [*client, "-P", "-a-1", "-s1000", f"-c{BACKLOG_RECORDS}", "-Xbatch.size=262144",
                                                      "-Xqueue.buffering.max.kbytes=65536"]),
            "json": Workload(24, JSON_RECORDS, ["kcat", "-P", "-K\t", "-zlz4", "-Xenable.idempotence=true", "-l", str(events)]),
        }
        if unknown := set(options.workloads) - set(workloads):
            parser.error(f"unknown workload {unknown.pop()}; choose from {', '.join(workloads)}")
        purge_at_once(esker)
        purge_at_once(wide)
        kafka.spawn()
        write_events(events)
        kafka.start()
        for name in options.workloads:
            print(f"== {name}", flush=True)
            systems = {"Esker with one gateway": esker.bootstrap_servers, "Esker with three": wide.bootstrap_servers}
            systems |= dict.fromkeys(["Kafka", ONE_LEADER] if name == "json" else ["Kafka"], kafka.bootstrap_servers)
            compare(client, workloads[name], systems, esker if name == "backlog" else None, options.rounds)


if __name__ == "__main__":
    main()
