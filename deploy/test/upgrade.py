"""`helm upgrade` under load, while every pod gets a new IP address and CoreDNS keeps answering with the old one."""

import contextlib
import json
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable

import pods
from hosts import until
from kubelet import Pod
from load import Load
from release import AS_CLIENT, Release

DNS_SECONDS = 30
PAUSE_SECONDS_MAX = 3
PARTITIONS = 8
RATE = 500
ROLES = ("metadata", "bookie", "gateway")


class StaleNames:
    """A cached answer is stale for anything up to DNS_SECONDS. This forces the worst case for every pod, and measures the result."""

    def __init__(self, release: Release) -> None:
        self.release, self.lock = release, threading.Lock()
        self.pinned: dict[str, str] = {}
        self.seconds: dict[str, float] = {}

    def on_delete(self, pod: Pod) -> None:
        if pod.role in ROLES:
            threading.Thread(target=self.keep_stale, args=(pod,), daemon=True).start()

    def keep_stale(self, old: Pod) -> None:
        name, address = f"{old.name}.esker-{old.role}.default.svc.cluster.local.", old.address
        self.pin(name, address)
        live = self.release.kubelet.live
        until(f"{old.name} is replaced", lambda: any(pod.name == old.name and pod.address not in ("", old.address) for pod in live()))
        replaced = time.monotonic()
        threading.Timer(DNS_SECONDS, self.pin, (name, "")).start()
        while address == old.address:
            time.sleep(0.5)
            with contextlib.suppress(socket.gaierror):
                address = socket.gethostbyname(name)
        self.seconds[old.name] = time.monotonic() - replaced

    def pin(self, name: str, address: str) -> None:
        with self.lock:
            self.pinned[name] = address
            file = self.release.api.pinned
            file.with_suffix(".new").write_text("".join(f"{address} {name}\n" for name, address in self.pinned.items() if address))
            file.with_suffix(".new").rename(file)


def under_load(release: Release, say: Callable[[str], None]) -> None:
    """The two image tags hold the same binary."""
    release.run(f"for topic in native kafka; do esker topic create $topic --partitions {PARTITIONS}; done")
    native = Load(release.folder, release.client_environment(), "native", RATE)
    with (release.folder / "librdkafka.log").open("w") as log:
        command = [*AS_CLIENT, sys.executable, "-B", str(pods.HERE / "kafka_load.py"), "kafka", str(PARTITIONS)]
        kafka = subprocess.Popen(command, cwd=release.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
    assert kafka.stdout is not None and kafka.stdout.readline() == "running\n", (release.folder / "librdkafka.log").read_text()
    stale, before = StaleNames(release), {pod.name: pod.address for pod in release.kubelet.live() if pod.role in ROLES}
    release.kubelet.on_delete = stale.on_delete
    release.kubelet.deleted.clear()
    release.apply(f"--set=image.tag=next@sha256:{'0' * 64}")
    release.wait()
    release.run("for role in metadata bookie gateway; do kubectl wait --for=jsonpath={.status.availableReplicas}="
                "$(kubectl get sts esker-$role -o jsonpath={.spec.replicas}) sts/esker-$role --timeout=5m; done")
    until("all names resolve to the new addresses", lambda: len(stale.seconds) == len(before))
    release.kubelet.on_delete = lambda pod: None
    seen = json.loads(kafka.communicate()[0])

    after = {pod.address for pod in release.kubelet.live()}
    assert not after & set(before.values()), "a pod kept its IP address"
    for role in ROLES:
        order = [pod.name for pod in release.kubelet.deleted if pod.role == role]
        assert order == sorted(name for name in before if role in name), order
    assert [pod.role for pod in release.kubelet.pods.values()].count("init") == 2, "the new version's init job did not run"
    times = ", ".join(f"{name.removeprefix('esker-')} {seconds:.0f} s" for name, seconds in sorted(stale.seconds.items()))
    say(f"upgraded: {len(before)} pods have new IP addresses; stale DNS: {times}")
    say(f"librdkafka: {seen['sent']} records, {seen['lost']} lost, {seen['duplicated']} duplicated, {len(seen['errors'])} client errors; "
        f"slowest ack {seen['ack']:.1f} s, slowest delivery {seen['read']:.1f} s")
    say(f"native client: {native.finish()}")
    assert min(stale.seconds.values()) >= DNS_SECONDS, "DNS was not stale for as long as the drill requires"
    assert seen["sent"] and not (seen["lost"] or seen["duplicated"] or seen["errors"]), seen["errors"][:10]
    pause = max(seen["ack"], seen["read"], native.slowest)
    assert pause <= PAUSE_SECONDS_MAX, f"a record was delayed by {pause:.1f} s, above the limit of {PAUSE_SECONDS_MAX} s"
