"""Monthly list price of a cluster in three zones. It is a model: no bill was measured. deploy/docs/cost.md explains it."""

import argparse
import math
from dataclasses import dataclass, replace

MONTH_SECONDS = 730 * 3600
GIB = 2**30
OBJECT_BYTES = 8 * 2**20
# The share of the clients that are outside a leader's zone.
REMOTE = 2 / 3
# About 1 KB of headers for each batch of 16 KiB.
HEADERS = 0.07
# Half the baseline bandwidth of one core of a general-purpose instance.
BYTES_PER_CORE = 30e6
CORES_MIN, CORES_PER_NODE_MAX = 6, 32
LOCAL_SECONDS = 2 * 3600
DISK_FILL = 0.75
FREE_DISK_RATE = 125 * 2**20
FLUSHES_PER_SECOND = 4


@dataclass(frozen=True)
class Prices:
    """US dollars."""

    cross_zone_gib: float
    bucket_gib_month: float
    thousand_writes: float
    thousand_reads: float
    core_month: float
    balancer_gib: float
    disk_gib_month: float = 0.08
    disk_mib_per_second_month: float = 0.04


CLOUDS = {
    "aws": Prices(0.02, 0.023, 0.005, 0.0004, 30, 0.006),
    "gcp": Prices(0.01, 0.020, 0.005, 0.0004, 31, 0.008),
    "azure": Prices(0.0, 0.023, 0.008, 0.0005, 31, 0.005),
}


@dataclass(frozen=True)
class System:
    """Traffic is in bytes for each produced byte."""

    name: str
    crossings: float
    # Traffic in the busier direction of each tier of machines.
    tiers: tuple[float, ...]
    replicas: int = 3
    is_tiered: bool = True
    # Downloads of each short-lived object; 0 without such objects.
    spool_reads: int = 0
    balanced: float = 0
    metadata_cores: int = 3


def systems(groups: int) -> list[System]:
    esker = System("Esker with `client.rack`", REMOTE + 2, (4 + groups, 3))
    bucket = replace(esker, name="and replication through the bucket", crossings=REMOTE + HEADERS, spool_reads=2,
                     tiers=(5 + groups, 3))
    shared = replace(bucket, name="and a zone-local address", crossings=HEADERS, tiers=(5 + REMOTE + groups, 3))
    return [
        System("Kafka", REMOTE + 2 + REMOTE * groups, (2 + groups,), is_tiered=False),
        System("Kafka with tiered storage and follower fetching", REMOTE + 2, (3 + groups,)),
        replace(esker, name="Esker", crossings=REMOTE + 2 + REMOTE * groups),
        esker,
        bucket,
        shared,
        replace(shared, name="The same through a load balancer that is billed per GB", balanced=1 + groups),
        System("A diskless system, without its licence", 0, (2 + groups,), replicas=0, spool_reads=3, metadata_cores=6),
    ]


def cores(rate: float) -> int:
    return max(CORES_MIN, 3 * math.ceil(rate / BYTES_PER_CORE / 3))


def bill(system: System, rate: float, days: float, prices: Prices) -> dict[str, float]:
    gib, retained = rate * MONTH_SECONDS / GIB, rate * days * 86400 / GIB
    local = min(retained, rate * LOCAL_SECONDS / GIB) if system.is_tiered else retained
    nodes = 3 * math.ceil(cores(rate * system.tiers[0]) / CORES_PER_NODE_MAX / 3)
    disk_rate = max(0.0, 2 * system.replicas * rate - nodes * FREE_DISK_RATE) / 2**20
    objects = rate * MONTH_SECONDS / OBJECT_BYTES if system.is_tiered else 0
    flushes = max(objects, nodes * FLUSHES_PER_SECOND * MONTH_SECONDS) if system.spool_reads else 0
    writes, reads = objects + flushes, 2 * objects + system.spool_reads * flushes
    return {
        "zones": gib * system.crossings * prices.cross_zone_gib,
        "balancer": gib * system.balanced * prices.balancer_gib,
        "machines": (sum(cores(rate * tier) for tier in system.tiers) + system.metadata_cores) * prices.core_month,
        "disks": local * system.replicas / DISK_FILL * prices.disk_gib_month + disk_rate * prices.disk_mib_per_second_month,
        "bucket": retained * prices.bucket_gib_month if system.is_tiered else 0,
        "requests": (writes * prices.thousand_writes + reads * prices.thousand_reads) / 1000,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--groups", type=int, default=3, help="consumer groups that read every record")
    parser.add_argument("--days", type=float, default=7, help="retention")
    parser.add_argument("--cloud", choices=CLOUDS, default="aws")
    parser.add_argument("--parts", action="store_true", help="itemize the bill for 100 MB/s")
    options = parser.parse_args()
    print("| US dollars a month | Crossings | 10 MB/s | 100 MB/s | 1,000 MB/s |\n|---|---|---|---|---|")
    for system in systems(options.groups):
        bills = [bill(system, rate, options.days, CLOUDS[options.cloud]) for rate in (10e6, 100e6, 1000e6)]
        totals = " | ".join(f"{round(sum(parts.values()), -2):,.0f}" for parts in bills)
        items = " " + ", ".join(f"{name} {cost:,.0f}" for name, cost in bills[1].items() if cost) if options.parts else ""
        print(f"| {system.name} | {system.crossings:.2f} | {totals} |{items}")


if __name__ == "__main__":
    main()
