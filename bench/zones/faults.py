"""Fault injection for followers, replication through the bucket and a shared address, with librdkafka.

A tenant's user with minimal ACLs connects with TLS and SCRAM. Its producers are idempotent, transactional on a plain and a compacted
topic, and without idempotence. A consumer in each zone and one behind HAProxy must receive what the leaders have.
The replication path changes every second. The producer without idempotence stops before the first fault that changes a leader: from
then on, librdkafka's own retries would duplicate and reorder its records, as they do with Kafka."""

import argparse
import random
import secrets
import signal
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness import audit
from harness.failure import PATIENCE, Failure, wait_for
from harness.kafka_load import read
from network import ZONES
from region import Region, region
from workload import Reader, Writer

USER, WIDE, COMPACTED, PLAIN = "red.app", "red.wide", "red.compacted", "red.plain"
KEEP_LEADERS = ("hang-bucket", "pause-bookie", "kill-bookie")
# Above the session timeout, so that leaders are replaced.
FAULT_SECONDS = 6


def faults(site: Region, rng: random.Random, topics: Sequence[str]) -> dict[str, Callable[[], object]]:
    cluster = site.cluster

    def hold(fault: Any) -> None:
        with fault:
            time.sleep(FAULT_SECONDS)

    def move() -> None:
        for topic in list(topics) * 3:
            cluster.require("partition", "move", f"{topic}/{rng.randrange(3)}", f"--to={rng.choice(cluster.gateways).name}")

    return {
        "move": move,
        "restart-gateway": lambda: cluster.restart([rng.choice(cluster.gateways)]),
        "kill-gateway": lambda: cluster.restart([rng.choice(cluster.gateways)], signal.SIGKILL),
        "kill-bookie": lambda: cluster.restart([rng.choice(cluster.bookies)], signal.SIGKILL),
        "pause-gateway": lambda: hold(cluster.paused([rng.choice(cluster.gateways)])),
        "pause-bookie": lambda: hold(cluster.paused([rng.choice(cluster.bookies)])),
        "cut-off-zone": lambda: hold(site.network.cut_off(rng.choice(ZONES))),
        "hang-bucket": lambda: hold(site.bucket_hangs()),
    }


def create_user(site: Region, topics: Sequence[str]) -> dict[str, object]:
    cluster, password = site.cluster, secrets.token_hex(12)
    (cluster.directory / "password").write_text(password)
    cluster.require("user", "set", USER, "--tenant=red", "--new-password-file=password")
    cluster.require("acl", "allow", f"User:{USER}", "read", "group:audit")
    for topic in topics:
        cluster.require("acl", "allow", f"User:{USER}", "read,write", f"topic:{topic}")
        cluster.require("acl", "allow", f"User:{USER}", "write", f"transaction:{topic}")
    return {"security.protocol": "SASL_SSL", "ssl.ca.location": str(cluster.ca), "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": USER,
            "sasl.password": password, "log_level": 0, "reconnect.backoff.max.ms": 1000}


def switch_paths(site: Region, topics: Sequence[str], stopping: threading.Event) -> None:
    while not stopping.wait(1):
        for topic in topics:
            site.cluster.run("topic", "alter", topic, f"--config=esker.replication.path={random.choice(['direct', 'bucket'])}", seconds=2)


def check(writers: list[Writer], readers: dict[str, Reader], stored: list[audit.Record]) -> dict[str, Sequence[object]]:
    acks = [ack for writer in writers for ack in writer.acks]
    acked, whole = {(ack.topic, ack.value) for ack in acks}, {record for record in stored if record.topic != COMPACTED}
    found: dict[str, Sequence[object]] = {"producer errors": [error for writer in writers for error in writer.errors]}
    for name, records in {"the leaders": stored, **{name: reader.records for name, reader in readers.items()}}.items():
        found |= {
            f"{name}: lost": audit.lost(acks, records, [COMPACTED]),
            f"{name}: duplicated": audit.duplicated(records),
            f"{name}: reordered": audit.reordered(records),
            f"{name}: aborted": [each for each in records if (each.topic, each.value) not in acked],
            f"{name}: different": list(whole ^ {each for each in records if each.topic != COMPACTED}),
        }
    return found | {f"{name}: errors": reader.errors for name, reader in readers.items()}


def run(site: Region, options: argparse.Namespace) -> None:
    rng, counts = random.Random(options.seed), {WIDE: options.partitions, COMPACTED: 3, "red.transactions": 3, PLAIN: 3}
    topics, partitions = list(counts), [(topic, index) for topic, count in counts.items() for index in range(count)]
    compaction = ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01", "max.compaction.lag.ms=2000"]
    for topic, count in counts.items():
        site.create(topic, count, "local.retention.ms=1", *["segment.ms=3000"] * (topic != WIDE), *compaction * (topic == COMPACTED))
    login = create_user(site, topics)
    direct, shared = ({**login, "bootstrap.servers": site.bootstrap(is_shared)} for is_shared in (False, True))
    producer = direct if options.direct else shared
    writers = [Writer({**producer, "enable.idempotence": True}, WIDE, options.partitions, 5),
               Writer({**producer, "transactional.id": COMPACTED}, COMPACTED, 3, 30, keys=7),
               Writer({**producer, "transactional.id": "red.transactions"}, "red.transactions", 3, 30),
               Writer({**producer, "retries": 0}, PLAIN, 3, 20)]
    consumers = {f"z{zone}": {**direct, "client.rack": f"z{zone}"} for zone in ZONES} | {"shared": shared}
    readers = {name: Reader({**config, "group.id": "audit"}, partitions) for name, config in consumers.items()}
    (leaders_change, written, finished), pool = (threading.Event() for _ in range(3)), ThreadPoolExecutor(16)
    writing = [pool.submit(switch_paths, site, topics, written)]
    writing += [pool.submit(writer.run, leaders_change if writer.topic == PLAIN else written) for writer in writers]
    reading = [pool.submit(reader.run, finished) for reader in readers.values()]

    def wait_for_writes() -> None:
        since = time.monotonic()
        for task in writing + reading:
            _ = task.done() and task.result()
        wait_for("producers are stalled", lambda: [each.topic for each in writers[:-1] if not each.acks or each.acks[-1].sent < since],
                 lambda stalled: not stalled)

    def wait_for_reads(records: Sequence[audit.Record]) -> None:
        last = {(record.topic, record.partition): record for record in records}.values()
        wait_for("consumers are stalled", lambda: [f"{name}: {each}" for name in readers for each in readers[name].lacks(last)][:5],
                 lambda late: not late)

    used = ("spooled_bytes", "staged_bytes", "kafka_near_bytes")
    wait_for("a feature is not used", lambda: {name: site.counter(name) for name in used}, lambda found: all(found.values()))
    kinds = faults(site, rng, topics)
    names = options.faults.split(",") if options.faults else list(kinds)

    def inject(chosen: list[str]) -> None:
        for name in rng.sample(chosen, len(chosen)):
            print(name, flush=True)
            kinds[name]()
            wait_for_writes()
            time.sleep(2)
            wait_for_reads([ack for writer in writers for ack in list(writer.acks)])

    inject([name for name in names if name in KEEP_LEADERS])
    leaders_change.set()
    writing[-1].result(PATIENCE)
    inject([name for name in names if name not in KEEP_LEADERS] + names * (options.rounds - 1))
    written.set()
    for task in writing:
        task.result(PATIENCE)
    stored = read(direct, partitions)
    wait_for_reads(stored)
    finished.set()
    readers["replay"] = Reader({}, partitions)
    readers["replay"].records = read(shared, partitions)
    if found := {kind: (len(items), list(map(str, items[:3]))) for kind, items in check(writers, readers, stored).items() if items}:
        raise Failure("records differ", str(found))
    delays = {name: round(max(readers[name].arrivals[WIDE, ack.value] - ack.acked for ack in writers[0].acks), 1) for name in consumers}
    print(f"ok    {sum(len(writer.acks) for writer in writers)} acked records; most seconds from an ack to its delivery: {delays}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("esker", type=Path)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=1, help="how often each fault occurs")
    parser.add_argument("--faults", metavar="NAME,...", help="default: all")
    parser.add_argument("--partitions", type=int, default=300, help="of the idempotent producer's topic")
    parser.add_argument("--direct", action="store_true", help="producers connect to the leaders instead of HAProxy")
    options = parser.parse_args()
    with region(options.esker.resolve(), secure=True) as site:
        run(site, options)


if __name__ == "__main__":
    main()
