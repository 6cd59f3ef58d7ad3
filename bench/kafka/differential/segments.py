"""Where Esker stores the segments of a partition, from the JSON API of its console."""

import http.client
import itertools
import json
from typing import NamedTuple

from harness.client import Address
from harness.failure import PATIENCE, wait_for
from log import Log


class Segment(NamedTuple):
    base: int
    end: int
    size: int
    closed: bool
    on_bookies: bool
    in_bucket: bool
    # Only a manifest in the bucket lists it. The metadata has no row, and so no write quorum, for it.
    folded: bool


class Console:
    """`addresses` has the console of each gateway, by the address of its Kafka listener."""

    def __init__(self, addresses: dict[Address, Address]) -> None:
        self.connections = {kafka: http.client.HTTPConnection(host, port, timeout=PATIENCE) for kafka, (host, port) in addresses.items()}

    def close(self) -> None:
        for connection in self.connections.values():
            connection.close()

    def segments(self, log: Log) -> list[Segment]:
        """Oldest first. The open segment may be empty."""
        in_turn = itertools.cycle(self.connections.values())

        def ask_leader() -> tuple[bool, bytes]:
            try:
                # Behind a shared address, any of them can be the leader's.
                connection = self.connections.get(log.client.leader(log.topic, log.index)()) or next(in_turn)
                connection.request("GET", f"/api/v1/topics/{log.topic}/segments?partition={log.index}")
                response = connection.getresponse()
                body = response.read()
                # Only the leader knows the end of the open segment.
                if response.status == 200 and b'"end_offset":null' not in body:
                    return True, body
            except (OSError, http.client.HTTPException) as error:
                self.close()
                body = repr(error).encode()
            log.client.routes.clear()
            return False, body

        _, body = wait_for("Esker does not list segments", ask_leader, lambda result: result[0])
        return [
            Segment(each["base_offset"], each["end_offset"], each["bytes"], each["state"] != "open", bool(each["bookies"]),
                    each["in_objects"], each["in_objects"] and not each["write_quorum"])
            for each in json.loads(body)["segments"] if each["state"] != "lost"
        ]
