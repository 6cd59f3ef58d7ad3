"""Clients of queues: a producer that remembers its acknowledgements, and a librdkafka share group that runs in the background."""

import contextlib
import secrets
import time
from collections.abc import Container, Iterable, Mapping
from typing import Any, NamedTuple

from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from drill import TIMEOUT, Drill, Failed, eventually
from harness.load import Clients

SHARE_CONFIGS = {"share.auto.offset.reset": "earliest", "share.heartbeat.interval.ms": "1000", "share.isolation.level": "read_committed"}


class Job(NamedTuple):
    """`name` is the record's key, and the first word of its value."""

    name: str
    partition: int = 0
    headers: Mapping[str, object] | None = None
    padding: int = 0


def produce(producer: Producer, topic: str, jobs: Iterable[Job]) -> dict[str, int]:
    """Returns the offset of each job."""
    offsets: dict[str, int] = {}
    errors: list[KafkaError] = []

    def delivered(error: KafkaError | None, message: Any) -> None:
        if error:
            errors.append(error)
        else:
            offsets[message.key().decode()] = message.offset()

    for job in jobs:
        # Offload compresses, so the padding is random.
        value = f"{job.name} {secrets.token_urlsafe(job.padding)[: job.padding]}"
        headers: Any = {name: str(value) for name, value in (job.headers or {}).items()}
        producer.produce(topic, value, job.name, job.partition, on_delivery=delivered, headers=headers)
    if producer.flush(TIMEOUT) or errors:
        raise Failed(f"cannot produce to {topic}: {errors[:1] or 'timed out'}")
    return offsets


def configure_group(client: Mapping[str, Any], group: str, configs: Mapping[str, str]) -> None:
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in configs.items()]
    admin, resource = AdminClient(dict(client)), ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result()


class ShareGroup(Clients):
    """Members that consume until `stop`. The records named in `rejects` become dead letters."""

    def __init__(
        self, drill: Drill, client: Mapping[str, Any], group: str, topic: str, members: int = 1, rejects: Container[str] = ()
    ) -> None:
        super().__init__()
        # The first word of each delivery's value.
        self.received: list[str] = []
        self.topic, self.rejects = topic, rejects
        self.config = {**client, "group.id": group, "share.acknowledgement.mode": "explicit", "reconnect.backoff.max.ms": 1000}
        # librdkafka can repeat an empty fetch once per partition before it asks another gateway.
        self.config["fetch.wait.max.ms"] = 50
        drill.cleanup.callback(self.abandon)
        for _ in range(members):
            self.spawn(self.consume)

    def consume(self) -> None:
        with contextlib.closing(ShareConsumer(self.config)) as consumer:
            consumer.subscribe([self.topic])
            while not self.stopping.is_set():
                try:
                    self.poll(consumer)
                except KafkaException as error:
                    self.errors.append(str(error.args[0]))
                    time.sleep(0.1)

    def poll(self, consumer: Any) -> None:
        names = []
        for message in consumer.poll(0.2):
            if message.error():
                self.errors.append(str(message.error()))
                continue
            names.append(message.value().split()[0].decode())
            consumer.acknowledge(message, AcknowledgeType.REJECT if names[-1] in self.rejects else AcknowledgeType.ACCEPT)
        try:
            if names:
                self.errors.extend(f"acknowledge: {error}" for error in consumer.commit_sync().values() if error)
        finally:
            self.received.extend(names)

    def missing(self, names: Iterable[str], timeout: float = TIMEOUT) -> list[str]:
        """Waits for these records. Returns those that did not arrive."""
        wanted = set(names)
        eventually(lambda: wanted <= set(self.received), timeout)
        return sorted(wanted - set(self.received))
