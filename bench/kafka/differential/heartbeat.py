"""ConsumerGroupHeartbeat version 1, which kafka-python lacks, with the interface that `Client.call` uses."""

import io
import struct
from dataclasses import dataclass
from typing import Any, NamedTuple

API_KEY, REBALANCE_TIMEOUT_MS = 68, 300_000


def text(value: str | None) -> bytes:
    """A compact string of fewer than 127 bytes."""
    return b"\0" if value is None else bytes([len(value) + 1]) + value.encode()


class Response(NamedTuple):
    error_code: int
    epoch: int = 0
    # None: unchanged.
    assignment: frozenset[int] | None = None

    @classmethod
    def decode(cls, data: bytes, header: bool) -> "Response":
        stream = io.BytesIO(data)

        def take(layout: str) -> tuple[int, ...]:
            return struct.unpack(layout, stream.read(struct.calcsize(layout)))

        if error := take(">9xh")[0]:
            return cls(error)
        for _ in ("error message", "member id"):
            stream.read(max(take("B")[0] - 1, 0))
        epoch, _interval, present = take(">iib")
        if present < 0:
            return cls(0, epoch)
        count = take("16xB")[0] - 1 if take("B")[0] > 1 else 0
        return cls(0, epoch, frozenset(take(f">{count}i")))


@dataclass
class ConsumerGroupHeartbeatRequest:
    """A full heartbeat of a member that subscribes to one topic."""

    group_id: str
    member_id: str
    group_instance_id: str | None
    epoch: int
    topic: str
    topic_id: bytes
    owned: frozenset[int]

    def with_header(self, client_id: str) -> None:
        self.header, self.client_id = self, client_id.encode()

    def get_response_class(self) -> Any:
        return Response

    def encode(self, header: bool, framed: bool) -> bytes:
        count, null = len(self.owned), text(None)
        owned = b"\2" + self.topic_id + struct.pack(f">B{count}ix", count + 1, *self.owned) if count else b"\1"
        data = b"".join([
            struct.pack(">hhih", API_KEY, 1, 0, len(self.client_id)), self.client_id, b"\0",
            text(self.group_id), text(self.member_id), struct.pack(">i", self.epoch), text(self.group_instance_id), null,
            struct.pack(">i", REBALANCE_TIMEOUT_MS), b"\2", text(self.topic), null, null, owned, b"\0",
        ])
        return struct.pack(">i", len(data)) + data
