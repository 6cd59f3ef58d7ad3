"""Upgrades a cluster node by node from an earlier release, under load. New features must be rejected until the upgrade is finalized,
and must then work on the records that the old release wrote."""

import json

from bank import Bank
from cluster import Cluster
from confluent_kafka import Producer
from drill import Drill, eventually, wait
from jobs import SHARE_CONFIGS, Job, ShareGroup, configure_group, produce
from store import Store

CREATE_SUBSCRIPTION = ["subscription", "create", "orders/shipping", "--from", "earliest"]
CREATE_TIMERS = ["topic", "create", "orders.later", "--partitions", "6", "--config=esker.forward.to=orders"]
SET_GRACE = ["topic", "alter", "orders", "--config=esker.records.undelete.ms=86400000"]


def run(drill: Drill) -> None:
    cluster = Cluster(drill, Store(drill), program=drill.old_esker)
    cluster.bootstrap()
    bank = Bank(cluster)
    bank.create_topics({"orders": ["segment.ms=2000", "local.retention.ms=1"]})
    cluster.allow("read,alter-configs", "group:packing")
    cluster.allow("write", "topic:orders.later")
    bank.start()
    wait("a segment in the bucket", lambda: '"tier":"object"' in cluster.esker("segment", "list", "orders", "--json"), interval=1)

    has_queues = cluster.attempt("subscription", "list").returncode == 0
    too_new = [SET_GRACE] if has_queues else [SET_GRACE, CREATE_SUBSCRIPTION, CREATE_TIMERS]

    # The new CLI meets old and new nodes in every role.
    cluster.launcher.esker = drill.esker
    for node in cluster.nodes:
        drill.step(f"upgrade {node.name}")
        cluster.stop([node])
        cluster.start([node])
        bank.wait_for_writes()
        if node in (cluster.metadata[0], cluster.gateways[0], cluster.gateways[-1]):
            check_rejected(cluster, too_new, f"after {node.name}", is_upgraded=node is cluster.gateways[-1])
    if not has_queues:
        early = ShareGroup(drill, cluster.client(), "packing", "orders")
        drill.holds("before finalize: a share consumer reports an error", eventually(lambda: early.errors) and not early.received)
        early.stop()

    drill.step("finalize")
    wait("`esker cluster finalize` to succeed", lambda: cluster.attempt("cluster", "finalize").returncode == 0, interval=1)
    cluster.esker(*CREATE_SUBSCRIPTION)
    cluster.esker(*CREATE_TIMERS)
    configure_group(cluster.client(), "packing", SHARE_CONFIGS)
    group = ShareGroup(drill, cluster.client(), "packing", "orders", members=2)
    bank.wait_for_writes()
    bank.wait_for_commits()
    bank.stop()
    delayed = str(bank.orders.count)
    produce(Producer(cluster.client()), "orders.later", [Job(delayed, 5, {"esker.delay.ms": 500})])
    orders = [ack.value for ack in bank.acks if ack.topic == "orders"] + [delayed]
    drill.none("finalized: orders that the share group skipped", group.missing(orders), len(orders))
    group.stop()
    drill.errors("finalized: share group's errors", group.errors)
    lines = cluster.esker("consume", "orders", "--subscription", "shipping", "--to-end", "--format", "json").splitlines()
    shipped = {json.loads(line)["value"].strip() for line in lines}
    drill.none("finalized: orders that the subscription skipped", sorted(set(orders) - shipped), len(orders))
    cluster.esker(*SET_GRACE)
    cluster.esker("topic", "delete-records", "orders", "--partition", "0", "--before=-1")
    cluster.esker("topic", "undelete-records", "orders")
    bank.check("finalized")


def check_rejected(cluster: Cluster, commands: list[list[str]], when: str, is_upgraded: bool) -> None:
    """Through each gateway. An old gateway cannot say what to do."""
    accepted, unclear = [], []
    for gateway in cluster.gateways:
        for command in commands:
            done = cluster.attempt(*command, "--server", gateway.address("quic"))
            outcome = f"{command[0]} through {gateway.name}: {done.stderr.strip()}"
            accepted += [outcome] if done.returncode == 0 else []
            unclear += [outcome] if "finalize" not in done.stderr else []
    cluster.drill.none(f"{when}: new features accepted before finalize", accepted)
    if is_upgraded:
        cluster.drill.none(f"{when}: errors that do not mention finalize", unclear)
