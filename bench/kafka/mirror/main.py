"""Runs `esker mirror` against three Apache Kafka brokers. Cases share the source; each has an Esker cluster of its own."""

import argparse
import itertools
import shutil
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

import aged_reads
import applications
import backfill
import cases
import manual
import old_formats
import round_trip
import settings
import standby
import tiered
from clients import Skip
from cluster import AgeingCluster
from harness.apache import LIGHT_JVM
from scene import Scene
from source import CLEANS_EVERY_SECOND, NEVER_CLEANS, ONE_NODE, Source

CHECKS = {case.__name__: case for case in [
    cases.copy, cases.promote, applications.groups, applications.streams, applications.flink, settings.settings, cases.back, cases.share,
    manual.manual, cases.unreplicated, cases.diverge, cases.archive, aged_reads.aged, standby.standby,
    old_formats.old_formats, applications.share_group, round_trip.round_trip, tiered.tiered,
]}
MEASUREMENTS = {case.__name__: case for case in [backfill.backfill, backfill.wide]}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("esker", type=lambda path: Path(path).absolute(), help="the binary; `backfill` needs esker-bench beside it")
    parser.add_argument("--libs", type=Path, required=True, help="the jars of the source's brokers")
    parser.add_argument("--tools", type=Path, required=True, help="the jars of Kafka's console tools, 4.2 or later")
    parser.add_argument("--clients", dest="node_folder", required=True, metavar="DIRECTORY", help="where other clients are installed")
    parser.add_argument("--only", default=",".join(CHECKS), help=f"default: %(default)s. Measurements: {','.join(MEASUREMENTS)}")
    parser.add_argument("--megabytes", type=int, default=1000, help="size of a measured topic (default: %(default)s)")
    parser.add_argument("--seeds", type=int, default=12, help="number of scripts of `aged` (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3, help="of `backfill` (default: %(default)s)")
    parser.add_argument("--partitions", type=int, default=2000, help="of `wide` (default: %(default)s)")
    args = parser.parse_args()
    args.only = args.only.split(",")
    if unknown := set(args.only) - {*CHECKS, *MEASUREMENTS}:
        parser.error(f"unknown cases: {', '.join(sorted(unknown))}")
    return args


def passes(name: str, args: argparse.Namespace, directory: Path, source: Source) -> bool:
    directory.mkdir()
    options = {"tail-cache": "0"} if name == "aged" else {}
    cluster = AgeingCluster(args.esker, directory, options)
    if name in MEASUREMENTS:
        # Default sizes and timers. Nothing is offloaded during the measurement.
        cluster.settings, cluster.bucket_url = {"metadata.session-ttl": "6s"}, ""
    if name == "round_trip":
        cluster.settings |= round_trip.SECURED
    scene, started = Scene(args, directory, source, cluster), time.monotonic()
    try:
        cluster.bootstrap()
        seen = (CHECKS | MEASUREMENTS)[name](scene)
        cluster.check_health()
        moves = f"; Kafka moved {scene.leader_moves} leaders meanwhile" if scene.leader_moves else ""
        print(f"ok    {name} ({time.monotonic() - started:.0f} s): {seen}{moves}", flush=True)
        return True
    except Skip as reason:
        print(f"SKIP  mirror case {name}: {reason}", flush=True)
        return True
    except Exception:
        print(f"FAIL  {name}; the logs are in {directory}\n{traceback.format_exc()}", flush=True)
        return False
    finally:
        scene.stop()
        cluster.stop(cluster.nodes)


def source_properties(name: str) -> str:
    """Empty if the case does not use Kafka."""
    special = {"aged": NEVER_CLEANS, "standby": "", "tiered": tiered.TIERED}
    special |= dict.fromkeys(["old_formats", "share_group", "round_trip"], ONE_NODE)
    return special.get(name, CLEANS_EVERY_SECOND)


def main() -> int:
    args, directory = arguments(), Path(tempfile.mkdtemp(prefix="esker-mirror-"))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    failed = []
    for number, (properties, names) in enumerate(itertools.groupby(args.only, source_properties)):
        source = Source(args.libs, directory / f"kafka-{number}", [] if "backfill" in args.only else LIGHT_JVM, properties)
        try:
            if properties == tiered.TIERED:
                tiered.compile_tier(args.libs, source.directory)
            if properties:
                source.start()
            failed += [name for name in names if not passes(name, args, directory / name, source)]
        finally:
            source.stop()
    if not failed:
        shutil.rmtree(directory)
    return len(failed)


if __name__ == "__main__":
    sys.exit(main())
