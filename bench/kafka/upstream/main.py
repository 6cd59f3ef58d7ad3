"""Runs Apache Kafka's request and tools tests on Esker, and compares the results with expected.toml."""

import argparse
import fcntl
import re
import socket
import struct
import subprocess
import sys
import tempfile
import tomllib
from collections import Counter, deque
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
MANUAL = HERE.parents[2] / "deploy/docs/kafka-compatibility.md"
SIOCSIFFLAGS, IFF_UP = 0x8914, 1


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/kafka/upstream/run", description=__doc__)
    parser.add_argument("esker", help="the esker binary, or `kafka` to run the unchanged tests on Apache Kafka")
    parser.add_argument("--kit", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--only", default="", metavar="REGEX", help="run only the tests whose Class#method matches")
    parser.add_argument("--jobs", type=int, default=3, help="run this many tests at once (default: %(default)s)")
    return parser.parse_args()


def expected_failures() -> dict[str, str]:
    """Each test with a text that its failure must contain."""
    expected: dict[str, str] = {}
    for cause in tomllib.loads((HERE / "expected.toml").read_text())["cause"]:
        if "assumption" not in cause and f"| {cause['difference']} |" not in MANUAL.read_text():
            sys.exit(f"FAIL expected.toml: no table of {MANUAL.name} has a row {cause['difference']!r}")
        expected |= cause["tests"]
    return expected


def judge(result: str, detail: str, expected: str | None) -> tuple[str, str]:
    if expected is None:
        return result, detail
    if result != "FAIL":
        return "FAIL", f"is listed in expected.toml, but its result is: {result} {detail}"
    return ("EXPECTED", "") if expected in detail else ("FAIL", f"should fail with {expected!r}, but: {detail}")


def short(test: str) -> str:
    return test.rpartition(".")[2]


def work(command: list[str], queue: deque[str], expected: dict[str, str]) -> Counter[str]:
    """Runs tests in one JVM until the queue is empty."""
    counts: Counter[str] = Counter()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as jvm:
        assert jvm.stdin and jvm.stdout
        while True:
            try:
                test = queue.popleft()
            except IndexError:
                return counts
            print(test, file=jvm.stdin, flush=True)
            line = jvm.stdout.readline() or sys.exit(f"FAIL {test}: the JVM exited")
            result, seconds, detail = line.rstrip("\n").split("\t")
            result, detail = judge(result, detail, expected.get(short(test)))
            counts[result] += 1
            print(f"{result} {short(test)} ({seconds} s) {detail}\n", end="", flush=True)


def main() -> None:
    options = arguments()
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
    esker = [] if options.esker == "kafka" else [str(Path(options.esker).resolve())]
    expected = expected_failures() if esker else {}
    classes = re.findall(r"^[\w.]+", (HERE / "classes.txt").read_text(), re.MULTILINE)
    with tempfile.TemporaryDirectory(prefix="esker-upstream-") as directory, ThreadPoolExecutor(options.jobs) as pool:
        java = ["java", "-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={directory}",
                f"-javaagent:{next(options.kit.glob('libs/byte-buddy-agent-*.jar'))}",
                "-cp", f"{options.kit}/classes:{options.kit}/libs/*", "Runner"]
        tests = subprocess.run([*java, "list", *classes], check=True, stdout=subprocess.PIPE, text=True).stdout.split()
        if unknown := set(expected) - set(map(short, tests)):
            sys.exit(f"FAIL expected.toml lists tests that do not exist: {sorted(unknown)}")
        queue = deque(test for test in tests if re.search(options.only, short(test)))
        jobs = [pool.submit(work, [*java, "run", *esker], queue, expected) for _ in range(options.jobs)]
        counts: Counter[str] = sum((job.result() for job in jobs), Counter())
    print(f"{counts['passed']} passed, {counts['EXPECTED']} failed as expected, {counts['inapplicable']} inapplicable, "
          f"{counts['FAIL']} unexpected results")
    sys.exit(bool(counts["FAIL"]) or not counts["passed"] + counts["EXPECTED"])


if __name__ == "__main__":
    main()
