"""Both clusters, and the `esker mirror` commands between them."""

import itertools
import json
import subprocess
import threading
from argparse import Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from cluster import AgeingCluster
from harness.apache import LIGHT_JVM
from harness.failure import PATIENCE, Failure, wait_for
from side import Record, Side, output
from source import Source


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failure(what, f"{str(found)[:1000]} instead of {str(wanted)[:1000]}")


def expect_records(what: str, found: dict[tuple[str, int], list[Any]], wanted: dict[tuple[str, int], list[Any]]) -> None:
    for key, records in wanted.items():
        for one, other in zip(found[key], records, strict=False):
            expect(f"{what}: a record of {key} differs", one, other)
        expect(f"{what}: the number of records in {key} differs", len(found[key]), len(records))


class Scene:
    def __init__(self, args: Namespace, directory: Path, source: Source, cluster: AgeingCluster, origin: str = "") -> None:
        """`origin` has the bootstrap servers of a cluster to mirror instead of `source`."""
        self.args, self.directory, self.source, self.cluster = args, directory, source, cluster
        self.old, self.new = Side(origin or source.bootstrap_servers), Side(cluster.bootstrap_servers)
        self.leader_moves = 0
        self.connect = ["--server", cluster.servers, "--ca", str(cluster.ca)]
        self.file = directory / "mirror.toml"
        self.processes: list[subprocess.Popen[bytes]] = []

    def configure(self, name: str, more: str = "") -> None:
        """The mirror copies the topics and groups that have the word `name` in their names."""
        patterns = json.dumps([f"{name}-*", f"*-{name}-*"])
        keys = f'source = "{self.old.bootstrap}"\nname = "{name}"\ntopics = {patterns}\ngroups = {patterns}\n'
        self.file.write_text(f'{keys}sync-interval = "300ms"\nsource-allows-everyone = true\n{more}')

    def esker(self, *arguments: str) -> str:
        return self.cluster.require(*arguments, *self.connect).out

    def mirror(self, command: str, *arguments: str) -> str:
        return self.esker("mirror", command, str(self.file), *arguments)

    def attempt(self, command: str, *arguments: str) -> tuple[int, list[Any]]:
        """The exit status and the JSON lines of a command that may fail."""
        words = [self.cluster.esker, "mirror", command, self.file, *arguments, "--json", *self.connect]
        done = subprocess.run(words, capture_output=True, text=True, timeout=2 * PATIENCE)
        return done.returncode, [json.loads(line) for line in done.stdout.splitlines()]

    def refusal(self, command: str, *arguments: str) -> str:
        """The error of a command that must fail."""
        try:
            printed = self.mirror(command, *arguments)
        except Failure as failure:
            return failure.detail
        raise Failure(f"`esker mirror {command}` succeeded", printed)

    def spawn(self, name: str, *command: str | Path) -> subprocess.Popen[bytes]:
        with (self.directory / f"{name}.log").open("ab") as log:
            self.processes.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log))
        return self.processes[-1]

    def run(self, *options: str) -> subprocess.Popen[bytes]:
        return self.spawn("mirror", self.cluster.esker, "mirror", "run", self.file, *options, *self.connect)

    def tool(self, side: Side, name: str, *arguments: str) -> str:
        """Runs one of Kafka's console tools."""
        main = f"org.apache.kafka.tools.{name}"
        return output("java", *LIGHT_JVM, "-cp", f"{self.args.tools}/*", main, "--bootstrap-server", side.bootstrap, *arguments)

    @contextmanager
    def leaders_moving(self, topics: dict[str, int]) -> Iterator[None]:
        """Kafka moves the leader of one partition after the other, at least once, until the block ends."""
        done = threading.Event()

        def move() -> None:
            partitions = sorted((index, topic) for topic, count in topics.items() for index in range(count))
            for index, topic in itertools.cycle(partitions):
                self.source.move_leader(topic, index)
                self.leader_moves += 1
                if done.wait(2):
                    return

        with ThreadPoolExecutor() as pool:
            mover = pool.submit(move)
            try:
                yield
            finally:
                done.set()
            mover.result()

    def stop(self) -> None:
        """Kills the mirror processes and the applications."""
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()

    def catch_up(self, *topics: str) -> None:
        def lags() -> dict[str, Any]:
            return {line["topic"]: line["lag_records"] if line["state"] == "following" else line for line in self.attempt("status")[1]}

        wait_for("the mirror does not catch up", lags, lambda found: all(found.get(topic) == 0 for topic in topics), pause_max=1)

    def compare(self, what: str, topics: dict[str, int]) -> list[dict[tuple[str, int], list[Record]]]:
        """Both clusters give the same records at both isolation levels. Returns them: uncommitted, then committed."""
        wanted = [self.old.read(topics, committed) for committed in (False, True)]
        self.expect_target(what, topics, wanted)
        return wanted

    def expect_target(self, what: str, topics: dict[str, int], wanted: list[dict[tuple[str, int], list[Record]]]) -> None:
        for committed in (False, True):
            expect_records(f"{what}, committed={committed}", self.new.read(topics, committed), wanted[committed])
