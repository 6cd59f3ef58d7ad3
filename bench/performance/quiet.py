"""What many quiet partitions cost.

    bench/performance/run quiet target/release/esker restart
    bench/performance/run quiet target/release/esker requests

`restart`: the peak anonymous memory after SIGKILL, with one record in each of many topics, against the memory before it. A restart
closes all segments, so it is also compared with a process that has closed them by `segment.ms`.
`requests`: bucket requests per hour if each partition closes one small segment an hour. All intervals are shortened alike."""

import argparse
import re
import tempfile
import threading
import time
from pathlib import Path

from harness.client import Client
from harness.launcher import STANDALONE, Cluster, running
from kafka.protocol.admin import CreateTopicsRequest
from kafka.protocol.producer import ProduceRequest
from memory import batch

# Their defaults, in minutes.
INTERVALS = {"fold-age": 60, "quiet-fold-age": 480, "grave-grace": 60, "share-wait": 0.5, "sweep-interval": 360}
WARM_UP_HOURS, HOURS = 18, 16


def create(broker: Cluster, count: int, configs: dict[str, int]) -> list[list[str]]:
    """Returns the names of the topics, in the groups that share a request."""
    client = Client("Esker", broker.brokers)
    groups = [[f"topic-{number}" for number in range(first, min(first + 500, count))] for first in range(0, count, 500)]
    topic = {"num_partitions": 1, "replication_factor": -1, "configs": [{"name": key, "value": str(ms)} for key, ms in configs.items()]}
    for names in groups:
        request = {"topics": [topic | {"name": name} for name in names], "timeout_ms": 60_000}
        created = client.call(client.any_broker, CreateTopicsRequest, 4, request, lambda whole: max(whole.topics, key=has_failed))
        assert not created.error_code, created
    return groups


def has_failed(part: object) -> bool:
    return getattr(part, "error_code", 0) != 0


def write(broker: Cluster, groups: list[list[str]]) -> None:
    client, data = Client("Esker", broker.brokers), [{"index": 0, "records": batch(100)}]
    for names in groups:
        request = {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": name, "partition_data": data} for name in names]}
        stored = client.call(client.any_broker, ProduceRequest, 8, request,
                             lambda whole: max((each.partition_responses[0] for each in whole.responses), key=has_failed))
        assert not stored.error_code, stored
    client.close()


def memory(options: argparse.Namespace, restarts: bool) -> tuple[int, int]:
    """MiB with one segment in each partition, and the peak until each has a second one."""
    with tempfile.TemporaryDirectory(prefix="esker-quiet-") as directory, Cluster(options.esker, Path(directory), STANDALONE) as broker:
        def resident() -> int:
            return int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{broker.nodes[0].pid}/status").read_text())[0]) >> 10

        def sample() -> None:
            while not done.wait(0.02):
                samples.append(resident())

        broker.bucket_url = ""
        broker.bootstrap()
        groups = create(broker, options.partitions, {} if restarts else {"segment.ms": 8000})
        write(broker, groups)
        before, samples, done = resident(), [0], threading.Event()
        broker.stop(broker.nodes if restarts else [])
        broker.spawn(broker.nodes)
        threading.Thread(target=sample, daemon=True).start()
        broker.start(broker.nodes)
        time.sleep(0 if restarts else 10)
        write(broker, groups)
        time.sleep(2)
        done.set()
        return before, max(samples)


def restart(options: argparse.Namespace) -> None:
    (before, peak), (_, rolled) = memory(options, True), memory(options, False)
    print(f"peak {peak} MiB: {peak / before:.2f} of {before} before the restart, {peak / rolled:.2f} of {rolled} after a roll")


def requests(options: argparse.Namespace) -> None:
    hour_ms = round(options.hour * 1000)
    settings = {f"gateway.objects.{key}": f"{round(minutes * hour_ms / 60)}ms" for key, minutes in INTERVALS.items()
                if not (options.old and key == "quiet-fold-age")}
    with running(options.esker, settings=settings | {"metadata.objects.snapshot-interval": f"{max(1000, hour_ms // 12)}ms"}) as broker:
        # Its interval cannot be shortened enough, and deletions would wait for it.
        broker.require("cluster", "recovery-point", "--max-age=off")
        groups = create(broker, options.partitions, {"segment.ms": hour_ms // 2, "local.retention.ms": hour_ms // 6})
        began, counts = time.monotonic(), []
        for hour in range(1, WARM_UP_HOURS + HOURS + 1):
            write(broker, groups)
            assert (left := began + hour * options.hour - time.monotonic()) > 0, "the machine is too slow: raise --hour"
            time.sleep(left)
            counts.append(broker.nodes[0].metric("esker_store_requests_total"))
        print(f"{(counts[-1] - counts[-1 - HOURS]) / HOURS / options.partitions:.2f} requests per partition and hour")
        print("Since the start:", *re.findall(r"^esker_(?:store_requests|gateway_shared_segments)_total.*", broker.nodes[0].get("/metrics"),
                                              re.M), sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("esker")
    parser.add_argument("scenario", choices=["restart", "requests"])
    parser.add_argument("--partitions", type=int, default=10_000, help="default 10,000")
    parser.add_argument("--hour", type=float, default=60, help="the seconds that stand for an hour (default 60)")
    parser.add_argument("--old", action="store_true", help="the build has no gateway.objects.quiet-fold-age")
    options = parser.parse_args()
    {"restart": restart, "requests": requests}[options.scenario](options)


if __name__ == "__main__":
    main()
