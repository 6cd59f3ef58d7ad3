"""`../run --aged`: between writing and reading, records move to the bucket, where only a manifest lists them."""

import json
import time
from collections.abc import Callable
from typing import Any, TypeVar

import clients

T = TypeVar("T")
# The parts that read what was written earlier. The others test live traffic or security.
PARTS = ["ring", "groups", "admin", "console", "transactions", "compacted", "share"]
# No record is served from memory, and each segment is folded into the manifest as soon as it is uploaded.
SETTINGS = {"gateway.tail-cache": 0, "gateway.objects.share-wait": "0s", "gateway.objects.fold-segments": 1}
# Bookies always keep the newest closed segment, so one more record, with this key and value, follows those under test.
FILLER = "filler"


def age(ring: Any, *topics: str) -> int:
    """Does nothing without --aged. Returns how many records it appended to each partition that has any."""
    if not ring.aged:
        return 0
    for topic in topics:
        ring.run("topic", "alter", topic, "--config", "segment.ms=1", "--config", "local.retention.ms=0")
    written = {topic: wait(ring, topic, "is not closed", lambda segment: segment["state"] == "closed") for topic in topics}
    for topic, segments in written.items():
        assert segments, f"{topic} has no records"
        for partition in {segment["partition"] for segment in segments}:
            ring.run("produce", topic, "--partition", str(partition), "--key-delimiter", ":", input=f"{FILLER}:{FILLER}\n".encode())
    for topic, segments in written.items():
        ends = {segment["partition"]: segment["end_offset"] for segment in segments}

        def is_aged(segment: Any, ends: dict[int, int] = ends) -> bool:
            # The write quorum is part of a segment's row in the metadata. A manifest does not have it.
            return segment["base_offset"] >= ends[segment["partition"]] or (segment["tier"], segment["write_quorum"]) == ("object", 0)

        wait(ring, topic, "is still on bookies or in the metadata", is_aged)
    return 1


def wait(ring: Any, topic: str, problem: str, reached: Callable[[Any], bool]) -> list[Any]:
    """Returns the segments that hold records, once all have reached a state."""
    deadline = time.monotonic() + 2 * clients.PATIENCE
    while True:
        listed = map(json.loads, ring.run("segment", "list", topic, "--json").splitlines())
        segments = [segment for segment in listed if segment["end_offset"] != segment["base_offset"]]
        late = [segment for segment in segments if not reached(segment)]
        if not late:
            return segments
        assert time.monotonic() < deadline, f"a segment of {topic} {problem}: {late[0]}"
        time.sleep(0.2)


def from_bucket(ring: Any, read: Callable[[], T]) -> T:
    """Runs `read`. With --aged, the gateway must read objects for it."""
    if not ring.aged:
        return read()
    before = object_reads(ring)
    result = read()
    assert object_reads(ring) > before, "nothing was read from the bucket"
    return result


def records(ring: Any, client: Any, topic: str, partition: int, count: int) -> list[Any]:
    """Reads a partition of `count` records with a client. The filler is left out."""
    found = from_bucket(ring, lambda: client.read(topic, partition, count))
    return found[:-1] if ring.aged and found and found[-1][1][2] == FILLER.encode() else found


def object_reads(ring: Any) -> float:
    return ring.gateways[0].metric("esker_gateway_object_reads")
