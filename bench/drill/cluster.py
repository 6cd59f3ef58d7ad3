"""A cluster of real processes with TLS, SCRAM and ACLs, laid out as the manual installs it: node `ROLE-N` runs on host N."""

import json
import secrets
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import runbook
from drill import AS_SERVICE, Drill, Failed, wait
from harness import launcher
from harness.addresses import free_address
from harness.balancer import share_address
from harness.launcher import ONE_THREAD, ROLES, Node
from store import Bucket

USER = "app"
# Shortens waits of minutes to seconds. Failure detection keeps its defaults, because drills measure it.
SETTINGS: dict[str, object] = {
    "metadata.objects.snapshot-interval": "5s", "bookie.journal.file-bytes": "16MiB", "bookie.journal.prepare-bytes": "1MiB",
    "gateway.objects.share-wait": "1s", "gateway.groups.initial-rebalance-delay": "100ms",
    # Thread priorities would starve offload on a machine that all nodes share.
    "node.thread-priorities": False,
}
SCRAM = {f"gateway.{listener}.login": ["scram-sha-512"] for listener in ("kafka", "quic")}


class Cluster:
    """`zones` has, for each role, one letter per node: its zone. `launcher.esker` runs the commands, and the nodes that start next."""

    def __init__(
        self, drill: Drill, store: Bucket, name: str = "production", zones: Mapping[str, str] | None = None, program: Path | None = None
    ) -> None:
        self.drill, self.store, self.directory = drill, store, drill.directory / name
        self.password = secrets.token_hex(12)
        self.zones = {f"{role}-{n}": zone for role in ROLES for n, zone in enumerate((zones or {}).get(role, "abc"), 1)}
        self.launcher = launcher.Cluster(program or drill.esker, self.directory, list(self.zones), SETTINGS | SCRAM, mtls=True,
                                         environment=store.read_write | ONE_THREAD, wrapper=AS_SERVICE)
        drill.cleanup.enter_context(self.launcher)
        drill.cleanup.callback(self.launcher.check_health)
        self.launcher.bucket_url = store.url
        self.nodes, self.settings, self.ca = self.launcher.nodes, self.launcher.settings, self.launcher.ca
        self.metadata, self.bookies, self.gateways = map(self.launcher.select, ROLES)
        subnet = drill.subnet()
        for node in self.nodes:
            self.place(node, f"{subnet}.{node.name.split('-')[1]}")
        self.voters = self.launcher.voters_option().removeprefix("--voters=")
        if drill.shared:
            share_address(self.launcher)
        self.launcher.issue_certificates()

    def place(self, node: Node, host: str) -> None:
        root = self.directory / "hosts" / host
        node.addresses = {listener: free_address(host) for listener in node.addresses}
        node.config, node.tls, node.data = root / f"etc/esker/{node.role}.toml", root / "etc/esker/tls", root / "var/lib/esker" / node.role
        node.overrides = {f"{role}.zone": self.zones[node.name] for role in ("bookie", "gateway")}
        node.overrides |= {"gateway.kafka.cert": node.tls / f"{node.name}.pem", "gateway.kafka.key": node.tls / f"{node.name}.key"}

    def bootstrap(self) -> None:
        """Starts all nodes as a new cluster, and creates the clients' user."""
        self.drill.step(f"start {len(self.metadata)} metadata nodes, {len(self.bookies)} bookies and {len(self.gateways)} gateways")
        self.launcher.bootstrap()
        self.wait_healthy()
        self.set_password()

    def restored(self, key: str, zones: Mapping[str, str] | None = None) -> "Cluster":
        """A new cluster from this one's bucket."""
        new = Cluster(self.drill, self.store, "restored", zones)
        new.password = self.password
        new.settings.update(self.settings)
        new.start(new.metadata, ready=False)
        new.runbook("restore", key=key)
        new.start(new.bookies + new.gateways)
        new.wait_healthy()
        return new

    def back_up_credentials(self) -> str:
        """Configures gateways to back up SCRAM credentials to the bucket. Returns the path of the encryption key."""
        key = self.directory / "credentials.key"
        key.write_text(secrets.token_hex(32))
        self.settings["gateway.objects.credentials-key-file"] = str(key)
        return str(key)

    def set_password(self) -> None:
        (self.directory / "password").write_text(self.password)
        self.esker("user", "set", USER, "--new-password-file", "password")

    def allow(self, operations: str, *resources: str) -> None:
        for resource in resources:
            self.esker("acl", "allow", f"User:{USER}", operations, resource)

    def start(self, nodes: Sequence[Node], ready: bool = True) -> None:
        """Waits until the nodes are ready, or only until they are live."""
        self.launcher.start(nodes, "/readyz" if ready else "/healthz")

    def kill(self, nodes: Sequence[Node]) -> None:
        self.launcher.stop(nodes)

    def stop(self, nodes: Sequence[Node]) -> None:
        self.launcher.stop(nodes, signal.SIGTERM)

    def lose_disks(self, nodes: Sequence[Node]) -> None:
        self.kill(nodes)
        for node in nodes:
            node.wipe()

    def login(self, user: str) -> list[str]:
        """The flags that run a command as this user. All users have the same password."""
        (self.directory / "password").write_text(self.password)
        return ["--user", user, "--password-file", "password"]

    def counter(self, name: str) -> float:
        """The sum over all gateways."""
        return sum(node.metric(f"{name}_total") for node in self.gateways)

    def environment(self) -> dict[str, str]:
        """Of the administrator's shell."""
        # A command that starts at a dead gateway waits for a timeout first.
        live_first = sorted(self.gateways, key=lambda node: node.process is None or node.process.poll() is not None)
        return {
            "ESKER_SERVER": ",".join(node.address("quic") for node in live_first),
            "ESKER_METADATA": ",".join(node.address("internal") for node in self.metadata),
            "ESKER_CA": str(self.ca),
            "DRILL_HOSTS": str(self.directory / "hosts"),
            **self.store.read_write,
        }

    def attempt(self, *args: str) -> subprocess.CompletedProcess[str]:
        return self.drill.execute([str(self.launcher.esker), *args], self.directory, self.environment())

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
            "bootstrap.servers": self.launcher.bootstrap_servers,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self.ca),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": self.password,
            "client.rack": self.drill.rack,
            "log_level": 0,
        }
