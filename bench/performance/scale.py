"""Looks for cliffs: the same traffic over few and over many connections, partitions or groups, with librdkafka.

    bench/performance/run scale target/release/esker [connections partitions franz-go native groups]

`franz-go` (requires Go) and `native` repeat `partitions` with those clients.
Every run has its own `esker standalone --bookies 3`. Fails if a record is missing."""

import argparse
import json
import multiprocessing
import os
import re
import resource
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Barrier
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from harness.failure import PATIENCE, wait_for
from harness.launcher import Cluster, running

TOPIC = "scale"
VALUE = os.urandom(1000)


@contextmanager
def serving(program: str, partitions: int) -> Iterator[Cluster]:
    with running(program, options=["--bookies=3"]) as broker:
        broker.require("topic", "create", TOPIC, "--partitions", str(partitions))
        admin = AdminClient({"bootstrap.servers": broker.bootstrap_servers, "log_level": 0})
        latest = {TopicPartition(TOPIC, index): OffsetSpec.latest() for index in range(partitions)}
        wait_for("partitions have no leader", lambda: admin.list_offsets(latest).values(),
                 lambda offsets: not any(each.exception(PATIENCE) for each in offsets))
        yield broker


def cpu_seconds(broker: Cluster) -> float:
    with open(f"/proc/{broker.nodes[0].pid}/stat") as stat:
        return sum(map(int, stat.read().rsplit(")")[1].split()[11:13])) / os.sysconf("SC_CLK_TCK")


def peak_mib(broker: Cluster) -> int:
    with open(f"/proc/{broker.nodes[0].pid}/status") as status:
        return int(re.findall(r"VmHWM:\s+(\d+)", status.read())[0]) >> 10


def send_paced(bootstrap: str, connections: int, partitions: int, rate: int, seconds: int, warm: Barrier) -> list[float]:
    """Sends round robin, and returns the latencies. One record on each connection and partition goes first and is not measured."""
    latencies: list[float] = []

    def acked(error: KafkaError | None, message: Message) -> None:
        assert error is None, error
        latencies.append(message.latency() or 0)

    producers = [Producer({"bootstrap.servers": bootstrap, "log_level": 0}) for _ in range(connections)]

    def send(count: int) -> None:
        began = time.monotonic()
        waiting: dict[int, Producer] = {}
        for number in range(count):
            producer = waiting[number % connections] = producers[number % connections]
            producer.produce(TOPIC, VALUE, partition=number % partitions, on_delivery=acked)
            # A record's latency ends when its producer is polled.
            for producer in waiting.values():
                producer.poll(0)
            waiting = {index: producer for index, producer in waiting.items() if len(producer)}
            time.sleep(max(0, began + number / rate - time.monotonic()))
        assert not any(producer.flush(PATIENCE) for producer in producers)

    send(max(connections, partitions))
    latencies.clear()
    warm.wait(PATIENCE)
    send(rate * seconds)
    return latencies


def paced(broker: Cluster, processes: int, connections: int, partitions: int, rate: int, seconds: int) -> dict[str, Any]:
    """One process has thread-local storage for fewer than 1,000 librdkafka clients."""
    context = multiprocessing.get_context("spawn")
    with context.Manager() as manager, context.Pool(processes) as pool:
        warm = manager.Barrier(processes + 1)
        share = (broker.bootstrap_servers, connections // processes, partitions, rate // processes, seconds, warm)
        sending = pool.starmap_async(send_paced, [share] * processes, chunksize=1)
        warm.wait(PATIENCE)
        before = cpu_seconds(broker)
        measured = sorted(latency for latencies in sending.get(PATIENCE) for latency in latencies)
    assert len(measured) == rate * seconds
    return {"p50_ms": round(measured[len(measured) // 2] * 1e3, 1), "p99_ms": round(measured[len(measured) * 99 // 100] * 1e3, 1),
            "broker_cores": round((cpu_seconds(broker) - before) / seconds, 2)}


def drain(broker: Cluster, records: int, groups: int = 1) -> dict[str, Any]:
    """Each group reads all records from the start. The clock starts when all have their partitions."""
    settings = {"bootstrap.servers": broker.bootstrap_servers, "auto.offset.reset": "earliest",
                "fetch.queue.backoff.ms": 10, "log_level": 0}
    left = {Consumer(settings | {"group.id": f"group-{number}"}): records for number in range(groups)}
    assigned: list[float] = []
    for consumer in left:
        consumer.subscribe([TOPIC], on_assign=lambda *_: assigned.append(time.monotonic()))
    before, deadline = cpu_seconds(broker), time.monotonic() + PATIENCE
    while any(left.values()):
        assert time.monotonic() < deadline, f"{sum(left.values())} records did not arrive"
        for consumer in [consumer for consumer, count in left.items() if count]:
            messages = consumer.consume(min(left[consumer], 10_000), 0.01)
            assert not any(message.error() for message in messages)
            left[consumer] -= len(messages)
    seconds, gigabytes = time.monotonic() - min(assigned), groups * records * len(VALUE) / 1e9
    cpu = cpu_seconds(broker) - before
    result = {"consume_mb_s": round(gigabytes * 1e3 / seconds), "consume_cpu_s_per_gb": round(cpu / gigabytes, 1)}
    for consumer in left:
        consumer.close()
    return result


def connections(program: str, count: int) -> dict[str, Any]:
    """2,000 records a second."""
    with serving(program, 16) as broker:
        return paced(broker, 4, count, 16, 2_000, 10) | {"peak_mib": peak_mib(broker)}


def partitions(program: str, count: int) -> dict[str, Any]:
    """5,000 records a second, which are then consumed."""
    with serving(program, count) as broker:
        return paced(broker, 1, 1, count, 5_000, 12) | drain(broker, count + 60_000) | {"peak_mib": peak_mib(broker)}


def printed(*command: str) -> Any:
    return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=PATIENCE).stdout)


def franz(program: str, count: int) -> dict[str, Any]:
    with serving(program, count) as broker:
        figures = printed("go-paced", f"-broker={broker.bootstrap_servers}", f"-topic={TOPIC}", f"-partitions={count}")
        return {**figures, "broker_cpu_s": cpu_seconds(broker), "peak_mib": peak_mib(broker)}


def native(program: str, count: int) -> dict[str, Any]:
    with serving(program, count) as broker:
        target = [f"--server={broker.servers}", f"--ca={broker.ca}", f"--topic={TOPIC}", "--json"]
        produced = printed(f"{program}-bench", "produce", *target, "--producers=1", "--rate=5000", "--record-bytes=1000", "--secs=12",
                           "--warm-up=5", "--round-robin")["produce"]
        began = time.monotonic()
        consumed = subprocess.run([program, "consume", TOPIC, "--from=earliest", "--to-end", "--format=raw"], env=broker.connection,
                                  check=True, stdout=subprocess.PIPE, timeout=PATIENCE).stdout
        return {"produce": produced, "consume_mb_s": round(len(consumed) / 1e6 / (time.monotonic() - began)),
                "broker_cpu_s": cpu_seconds(broker), "peak_mib": peak_mib(broker)}


def groups(program: str, count: int) -> dict[str, Any]:
    """Every group consumes the same 150 MB; the rate is their sum."""
    with serving(program, 12) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "queue.buffering.max.messages": 0, "log_level": 0})
        for _ in range(150_000):
            producer.produce(TOPIC, VALUE)
        assert producer.flush(PATIENCE) == 0
        return drain(broker, 150_000, count) | {"peak_mib": peak_mib(broker)}


SCENARIOS = {"connections": (connections, [20, 2_000]), "partitions": (partitions, [100, 10_000]), "franz-go": (franz, [100, 10_000]),
             "native": (native, [100, 10_000]), "groups": (groups, [1, 20])}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS), help="default: all")
    options = parser.parse_args()
    if unknown := set(options.scenarios) - set(SCENARIOS):
        parser.error(f"unknown scenario {unknown.pop()}; choose from {', '.join(SCENARIOS)}")
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    for name in options.scenarios:
        scenario, counts = SCENARIOS[name]
        for count in counts:
            print(json.dumps({name: count} | scenario(os.path.abspath(options.esker), count)), flush=True)


if __name__ == "__main__":
    main()
