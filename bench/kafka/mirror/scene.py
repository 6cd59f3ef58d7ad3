"""Both clusters, and the `esker mirror` commands between them."""

import json
import subprocess
from argparse import Namespace
from pathlib import Path
from typing import Any

from cluster import GATEWAYS, Cluster
from failure import PATIENCE, Failure, wait_for
from side import Record, Side
from source import Source


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failure(what, f"{str(found)[:1000]} instead of {str(wanted)[:1000]}")


def expect_records(what: str, found: dict[tuple[str, int], list[Record]], wanted: dict[tuple[str, int], list[Record]]) -> None:
    for key, records in wanted.items():
        for one, other in zip(found[key], records, strict=False):
            expect(f"{what}: a record of {key} differs", one, other)
        expect(f"{what}: the number of records in {key} differs", len(found[key]), len(records))


class Scene:
    def __init__(self, args: Namespace, directory: Path, source: Source, cluster: Cluster) -> None:
        self.args, self.directory, self.source, self.cluster = args, directory, source, cluster
        self.target = ",".join(cluster.address(gateway, "kafka") for gateway in GATEWAYS)
        self.old, self.new = Side(source.bootstrap), Side(self.target)
        servers = ",".join(cluster.address(gateway, "quic") for gateway in GATEWAYS)
        self.connect = ["--server", servers, "--ca", str(cluster.tls / "ca.pem")]
        self.file = directory / "mirror.toml"
        self.processes: list[subprocess.Popen[bytes]] = []

    def configure(self, name: str, more: str = "") -> None:
        """The mirror copies the topics and groups whose names begin with `name`."""
        keys = f'source = "{self.source.bootstrap}"\nname = "{name}"\ntopics = ["{name}*"]\ngroups = ["{name}*"]\n'
        self.file.write_text(f'{keys}sync-interval = "300ms"\nsource-allows-everyone = true\n{more}')

    def esker(self, *arguments: str) -> str:
        return self.cluster.command(*arguments, *self.connect)

    def mirror(self, command: str, *arguments: str) -> str:
        return self.esker("mirror", command, str(self.file), *arguments)

    def attempt(self, command: str, *arguments: str) -> tuple[int, list[Any]]:
        """The exit status and the JSON lines of a command that may fail."""
        words = [self.cluster.esker, "mirror", command, self.file, *arguments, "--json", *self.connect]
        done = subprocess.run(words, capture_output=True, text=True, timeout=2 * PATIENCE)
        return done.returncode, [json.loads(line) for line in done.stdout.splitlines()]

    def spawn(self, *command: str | Path) -> subprocess.Popen[bytes]:
        with (self.directory / "mirror.log").open("ab") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log))
        return self.processes[-1]

    def run(self) -> subprocess.Popen[bytes]:
        return self.spawn(self.cluster.esker, "mirror", "run", self.file, *self.connect)

    def stop(self) -> None:
        """Kills the mirror processes."""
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
