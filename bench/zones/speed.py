"""Latency and throughput with followers and with replication through a bucket of 30 ms. Use an otherwise idle machine."""

import argparse
import multiprocessing
import os
import statistics
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from harness.failure import PATIENCE, Failure, wait_for
from region import Region, region

BUCKET = "esker.replication.path=bucket"


def consumer(site: Region, topic: str, rack: str) -> Consumer:
    config: dict[str, Any] = {"group.id": "speed", "enable.auto.commit": False, "client.rack": rack}
    client = Consumer({"bootstrap.servers": site.bootstrap(False), **config})
    client.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    return client


def write(bootstrap: str, topic: str, records_per_second: int, seconds: int) -> list[float]:
    """Keyed records of 1,000 bytes, with librdkafka's defaults. Returns the sorted seconds until each ack."""
    producer, latencies, value = Producer({"bootstrap.servers": bootstrap}), [], os.urandom(992)
    producer.list_topics(topic)
    began = time.monotonic()

    def delivered(error: Any, message: Any) -> None:
        latencies.append(float("inf") if error else message.latency())

    for number in range(records_per_second * seconds):
        producer.produce(topic, value, f"{number:08}", on_delivery=delivered)
        while (ahead := began + number / records_per_second - time.monotonic()) > 0.002:
            producer.poll(ahead)
    producer.flush()
    return sorted(latencies)


def latency(site: Region) -> str:
    producer, samples = Producer({"bootstrap.servers": site.bootstrap(False), "linger.ms": 0}), dict[str, list[float]]()
    for rack in ("z1", "z2"):
        site.create(rack, 1)
        site.cluster.require("partition", "move", f"{rack}/0", "--to=gateway-1")
    consumers = {rack: consumer(site, rack, rack) for rack in ("z1", "z2")}
    for rack in list(consumers) * 1000:
        began = time.monotonic()
        producer.produce(rack, bytes(1000))
        consumers[rack].poll(PATIENCE)
        samples.setdefault(rack, []).append(1000 * (time.monotonic() - began))
    producer.flush()
    if site.counter("kafka_near_bytes") < 1000 * 1000:
        raise Failure("the follower did not serve the records", "see esker_gateway_kafka_near_bytes_total")
    leader, follower = map(statistics.median, samples.values())
    return f"median from produce to consume: {leader:.1f} ms at the leader, {follower:.1f} ms at a follower"


def spread(site: Region) -> str:
    site.create("hot", 1, "esker.read.gateways=3")
    for gateway in site.cluster.gateways:
        gateway.overrides["gateway.zone"] = "z1"
        site.cluster.restart([gateway])
    site.cluster.require("produce", "hot", stdin="record\n")
    for client in [consumer(site, "hot", "") for _ in range(30)]:
        client.poll(PATIENCE)
    served = [gateway.metric("esker_gateway_read_bytes_total") for gateway in site.cluster.gateways]
    return f"30 consumers of one partition, by gateway: {[round(30 * each / sum(served)) for each in served]}"


def rate(site: Region) -> str:
    site.create("through-bucket", 100, BUCKET)
    site.create("direct", 100)
    site.create("neighbour", 3)
    bootstrap, p99s, slowest = site.bootstrap(False), dict[str, list[float]](), 0.0
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        for topic in ["", "direct", "through-bucket"] * 3:
            load = pool.submit(write, bootstrap, topic, 5000, 10) if topic else None
            p99s.setdefault(topic, []).append(1000 * statistics.quantiles(write(bootstrap, "neighbour", 100, 10), n=100)[-1])
            acks = load.result() if load else [0.0]
            slowest = max(slowest, acks[-1] * (topic == "through-bucket"))
    alone, direct, bucket = map(statistics.median, p99s.values())
    return (f"5 MB/s to 100 partitions: {site.counter('spooled_bytes') / 150e6:.0%} through the bucket, acks after "
            f"{statistics.median(acks):.2f} s and at most {slowest:.2f} s. The p99 of a direct topic is {bucket:.0f} ms beside it, "
            f"{direct:.0f} ms beside the same load with direct replication, and {alone:.0f} ms alone")


def hang(site: Region) -> str:
    site.create("hang", 3, BUCKET)
    with site.bucket_hangs():
        slowest = write(site.bootstrap(False), "hang", 3000, 60)[-1]
        conditions = site.cluster.run("cluster", "check", "--json").out
    if "spool-bypassed" not in conditions:
        raise Failure("no condition reports the bucket", conditions)
    before = site.counter("spooled_bytes")
    wait_for("the bucket is not used again", lambda: write(site.bootstrap(False), "hang", 3000, 2)[-1],
             lambda _: site.counter("spooled_bytes") > before)
    return f"while the bucket hangs for a minute, the slowest ack takes {slowest:.2f} s"


def main() -> None:
    # `spread` changes the zones, and must be the last.
    parts = {part.__name__: part for part in (latency, rate, hang, spread)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("esker", type=Path)
    parser.add_argument("--only", choices=parts)
    options = parser.parse_args()
    with region(options.esker.resolve()) as site:
        for name in [options.only] if options.only else parts:
            print(parts[name](site), flush=True)


if __name__ == "__main__":
    main()
