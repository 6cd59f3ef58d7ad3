"""The source: three Apache Kafka nodes with an authorizer and a second listener that requires SCRAM."""

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

from harness.apache import AUTHORIZER, NO_CLEANUP, ApacheKafka
from harness.client import Client
from harness.failure import wait_for
from kafka.protocol.admin import AlterPartitionReassignmentsRequest, ElectLeadersRequest

NODES = [1, 2, 3]
PROPERTIES = AUTHORIZER + """\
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
share.coordinator.state.topic.num.partitions=1
broker.session.timeout.ms=60000
"""
# The reference of the differential test, which holds the whole history. The last line is the default from Kafka 4.0 on.
NEVER_CLEANS = NO_CLEANUP + """\
share.coordinator.state.topic.num.partitions=2
group.share.min.heartbeat.interval.ms=1000
log.message.timestamp.after.max.ms=3600000
"""


class Source(ApacheKafka):
    def __init__(self, libs: Path, directory: Path, jvm: Sequence[str], properties: str) -> None:
        super().__init__(libs, directory, PROPERTIES + properties.format(directory=directory), jvm=jvm,
                         count=1 if ONE_NODE in properties else len(NODES), listeners=("PLAINTEXT", "SCRAM"))
        self.scram = self.listeners["SCRAM"]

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
