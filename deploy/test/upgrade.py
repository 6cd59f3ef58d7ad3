"""`helm upgrade` under load, while every pod gets a new IP address and CoreDNS keeps answering with the old one."""

import contextlib
import ctypes
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from checkout import say
from harness.load import NativeLoad
from hosts import until
from kubelet import Pod
from release import Release

DNS_SECONDS = 30
PAUSE_SECONDS_MAX = 3
PARTITIONS = 8
NATIVE_RATE, KAFKA_RATE = 500, 200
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


def enter_client_pod() -> None:
    """Moves this thread, and the threads that it starts, into the network namespace of the client pod."""
    with open("/run/netns/client") as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
            raise OSError(ctypes.get_errno(), "cannot enter the client pod's network namespace")


def under_load(release: Release) -> None:
    """The two image tags hold the same binary."""
    # librdkafka is available only after `chart.inside`.
    from harness.kafka_load import KafkaLoad

    release.run(f"for topic in native kafka; do esker topic create $topic --partitions {PARTITIONS}; done")
    native = NativeLoad(release.folder, release.client_environment(), "native", NATIVE_RATE)
    config = {"bootstrap.servers": "esker:9092", "security.protocol": "SASL_SSL", "ssl.ca.location": str(release.folder / "tls/ca.pem"),
              "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "ann", "sasl.password": "secret", "log_level": 0}
    kafka = KafkaLoad(config, "kafka", PARTITIONS, KAFKA_RATE, group={"group.id": "kafka"})
    client_pod = ThreadPoolExecutor(1, initializer=enter_client_pod)
    for load in (native, kafka):
        client_pod.submit(load.start).result()
        load.wait_for_reads()
    # The first records also waited for the clients to start.
    kafka.wait_for_reads()
    began = time.monotonic()
    stale, before = StaleNames(release), {pod.name: pod.address for pod in release.kubelet.live() if pod.role in ROLES}
    release.kubelet.on_delete = stale.on_delete
    release.kubelet.deleted.clear()
    release.apply(f"--set=image.tag=next@sha256:{'0' * 64}")
    release.wait()
    release.run("for role in metadata bookie gateway; do kubectl wait --for=jsonpath={.status.availableReplicas}="
                "$(kubectl get sts esker-$role -o jsonpath={.spec.replicas}) sts/esker-$role --timeout=5m; done")
    until("all names resolve to the new addresses", lambda: len(stale.seconds) == len(before))
    release.kubelet.on_delete = lambda pod: None

    after = {pod.address for pod in release.kubelet.live()}
    assert not after & set(before.values()), "a pod kept its IP address"
    for role in ROLES:
        order = [pod.name for pod in release.kubelet.deleted if pod.role == role]
        assert order == sorted(name for name in before if role in name), order
    assert [pod.role for pod in release.kubelet.pods.values()].count("init") == 2, "the new version's init job did not run"
    times = ", ".join(f"{name.removeprefix('esker-')} {seconds:.0f} s" for name, seconds in sorted(stale.seconds.items()))
    say(f"upgraded: {len(before)} pods have new IP addresses; stale DNS: {times}")
    for load in (native, kafka):
        say(f"{load.topic} API: {client_pod.submit(load.finish).result()}; slowest delivery {load.slowest_delivery(began):.1f} s")
    assert min(stale.seconds.values()) >= DNS_SECONDS, "DNS was not stale for as long as the drill requires"
    slowest_ack = max(ack.acked - ack.sent for ack in kafka.acks if ack.acked >= began)
    pause = max(slowest_ack, kafka.slowest_delivery(began), native.slowest_delivery(began))
    assert pause <= PAUSE_SECONDS_MAX, f"a record was delayed by {pause:.1f} s, above the limit of {PAUSE_SECONDS_MAX} s"
