"""Runs one drill and exits with status 1 if a result misses its bar."""

import argparse
import filecmp
import os
import signal
import sys
import traceback
from pathlib import Path

import ca_rotation
import queues
import quorum
import read_only
import restarts
import restore
import undelete
import upgrade
import zones
from drill import ROOT, Drill, Failed, Skipped
from harness.failure import Failure

DRILLS = {
    "zones": zones.run,
    "quorum": quorum.run,
    "read-only": read_only.run,
    "restore": restore.run,
    "restarts": restarts.run,
    "undelete": undelete.run,
    "ca-rotation": ca_rotation.run,
    "queues": queues.run,
    "upgrade": upgrade.run,
}


def main() -> int:
    parser = argparse.ArgumentParser(prog="esker-bench drill", description=__doc__)
    parser.add_argument("name", choices=[*DRILLS, "chart-upgrade"])
    parser.add_argument("--esker", type=Path, default=ROOT / "target/release/esker", help="the esker binary")
    parser.add_argument("--bench", type=Path, help="the esker-bench binary [default: the one beside esker]")
    parser.add_argument("--old", type=Path, help="for `upgrade`: the esker binary of an earlier release")
    parser.add_argument("--seed", type=int, default=1, help="selects the nodes that are restarted")
    parser.add_argument("--shared", action="store_true", help="clients connect through HAProxy")
    parser.add_argument("--rack", default="", choices=["a", "b", "c"], help="consumers read from followers in this zone")
    parser.add_argument("--keep", action="store_true", help="keep logs and data even if the drill passes")
    args = parser.parse_args()
    if not args.esker.is_file():
        parser.error(f"{args.esker} does not exist: run `cargo build --release`, or pass --esker")
    if args.name == "upgrade" and (not args.old or not args.old.is_file() or filecmp.cmp(args.old, args.esker, shallow=False)):
        parser.error("`upgrade` requires --old with the binary of an earlier release")
    if args.name == "chart-upgrade":
        helm = str(ROOT / "deploy/test/helm")
        os.execv(helm, [helm, "--drill", str(args.esker)])

    # Unwinds like Ctrl-C, so that the servers are stopped.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    bench = args.bench or args.esker.with_name("esker-bench")
    drill = Drill(args.name, args.esker.resolve(), args.seed, bench.resolve(), args.old and args.old.resolve())
    drill.shared, drill.rack = args.shared, args.rack
    try:
        with drill.cleanup:
            DRILLS[args.name](drill)
    except Skipped as reason:
        print(f"SKIP  drill {args.name}: {reason}")
        drill.remove_files()
        return 0
    except (Failed, Failure) as reason:
        drill.result("all steps completed", f"no: {reason}", "yes", False)
    except (Exception, KeyboardInterrupt):
        traceback.print_exc()
        drill.result("all steps completed", "no", "yes", False)
    return drill.finish(args.keep)


if __name__ == "__main__":
    status = main()
    sys.stdout.flush()
    # A normal exit would wait for librdkafka clients whose cluster is gone.
    os._exit(status)
