"""What 50,000 rules cost in instructions, which does not swing as times do: a broker under valgrind answers the same requests with few
rules and with many. The kernel's work is not in it.

    bench/performance/run instructions target/release/esker
"""

import argparse
import functools
import glob
import os
import statistics
import subprocess
import tempfile
from collections.abc import Callable
from typing import Any

from harness.launcher import ENFORCE_ACLS, running
from rules import add_rules
from speed import performance

BATCH = 16
SMALL = ["-X", f"batch.num.messages={BATCH}", "-X", "linger.ms=1000", "-X", "max.in.flight=1"]
ONE_BATCH = ["-X", "fetch.message.max.bytes=17000", "-X", "fetch.max.bytes=1000000", "-X", "queued.min.messages=100"]


def count(broker: Any, folder: str, work: Callable[[], object]) -> int:
    """Instructions of the broker meanwhile."""
    pid = str(broker.nodes[0].pid)
    subprocess.run(["callgrind_control", "-z", pid], check=True, capture_output=True)
    work()
    for old in glob.glob(f"{folder}/count.{pid}*"):
        os.unlink(old)
    subprocess.run(["callgrind_control", "-d", pid], check=True, capture_output=True)
    for path in glob.glob(f"{folder}/count.{pid}*"):
        with open(path, errors="replace") as lines:
            found = [int(line.split()[1]) for line in lines if line.startswith(("summary:", "totals:"))]
        if found:
            return found[-1]
    raise AssertionError("valgrind has written no count")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("--library", required=True, help="librdkafka's folder")
    parser.add_argument("--rules", type=int, default=50_000)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--records", type=int, default=30_000, help="of 1 KiB, in batches of 16 and as many requests")
    arguments = parser.parse_args()
    seen: dict[str, list[float]] = {"produce": [], "consume": []}
    with tempfile.TemporaryDirectory() as folder:
        for rules in (4, arguments.rules):
            valgrind = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={folder}/count.%p"]
            # callgrind_control finds the process by files whose names contain these variables.
            shared = {name: os.environ[name] for name in ("TMPDIR", "LOGNAME", "USER", "HOST", "HOSTNAME") if name in os.environ}
            with running(arguments.esker, settings=ENFORCE_ACLS, wrapper=valgrind, environment=shared) as broker:
                broker.allow_everyone()
                add_rules(broker, rules - 4)
                broker.require("topic", "create", "one")
                records = ["-t", "one", "-c", str(arguments.records), "-p", "0"]
                produce = ["-P", *records, "-s", "1024", "-a", "-1", *SMALL]
                consume = ["-C", *records, "-o", "beginning", *ONE_BATCH]
                for what, options in (("produce", produce), ("consume", consume)):
                    work = functools.partial(performance, arguments, broker, *options)
                    runs = [count(broker, folder, work) for _ in range(arguments.runs)]
                    seen[what].append(statistics.median(runs) * BATCH / arguments.records)
    for what, (few, many) in seen.items():
        print(f"{what}: {few:,.0f} instructions a request with 4 rules, {many:,.0f} with {arguments.rules:,}: {many / few:.4f} times")


if __name__ == "__main__":
    main()
