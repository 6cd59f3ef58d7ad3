"""The reference: one Apache Kafka node that never cleans, so that it holds the whole history of every partition."""

import socket
import subprocess
from pathlib import Path

from harness.addresses import loopback_addresses
from harness.failure import wait_for

NEVER_MS = 10**12
PROPERTIES = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{controller}
listeners=PLAINTEXT://{broker},CONTROLLER://{controller}
controller.listener.names=CONTROLLER
log.dirs={data}
auto.create.topics.enable=false
offsets.topic.replication.factor=1
offsets.topic.num.partitions=4
group.coordinator.append.linger.ms=0
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=4
transaction.abort.timed.out.transaction.cleanup.interval.ms=500
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=4
group.share.min.heartbeat.interval.ms=1000
group.initial.rebalance.delay.ms=0
group.consumer.assignment.interval.ms=0
group.consumer.session.timeout.ms=1800000
group.consumer.max.session.timeout.ms=1800000
log.cleaner.enable=false
log.initial.task.delay.ms={never}
log.retention.check.interval.ms={never}
log.retention.ms=-1
log.roll.ms={never}
log.index.size.max.bytes=65536
"""


class ApacheKafka:
    def __init__(self, libs: Path, directory: Path) -> None:
        directory.mkdir()
        self.address, controller = loopback_addresses(2)
        properties, self.log = directory / "server.properties", directory / "log"
        properties.write_text(PROPERTIES.format(
            broker="{}:{}".format(*self.address), controller="{}:{}".format(*controller), data=directory / "data", never=NEVER_MS))
        # The load is light: the optimising compiler and a concurrent collector would cost more CPU than they save.
        java = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{libs}/*"]
        with self.log.open("wb") as log:
            storage = [*java, "kafka.tools.StorageTool", "format", "-t", "ZGlmZmVyZW50aWFsLXRlcw", "-c", str(properties)]
            subprocess.run(storage, check=True, stdout=log, stderr=log)
            self.process = subprocess.Popen([*java, "kafka.Kafka", str(properties)], stdout=log, stderr=log)

    def wait_ready(self) -> None:
        def listens() -> bool:
            if self.process.poll() is not None:
                raise RuntimeError(f"Apache Kafka exited: {self.log.read_text()[-2000:]}")
            with socket.socket() as probe:
                return probe.connect_ex(self.address) == 0

        wait_for("Apache Kafka does not start", listens, bool)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
