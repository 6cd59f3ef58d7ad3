"""How long a bookie with a large journal takes to serve again after SIGKILL. As root, it drops the page cache first.

    bench/performance/run restart target/release/esker target/release/esker-bench --gigabytes 100 --sparse
"""

import argparse
import os
import subprocess
import time
from pathlib import Path

from harness.launcher import running

MIB = 1 << 20


def punch(journals: list[Path]) -> None:
    """Frees the data between the header and the footer of each full file. A restart reads only those."""
    for file in journals[:-3]:
        if (status := file.stat()).st_blocks * 512 > 16 * MIB:
            subprocess.run(["fallocate", "--punch-hole", f"--offset={4 * MIB}", f"--length={status.st_size - 12 * MIB}", file], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("bench")
    parser.add_argument("--gigabytes", type=float, default=10, help="size of the journal (default: %(default)s)")
    parser.add_argument("--sparse", action="store_true", help="punch holes in full journal files, so that they need little space")
    options = parser.parse_args()
    with running(options.esker) as broker:
        data, size = broker.nodes[0].data, 0
        produce = [options.bench, "produce", f"--server={broker.servers}", f"--ca={broker.ca}", "--topic=t", "--secs=5", "--warm-up=0"]
        while size < options.gigabytes * 1e9:
            subprocess.run(produce, check=True, stdout=subprocess.DEVNULL)
            # The bookie renames and deletes files while it runs.
            with broker.paused(broker.nodes):
                journals = sorted(data.rglob("*.journal"))
                size = sum(file.stat().st_size for file in journals)
                if options.sparse:
                    punch(journals)
        print(f"{size} bytes in {len(journals)} journal files")
        broker.stop(broker.nodes)
        os.sync()
        if os.geteuid() == 0:
            Path("/proc/sys/vm/drop_caches").write_text("3")
        began = time.monotonic()
        broker.start(broker.nodes)
        print(f"ready {time.monotonic() - began:.1f} s after the start")


if __name__ == "__main__":
    main()
