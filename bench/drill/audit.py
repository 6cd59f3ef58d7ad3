"""Reads a cluster's topics with librdkafka, and compares them with what the load was acknowledged."""

import contextlib
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition
from drill import TIMEOUT, Drill, Failed
from load import PARTITIONS, TOPICS, Ack, Load


@dataclass(frozen=True)
class Record:
    topic: str
    partition: int
    offset: int
    key: str
    value: str


def read(client: Mapping[str, Any], partitions: Sequence[tuple[str, int]] = PARTITIONS) -> list[Record]:
    """All committed records, from the first offset to the end of each partition."""
    options = {"group.id": "audit", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 100}
    records, unfinished, last_error = [], set(partitions), None
    deadline = time.monotonic() + TIMEOUT / 2
    with contextlib.closing(Consumer({**client, **options, "isolation.level": "read_committed"})) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for topic, partition in partitions])
        while unfinished:
            if time.monotonic() > deadline:
                raise Failed(f"a consumer did not reach the end of {sorted(unfinished)}; last error: {last_error}")
            message: Any = consumer.poll(0.2)
            if message is None:
                continue
            if not message.error():
                key, value = (message.key() or b"").decode(), (message.value() or b"").decode()
                records.append(Record(message.topic(), message.partition(), message.offset(), key, value))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard((message.topic(), message.partition()))
            else:
                last_error = message.error()
    return records


def committed(client: Mapping[str, Any], group: str) -> dict[int, int]:
    """The group's offsets in `orders`, by partition."""
    with contextlib.closing(Consumer({**client, "group.id": group, "enable.auto.commit": False})) as consumer:
        try:
            found = consumer.committed([TopicPartition("orders", partition) for partition in range(TOPICS["orders"])], TIMEOUT / 2)
        except KafkaException as error:
            raise Failed(f"cannot fetch the offsets of group {group}: {error}") from error
    return {each.partition: each.offset for each in found if each.offset >= 0}


def lost(acks: Sequence[Ack], records: Sequence[Record]) -> list[Ack]:
    """The acknowledged records that are not at their offsets. In `balances`, a newer value of the key replaces a record."""
    offsets = {(record.topic, record.partition, record.value): record.offset for record in records}
    balances = {record.key: int(record.value) for record in records if record.topic == "balances"}

    def is_present(ack: Ack) -> bool:
        offset = offsets.get((ack.topic, ack.partition, ack.value))
        if offset is None:
            return ack.topic == "balances" and balances.get(ack.key, -1) > int(ack.value)
        return ack.offset in (offset, -1)

    return [ack for ack in acks if not is_present(ack)]


def reused(acks: Sequence[Ack]) -> list[str]:
    """The offsets that were acknowledged for more than one record."""
    return [place for place, count in Counter(str(ack) for ack in acks if ack.offset >= 0).items() if count > 1]


def check_transfers(drill: Drill, when: str, records: Sequence[Record]) -> None:
    debits, credits = (Counter(record.value for record in records if record.topic == topic) for topic in ("debit", "credit"))
    transfers = sorted(debits.keys() | credits.keys())
    torn = [f"{each}: {debits[each]} debits, {credits[each]} credits" for each in transfers if (debits[each], credits[each]) != (1, 1)]
    drill.none(f"{when}: transfers torn or duplicated", torn, len(transfers))


def check_nothing_lost(drill: Drill, when: str, load: Load) -> None:
    """The load must be stopped, so that no transaction commits while the topics are read."""
    records = read(load.cluster.client())
    drill.none(f"{when}: acked records lost", lost(load.acks, records), len(load.acks))
    drill.none(f"{when}: offsets reused", reused(load.acks))
    orders = Counter(record.value for record in records if record.topic == "orders")
    drill.none(f"{when}: orders duplicated", [order for order, count in orders.items() if count > 1])
    check_transfers(drill, when, records)
    offsets = committed(load.cluster.client(), "billing")
    behind = [f"orders/{each} at {offsets.get(each)}, was {was}" for each, was in load.billed.items() if offsets.get(each, -1) < was]
    drill.none(f"{when}: committed offsets lost", behind, len(load.billed))
