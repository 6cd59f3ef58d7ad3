"""Runs a read on both brokers. The expected result is a function of a broker's log: Kafka validates that function, and
`guarantees` compares the logs. So results are equal where the logs are equal, and consistent where Esker has cleaned more."""

from collections.abc import Callable

import guarantees
from log import Inconsistent, Log, Snapshot
from partition import Partition
from world import World


def expect(log: Log, what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Inconsistent(f"{log.client.name}: {what} is wrong", f"expected {expected}, got {found}")


def current_snapshot(partition: Partition) -> Snapshot:
    if partition.was_compacted():
        # What a gateway has read ahead for a connection can be from before the last compaction.
        partition.esker.client.close()
    return partition.esker.snapshot()


def observe(world: World, partition: Partition, read: Callable[[Log, Snapshot], None] = lambda log, snapshot: None) -> Snapshot:
    """Returns the snapshot of Esker that `read` was consistent with."""
    kafka = partition.read_kafka()
    read(partition.kafka, kafka)
    esker = current_snapshot(partition)
    while True:
        try:
            guarantees.check(world, partition, kafka, esker)
            read(partition.esker, esker)
            return esker
        except Inconsistent:
            # The read is repeated only if the log has shrunk since the snapshot, so this ends.
            before, esker = esker, current_snapshot(partition)
            if not (esker.start > before.start or partition.was_compacted() and set(esker.records) < set(before.records)):
                raise
            world.counts["RETRY of a read, because retention or compaction ran during it"] += 1


def position(partition: Partition, log: Log, snapshot: Snapshot, where: str) -> int:
    """`below` the log start, `beyond` the end, or a percentage of the way from one to the other."""
    if where in ("below", "beyond"):
        return snapshot.start - 1 if where == "below" else snapshot.end + 1
    percent = int(where.rstrip("%"))
    start, end = partition.offset_from(log, snapshot.start), len(partition.history)
    return partition.offset_in(log, start + (end - start) * percent // 100) if percent else snapshot.start
