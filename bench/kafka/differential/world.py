"""The state of one running script."""

import time
import uuid
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeVar

from cluster import AgeingCluster
from differences import Difference
from harness.client import Address, Client
from harness.failure import Failure
from harness.script import Step
from partition import Partition
from rebalance import Group
from segments import Console

T = TypeVar("T")


class NotApplicable(Exception):
    """The step has nothing to act on, such as a commit without a transaction. It is skipped, so every part of a script is a script."""


@dataclass
class Topic:
    name: str
    partitions: list[Partition]
    # Set on both brokers.
    config: dict[str, str]
    # Set on Esker alone: how it stores the topic.
    storage: dict[str, str]


@dataclass
class Producer:
    transactional_id: str | None
    # Transaction version 2 (KIP-890): partitions join implicitly, and every transaction has a new epoch.
    implicit: bool
    # Producer id and epoch on each broker.
    identity: dict[Client, tuple[int, int]] = field(default_factory=dict)
    # The next sequence number, by the id that Kafka gave the topic and the partition.
    sequences: Counter[tuple[uuid.UUID, int]] = field(default_factory=Counter)
    # The last batch that was accepted, by the same key.
    previous: dict[tuple[uuid.UUID, int], Any] = field(default_factory=dict)
    in_transaction: bool = False


class World:
    def __init__(self, kafka: Address, cluster: AgeingCluster, together: Callable[[Callable[[], Any]], Any]) -> None:
        """`together` runs an action once, when all scripts on the cluster have reached it."""
        self.cluster, self.together = cluster, together
        self.kafka = Client("Kafka", [kafka])
        self.esker = Client("Esker", cluster.brokers)
        # The brokers that get writes and configuration changes. For a mirror topic that is Kafka alone.
        self.writable = [self.kafka, self.esker]
        self.console = Console({gateway.addresses["kafka"]: gateway.addresses["console"] for gateway in cluster.gateways})
        self.prefix, self.began_ms = uuid.uuid4().hex[:10], int(time.time() * 1000)
        self.topics: dict[str, Topic] = {}
        self.producers: dict[str, Producer] = {}
        # Every offset that the group was asked to commit, by partition.
        self.commits: dict[str, set[int]] = {}
        # By rebalance protocol: a group with members on each broker, and the producer of its open transaction.
        self.groups: dict[str, list[Group]] = {}
        self.group_producers: dict[str, Producer] = {}
        self.records_written = 0
        self.counts: Counter[str] = Counter()

    def close(self) -> None:
        for connection in (self.kafka, self.esker, self.console):
            connection.close()

    def name(self, short: str) -> str:
        """Scripts share the brokers, so each has its own topics, group and transactional ids."""
        return f"{self.prefix}-{short}"

    def topic(self, step: Step) -> Topic:
        if step.topic not in self.topics:
            raise NotApplicable
        return self.topics[step.topic]

    def partition(self, step: Step) -> Partition:
        partitions, index = self.topic(step).partitions, int(step.target.split("/")[1])
        if index >= len(partitions):
            raise NotApplicable
        return partitions[index]

    def both(self, what: str, request: Callable[[Client], T]) -> T:
        """Sends a request to both brokers, whose results must be equal."""
        kafka, *others = map(request, self.writable)
        for esker in others:
            if kafka != esker:
                raise Failure(f"{what} differs", f"Kafka {kafka}, Esker {esker}")
        return kafka

    def tolerate(self, difference: Difference) -> None:
        self.counts[difference.label] += 1
