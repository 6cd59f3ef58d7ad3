"""Verified load through librdkafka, and reading topics and committed offsets back. `config` is a librdkafka configuration."""

import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import audit
from harness.audit import UNKNOWN_OFFSET, Ack, Record
from harness.failure import PATIENCE, Failure
from harness.load import TICK, Load

Config = Mapping[str, Any]
# Half of librdkafka's queue, which must not overflow during an outage.
QUEUED_MAX = 50_000


def fields(message: Any) -> tuple[str, int, int, str, str]:
    offset = UNKNOWN_OFFSET if message.offset() is None else message.offset()
    return message.topic(), message.partition(), offset, (message.key() or b"").decode(), (message.value() or b"").decode()


def on_delivery(acks: list[Ack], errors: list[str]) -> Callable[[Any, Any], None]:
    """The delivery callback for records that are sent now."""
    sent = time.monotonic()

    def delivered(error: Any, message: Any) -> None:
        if error:
            errors.append(f"produce to {message.topic()}/{message.partition()}: {error}")
        else:
            acks.append(Ack(*fields(message), sent, time.monotonic()))

    return delivered


class KafkaLoad(Load):
    """An idempotent producer writes to the partitions in turn. With `keys`, that many keys repeat. If the consumer configs `group`
    are given, a member of that group reads along and commits its offsets."""

    def __init__(self, config: Config, topic: str, partitions: int, rate: float, keys: int = 0, group: Config | None = None) -> None:
        super().__init__(topic, rate, has_consumer=group is not None)
        self.config, self.partitions, self.keys, self.group = config, partitions, keys, group or {}
        self.acks: list[Ack] = []
        # The time, partition and offset of each acknowledged commit.
        self.commits: list[tuple[float, int, int]] = []

    def create_topic(self) -> None:
        admin = AdminClient(dict(self.config))
        admin.create_topics([NewTopic(self.topic, self.partitions)])[self.topic].result(PATIENCE)

    def produce(self) -> None:
        producer = Producer({**self.config, "enable.idempotence": True})

        def send(numbers: range) -> None:
            delivered = on_delivery(self.acks, self.errors)
            for number in numbers:
                key = str(number % self.keys) if self.keys else None
                try:
                    producer.produce(self.topic, str(number), key, number % self.partitions, on_delivery=delivered)
                except KafkaException as error:
                    self.errors.append(f"produce to {self.topic}: {error}")
            producer.poll(0)
            while len(producer) > QUEUED_MAX and not self.abandoned:
                producer.poll(0.1)

        self.pace(send)
        while producer.flush(0.1) and not self.abandoned:
            pass

    def consume(self) -> None:
        def on_commit(error: Any, partitions: list[Any]) -> None:
            if not error:
                self.commits += [(time.monotonic(), at.partition, at.offset) for at in partitions if at.offset >= 0 and not at.error]
            elif error.code() != KafkaError._NO_OFFSET:
                self.errors.append(f"commit: {error}")

        with closing(Consumer({**self.config, "auto.offset.reset": "earliest", "on_commit": on_commit, **self.group})) as consumer:
            consumer.subscribe([self.topic])
            while not self.stopping.is_set():
                for message in consumer.consume(1000, TICK):
                    if message.error():
                        self.errors.append(f"consume: {message.error()}")
                    else:
                        self.receive(Record(*fields(message)))

    def wait_for_writes(self, count: int = 1) -> None:
        """Until every partition has acknowledged `count` records that were sent after this call."""
        since, first = time.monotonic(), len(self.acks)

        def behind() -> list[str]:
            written = Counter(ack.partition for ack in self.acks[first:] if ack.sent >= since)
            return [f"{self.topic}/{partition}" for partition in range(self.partitions) if written[partition] < count]

        self.wait("partitions are not writable", behind)

    def faults(self) -> dict[str, Sequence[object]]:
        records = read(self.config, [(self.topic, partition) for partition in range(self.partitions)])
        unacked = sorted(set(range(self.count)) - {int(ack.value) for ack in self.acks})
        acked: dict[str, Sequence[object]] = {"not acked": unacked, "not at the acked offset": audit.lost(self.acks, records)}
        return super().faults() | audit.exactly_once(self.count, records) | acked


def read(config: Config, partitions: Sequence[tuple[str, int]]) -> list[Record]:
    """All committed records, from the first offset to the end of each partition. The client needs access to the group `audit`."""
    options = {"group.id": "audit", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 100}
    records, unfinished, last_error = [], set(partitions), None
    deadline = time.monotonic() + PATIENCE
    with closing(Consumer({**config, **options, "isolation.level": "read_committed"})) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for topic, partition in partitions])
        while unfinished:
            if time.monotonic() > deadline:
                raise Failure("a consumer does not reach the end", f"of {sorted(unfinished)}; last error: {last_error}")
            messages: list[Any] = consumer.consume(1000, 0.05)
            for message in messages:
                if not message.error():
                    records.append(Record(*fields(message)))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard((message.topic(), message.partition()))
                else:
                    last_error = message.error()
    return records


def committed(config: Config, group: str, topic: str, partitions: int) -> dict[int, int]:
    """The group's offsets, by partition."""
    with closing(Consumer({**config, "group.id": group, "enable.auto.commit": False})) as consumer:
        found = consumer.committed([TopicPartition(topic, partition) for partition in range(partitions)], PATIENCE)
    return {each.partition: each.offset for each in found if each.offset >= 0}
