"""Deletes two topics through the Kafka API during a transaction, kills every node, and undeletes the topics."""

import time

from bank import GATEWAY_KILLED, Bank
from cluster import Cluster
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from drill import TIMEOUT, Drill, Failed, wait
from harness import kafka_load
from harness.audit import Ack
from store import Store
from worker import Worker

# `orders` has the groups' offsets, and `credit` has one half of each transfer.
DELETED = ["orders", "credit"]
# Every background task that deletes a topic's data runs several times within DELETION_TIME seconds.
EAGER_DELETION = {"objects.retention-interval": "1s", "objects.grave-grace": "1s", "objects.sweep-interval": "2s"}
DELETION_TIME = 5
EXPECTED_ERRORS = GATEWAY_KILLED | {
    "UNKNOWN_TOPIC|_UNKNOWN_PARTITION": "the topic was deleted",
    "^transfer aborted|^produce to (debit|credit).*_PURGE_": "a transaction with a deleted topic was aborted",
}


def run(drill: Drill) -> None:
    cluster = Cluster(drill, Store(drill))
    cluster.settings |= {f"gateway.{name}": value for name, value in EAGER_DELETION.items()}
    cluster.settings["bookie.upkeep.gc-interval"] = "1s"
    cluster.bootstrap()
    bank = Bank(cluster)
    bank.create_topics({"orders": ["segment.ms=2000", "local.retention.ms=1"]})
    cluster.allow("delete", *(f"topic:{topic}" for topic in DELETED))
    cluster.allow("write", "transaction:manual-*")
    worker = Worker(drill, cluster)
    bank.start()
    worker.wait_for_orders()
    wait("a segment in the bucket", lambda: '"tier":"object"' in cluster.esker("segment", "list", "orders", "--json"), interval=1)

    written: list[Ack] = []
    committing = open_transfer(bank, "manual-commit", written)
    aborting = open_transfer(bank, "manual-abort", [])
    drill.step(f"delete {' and '.join(DELETED)} while transactions are open")
    admin = AdminClient(cluster.client())
    for deletion in admin.delete_topics(DELETED, request_timeout=TIMEOUT).values():
        deletion.result()
    wait("the topics to disappear", lambda: not set(DELETED) & admin.list_topics(timeout=TIMEOUT).topics.keys())
    committing.commit_transaction(TIMEOUT)
    bank.teller.acks.extend(written)
    drill.holds("the subscription's consumer exits, and reports the deletion", "was deleted" in worker.wait_for_exit())
    time.sleep(DELETION_TIME)

    drill.step("kill -9 every node, and start them again")
    cluster.kill(cluster.nodes)
    cluster.start(cluster.nodes)
    aborting.abort_transaction(TIMEOUT)
    bank.stop()
    for topic in DELETED:
        cluster.runbook("undelete", topic=topic)
    bank.check("after undelete", EXPECTED_ERRORS)
    visible = [record for record in bank.records() if record.value == "manual-abort"]
    drill.none("after undelete: aborted records visible", visible)

    drill.step("start the clients again")
    bank.start()
    bank.stop()
    bank.check("after new writes")
    worker.check("after new writes", bank, EXPECTED_ERRORS)
    drill.none("conditions", cluster.conditions())


def open_transfer(bank: Bank, name: str, written: list[Ack]) -> Producer:
    """Writes a debit and a credit, and leaves their transaction open."""
    producer = Producer({**bank.cluster.client(), "transactional.id": name, "transaction.timeout.ms": 300_000})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    for topic in ("debit", "credit"):
        producer.produce(topic, name, name, 0, on_delivery=kafka_load.on_delivery(written, bank.errors))
    if producer.flush(TIMEOUT) or len(written) != 2:
        raise Failed(f"the transaction {name} could not write: {bank.errors[-2:]}")
    return producer
