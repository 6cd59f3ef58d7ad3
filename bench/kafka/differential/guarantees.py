"""Compares Esker's log with Kafka's complete one. They must be equal, except for what Kafka's retention and compaction may remove."""

import time

from differences import Difference
from harness.failure import Failure
from log import Inconsistent, Record, Snapshot
from partition import Partition
from script import NO_TIMESTAMP
from world import World

# Timestamps that a broker sets come from the clock of this machine. This allows for a broker that caches the time.
CLOCK_SLACK_MS = 2_000
# In a producer snapshot: for the header, and for each producer.
SNAPSHOT_BYTES_MAX = 160


def check(world: World, partition: Partition, kafka: Snapshot, esker: Snapshot) -> None:
    start, stable, end = (partition.offset_from(partition.esker, offset) for offset in (esker.start, esker.stable, esker.end))
    if esker.end != partition.offset_in(partition.esker, kafka.end):
        raise Failure("the high watermark differs", f"Kafka {kafka.end}, Esker {esker.end}")
    if start < max(kafka.start, partition.checked_start):
        raise Failure("deleted records are back", f"log start: Kafka {kafka.start}, Esker {start}, earlier {partition.checked_start}")
    if stable != max(kafka.stable, start):
        raise Failure("the last stable offset differs", f"Kafka {kafka.stable}, Esker {stable}; Esker's log is [{start}, {end})")
    if kafka.stable < kafka.start:
        world.tolerate(Difference.STABLE_OFFSET)
    present = {partition.offset_from(partition.esker, record.offset): record for record in esker.records}
    if len(present) != len(esker.records):
        raise Failure("an offset occurs twice", f"{esker.records}")
    for offset, record in present.items():
        check_record(world, partition.history[offset], record)
    check_retention(world, partition, kafka, esker)
    missing = [record for record in partition.history[start:] if record.offset not in present and record.offset not in partition.lost]
    for record in missing:
        if not compaction_may_remove(world, partition, kafka, record, present):
            kind = "a record is missing" if record.kind == "data" else "a transaction marker is missing"
            raise Inconsistent(kind, f"{record}; Esker has {esker.records}")
    if missing:
        world.tolerate(Difference.CLEANING_TIME)


def check_record(world: World, kafka: Record, esker: Record) -> None:
    expected = kafka._replace(offset=esker.offset, producer=esker.producer if kafka.producer >= 0 else -1)
    if kafka.kind != "data" or kafka.log_append_time:
        if not world.began_ms - CLOCK_SLACK_MS <= esker.timestamp <= time.time() * 1000 + CLOCK_SLACK_MS:
            raise Failure("a timestamp set by the broker is wrong", f"Kafka {kafka}, Esker {esker}")
        expected = expected._replace(timestamp=esker.timestamp)
    if kafka.kind != "data":
        # Clients never deliver a marker, so its timestamp type is not observable.
        expected = expected._replace(log_append_time=esker.log_append_time)
    for name, wanted, found in zip(Record._fields, expected, esker, strict=True):
        if wanted != found:
            raise Failure(f"a record's {name} differs", f"{kafka}: Kafka {wanted!r:.100}, Esker {found!r:.100}")


def check_retention(world: World, partition: Partition, kafka: Snapshot, esker: Snapshot) -> None:
    start = partition.offset_from(partition.esker, esker.start)
    deleted = [record for record in partition.history[max(kafka.start, partition.checked_start):start]
               if record.offset not in partition.lost]
    for record in deleted:
        if has_expired(world, partition, record, start) or compaction_may_remove(world, partition, kafka, record, {}):
            world.tolerate(Difference.CLEANING_TIME)
        elif exceeded_size(world, partition, record, esker):
            world.tolerate(Difference.SIZE_RETENTION)
        else:
            raise Failure("retention deleted a record too early",
                          f"{record}, {(world.began_ms - record.timestamp) / 3_600_000:.1f} h old; log start {start}")
    partition.checked_start = start


def has_expired(world: World, partition: Partition, record: Record, start: int) -> bool:
    # A segment expires by its largest timestamp, so a record without one goes with an expired record in the same segment.
    judged_by = partition.history[:start] if record.timestamp == NO_TIMESTAMP else [record]
    return any(cleaning.retention_ms is not None and NO_TIMESTAMP < each.timestamp < world.began_ms - cleaning.retention_ms
               for cleaning in partition.cleanings_of(record.offset) for each in judged_by)


def exceeded_size(world: World, partition: Partition, record: Record, esker: Snapshot) -> bool:
    limits = [cleaning.retention_bytes for cleaning in partition.cleanings_of(record.offset) if cleaning.retention_bytes is not None]
    if not limits:
        return False
    # A restore may have lost the bytes that made the partition exceed its limit.
    if any(offset > record.offset for offset in partition.lost):
        return True
    segments = world.console.segments(partition.esker)
    live = [segment for segment in segments if segment.end > max(esker.start, segment.base)]
    sizes = [segment.size for segment in live]
    if all(segment.closed for segment in live):
        # An open segment without records counts with its producer snapshot, which a new leader does not keep.
        estimate = SNAPSHOT_BYTES_MAX * (1 + len({each.producer for each in partition.history} - {-1}))
        sizes.append(max([estimate, *(segment.size for segment in segments if not segment.closed)]))
    if sum(sizes) < min(limits):
        raise Inconsistent("retention keeps fewer bytes than configured", f"segments of {sizes} bytes from offset {esker.start}")
    return True


def compaction_may_remove(world: World, partition: Partition, kafka: Snapshot, record: Record, present: dict[int, Record]) -> bool:
    """`present` is what Esker still has, by Kafka's offsets."""
    cleanings = [cleaning for cleaning in partition.cleanings_of(record.offset) if cleaning.compact
                 and (not cleaning.min_compaction_lag_ms or record.timestamp < world.began_ms - cleaning.min_compaction_lag_ms)]
    if not cleanings or record.offset >= kafka.stable:
        return False
    if record.kind != "data":
        return not any(partition.marker_of.get(offset) == record.offset for offset in present)
    if record.offset in partition.aborted or record.key is None or is_superseded(partition, record, kafka.stable):
        return True
    # A tombstone goes after `delete.retention.ms`, and never before the values that it deletes.
    deletes = [offset for offset, each in present.items()
               if offset < record.offset and each.key == record.key and each.value is not None and offset not in partition.aborted]
    return record.value is None and not deletes and any(cleaning.drops_tombstones for cleaning in partition.cleanings_of(record.offset))


def is_superseded(partition: Partition, record: Record, below: int) -> bool:
    later = partition.history[record.offset + 1:below]
    return record.key is not None and any(each.key == record.key and each.offset not in partition.aborted for each in later)
