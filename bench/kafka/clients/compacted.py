"""A compacted topic: each client reads what is left of it, record for record, past the offsets that are gone."""

import json
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import aged
import clients

TOPIC, COUNT, KEYS = "compacted-none", 3000, 20  # kafkajs reads "none"
BEGAN = 1_700_000_000_000  # milliseconds
SETTINGS = ["cleanup.policy=compact", "segment.bytes=30000", "segment.ms=2000", "min.cleanable.dirty.ratio=0.01"]

Left = list[tuple[int, str, str]]


def checks(ring: Any, present: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    left: Left = []
    writer = next((client for client in present if client.name != "native"), None)
    if writer:
        yield f"what {writer.name} wrote is compacted", partial(compact, ring, writer, left)
        for client in present:
            yield f"{client.name} reads a compacted topic", partial(read, ring, client, left)


def compact(ring: Any, writer: Any, left: Left) -> None:
    """Fills `left` with what stays: offset, key, value."""
    ring.run("topic", "create", TOPIC, *(word for setting in SETTINGS for word in ("--config", setting)))
    records: list[tuple[int, bytes, bytes, list[Any]]] = [
        (BEGAN + number, b"key %d" % (number % KEYS), b"%d " % number + b"x" * 100, []) for number in range(COUNT)
    ]
    for first in range(0, COUNT, 100):
        writer.write(TOPIC, 0, "none", records[first : first + 100])
    aged.age(ring, TOPIC)
    until = time.monotonic() + 2 * clients.PATIENCE
    before: Left = []
    while True:
        lines = ring.run("consume", TOPIC, "--from", "earliest", "--to-end", "--format", "json").splitlines()
        now = [(record["offset"], record["key"], record["value"]) for record in map(json.loads, lines) if record["key"] != aged.FILLER]
        # Nothing more goes: the last segment is closed, and compaction has been there.
        if len(now) < COUNT // 4 and now == before:
            break
        before = now
        assert time.monotonic() < until, f"{len(now)} records are left"
        time.sleep(5)
    newest = {key: value for _, key, value in now}
    assert newest == {f"key {number % KEYS}": f"{number} " + "x" * 100 for number in range(COUNT - KEYS, COUNT)}, newest
    left.extend(now)


def read(ring: Any, client: Any, left: Left) -> None:
    if not left:
        raise clients.Skip("it was not compacted")
    found = aged.records(ring, client, TOPIC, 0, len(left))
    assert [(offset, record[1].decode(), record[2].decode()) for offset, record in found] == left, f"{len(found)} of {len(left)}"
