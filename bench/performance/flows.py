"""Two builds where latency and the rate of each flow limit them, not the processors: a stand-in for a large machine.

    bench/performance/run flows target/release/esker OLD_ESKER [produce repair bucket]

`produce`: each connection to the bookie carries 5 MB/s, and the gateway has the defaults of 16 cores.
`repair`: a bookie is drained over links with 2 ms of delay, without a rate limit.
`bucket`: one segment of 500 MB is offloaded and replayed, at 30 ms to the first byte and 10 MB/s a request."""

import argparse
import json
import os
import queue
import signal
import socket
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

from harness.addresses import Address, free_address, joined
from harness.failure import PATIENCE, wait_for
from harness.launcher import Cluster, node_names

ONE_REPLICA = ["--config=esker.write.quorum=1", "--config=min.insync.replicas=1"]


def in_background(work: Callable[..., None], *arguments: object) -> None:
    def run() -> None:
        with suppress(OSError):
            work(*arguments)

    threading.Thread(target=run, daemon=True).start()


def carry(source: socket.socket, target: socket.socket, delay: float, rate: float) -> None:
    """One direction of a connection. The queue is the link's buffer."""
    def send() -> None:
        free = 0.0
        while (chunk := chunks.get())[1]:
            free = max(free, chunk[0]) + len(chunk[1]) / rate
            time.sleep(max(0, free - time.monotonic()))
            target.sendall(chunk[1])
        target.shutdown(socket.SHUT_RDWR)

    chunks: queue.Queue[tuple[float, bytes]] = queue.Queue(16)
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    in_background(send)
    with suppress(OSError):
        while data := source.recv(int(min(rate / 200, 1 << 20))):
            chunks.put((time.monotonic() + delay, data))
    chunks.put((0, b""))


def proxy(listener: socket.socket, target: Address, delay: float, rate: float) -> None:
    while True:
        near = listener.accept()[0]
        with suppress(OSError):
            far = socket.create_connection(target)
            in_background(carry, near, far, delay, rate)
            in_background(carry, far, near, delay, rate)


class Run(ExitStack):
    """One scenario on one build. Results are in MB/s."""

    def __init__(self, options: argparse.Namespace, esker: str) -> None:
        super().__init__()
        self.options, self.esker = options, esker

    def cluster(self, bookies: int, link: tuple[float, float] | None = None) -> Cluster:
        directory = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="esker-flows-")))
        cluster = Cluster(self.esker, directory, node_names(bookies=bookies, gateways=1),
                          environment={"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"})
        cluster.bucket_url = ""
        for bookie in cluster.bookies:
            if link:
                listener = self.enter_context(socket.create_server(free_address()))
                listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 18)
                bookie.overrides["bookie.advertised"] = joined(listener.getsockname())
                in_background(proxy, listener, bookie.addresses["internal"], *link)
        return self.enter_context(cluster)

    def client(self, cluster: Cluster, records: int, *arguments: str) -> float:
        began, library = time.monotonic(), self.options.library
        command = [f"{library}/examples/rdkafka_performance", "-b", cluster.bootstrap_servers, "-tt", f"-c{records}", *arguments]
        subprocess.run(command, env={"LD_LIBRARY_PATH": f"{library}/src"}, check=True, capture_output=True, timeout=PATIENCE)
        return records / 1e3 / (time.monotonic() - began)

    def fill(self, cluster: Cluster, records: int) -> None:
        """With records of 1 KB that do not compress. The restart closes the segments."""
        command = [f"{self.options.esker}-bench", "produce", "--topic=t", f"--records={records}", "--record-bytes=1000"]
        subprocess.run(command, env=cluster.connection, check=True, capture_output=True, timeout=PATIENCE)
        cluster.restart(cluster.gateways)

    def produce(self) -> dict[str, float]:
        cluster = self.cluster(1, (0, 5e6))
        cluster.gateways[0].environment = {"TOKIO_WORKER_THREADS": "16"}
        cluster.bootstrap()
        cluster.require("topic", "create", "t", "--partitions=48", *ONE_REPLICA)
        return {"produce": self.client(cluster, 30_000, "-P", "-a-1", "-s1000", "-Xsticky.partitioning.linger.ms=0",
                                       "-Xlinger.ms=5", "-Xqueue.buffering.max.kbytes=2048")}

    def repair(self) -> dict[str, float]:
        cluster = self.cluster(2, (0.001, 1e12))
        cluster.settings |= {"bookie.upkeep.gc-bytes-per-second": "100GiB", "bookie.upkeep.repair-interval": "10ms"}
        cluster.bootstrap()
        cluster.require("bookie", "drain", "bookie-2")
        cluster.require("topic", "create", "t", "--partitions=16", *ONE_REPLICA)
        self.client(cluster, 200_000, "-P", "-a-1", "-s1000", "-Xbatch.size=65536", "-Xsticky.partitioning.linger.ms=0")
        cluster.require("bookie", "drain", "bookie-2", "--undo")
        cluster.restart(cluster.gateways)
        began = time.monotonic()
        cluster.require("bookie", "drain", "bookie-1")
        wait_for("the drain does not finish", lambda: cluster.bookies[1].log.read_text().count("re-replicated"), lambda n: n >= 16, 0.02)
        return {"repair": 200 / (time.monotonic() - began)}

    def bucket(self) -> dict[str, float]:
        command = [f"{self.options.esker}-bench", "s3", "--first-byte-ms=30", "--request-mbps=10"]
        bucket = self.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        self.callback(bucket.kill)
        assert bucket.stdout
        cluster = self.cluster(1)
        cluster.bucket_url = bucket.stdout.readline().strip()
        cluster.bootstrap()

        def first_tier() -> str:
            return str(cluster.require("segment", "list", "t", "--json").documents()[0]["tier"])

        cluster.require("topic", "create", "t", "--partitions=1", "--config=local.retention.ms=0", "--config=esker.offload=false",
                        *ONE_REPLICA)
        # The newest closed segment stays on the bookie, so a tiny one follows.
        for records in 500_000, 4:
            self.fill(cluster, records)
        began = time.monotonic()
        cluster.require("topic", "alter", "t", "--config=esker.offload=true")
        wait_for("the segment stays on the bookie", first_tier, lambda tier: tier == "object", 0.2)
        offload = 500 / (time.monotonic() - began)
        return {"offload": offload, "replay": self.client(cluster, 500_000, "-C", "-p0", "-o0", "-Xfetch.queue.backoff.ms=10")}


SCENARIOS = {scenario.__name__: scenario for scenario in (Run.produce, Run.repair, Run.bucket)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker", type=os.path.abspath, help="esker-bench must be in the same directory")
    parser.add_argument("old", type=os.path.abspath)
    parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS), help="default: all")
    parser.add_argument("--library", required=True, help="librdkafka's directory")
    parser.add_argument("--rounds", type=int, default=5, help="default 5")
    options = parser.parse_args()
    if unknown := set(options.scenarios) - set(SCENARIOS):
        parser.error(f"unknown scenario {unknown.pop()}; choose from {', '.join(SCENARIOS)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    def measure(name: str, esker: str) -> dict[str, float]:
        with Run(options, esker) as run:
            return SCENARIOS[name](run)

    for name in options.scenarios:
        pairs = [(measure(name, options.esker), measure(name, options.old)) for _ in range(options.rounds)]
        for key in pairs[0][0]:
            ratio = statistics.median(new[key] / old[key] for new, old in pairs)
            print(json.dumps({key: round(ratio, 2), "MB/s": [(round(new[key], 1), round(old[key], 1)) for new, old in pairs]}), flush=True)


if __name__ == "__main__":
    main()
