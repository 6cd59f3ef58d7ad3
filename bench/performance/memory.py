"""The peak memory of a gateway with a limit of 2 GiB, under clients and servers that stall.

    bench/performance/run memory target/release/esker target/release/esker-bench

Prints the peak RSS of each scenario, and how long a healthy consumer then needs for 20 records. Fails above the limit.
The clients need about 10 GiB of memory.
"""

import argparse
import os
import re
import resource
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from harness.client import Client, build
from harness.launcher import Cluster, node_names
from kafka.protocol.consumer import FetchRequest
from kafka.protocol.producer import ProduceRequest
from kafka.record import MemoryRecordsBuilder

LIMIT_MIB, STREAMS, PARTITIONS, STALL_SECONDS = 2048, 2000, 50, 20
SETTINGS = {"gateway.memory-limit": f"{LIMIT_MIB}MiB", "gateway.read.replays-yield": False, "metadata.session-ttl": "20s"}
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}


def batch(size: int) -> bytes:
    builder = MemoryRecordsBuilder(2, 0, size + 1000)
    builder.append(int(time.time() * 1000), None, os.urandom(size))
    builder.close()
    return bytes(builder.buffer())


def produce(topic: str, partition: int, records: bytes) -> dict[str, Any]:
    return {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": topic, "partition_data": [{"index": partition, "records": records}]}]}


def encode(message: Any, fields: dict[str, Any]) -> bytes:
    request = build(message, fields)
    request.API_VERSION = 8
    request.with_header(client_id="memory")
    return bytes(request.encode(header=True, framed=True))


class Clients(ExitStack):
    """The clients of one scenario."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.cluster = cluster
        self.processes: list[subprocess.Popen[bytes]] = []

    def spawn(self, *command: str | Path) -> None:
        """Nothing reads its output."""
        process = subprocess.Popen(command, env=self.cluster.connection, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.callback(self.enter_context(process).kill)
        self.processes.append(process)

    def consume(self, topic: str, partitions: int, streams: int) -> None:
        """`streams` of each API, which request records and do not read them."""
        for _ in range(streams // partitions):
            self.spawn(self.cluster.esker, "consume", topic, "--from=earliest")
        for number in range(streams):
            connection = self.enter_context(socket.socket())
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.connect(self.cluster.brokers[0])
            for offset in range(6):
                wanted = [{"partition": number % partitions, "fetch_offset": offset, "partition_max_bytes": 1 << 20}]
                fields = {"replica_id": -1, "max_wait_ms": 20_000, "min_bytes": 1, "topics": [{"topic": topic, "partitions": wanted}]}
                connection.sendall(encode(FetchRequest, fields))

    def send(self, requests: list[bytes], times: int) -> None:
        """Sends each request on its own connection."""
        def send_all(request: bytes) -> None:
            with suppress(OSError), socket.create_connection(self.cluster.brokers[0], STALL_SECONDS) as connection:
                for _ in range(times):
                    connection.sendall(request)
                connection.recv(1)

        self.enter_context(ThreadPoolExecutor(len(requests))).map(send_all, requests)


def fill(cluster: Cluster, topic: str, partitions: int, records: bytes, count: int, *configs: str) -> None:
    configs += ("esker.write.quorum=1", "min.insync.replicas=1")
    cluster.require("topic", "create", topic, f"--partitions={partitions}", *(f"--config={config}" for config in configs))
    client = Client("Esker", cluster.brokers)
    for partition in list(range(partitions)) * count:
        stored = client.call(client.any_broker, ProduceRequest, 8, produce(topic, partition, records),
                             lambda response: response.responses[0].partition_responses[0])
        assert stored.error_code == 0, stored
    client.close()


def measure(cluster: Cluster, bench: Path, bucket: subprocess.Popen[str]) -> int:
    peaks, gateway = [], cluster.gateways[0]

    @contextmanager
    def scenario(name: str) -> Iterator[Clients]:
        # Resets the peak.
        Path(f"/proc/{gateway.pid}/clear_refs").write_text("5")
        with Clients(cluster) as clients:
            yield clients
            time.sleep(STALL_SECONDS)
            assert all(process.poll() is None for process in clients.processes), f"{name}: a client has exited"
            cluster.bookies[0].send(signal.SIGCONT)
            began = time.monotonic()
            cluster.require("consume", "local", "--from=earliest", "--max=20")
            peaks.append(int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{gateway.pid}/status").read_text())[0]) >> 10)
            print(f"{name}: peak {peaks[-1]} MiB; a healthy consumer took {time.monotonic() - began:.1f} s", flush=True)
            print("  " + re.findall("memory of .*", cluster.require("cluster", "status").out + "memory of: unknown")[0], flush=True)
        bucket.send_signal(signal.SIGCONT)
        cluster.check_health()

    small, large = batch(900_000), batch(49 << 20)
    fill(cluster, "cold", PARTITIONS, small, 8, "segment.bytes=3000000", "local.retention.ms=0")
    fill(cluster, "local", PARTITIONS, small, 8, "esker.offload=false")
    fill(cluster, "large", 4, large, 2, "esker.offload=false", f"max.message.bytes={50 << 20}")
    cluster.require("cluster", "flush")
    with scenario("stalled consumers of bookies") as clients:
        clients.consume("local", PARTITIONS, STREAMS)
    with scenario("stalled consumers of the bucket") as clients:
        clients.consume("cold", PARTITIONS, STREAMS)
    with scenario("hanging bucket") as clients:
        bucket.send_signal(signal.SIGSTOP)
        clients.consume("cold", PARTITIONS, STREAMS)
        clients.send([encode(ProduceRequest, produce("cold", n, small)) for n in range(PARTITIONS)], 8)
    with scenario("largest batches") as clients:
        clients.consume("large", 4, 40)
        clients.send([encode(ProduceRequest, produce("large", n, large)) for n in range(4)] * 10, 1)
    with scenario("stalled bookie") as clients:
        cluster.bookies[0].send(signal.SIGSTOP)
        clients.send([encode(ProduceRequest, produce("local", n, small)) for n in range(PARTITIONS)] * 8, 5)
        for _ in range(40):
            clients.spawn(bench, "produce", "--topic=local", "--producers=8", "--record-bytes=50000", "--records=1600")
    return max(peaks)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("bench", type=Path)
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with ExitStack() as stack:
        data = stack.enter_context(tempfile.TemporaryDirectory(prefix="esker-memory-"))
        bucket = stack.enter_context(subprocess.Popen([options.bench, "s3", "--first-byte-ms=30"], stdout=subprocess.PIPE, text=True))
        stack.callback(bucket.kill)
        assert bucket.stdout
        cluster = Cluster(options.esker, Path(data), node_names(bookies=1, gateways=1), SETTINGS, environment=CREDENTIALS)
        cluster.bucket_url = bucket.stdout.readline().strip()
        stack.enter_context(cluster).bootstrap()
        if measure(cluster, options.bench, bucket) > LIMIT_MIB:
            sys.exit(f"the gateway exceeded {LIMIT_MIB} MiB")


if __name__ == "__main__":
    main()
