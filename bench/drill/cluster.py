"""A cluster of real processes with TLS, SCRAM and ACLs, laid out as the manual installs it: node `ROLE-N` runs on host N."""

import json
import secrets
import shutil
import subprocess
import urllib.request
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import runbook
from drill import TIMEOUT, Drill, Failed, kill, responds, wait
from store import Bucket

PORTS = {"metadata": 14441, "bookie": 14451, "gateway": 14434}
HTTP_PORTS = {"metadata": 14081, "bookie": 14082, "gateway": 14083}
NATIVE_PORT, KAFKA_PORT = 14433, 14092
USER = "app"
# Shortens waits of minutes to seconds. Failure detection keeps its defaults, because drills measure it.
SETTINGS: dict[str, dict[str, object]] = {
    "metadata": {"objects.snapshot-interval": "5s"},
    "bookie": {"journal.file-bytes": "16MiB", "journal.prepare-bytes": "1MiB"},
    "gateway": {"objects.share-wait": "1s", "groups.initial-rebalance-delay": "100ms"},
}


@dataclass
class Node:
    role: str
    name: str
    host: str
    zone: str
    # Stands for the root directory of the host.
    root: Path
    process: subprocess.Popen[bytes] | None = None

    @property
    def config(self) -> Path:
        return self.root / f"etc/esker/{self.role}.toml"

    @property
    def data(self) -> Path:
        return self.root / f"var/lib/esker/{self.role}"

    @property
    def log(self) -> Path:
        return self.root / f"{self.name}.log"

    @property
    def address(self) -> str:
        return f"{self.host}:{PORTS[self.role]}"

    def serves(self, path: str) -> bool:
        if self.process is None or self.process.poll() is not None:
            raise Failed(f"{self.name} exited: {self.log.read_text().strip().splitlines()[-1:]}")
        return responds(f"{self.host}:{HTTP_PORTS[self.role]}", path)


class Cluster:
    """`zones` has, for each role, one letter per node: its zone. `program` runs the commands, and the nodes that start next."""

    def __init__(
        self, drill: Drill, store: Bucket, name: str = "production", zones: Mapping[str, str] | None = None, program: str = "esker"
    ) -> None:
        self.drill, self.store, self.directory, self.program = drill, store, drill.directory / name, program
        self.credentials = store.read_write
        self.password = secrets.token_hex(12)
        self.settings = {role: dict(settings) for role, settings in SETTINGS.items()}
        subnet = drill.subnet()
        self.nodes = [
            Node(role, f"{role}-{number}", f"{subnet}.{number}", zone, self.directory / f"hosts/{subnet}.{number}")
            for role in PORTS
            for number, zone in enumerate((zones or {}).get(role, "abc"), 1)
        ]
        self.metadata, self.bookies, self.gateways = ([node for node in self.nodes if node.role == role] for role in PORTS)
        self.voters = ",".join(f"{node.name}={node.address}" for node in self.metadata)
        self.ca = self.directory / "tls/ca.pem"
        self.directory.mkdir()
        self.esker("tls", "init")
        self.esker("tls", "issue", "--role", "admin", "--name", "admin", "--san", "localhost")
        for node in self.nodes:
            tls = node.root / "etc/esker/tls"
            self.esker("tls", "issue", "--role", node.role, "--name", node.name, "--san", node.host, "--into", str(tls))
            shutil.copy(self.ca, tls)

    def bootstrap(self) -> None:
        """Starts all nodes as a new cluster, and creates the clients' user."""
        self.drill.step(f"start {len(self.metadata)} metadata nodes, {len(self.bookies)} bookies and {len(self.gateways)} gateways")
        self.start(self.metadata, ready=False)
        self.esker("cluster", "init", "--voters", self.voters)
        self.start(self.bookies + self.gateways)
        self.wait_healthy()
        self.set_password()

    def back_up_credentials(self) -> str:
        """Configures gateways to back up SCRAM credentials to the bucket. Returns the path of the encryption key."""
        key = self.directory / "credentials.key"
        key.write_text(secrets.token_hex(32))
        self.settings["gateway"]["objects.credentials-key-file"] = str(key)
        return str(key)

    def set_password(self) -> None:
        (self.directory / "password").write_text(self.password)
        self.esker("user", "set", USER, "--new-password-file", "password")

    def allow(self, operations: str, *resources: str) -> None:
        for resource in resources:
            self.esker("acl", "allow", f"User:{USER}", operations, resource)

    def start(self, nodes: Sequence[Node], ready: bool = True) -> None:
        """Waits until the nodes are ready, or only until they are live."""
        for node in nodes:
            node.config.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in self.configuration(node).items()))
            environment = {**self.credentials, "TOKIO_WORKER_THREADS": "1"}
            node.process = self.drill.spawn([self.program, node.role, "--config", str(node.config)], node.log, environment)
        self.wait_for(nodes, "/readyz" if ready else "/healthz")

    def wait_for(self, nodes: Sequence[Node], path: str = "/readyz") -> None:
        wait(f"{path} of {', '.join(node.name for node in nodes)}", lambda: all(node.serves(path) for node in nodes))

    def configuration(self, node: Node) -> dict[str, object]:
        tls = node.root / "etc/esker/tls"
        cert, key = str(tls / f"{node.name}.pem"), str(tls / f"{node.name}.key")
        common: dict[str, object] = {
            "http": f"{node.host}:{HTTP_PORTS[node.role]}",
            "tls.ca": str(tls / "ca.pem"),
            "tls.cert": cert,
            "tls.key": key,
            # Thread priorities would starve offload on a machine that all nodes share.
            "thread-priorities": False,
        }
        own: dict[str, object] = {"node-name": node.name}
        if node.role != "metadata":
            common["metadata"] = [voter.address for voter in self.metadata]
            own["zone"] = node.zone
        if node.role != "bookie":
            own["objects.url"] = self.store.url
        if node.role != "gateway":
            own |= {"listen": node.address, "data-dir": str(node.data)}
        else:
            own |= {"internal.listen": node.address, "quic.listen": f"{node.host}:{NATIVE_PORT}", "quic.login": ["scram-sha-512"]}
            own |= {"kafka.listen": f"{node.host}:{KAFKA_PORT}", "kafka.login": ["scram-sha-512"], "kafka.cert": cert, "kafka.key": key}
        own |= self.settings[node.role]
        return {f"node.{name}": value for name, value in common.items()} | {f"{node.role}.{name}": value for name, value in own.items()}

    def kill(self, nodes: Iterable[Node]) -> None:
        """SIGKILL, to all of them at once."""
        processes = [node.process for node in nodes if node.process]
        for process in processes:
            process.kill()
        for process in processes:
            kill(process)

    def stop(self, nodes: Iterable[Node]) -> None:
        """SIGTERM, to all of them at once."""
        processes = [node.process for node in nodes if node.process]
        for process in processes:
            process.terminate()
        wait("a graceful shutdown", lambda: all(process.poll() is not None for process in processes))

    def lose_disks(self, nodes: Sequence[Node]) -> None:
        self.kill(nodes)
        for node in nodes:
            shutil.rmtree(node.data, ignore_errors=True)

    def native_address(self, gateway: Node) -> str:
        return f"{gateway.host}:{NATIVE_PORT}"

    def login(self, user: str) -> list[str]:
        """The flags that run a command as this user. All users have the same password."""
        (self.directory / "password").write_text(self.password)
        return ["--user", user, "--password-file", "password"]

    def counter(self, name: str) -> float:
        """The sum over all gateways."""
        total = 0.0
        for node in self.gateways:
            with urllib.request.urlopen(f"http://{node.host}:{HTTP_PORTS[node.role]}/metrics", timeout=TIMEOUT) as response:
                lines = response.read().decode().splitlines()
            total += sum(float(line.split()[-1]) for line in lines if line.startswith(f"{name}_total"))
        return total

    def environment(self) -> dict[str, str]:
        """Of the administrator's shell."""
        # A command that starts at a dead gateway waits for a timeout first.
        live_first = sorted(self.gateways, key=lambda node: node.process is None or node.process.poll() is not None)
        return {
            "ESKER_SERVER": ",".join(map(self.native_address, live_first)),
            "ESKER_METADATA": ",".join(node.address for node in self.metadata),
            "ESKER_CA": str(self.ca),
            "DRILL_HOSTS": str(self.directory / "hosts"),
            **self.credentials,
        }

    def attempt(self, *args: str) -> subprocess.CompletedProcess[str]:
        return self.drill.execute([self.program, *args], self.directory, self.environment())

    def esker(self, *args: str) -> str:
        """Runs a command that must succeed, and returns its output."""
        done = self.attempt(*args)
        if done.returncode:
            raise Failed(f"`esker {' '.join(args)}` failed: {done.stderr.strip()}")
        return done.stdout

    def runbook(self, step: str, environment: Mapping[str, str] | None = None, **variables: str) -> str:
        """Runs the manual's commands for a step, and returns their output."""
        page, commands = runbook.block(step)
        self.drill.step(f"run step `{step}` of {page.name}")
        hosts = dict(zip("abc", (node.host for node in self.metadata), strict=False))
        script = runbook.script(commands, {"bucket": self.store.url, "voters": self.voters, **hosts, **variables})
        done = self.drill.execute(["bash", "-c", script], self.directory, {**self.environment(), **(environment or {})})
        if done.returncode:
            raise Failed(f"step `{step}` of {page.name} failed: {done.stderr.strip()[-600:]}")
        return done.stdout + done.stderr

    def conditions(self, severity: str = "warn") -> list[str]:
        """The conditions of this severity or worse."""
        done = self.attempt("cluster", "check", "--json")
        if not done.stdout:
            return [done.stderr.strip()]
        found = json.loads(done.stdout)["conditions"]
        return [f"{each['code']}: {each['what']}" for each in found if severity == "warn" or each["severity"] == "page"]

    def wait_healthy(self) -> None:
        try:
            wait("`esker cluster check` to pass", lambda: not self.conditions(), interval=0.5)
        except Failed as timeout:
            raise Failed(f"{timeout}: {self.conditions()}") from None

    def client(self, user: str = USER) -> dict[str, Any]:
        """Configuration for librdkafka."""
        return {
            "bootstrap.servers": ",".join(f"{node.host}:{KAFKA_PORT}" for node in self.gateways),
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.ca),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": self.password,
            "log_level": 0,
        }
