"""The clients of most drills, and their results: load on `orders`, which the group `billing` consumes; load on the compacted topic
`balances`; and the teller's transfers."""

import time
from collections import Counter
from collections.abc import Mapping, Sequence

import teller
from cluster import Cluster
from confluent_kafka import KafkaError
from harness import audit
from harness.audit import UNKNOWN_OFFSET, Ack, Record
from harness.kafka_load import KafkaLoad, committed, read

TOPICS = {"orders": 6, "balances": 2, **teller.TOPICS}
PARTITIONS = [(topic, partition) for topic, count in TOPICS.items() for partition in range(count)]
COMPACTED = ["balances"]
BILLING = {"group.id": "billing", "auto.commit.interval.ms": 500, "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
# librdkafka reports these for every closed connection, and reconnects.
DISCONNECTS = (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN)
GATEWAY_KILLED = {
    "^commit: .*(COORDINATOR|_WAIT_COORD|_TRANSPORT)": "an automatic commit failed while the coordinator moved; a later one succeeded",
    "^commit: .*(UNKNOWN_MEMBER_ID|_ASSIGNMENT_LOST)": "the failover took longer than the consumer's session of 6 s",
    "^acknowledge: .*(_TRANSPORT|_DESTROY_BROKER|SHARE_SESSION|NOT_LEADER|INVALID_RECORD_STATE)": "a share session ended with its gateway",
}


class Bank:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.drill = cluster, cluster.drill
        config = {**cluster.client(), "error_cb": self.on_error, "reconnect.backoff.max.ms": 1000}
        self.orders = KafkaLoad(config, "orders", TOPICS["orders"], rate=30, group=BILLING)
        self.balances = KafkaLoad(config, "balances", TOPICS["balances"], rate=5, keys=10)
        self.teller = teller.Teller(cluster, self.orders)
        self.clients: list[KafkaLoad | teller.Teller] = [self.teller, self.orders, self.balances]
        self.errors: list[str] = []
        crashes: list[Exception] = []
        for client in self.clients:
            client.errors, client.crashes = self.errors, crashes
        self.drill.cleanup.callback(self.abandon)

    def on_error(self, error: KafkaError) -> None:
        if error.code() not in DISCONNECTS:
            self.errors.append(str(error))

    @property
    def acks(self) -> list[Ack]:
        return [ack for client in self.clients for ack in list(client.acks)]

    def create_topics(self, configs: Mapping[str, list[str]] | None = None) -> None:
        for topic, partitions in TOPICS.items():
            compacted = ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01"] if topic in COMPACTED else []
            options = [f"--config={config}" for config in [*compacted, *(configs or {}).get(topic, [])]]
            self.cluster.esker("topic", "create", topic, "--partitions", str(partitions), *options)
        self.cluster.allow("read,write", *(f"topic:{topic}" for topic in TOPICS))
        self.cluster.allow("read", "group:billing", "group:teller", "group:audit")
        self.cluster.allow("write", "transaction:teller", "transaction:probe")

    def start(self) -> None:
        """Starts new clients, and waits until each has made progress."""
        for client in self.clients:
            client.start()
        self.wait_for_writes()
        self.wait_for_commits()

    def stop(self) -> None:
        for client in self.clients:
            client.stopping.set()
        for client in self.clients:
            client.stop()

    def abandon(self) -> None:
        for client in self.clients:
            client.abandon()

    def unwritten(self, since: float) -> list[tuple[str, int]]:
        """The partitions that have not acknowledged a record sent after `since`."""
        written = {(ack.topic, ack.partition) for ack in self.acks if ack.sent >= since}
        return [partition for partition in PARTITIONS if partition not in written]

    def wait_for_writes(self) -> None:
        since = time.monotonic()
        self.orders.wait("partitions are not writable", lambda: self.unwritten(since))

    def wait_for_commits(self) -> None:
        """Until `billing` has committed all orders that are acknowledged now."""
        last = {ack.partition: ack.offset for ack in list(self.orders.acks)}
        self.orders.wait("`billing` does not commit", lambda: [each for each in last if self.billed().get(each, -1) <= last[each]])

    def billed(self, before: float = float("inf")) -> dict[int, int]:
        return {partition: offset for when, partition, offset in list(self.orders.commits) if when < before}

    def offsets(self, group: str) -> dict[int, int]:
        return committed(self.cluster.client(), group, "orders", TOPICS["orders"])

    def records(self) -> list[Record]:
        return read(self.cluster.client(), PARTITIONS)

    def longest_pause(self, since: float) -> float:
        """The longest time that a record or a transaction has waited for its acknowledgement, of those acknowledged after `since`."""
        return max(ack.acked - ack.sent for ack in self.acks if ack.acked >= since)

    def check_transfers(self, when: str, records: Sequence[Record]) -> None:
        debits, credits = (Counter(record.value for record in records if record.topic == topic) for topic in teller.TOPICS)
        transfers = sorted(debits.keys() | credits.keys())
        torn = [f"{each}: {debits[each]} debits, {credits[each]} credits" for each in transfers if (debits[each], credits[each]) != (1, 1)]
        self.drill.none(f"{when}: transfers torn or duplicated", torn, len(transfers))

    def check_billed(self, what: str, billed: Mapping[int, int]) -> None:
        offsets = self.offsets("billing")
        behind = [f"orders/{each} at {offsets.get(each)}, was {was}" for each, was in billed.items() if offsets.get(each, -1) < was]
        self.drill.none(what, behind, len(billed))

    def check(self, when: str, expected_errors: Mapping[str, str] | None = None) -> None:
        """The clients must be stopped, so that no transaction commits while the topics are read."""
        drill, records, acks = self.drill, self.records(), self.acks
        drill.none(f"{when}: acked records lost", audit.lost(acks, records, COMPACTED), len(acks))
        drill.none(f"{when}: offsets reused", audit.reused(acks))
        if unknown := sum(ack.offset == UNKNOWN_OFFSET for ack in acks):
            drill.tolerate(f"{when}: librdkafka reported no offset for {unknown} records, so they were found by value")
        orders = [record for record in records if record.topic == "orders"]
        drill.none(f"{when}: orders duplicated or reordered", audit.duplicated(orders) + audit.reordered(orders))
        self.check_transfers(when, records)
        self.check_billed(f"{when}: committed offsets lost", self.billed())
        drill.errors(f"{when}: client errors", self.errors, expected_errors)
        self.errors.clear()
