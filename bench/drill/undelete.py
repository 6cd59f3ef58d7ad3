"""Deletes two topics through the Kafka API during a transaction, kills every node, and undeletes the topics."""

import time
from functools import partial

import audit
from cluster import Cluster
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from drill import TIMEOUT, Drill, Failed, wait
from load import Ack, Load
from store import Store
from worker import Worker

# `orders` has the groups' offsets, and `credit` has one half of each transfer.
DELETED = ["orders", "credit"]
# Every background task that deletes a topic's data runs several times within DELETION_TIME seconds.
EAGER_DELETION = {"objects.retention-interval": "1s", "objects.grave-grace": "1s", "objects.sweep-interval": "2s"}
DELETION_TIME = 5


def run(drill: Drill) -> None:
    cluster = Cluster(drill, Store(drill))
    cluster.settings["gateway"] |= EAGER_DELETION
    cluster.settings["bookie"]["upkeep.gc-interval"] = "1s"
    cluster.bootstrap()
    load = Load(cluster)
    load.create_topics({"orders": ["segment.ms=2000", "local.retention.ms=1"]})
    cluster.allow("delete", *(f"topic:{topic}" for topic in DELETED))
    cluster.allow("write", "transaction:manual-*")
    worker = Worker(drill, cluster)
    load.start()
    worker.wait_for_orders()
    wait("a segment in the bucket", lambda: '"tier":"object"' in cluster.esker("segment", "list", "orders", "--json"), interval=1)

    written: list[Ack] = []
    committing = open_transfer(load, "manual-commit", written)
    aborting = open_transfer(load, "manual-abort", [])
    drill.step(f"delete {' and '.join(DELETED)} while transactions are open")
    admin = AdminClient(cluster.client())
    for deletion in admin.delete_topics(DELETED, request_timeout=TIMEOUT).values():
        deletion.result()
    wait("the topics to disappear", lambda: not set(DELETED) & admin.list_topics(timeout=TIMEOUT).topics.keys())
    committing.commit_transaction(TIMEOUT)
    load.acks.extend(written)
    time.sleep(DELETION_TIME)

    drill.step("kill -9 every node, and start them again")
    cluster.kill(cluster.nodes)
    cluster.start(cluster.nodes)
    aborting.abort_transaction(TIMEOUT)
    load.stop()
    for topic in DELETED:
        cluster.runbook("undelete", topic=topic)
    audit.check_nothing_lost(drill, "after undelete", load)
    visible = [record for record in audit.read(cluster.client()) if record.value == "manual-abort"]
    drill.none("after undelete: aborted records visible", visible)

    drill.step("start the clients again")
    load.start()
    load.stop()
    audit.check_nothing_lost(drill, "after new writes", load)
    worker.check("after new writes", load)
    drill.none("conditions", cluster.conditions())


def open_transfer(load: Load, name: str, written: list[Ack]) -> Producer:
    """Writes a debit and a credit, and leaves their transaction open."""
    producer = Producer({**load.cluster.client(), "transactional.id": name, "transaction.timeout.ms": 300_000})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    for topic in ("debit", "credit"):
        producer.produce(topic, name, name, 0, on_delivery=partial(load.delivered, written, time.monotonic()))
    if producer.flush(TIMEOUT) or len(written) != 2:
        raise Failed(f"the transaction {name} could not write: {load.errors[-2:]}")
    return producer
