"""The scripts of the differential test on mirror topics.

Writes go to Kafka alone, and Esker's copy is aged and read. Near its end a script promotes its topics, and continues as usual."""

import itertools
import uuid
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import ageing
import producers
import shares
import topics
from generate import generate
from harness.client import error_name
from harness.failure import Failure, wait_for
from harness.script import Script, Step, render
from log import EARLIEST, LATEST, Log
from partition import Partition
from runner import STEPS, Outcome, Rendezvous, run_steps
from scene import Scene, expect
from script import CLUSTER_WIDE
from world import NotApplicable, Topic, World

WRITES = ("produce", "commit", "abort", "fence", "time-out")
# These must take effect on a mirror topic in some script.
REQUIRED = ("roll", "offload", "evict", "fold", "compact", "expire", "kill", "fetch", "consume", "offsets")


def mirrored_script(seed: int, is_kafka_3: bool) -> Script:
    """A recreated topic stops its mirror, and so does a restore. All scripts have the same outages, so that they share a cluster."""
    steps = [step for step in generate(seed) if step.verb not in (*CLUSTER_WIDE, "recreate")]
    if is_kafka_3:
        steps = list(map(for_kafka_3, steps))
    at = next(index for index, step in enumerate(steps) if step.verb == "share")
    share, expire, *reads = steps[at:]
    early, middle, late = steps[:at // 2], steps[at // 2:at * 5 // 6], steps[at * 5 // 6:at]
    return [*early, Step("kill", "all"), *reads, *middle, expire, *reads, Step("promote"), *late, share, expire, *reads,
            Step("restore"), *reads]


def for_kafka_3(step: Step) -> Step:
    """Kafka 3.9 has transaction version 1, and Produce up to version 11. For a zstd topic it rejects Fetch below version 10."""
    args = {key: "second-v1" if (key, value) == ("by", "v2") else value for key, value in step.args.items()}
    if step.verb == "produce":
        args["version"] = str(min(int(args["version"]), producers.IMPLICIT_SINCE - 1))
    if step.verb == "fetch":
        args["version"] = str(max(int(args.get("version", 12)), 10))
    if step.verb == "time-out":
        args["by"] = "v1"
    return Step(step.verb, "second-v1" if step.target == "v2" else step.target, args)


class MirroredWorld(World):
    def __init__(self, scene: Scene, together: Callable[[Callable[[], Any]], Any]) -> None:
        brokers = list(scene.source.addresses.values())
        super().__init__(brokers[0], scene.cluster, together)
        self.scene, self.prefix = scene, f"aged-{uuid.uuid4().hex[:10]}"
        self.kafka.brokers, self.writable = brokers, [self.kafka]
        self.turns = itertools.count()

    def run(self, step: Step) -> None:
        if self.esker in self.writable:
            STEPS[step.verb](self, step)
            return
        if step.verb in ("commit-offset", "committed"):
            raise NotApplicable
        if step.verb not in WRITES:
            self.catch_up()
        replaced = (self.create, self.config, self.roll, self.expire, self.promote)
        own: dict[str, Callable[[Step], None]] = {each.__name__: each for each in replaced}
        (own.get(step.verb) or partial(STEPS[step.verb], self))(step)
        self.counts[f"mirrored {step.verb}"] += 1

    def catch_up(self) -> None:
        """The mirror copies no open transaction, so these end first. Now and then a leader of the source moves."""
        for name, producer in self.producers.items():
            if producer.in_transaction:
                producers.end(self, Step("commit" if next(self.turns) % 3 else "abort", name))
        for partition in (partition for topic in self.topics.values() for partition in topic.partitions):
            if next(self.turns) % 16 == 0:
                self.scene.source.move_leader(partition.kafka.topic, partition.kafka.index)
                self.scene.leader_moves += 1
            wait_for("the mirror does not catch up", partial(lag, partition), lambda found: found == (0, 0))

    def create(self, step: Step) -> None:
        name, count = self.name(step.topic), int(step.args["partitions"])
        storage = {key: value for key, value in step.args.items() if key in topics.STORAGE}
        config = {key: value for key, value in step.args.items() if key not in (*topics.STORAGE, "partitions") and value != topics.DEFAULT}
        kafka_id = topics.create_topic(self.kafka, name, count, config | {"min.cleanable.dirty.ratio": "0"})
        for broker in self.esker.brokers:
            copy = wait_for("the mirror does not create a topic", partial(self.esker.metadata, name, broker),
                            lambda response: error_name(response.topics[0].error_code) == "NONE").topics[0]
        if storage:
            expect("Esker rejects a storage setting", topics.alter(self.esker, name, storage), "NONE")
        partitions = [Partition(Log(self.kafka, name, kafka_id, index), Log(self.esker, name, copy.topic_id, index))
                      for index in range(count)]
        self.topics[step.topic] = Topic(name, partitions, config, storage)
        for partition in partitions:
            partition.configure(config)

    def config(self, step: Step) -> None:
        topics.config(self, step)
        name = self.topic(step).name
        wanted = {key: value for key, value in self.scene.old.configs(name).items() if key in step.args}
        wait_for("a config is not copied", lambda: self.scene.new.configs(name), lambda found: wanted.items() <= found.items())
        # A gateway applies changes in order, shortly after it reports them.
        self.alter_at_source(name, {"file.delete.delay.ms": str(next(topics.barriers))})

    def alter_at_source(self, name: str, changes: dict[str, str]) -> None:
        """The mirror resets an override that only the target has."""
        expect("Kafka rejects a config", topics.alter(self.kafka, name, changes), "NONE")
        for client in (self.kafka, self.esker):
            topics.wait_for_config(client, name, changes)

    def roll(self, step: Step) -> None:
        topic = self.topic(step)
        segments = partial(ageing.live_segments, self)
        if all(segment.closed for partition in topic.partitions for segment in segments(partition.esker)):
            raise NotApplicable
        self.alter_at_source(topic.name, {"segment.ms": "1"})
        try:
            ageing.age(self, step, {}, segments, lambda segment: segment.closed)
        finally:
            self.alter_at_source(topic.name, {"segment.ms": topics.DEFAULT})

    def expire(self, step: Step) -> None:
        """A mirror has no retention of its own (R92), and the source never cleans."""
        ageing.wait_for_retention_check(self)
        for partition in self.topic(step).partitions:
            expect("retention has trimmed a mirror", lag(partition), (0, 0))

    def promote(self, _: Step) -> None:
        for partition in (partition for topic in self.topics.values() for partition in topic.partitions):
            partition.read_kafka()
            # The ordinary comparison allows for other producer ids, and for each broker's own timestamps.
            records = partition.esker.snapshot().records
            expect("a copied record differs", records, tuple(partition.history[record.offset] for record in records))
        self.scene.mirror("promote", f"{self.prefix}-*", "--producers-stopped")
        self.producers.clear()
        self.writable.append(self.esker)


def lag(partition: Partition) -> tuple[int, int]:
    """Of the log start, and of the end."""
    start, end = (partition.kafka.list_offset(at).offset - partition.esker.list_offset(at).offset for at in (EARLIEST, LATEST))
    return start, end


def aged(scene: Scene) -> str:
    shares.libs = scene.args.tools
    scripts = {seed: mirrored_script(seed, scene.source.version.startswith("3.")) for seed in range(1, scene.args.seeds + 1)}
    rendezvous, outcomes = Rendezvous(len(scripts)), {seed: Outcome(scene.directory) for seed in scripts}
    # Waits until all brokers have registered.
    scene.old.create("ready")
    scene.configure("aged")
    scene.run()

    def run(seed: int) -> None:
        world = MirroredWorld(scene, rendezvous.together)
        (scene.directory / f"seed-{seed}.script").write_text(render(scripts[seed]))
        run_steps(world, scripts[seed], world.run, rendezvous, outcomes[seed])

    with ThreadPoolExecutor(len(scripts)) as pool:
        list(pool.map(run, scripts))
    findings = [f"seed {seed}, step {each.step + 1} ({scripts[seed][each.step]}): {each.kind}: {each.detail[:1500]}"
                for seed, outcome in outcomes.items() for each in outcome.findings.values()]
    if findings:
        raise Failure("scripts failed", "\n".join(["", *findings]))
    counts = sum((outcome.counts for outcome in outcomes.values()), Counter[str]())
    expect("steps never took effect", [name for name in [*(f"mirrored {verb}" for verb in REQUIRED), "share"] if not counts[name]], [])
    on_mirrors = ", ".join(f"{verb} {counts[f'mirrored {verb}']}" for verb in REQUIRED)
    return f"{len(scripts)} scripts agree; steps on mirror topics: {on_mirrors}; share groups after the promotion: {counts['share']}"
