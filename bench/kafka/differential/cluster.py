"""An Esker cluster of six processes and a bucket in a directory, configured so that data ages within seconds."""

import signal
from pathlib import Path
from typing import Any

from harness.addresses import free_address
from harness.balancer import share_address
from harness.failure import wait_for
from harness.launcher import SMALL, SPOOL_ALL, Cluster, node_names

AGEING = {
    "metadata.session-ttl": "6s", "metadata.objects.snapshot-interval": "5s", "gateway.objects.concurrency": 8,
    "gateway.objects.share-wait": "0s", "gateway.objects.grave-grace": "10s", "gateway.objects.retention-interval": "2s",
}


class AgeingCluster(Cluster):
    """`options` are those of the script's `cluster` step."""

    def __init__(self, esker: Path, directory: Path, options: dict[str, str]) -> None:
        self.fold_segments, self.restores = int(options.get("fold-segments", 1)), 0
        chosen = {"gateway.objects.fold-segments": self.fold_segments, "gateway.tail-cache": options.get("tail-cache", "256MiB"),
                  "gateway.groups.copy-interval": options.get("copy-interval", "2s")}
        super().__init__(esker, directory, node_names(), {**SMALL, **AGEING, **chosen}, mtls=True)
        for gateway in self.gateways:
            gateway.addresses["console"] = free_address()
            gateway.overrides["gateway.console.listen"] = gateway.address("console")

    def balance(self) -> None:
        """Zones and a shared address: about half of the connections read through a follower and write through an entry gateway."""
        self.spread_over_zones()
        share_address(self)
        for gateway in self.gateways:
            gateway.overrides |= SPOOL_ALL

    def kill(self, target: str) -> None:
        """SIGKILL and restart. `target` is a node, a role or `all`."""
        if not (nodes := self.select(target)):
            raise ValueError(f"cannot kill {target!r}: expected all, a role or one of {node_names()}")
        self.restart(nodes, signal.SIGKILL)
        self.start(self.nodes)

    def restore(self) -> dict[tuple[str, int], Any]:
        """Loses every disk and runs `esker recover`. Returns its report on each partition."""
        self.restores += 1
        # Once a backup contains this topic, it also contains every earlier change of the metadata.
        marker, recover = f"backup-{self.restores}", ["recover", f"--from={self.bucket_url}", "--json"]
        self.require("topic", "create", marker)
        wait_for("the metadata is not backed up",
                 lambda: f'"{marker}"' in self.require(*recover, "--dry-run", "--data=unused").out, bool, 1)
        self.check_health()
        self.stop(self.nodes)
        for node in self.nodes:
            node.wipe()
        self.start(self.voters, "/healthz")
        (report,) = self.require(*recover, "--give-up-bookies", self.voters_option()).documents()
        self.start(self.nodes)
        return {(each["topic"], each["partition"]): each for each in report["partitions"]}
