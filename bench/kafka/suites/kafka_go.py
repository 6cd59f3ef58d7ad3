#!/usr/bin/env python3
"""Runs kafka-go's own tests and compares what they gave; `kafka-go-tests.sh` gets what is wanted and calls this."""

import argparse
import json
import os
import re
import socket
import subprocess
import sys
from typing import TextIO

from brokers import ApacheKafka, Esker

PORT = 9092  # the only one that the tests know
PACKAGES = [".", "./compress", "./topics"]
MINUTES = 5  # for one test; the slowest takes one


def run(arguments: argparse.Namespace) -> int:
    """Results by name of the test go to a file; 0 if all passed. Each test has a process of its own: some panic."""
    with socket.socket() as probe:
        if probe.connect_ex(("127.0.0.1", PORT)) == 0:
            sys.exit(f"something listens on port {PORT} already: the tests would talk to it")
    source = os.path.join(arguments.folder, arguments.version)
    results: dict[str, str] = {}
    path = os.path.join(arguments.folder, arguments.what)
    kit = os.path.join(arguments.folder, "kafka")
    broker = (Esker(arguments.esker, True, port=PORT, rules=True) if arguments.what == "esker"
              else ApacheKafka(kit, True, port=PORT))
    try:
        with open(f"{path}.log", "w") as log:
            for package in PACKAGES:
                program = os.path.join(arguments.folder, os.path.basename(os.path.abspath(package)) + ".test")
                subprocess.run(["go", "test", "-c", "-o", program, package], cwd=source, check=True)
                folder = os.path.join(source, package)
                tests = subprocess.run([program, f"-test.list={arguments.run}"], cwd=folder, check=True,
                                       capture_output=True, text=True)
                for name in tests.stdout.split():
                    if name.startswith("Test"):
                        found = one(program, folder, name, log)
                        results.update(found)
                        failed = [test for test, state in found.items() if state == "FAIL"]
                        print(found[name], name, *failed, flush=True)
        assert broker.process.poll() is None, "the broker ended"
    finally:
        broker.stop()
    with open(f"{path}.json", "w") as kept:
        json.dump(results, kept, indent=1, sort_keys=True)
    print(summary(results), f"(what they said is in {path}.log)")
    return 0 if "FAIL" not in results.values() and results else 1


def one(program: str, folder: str, name: str, log: TextIO) -> dict[str, str]:
    """A test and its parts."""
    # The tests look at the version for what they can expect; this stands for all later ones.
    environment = dict(os.environ, KAFKA_VERSION="3.7.0")
    command = [program, f"-test.run=^{name}$", "-test.v", f"-test.timeout={MINUTES}m"]
    done = subprocess.run(command, check=False, cwd=folder, env=environment, text=True, errors="replace",
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    log.write(done.stdout)
    log.flush()
    found = {test: state for state, test in re.findall(r"^\s*--- (PASS|FAIL|SKIP): (\S+)", done.stdout, re.MULTILINE)}
    return found if name in found and done.returncode == 0 else {**found, name: "FAIL"}


def summary(results: dict[str, str]) -> str:
    count = {state: sum(1 for found in results.values() if found == state) for state in ("PASS", "FAIL", "SKIP")}
    return f"{count['PASS']} passed, {count['FAIL']} failed, {count['SKIP']} skipped"


def compare(folder: str) -> int:
    """0 if Esker passes all that Kafka passes."""
    found = []
    for broker in ("kafka", "esker"):
        with open(os.path.join(folder, f"{broker}.json")) as kept:
            found.append(json.load(kept))
        print(f"{broker}: {summary(found[-1])}")
    kafka, esker = found
    worse = sorted(name for name, state in kafka.items() if state == "PASS" and esker.get(name) != "PASS")
    for name in worse:
        print(f"passed on Kafka alone: {name}")
    return 1 if worse else 0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("what", choices=["esker", "kafka", "compare"])
    parser.add_argument("--esker", help="the program")
    parser.add_argument("--folder", required=True, help="where the tests are and results go")
    parser.add_argument("--version", help="of kafka-go: the folder of its source")
    parser.add_argument("--run", default=".", help="pattern of the tests, as `go test -run` takes it")
    arguments = parser.parse_args()
    sys.exit(compare(arguments.folder) if arguments.what == "compare" else run(arguments))


if __name__ == "__main__":
    main()
