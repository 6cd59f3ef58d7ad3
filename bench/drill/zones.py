"""Loses each zone in turn, after a bookie in another zone was restarted. Zone a has two of the four bookies."""

import time

import audit
from cluster import Cluster
from drill import Drill, Failed, eventually
from load import TRANSFER_PARTITIONS, Load
from store import Store
from worker import Worker

WRITABLE_WITHIN = 10
# Long enough for leaders to move their open segments off the stopped bookie.
BOOKIE_DOWNTIME = 5


def run(drill: Drill) -> None:
    cluster = Cluster(drill, Store(drill), zones={"bookie": "aabc"})
    cluster.bootstrap()
    load = Load(cluster)
    load.create_topics()
    worker = Worker(drill, cluster)
    load.start()
    for zone in "abc":
        restart_bookie(drill, cluster, zone)
        lose_zone(drill, cluster, load, zone)
        worker.wait_for_orders()
    load.stop()
    worker.check("all zones back", load)
    audit.check_nothing_lost(drill, "all zones back", load)


def restart_bookie(drill: Drill, cluster: Cluster, except_zone: str) -> None:
    bookie = drill.random.choice([node for node in cluster.bookies if node.zone != except_zone])
    drill.step(f"restart {bookie.name} in zone {bookie.zone}")
    drill.random.choice([cluster.stop, cluster.kill])([bookie])
    time.sleep(BOOKIE_DOWNTIME)
    cluster.start([bookie])
    cluster.wait_healthy()


def lose_zone(drill: Drill, cluster: Cluster, load: Load, zone: str) -> None:
    nodes = [node for node in cluster.nodes if node.zone == zone]
    drill.step(f"kill zone {zone}: {', '.join(node.name for node in nodes)}")
    cluster.kill(nodes)
    killed = time.monotonic()
    load.probe_transaction(3 * WRITABLE_WITHIN)
    if not eventually(lambda: set(load.unwritten(killed)) <= set(TRANSFER_PARTITIONS), 3 * WRITABLE_WITHIN, interval=0.05):
        pages = cluster.conditions("page") or "none"
        raise Failed(f"{load.unwritten(killed)} not writable {3 * WRITABLE_WITHIN} s after zone {zone} was lost; paging: {pages}")
    drill.within(f"zone {zone} down: every partition writable after", time.monotonic() - killed, WRITABLE_WITHIN)
    load.wait_for_writes()
    drill.step(f"the transfers' own client resumed after {time.monotonic() - killed:.1f} s")
    # An open transaction hides the records after it, so only those from before the loss must be visible by now.
    acks = [ack for ack in list(load.acks) if ack.acked < killed]
    drill.none(f"zone {zone} down: acked records unreadable", audit.lost(acks, audit.read(cluster.client())), len(acks))
    drill.step(f"start zone {zone}")
    cluster.start(nodes)
    cluster.wait_healthy()
