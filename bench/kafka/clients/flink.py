"""Flink copies a topic exactly once through its Kafka sink, with each way that the sink has to name its transactions. It halts between
a checkpoint and the commit that belongs to it, and is killed in the middle; the broker starts anew. `../run --only flink`; it takes
some minutes."""

import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import clients
import connect

LINES = 10000
HALTED = 3  # the exit status of Copy.java, halted by itself


def checks(ring: Any, _: list[Any]) -> Iterator[tuple[str, Callable[[], None]]]:
    """Pairs of a name and what to do."""
    for naming in ("INCREMENTING", "POOLING"):
        yield f"Flink copies a topic exactly once, {naming} transactions, over kills and restarts", partial(copy, ring, naming)


def copy(ring: Any, naming: str) -> None:
    path, source, target = connect.compiled(ring, "flink", "Copy.java"), f"before-{naming}", f"after-{naming}"
    lines = [f"line {number}" for number in range(LINES)]
    for topic in (source, target):
        ring.run("topic", "create", topic, "--partitions", "2")
    for partition in range(2):
        ring.run("produce", source, "--partition", str(partition), input="\n".join(lines[partition::2]).encode() + b"\n")
    state = tempfile.mkdtemp(prefix="esker-flink-")
    command = ["java", "-Xmx1g", f"-Djava.io.tmpdir={state}", "-cp", path, "Copy", ring.bootstrap, source, target, naming, state]
    with open(os.path.join(state, "log"), "wb") as log:
        start = partial(subprocess.Popen, stdout=log, stderr=log)
        job = start(command)
        try:
            assert job.wait(4 * clients.PATIENCE) == HALTED, f"it did not halt: {log.name}"
            assert not connect.read(ring, target), "it was to halt before it commits"
            restart(ring)
            job = start([*command, newest(state)])
            reach(ring, target, LINES // 2)
            job.send_signal(signal.SIGKILL)
            job.wait()
            job = start([*command, newest(state)])
            reach(ring, target, LINES * 3 // 4)
            restart(ring)
            reach(ring, target, LINES)
            # Whoever writes twice goes on above.
            time.sleep(3)
        finally:
            job.kill()
            job.wait()
    found = connect.read(ring, target)
    assert sorted(found) == sorted(lines), f"{len(found)} records, {len(set(found))} different ones, of {LINES}: {log.name}"
    shutil.rmtree(state)


def restart(ring: Any) -> None:
    if not ring.cluster:
        ring.restart()


def newest(state: str) -> str:
    """The last checkpoint that is whole."""
    return max((folder for folder, _, files in os.walk(state) if "_metadata" in files), key=os.path.getmtime)


def reach(ring: Any, topic: str, count: int) -> None:
    connect.wait(lambda: len(connect.read(ring, topic)) >= count, f"{count} records were not copied")
