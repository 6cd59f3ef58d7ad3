"""The examples of esker-client beside librdkafka. Build them with `cargo build --release --examples`."""

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import clients

PARTITIONS = 6
ROUND = 600


def checks(ring: Any, _: Any) -> Iterator[tuple[str, Callable[[], None]]]:
    yield "the Rust transformation example copies each record once", lambda: transform(ring)
    if ring.cluster:
        yield "the Rust consumer shares a group with librdkafka through rebalances and a killed gateway", lambda: share_group(ring)


def example(ring: Any, name: str, *arguments: str) -> list[str]:
    path = Path(ring.esker).parent / "examples" / name
    # outside-consumer.sh builds this one outside the checkout.
    if name == "consume" and "ESKER_RUST_CONSUMER" in os.environ:
        path = Path(os.environ["ESKER_RUST_CONSUMER"])
    elif not path.exists():
        raise clients.Skip(f"{path} is not built")
    return [str(path), ring.server, ring.ca, *arguments]


def transform(ring: Any) -> None:
    command = example(ring, "transform", "rust-in", "rust-out")
    for topic in ("rust-in", "rust-out"):
        ring.run("topic", "create", topic, "--partitions", "3")
    for numbers in (range(2500), range(2500, 2600)):
        ring.run("produce", "rust-in", input="".join(f"r{n}\n" for n in numbers).encode())
        subprocess.run(command, check=True, timeout=4 * clients.PATIENCE)
    expected = sorted(f"R{n}" for n in range(2600))
    deadline = time.monotonic() + clients.PATIENCE
    # The last commit marker may still be in flight.
    while (found := sorted(ring.run("consume", "rust-out", "--from", "earliest", "--to-end").decode().split())) != expected:
        assert time.monotonic() < deadline, f"{len(found)} records, {len(set(found))} distinct, instead of {len(expected)}"


def share_group(ring: Any) -> None:
    from confluent_kafka import Consumer, Producer
    from confluent_kafka.admin import AdminClient

    topic = group = "rust-shared"
    command = example(ring, "consume", group, topic)
    ring.run("topic", "create", topic, "--partitions", str(PARTITIONS))
    servers = {"bootstrap.servers": ring.kafka_addresses(), "log_level": 0}
    producer, admin = Producer({**servers, "enable.idempotence": True}), AdminClient(servers)
    peer = Consumer({**servers, "group.id": group, "group.protocol": "consumer", "auto.offset.reset": "earliest"})
    peer.subscribe([topic])
    by_peer: set[int] = set()
    sent = 0

    with tempfile.NamedTemporaryFile("a") as output:

        def by_rust() -> set[int]:
            return {int(line.split()[2]) for line in Path(output.name).read_text().split("\n")[:-1]}

        def wait(what: str, reached: Callable[[], bool]) -> None:
            deadline = time.monotonic() + 3 * clients.PATIENCE
            while not reached():
                assert time.monotonic() < deadline, f"{what}: {len(by_rust())} and {len(by_peer)} of {sent} records consumed"
                by_peer.update(int(message.value() or b"") for message in peer.consume(ROUND, 0.1) if not message.error())

        def send() -> None:
            nonlocal sent
            for number in range(sent, sent + ROUND):
                producer.produce(topic, b"%d" % number, partition=number % PARTITIONS)
            assert producer.flush(3 * clients.PATIENCE) == 0
            sent += ROUND

        def settle(share: int) -> None:
            """Records arrive during the rebalance and after it. librdkafka ends with `share` partitions."""
            send()
            wait("rebalance", lambda: len(peer.assignment()) == share)
            send()
            wait("consume", lambda: by_rust() | by_peer == set(range(sent)))
            last = range(sent - ROUND, sent)
            assert len(by_peer.intersection(last)) == ROUND * share // PARTITIONS, "librdkafka consumed only its share"

        rust = subprocess.Popen(command, stdout=output)
        try:
            wait("join", lambda: bool(peer.assignment()))
            settle(PARTITIONS // 2)
            described = admin.describe_consumer_groups([group])[group].result(clients.PATIENCE)
            coordinator = ring.gateway_of(described.coordinator.id)
            ring.kill_gateway(coordinator)
            try:
                send()
                wait("failover", lambda: by_rust() | by_peer == set(range(sent)))
            finally:
                ring.restart_gateway(coordinator)
            rust.send_signal(signal.SIGINT)
            assert rust.wait(3 * clients.PATIENCE) == 0
            settle(PARTITIONS)
            rust = subprocess.Popen(command, stdout=output)
            settle(PARTITIONS // 2)
        finally:
            rust.kill()
            rust.wait()
            peer.close()
