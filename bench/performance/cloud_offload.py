"""Whether offload to a bucket with cloud timing keeps up with full-speed produce.

    bench/performance/run cloud_offload target/release/esker target/release/esker-bench

Runs three bookies and a gateway with default settings against `esker-bench s3`, and prints the offload backlog every 10 seconds.
The bucket is in memory, so the topic keeps records for 60 seconds. Fails if the backlog gets half that old: expiry would hide its growth.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from harness.launcher import Cluster, node_names

RETENTION = 60  # seconds
# These only bound the memory of the bucket.
SETTINGS = {"gateway.objects.grave-grace": "1s", "gateway.objects.retention-interval": "5s"}
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("bench")
    parser.add_argument("--seconds", type=int, default=180, help="default 180")
    options = parser.parse_args()
    with ExitStack() as stack:
        data = stack.enter_context(tempfile.TemporaryDirectory(prefix="esker-offload-"))

        def start(*arguments: str) -> subprocess.Popen[str]:
            process = stack.enter_context(subprocess.Popen([options.bench, *arguments], stdout=subprocess.PIPE, text=True))
            stack.callback(process.terminate)
            return process

        def first_line(process: subprocess.Popen[str]) -> str:
            assert process.stdout
            return process.stdout.readline().strip()

        url = first_line(start("s3", "--first-byte-ms", "30", "--request-mbps", "80"))
        cluster = Cluster(options.esker, Path(data), node_names(gateways=1), SETTINGS, environment=CREDENTIALS, mtls=True)
        cluster.bucket_url = url
        stack.enter_context(cluster).bootstrap()
        producer = start("produce", f"--server={cluster.servers}", f"--ca={cluster.ca}", "--json", "--secs", str(options.seconds),
                         "--config", f"retention.ms={RETENTION * 1000}", "--config", f"segment.bytes={256 << 20}",
                         "--config", "local.retention.ms=0", "--config", "esker.records.undelete.ms=0")
        began, oldest = time.monotonic(), 0.0
        while producer.poll() is None:
            time.sleep(10)
            text = cluster.gateways[0].get("/metrics")
            metrics = {name: float(value) for name, value in re.findall(r"^esker_gateway_(\w+) (\S+)$", text, re.M)}
            oldest = max(oldest, metrics["offload_backlog_age_seconds"])
            print(f"{time.monotonic() - began:4.0f} s: backlog {metrics['offload_backlog_bytes'] / 1e6:5.0f} MB, "
                  f"{metrics['offload_backlog_age_seconds']:3.0f} s old; {metrics['offloaded_bytes_total'] / 1e6:.0f} MB uploaded; "
                  f"capacity {metrics['offload_capacity_bytes_per_second'] / 1e6:.0f} MB/s; "
                  f"produce limit {metrics['offload_produce_limit_bytes_per_second'] / 1e6:.0f} MB/s; "
                  f"producers throttled for {metrics['throttled_milliseconds_total']:.0f} ms", flush=True)
        print(f"produced {json.loads(first_line(producer))['produce']['megabytes_per_second']:.0f} MB/s")
    if oldest > RETENTION / 2:
        sys.exit(f"the backlog was {oldest:.0f} s old")


if __name__ == "__main__":
    main()
