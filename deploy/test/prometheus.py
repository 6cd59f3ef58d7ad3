"""Debian's Prometheus on loopback, with the rules and the scrape configuration of this project, and what it says."""

import json
import os
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from checkout import ROOT
from harness.addresses import free_address, joined
from harness.failure import PATIENCE

ALERTS = ROOT / "deploy/alerts"
Series = list[dict[str, Any]]


def programs(cache: Path) -> Path:
    """The folder with `prometheus` and `promtool`: the machine's own, or unpacked from Debian's package into `cache`, so that no
    service starts. Fails with `LookupError` where there are neither."""
    found = shutil.which("prometheus"), shutil.which("promtool")
    if found[0] and found[1]:
        return Path(found[0]).parent
    unpacked = cache / "prometheus/usr/bin"
    if not (unpacked / "promtool").exists():
        if shutil.which("apt-get") is None:
            raise LookupError("prometheus is not installed, and there is no apt-get to fetch it")
        if os.geteuid() == 0:
            subprocess.run(["apt-get", "update", "-qq"], capture_output=True)
        cache.mkdir(parents=True, exist_ok=True)
        subprocess.run(["apt-get", "download", "-qq", "prometheus"], cwd=cache, capture_output=True)
        for package in cache.glob("prometheus_*.deb"):
            subprocess.run(["dpkg-deb", "-x", package, cache / "prometheus"], check=True)
            package.unlink()
    if not (unpacked / "promtool").exists():
        raise LookupError("apt-get can't fetch the package prometheus")
    return unpacked


def listed(nodes: dict[str, str]) -> str:
    """nodes.yml with the addresses that its examples stand for; those that stand for none are left out."""
    lines = []
    for line in (ALERTS / "nodes.yml").read_text().splitlines():
        head, targets, examples = line.partition("targets: ")
        known = [nodes[example] for example in json.loads(examples) if example in nodes] if targets else []
        lines.append(head + targets + (json.dumps(known) if targets else examples))
    return "\n".join(lines) + "\n"


class Prometheus:
    """`pace`: seconds between two looks, where not those of the scrape configuration."""

    def __init__(self, folder: Path, at: Path, nodes: dict[str, str], pace: int | None) -> None:
        shutil.copytree(ALERTS, folder)
        (folder / "nodes.yml").write_text(listed(nodes))
        if pace:
            settings, changed = re.subn(r"_interval: \d+s", f"_interval: {pace}s", (folder / "prometheus.yml").read_text())
            assert changed == 2, "prometheus.yml has no pace for scrapes and rules"
            (folder / "prometheus.yml").write_text(settings)
        self.folder, self.address, self.log = folder, joined(free_address()), folder / "log"
        command: list[str | Path] = [at / "prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([*command, f"--web.listen-address={self.address}"], stdout=log, stderr=log)
        deadline = time.monotonic() + PATIENCE
        while not self.ready():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"Prometheus does not start: {self.log.read_text()[-2000:]}")
            time.sleep(0.1)

    def ready(self) -> bool:
        try:
            with urllib.request.urlopen(f"http://{self.address}/-/ready", timeout=1):
                return True
        except OSError:
            return False

    def ask(self, what: str, **words: str) -> Any:
        """An answer's data; a query that is refused raises `ValueError` with Prometheus' own words."""
        try:
            with urllib.request.urlopen(f"http://{self.address}/api/v1/{what}?{urllib.parse.urlencode(words)}", timeout=PATIENCE) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as refused:
            raise ValueError(json.load(refused)["error"]) from None

    def now(self, query: str) -> Series:
        return list(self.ask("query", query=query)["result"])

    def lately(self, query: str, seconds: int, step: int) -> Series:
        """As a graph asks."""
        now = time.time()
        return list(self.ask("query_range", query=query, start=str(now - seconds), end=str(now), step=str(step))["result"])

    def firing(self) -> dict[str, dict[str, Any]]:
        """Alerts by the code of their condition, or by their name and node."""
        alerts = [alert for alert in self.ask("alerts")["alerts"] if alert["state"] == "firing"]
        return {name(alert["labels"]): alert for alert in alerts}

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()


def name(labels: dict[str, str]) -> str:
    return labels.get("code") or " ".join(filter(None, (labels["alertname"], labels.get("instance"))))
