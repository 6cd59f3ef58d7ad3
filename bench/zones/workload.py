"""Producers and consumers that run during faults, as threads of the caller."""

import itertools
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import closing
from functools import partial
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from harness.audit import Ack, Record
from harness.kafka_load import Config, fields, on_delivery

# Makes batches large enough for the spool.
PADDING: Any = [("padding", bytes(4000))]
TICK = 0.05


class Writer:
    """Writes increasing numbers. With a `transactional.id`, every third transaction is aborted, and `acks` has the committed ones."""

    def __init__(self, config: Config, topic: str, partitions: int, per_tick: int, keys: int = 1 << 30) -> None:
        self.config, self.topic, self.partitions, self.per_tick, self.keys = config, topic, partitions, per_tick, keys
        self.numbers = itertools.count()
        self.acks: list[Ack] = []
        self.errors: list[str] = []

    def run(self, stopping: threading.Event) -> None:
        producer = Producer(dict(self.config))
        if "transactional.id" in self.config:
            retried(partial(producer.init_transactions, 10))
            for number in itertools.takewhile(lambda _: not stopping.is_set(), itertools.count()):
                self.transact(producer, commits=number % 3 > 0)
        while not stopping.is_set():
            self.send(producer, self.acks, self.errors)
        producer.flush()

    def send(self, producer: Producer, acks: list[Ack], errors: list[str]) -> None:
        delivered, numbers = on_delivery(acks, errors), list(itertools.islice(self.numbers, self.per_tick))
        for number in numbers:
            partition = number // 5 % self.partitions
            key = f"{partition}-{number % self.keys}"
            producer.produce(self.topic, str(number), key, partition, on_delivery=delivered, headers=PADDING)
        time.sleep(TICK)
        producer.poll(0)

    def transact(self, producer: Producer, commits: bool) -> None:
        acks: list[Ack] = []
        producer.begin_transaction()
        try:
            self.send(producer, acks, [])
            producer.flush()
            if commits:
                retried(partial(producer.commit_transaction, 10))
                self.acks += acks
                return
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        retried(partial(producer.abort_transaction, 10))


def retried(call: Callable[[], object]) -> object:
    while True:
        try:
            return call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


class Reader:
    """Reads committed records from the start, and notes when each arrived."""

    def __init__(self, config: Config, partitions: list[tuple[str, int]]) -> None:
        self.config, self.partitions = config, partitions
        self.records: list[Record] = []
        self.arrivals: dict[tuple[str, str], float] = {}
        self.errors: list[str] = []

    def lacks(self, records: Iterable[Record]) -> list[str]:
        positions = {(record.topic, record.partition): record.offset for record in list(self.records)}
        return [f"{each}, after offset {positions.get((each.topic, each.partition))} and the errors {self.errors[-2:]}"
                for each in records if positions.get((each.topic, each.partition), -1) < each.offset]

    def run(self, stopping: threading.Event) -> None:
        with closing(Consumer({**self.config, "enable.auto.commit": False, "auto.offset.reset": "error"})) as consumer:
            consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for topic, partition in self.partitions])
            while not stopping.is_set():
                for message in consumer.consume(1000, TICK):
                    if message.error():
                        self.errors.append(str(message.error()))
                        continue
                    self.records.append(record := Record(*fields(message)))
                    self.arrivals[record.topic, record.value] = time.monotonic()
