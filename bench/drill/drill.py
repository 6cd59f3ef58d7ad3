"""What every drill has: a directory, loopback addresses of its own, child processes, and results."""

import contextlib
import os
import random
import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Seconds to wait for a step that has no bar of its own.
TIMEOUT = 90.0
RESERVATION_PORT = 14000
# Linux shares the CPU between sessions, so each server gets its own, as a service would. It still ends if the drill is killed.
AS_SERVICE = ["setsid", "setpriv", "--pdeathsig", "KILL"]


class Failed(Exception):
    """A step failed, so the drill cannot continue."""


class Skipped(Exception):
    """A prerequisite is not installed."""


class Drill:
    def __init__(self, name: str, esker: Path, seed: int, bench: Path, old_esker: Path | None) -> None:
        self.name, self.random, self.bench, self.old_esker = name, random.Random(seed), bench, old_esker
        self.cleanup = contextlib.ExitStack()
        self.directory = Path(tempfile.mkdtemp(prefix=f"esker-drill-{name}-"))
        self.started = time.monotonic()
        # Whether clients use a load balancer, and their `client.rack`.
        self.shared, self.rack = False, ""
        self.results: list[tuple[str, str, str, bool]] = []
        self.tolerated: Counter[str] = Counter()
        programs = self.directory / "bin"
        programs.mkdir()
        self.esker = programs / "esker"
        # A rebuild during the drill must not change the binary that restarted nodes run.
        try:
            os.link(esker, self.esker)
        except OSError:
            shutil.copy(esker, self.esker)
        # The caller's ESKER_*, AWS_* and proxy variables could point commands at another cluster or bucket.
        self.environment = {"PATH": f"{programs}:{os.environ['PATH']}", "HOME": str(self.directory), "AWS_EC2_METADATA_DISABLED": "true"}

    def subnet(self) -> str:
        """Reserves a /24 of 127.0.0.0/8 until the drill ends, and returns its first three octets."""
        for _ in range(100):
            prefix = f"127.{random.randint(64, 250)}.{random.randint(1, 250)}"
            reservation = self.cleanup.enter_context(socket.socket())
            with contextlib.suppress(OSError):
                reservation.bind((f"{prefix}.1", RESERVATION_PORT))
                return prefix
        raise Failed(f"cannot bind port {RESERVATION_PORT} on any loopback address")

    def spawn(self, command: Sequence[str], log: Path, environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
        """Starts a process in the directory of its log. It is killed when the drill ends."""
        merged = {**self.environment, **environment}
        with log.open("ab") as out:
            process = subprocess.Popen([*AS_SERVICE, *command], cwd=log.parent, env=merged, stdin=subprocess.DEVNULL, stdout=out,
                                       stderr=out)
        self.cleanup.callback(kill, process)
        return process

    def execute(self, command: Sequence[str], cwd: Path, environment: Mapping[str, str]) -> subprocess.CompletedProcess[str]:
        """Runs a command to its end, and records it in commands.log."""
        merged = {**self.environment, **environment}
        try:
            # `timeout` also ends the children of a shell.
            limited = ["timeout", "--kill-after=5", str(2 * TIMEOUT), *command]
            done = subprocess.run(limited, cwd=cwd, env=merged, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        except OSError as error:
            raise Failed(f"cannot run {command[0]}: {error}") from error
        with (self.directory / "commands.log").open("a") as log:
            log.write(f"[{self.elapsed():.1f} s, status {done.returncode}] $ {' '.join(command)}\n{done.stdout[-8000:]}{done.stderr}")
        return done

    def elapsed(self) -> float:
        return time.monotonic() - self.started

    def step(self, text: str) -> None:
        print(f"{self.elapsed():6.1f} s  {text}", flush=True)

    def result(self, what: str, measured: str, bar: str, met: bool) -> None:
        self.results.append((what, measured, bar, met))
        if not met:
            self.step(f"MISS: {what}: {measured}")

    def none(self, what: str, found: Sequence[object], of: int | None = None) -> None:
        """A result whose bar is 0. `of` is the number of items examined: examining none is a miss too."""
        total = "" if of is None else f" of {of}"
        example = f" (first: {found[0]})" if found else ""
        self.result(what, f"{len(found)}{total}{example}", "0", not found and of != 0)

    def tolerate(self, what: str) -> None:
        self.tolerated[what] += 1

    def errors(self, what: str, errors: Sequence[str], expected: Mapping[str, str] | None = None) -> None:
        """`expected` maps a pattern of errors that the drill's fault can cause to the reason. Any other error is a miss."""
        unexpected = []
        for error in errors:
            if reasons := [reason for pattern, reason in (expected or {}).items() if re.search(pattern, error)]:
                self.tolerate(f"{what}: {reasons[0]}")
            else:
                unexpected.append(error)
        for error, count in Counter(unexpected).most_common(20):
            self.step(f"{count} x {error}")
        self.none(what, unexpected)

    def within(self, what: str, seconds: float, bar: float) -> None:
        self.result(what, f"{seconds:.1f} s", f"at most {bar:g} s", seconds <= bar)

    def holds(self, what: str, met: bool) -> None:
        self.result(what, "yes" if met else "no", "yes", met)

    def finish(self, keep: bool) -> int:
        print()
        width = max((len(what) for what, *_ in self.results), default=0)
        for what, measured, bar, met in self.results:
            print(f"{'ok  ' if met else 'MISS'}  {what:{width}}  {measured}  [bar: {bar}]")
        for what, count in self.tolerated.items():
            print(f"TOLERATED  drill {self.name}: {what} ({count} x)")
        passed = bool(self.results) and all(met for *_, met in self.results)
        print(f"{'PASS' if passed else 'FAIL'}  drill {self.name}, {self.elapsed():.0f} s")
        if passed and not keep:
            self.remove_files()
        else:
            print(f"logs and data: {self.directory}")
        return 0 if passed else 1

    def remove_files(self) -> None:
        shutil.rmtree(self.directory, ignore_errors=True)


def kill(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    process.wait()


def eventually(condition: Callable[[], object], timeout: float = TIMEOUT, interval: float = 0.2) -> bool:
    """Whether the condition became true in time."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(interval)
    return True


def wait(what: str, condition: Callable[[], object], timeout: float = TIMEOUT, interval: float = 0.2) -> None:
    if not eventually(condition, timeout, interval):
        raise Failed(f"timed out after {timeout:g} s waiting for {what}")


def responds(address: str, path: str) -> bool:
    """Whether an HTTP GET returns status 200."""
    host, port = address.split(":")
    try:
        with socket.create_connection((host, int(port)), timeout=2) as connection:
            connection.sendall(f"GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n".encode())
            return b" 200 " in connection.recv(64)
    except OSError:
        return False
