"""Runs seeded scripts of commands, mistakes and disasters on real processes, and fails if an acknowledged record is lost."""

import argparse
import itertools
import random
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from pathlib import Path

import surface
from generate import SEEDS_PER_CLUSTER, generate
from harness.script import Script, parse, render
from runner import Outcome, Runner, is_shared
from shrink import shrink

# The share of seeds that may end undecided: a command can time out during an outage. A given script may not.
UNDECIDED_MAX = 0.1


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/operations/run", description=__doc__)
    parser.add_argument("esker", type=Path, help="the binary")
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("--seeds", metavar="A-B", help="run one seed or a range")
    what.add_argument("--minutes", type=float, help="start new seeds for this long")
    what.add_argument("--script", type=Path, nargs="+", metavar="FILE", help="run these scripts")
    what.add_argument("--print", type=int, metavar="SEED", help="print the script of a seed")
    parser.add_argument("--first-seed", type=int, default=random.randrange(10**9), help="for --minutes (default: random)")
    parser.add_argument("--clusters", type=int, default=2, help="clusters that run at the same time (default: 2)")
    parser.add_argument("--shrink", type=float, default=180, metavar="SECONDS", help="time for each kind of failure (default: 180)")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the logs and buckets of failed clusters here")
    parser.add_argument("--older", action="store_true", help="the binary is an earlier release: skip the steps that it lacks")
    return parser.parse_args()


def batches(options: argparse.Namespace) -> Iterator[dict[str, Script]]:
    if options.script:
        by_cluster: dict[str, dict[str, Script]] = {}
        for path in options.script:
            script = parse(path.read_text())
            by_cluster.setdefault(render(list(filter(is_shared, script))), {})[path.stem] = script
        yield from by_cluster.values()
        return
    began, enough = time.monotonic(), threading.Event()
    signal.signal(signal.SIGUSR1, lambda *_: enough.set())
    first, _, last = (options.seeds or f"{options.first_seed - options.first_seed % SEEDS_PER_CLUSTER}-{sys.maxsize}").partition("-")
    print(f"first seed: {first}")
    for _number, seeds in itertools.groupby(range(int(first), int(last or first) + 1), lambda seed: seed // SEEDS_PER_CLUSTER):
        if enough.is_set() or options.minutes and time.monotonic() > began + 60 * options.minutes:
            return
        yield {f"seed{seed}": generate(seed) for seed in seeds}


def search(pool: ProcessPoolExecutor, runner: Runner, options: argparse.Namespace) -> Iterator[tuple[str, Script, Outcome]]:
    waiting = batches(options)
    running: dict[Future[dict[str, Outcome]], dict[str, Script]] = {}
    while True:
        running |= {pool.submit(runner.run, each): each for each in itertools.islice(waiting, options.clusters - len(running))}
        if not running:
            return
        for future in wait(running, return_when=FIRST_COMPLETED).done:
            scripts = running.pop(future)
            yield from ((name, scripts[name], outcome) for name, outcome in future.result().items())


def main() -> int:
    options, began = parse_options(), time.time()
    if options.print is not None:
        print(render(generate(options.print)), end="")
        return 0
    if options.keep:
        options.keep.mkdir(parents=True, exist_ok=True)
    runner = Runner(options.esker.resolve(), surface.of_binary(options.esker.resolve()), options.keep)
    if uncovered := sorted(runner.surface - surface.of_catalogue()):
        print(f"FAIL neither a step nor listed as harmless in bench/operations/catalogue.py: {', '.join(uncovered)}")
    if absent := sorted(surface.of_catalogue() - runner.surface):
        print(f"{'SKIP' if options.older else 'FAIL'} in the catalogue, but not in this binary: {', '.join(absent)}")
    results, applied, steps, previous = Counter[str](), Counter[str](), 0, ""
    failures: dict[str, list[tuple[str, Script]]] = {}
    with ProcessPoolExecutor(options.clusters) as pool:
        for name, script, outcome in search(pool, runner, options):
            result = "FAIL" if outcome.kind else "UNDECIDED" if outcome.is_undecided else "PASS"
            results[result] += 1
            applied += outcome.applied
            steps += outcome.step
            # A failure of the cluster ends all its scripts.
            if result != "PASS" and outcome.detail != previous:
                print(f"{result} {name}, step {outcome.step}, after {outcome.ended - began:.0f} s: {outcome.kind}: {outcome.detail}")
                previous = outcome.detail
            if outcome.kind:
                failures.setdefault(outcome.kind, []).append((name, script[:outcome.step + 1]))
        print("steps that took effect:", ", ".join(f"{verb} {count}" for verb, count in sorted(applied.items())))
        print(f"{results['PASS']} passed, {results['FAIL']} failed, {results['UNDECIDED']} undecided; "
              f"{steps} steps, of which {applied.total()} took effect, in {time.time() - began:.0f} s")
        shortest = {kind: min(found, key=lambda each: len(each[1])) for kind, found in failures.items() if options.shrink}
        shrunk = {kind: pool.submit(shrink, runner, script, kind, options.shrink) for kind, (_, script) in shortest.items()}
        for kind, (name, script) in shortest.items():
            print(f"\n# {kind} ({len(failures[kind])} scripts): {name}, from {len(script)} steps\n{render(shrunk[kind].result())}", end="")
    if is_inconclusive := results["UNDECIDED"] > (0 if options.script else UNDECIDED_MAX * results.total()):
        print("FAIL too many scripts are undecided")
    return int(bool(failures or uncovered or is_inconclusive or absent and not options.older))


if __name__ == "__main__":
    sys.exit(main())
