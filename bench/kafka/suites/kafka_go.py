"""Runs kafka-go's own tests, and compares the results with kafka_go.toml."""

import json
import os
import re
import subprocess
from collections import defaultdict
from pathlib import Path

from suite import FAILED, PASSED, SKIPPED, Report, Result, argument_parser, broker, broker_name

# The only address that the tests know.
ADDRESS = ("127.0.0.1", 9092)
STATES = {"pass": PASSED, "fail": FAILED, "skip": SKIPPED}


def run_test(program: Path, name: str, log: Path) -> dict[str, Result]:
    """The results of a test and its subtests. Each test has its own process, because some panic."""
    # The newest version that the tests distinguish.
    environment = dict(os.environ, KAFKA_VERSION="3.7.0")
    command = ["go", "tool", "test2json", str(program), f"-test.run=^{name}$", "-test.v=test2json", "-test.timeout=5m"]
    done = subprocess.run(command, cwd=program.parent, env=environment, stdout=subprocess.PIPE, text=True)
    events = [json.loads(line) for line in done.stdout.splitlines()]
    log.write_text("".join(event.get("Output", "") for event in events))
    # A test that starts and reports no result has failed.
    states, output = {name: FAILED}, defaultdict[str, str](str)
    for event in events:
        output[event.get("Test", name)] += event.get("Output", "")
        if "Test" in event and event["Action"] in ("run", *STATES):
            states[event["Test"]] = STATES.get(event["Action"], FAILED)
    if done.returncode:
        states[name] = FAILED
    # A failed subtest also fails its parents, which are not reported again.
    failed = [test for test, state in states.items() if state == FAILED]
    return {test: Result(state, " ".join(re.sub(r"(?m)^ *(===|---) .*", "", output[test]).split())) for test, state in states.items()
            if not any(other.startswith(f"{test}/") for other in failed)}


def main() -> None:
    options = argument_parser("kafka-go.sh", __doc__).parse_args()
    options.logs /= broker_name(options)
    options.logs.mkdir(parents=True, exist_ok=True)
    report = Report(Path(__file__).with_suffix(".toml"), broker_name(options))
    with broker(options, ADDRESS, host="localhost"):
        for program in sorted(options.source.rglob("suite.test"), key=lambda path: path.parent):
            for name in subprocess.check_output([program, "-test.list=^Test"], cwd=program.parent, text=True).split():
                if re.search(options.only, name):
                    for test, result in run_test(program, name, options.logs / f"{name}.log").items():
                        report.add(test, result)
    report.finish(options)


if __name__ == "__main__":
    main()
