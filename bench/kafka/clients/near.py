"""Consumers that read in their own zone (KIP-392): the owner is in one, the consumer and another gateway in the other."""

import clients

TOPIC, COUNT, BATCH = "near", 600, 20


class Zones:
    def __init__(self, ring, writer):
        self.ring = ring
        self.written = [(1_700_000_000_000 + number, b"key", b"%d " % number + b"x" * 1000, []) for number in range(COUNT)]
        for gateway in ring.gateways:
            self.put_in_zone(gateway)
        ring.run("topic", "create", TOPIC, "--config", "segment.bytes=65536")
        for first in range(0, COUNT, BATCH):
            writer.write(TOPIC, 0, "none", self.written[first : first + BATCH])
        listed = ring.run("partition", "list", TOPIC, "--json").decode()
        self.owner, self.other = ring.gateways
        if f'"{self.other.name}"' in listed:
            self.owner, self.other = self.other, self.owner

    def put_in_zone(self, gateway):
        """Its zone is its name."""
        gateway.overrides["gateway.zone"] = gateway.name
        self.ring.restart_gateway(gateway)

    def counted(self, gateway, name):
        return gateway.metric(f"esker_gateway_{name}")

    def read(self, client):
        sent, served = self.counted(self.owner, "kafka_sent_near"), self.counted(self.other, "kafka_near_bytes")
        found = client.read(TOPIC, 0, COUNT, rack=self.other.name)
        assert [offset for offset, _ in found] == list(range(COUNT)), f"{len(found)} records"
        assert all(got == expected for (_, got), expected in zip(found, self.written))
        assert self.counted(self.owner, "kafka_sent_near") > sent, "the owner did not send the consumer to its zone"
        served = self.counted(self.other, "kafka_near_bytes") - served
        assert served > COUNT * 1000, f"{served} bytes were read in the zone"


def checks(ring, present):
    """Pairs of a name and what to do."""
    able = [client for client in present if getattr(client, "knows_racks", False)]
    writers = [client for client in able if client.name not in clients.PLAIN_WRITERS]
    made = []

    def prepare():
        if not writers:
            raise clients.Skip("no client that knows racks is here")
        made.append(Zones(ring, writers[0]))

    yield "each gateway is in a zone of its own", prepare
    for client in able if made else []:
        yield f"{client.name} reads everything in its zone", lambda: made[0].read(client)
