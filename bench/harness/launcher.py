"""Starts Esker on loopback addresses, as a cluster of processes or standalone, and runs commands against it."""

import http.client
import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from harness.addresses import Address, free_address, joined
from harness.failure import PATIENCE, Failure, wait_for

# Configuration keys with their section, such as `gateway.shards`. A node takes those of its role and of `node`.
Settings = Mapping[str, object]
ROLES = ("metadata", "bookie", "gateway")
LISTENERS = ("internal", "http", "kafka", "quic")
STANDALONE = ("standalone",)
# For many processes on one busy machine, where threads of idle priority would starve.
SMALL: Settings = {
    "node.thread-priorities": False, "gateway.read.replays-yield": False, "gateway.shards": 1, "metadata.session-ttl": "10s",
    "bookie.journal.file-bytes": "16MiB", "bookie.journal.prepare-bytes": "1MiB", "bookie.disk.reserve": "64MiB",
}
ONE_THREAD = {"TOKIO_WORKER_THREADS": "1"}
# With zones, every batch of a topic with `esker.replication.path=bucket` passes the bucket.
SPOOL_ALL: Settings = {"gateway.append.spool-wait": "5ms", "gateway.append.spool-object-min": "0B", "gateway.append.spool-batch-min": "0B"}
ENFORCE_ACLS: Settings = {"gateway.kafka.rights": "rules"}


def node_names(metadata: int = 1, bookies: int = 3, gateways: int = 2) -> list[str]:
    return [f"{role}-{n}" for role, count in zip(ROLES, (metadata, bookies, gateways), strict=True) for n in range(1, count + 1)]


@dataclass(frozen=True)
class Result:
    status: int
    out: str
    err: str
    interrupted: bool

    @property
    def ok(self) -> bool:
        return self.status == 0 and not self.interrupted

    def documents(self) -> list[Any]:
        return [json.loads(line) for line in self.out.splitlines(keepends=True) if line.endswith("\n")]


class Node:
    """One process. Its role is the first word of its name. A change of an attribute applies from its next start."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name, self.role = name, name.split("-")[0]
        self.data, self.log = directory / name, directory / f"{name}.log"
        # Holds ca.pem, NAME.pem and NAME.key.
        self.tls = directory / "tls"
        # If set, the configuration is written to this file instead of the command line. Not for standalone.
        self.config: Path | None = None
        self.addresses = {listener: free_address() for listener in LISTENERS}
        self.overrides: dict[str, object] = {}
        self.environment: dict[str, str] = {}
        # Like the cluster's, for this node alone.
        self.wrapper: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def host(self) -> str:
        return self.addresses["quic"][0]

    @property
    def pid(self) -> int:
        if not self.process:
            raise Failure("a node is stopped", self.name)
        return self.process.pid

    def address(self, listener: str) -> str:
        return joined(self.addresses[listener])

    def has_exited(self) -> bool:
        return self.process is not None and self.process.poll() is not None

    def get(self, path: str, seconds: float = PATIENCE) -> str:
        """The body of an HTTP response with status 200."""
        with closing(http.client.HTTPConnection(*self.addresses["http"], timeout=seconds)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            if response.status != 200:
                raise http.client.HTTPException(f"GET {path} of {self.name} returned {response.status}")
            return response.read().decode()

    def responds(self, path: str) -> bool:
        try:
            self.get(path, 5)
        except (OSError, http.client.HTTPException):
            return False
        return True

    def metric(self, prefix: str) -> float:
        """The sum of the samples whose line starts with `prefix`."""
        return sum(float(line.split()[-1]) for line in self.get("/metrics").splitlines() if line.startswith(prefix))

    def send(self, number: int) -> None:
        if self.process:
            self.process.send_signal(number)

    def wipe(self) -> None:
        shutil.rmtree(self.data, ignore_errors=True)

    def check_health(self) -> None:
        log = self.log.read_text(errors="replace") if self.log.exists() else ""
        if "panicked" in log:
            raise Failure(f"a {self.role} process panicked", log[max(0, log.index("panicked") - 100):][:1000])
        if self.has_exited():
            raise Failure(f"a {self.role} process exited", log[-1000:])


class Cluster:
    """`names` is `STANDALONE`, or names such as `bookie-1`. `options` are flags of the servers, such as `--bookies=3`. With `mtls`,
    the nodes authenticate each other. `wrapper` is a command that executes each server, such as `ip netns exec NAME`.

    Nothing runs before `bootstrap`, and attributes can change until a node starts. The end of a `with` block kills all processes."""

    def __init__(self, esker: Path | str, directory: Path, names: Sequence[str], settings: Settings | None = None, *,
                 options: Sequence[str] = (), environment: Mapping[str, str] | None = None, mtls: bool = False,
                 wrapper: Sequence[str] = ()) -> None:
        self.esker, self.directory = Path(shutil.which(esker) or esker).absolute(), directory.absolute()
        self.settings, self.options, self.mtls, self.wrapper = dict(settings or {}), list(options), mtls, list(wrapper)
        self.bucket = self.directory / "bucket"
        self.bucket.mkdir(parents=True, exist_ok=True)
        # Empty: no tiered storage.
        self.bucket_url = f"file://{self.bucket}"
        self.nodes = [Node(name, self.directory) for name in names]
        self.is_standalone = tuple(names) == STANDALONE
        self.voters, self.bookies, self.gateways = (self.select(role) for role in ROLES)
        self.clients: list[subprocess.Popen[bytes]] = []
        # Further host names in the nodes' certificates.
        self.aliases: list[str] = []
        # The caller's ESKER_*, AWS_* and proxy variables could point a process at another cluster or bucket.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "ESKER_LOG": os.environ.get("ESKER_LOG", "info"),
                            "AWS_EC2_METADATA_DISABLED": "true", **(environment or {})}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.clients:
            process.kill()
            process.wait()
        self.stop(self.nodes)

    @property
    def ca(self) -> Path:
        return (self.nodes[0].data if self.is_standalone else self.directory) / "tls/ca.pem"

    @property
    def servers(self) -> str:
        """The addresses of the native API."""
        return joined(*(node.addresses["quic"] for node in self.gateways))

    @property
    def bootstrap_servers(self) -> str:
        return joined(*self.brokers)

    @property
    def connection(self) -> dict[str, str]:
        """The environment of a command."""
        metadata = joined(*(node.addresses["internal"] for node in self.voters))
        return self.environment | {"ESKER_SERVER": self.servers, "ESKER_CA": str(self.ca), "ESKER_METADATA": metadata}

    @property
    def brokers(self) -> list[Address]:
        return [node.addresses["kafka"] for node in self.gateways]

    def select(self, target: str) -> list[Node]:
        """By name or role, or `all`. A standalone process is each of them."""
        return [node for node in self.nodes if target in ("all", node.role, node.name) or self.is_standalone]

    def spread_over_zones(self) -> None:
        """Puts the nodes of each role in the zones z1, z2 and z3 in turn."""
        for nodes in (self.bookies, self.gateways):
            for index, node in enumerate(nodes):
                node.overrides[f"{node.role}.zone"] = f"z{index % 3 + 1}"

    def voters_option(self) -> str:
        return "--voters=" + ",".join(f"{node.name}={node.address('internal')}" for node in self.voters)

    def issue_certificates(self) -> None:
        self.require("tls", "init")
        for node in self.nodes if self.mtls else self.gateways:
            hosts = [f"--san={host}" for host in (node.host, *self.aliases)]
            self.require("tls", "issue", f"--role={node.role}", f"--name={node.name}", *hosts, f"--into={node.tls}")
            if node.tls != self.ca.parent:
                shutil.copy(self.ca, node.tls)
        if self.mtls:
            self.require("tls", "issue", "--role=admin", "--name=admin", "--san=localhost")

    def bootstrap(self) -> None:
        """Starts all nodes as a new cluster."""
        if not self.is_standalone:
            if not self.ca.exists():
                self.issue_certificates()
            self.start(self.voters, "/healthz")
            self.require("cluster", "init", self.voters_option())
        self.start(self.nodes)

    def start(self, nodes: Sequence[Node], until: str = "/readyz") -> None:
        """Starts the nodes that are stopped, and waits for all of them."""
        def is_late(node: Node) -> bool:
            if node.has_exited():
                node.check_health()
            return not node.responds(until)

        self.spawn(nodes)
        wait_for("Esker does not become ready", lambda: [node.name for node in nodes if is_late(node)], lambda late: not late, 0.1)

    def spawn(self, nodes: Sequence[Node]) -> None:
        for node in nodes:
            node.process = node.process or self.logged(self.command_line(node), node.log, self.environment | node.environment)

    def stop(self, nodes: Sequence[Node], number: int = signal.SIGKILL) -> None:
        for node in nodes:
            node.send(number)
        for node in nodes:
            if node.process:
                wait_for(f"a {node.role} process does not shut down", node.has_exited, bool)
                node.process = None

    def restart(self, nodes: Sequence[Node], number: int = signal.SIGTERM) -> None:
        """Fails if one of the nodes has panicked or exited, which a restart would hide."""
        for node in nodes:
            node.check_health()
        self.stop(nodes, number)
        self.start(nodes)

    @contextmanager
    def paused(self, nodes: Sequence[Node]) -> Iterator[None]:
        for node in nodes:
            node.send(signal.SIGSTOP)
        try:
            for node in nodes:
                if node.process and not node.has_exited():
                    os.waitid(os.P_PID, node.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            yield
        finally:
            for node in nodes:
                node.send(signal.SIGCONT)

    def check_health(self) -> None:
        for node in self.nodes:
            node.check_health()

    def run(self, *arguments: str, stdin: str = "", seconds: float = 2 * PATIENCE) -> Result:
        """Runs a command once, and interrupts it after `seconds`."""
        with subprocess.Popen([self.esker, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                              errors="replace", cwd=self.directory, env=self.connection) as process:
            try:
                (out, err), interrupted = process.communicate(stdin, timeout=seconds), False
            except subprocess.TimeoutExpired:
                interrupted = True
                process.terminate()
                try:
                    out, err = process.communicate(timeout=10)
                except subprocess.TimeoutExpired:
                    process.kill()
                    out, err = process.communicate()
        if "panicked" in err:
            raise Failure(f"`esker {arguments[0]}` panicked", err[-1000:])
        return Result(process.returncode, out, err, interrupted)

    def require(self, *arguments: str, stdin: str = "", seconds: float = 2 * PATIENCE) -> Result:
        result = self.run(*arguments, stdin=stdin, seconds=seconds)
        if not result.ok:
            command = " ".join(word for word in arguments[:2] if not word.startswith("-"))
            raise Failure(f"`esker {command}` failed", result.err[-1000:])
        return result

    def allow_everyone(self) -> None:
        """With `ENFORCE_ACLS`, Kafka clients may then do everything that no other ACL denies."""
        for resource in ("topic:*", "group:*", "transaction:*", "cluster"):
            self.require("acl", "allow", "User:*", "all", resource)

    def background(self, name: str, *arguments: str) -> subprocess.Popen[bytes]:
        """Starts a long-running command, such as a mirror, whose output goes to NAME.log."""
        process = self.logged([str(self.esker), *arguments], self.directory / f"{name}.log", self.connection)
        self.clients.append(process)
        return process

    def logged(self, command: Sequence[str], path: Path, environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("ab") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory, env=environment)

    def command_line(self, node: Node) -> list[str]:
        command, settings = [*self.wrapper, *node.wrapper, str(self.esker), node.role, *self.options], self.configuration(node).items()
        if self.is_standalone:
            command += [f"--data={node.data}", f"--object-store={self.bucket_url or 'none'}"]
            command += [f"--{listener}={node.address(listener)}" for listener in ("http", "kafka", "quic")]
        if node.config:
            node.config.parent.mkdir(parents=True, exist_ok=True)
            node.config.write_text("".join(f"{key} = {json.dumps(value, default=str)}\n" for key, value in settings))
            return [*command, f"--config={node.config}"]
        return command + [f"--set={key}={value if isinstance(value, str | Path) else json.dumps(value)}" for key, value in settings]

    def configuration(self, node: Node) -> dict[str, object]:
        generated, sections = ({}, ROLES) if self.is_standalone else (self.topology(node), ("node", node.role))
        return {key: value for key, value in (generated | self.settings | node.overrides).items() if key.split(".")[0] in sections}

    def topology(self, node: Node) -> dict[str, object]:
        role, cert, key = node.role, node.tls / f"{node.name}.pem", node.tls / f"{node.name}.key"
        settings: dict[str, object] = {"node.http": node.address("http"), f"{role}.node-name": node.name}
        if role != "metadata":
            settings["node.metadata"] = [voter.address("internal") for voter in self.voters]
        if role != "bookie" and self.bucket_url:
            settings[f"{role}.objects.url"] = self.bucket_url
        if role == "gateway":
            settings |= {f"gateway.{listener}.listen": node.address(listener) for listener in ("internal", "kafka", "quic")}
        else:
            settings |= {f"{role}.listen": node.address("internal"), f"{role}.data-dir": node.data}
        if self.mtls:
            return settings | {"node.tls.ca": node.tls / "ca.pem", "node.tls.cert": cert, "node.tls.key": key}
        return settings | {"gateway.quic.cert": cert, "gateway.quic.key": key}


@contextmanager
def running(esker: Path | str, names: Sequence[str] = STANDALONE, settings: Settings | None = None, **keywords: Any) -> Iterator[Cluster]:
    """A bootstrapped `Cluster` in a temporary directory. Fails at the end if a node has panicked or exited."""
    with (tempfile.TemporaryDirectory(prefix="esker-") as directory,
          Cluster(esker, Path(directory), names, settings, **keywords) as cluster):
        cluster.bootstrap()
        yield cluster
        cluster.check_health()


def wrong_clock(offset: str) -> dict[str, str]:
    """The environment of a process whose wall clock is off by `offset`, such as `+3h`."""
    libraries = [path for pattern in ("lib*/faketime", "lib/*/faketime") for path in Path("/usr").glob(f"{pattern}/libfaketimeMT.so.1")]
    if not libraries:
        raise FileNotFoundError("libfaketime is missing: install the package faketime")
    return {"LD_PRELOAD": str(libraries[0]), "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
