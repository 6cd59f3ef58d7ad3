"""Reads one partition of one broker with Fetch and ListOffsets. All offsets here are that broker's own."""

import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from harness.client import Client, error_name
from harness.failure import Failure
from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest
from kafka.record.memory_records import MemoryRecords

LATEST, EARLIEST = -1, -2
ALL_BYTES = 1 << 20


class Inconsistent(Failure):
    """A result does not match the snapshot. That is no fault if the log was cleaned in between."""


class Record(NamedTuple):
    offset: int
    # `data`, or a transaction marker: `commit`, `abort`.
    kind: str
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    timestamp: int
    log_append_time: bool
    codec: int
    transactional: bool
    producer: int
    sequence: int

    def __repr__(self) -> str:
        content = f"key={self.key!r} value={self.value and self.value[:12]!r}" if self.kind == "data" else self.kind
        return f"<{self.offset} {content} time={self.timestamp}>"


@dataclass(frozen=True)
class Snapshot:
    """What a read_uncommitted consumer finds in a partition, markers included."""

    start: int
    stable: int
    end: int
    records: tuple[Record, ...]

    def limit(self, committed: bool) -> int:
        return self.stable if committed else self.end


@dataclass
class Log:
    client: Client
    topic: str
    topic_id: uuid.UUID
    index: int

    def list_offset(self, timestamp: int, committed: bool = False, version: int = 7) -> Any:
        partitions = [{"partition_index": self.index, "timestamp": timestamp}]
        fields = {"replica_id": -1, "isolation_level": int(committed), "timeout_ms": 30_000,
                  "topics": [{"name": self.topic, "partitions": partitions}]}
        return self.client.call(self.client.leader(self.topic, self.index), ListOffsetsRequest, version, fields,
                                lambda response: response.topics[0].partitions[0])

    def fetch(self, offset: int, committed: bool = False, version: int = 12, max_bytes: int = ALL_BYTES) -> Any:
        partitions = [{"partition": self.index, "fetch_offset": offset, "partition_max_bytes": max_bytes}]
        fields = {"max_wait_ms": 0, "min_bytes": 0, "isolation_level": int(committed),
                  "topics": [{"topic": self.topic, "topic_id": self.topic_id, "partitions": partitions}]}
        return self.client.call(self.client.leader(self.topic, self.index), FetchRequest, version, fields,
                                lambda response: response.responses[0].partitions[0])

    def snapshot(self, skip_to: int = 0) -> Snapshot:
        """Reads to the end, or until a response brings no progress. Starts again if retention moves the log start meanwhile."""
        while True:
            start = self.list_offset(EARLIEST).offset
            position = max(start, skip_to)
            records: list[Record] = []
            while True:
                response, before = self.fetch(position), position
                for batch in batches(response):
                    records += (record for record in decode(batch) if record.offset >= position)
                    position = max(position, batch.next_offset)
                if position in (before, response.high_watermark):
                    break
            if not response.error_code and response.log_start_offset == start:
                return Snapshot(start, response.last_stable_offset, response.high_watermark, tuple(records))
            if self.list_offset(EARLIEST).offset == start:
                raise Failure(f"{self.client.name} cannot be read from its log start",
                              f"log start {start}, Fetch at {position}: {error_name(response.error_code)}, {response}")


def batches(response: Any) -> list[Any]:
    """Whole batches only: Kafka may cut the last one."""
    return list(MemoryRecords(bytes(response.records or b"")))


def decode(batch: Any) -> Iterator[Record]:
    for record in batch:
        if batch.is_control_batch:
            kind, key, value, sequence = "commit" if record.commit else "abort", None, None, -1
        else:
            kind, key, value = "data", record.key, record.value
            sequence = batch.base_sequence + record.offset - batch.base_offset if batch.has_sequence else -1
        yield Record(record.offset, kind, key, value, tuple(record.headers), record.timestamp, bool(batch.timestamp_type),
                     batch.compression_type, batch.is_transactional, batch.producer_id, sequence)
