"""The source: three Apache Kafka nodes with an authorizer, whose cleaner and retention run every second."""

import socket
import subprocess
from functools import partial
from pathlib import Path

from apache import loopback_addresses
from failure import wait_for

NODES = [1, 2, 3]
# Saves CPU in all cases but the backfill.
LIGHT = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
PROPERTIES = """\
process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
listeners=PLAINTEXT://{broker},CONTROLLER://{controller}
advertised.listeners=PLAINTEXT://{broker}
controller.listener.names=CONTROLLER
# Until the authorizer has loaded, only superusers reach the controllers. Clients must not be one, or they would pass the fence.
super.users=User:node
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\
    username="node" password="example" user_node="example";
log.dirs={data}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
auto.create.topics.enable=false
min.insync.replicas=1
offsets.topic.num.partitions=2
transaction.state.log.num.partitions=2
group.initial.rebalance.delay.ms=0
log.cleaner.backoff.ms=1000
log.cleaner.dedupe.buffer.size=8388608
log.initial.task.delay.ms=1000
log.retention.check.interval.ms=1000
log.index.size.max.bytes=1048576
"""


class Source:
    def __init__(self, libs: Path, directory: Path, options: list[str]) -> None:
        directory.mkdir()
        self.directory, self.java = directory, ["java", "-Xmx1g", *options, "-cp", f"{libs}/*"]
        addresses = loopback_addresses(2 * len(NODES))
        self.addresses = dict(zip(NODES, addresses, strict=False))
        controllers = {node: "{}:{}".format(*address) for node, address in zip(NODES, addresses[len(NODES):], strict=True)}
        self.bootstrap = ",".join("{}:{}".format(*address) for address in self.addresses.values())
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        voters = ",".join(f"{node}@{address}" for node, address in controllers.items())
        for node in NODES:
            broker = "{}:{}".format(*self.addresses[node])
            text = PROPERTIES.format(node=node, voters=voters, broker=broker, controller=controllers[node], data=self.data(node))
            (directory / f"{node}.properties").write_text(text)

    def data(self, node: int) -> Path:
        return self.directory / f"data-{node}"

    def start(self) -> None:
        for node in NODES:
            arguments = ["format", "-t", "bWlycm9yLXNvdXJjZS0wMQ", "-c", str(self.directory / f"{node}.properties")]
            subprocess.run([*self.java, "kafka.tools.StorageTool", *arguments], check=True, capture_output=True)
        self.launch(NODES)

    def launch(self, nodes: list[int]) -> None:
        for node in nodes:
            with (self.directory / f"{node}.log").open("ab") as log:
                command = [*self.java, "kafka.Kafka", str(self.directory / f"{node}.properties")]
                self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)
        for node in nodes:
            wait_for(f"Kafka node {node} does not start", partial(self.listens, node), bool)

    def listens(self, node: int) -> bool:
        if self.processes[node].poll() is not None:
            raise RuntimeError(f"Kafka node {node} exited: {(self.directory / f'{node}.log').read_text()[-2000:]}")
        with socket.socket() as probe:
            return probe.connect_ex(self.addresses[node]) == 0

    def stop(self, nodes: list[int] = NODES) -> None:
        """SIGKILL."""
        for process in [self.processes.pop(node) for node in nodes if node in self.processes]:
            process.kill()
            process.wait()
