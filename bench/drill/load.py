"""Light librdkafka load that remembers every acknowledgement.

- An idempotent producer writes to every partition of `orders`, and to the compacted topic `balances`.
- For each order in partition 0, a transactional producer writes a transfer: one record to `debit` and one to `credit`. The same transaction
  commits the offset of the group `teller`.
- The group `billing` consumes `orders` and commits its offsets.
"""

import contextlib
import itertools
import queue
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from cluster import Cluster
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from drill import TIMEOUT, Failed, wait

TOPICS = {"orders": 6, "balances": 2, "debit": 2, "credit": 2}
PARTITIONS = [(topic, partition) for topic, count in TOPICS.items() for partition in range(count)]
TRANSFER_PARTITIONS = [(topic, partition) for topic, partition in PARTITIONS if topic in ("debit", "credit")]
BALANCE_KEYS = 10
# Seconds between two records of a partition.
INTERVAL = 0.2
# Seconds that a blocking call may take before its thread checks whether to stop.
CALL_TIMEOUT = 5
# librdkafka reports these for every closed connection, and reconnects.
DISCONNECTS = (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN)


@dataclass(frozen=True)
class Ack:
    """A record that was acknowledged, or whose transaction was committed. Times are those of `time.monotonic`."""

    topic: str
    partition: int
    offset: int
    key: str
    value: str
    sent: float
    acked: float

    def __str__(self) -> str:
        return f"{self.topic}/{self.partition} at offset {self.offset}"


def bounded(call: Callable[[], None]) -> None:
    """Fails a call that overruns its timeout. If the group coordinator has left the cluster, `send_offsets_to_transaction` can block
    forever: https://github.com/confluentinc/librdkafka/issues/5511"""
    outcome: queue.Queue[KafkaException | None] = queue.Queue()

    def run() -> None:
        try:
            call()
            outcome.put(None)
        except KafkaException as error:
            outcome.put(error)

    threading.Thread(target=run, daemon=True).start()
    try:
        error = outcome.get(timeout=3 * CALL_TIMEOUT)
    except queue.Empty:
        error = KafkaException(KafkaError(KafkaError._FATAL, "librdkafka did not return from a transactional call", fatal=True))
    if error:
        raise error


class Load:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.acks: list[Ack] = []
        # Every error that reached the application.
        self.errors: list[str] = []
        # The offsets that `billing` has committed, by partition.
        self.billed: dict[int, int] = {}
        self.sequence = itertools.count()
        self.stopping = threading.Event()
        self.threads: list[threading.Thread] = []
        self.abandoned = False
        cluster.drill.cleanup.callback(self.abandon)

    def create_topics(self, configs: Mapping[str, list[str]] | None = None) -> None:
        for topic, partitions in TOPICS.items():
            compacted = ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01"] if topic == "balances" else []
            options = [f"--config={config}" for config in [*compacted, *(configs or {}).get(topic, [])]]
            self.cluster.esker("topic", "create", topic, "--partitions", str(partitions), *options)
        self.cluster.allow("read,write", *(f"topic:{topic}" for topic in TOPICS))
        self.cluster.allow("read", "group:billing", "group:teller", "group:audit")
        self.cluster.allow("write", "transaction:teller", "transaction:probe")

    def start(self) -> None:
        """Starts new clients, and waits until each has made progress."""
        self.stopping.clear()
        billed = dict(self.billed)
        self.threads = [threading.Thread(target=self.guard, args=[work], daemon=True) for work in (self.produce, self.transfer, self.bill)]
        for thread in self.threads:
            thread.start()
        self.wait_for_writes()
        wait("the group `billing` to commit", lambda: len(self.billed) == TOPICS["orders"] and self.billed != billed)

    def stop(self) -> None:
        """Lets the clients finish what is in flight."""
        self.stopping.set()
        for thread in self.threads:
            thread.join(TIMEOUT)
        if any(thread.is_alive() for thread in self.threads):
            raise Failed("the clients did not finish their requests")

    def abandon(self) -> None:
        """Tells the clients to stop, without waiting for them. They cannot be started again."""
        self.abandoned = True
        self.stopping.set()

    def probe_transaction(self, timeout: float) -> None:
        """A new client writes to every partition of the transfers, and aborts. It does not depend on the call that `bounded` guards."""
        producer, written = Producer(self.config({"transactional.id": "probe"})), list[Ack]()
        producer.init_transactions(timeout)
        producer.begin_transaction()
        for topic, partition in TRANSFER_PARTITIONS:
            producer.produce(topic, "probe", "probe", partition, on_delivery=partial(self.delivered, written, time.monotonic()))
        producer.flush(timeout)
        producer.abort_transaction(timeout)
        if len(written) < len(TRANSFER_PARTITIONS):
            raise Failed(f"a transaction could write to only {len(written)} of {len(TRANSFER_PARTITIONS)} partitions")

    def unwritten(self, since: float) -> list[tuple[str, int]]:
        """The partitions that have not acknowledged a record sent after `since`."""
        written = {(ack.topic, ack.partition) for ack in list(self.acks) if ack.sent >= since}
        return [partition for partition in PARTITIONS if partition not in written]

    def wait_for_writes(self) -> None:
        since = time.monotonic()
        try:
            wait("a write to every partition", lambda: not self.unwritten(since))
        except Failed as timeout:
            raise Failed(f"{timeout}: none to {self.unwritten(since)}; last client errors: {self.errors[-2:]}") from None

    def longest_pause(self, since: float) -> float:
        """The longest time that a record or a transaction has waited for its acknowledgement, of those acknowledged after `since`."""
        return max(ack.acked - ack.sent for ack in list(self.acks) if ack.acked >= since)

    def guard(self, work: Callable[[], None]) -> None:
        """Replaces a client after a fatal error, as an application would."""
        while not self.stopping.is_set():
            try:
                work()
            except KafkaException as error:
                self.errors.append(f"{work.__name__}: {error.args[0]}")
                time.sleep(INTERVAL)

    def config(self, more: Mapping[str, Any]) -> dict[str, Any]:
        def report(error: KafkaError) -> None:
            if error.code() not in DISCONNECTS:
                self.errors.append(str(error))

        return {**self.cluster.client(), "error_cb": report, "reconnect.backoff.max.ms": 1000, **more}

    def delivered(self, into: list[Ack], sent: float, error: KafkaError | None, message: Any) -> None:
        if error:
            self.errors.append(f"{message.topic()}/{message.partition()}: {error}")
        else:
            key, value = message.key().decode(), message.value().decode()
            # librdkafka has no offset for a retry that the broker recognized as a duplicate.
            offset = -1 if message.offset() is None else message.offset()
            into.append(Ack(message.topic(), message.partition(), offset, key, value, sent, time.monotonic()))

    def produce(self) -> None:
        producer = Producer(self.config({"enable.idempotence": True}))
        while not self.stopping.wait(INTERVAL):
            number, delivered = next(self.sequence), partial(self.delivered, self.acks, time.monotonic())
            for partition in range(TOPICS["orders"]):
                producer.produce("orders", f"{partition}-{number}", "order", partition, on_delivery=delivered)
            key = number % BALANCE_KEYS
            producer.produce("balances", str(number), f"account-{key}", key % TOPICS["balances"], on_delivery=delivered)
            producer.flush(INTERVAL / 2)
        while producer.flush(INTERVAL) and not self.abandoned:
            pass

    def transfer(self) -> None:
        producer = Producer(self.config({"transactional.id": "teller"}))
        with contextlib.closing(Consumer(self.config({"group.id": "teller", "enable.auto.commit": False}))) as group:
            self.retry(lambda: producer.init_transactions(CALL_TIMEOUT))
            position = group.committed([TopicPartition("orders", 0)], CALL_TIMEOUT)[0].offset
            while not self.stopping.wait(INTERVAL):
                orders = [ack for ack in list(self.acks) if (ack.topic, ack.partition) == ("orders", 0) and ack.offset >= max(position, 0)]
                if orders:
                    self.transact(producer, group, orders)
                    position = orders[-1].offset + 1

    def transact(self, producer: Producer, group: Consumer, orders: list[Ack]) -> None:
        written: list[Ack] = []
        began = time.monotonic()
        producer.begin_transaction()
        for order, topic in itertools.product(orders, ("debit", "credit")):
            partition = order.offset % TOPICS[topic]
            producer.produce(topic, order.value, str(order.offset), partition, on_delivery=partial(self.delivered, written, began))
        offsets = [TopicPartition("orders", 0, orders[-1].offset + 1)]
        self.retry(lambda: producer.send_offsets_to_transaction(offsets, group.consumer_group_metadata(), CALL_TIMEOUT))
        self.retry(lambda: producer.commit_transaction(CALL_TIMEOUT))
        self.acks.extend(Ack(ack.topic, ack.partition, ack.offset, ack.key, ack.value, began, time.monotonic()) for ack in written)

    def retry(self, call: Callable[[], None]) -> None:
        while True:
            try:
                return bounded(call)
            except KafkaException as error:
                if self.abandoned or not error.args[0].retriable():
                    raise
                with (self.cluster.drill.directory / "retries.log").open("a") as log:
                    log.write(f"{self.cluster.drill.elapsed():.1f} s  {error.args[0]}\n")

    def bill(self) -> None:
        def committed(error: KafkaError | None, partitions: list[TopicPartition]) -> None:
            if error and error.code() != KafkaError._NO_OFFSET:
                self.errors.append(f"commit of billing: {error}")
            elif not error:
                self.billed.update({each.partition: each.offset for each in partitions if each.offset >= 0 and not each.error})

        options = {"group.id": "billing", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 500, "on_commit": committed}
        with contextlib.closing(Consumer(self.config({**options, "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}))) as consumer:
            consumer.subscribe(["orders"])
            while not self.stopping.is_set():
                self.errors.extend(f"billing: {message.error()}" for message in consumer.consume(100, INTERVAL) if message.error())
