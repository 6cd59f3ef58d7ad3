"""Offloads a topic to an empty object store, reads it directly from there, kills the broker, restores from the store alone and compares."""

import argparse
import base64
import os
import re
import tempfile
from pathlib import Path

from harness.failure import Failure, wait_for
from harness.launcher import STANDALONE, Cluster

COUNT = 12_000
CREDENTIALS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AZURE_STORAGE_ACCOUNT_KEY")


def round_trip(broker: Cluster) -> None:
    records = "".join(f"{base64.b64encode(os.urandom(750)).decode()}\n" for _ in range(COUNT))
    recover = ["recover", f"--from={broker.bucket_url}"]

    def read_all(where: str, *options: str) -> None:
        if broker.require("consume", "history", "--from=earliest", f"--max={COUNT}", *options).out != records:
            raise Failure("the records differ", where)

    broker.bootstrap()
    broker.require("topic", "create", "history", "--partitions=1", "--config=segment.ms=2000")
    broker.require("produce", "history", stdin=records)
    wait_for("the records are not offloaded", lambda: broker.run(*recover, "--dry-run"),
             lambda result: result.ok and re.search(rf"^history/0 *0\.\.{COUNT} ", result.out, re.MULTILINE), 1, seconds=120)
    read_all("in the bucket", f"--bucket={broker.bucket_url}")
    broker.check_health()
    broker.stop(broker.nodes)
    broker.nodes[0].wipe()
    broker.require(*recover, f"--data={broker.nodes[0].data}", "--give-up-bookies")
    broker.start(broker.nodes)
    read_all("after the restore")
    broker.check_health()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("esker")
    parser.add_argument("url", help=f"an empty bucket or prefix; the credentials come from {', '.join(CREDENTIALS)}")
    options = parser.parse_args()
    environment = {name: os.environ[name] for name in CREDENTIALS if name in os.environ}
    with (tempfile.TemporaryDirectory(prefix="esker-store-") as directory,
          Cluster(options.esker, Path(directory), STANDALONE, {"gateway.objects.share-wait": "1s"}, environment=environment) as broker):
        broker.bucket_url = options.url
        try:
            round_trip(broker)
        except Failure as failure:
            raise SystemExit(f"{broker.nodes[0].log.read_text()[-3000:]}\nFAIL  {failure}") from None
    print("PASS  offload, direct read and restore")


if __name__ == "__main__":
    main()
