"""A cluster in three zones, with a bucket outside them. Each gateway has a direct listener and a shared one."""

import os
import shutil
import signal
import subprocess
import tempfile
import traceback
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import balancer
from harness.addresses import joined
from harness.failure import Failure, wait_for
from harness.launcher import ONE_THREAD, SMALL, Cluster, Node, node_names
from network import CONSUMER, PRODUCER, REPLICA_PORT, ROUTER, SERVERS, ZONES, Network, address

# On a client's host it leads to the gateways of that zone, and in the caller's namespace to all.
SHARED = ("127.0.0.1", 9093)
BUCKET_LATENCY_MS = 30


@dataclass
class Region:
    network: Network
    cluster: Cluster
    bucket: subprocess.Popen[str]

    def bootstrap(self, shared: bool) -> str:
        return joined(SHARED) if shared else self.cluster.bootstrap_servers

    def create(self, topic: str, partitions: int, *configs: str) -> None:
        self.cluster.require("topic", "create", topic, f"--partitions={partitions}", *(f"--config={config}" for config in configs))

    @contextmanager
    def bucket_hangs(self) -> Iterator[None]:
        self.bucket.send_signal(signal.SIGSTOP)
        yield
        self.bucket.send_signal(signal.SIGCONT)

    def counter(self, name: str) -> float:
        return sum(gateway.metric(f"esker_gateway_{name}_total") for gateway in self.cluster.gateways)


def zone_of(node: Node) -> int:
    return ZONES[(int(node.name.split("-")[1]) - 1) % len(ZONES)]


def read_line(process: subprocess.Popen[str]) -> str:
    if not process.stdout or not (line := process.stdout.readline()):
        raise Failure("a process ended early", repr(process.args))
    return line.strip()


@contextmanager
def region(esker: Path, gateways: int = 3, secure: bool = False) -> Iterator[Region]:
    """With `secure`, Kafka clients need TLS, SCRAM and ACLs. The logs remain after a failure."""
    directory = Path(tempfile.mkdtemp(prefix="esker-zones-"))
    settings = {key: value for key, value in SMALL.items() if key != "metadata.session-ttl"} | {"bookie.journal.file-bytes": "256MiB"}
    environment = ONE_THREAD | {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
    with ExitStack() as stack:
        network = Network(stack)
        bucket = network.spawn(esker.with_name("esker-bench"), "s3", f"--listen={ROUTER}:9000", f"--first-byte-ms={BUCKET_LATENCY_MS}")
        cluster = stack.enter_context(Cluster(esker, directory, node_names(3, 3, gateways), settings, environment=environment, mtls=True))
        cluster.bucket_url, cluster.aliases = read_line(bucket), [SHARED[0]]
        cluster.spread_over_zones()
        for node in cluster.nodes:
            place(node, network, secure)
        cluster.bootstrap()
        balancer.start(cluster, SHARED, cluster.gateways, "shared")
        for zone in ZONES:
            for host in (PRODUCER, CONSUMER):
                local = [node for node in cluster.gateways if zone_of(node) == zone]
                balancer.start(cluster, SHARED, local, "shared", wrapper=network.on[zone, host])
        wait_for("the cluster is not healthy", lambda: cluster.run("cluster", "check"), lambda result: result.ok)
        try:
            yield Region(network, cluster, bucket)
            cluster.check_health()
        except (Exception, KeyboardInterrupt):
            print(f"FAIL  {traceback.format_exc()}logs: {directory}", flush=True)
            stack.close()
            # A normal exit would wait for client threads whose cluster is gone.
            os._exit(1)
    shutil.rmtree(directory)


def place(node: Node, network: Network, secure: bool) -> None:
    host, node.wrapper = address(zone_of(node)), network.on[zone_of(node), SERVERS]
    node.addresses = {listener: (host, port) for listener, (_, port) in node.addresses.items()}
    node.addresses["shared"] = (host, node.addresses["kafka"][1] - 10_000)
    if node.role == "bookie":
        node.addresses["internal"] = (host, REPLICA_PORT)
    security = {"cert": node.tls / f"{node.name}.pem", "key": node.tls / f"{node.name}.key", "login": ["scram-sha-512"]} if secure else {}
    shared = {"listen": node.address("shared"), "advertised": joined(SHARED), "shared-address": True, "proxy-networks": ["10.77.0.0/16"]}
    node.overrides |= {f"gateway.kafka.{key}": value for key, value in security.items()}
    node.overrides |= {f"gateway.listeners.shared.{key}": value for key, value in (shared | security).items()}
    node.config = node.data.with_suffix(".toml")
