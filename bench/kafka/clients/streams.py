"""Kafka Streams counts words, is killed in the middle and loses its disk; the broker starts anew. What Streams restores from its compacted
topic gives the right counts. `../run --only streams`; it takes some minutes."""

import collections
import json
import os
import random
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import connect

WORDS = [f"word{number}" for number in range(50)]
LINES = 3000


def checks(ring: Any, _: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    for guarantee in ("exactly_once_v2", "at_least_once"):
        yield f"Streams counts words {guarantee}, over a kill, a lost disk and a restart", partial(count, ring, guarantee)


def count(ring: Any, guarantee: str) -> None:
    path, source, target = connect.compiled(ring, "streams", "WordCount.java"), f"lines-{guarantee}", f"counts-{guarantee}"
    for topic in (source, target):
        ring.run("topic", "create", topic, "--partitions", "2")
    chance = random.Random(7)
    lines = [" ".join(chance.choices(WORDS, k=5)) for _ in range(LINES)]
    expected = collections.Counter(word for line in lines for word in line.split())
    state = tempfile.mkdtemp(prefix="esker-streams-")
    command = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={state}", "-cp", path,
               "WordCount", ring.bootstrap, source, target, guarantee, state]
    with open(os.path.join(state, "log"), "wb") as log:
        counter = subprocess.Popen(command, stdout=log, stderr=log)
        try:
            write(ring, source, lines[: LINES // 2])
            connect.wait(lambda: sum(counts(ring, target).values()) > LINES, "nothing was counted")
            counter.send_signal(signal.SIGKILL)
            counter.wait()
            shutil.rmtree(os.path.join(state, f"count-{target}"))
            write(ring, source, lines[LINES // 2 :])
            counter = subprocess.Popen(command, stdout=log, stderr=log)
            if not ring.cluster:
                time.sleep(8)
                ring.restart()
            connect.wait(lambda: all(counts(ring, target)[word] >= times for word, times in expected.items()), "not all was counted")
            # Whoever counts twice goes on above.
            time.sleep(3)
            found = counts(ring, target)
        finally:
            counter.kill()
            counter.wait()
    if guarantee == "exactly_once_v2":
        assert found == expected, {word: (found[word], expected[word]) for word in expected if found[word] != expected[word]}
    assert set(found) == set(expected)
    described = ring.run("topic", "describe", f"count-{target}-counts-changelog").decode()
    assert "cleanup.policy = compact" in described, described
    shutil.rmtree(state, ignore_errors=True)


def write(ring: Any, topic: str, lines: list[str]) -> None:
    for partition in range(2):
        ring.run("produce", topic, "--partition", str(partition), input="\n".join(lines[partition::2]).encode() + b"\n")


def counts(ring: Any, topic: str) -> collections.Counter[str]:
    """The last word on each."""
    records = map(json.loads, ring.run("consume", topic, "--from", "earliest", "--to-end", "--format", "json").splitlines())
    return collections.Counter({record["key"]: int(record["value"]) for record in records})
