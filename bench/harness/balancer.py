"""HAProxy in front of the gateways of a cluster."""

import shutil
from collections.abc import Sequence

from harness.addresses import Address, free_address, joined
from harness.failure import Failure
from harness.launcher import Cluster, Node


def start(cluster: Cluster, address: Address, gateways: Sequence[Node], listener: str = "kafka", source: str = "",
          wrapper: Sequence[str] = ()) -> None:
    """Round robin over the gateways that are ready, with the PROXY protocol. It ends with the cluster."""
    if not (program := shutil.which("haproxy") or shutil.which("/usr/sbin/haproxy")):
        raise Failure("HAProxy is missing", "install the package haproxy")
    lines = ["global", "maxconn 4000", "nbthread 1", "listen kafka", f"bind {joined(address)}", "balance roundrobin", "option redispatch 1",
             "option httpchk GET /readyz", "timeout connect 1s", "timeout check 2s", "timeout client 15m", "timeout server 15m",
             "default-server send-proxy-v2 check inter 500ms rise 1 fall 2 on-marked-down shutdown-sessions"]
    lines += [f"source {source}"] if source else []
    lines += [f"server {node.name} {node.address(listener)} port {node.addresses['http'][1]}" for node in gateways]
    path = cluster.directory / f"haproxy-{len(cluster.clients)}.cfg"
    path.write_text("\n".join(lines) + "\n")
    cluster.clients.append(cluster.logged([*wrapper, program, "-db", "-f", str(path)], path.with_suffix(".log"), cluster.environment))


def share_address(cluster: Cluster) -> None:
    """Call it before the cluster starts. A client can bootstrap from any gateway, and then uses only the balancer."""
    host, _ = address = free_address()
    cluster.aliases.append(host)
    for gateway in cluster.gateways:
        gateway.overrides |= {"gateway.kafka.advertised": joined(address), "gateway.kafka.shared-address": True,
                              "gateway.kafka.proxy-networks": [f"{host}/32"]}
    start(cluster, address, cluster.gateways, source=host)
