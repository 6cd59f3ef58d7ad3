"""Producers that live on while their topic is deleted and made anew under its name."""

import contextlib
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

COUNT = 50


def remake(ring: Any, topic: str) -> None:
    ring.run("topic", "delete", topic)
    ring.run("topic", "create", topic)


def idle(ring: Any, client: Any) -> None:
    """The producer hears of it with the first record that it writes after that."""
    topic = f"anew-{client.name}"
    ring.run("topic", "create", topic)
    with contextlib.contextmanager(client.live)(topic) as write:
        for _ in range(3):
            write(COUNT)
            remake(ring, topic)
        write(COUNT)
        check(client, topic)


def busy(ring: Any, client: Any) -> None:
    """Records are on their way while the topic goes and comes."""
    topic = f"busy-{client.name}"
    ring.run("topic", "create", topic)
    with contextlib.contextmanager(client.live)(topic) as write:
        write(COUNT)
        with ThreadPoolExecutor() as pool:
            gone = pool.submit(remake, ring, topic)
            while not gone.done():
                write(COUNT)
            gone.result()
        remake(ring, topic)
        write(COUNT)
        check(client, topic)


def check(client: Any, topic: str) -> None:
    """Of the topic that is there now the producer has written all, in order, each once."""
    found = [(offset, int(value)) for offset, (_, _, value, _) in client.read(topic, 0, COUNT)]
    assert found == [(number, number) for number in range(COUNT)], f"{len(found)} records: {found[:5]}"


def checks(ring: Any, present: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    for client in (client for client in present if hasattr(client, "live")):
        yield f"a producer of {client.name} goes on when its topic was made anew", partial(idle, ring, client)
        yield f"a producer of {client.name} writes while its topic is made anew", partial(busy, ring, client)
