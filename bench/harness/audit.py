"""Compares the records that a topic holds with those that were acknowledged. Each record of a topic has a value of its own."""

from collections import Counter
from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass

# librdkafka has no offset for a record whose response was lost, if the response to a later batch implies its success.
UNKNOWN_OFFSET = -1


@dataclass(frozen=True, slots=True)
class Record:
    topic: str
    partition: int
    offset: int
    key: str
    value: str

    def __str__(self) -> str:
        return f"{self.topic}/{self.partition} at offset {self.offset}"


@dataclass(frozen=True, slots=True)
class Ack(Record):
    """A record that was acknowledged, or whose transaction was committed. Times are those of `time.monotonic`."""

    sent: float
    acked: float


def lost(acks: Iterable[Ack], records: Sequence[Record], compacted: Container[str] = ()) -> list[Ack]:
    """The acknowledged records that are not at their offsets. In a compacted topic, a higher number with the same key replaces one."""
    offsets = {(record.topic, record.partition, record.value): record.offset for record in records}
    newest = {(record.topic, record.key): int(record.value) for record in records if record.topic in compacted}

    def is_present(ack: Ack) -> bool:
        offset = offsets.get((ack.topic, ack.partition, ack.value))
        if offset is None:
            return ack.topic in compacted and newest.get((ack.topic, ack.key), -1) > int(ack.value)
        return ack.offset in (offset, UNKNOWN_OFFSET)

    return [ack for ack in acks if not is_present(ack)]


def reused(acks: Iterable[Ack]) -> list[str]:
    """The offsets that were acknowledged for more than one record."""
    return [place for place, count in Counter(str(ack) for ack in acks if ack.offset != UNKNOWN_OFFSET).items() if count > 1]


def duplicated(records: Sequence[Record]) -> list[Record]:
    first: dict[tuple[str, str], int] = {}
    return [record for index, record in enumerate(records) if first.setdefault((record.topic, record.value), index) != index]


def reordered(records: Iterable[Record]) -> list[Record]:
    """The records that follow a higher number in their partition."""
    found, previous = [], dict[tuple[str, int], int]()
    for record in records:
        if int(record.value) < previous.get((record.topic, record.partition), 0):
            found.append(record)
        previous[record.topic, record.partition] = int(record.value)
    return found


def exactly_once(count: int, records: Sequence[Record]) -> dict[str, Sequence[object]]:
    """The faults, by kind, of records that should be the numbers below `count`."""
    expected, found = set(map(str, range(count))), {record.value for record in records}
    return {"lost": sorted(expected - found, key=int), "never sent": sorted(found - expected), "duplicated": duplicated(records),
            "out of order": reordered(record for record in records if record.value in expected)}
