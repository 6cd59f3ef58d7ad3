"""Measures the bytes that cross zones for each produced byte, with the kernel's counters.

Each zone has a keyed producer, and a consumer group with `client.rack` that must receive every record. Prints one JSON line:
  produce, consume   packets of the clients
  replication        packets of the bookies while the clients run
  offload            the same during `esker cluster flush`
  other              metadata, and links between gateways
  total              the sum of these
  billed             the total according to `esker cluster bill`
  bookie_reads       bytes that bookies read from their journals while the clients run
  later_reads        the part of these after the first quarter, when all followers have started
  replay             all packets while one more group reads the closed segments
The kernel counts a train of TCP segments as one packet, so headers are undercounted by up to 4%."""

import argparse
import json
import os
import subprocess
import sys
import time
from pathlib import Path

from client import RECORD_BYTES, TOPIC
from harness.failure import PATIENCE, Failure
from network import CONSUMER, PRODUCER, ZONES
from region import Region, read_line, region

MONTH_SECONDS = 730 * 3600


def program(client: str, role: str) -> list[str]:
    """Go's clients only consume."""
    folder = os.environ["ESKER_KAFKA_CLIENTS"]
    if client == "java":
        flags = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        return ["java", *flags, "-cp", f"{folder}/java:{folder}/java/libs/*", "Zones"]
    if client != "librdkafka" and role == "consume":
        return [f"{folder}/go-zones", client]
    return [sys.executable, str(Path(__file__).with_name("client.py"))]


def billed(site: Region) -> float:
    rows = site.cluster.require("cluster", "bill", "--json").documents()
    return float(sum(row["cross_zone_bytes"] * row["measured_seconds"] for row in rows) / MONTH_SECONDS)


def journal_reads(site: Region) -> float:
    return sum(bookie.metric("esker_bookie_read_bytes_total") for bookie in site.cluster.bookies)


def measure(site: Region, options: argparse.Namespace) -> dict[str, float]:
    network, records = site.network, int(options.rate * 1e6 * options.seconds / RECORD_BYTES / len(ZONES))

    def start(role: str, zone: int, group: str) -> subprocess.Popen[str]:
        host, count = (PRODUCER, records) if role == "produce" else (CONSUMER, len(ZONES) * records)
        arguments = [role, site.bootstrap(options.shared), f"z{zone}", group, count, options.seconds]
        return network.spawn(*network.on[zone, host], *program(options.client, role), *arguments)

    def checksum(client: subprocess.Popen[str]) -> int:
        client.wait(options.seconds + PATIENCE)
        return int(read_line(client))

    # A recovery point would start the offload while the clients run.
    site.cluster.require("cluster", "recovery-point", "--max-age=off")
    site.create(TOPIC, options.partitions, *options.config)
    consumers, producers = ([start(role, zone, f"group-{zone}") for zone in ZONES] for role in ("consume", "produce"))
    for client in consumers + producers:
        read_line(client)
    network.crossed()
    for client in producers:
        assert client.stdin
        client.stdin.close()
    time.sleep(options.seconds / 4)
    first_reads = journal_reads(site)
    sent, received = sum(map(checksum, producers)), list(map(checksum, consumers))
    live, bookie_reads = network.crossed(), journal_reads(site)
    site.cluster.require("cluster", "flush")
    flushed = network.crossed()
    crossed: dict[str, float] = {"produce": live["produce"], "replication": live["replicas"], "consume": live["consume"],
                                 "offload": flushed["replicas"], "other": live["other"] + flushed["other"]}
    crossed |= {"total": sum(crossed.values()), "billed": billed(site)}
    crossed |= {"bookie_reads": bookie_reads, "later_reads": bookie_reads - first_reads}
    read_line(replay := start("consume", 1, "replay"))
    if {*received, checksum(replay)} != {sent}:
        raise Failure("a group received other records than were sent", f"checksums {received} and {sent}")
    crossed["replay"] = sum(network.crossed().values())
    return {name: round(count / (len(ZONES) * records * RECORD_BYTES), 3) for name, count in crossed.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker", type=Path)
    parser.add_argument("--client", choices=["librdkafka", "java", "franz-go", "sarama"], default="librdkafka")
    parser.add_argument("--gateways", type=int, default=3)
    parser.add_argument("--shared", action="store_true", help="clients connect through an HAProxy that prefers their zone")
    parser.add_argument("--rate", type=float, default=2, help="MB/s of all producers (default: %(default)s, in batches of 14 KB)")
    parser.add_argument("--seconds", type=int, default=20)
    parser.add_argument("--partitions", type=int, default=24)
    parser.add_argument("--config", action="append", default=[], metavar="KEY=VALUE", help="a topic config")
    parser.add_argument("--at-most", type=float, default=float("inf"), help="fail if the total is higher")
    options = parser.parse_args()
    with region(options.esker.resolve(), options.gateways) as site:
        ratios = measure(site, options)
    print(json.dumps(ratios))
    sys.exit(f"FAIL  the total is above {options.at_most}" if ratios["total"] > options.at_most else 0)


if __name__ == "__main__":
    main()
