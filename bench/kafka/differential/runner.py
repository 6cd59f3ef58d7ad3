"""Runs scripts concurrently: a process for each Esker cluster, and a thread for each script that shares it."""

import multiprocessing
import shutil
import tempfile
import threading
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import ageing
import fetches
import groups
import members
import offsets
import outages
import producers
import shares
import topics
from cluster import AgeingCluster
from harness.client import Address
from harness.failure import Failure
from harness.script import Script, Step
from script import cluster_steps
from world import NotApplicable, World

STEPS: dict[str, Callable[[World, Step], None]] = {
    "create": topics.create, "recreate": topics.recreate, "config": topics.config, "delete-records": topics.delete_records,
    "produce": producers.produce, "commit": producers.end, "abort": producers.end, "fence": producers.fence, "time-out": producers.time_out,
    "commit-offset": groups.commit_offset, "committed": groups.committed,
    "join": members.join, "leave": members.leave, "member-commit": members.commit, "member-end": members.end,
    "fetch": fetches.fetch, "consume": fetches.consume, "offsets": offsets.offsets, "share": shares.share,
    "roll": ageing.roll, "offload": ageing.offload, "evict": ageing.evict, "fold": ageing.fold, "compact": ageing.compact,
    "expire": ageing.expire, "move": ageing.move, "kill": outages.kill, "restore": outages.restore,
}
# These change nothing, so a script continues after one fails: one fault does not hide the next.
READS = ("fetch", "consume", "offsets", "committed", "share")


class Finding(NamedTuple):
    kind: str
    detail: str
    # The index of the step that failed.
    step: int


@dataclass
class Outcome:
    logs: Path
    # The first of each kind. Empty if the script passed.
    findings: dict[str, Finding] = field(default_factory=dict)
    counts: Counter[str] = field(default_factory=Counter)

    def fail(self, error: Exception, step: int, context: str = "") -> None:
        if isinstance(error, Failure):
            failure = error
        else:
            failure = Failure(f"the test raised {type(error).__name__}", "".join(traceback.format_exception(error, limit=-4)))
        self.findings.setdefault(failure.kind, Finding(failure.kind, context + failure.detail, step))


class Rendezvous:
    """A barrier that runs an action, and that a script leaves when it ends."""

    def __init__(self, parties: int) -> None:
        self.condition, self.parties, self.waiting = threading.Condition(), parties, 0
        self.results: list[Any] = []

    def together(self, action: Callable[[], Any]) -> Any:
        with self.condition:
            turn = len(self.results)
            self.waiting += 1
            self.condition.wait_for(lambda: len(self.results) > turn or self.waiting == self.parties)
            if len(self.results) == turn:
                try:
                    self.results.append(action())
                except Exception as error:
                    self.results.append(error)
                self.waiting = 0
                self.condition.notify_all()
        if isinstance(self.results[turn], Exception):
            raise self.results[turn]
        return self.results[turn]

    def leave(self) -> None:
        with self.condition:
            self.parties -= 1
            self.condition.notify_all()


@dataclass
class Runner:
    esker: Path
    kafka: Address
    directory: Path
    # How many clusters run at once, and how many scripts share one.
    clusters: int
    sharing: int
    balanced: bool = False

    def run(self, scripts: list[Script]) -> Iterator[tuple[int, Outcome]]:
        """Yields the index and outcome of each script as its cluster finishes."""
        compatible: dict[tuple[str, ...], list[tuple[int, Script]]] = {}
        for index, script in enumerate(scripts):
            compatible.setdefault(cluster_steps(script), []).append((index, script))
        batches = []
        for group in compatible.values():
            count = -(-len(group) // self.sharing)
            batches += [group[first::count] for first in range(count)]
        with multiprocessing.get_context("fork").Pool(min(self.clusters, len(batches))) as pool:
            for outcomes in pool.imap_unordered(self.run_batch, batches):
                yield from outcomes
            # Leaving the block would send SIGTERM, which a Python handler misses if the worker is about to wait for a task.
            pool.close()
            pool.join()

    def run_batch(self, batch: list[tuple[int, Script]]) -> list[tuple[int, Outcome]]:
        directory = Path(tempfile.mkdtemp(prefix="cluster-", dir=self.directory))
        cluster = AgeingCluster(self.esker, directory, next((step.args for step in batch[0][1] if step.verb == "cluster"), {}))
        rendezvous, outcomes = Rendezvous(len(batch)), [Outcome(directory) for _ in batch]
        try:
            if self.balanced:
                cluster.balance()
            cluster.bootstrap()
            threads = [threading.Thread(target=self.run_script, args=(script, cluster, rendezvous, outcome), daemon=True)
                       for (_, script), outcome in zip(batch, outcomes, strict=True)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            cluster.check_health()
            for name in ("spooled_bytes", "kafka_near_bytes", "kafka_relayed") if self.balanced else ():
                count = sum(gateway.metric(f"esker_gateway_{name}_total") for gateway in cluster.gateways)
                outcomes[0].counts[f"{name} since the last restart"] = int(count)
        except Failure as failure:
            for (_, script), outcome in zip(batch, outcomes, strict=True):
                outcome.fail(failure, len(script) - 1)
        finally:
            cluster.__exit__()
        for path in (cluster.bucket, cluster.ca.parent, *(node.data for node in cluster.nodes)):
            shutil.rmtree(path, ignore_errors=True)
        return [(index, outcome) for (index, _), outcome in zip(batch, outcomes, strict=True)]

    def run_script(self, script: Script, cluster: AgeingCluster, rendezvous: Rendezvous, outcome: Outcome) -> None:
        world = World(self.kafka, cluster, rendezvous.together)
        random = Random(str(script))

        def run(step: Step) -> None:
            if self.balanced and step.topic in world.topics and random.random() < 0.2:
                change = {"esker.replication.path": random.choice(["direct", "bucket"])}
                if world.topics[step.topic].storage.get("esker.offload") != "false":
                    world.counts[f"replication path: {topics.alter(world.esker, world.topics[step.topic].name, change)}"] += 1
            STEPS[step.verb](world, step)

        run_steps(world, script, run, rendezvous, outcome)


def run_steps(world: World, script: Script, run: Callable[[Step], None], rendezvous: Rendezvous, outcome: Outcome) -> None:
    outcome.counts = world.counts
    skipped = {"cluster"}
    try:
        for index, step in enumerate(script):
            try:
                if step.verb not in skipped:
                    run(step)
                    world.counts[step.verb] += 1
            except NotApplicable:
                pass
            except Exception as error:
                outcome.fail(error, index, f"[{world.prefix}] ")
                if step.verb not in READS:
                    break
                skipped.add(step.verb)
    finally:
        rendezvous.leave()
        world.close()
