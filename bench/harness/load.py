"""Verified load: numbered records at a steady rate, each of which must arrive once and in order, without a client error.

`NativeLoad` uses the CLI. `KafkaLoad` is in a module of its own, because it requires librdkafka.
"""

import json
import subprocess
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from harness import audit
from harness.audit import Record
from harness.failure import PATIENCE, Failure, wait_for

TICK = 0.02


class Clients:
    """Threads that run until `stopping` is set. None is restarted: `check` raises what ended one."""

    def __init__(self) -> None:
        self.stopping, self.abandoned = threading.Event(), False
        self.threads: list[threading.Thread] = []
        self.crashes: list[Exception] = []
        # The errors that client libraries reported to the application.
        self.errors: list[str] = []

    def spawn(self, work: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            try:
                work()
            except Exception as error:
                self.crashes.append(error)

        self.threads.append(thread := threading.Thread(target=run, name=work.__name__, daemon=True))
        thread.start()
        return thread

    def check(self) -> None:
        if self.crashes:
            raise Failure("a client failed", repr(self.crashes[0])) from self.crashes[0]

    def wait(self, kind: str, remaining: Callable[[], object]) -> None:
        """Until nothing remains."""
        def probe() -> str:
            left = remaining()
            self.check()
            return f"waiting for {left}; last client errors: {self.errors[-2:]}" if left else ""

        wait_for(kind, probe, lambda state: not state, 0.1)

    def stop(self) -> None:
        """Lets the clients finish what is in flight."""
        self.stopping.set()
        self.wait("a client hangs", lambda: [thread.name for thread in self.threads if thread.is_alive()])

    def abandon(self) -> None:
        """Tells the clients to stop, without waiting for them."""
        self.abandoned = True
        self.stopping.set()


class Load(Clients, ABC):
    """`rate` is in records per second. After `stop`, `start` continues with new clients and the next number."""

    def __init__(self, topic: str, rate: float, has_consumer: bool) -> None:
        super().__init__()
        self.topic, self.rate, self.has_consumer = topic, rate, has_consumer
        # When each number was sent, and when the consumer first received it.
        self.sent: list[float] = []
        self.arrived: dict[int, float] = {}
        self.received: list[Record] = []
        self.enough = threading.Event()

    @abstractmethod
    def produce(self) -> None:
        """Runs a producer by calling `pace`, then flushes it."""

    @abstractmethod
    def consume(self) -> None:
        """Passes records to `receive` until `stopping` is set."""

    @property
    def count(self) -> int:
        return len(self.sent)

    def start(self) -> None:
        self.stopping.clear()
        self.producing = self.spawn(self.produce)
        if self.has_consumer:
            self.spawn(self.consume)

    def pace(self, send: Callable[[range], None]) -> None:
        """Calls `send` with the numbers that are due. After a stall it makes up for one second at most."""
        last, due = time.monotonic(), 0.0
        while not self.stopping.wait(TICK) and not self.enough.is_set():
            now, first = time.monotonic(), self.count
            last, due = now, due % 1 + min(now - last, 1) * self.rate
            self.sent += [now] * int(due)
            send(range(first, self.count))

    def receive(self, record: Record) -> None:
        self.received.append(record)
        self.arrived.setdefault(int(record.value), time.monotonic())

    def wait_for_reads(self) -> None:
        """Until the consumer has all records up to the next one that is sent."""
        self.catch_up(self.count + 1)

    def catch_up(self, count: int) -> None:
        self.wait("records do not reach the consumer", lambda: [number for number in range(count) if number not in self.arrived][:5])

    def slowest_delivery(self, since: float) -> float:
        """The longest time from producer to consumer, of the records that arrived after `since`."""
        return max(arrived - self.sent[number] for number, arrived in list(self.arrived.items()) if arrived >= since)

    def faults(self) -> dict[str, Sequence[object]]:
        consumed = audit.exactly_once(self.count, self.received) if self.has_consumer else {}
        return {"client errors": self.errors} | {f"{kind} at the consumer": found for kind, found in consumed.items()}

    def finish(self) -> str:
        """Stops the load, audits it, and returns a summary."""
        self.enough.set()
        try:
            self.wait("a client hangs", lambda: self.producing.is_alive() and "the producer")
            if self.has_consumer:
                self.catch_up(self.count)
            self.stop()
        finally:
            self.abandon()
        faults = [f"{len(found)} {kind} (first: {found[0]})" for kind, found in self.faults().items() if found]
        if faults or not self.count:
            raise Failure("the load failed its audit", "; ".join([f"{self.count} records in {self.topic}", *faults]))
        return f"{self.count} records, each once and in order, and no client error"


class NativeLoad(Load):
    """`esker produce` and `esker consume`. The environment has `esker` on its PATH, and the cluster's address."""

    def __init__(self, directory: Path, environment: Mapping[str, str], topic: str, rate: float) -> None:
        super().__init__(topic, rate, has_consumer=True)
        self.directory, self.environment, self.log = directory, environment, directory / f"{topic}.errors"

    def command(self, *arguments: str) -> subprocess.Popen[str]:
        with self.log.open("a") as log:
            return subprocess.Popen(["esker", *arguments], cwd=self.directory, env=self.environment, text=True,
                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)

    def produce(self) -> None:
        with self.command("produce", self.topic) as process:
            try:
                self.pace(lambda numbers: print("".join(f"{number}\n" for number in numbers), end="", file=process.stdin, flush=True))
            except BrokenPipeError:
                self.errors.append("`esker produce` closed its input")
            try:
                process.communicate(timeout=PATIENCE)
            finally:
                process.kill()
        if process.returncode:
            raise Failure("`esker produce` failed", self.log.read_text()[-1000:])

    def consume(self) -> None:
        with self.command("consume", self.topic, "--from=earliest", "--format=json") as process:
            def terminate() -> None:
                self.stopping.wait()
                process.terminate()

            self.spawn(terminate)
            for record in map(json.loads, process.stdout or ()):
                self.receive(Record(self.topic, record["partition"], record["offset"], "", record["value"]))
        if not self.stopping.is_set():
            raise Failure("`esker consume` exited", self.log.read_text()[-1000:])

    def faults(self) -> dict[str, Sequence[object]]:
        return super().faults() | {"errors of the CLI": [line for line in self.log.read_text().splitlines() if line.startswith("esker:")]}
