"""Throughput of Java share consumers on Esker and on Apache Kafka, in interleaved rounds.

    bench/performance/run share_speed target/release/esker

Each round consumes the same backlog with a new group and implicit acknowledgement. The first round warms the JVMs up and is not
counted. Both brokers are single nodes with default settings, except that Kafka assigns partitions sooner."""

import argparse
import os
import statistics
import time
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from confluent_kafka import Producer, admin
from harness import apache
from harness.launcher import running
from share_clients import Program

HERE = Path(__file__).resolve().parent
PROGRAM = HERE.parent / "kafka/clients/java/Share.java"
TOPIC = "backlog"


def fill(bootstrap: str, options: argparse.Namespace) -> None:
    client = admin.AdminClient({"bootstrap.servers": bootstrap})
    client.create_topics([admin.NewTopic(TOPIC, options.partitions)])[TOPIC].result()
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.size": options.batch_bytes, "linger.ms": 50})
    value = os.urandom(options.record_bytes)
    for number in range(options.records):
        producer.produce(TOPIC, value, partition=number % options.partitions)
        if number % 20_000 == 19_999:
            producer.flush()
    producer.flush()


def busy(pid: int) -> float:
    """CPU seconds of the broker's process, from the clock that clock_getcpuclockid(3) would return."""
    return time.clock_gettime((~pid << 3) | 2)


def consume(java: Program, broker: Any, pid: int, group: str, options: argparse.Namespace) -> tuple[float, float, int]:
    """Records per second, the broker's CPU seconds per million records, and redeliveries."""
    settings = {"share.auto.offset.reset": "earliest", "share.heartbeat.interval.ms": "1000"}
    entries = [admin.ConfigEntry(key, value, incremental_operation=admin.AlterConfigOpType.SET) for key, value in settings.items()]
    resource = admin.ConfigResource(admin.ResourceType.GROUP, group, incremental_configs=entries)
    client = admin.AdminClient({"bootstrap.servers": broker.bootstrap_servers})
    client.incremental_alter_configs([resource])[resource].result()
    before = busy(pid)
    rate, again = java.call("speed", broker.bootstrap_servers, group, TOPIC, options.poll_records, options.consumers, options.records)
    return float(rate), (busy(pid) - before) * 1e6 / options.records, int(again)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker", help="the esker binary")
    clients = os.environ.get("ESKER_KAFKA_CLIENTS", HERE.parents[1] / "target/kafka-clients")
    parser.add_argument("--kit", default=f"{clients}/console", help="a directory that kit.sh has filled (default: %(default)s)")
    for name, default in [("rounds", 5), ("consumers", 8), ("partitions", 8), ("records", 1_000_000), ("record-bytes", 1024),
                          ("batch-bytes", 65_536), ("poll-records", 500)]:
        parser.add_argument(f"--{name}", type=int, default=default, help="(default: %(default)s)")
    options = parser.parse_args()
    with ExitStack() as stack:
        esker = stack.enter_context(running(options.esker))
        properties = apache.AUTHORIZER + "group.share.min.heartbeat.interval.ms=1000\n"
        kafka = stack.enter_context(apache.single_node(Path(options.kit, "libs"), properties, jvm=()))
        brokers: dict[str, Any] = {"Esker": esker, "Kafka": kafka}
        pids = {"Esker": esker.nodes[0].pid, "Kafka": kafka.processes[1].pid}
        java = stack.enter_context(closing(Program(["java", "-Xmx1g", "-cp", f"{options.kit}/libs/*", str(PROGRAM)])))
        for broker in brokers.values():
            fill(broker.bootstrap_servers, options)
        ratios = []
        for number in range(options.rounds + 1):
            rates = {}
            for name in sorted(brokers, reverse=number % 2 == 1):
                rates[name], cpu, again = consume(java, brokers[name], pids[name], f"round-{number}", options)
                print(f"round {number} {name}: {rates[name]:9.0f} records/s, {cpu:6.2f} CPU s per million, {again} redelivered", flush=True)
            ratios.append(rates["Esker"] / rates["Kafka"])
        ratios = ratios[1:]
        print(f"Esker / Kafka: median {statistics.median(ratios):.2f}, from {min(ratios):.2f} to {max(ratios):.2f}")


if __name__ == "__main__":
    main()
