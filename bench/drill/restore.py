"""Loses every node, restores a new cluster from the bucket, and restarts all clients on it, Streams and Connect included."""

import time

from applications import Applications
from bank import COMPACTED, Bank
from cluster import Cluster
from drill import Drill, wait
from harness import audit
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
    bank = Bank(production)
    # Debits reach the bucket earlier than their credits.
    bank.create_topics({"debit": ["segment.ms=1000"]})
    applications.prepare(production)
    worker = Worker(drill, production)
    bank.start()
    drill.step("start Connect and Streams")
    applications.start(production)
    applications.create_connector()
    wait("Streams to count", lambda: applications.output(production)[1], interval=2)
    # The orders from now on are a backlog that the restored subscription must deliver.
    worker.wait_for_orders()
    worker.stop()
    time.sleep(RECOVERY_POINT + drill.random.uniform(0, 5))

    bank.wait_for_writes()
    drill.errors("before the loss: client errors", bank.errors)
    drill.step("lose every node and every disk")
    lost_at = time.monotonic()
    production.lose_disks(production.nodes)
    applications.kill()
    bank.abandon()

    restored = production.restored(key)
    survived = check_restored(restored, bank, lost_at)

    drill.step("restart all clients on the restored cluster")
    applications.start(restored)
    survived.start()
    applications.check(restored)
    survived.stop()
    drill.none("offsets reused after the restore", audit.reused(list({*bank.acks, *survived.acks})))
    survived.check("after new writes")
    worker.check("after new writes", survived)


def check_restored(restored: Cluster, bank: Bank, lost_at: float) -> Bank:
    """Returns clients of the restored cluster that continue from the records that survived."""
    drill, survived = restored.drill, Bank(restored)
    records = survived.records()
    lost = set(audit.lost(bank.acks, records, COMPACTED))
    oldest = min((ack.acked for ack in lost), default=lost_at)
    drill.within(f"age of the oldest lost record ({len(lost)} of {len(bank.acks)} lost)", lost_at - oldest, RECOVERY_POINT)
    survived.check_transfers("restored", records)

    orders = [record for record in records if record.topic == "orders"]
    position = survived.offsets("teller").get(0, 0)
    processed = {order.value for order in orders if order.partition == 0 and order.offset < position}
    transfers = {record.value for record in records if record.topic in ("debit", "credit")}
    drill.none("restored: transfers that disagree with the offset of `teller`", sorted(processed ^ transfers), len(transfers))
    ends = {order.partition: order.offset + 1 for order in orders}
    offsets = survived.offsets("billing")
    ahead = [f"orders/{each} at {offset}, ends at {ends.get(each)}" for each, offset in offsets.items() if offset > ends.get(each, 0)]
    drill.none("restored: offsets of `billing` beyond the end", ahead, len(offsets))
    survived.check_billed("restored: offsets of `billing` older than the recovery point", bank.billed(lost_at - RECOVERY_POINT))

    for old, new in zip(bank.clients, survived.clients, strict=True):
        new.acks = [ack for ack in old.acks if ack not in lost]
    survived.orders.sent, survived.balances.sent = list(bank.orders.sent), list(bank.balances.sent)
    return survived
