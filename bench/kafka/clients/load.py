"""An idempotent producer writes each record exactly once while leaders are killed."""

import uuid
from typing import Any

from confluent_kafka.admin import AdminClient
from harness.failure import wait_for
from harness.kafka_load import KafkaLoad

PARTITIONS = 6
# Gateways are killed on purpose, so lost connections are not logged.
QUIET = {"log_level": 2}


def start_load(bootstrap: str, name: str, rate: int) -> KafkaLoad:
    load = KafkaLoad({"bootstrap.servers": bootstrap, **QUIET}, f"{name}-{uuid.uuid4().hex[:6]}", PARTITIONS, rate)
    load.create_topic()
    load.start()
    return load


def write_through_kills(ring: Any) -> None:
    load = start_load(ring.kafka_addresses(), "kills", 5000)
    try:
        for _ in range(5):
            load.wait_for_writes(500)
            leader = ring.gateway_at(wait_for("partition 0 has no leader", lambda: leader_port(load), bool))
            ring.kill_gateway(leader)
            load.wait_for_writes(500)
            ring.restart_gateway(leader)
        load.finish()
    finally:
        load.abandon()


def leader_port(load: KafkaLoad) -> int | None:
    metadata = AdminClient(dict(load.config)).list_topics(load.topic, 30)
    leader = metadata.brokers.get(metadata.topics[load.topic].partitions[0].leader)
    return leader.port if leader else None
