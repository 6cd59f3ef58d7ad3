"""Starts Apache Kafka on loopback addresses. `bench/kafka/kit.sh` downloads it, in the version of `bench/kafka/broker/pom.xml`."""

import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from harness.addresses import Address, free_address, joined
from harness.failure import PATIENCE, Failure, wait_for

CLUSTER_ID = "ZXNrZXItdGVzdC1rYWZrYQ"
# Under a light load, the optimising compiler and a concurrent collector cost more CPU than they save.
LIGHT_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
NO_REPLICATION = """\
default.replication.factor=1
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
"""
AUTHORIZER = """\
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
"""
NEVER_MS = 10**12
# Kafka then holds the whole history of every partition.
NO_CLEANUP = f"""\
log.cleaner.enable=false
log.initial.task.delay.ms={NEVER_MS}
log.retention.check.interval.ms={NEVER_MS}
log.retention.ms=-1
log.roll.ms={NEVER_MS}
"""


class ApacheKafka:
    """Nodes 1 to `count`, each of them broker and controller. `properties` are lines of server.properties, which override the
    generated ones. The end of a `with` block kills all nodes."""

    def __init__(self, libs: Path, directory: Path, properties: str = "", *, count: int = 1, jvm: Sequence[str] = LIGHT_JVM,
                 listeners: Sequence[str] = ("PLAINTEXT",)) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory, self.properties, self.java = directory, properties, ["java", "-Xmx1g", *jvm, "-cp", f"{libs}/*"]
        self.version = kit_version(libs)
        self.nodes = list(range(1, count + 1))
        self.listeners = {name: {node: free_address() for node in self.nodes} for name in (*listeners, "CONTROLLER")}
        self.addresses = self.listeners["PLAINTEXT"]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    @property
    def bootstrap_servers(self) -> str:
        return joined(*self.addresses.values())

    def data(self, node: int) -> Path:
        return self.directory / f"data-{node}"

    def start(self, nodes: Sequence[int] | None = None) -> None:
        """Starts the nodes that are stopped, and waits for all of them."""
        self.spawn(nodes)
        wait_for("Apache Kafka does not start", lambda: [node for node in nodes or self.nodes if not self.listens(node)],
                 lambda late: not late)

    def spawn(self, nodes: Sequence[int] | None = None) -> None:
        files = {node: self.directory / f"{node}.properties" for node in nodes or self.nodes if node not in self.processes}
        for node, file in files.items():
            if not file.exists():
                file.write_text(self.configuration(node))
                done = subprocess.run([*self.java, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file],
                                      capture_output=True, text=True, timeout=2 * PATIENCE)
                if done.returncode:
                    raise Failure("Apache Kafka cannot format its storage", (done.stdout + done.stderr)[-2000:])
        for node, file in files.items():
            with file.with_suffix(".log").open("ab") as log:
                self.processes[node] = subprocess.Popen([*self.java, "kafka.Kafka", file], stdout=log, stderr=log)

    def stop(self, nodes: Sequence[int] | None = None) -> None:
        """SIGKILL."""
        for process in [self.processes.pop(node) for node in nodes or self.nodes if node in self.processes]:
            process.kill()
            process.wait()

    def check_health(self) -> None:
        for node, process in self.processes.items():
            if process.poll() is not None:
                raise Failure("an Apache Kafka node exited", (self.directory / f"{node}.log").read_text()[-2000:])

    def listens(self, node: int) -> bool:
        self.check_health()
        return all(accepts(addresses[node]) for addresses in self.listeners.values())

    def configuration(self, node: int) -> str:
        urls = [f"{name}://{joined(addresses[node])}" for name, addresses in self.listeners.items()]
        generated: Mapping[str, object] = {
            "process.roles": "broker,controller", "node.id": node, "log.dirs": self.data(node), "auto.create.topics.enable": "false",
            "listeners": ",".join(urls), "advertised.listeners": ",".join(urls[:-1]), "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{voter}@{joined(at)}" for voter, at in self.listeners["CONTROLLER"].items()),
        }
        replication = NO_REPLICATION if len(self.nodes) == 1 else "default.replication.factor=3\n"
        return "".join(f"{key}={value}\n" for key, value in generated.items()) + replication + self.properties


def kit_version(libs: Path) -> str:
    return next(libs.glob("kafka-clients-*.jar")).stem.removeprefix("kafka-clients-")


def accepts(address: Address) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


@contextmanager
def single_node(libs: Path, properties: str = "", *, jvm: Sequence[str] = LIGHT_JVM,
                address: Address | None = None) -> Iterator[ApacheKafka]:
    """A running node in a temporary directory."""
    with tempfile.TemporaryDirectory(prefix="kafka-") as directory, ApacheKafka(libs, Path(directory), properties, jvm=jvm) as kafka:
        kafka.addresses[1] = address or kafka.addresses[1]
        kafka.start()
        yield kafka
