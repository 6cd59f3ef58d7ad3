"""Loses two of the three metadata disks while the third voter lags, then all three. The clients keep running throughout."""

import time

import audit
from cluster import Cluster
from drill import Drill
from load import Load
from store import Store

# Seconds. Segments roll more often than this, so the lagging voter and the backup in the bucket both miss some.
STALE_FOR = 5


def run(drill: Drill) -> None:
    cluster = Cluster(drill, Store(drill))
    cluster.settings["metadata"]["objects.snapshot-interval"] = "1h"
    key = cluster.back_up_credentials()
    cluster.bootstrap()
    load = Load(cluster)
    # `credit` stays in its first, open segments.
    load.create_topics({topic: ["segment.ms=2000"] for topic in ("orders", "balances", "debit")})
    load.start()
    cluster.runbook("flush")
    # The survivor must be newer than the backup, or the rebuild would start from the backup.
    time.sleep(STALE_FOR)

    survivor = drill.random.choice(cluster.metadata)
    drill.step(f"kill {survivor.name}, so that it lags")
    cluster.kill([survivor])
    change_metadata(cluster, load)
    drill.step("lose the disks of the other two metadata nodes")
    cluster.lose_disks([node for node in cluster.metadata if node is not survivor])
    data = survivor.data.rename(survivor.data.with_suffix(".survivor"))
    rebuild(cluster, load, "quorum-rebuild", data=str(data), key=key)
    audit.check_nothing_lost(drill, "2 of 3 disks lost", load)

    load.start()
    cluster.runbook("flush")
    change_metadata(cluster, load)
    drill.step("lose the disks of all metadata nodes")
    cluster.lose_disks(cluster.metadata)
    rebuild(cluster, load, "quorum-restore", key=key)
    audit.check_nothing_lost(drill, "3 of 3 disks lost", load)


def change_metadata(cluster: Cluster, load: Load) -> None:
    """Raises leader epochs by restarting a gateway, and lets segments roll."""
    gateway = cluster.drill.random.choice(cluster.gateways)
    cluster.kill([gateway])
    cluster.start([gateway])
    load.wait_for_writes()
    time.sleep(STALE_FOR)


def rebuild(cluster: Cluster, load: Load, step: str, **variables: str) -> None:
    """The old gateways run until the new quorum exists, so they can still acknowledge records while the bookies are being fenced."""
    cluster.start(cluster.metadata, ready=False)
    cluster.runbook(step, None, **variables)
    cluster.drill.step("restart bookies and gateways")
    cluster.kill(cluster.bookies + cluster.gateways)
    cluster.start(cluster.bookies + cluster.gateways)
    load.wait_for_writes()
    cluster.wait_healthy()
    load.stop()
