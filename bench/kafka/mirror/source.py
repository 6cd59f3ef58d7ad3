"""The source: three Apache Kafka nodes with an authorizer and a second listener that requires SCRAM."""

import socket
import subprocess
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

from apache import NEVER_MS
from harness.addresses import loopback_addresses
from harness.client import Client
from harness.failure import wait_for
from kafka.protocol.admin import AlterPartitionReassignmentsRequest, ElectLeadersRequest

NODES = [1, 2, 3]
# Saves CPU in all cases but the backfill.
LIGHT = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
PROPERTIES = """\
process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
listeners=PLAINTEXT://{broker},SCRAM://{scram},CONTROLLER://{controller}
advertised.listeners=PLAINTEXT://{broker},SCRAM://{scram}
controller.listener.names=CONTROLLER
# On a busy machine the defaults cause one controller election after the other.
controller.quorum.fetch.timeout.ms=6000
controller.quorum.election.timeout.ms=3000
controller.quorum.request.timeout.ms=6000
# Until the authorizer has loaded, only superusers reach the controllers. Clients must not be one, or they would pass the fence.
super.users=User:node
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SCRAM:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\
    username="node" password="example" user_node="example";
listener.name.scram.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.scram.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
log.dirs={data}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
auto.create.topics.enable=false
default.replication.factor=3
min.insync.replicas=1
offsets.topic.num.partitions=2
transaction.state.log.num.partitions=2
group.initial.rebalance.delay.ms=0
transaction.abort.timed.out.transaction.cleanup.interval.ms=500
log.index.size.max.bytes=1048576
"""
CLEANS_EVERY_SECOND = """\
log.cleaner.backoff.ms=1000
log.cleaner.dedupe.buffer.size=8388608
log.initial.task.delay.ms=1000
log.retention.check.interval.ms=1000
"""
# For cases that change the whole cluster, and need no replication.
ONE_NODE = """\
default.replication.factor=1
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
broker.session.timeout.ms=60000
"""
# The reference of the differential test, which holds the whole history. The last line is the default from Kafka 4.0 on.
NEVER_CLEANS = f"""\
log.cleaner.enable=false
log.initial.task.delay.ms={NEVER_MS}
log.retention.check.interval.ms={NEVER_MS}
log.retention.ms=-1
log.roll.ms={NEVER_MS}
share.coordinator.state.topic.num.partitions=2
group.share.min.heartbeat.interval.ms=1000
log.message.timestamp.after.max.ms=3600000
"""


class Source:
    def __init__(self, libs: Path, directory: Path, options: list[str], properties: str) -> None:
        directory.mkdir()
        self.directory, self.java = directory, ["java", "-Xmx1g", *options, "-cp", f"{libs}/*"]
        self.version = next(libs.glob("kafka-clients-*.jar")).stem.removeprefix("kafka-clients-")
        self.nodes = NODES[:1] if ONE_NODE in properties else NODES
        addresses = iter(loopback_addresses(3 * len(NODES)))
        self.addresses, self.scram, controllers = ({node: next(addresses) for node in self.nodes} for _ in range(3))
        self.bootstrap = ",".join("{}:{}".format(*address) for address in self.addresses.values())
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        voters = ",".join(f"{node}@{host}:{port}" for node, (host, port) in controllers.items())
        for node in self.nodes:
            broker, scram, controller = ("{}:{}".format(*each[node]) for each in (self.addresses, self.scram, controllers))
            text = PROPERTIES.format(node=node, voters=voters, broker=broker, scram=scram, controller=controller, data=self.data(node))
            (directory / f"{node}.properties").write_text(text + properties.format(directory=directory))

    def data(self, node: int) -> Path:
        return self.directory / f"data-{node}"

    def start(self) -> None:
        for node in self.nodes:
            arguments = ["format", "-t", "bWlycm9yLXNvdXJjZS0wMQ", "-c", str(self.directory / f"{node}.properties")]
            subprocess.run([*self.java, "kafka.tools.StorageTool", *arguments], check=True, capture_output=True)
        self.launch(self.nodes)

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
        # Both listeners: until a port is bound, `loopback_addresses` would give it to Esker too.
        with socket.socket() as first, socket.socket() as second:
            return first.connect_ex(self.addresses[node]) == 0 and second.connect_ex(self.scram[node]) == 0

    def move_leader(self, topic: str, index: int) -> None:
        """Makes the next replica the preferred one, and waits until every broker knows it as the leader."""
        with closing(Client("Kafka", list(self.addresses.values()))) as client:
            def described() -> list[Any]:
                return [each for broker in client.brokers for each in client.metadata(topic, broker).topics[0].partitions
                        if each.partition_index == index]

            before = wait_for("Kafka's replicas are not in sync", described,
                              lambda found: len(found) == len(NODES) and all(len(each.isr_nodes) == len(NODES) for each in found))[0]
            replicas = [(before.leader_id + step) % len(NODES) + 1 for step in range(len(NODES))]
            assignment = {"topics": [{"name": topic, "partitions": [{"partition_index": index, "replicas": replicas}]}]}
            client.call(client.any_broker, AlterPartitionReassignmentsRequest, 0, assignment)

            def elect() -> set[int]:
                election = {"election_type": 0, "topic_partitions": [{"topic": topic, "partitions": [index]}]}
                client.call(client.any_broker, ElectLeadersRequest, 1, election)
                return {each.leader_id for each in described()}

            wait_for("Kafka does not move a leader", elect, lambda leaders: leaders == {replicas[0]})

    def stop(self, nodes: list[int] = NODES) -> None:
        """SIGKILL."""
        for process in [self.processes.pop(node) for node in nodes if node in self.processes]:
            process.kill()
            process.wait()
