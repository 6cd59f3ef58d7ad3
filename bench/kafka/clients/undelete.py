"""Running consumers keep their position when the log start falls, and read the undeleted records after a reset."""

import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from clients import PATIENCE

# Takes a number of records and whether to seek to the beginning first. Returns offset:value pairs.
Poll = Callable[[int, bool], list[str]]


@contextmanager
def librdkafka(client: Any, topic: str) -> Iterator[Poll]:
    consumer = client.consumer(**{"group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])

    def poll(count: int, reset: bool) -> list[str]:
        if reset:
            consumer.seek(client.kafka.TopicPartition(topic, 0, client.kafka.OFFSET_BEGINNING))
        messages = []
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            messages += consumer.consume(count, 0.5)
            if len(messages) >= count:
                break
        return [str(message.error() or f"{message.offset()}:{message.value().decode()}") for message in messages]

    try:
        yield poll
    finally:
        consumer.close()


@contextmanager
def java(client: Any, topic: str) -> Iterator[Poll]:
    command = [*client.command, "follow", client.ring.bootstrap, topic]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def poll(count: int, reset: bool) -> list[str]:
            assert process.stdin and process.stdout
            print(f"{count} reset" if reset else count, file=process.stdin, flush=True)
            return process.stdout.readline().split()

        yield poll


CONSUMERS = {"librdkafka": librdkafka, "java": java}


def survives(ring: Any, client: Any) -> None:
    topic = f"undelete-{client.name}"

    def produce(offsets: range) -> None:
        ring.run("produce", topic, input=b"".join(b"%d\n" % offset for offset in offsets))

    def expect(offsets: range, reset: bool = False) -> None:
        found = poll(len(offsets), reset)
        assert found == [f"{offset}:{offset}" for offset in offsets], f"expected {offsets}, found {found}"

    ring.run("topic", "create", topic)
    produce(range(100))
    ring.run("topic", "delete-records", topic, "--partition", "0", "--before", "60")
    with CONSUMERS[client.name](client, topic) as poll:
        expect(range(60, 100))
        ring.run("topic", "undelete-records", topic)
        produce(range(100, 120))
        expect(range(100, 120))
        expect(range(120), reset=True)


def checks(ring: Any, present: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    for client in (client for client in present if client.name in CONSUMERS):
        yield f"a running consumer of {client.name} reads undeleted records after a reset", partial(survives, ring, client)
