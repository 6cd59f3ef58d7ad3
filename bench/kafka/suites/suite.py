"""What the clients' suites share: their options, the broker, and the comparison of results with a list of expected ones."""

import argparse
import signal
import sys
import tempfile
import tomllib
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from harness import apache
from harness.addresses import Address, joined
from harness.launcher import ENFORCE_ACLS, STANDALONE, Cluster

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"


class Result(NamedTuple):
    state: str
    # What the test printed about its failure or skip.
    message: str = ""


def argument_parser(program: str, description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=f"bench/kafka/suites/{program}", description=description)
    parser.add_argument("esker", help="the esker binary, or `kafka` to run the tests on Apache Kafka")
    parser.add_argument("--only", default="", metavar="REGEX", help="run only the tests whose name matches")
    for name in ("--source", "--kit", "--logs"):
        parser.add_argument(name, type=Path, required=True, help=argparse.SUPPRESS)
    return parser


def broker_name(options: argparse.Namespace) -> str:
    return "kafka" if options.esker == "kafka" else "esker"


@contextmanager
def broker(options: argparse.Namespace, address: Address, *, host: str = "127.0.0.1", bookies: int = 1, auto_create: bool = True,
           acls: bool = True) -> Iterator[None]:
    """`host` is the advertised one. With `acls`, Esker enforces ACLs, and allows everything that a test does not deny."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    advertised = joined((host, address[1]))
    if options.esker == "kafka":
        properties = f"num.partitions=4\nauto.create.topics.enable={auto_create}\nadvertised.listeners=PLAINTEXT://{advertised}\n"
        with apache.single_node(options.kit / "libs", apache.AUTHORIZER + properties, address=address) as kafka:
            yield
            kafka.check_health()
        return
    settings = {"gateway.kafka.advertised": advertised, **(ENFORCE_ACLS if acls else {})}
    flags = [f"--bookies={bookies}", *["--auto-create-topics"] * auto_create]
    with (tempfile.TemporaryDirectory(prefix="esker-suite-") as directory,
          Cluster(options.esker, Path(directory), STANDALONE, settings, options=flags) as esker):
        esker.nodes[0].addresses["kafka"] = address
        esker.bootstrap()
        if acls:
            esker.allow_everyone()
        yield
        esker.check_health()


class Report:
    """A test must pass, unless `file` lists it for this run. Then it must have the listed result and message."""

    def __init__(self, file: Path, run: str) -> None:
        self.file, self.counts = file, Counter[str]()
        self.expected = {name: (Result(cause["result"], message), cause["reason"]) for cause in tomllib.loads(file.read_text())["cause"]
                         if run in cause["runs"] for name, message in cause["tests"].items()}

    def add(self, name: str, result: Result) -> None:
        expected, reason = self.expected.pop(name, (Result(PASSED), ""))
        if result.state != expected.state or expected.message not in result.message:
            listed = f", but {self.file.name} lists it as {expected.state} with {expected.message!r}" if reason else ""
            self.note("FAIL", f"{name} {result.state}{listed}: {result.message[-600:]}")
        elif result.state == PASSED:
            self.note("ok", name)
        else:
            self.note("SKIP" if result.state == SKIPPED else "EXPECTED", f"{name}: {reason}")

    def note(self, label: str, text: str) -> None:
        self.counts[label] += 1
        print(f"{label:5} {text}", flush=True)

    def finish(self, options: argparse.Namespace) -> None:
        for name in () if options.only else self.expected:
            self.note("FAIL", f"{name} is listed in {self.file.name}, but did not run")
        print(f"{self.counts['ok']} passed, {self.counts['EXPECTED']} failed as expected, {self.counts['SKIP']} skipped, "
              f"{self.counts['FAIL']} unexpected results; the tests' output is in {options.logs}")
        sys.exit(bool(self.counts["FAIL"]) or not self.counts)
