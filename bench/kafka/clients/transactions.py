"""Consume, transform, produce in transactions, over a restart of the broker: each record counts once, for readers of either door."""

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import aged
import clients
import console

COUNT = 600
HERE = os.path.dirname(os.path.abspath(__file__))


def checks(ring: Any, present: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    names = {client.name for client in present}
    libraries = f"{ring.node_folder}/java/libs/*:{ring.node_folder}/java"
    copiers = {
        "librdkafka": [sys.executable, os.path.join(HERE, "transfer.py")],
        "java": ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", libraries, "Transfer"],
    }
    for name, command in copiers.items():
        if name in names:
            yield f"{name} copies a topic in transactions, over a restart", partial(copy, ring, name, command)
    if names & set(copiers):
        yield "kafka-transactions lists and describes them", partial(tools, ring)


def copy(ring: Any, name: str, command: list[str]) -> None:
    source, target = f"paid-{name}", f"booked-{name}"
    for topic in (source, target):
        ring.run("topic", "create", topic, "--partitions", "2")
    for partition in range(2):
        numbers = "".join(f"{number}\n" for number in range(partition, COUNT, 2))
        ring.run("produce", source, "--partition", str(partition), input=numbers.encode())
    aged.age(ring, source)
    copier = subprocess.Popen([*command, ring.bootstrap, source, target], stderr=subprocess.PIPE)
    try:
        until = time.monotonic() + clients.PATIENCE
        while not ring.cluster and len(read(ring, target)) < COUNT // 10:
            assert time.monotonic() < until, "nothing was copied"
        if not ring.cluster:
            ring.restart()
        _, said = copier.communicate(timeout=6 * clients.PATIENCE)
        assert copier.returncode == 0, said[-1000:]
    finally:
        copier.kill()
    aged.age(ring, target)
    found = aged.from_bucket(ring, partial(read, ring, target))
    for partition in range(2):
        values = [value for at, value in found if at == partition]
        assert values == [str(number) for number in range(partition, COUNT, 2)], f"partition {partition}: {values}"


def read(ring: Any, topic: str) -> list[tuple[int, str]]:
    lines = ring.run("consume", topic, "--from", "earliest", "--to-end", "--format", "json").splitlines()
    return [(record["partition"], record["value"]) for record in map(json.loads, lines) if record["value"] != aged.FILLER]


def tools(ring: Any) -> None:
    if not shutil.which("java"):
        raise clients.Skip("java is not installed")
    listed = console.tool(ring, "TransactionsCommand", "list").splitlines()
    names = [line.split()[0] for line in listed[1:]]
    assert names, f"the copiers' transactions are not listed: {listed}"
    described = console.tool(ring, "TransactionsCommand", "describe", "--transactional-id", names[0])
    assert "CompleteCommit" in described or "Empty" in described, described
