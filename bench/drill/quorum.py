"""Loses two of the three metadata disks while the third voter lags, then all three. The clients keep running throughout."""

import time

from bank import GATEWAY_KILLED, Bank
from cluster import Cluster
from drill import Drill
from store import Store

# Seconds. Segments roll more often than this, so the lagging voter and the backup in the bucket both miss some.
STALE_FOR = 5


def run(drill: Drill) -> None:
    cluster = Cluster(drill, Store(drill))
    cluster.settings["metadata.objects.snapshot-interval"] = "1h"
    key = cluster.back_up_credentials()
    cluster.bootstrap()
    bank = Bank(cluster)
    # `credit` stays in its first, open segments.
    bank.create_topics({topic: ["segment.ms=2000"] for topic in ("orders", "balances", "debit")})
    bank.start()
    cluster.runbook("flush")
    # The survivor must be newer than the backup, or the rebuild would start from the backup.
    time.sleep(STALE_FOR)

    survivor = drill.random.choice(cluster.metadata)
    drill.step(f"kill {survivor.name}, so that it lags")
    cluster.kill([survivor])
    change_metadata(cluster, bank)
    drill.step("lose the disks of the other two metadata nodes")
    cluster.lose_disks([node for node in cluster.metadata if node is not survivor])
    data = survivor.data.rename(survivor.data.with_suffix(".survivor"))
    rebuild(cluster, bank, "quorum-rebuild", data=str(data), key=key)
    bank.check("2 of 3 disks lost", GATEWAY_KILLED)

    bank.start()
    cluster.runbook("flush")
    change_metadata(cluster, bank)
    drill.step("lose the disks of all metadata nodes")
    cluster.lose_disks(cluster.metadata)
    rebuild(cluster, bank, "quorum-restore", key=key)
    bank.check("3 of 3 disks lost", GATEWAY_KILLED)


def change_metadata(cluster: Cluster, bank: Bank) -> None:
    """Raises leader epochs by restarting a gateway, and lets segments roll."""
    gateway = cluster.drill.random.choice(cluster.gateways)
    cluster.kill([gateway])
    cluster.start([gateway])
    bank.wait_for_writes()
    time.sleep(STALE_FOR)


def rebuild(cluster: Cluster, bank: Bank, step: str, **variables: str) -> None:
    """The old gateways run until the new quorum exists, so they can still acknowledge records while the bookies are being fenced."""
    cluster.start(cluster.metadata, ready=False)
    cluster.runbook(step, None, **variables)
    cluster.drill.step("restart bookies and gateways")
    cluster.kill(cluster.bookies + cluster.gateways)
    cluster.start(cluster.bookies + cluster.gateways)
    bank.wait_for_writes()
    bank.wait_for_commits()
    cluster.wait_healthy()
    bank.stop()
