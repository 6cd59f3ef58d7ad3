"""Loses each zone in turn, after a bookie in another zone was restarted. Zone a has two of the four bookies."""

import time

import teller
from bank import COMPACTED, GATEWAY_KILLED, Bank
from cluster import Cluster
from drill import Drill, Failed, eventually
from harness import audit
from store import Store
from worker import Worker

WRITABLE_WITHIN = 10
# Long enough for leaders to move their open segments off the stopped bookie.
BOOKIE_DOWNTIME = 5


def run(drill: Drill) -> None:
    cluster = Cluster(drill, Store(drill), zones={"bookie": "aabc"})
    cluster.bootstrap()
    bank = Bank(cluster)
    bank.create_topics()
    worker = Worker(drill, cluster)
    bank.start()
    for zone in "abc":
        restart_bookie(drill, cluster, zone)
        lose_zone(drill, cluster, bank, zone)
        worker.wait_for_orders()
    bank.stop()
    worker.check("all zones back", bank, GATEWAY_KILLED)
    bank.check("all zones back", GATEWAY_KILLED)


def restart_bookie(drill: Drill, cluster: Cluster, except_zone: str) -> None:
    bookie = drill.random.choice([node for node in cluster.bookies if cluster.zones[node.name] != except_zone])
    drill.step(f"restart {bookie.name} in zone {cluster.zones[bookie.name]}")
    drill.random.choice([cluster.stop, cluster.kill])([bookie])
    time.sleep(BOOKIE_DOWNTIME)
    cluster.start([bookie])
    cluster.wait_healthy()


def lose_zone(drill: Drill, cluster: Cluster, bank: Bank, zone: str) -> None:
    nodes = [node for node in cluster.nodes if cluster.zones[node.name] == zone]
    drill.step(f"kill zone {zone}: {', '.join(node.name for node in nodes)}")
    cluster.kill(nodes)
    killed = time.monotonic()
    bank.teller.probe(3 * WRITABLE_WITHIN)
    if not eventually(lambda: set(bank.unwritten(killed)) <= set(teller.PARTITIONS), 3 * WRITABLE_WITHIN, interval=0.05):
        pages = cluster.conditions("page") or "none"
        raise Failed(f"{bank.unwritten(killed)} not writable {3 * WRITABLE_WITHIN} s after zone {zone} was lost; paging: {pages}")
    drill.within(f"zone {zone} down: every partition writable after", time.monotonic() - killed, WRITABLE_WITHIN)
    bank.wait_for_writes()
    drill.step(f"the transfers' own client resumed after {time.monotonic() - killed:.1f} s")
    bank.wait_for_commits()
    # An open transaction hides the records after it, so only those from before the loss must be visible by now.
    acks = [ack for ack in bank.acks if ack.acked < killed]
    drill.none(f"zone {zone} down: acked records unreadable", audit.lost(acks, bank.records(), COMPACTED), len(acks))
    drill.step(f"start zone {zone}")
    cluster.start(nodes)
    cluster.wait_healthy()
