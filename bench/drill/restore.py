"""Loses every node, restores a new cluster from the bucket, and restarts all clients on it, Streams and Connect included."""

import time

import audit
from applications import Applications
from cluster import Cluster
from drill import Drill, wait
from load import Load
from store import Store
from worker import Worker

# Seconds: the bound on the age of the oldest acknowledged record that is not in the bucket.
RECOVERY_POINT = 15


def run(drill: Drill) -> None:
    store = Store(drill)
    applications = Applications(drill)
    production = Cluster(drill, store)
    key = production.back_up_credentials()
    production.bootstrap()
    production.esker("cluster", "recovery-point", "--max-age", f"{RECOVERY_POINT}s")
    load = Load(production)
    # Debits reach the bucket earlier than their credits.
    load.create_topics({"debit": ["segment.ms=1000"]})
    applications.prepare(production)
    worker = Worker(drill, production)
    load.start()
    drill.step("start Connect and Streams")
    applications.start(production)
    applications.create_connector()
    wait("Streams to count", lambda: applications.output(production)[1], interval=2)
    # The orders from now on are a backlog that the restored subscription must deliver.
    worker.wait_for_orders()
    worker.stop()
    time.sleep(RECOVERY_POINT + drill.random.uniform(0, 5))

    drill.step("lose every node and every disk")
    lost_at = time.monotonic()
    production.lose_disks(production.nodes)
    applications.kill()
    load.abandon()

    restored = Cluster(drill, store, "restored")
    restored.password = production.password
    restored.settings = production.settings
    restored.start(restored.metadata, ready=False)
    restored.runbook("restore", key=key)
    restored.start(restored.bookies + restored.gateways)
    restored.wait_healthy()
    survived = check_restored(restored, load, lost_at)

    drill.step("restart all clients on the restored cluster")
    applications.start(restored)
    survived.start()
    applications.check(restored)
    survived.stop()
    drill.none("offsets reused after the restore", audit.reused(list({*load.acks, *survived.acks})))
    audit.check_nothing_lost(drill, "after new writes", survived)
    worker.check("after new writes", survived)


def check_restored(restored: Cluster, load: Load, lost_at: float) -> Load:
    """Returns a load on the restored cluster that continues from the records that survived."""
    drill = restored.drill
    records = audit.read(restored.client())
    lost = set(audit.lost(load.acks, records))
    oldest = min((ack.acked for ack in lost), default=lost_at)
    drill.within(f"age of the oldest lost record ({len(lost)} of {len(load.acks)} lost)", lost_at - oldest, RECOVERY_POINT)
    audit.check_transfers(drill, "restored", records)

    orders = [record for record in records if record.topic == "orders"]
    position = audit.committed(restored.client(), "teller").get(0, 0)
    processed = {order.value for order in orders if order.partition == 0 and order.offset < position}
    transfers = {record.value for record in records if record.topic in ("debit", "credit")}
    drill.none("restored: transfers that disagree with the offset of `teller`", sorted(processed ^ transfers), len(transfers))
    ends = {order.partition: order.offset + 1 for order in orders}
    offsets = audit.committed(restored.client(), "billing")
    ahead = [f"orders/{each} at {offset}, ends at {ends.get(each)}" for each, offset in offsets.items() if offset > ends.get(each, 0)]
    drill.none("restored: offsets of `billing` beyond the end", ahead, len(offsets))

    survived = Load(restored)
    survived.acks = [ack for ack in load.acks if ack not in lost]
    survived.sequence = load.sequence
    return survived
