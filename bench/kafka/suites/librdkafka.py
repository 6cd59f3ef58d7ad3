"""Runs those of librdkafka's own tests that need a broker, and compares the results with librdkafka.toml."""

import argparse
import json
import os
import re
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import NamedTuple

from harness.addresses import free_address, joined
from harness.apache import LIGHT_JVM, kit_version
from suite import FAILED, PASSED, SKIPPED, Report, Result, argument_parser, broker, broker_name

SECONDS_MAX = 900
# Kafka 4's tools reject the `segment.bytes` that this test sets.
NEEDS_OLD_TOOLS = "0077_compaction"
# These subtests run one by one, because the runner reports a test as passed even if it skipped all of them.
PARTS = {
    "0011_produce_batch": [
        "test_single_partition", "test_partitioner", "test_per_message_partition_flag",
        "test_message_partitioner_wo_per_message_flag", "test_message_single_partition_record_fail",
    ],
    "0081_admin": ["do_test_" + part for part in [
        "CreateTopics", "DeleteTopics", "CreatePartitions", "CreateAcls", "DescribeAcls", "DeleteAcls", "AlterConfigs",
        "IncrementalAlterConfigs", "DescribeConfigs", "DeleteRecords", "ListConsumerGroups", "DescribeConsumerGroups",
        "DescribeConfigs_groups", "DescribeConsumerGroups_with_authorized_ops", "DescribeTopics", "DescribeCluster",
        "DeleteGroups", "DeleteConsumerGroupOffsets", "ListOffsets",
        "AlterConsumerGroupOffsets", "ListConsumerGroupOffsets", "UserScramCredentials",
    ]],
}


class Test(NamedTuple):
    name: str
    subtest: str
    scenario: str
    # Quick mode would leave out parts of the test.
    is_long: bool
    has_groups: bool

    @property
    def title(self) -> str:
        return f"{self.name}/{self.subtest}" if self.subtest else self.name


def listed(directory: Path) -> Iterator[Test]:
    sources: dict[str, str] = {}
    for file in directory.glob("[0-9]*.c*"):
        text = file.read_text(errors="replace")
        sources |= dict.fromkeys(re.findall(r"\bmain_(\w+)\(", text), text)
    table = (directory / "test.c").read_text().partition("struct test tests[]")[2].partition("{NULL}")[0]
    for entry in table.split("_TEST(")[1:]:
        name, flags = re.findall(r"^(\w+),\s*([\w |]+)", entry)[0]
        if "LOCAL" in flags or "MANUAL" in flags or flags.strip() == "TEST_F_KNOWN_ISSUE" or "mock" in name:
            continue
        scenario, text = "noautocreate" if 'scenario = "noautocreate"' in entry else "default", sources.get(name, "")
        for subtest in PARTS.get(name, [""]):
            yield Test(name, subtest, scenario, "SUB_TEST(" in text or "if (test_quick) {" in text,
                       "subscribe" in text or name == "0153_memberid")


def run_tests(options: argparse.Namespace, bootstrap: str, tests: list[Test]) -> dict[str, Result]:
    """One subtest, or the tests that share a number, in one process."""
    first = tests[0]
    log = options.logs / f"{first.title.replace('/', '-')}.log"
    with tempfile.TemporaryDirectory(prefix="esker-rdkafka-") as directory, log.open("wb") as out:
        config, report = Path(directory, "test.conf"), Path(directory, "report.json")
        config.write_text(f"bootstrap.servers={bootstrap}\ntest.topic.random=true\ntest.timeout.multiplier={options.patience}\n")
        environment = {
            "PATH": os.environ["PATH"], "LD_LIBRARY_PATH": f"{options.source}/src:{options.source}/src-cpp", "TESTS": first.name[:4],
            "RDKAFKA_TEST_CONF": str(config), "TEST_REPORT": str(report), "TEST_SCENARIO": first.scenario, "BROKERS": bootstrap,
            "TEST_KAFKA_VERSION": kit_version(options.kit / "libs"), "TEST_CONSUMER_GROUP_PROTOCOL": options.protocol,
            "KAFKA_PATH": str(options.old_kit if first.name == NEEDS_OLD_TOOLS else options.kit),
            "KAFKA_HEAP_OPTS": " ".join(["-Xmx256m", *LIGHT_JVM]), **({"SUBTESTS": f"{first.subtest}:"} if first.subtest else {}),
        }
        command = ["./test-runner", "-p1", "-L", *([] if any(test.is_long for test in tests) else ["-Q"])]
        try:
            subprocess.run(command, cwd=options.source / "tests", env=environment, stdin=subprocess.DEVNULL, stdout=out, stderr=out,
                           timeout=SECONDS_MAX)
            states = {name: test["state"] for name, test in json.loads(report.read_text())["tests"].items()}
        except (subprocess.TimeoutExpired, FileNotFoundError, ValueError) as error:
            out.write(f"\nthe runner wrote no report: {error}\n".encode())
            states = {}
    output = re.sub(r"\x1b\[[0-9;]*m", "", log.read_text(errors="replace"))
    return {test.title: result(test, states.get(test.name), output) for test in tests}


def result(test: Test, state: str | None, output: str) -> Result:
    if state == "PASSED":
        return Result(SKIPPED, "the subtest did not run") if test.subtest and f"[ {test.subtest}:" not in output else Result(PASSED)
    if state == "SKIPPED":
        return Result(SKIPPED, "; ".join(re.findall(rf"\[{test.name} */[^\]]*\] [^\[\n]*SKIPPING TEST: ([^\[\n]*)", output)))
    return Result(FAILED, (re.findall(rf'### Test "{test.name}\b.*?failed at .*?###\n(.*)', output) or [output[-500:]])[0])


def main() -> None:
    parser = argument_parser("librdkafka.sh", __doc__)
    parser.add_argument("--old-kit", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--protocol", choices=["classic", "consumer"], default="classic", help="of groups (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=2, help="run this many tests at once (default: %(default)s)")
    parser.add_argument("--patience", default="1.5", help="multiply the tests' timeouts by this (default: %(default)s)")
    options = parser.parse_args()
    run = f"{broker_name(options)}-{options.protocol}"
    options.logs /= run
    options.logs.mkdir(parents=True, exist_ok=True)
    report = Report(Path(__file__).with_suffix(".toml"), run)
    by_broker: dict[tuple[str, bool], dict[str, list[Test]]] = defaultdict(lambda: defaultdict(list))
    # The long tests first, so that none runs alone at the end.
    for test in sorted(listed(options.source / "tests"), key=lambda test: not test.is_long):
        if re.search(options.only, test.title) and (test.has_groups or options.protocol == "classic"):
            # The admin tests count the ACLs that they find, so their broker must have no others.
            by_broker[test.scenario, test.name == "0081_admin"][test.name[:4] + test.subtest].append(test)
    for (scenario, is_admin), processes in by_broker.items():
        address = free_address("127.0.0.1")
        with (broker(options, address, bookies=3, auto_create=scenario == "default", acls=not is_admin),
              ThreadPoolExecutor(options.jobs) as pool):
            try:
                for done in as_completed([pool.submit(run_tests, options, joined(address), tests) for tests in processes.values()]):
                    for title, found in done.result().items():
                        report.add(title, found)
            finally:
                pool.shutdown(cancel_futures=True)
    report.finish(options)


if __name__ == "__main__":
    main()
