"""Replaces the cluster's CA under load, then restarts every node to show that new connections between nodes work too."""

import shutil
import time

from bank import Bank
from cluster import Cluster, Node
from drill import Drill, Failed, wait
from store import Store

PAUSE_MAX = 3


def run(drill: Drill) -> None:
    cluster = Cluster(drill, Store(drill))
    cluster.bootstrap()
    old = shutil.copytree(cluster.directory / "tls", cluster.directory / "before-rotation")
    bank = Bank(cluster)
    bank.create_topics()
    bank.start()

    cluster.runbook("ca-trust")
    drill.step("restart the clients with both CAs")
    bank.stop()
    bank.start()
    began = time.monotonic()
    cluster.runbook("ca-reissue")
    for gateway in cluster.gateways:
        drill.holds(f"{gateway.name}: passes strict verification with both CAs", verifies(cluster, gateway, str(cluster.ca)))
        drill.holds(f"{gateway.name}: no longer passes with the old CA alone", not verifies(cluster, gateway, str(old / "ca.pem")))
    restart(cluster, bank, [cluster.gateways[0]])

    cluster.runbook("ca-retire")
    retired = ["--cert", str(old / "admin.pem"), "--key", str(old / "admin.key")]
    wait("the old admin certificate to be rejected", lambda: cluster.attempt("user", "list", *retired).returncode != 0)
    cluster.esker("user", "list")
    restart(cluster, bank, cluster.nodes)
    bank.wait_for_commits()
    bank.stop()
    drill.holds("no client was replaced", not bank.teller.replaced)
    drill.within("longest pause", bank.longest_pause(began), PAUSE_MAX)
    bank.check("new CA alone")


def restart(cluster: Cluster, bank: Bank, nodes: list[Node]) -> None:
    cluster.drill.step(f"restart {', '.join(node.name for node in nodes)}, one at a time")
    for node in nodes:
        cluster.stop([node])
        cluster.start([node])
        bank.wait_for_writes()
    cluster.wait_healthy()


def verifies(cluster: Cluster, gateway: Node, ca: str) -> bool:
    """Whether OpenSSL accepts the Kafka listener's certificate under the rules that Python 3.13 applies by default."""
    command = ["openssl", "s_client", "-connect", gateway.address("kafka"), "-CAfile", ca, "-x509_strict", "-verify_return_error"]
    done = cluster.drill.execute([*command, "-brief"], cluster.directory, {})
    if done.returncode and "verify" not in done.stderr:
        raise Failed(f"openssl cannot connect to {gateway.name}: {done.stderr.strip()}")
    return done.returncode == 0
