"""A transactional application. For each order in partition 0 it writes a transfer: one record to `debit` and one to `credit`. The same
transaction commits the offset of the group `teller`."""

import itertools
import json
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from dataclasses import replace

from cluster import Cluster
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition, libversion
from drill import TIMEOUT, Failed
from harness.audit import Ack
from harness.kafka_load import KafkaLoad, on_delivery
from harness.load import Clients

TOPICS = {"debit": 2, "credit": 2}
PARTITIONS = [(topic, partition) for topic, count in TOPICS.items() for partition in range(count)]
# Seconds between transactions.
INTERVAL = 0.2
# In this version, `send_offsets_to_transaction` can wait forever for a group coordinator that has left the cluster, without sending
# any request: https://github.com/confluentinc/librdkafka/issues/5511
STALLING_VERSION = "2.16.0"
# Much longer than the client's backoff between retries.
SILENT_SECONDS = 10
OFFSET_REQUESTS = ("FindCoordinator", "AddOffsetsToTxn", "TxnOffsetCommit")


class KnownStall(Exception):
    """librdkafka#5511."""


class Teller(Clients):
    def __init__(self, cluster: Cluster, orders: KafkaLoad) -> None:
        super().__init__()
        if libversion()[0] != STALLING_VERSION:
            raise Failed(f"librdkafka is now {libversion()[0]}: remove KnownStall if it fixes #5511, or else update STALLING_VERSION")
        self.cluster, self.orders = cluster, orders
        self.acks: list[Ack] = []
        self.replaced = False
        # The producer's count of OFFSET_REQUESTS, and the seconds since it last sent one or awaited any response.
        self.requests, self.silent_for = 0, 0

    def start(self) -> None:
        self.stopping.clear()
        self.spawn(self.transfer)

    def transfer(self) -> None:
        while not self.stopping.is_set():
            gateways = [node.process for node in self.cluster.gateways]
            try:
                self.run_producer()
            except KnownStall:
                if gateways == [node.process for node in self.cluster.gateways] and all(gateways):
                    raise Failed("send_offsets_to_transaction hangs although no gateway has stopped") from None
                self.replaced = True
                self.cluster.drill.tolerate("a stalled transactional producer was replaced: librdkafka#5511")

    def run_producer(self) -> None:
        config = self.orders.config
        producer = Producer({**config, "transactional.id": "teller", "statistics.interval.ms": 1000, "stats_cb": self.on_statistics})
        with closing(Consumer({**config, "group.id": "teller", "enable.auto.commit": False})) as group:
            producer.init_transactions(TIMEOUT)
            position = max(group.committed([TopicPartition("orders", 0)], TIMEOUT)[0].offset, 0)
            while not self.stopping.wait(INTERVAL):
                producer.poll(0)
                if orders := [ack for ack in list(self.orders.acks) if ack.partition == 0 and ack.offset >= position]:
                    try:
                        self.transact(producer, group, orders)
                        position = orders[-1].offset + 1
                    except KafkaException as error:
                        if not error.args[0].txn_requires_abort():
                            raise
                        self.errors.append(f"transfer aborted: {error.args[0]}")
                        producer.abort_transaction(TIMEOUT)

    def transact(self, producer: Producer, group: Consumer, orders: list[Ack]) -> None:
        written: list[Ack] = []
        delivered = on_delivery(written, self.errors)
        producer.begin_transaction()
        for order, topic in itertools.product(orders, TOPICS):
            producer.produce(topic, order.value, str(order.offset), order.offset % TOPICS[topic], on_delivery=delivered)
        offsets = [TopicPartition("orders", 0, orders[-1].offset + 1)]
        self.watch(producer, lambda: producer.send_offsets_to_transaction(offsets, group.consumer_group_metadata(), TIMEOUT))
        producer.commit_transaction(TIMEOUT)
        self.acks += [replace(ack, acked=time.monotonic()) for ack in written]

    def watch(self, producer: Producer, call: Callable[[], None]) -> None:
        """Raises `KnownStall` only if the producer is silent. If it awaits a response or keeps retrying, the broker is at fault."""
        outcome: Future[None] = Future()

        def run() -> None:
            try:
                call()
                outcome.set_result(None)
            except KafkaException as error:
                outcome.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        self.silent_for = 0
        while self.silent_for < SILENT_SECONDS:
            try:
                return outcome.result(0.5)
            except TimeoutError:
                producer.poll(0)
        raise KnownStall

    def on_statistics(self, text: str) -> None:
        brokers = json.loads(text)["brokers"].values()
        requests = sum(broker["req"].get(name, 0) for broker in brokers for name in OFFSET_REQUESTS)
        is_connected = any(broker["state"] == "UP" for broker in brokers)
        is_silent = is_connected and requests == self.requests and not any(broker["waitresp_cnt"] for broker in brokers)
        self.requests, self.silent_for = requests, self.silent_for + 1 if is_silent else 0

    def probe(self, timeout: float) -> None:
        """A new client writes to every partition of the transfers, and aborts. It sends no offsets, so it cannot stall."""
        producer, written = Producer({**self.orders.config, "transactional.id": "probe"}), list[Ack]()
        producer.init_transactions(timeout)
        producer.begin_transaction()
        for topic, partition in PARTITIONS:
            producer.produce(topic, "probe", "probe", partition, on_delivery=on_delivery(written, self.errors))
        producer.flush(timeout)
        producer.abort_transaction(timeout)
        if len(written) < len(PARTITIONS):
            raise Failed(f"a transaction could write to only {len(written)} of {len(PARTITIONS)} partitions")
