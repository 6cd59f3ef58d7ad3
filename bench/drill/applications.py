"""Kafka Connect copies a file to the topic `lines`, and Kafka Streams counts its words. Both run with exactly-once semantics."""

import fcntl
import http.client
import json
import os
import shutil
import subprocess
import threading
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from cluster import USER, Cluster
from drill import ROOT, TIMEOUT, Drill, Failed, Skipped, kill, wait
from harness import kafka_load

JAVA = ["java", "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
CONNECT_PORT = 14800
WORDS = 7


def class_path(project: str, libraries: str) -> str:
    """Downloads the jars of a project in bench/kafka/clients, to where the client tests keep them."""
    clients = Path(os.environ["ESKER_KAFKA_CLIENTS"])
    with (clients / "drill.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (clients / libraries).is_dir():
            pom = ROOT / "bench/kafka/clients" / project / "pom.xml"
            download = ["mvn", "-B", "-q", "-f", str(pom), "dependency:copy-dependencies", f"-DoutputDirectory={clients / libraries}"]
            if (done := subprocess.run(download, capture_output=True, text=True)).returncode:
                raise Failed(f"Maven cannot download the dependencies of {pom}: {done.stdout[-600:]}")
    return f"{clients / libraries}/*"


def properties(file: Path, values: Mapping[str, str]) -> str:
    file.write_text("".join(f"{key}={value}\n" for key, value in values.items()))
    return str(file)


class Applications:
    def __init__(self, drill: Drill) -> None:
        if not all(map(shutil.which, ("java", "javac", "mvn"))):
            raise Skipped("Streams and Connect require a JDK and Maven")
        self.drill, self.directory = drill, drill.directory / "applications"
        self.directory.mkdir()
        self.connect_jars, self.streams_jars = class_path("connect", "connect"), class_path("streams", "streams/libs")
        source = str(ROOT / "bench/kafka/clients/streams/WordCount.java")
        compiled = drill.execute(["javac", "-cp", self.streams_jars, "-d", ".", source], self.directory, {})
        if compiled.returncode:
            raise Failed(f"javac: {compiled.stderr}")
        self.host = f"{drill.subnet()}.1"
        self.file = self.directory / "input"
        self.lines: list[str] = []
        self.processes: list[subprocess.Popen[bytes]] = []
        self.input_closed = threading.Event()
        self.file.touch()
        self.feeder = threading.Thread(target=self.feed, daemon=True)
        self.feeder.start()
        drill.cleanup.callback(self.close_input)

    def feed(self) -> None:
        while not self.input_closed.wait(0.2):
            self.lines.append(f"word{len(self.lines) % WORDS} line{len(self.lines)}")
            with self.file.open("a") as file:
                file.write(f"{self.lines[-1]}\n")

    def close_input(self) -> None:
        self.input_closed.set()
        self.feeder.join()

    def prepare(self, cluster: Cluster) -> None:
        for topic in ("lines", "counts"):
            cluster.esker("topic", "create", topic)
        cluster.allow("read,write", "topic:lines", "topic:counts")
        cluster.allow("all", *(f"{kind}:{prefix}*" for kind in ("topic", "group", "transaction") for prefix in ("connect", "count-")))

    def start(self, cluster: Cluster) -> None:
        """Streams starts without local state, so it restores its store from the changelog topic."""
        bootstrap = cluster.client()["bootstrap.servers"]
        login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{USER}" password="{cluster.password}";'
        security = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": login}
        security |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(cluster.ca)}
        worker = {f"{client}{key}": value for client in ("", "producer.", "consumer.", "admin.") for key, value in security.items()}
        worker |= {"bootstrap.servers": bootstrap, "group.id": "connect", "listeners": f"http://{self.host}:{CONNECT_PORT}"}
        worker |= {"exactly.once.source.support": "enabled", "offset.flush.interval.ms": "500", "plugin.discovery": "service_load"}
        worker |= {"session.timeout.ms": "6000", "heartbeat.interval.ms": "1000", "scheduled.rebalance.max.delay.ms": "0"}
        worker |= {"offset.storage.partitions": "1", "status.storage.partitions": "1"}
        worker |= {f"{kind}.storage.topic": f"connect-{kind}" for kind in ("config", "offset", "status")}
        worker |= {f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")}
        connect = ["-cp", self.connect_jars, "org.apache.kafka.connect.cli.ConnectDistributed"]
        connect += [properties(self.directory / "connect.properties", worker)]
        state = self.directory / f"state-{cluster.directory.name}"
        streams = [f"-Djava.io.tmpdir={self.directory}", "-cp", f"{self.streams_jars}:.", "WordCount", bootstrap, "lines", "counts"]
        streams += ["exactly_once_v2", str(state), properties(self.directory / "streams.properties", security)]
        commands = {"connect": connect, "streams": streams}
        self.processes = [self.drill.spawn([*JAVA, *args], self.directory / f"{name}.log", {}) for name, args in commands.items()]

    def create_connector(self) -> None:
        source = {"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "file": str(self.file), "topic": "lines"}
        body = json.dumps({**source, "exactly.once.support": "required"})

        def accepted() -> bool:
            connection = http.client.HTTPConnection(self.host, CONNECT_PORT, timeout=TIMEOUT)
            try:
                connection.request("PUT", "/connectors/source/config", body, {"Content-Type": "application/json"})
                return connection.getresponse().status in (200, 201)
            except OSError:
                return False
            finally:
                connection.close()

        wait("Connect to accept the connector", accepted, 2 * TIMEOUT, interval=1)

    def kill(self) -> None:
        for process in self.processes:
            kill(process)

    def output(self, cluster: Cluster) -> tuple[list[str], Counter[str]]:
        """The lines that Connect has copied, and the latest count of each word."""
        records = kafka_load.read(cluster.client(), [("lines", 0), ("counts", 0)])
        counts = Counter({record.key: int(record.value) for record in records if record.topic == "counts"})
        return [record.value for record in records if record.topic == "lines"], counts

    def check(self, cluster: Cluster) -> None:
        """Closes the input, waits until its last line is counted, and compares the output with it."""
        self.close_input()
        last_word = self.lines[-1].split()[-1]
        wait("Connect and Streams to process the last line", lambda: self.output(cluster)[1][last_word], 2 * TIMEOUT, interval=2)
        expected = Counter(word for line in self.lines for word in line.split())
        lines, counts = self.output(cluster)
        copied = Counter(lines)
        self.drill.none("Connect: lines missing or duplicated", [line for line in self.lines if copied[line] != 1], len(self.lines))
        wrong = [f"{word}: {counts[word]}, expected {count}" for word, count in expected.items() if counts[word] != count]
        self.drill.none("Streams: wrong counts", wrong, len(expected))
