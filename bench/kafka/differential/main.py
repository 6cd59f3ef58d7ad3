"""Differential test of Esker against Apache Kafka: runs the scripts of random seeds on both, and shrinks those that fail."""

import argparse
import re
import resource
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import differences
import shares
from generate import generate, with_members
from harness.apache import NO_CLEANUP, ApacheKafka
from harness.script import Script, parse, render
from runner import STEPS, Finding, Runner
from shrink import Shrinker, reproduce

# From this many seeds on, a step that never took effect or an intended difference that never occurred fails the run.
COVERING_SEEDS = 100
KAFKA_PROPERTIES = NO_CLEANUP + """\
offsets.topic.num.partitions=4
group.coordinator.append.linger.ms=0
transaction.state.log.num.partitions=4
transaction.abort.timed.out.transaction.cleanup.interval.ms=500
share.coordinator.state.topic.num.partitions=4
group.share.min.heartbeat.interval.ms=1000
group.initial.rebalance.delay.ms=0
group.consumer.assignment.interval.ms=0
group.consumer.session.timeout.ms=1800000
group.consumer.max.session.timeout.ms=1800000
log.index.size.max.bytes=65536
"""


def seeds(text: str) -> list[int]:
    ranges = [[int(bound) for bound in part.split("-")] for part in text.split(",")]
    return [seed for bounds in ranges for seed in range(bounds[0], bounds[-1] + 1)]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/kafka/differential/run", description=__doc__)
    parser.add_argument("esker", type=Path, help="the esker binary")
    parser.add_argument("--libs", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--seeds", type=seeds, default="1-12", help="run these seeds, such as 7,20-29 (default: %(default)s)")
    parser.add_argument("--replay", type=Path, nargs="+", metavar="FILE", help="run these scripts instead of seeds")
    parser.add_argument("--print", action="store_true", help="print the scripts and exit")
    parser.add_argument("--shrink", type=int, default=300, metavar="SECONDS",
                        help="shrink one script per kind of failure for about this long; 0 turns shrinking off (default: %(default)s)")
    parser.add_argument("--kind", default="", metavar="REGEX", help="shrink only the kinds of failure that match (default: all)")
    parser.add_argument("--clusters", type=int, default=6, help="run this many Esker clusters at once (default: %(default)s)")
    parser.add_argument("--sharing", type=int, default=28, help="run this many scripts at once on a cluster (default: %(default)s)")
    parser.add_argument("--balanced", action="store_true", help="use zones, HAProxy and a replication path that changes at random")
    return parser.parse_args()


def describe(script: Script, finding: Finding) -> str:
    return f"{finding.kind}\n  at step {finding.step + 1}: {script[finding.step]}\n  {finding.detail[:1500]}"


def run(runner: Runner, scripts: dict[str, Script], options: argparse.Namespace) -> bool:
    names, began, failed = list(scripts), time.monotonic(), 0
    counts: Counter[str] = Counter()
    by_kind: dict[str, dict[str, Finding]] = {}
    for index, outcome in runner.run(list(scripts.values())):
        counts += outcome.counts
        failed += bool(outcome.findings)
        for finding in outcome.findings.values():
            by_kind.setdefault(finding.kind, {})[names[index]] = finding
            print(f"FAIL {names[index]}: {describe(scripts[names[index]], finding)}\n  logs: {outcome.logs}", flush=True)
    print("Steps that took effect, and their variants:")
    for name in sorted({*STEPS, *counts}):
        print(f"{counts[name]:8} {name}")
    unused = [verb for verb in STEPS if not counts[verb]] if len(scripts) >= COVERING_SEEDS else []
    if unused:
        print(f"FAIL these steps never took effect: {', '.join(unused)}")
    obsolete = [each.value for each in differences.Difference if not counts[each.label]] if differences.EXAMPLES.stem in scripts else []
    if obsolete:
        print(f"FAIL these differences are tolerated, but did not occur: {', '.join(obsolete)}")
    for kind, findings in by_kind.items():
        print(f"FAIL {kind}: {', '.join(findings)}")
    print(f"{len(scripts) - failed} passed, {failed} failed in {time.monotonic() - began:.0f} s", flush=True)
    for kind, findings in by_kind.items():
        if options.shrink and re.search(options.kind, kind):
            shrink(runner, kind, {name: (scripts[name], finding) for name, finding in findings.items()}, options.shrink)
    return not failed and not unused and not obsolete


def shrink(runner: Runner, kind: str, failed: dict[str, tuple[Script, Finding]], seconds: int) -> None:
    reproduced = reproduce(runner, failed)
    if not reproduced:
        print(f"\nNot reproduced: {kind}", flush=True)
        return
    name, script, finding = reproduced
    shrinker = Shrinker(runner, script, finding)
    shrinker.shrink(seconds)
    path = runner.directory / (re.sub(r"\W+", "-", f"{name} {kind}") + ".script")
    path.write_text(render(shrinker.script))
    print(f"\n{name}, shrunk: {describe(shrinker.script, shrinker.finding)}\n\n{render(shrinker.script)}")
    print(f"Replay: bench/kafka/differential/run {runner.esker} --replay {path}", flush=True)


def main() -> None:
    options = arguments()
    scripts = ({path.stem: parse(path.read_text()) for path in options.replay} if options.replay
               else {f"seed {seed}": with_members(generate(seed), seed) for seed in options.seeds})
    if options.print:
        print("\n".join(f"# {name}\n{render(script)}" for name, script in scripts.items()), end="")
        return
    differences.check_manual()
    if len(scripts) >= COVERING_SEEDS:
        scripts[differences.EXAMPLES.stem] = parse(differences.EXAMPLES.read_text())
    shares.libs = options.libs
    # Worker processes inherit the handler, so that they stop their clusters too.
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    directory = Path(tempfile.mkdtemp(prefix="esker-differential-"))
    kafka = ApacheKafka(options.libs, directory / "kafka", KAFKA_PROPERTIES)
    try:
        kafka.start()
        runner = Runner(options.esker.resolve(), kafka.addresses[1], directory, options.clusters, options.sharing, options.balanced)
        passed = run(runner, scripts, options)
    finally:
        kafka.stop()
        shutil.rmtree(kafka.data(1), ignore_errors=True)
    if passed:
        shutil.rmtree(directory)
    sys.exit(0 if passed else 1)


if __name__ == "__main__":
    main()
