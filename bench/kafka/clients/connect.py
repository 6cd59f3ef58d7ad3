"""Kafka Connect copies a file into a topic exactly once, and the topic into a file, while it is killed and the broker starts anew;
MirrorMaker 2 keeps two clusters alike, both ways. `../run --only connect`; it takes some minutes."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import clients
from harness.addresses import free_address, joined
from harness.launcher import Cluster, running

HERE = os.path.dirname(os.path.abspath(__file__))
LINES = 2000
COPIED = "copied"


def checks(ring: Any, _: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    yield "Connect copies a file exactly once, over a kill and a restart", partial(copy, ring)
    yield "MirrorMaker 2 keeps two clusters alike", partial(mirror, ring)


def libraries(ring: Any, project: str = "connect", below: str = ".") -> str:
    """The class path of what the project's pom.xml names, fetched if need be."""
    folder = os.path.normpath(os.path.join(ring.node_folder, project, below))
    if not shutil.which("java") or not shutil.which("mvn"):
        raise clients.Skip("it needs Java and Maven")
    if not os.path.isdir(folder):
        pom = os.path.join(HERE, project, "pom.xml")
        subprocess.run(["mvn", "-B", "-q", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={folder}"], check=True)
    return f"{folder}/*"


def compiled(ring: Any, project: str, source: str) -> str:
    """The class path of a program of ours, with what the project's pom.xml names."""
    if not shutil.which("javac"):
        raise clients.Skip("it needs a Java compiler")
    path, classes = libraries(ring, project, "libs"), os.path.join(ring.node_folder, project)
    subprocess.run(["javac", "-cp", path, "-d", classes, os.path.join(HERE, project, source)], check=True)
    return f"{path}:{classes}"


class Program:
    """A Java program with one file of settings, in a folder of its own."""

    def __init__(self, ring: Any, name: str, settings: dict[str, str], project: str = "connect") -> None:
        self.folder = tempfile.mkdtemp(prefix="esker-connect-")
        file = os.path.join(self.folder, "settings")
        with open(file, "w") as out:
            out.writelines(f"{key}={value}\n" for key, value in settings.items())
        self.command = ["java", "-Xmx512m", "-cp", libraries(ring, project), name, file]
        self.log = open(os.path.join(self.folder, "log"), "ab")
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdout=self.log, stderr=self.log)

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()


def start_worker(ring: Any, project: str, settings: dict[str, str]) -> tuple[Program, str]:
    """A worker of Connect, in a group and with topics of the project's name, and the address for `put`."""
    address = f"http://{joined(free_address())}"
    return Program(ring, "org.apache.kafka.connect.cli.ConnectDistributed", {
        "bootstrap.servers": ring.bootstrap, "group.id": project, "config.storage.topic": f"{project}-configs",
        "offset.storage.topic": f"{project}-offsets", "status.storage.topic": f"{project}-status",
        "config.storage.replication.factor": "-1", "offset.storage.replication.factor": "-1", "status.storage.replication.factor": "-1",
        "offset.storage.partitions": "2", "status.storage.partitions": "1", "exactly.once.source.support": "enabled",
        "listeners": address, "offset.flush.interval.ms": "500", "session.timeout.ms": "6000", "heartbeat.interval.ms": "1000",
        **settings,
    }, project), address  # fmt: skip


def copy(ring: Any) -> None:
    text = "org.apache.kafka.connect.storage.StringConverter"
    worker, address = start_worker(ring, "connect", {"key.converter": text, "value.converter": text})
    before, after = os.path.join(worker.folder, "before"), os.path.join(worker.folder, "after")
    connector = "org.apache.kafka.connect.file.FileStream"
    try:
        ring.run("topic", "create", COPIED, "--partitions", "1")
        append(before, range(LINES // 2))
        source = {"connector.class": f"{connector}SourceConnector", "file": before, "topic": COPIED,
                  "exactly.once.support": "required", "tasks.max": "1"}  # fmt: skip
        sink = {"connector.class": f"{connector}SinkConnector", "file": after, "topics": COPIED, "tasks.max": "1"}
        wait(lambda: put(address, "source", source), "Connect does not come up")
        wait(lambda: put(address, "sink", sink), "Connect takes no second connector")
        wait(lambda: len(read(ring, COPIED)) >= LINES // 4, "nothing was copied")
        worker.kill()
        append(before, range(LINES // 2, LINES))
        worker.start()
        if not ring.cluster:
            time.sleep(10)
            ring.restart()
        wait(lambda: len(read(ring, COPIED)) >= LINES, "not all was copied")
        time.sleep(3)
        assert read(ring, COPIED) == [f"line {number}" for number in range(LINES)], "each line once, in order"
        wait(lambda: len(set(lines(after))) == LINES, "not all came out again")
    finally:
        worker.kill()
    shutil.rmtree(worker.folder)


def append(file: str, numbers: range) -> None:
    """In pieces, so that there are many transactions."""
    for first in numbers[::50]:
        with open(file, "a") as out:
            out.writelines(f"line {number}\n" for number in range(first, min(first + 50, numbers.stop)))
        time.sleep(0.1)


def lines(file: str) -> list[str]:
    if not os.path.exists(file):
        return []
    with open(file) as held:
        return held.read().splitlines()


def put(address: str, name: str, settings: dict[str, str]) -> bool:
    """False: not now."""
    body = json.dumps(settings).encode()
    request = urllib.request.Request(f"{address}/connectors/{name}/config", body, {"Content-Type": "application/json"}, method="PUT")
    try:
        with urllib.request.urlopen(request, timeout=clients.PATIENCE) as answer:
            return answer.status in (200, 201)
    except (urllib.error.URLError, ConnectionError, TimeoutError):
        return False


def read(ring: Any, topic: str) -> list[str]:
    """Values of committed records."""
    found = ring.run("consume", topic, "--from", "earliest", "--to-end", "--format", "json").splitlines()
    return [record["value"] for record in map(json.loads, found)]


def mirror(ring: Any) -> None:
    libraries(ring)
    with running(ring.esker) as other:
        mirror_with(ring, other)


def mirror_with(ring: Any, other: Cluster) -> None:
    here, there = ("near", ring.bootstrap), ("far", other.bootstrap_servers)
    settings = {"clusters": "near,far", "replication.factor": "-1", "sync.topic.acls.enabled": "false",
                "refresh.topics.interval.seconds": "2",
                "offset-syncs.topic.replication.factor": "-1", "checkpoints.topic.replication.factor": "-1",
                "heartbeats.topic.replication.factor": "-1", "offset.storage.replication.factor": "-1",
                "status.storage.replication.factor": "-1", "config.storage.replication.factor": "-1"}  # fmt: skip
    for name, address in (here, there):
        settings[f"{name}.bootstrap.servers"] = address
    for way in ("near->far", "far->near"):
        settings |= {f"{way}.enabled": "true", f"{way}.topics": "mirrored"}
    numbers = "".join(f"{number}\n" for number in range(500))
    for broker in (ring.broker, other):
        broker.require("topic", "create", "mirrored", "--partitions", "1")
        broker.require("produce", "mirrored", stdin=numbers)
    maker = Program(ring, "org.apache.kafka.connect.mirror.MirrorMaker", settings)
    try:
        for at, topic in ((other, "near.mirrored"), (ring.broker, "far.mirrored")):
            wait(partial(has, at, topic, numbers), f"{topic} does not come")
    finally:
        maker.kill()
    shutil.rmtree(maker.folder)


def has(at: Cluster, topic: str, lines: str) -> bool:
    return topic in at.require("topic", "list").out and at.require("consume", topic, "--from=earliest", "--to-end").out == lines


def wait(holds: Callable[[], bool], otherwise: str) -> None:
    until = time.monotonic() + 4 * clients.PATIENCE
    while not holds():
        assert time.monotonic() < until, otherwise
        time.sleep(1)
