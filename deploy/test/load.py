"""A producer and a consumer that run while something happens to their cluster, and must not notice."""

import itertools
import subprocess
import threading
import time
from collections import Counter
from pathlib import Path

CATCH_UP_SECONDS = 30
BATCH = 100


class Load:
    """Writes numbered records to a topic, and reads them, until told to finish."""

    def __init__(self, folder: Path, environment: dict[str, str], topic: str, rate: int) -> None:
        self.received, self.errors = folder / f"{topic}.received", folder / f"{topic}.errors"
        self.rate, self.sent, self.enough = rate, 0, threading.Event()
        # Longest time from writing a record to reading it, in seconds, once the first one has been read.
        self.slowest = 0.0
        with self.received.open("w") as out, self.errors.open("w") as errors:
            read = ["esker", "consume", topic, "--from", "earliest"]
            self.consumer = subprocess.Popen(read, cwd=folder, env=environment, stdout=out, stderr=errors)
            write = ["esker", "produce", topic]
            self.producer = subprocess.Popen(write, cwd=folder, env=environment, stdin=subprocess.PIPE, stderr=errors, text=True)
        self.writer = threading.Thread(target=self.write, daemon=True)
        self.writer.start()

    def write(self) -> None:
        lines = self.producer.stdin
        assert lines is not None
        started, flushed = time.monotonic(), []
        seen: set[int] = set()
        oldest, partial, flowing = 0, "", 0.0
        with lines, self.received.open() as received:
            for number in itertools.count():
                if number % BATCH == 0:
                    lines.flush()
                    flushed.append(time.monotonic())
                    if self.enough.wait(max(0.0, started + number / self.rate - time.monotonic())):
                        return
                    *complete, partial = (partial + received.read()).split("\n")
                    seen.update(map(int, complete))
                    while oldest in seen:
                        oldest += 1
                    flowing = flowing or (time.monotonic() if seen else 0.0)
                    if flowing and oldest < number:
                        self.slowest = max(self.slowest, time.monotonic() - max(flowing, flushed[oldest // BATCH + 1]))
                lines.write(f"{number}\n")
                self.sent = number + 1

    def finish(self) -> str:
        """What came of it; fails if the clients noticed anything."""
        self.enough.set()
        self.writer.join()
        status = self.producer.wait(CATCH_UP_SECONDS)
        deadline = time.monotonic() + CATCH_UP_SECONDS
        while self.consumer.poll() is None and time.monotonic() < deadline:
            got = Counter(map(int, self.received.read_text().split()))
            if got.total() >= self.sent:
                break
            time.sleep(0.2)
        alive = self.consumer.poll() is None
        self.consumer.terminate()
        self.consumer.wait()
        got = Counter(map(int, self.received.read_text().split()))
        lost = self.sent - len(got)
        doubled = got.total() - len(got)
        errors = [line for line in self.errors.read_text().splitlines() if line.startswith("esker:")]
        told = f"{self.sent} records written and read meanwhile, {lost} lost, {doubled} duplicated, {len(errors)} client errors"
        told += f"; slowest delivery {self.slowest:.1f} s"
        assert status == 0 and alive and lost == doubled == len(errors) == 0 and self.sent, f"{told}; {errors}"
        return told
