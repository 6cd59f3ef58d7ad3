"""The native API (QUIC) beside the Kafka API (TCP) over a link with an MTU of 1,500 bytes, a delay and packet loss.

    sudo bench/performance/run wan target/release/esker target/release/esker-bench

Requires root and curl. Broker and clients run in two new network namespaces. This script carries packets between two TUN devices,
so both protocols see the same link; the first row shows what the link itself can carry. Each client uses one connection."""

import argparse
import collections
import contextlib
import fcntl
import json
import os
import random
import select
import signal
import statistics
import struct
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from harness.launcher import STANDALONE, Cluster

TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001
SUBNET, BROKER, CLIENT = "10.77.0.0/24", "10.77.0.1", "10.77.0.2"
# Round trip in milliseconds, and the share of packets that is lost in each direction.
LINKS = [(0, 0.0), (2, 0.0), (2, 0.001), (40, 0.0), (40, 0.001)]
# The queue of a router: further packets are dropped.
PACKETS_MAX = 10_000


class Link:
    def __init__(self, namespaces: dict[str, str], congestion: str | None) -> None:
        self.delay, self.loss, self.ends = 0.0, 0.0, []
        for address, namespace in namespaces.items():
            end = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
            fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH", namespace.encode(), IFF_TUN_NO_PI))
            subprocess.run(["ip", "link", "set", namespace, "netns", namespace], check=True)
            script = f"link set lo up\naddr add {address}/24 dev {namespace}\nlink set {namespace} mtu 1500 txqueuelen 2000 up\n"
            if congestion:
                script += f"route replace {SUBNET} dev {namespace} congctl {congestion}\n"
            subprocess.run(["ip", "-n", namespace, "-batch", "-"], input=script, text=True, check=True)
            self.ends.append(end)
        threading.Thread(target=self.run, daemon=True).start()

    def run(self) -> None:
        # The devices are deleted with their namespaces.
        with contextlib.suppress(OSError):
            self.carry()

    def carry(self) -> None:
        dice, other = random.Random(1), dict(zip(self.ends, reversed(self.ends), strict=True))
        queue: collections.deque[tuple[float, int, bytes]] = collections.deque()
        while True:
            for end in select.select(self.ends, [], [], max(0, queue[0][0] - time.monotonic()) if queue else None)[0]:
                due = time.monotonic() + self.delay
                try:
                    for _ in range(64):
                        packet = os.read(end, 2048)
                        if dice.random() >= self.loss and len(queue) < PACKETS_MAX:
                            queue.append((due, other[end], packet))
                except BlockingIOError:
                    pass
            now = time.monotonic()
            while queue and queue[0][0] <= now:
                os.write(*queue.popleft()[1:])


def measure(options: argparse.Namespace, inside: list[str], ca: str, megabytes: int) -> dict[str, float]:
    """MB/s by wall time, with the time to connect."""
    records = str(megabytes * 1000)
    native = ["--server", f"{BROKER}:4433", "--ca", ca, "--connections", "1", "--mtu-max", "1452", "--topic", f"t{time.time_ns()}"]
    kafka = ["env", f"LD_LIBRARY_PATH={options.library}/src", f"{options.library}/examples/rdkafka_performance", "-b", BROKER,
             "-t", f"k{time.time_ns()}", "-c", records]
    create = [options.esker, "topic", "create", kafka[-3], "--partitions", "4", *native[:4]]
    subprocess.run([*inside, *create], check=True, stdout=subprocess.DEVNULL)
    commands = {
        "QUIC produce": [options.bench, "produce", *native, "--records", records, "--record-bytes", "1000", "--producers", "1"],
        "TCP produce": [*kafka, "-P", "-a", "-1", "-s", "1000", "-X", "sticky.partitioning.linger.ms=0"],
        "QUIC consume": [options.bench, "consume", *native, "--secs", "600"],
        "TCP consume": [*kafka, "-C", "-o", "0", "-X", "fetch.queue.backoff.ms=10", *(f"-p{index}" for index in range(4))],
    }
    rates = {}
    for name, command in commands.items():
        began = time.monotonic()
        subprocess.run([*inside, *command], check=True, capture_output=True, timeout=600)
        rates[name] = megabytes / (time.monotonic() - began)
    return rates


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in "esker", "bench", "--library":
        parser.add_argument(name, type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=3, help="default 3")
    parser.add_argument("--tcp-congestion", metavar="ALGORITHM", help="such as cubic, which QUIC uses (default: the kernel's)")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the broker")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    namespaces = {BROKER: f"wanb{os.getpid()}", CLIENT: f"wanc{os.getpid()}"}
    try:
        for namespace in namespaces.values():
            subprocess.run(["ip", "netns", "add", namespace], check=True)
        link = Link(namespaces, options.tcp_congestion)
        with (tempfile.TemporaryDirectory(prefix="esker-wan-") as data,
              Cluster(options.esker, Path(data), STANDALONE, options=[f"--set={setting}" for setting in options.set],
                      wrapper=["ip", "netns", "exec", namespaces[BROKER]]) as broker):
            broker.bucket_url = ""
            broker.nodes[0].addresses |= {"quic": (BROKER, 4433), "kafka": (BROKER, 9092), "http": ("127.0.0.1", 8080)}
            # The launcher cannot reach the broker's namespace to wait for it.
            broker.spawn(broker.nodes)
            ready = ["curl", "--fail", "--silent", "--noproxy", "*", "--retry", "30", "--retry-delay", "1", "--retry-all-errors"]
            subprocess.run([*broker.wrapper, *ready, "http://127.0.0.1:8080/readyz"], check=True, capture_output=True)
            inside = ["ip", "netns", "exec", namespaces[CLIENT]]
            for round_trip, link.loss in LINKS:
                link.delay = round_trip / 2000
                megabytes = 5 if round_trip > 2 and link.loss else 60
                rounds = [measure(options, inside, str(broker.ca), megabytes) for _ in range(options.rounds)]
                rates = {name: round(statistics.median(each[name] for each in rounds), 1) for name in rounds[0]}
                print(json.dumps({"round trip, ms": round_trip, "loss": link.loss} | rates), flush=True)
    finally:
        for namespace in namespaces.values():
            subprocess.run(["ip", "netns", "delete", namespace], check=False)


if __name__ == "__main__":
    main()
