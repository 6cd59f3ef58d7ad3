"""The script of a seed. It depends on nothing else."""

import random

from harness.script import Script, parse_step
from offsets import KINDS
from producers import CODECS

DAY_MS = 86_400_000
# The cluster-wide steps of a seed. There are few variants, so that many seeds can share a cluster.
CLUSTERS = [
    ["cluster fold-segments=1 tail-cache=0", "restore"],
    ["cluster fold-segments=1", "kill all"],
    ["cluster fold-segments=3 tail-cache=0", "kill gateway-2", "kill bookie"],
    ["cluster fold-segments=3", "kill gateway", "restore"],
    ["cluster fold-segments=1", "restore", "restore"],
    ["cluster fold-segments=1 tail-cache=0", "kill metadata"],
]
# Each topic is of one type. Its first settings apply at creation, and the `config` step sets any of them.
TOPIC_TYPES = [
    ["", f"retention.ms={7 * DAY_MS}", "cleanup.policy=compact", "cleanup.policy=delete"],
    [f"retention.ms={7 * DAY_MS}", f"retention.ms={2 * DAY_MS}", "retention.ms=-1"],
    [f"retention.ms={2 * DAY_MS}", f"retention.ms={7 * DAY_MS}", "cleanup.policy=compact,delete"],
    ["retention.bytes=3000", "retention.bytes=1000", "retention.bytes=default"],
    ["cleanup.policy=compact", "delete.retention.ms=0", f"min.compaction.lag.ms={2 * DAY_MS}", "min.compaction.lag.ms=0"],
    ["cleanup.policy=compact delete.retention.ms=0", "delete.retention.ms=default", "cleanup.policy=delete"],
    [f"cleanup.policy=compact,delete retention.ms={7 * DAY_MS}", "cleanup.policy=compact", "delete.retention.ms=0"],
]
SETTINGS = [
    "message.timestamp.type=LogAppendTime", "message.timestamp.type=CreateTime", "max.message.bytes=2500", "max.message.bytes=default",
    "compression.type=producer", "compression.type=uncompressed", *(f"compression.type={codec}" for codec in CODECS[1:]),
]
INVALID_SETTINGS = ["retention.ms=soon", "cleanup.policy=shred", "no.such.setting=1"]
WEIGHTS = {
    "produce": 34, "end": 8, "read": 14, "age": 15, "config": 3, "group": 5,
    "delete_records": 2, "move": 2, "time_out": 0.6, "recreate": 0.5,
}


def generate(seed: int) -> Script:
    return [parse_step(line) for line in Generator(seed).script()]


def with_members(script: Script, seed: int) -> Script:
    """Inserts the steps of a group's members. They have their own topic, and only outages affect them."""
    rng = random.Random(f"members {seed}")
    protocol, result = rng.choice(["classic", "consumer", "consumer"]), []
    present: set[str] = set()
    for step in script:
        result.append(step)
        if step.verb == "restore":
            present.clear()
        if rng.random() < 0.7:
            continue
        member, draw = rng.choice("xyz"), rng.random()
        if draw < 0.2 or not present or (draw < 0.4 and member not in present):
            verb, variant = ("leave", "by=admin") if member in present else ("join", "static=yes")
            line = f"{verb} {protocol}/{member} {rng.choice(['', variant])}"
            present ^= {member}
        elif draw < 0.9:
            line = (f"member-commit {protocol}/{rng.choice([member, *sorted(present)])} age={rng.choice([0, 1, 1, 2, 3])} "
                    f"partitions={''.join(rng.sample('0123', rng.choice([1, 1, 1, 2])))} offset={rng.randrange(1000)} "
                    f"{rng.choice(['', 'by=v1', 'by=v2'])}")
        else:
            line = f"member-end {protocol} {rng.choice(['', '', 'abort=yes'])}"
        result.append(parse_step(line))
    return [*result, parse_step(f"member-end {protocol}")]


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = rng = random.Random(seed)
        self.cluster = CLUSTERS[seed % len(CLUSTERS)]
        # Each seed emphasises other operations, producers and times, so that rare combinations occur in some of them.
        self.weights = [weight * rng.choice([1, 1, 2] if weight > 10 else [0, 1, 2]) for weight in WEIGHTS.values()]
        self.producers = rng.choices(["plain", "idempotent", "v1", "v2"], k=rng.randint(2, 4))
        self.eras = rng.choices(["expired", "expired", "days", "hours", "future", "none"], k=3) + ["hours"]
        self.keys = rng.choice([2, 4, 12])
        self.types = {topic: rng.choice(TOPIC_TYPES) for topic in rng.choice(["a", "a", "ab"])}
        self.sizes = {topic: rng.choice([1, 1, 2]) for topic in self.types}
        self.partitions = [f"{topic}/{index}" for topic, size in self.sizes.items() for index in range(size)]
        self.times = ["epoch", "+0m"]
        # Starting a JVM takes seconds.
        self.share_client = "java" if seed % 13 == 0 else "librdkafka"

    def script(self) -> list[str]:
        lines = [self.cluster[0], *(self.create("create", topic) for topic in self.types)]
        for outage in [*self.cluster[1:], None]:
            for name in self.random.choices(list(WEIGHTS), self.weights, k=60 // len(self.cluster)):
                lines += getattr(self, name)()
            # Otherwise most outages would find recent records on bookies only, and their transactions still open.
            lines += [line for last in (self.age, self.end, self.age) if self.random.random() < 0.6 for line in last()]
            # Retention checks are 30 s apart, so a script waits for one only at its end.
            lines += [outage] if outage else [f"expire {self.random.choice(list(self.types))}"]
            for partition in self.partitions:
                lines += [f"fetch {partition} isolation=committed advance=record", f"offsets {partition} at=max-timestamp",
                          f"consume {partition} isolation={self.isolation()}", f"committed {partition}"]
        # Before the last wait for retention, which can leave nothing to consume.
        lines.insert(next(index for index, line in enumerate(lines) if line.startswith("expire")), self.share())
        return lines

    def share(self) -> str:
        rng = self.random
        acks = "".join(rng.choices("aaajox", k=rng.choice([1, 3, 7])))
        return (f"share {self.partition()} client={self.share_client} isolation={self.isolation()} acks={acks} "
                f"max-records={rng.choice([1, 4, 500])}")

    def partition(self) -> str:
        return self.random.choice(self.partitions)

    def topic(self) -> str:
        return self.partition().split("/")[0]

    def isolation(self) -> str:
        return self.random.choice(["committed", "committed", "uncommitted"])

    def create(self, verb: str, topic: str) -> str:
        rng = self.random
        storage = [rng.choice(["esker.offload=false", "esker.offload=true", "esker.offload=true local.retention.ms=0"]),
                   rng.choice(["", "", "segment.bytes=1024"])]
        return " ".join([verb, topic, f"partitions={self.sizes[topic]}", self.types[topic][0], rng.choice(SETTINGS + [""] * 30), *storage])

    def recreate(self) -> list[str]:
        return [self.create("recreate", self.topic())]

    def config(self) -> list[str]:
        topic = self.topic()
        own = [setting for setting in self.types[topic] if setting]
        return [f"config {topic} {self.random.choice(self.random.choice([own, own, SETTINGS, SETTINGS, INVALID_SETTINGS]))}"]

    def time(self, era: str) -> str:
        rng = self.random
        time = {"expired": f"-{rng.randint(20, 30)}d", "days": f"-{rng.randint(3, 5)}d", "hours": f"-{rng.randint(1, 20)}h",
                "future": f"+{rng.randint(40, 50)}m", "none": "none"}[era]
        self.times += [time, f"{time}+1"] if era != "none" else []
        return time

    def records(self, may_be_invalid: bool) -> str:
        rng = self.random
        eras = self.eras if rng.random() < 0.3 else [rng.choice(self.eras)]
        records = [[f"k{rng.randrange(self.keys)}", rng.choice(["null", "0", "20", "100", "151", "200"]), self.time(rng.choice(eras))]
                   for _ in range(rng.choice([1, 1, 2, 3, 5]))]
        # Depending on the topic's configuration: no key, too large, too far in the future.
        if may_be_invalid and rng.random() < 0.15:
            field, value = rng.choice([(0, "null"), (1, "4000"), (2, "+3h")])
            rng.choice(records)[field] = value
        return ",".join(":".join(record) for record in records)

    def produce(self) -> list[str]:
        rng = self.random
        by, codec = rng.choice(self.producers), rng.choice(CODECS)
        resend = " resend=yes" if by == "idempotent" and rng.random() < 0.4 else ""
        return [f"produce {self.partition()} by={by} codec={codec} version={rng.randint(7 if codec == 'zstd' else 3, 13)}{resend} "
                f"records={self.records(may_be_invalid=by in ('plain', 'idempotent'))}"]

    def transactional(self) -> list[str]:
        return [producer for producer in self.producers if producer in ("v1", "v2")]

    def end(self) -> list[str]:
        verb = self.random.choice(["commit", "commit", "commit", "abort", "abort", "abort", "fence"])
        return [f"{verb} {self.random.choice(self.transactional())}"] if self.transactional() else []

    def time_out(self) -> list[str]:
        return [f"time-out {self.partition()} by={'v1' if 'v1' in self.producers else 'v2'} records={self.records(may_be_invalid=False)}"]

    def delete_records(self) -> list[str]:
        before = self.random.choice(["all", "beyond", *(f"{self.random.randint(0, 70)}%" for _ in range(8))])
        return [f"delete-records {self.partition()} before={before}", *self.read()]

    def group(self) -> list[str]:
        rng, partition = self.random, self.partition()
        how = rng.choice([f"version={rng.randint(2, 9)}", *(f"by={producer}" for producer in self.transactional())])
        return [f"commit-offset {partition} offset={rng.randrange(100)} {how}",
                f"committed {self.partition()} version={rng.randint(1, 9)}{rng.choice(['', ' stable=yes'])}"]

    def read(self) -> list[str]:
        rng = self.random
        common, start = f"{self.partition()} isolation={self.isolation()}", rng.choice(["0%", f"{rng.randint(0, 100)}%"])
        fetch = f"fetch {common} version={rng.randint(4, 17)}"
        return rng.choice([
            [f"{fetch} from={start} max-bytes={rng.choice([1, 300, 1000])}", f"{fetch} from={rng.choice(['below', 'beyond', '100%'])}"],
            [f"{fetch} from={start} advance=record"],
            [f"consume {common} from={start}"],
            [f"offsets {common} version={rng.randint(1, 11)} at={kind}" for kind in rng.sample(list(KINDS), 3)],
            [f"offsets {common} version={rng.randint(1, 11)} at={time}" for time in rng.choices(self.times, k=3)],
        ])

    def age(self) -> list[str]:
        topic = self.topic()
        compacted = any("compact" in setting for setting in self.types[topic])
        verb = self.random.choice(["", "", "offload", "evict", "fold", *(["compact"] * 2 * compacted)])
        roll = [f"roll {topic}"] if not verb or self.random.random() < 0.6 else []
        return roll + ([f"{verb} {topic}", *self.read()] if verb else [])

    def move(self) -> list[str]:
        return [f"move {self.partition()}", *self.read()]
