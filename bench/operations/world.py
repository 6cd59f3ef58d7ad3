"""The state of one script, and of the clusters that it shares with others."""

import re
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from harness.failure import Failure, wait_for
from harness.launcher import Cluster, Result
from harness.script import Step
from model import Topic
from wire import Kafka

# A script's topics: two ordinary ones, a topic in the source cluster, and its mirror.
PLAIN, SOURCE, MIRROR = ("a", "b"), "source", "mirror"
UNDECIDED = re.compile(r"timed out|may have been|did not (respond|answer)|no response|connection (was )?(lost|closed)|outcome", re.I)
# Reasons that an earlier attempt of the same request cannot have caused.
REJECTED = re.compile(r"members: stop them|is protected|share their configs|can't be")


class Skipped(Exception):
    """The step does not apply, or Esker has rejected it."""


class Undecided(Exception):
    """A change was neither acknowledged nor rejected, so the model cannot judge the rest of the script."""


def check_connected(result: Result) -> None:
    """The gateways are ready whenever a step runs, so a command that reaches none of them does not count as rejected."""
    if "name another with --server" in result.err:
        raise Failure("the CLI cannot connect to a ready gateway", result.err.strip())


@dataclass
class Site:
    main: Cluster
    source: Cluster
    commands: set[str]
    worlds: list["World"] = field(default_factory=list)
    offsets_retention: float = 7 * 86_400
    subscriptions_hold: bool = True
    is_stalled: bool = False
    # The node whose clock is or was wrong.
    wrong_clock: str = ""
    has_point: bool = False
    # When the last flush began, and when the disks were copied.
    flushed: float = 0
    copied: float = 0
    # The last recovery kept the metadata changes that were acked before this time.
    recovered: float = 0

    def log(self, text: str) -> None:
        with (self.main.directory.parent / "steps.log").open("a") as file:
            file.write(f"{time.strftime('%H:%M:%S', time.gmtime())}.{int(time.time() % 1 * 1000):03} {text}\n")


class World:
    def __init__(self, site: Site, prefix: str) -> None:
        self.site, self.prefix = site, prefix
        self.main, self.source = Kafka("Esker", site.main.brokers), Kafka("the source", site.source.brokers)
        self.topics: list[Topic] = []
        self.mirrors: list[subprocess.Popen[bytes]] = []
        self.group = self.name("group")
        self.member: tuple[str, int] | None = None
        self.subscribed: list[str] = []
        # By subscription name: a new subscription has the configs of its group.
        self.filters: dict[str, set[str]] = {}
        # When each target of timers or dead letters was first known to exist.
        self.targets: dict[str, float] = {}
        self.next_id = 0
        self.tried: set[str] = set()

    def once(self, mistake: str) -> None:
        """Starting the CLI takes half of the test's CPU time, so a command that should change nothing runs once between disasters."""
        if mistake in self.tried:
            raise Skipped("tried before")
        self.tried.add(mistake)

    def name(self, alias: str) -> str:
        return f"{self.prefix}-{MIRROR if alias == SOURCE else alias}"

    def cluster(self, alias: str) -> Cluster:
        return self.site.source if alias == SOURCE else self.site.main

    def kafka(self, alias: str) -> Kafka:
        return self.source if alias == SOURCE else self.main

    def find(self, alias: str, state: str = "live") -> Topic | None:
        return next((topic for topic in reversed(self.topics) if (topic.alias, topic.state) == (alias, state)), None)

    def get(self, alias: str, state: str = "live") -> Topic:
        if not (topic := self.find(alias, state)):
            raise Skipped(f"no {state} topic")
        return topic

    def live(self) -> list[Topic]:
        return [topic for topic in self.topics if topic.state == "live"]

    def change(self, alias: str, *arguments: str) -> Result:
        """Returns if the cluster of the topic `alias` acknowledges the command."""
        began, result = time.monotonic(), self.cluster(alias).run(*arguments)
        if result.ok:
            return result
        check_connected(result)
        # After a timeout the CLI repeats its request, which can be rejected because the first one has succeeded.
        if UNDECIDED.search(result.err) or time.monotonic() - began > 10 and not REJECTED.search(result.err):
            raise Undecided(result.err.strip())
        raise Skipped(result.err.strip())

    def query(self, alias: str, *arguments: str) -> Result:
        """Repeats a read-only command while it fails: after an outage, partitions and groups need time to get leaders."""
        return wait_for(f"`esker {' '.join(arguments[:2])}` fails", lambda: self.cluster(alias).run(*arguments, "--json"),
                        lambda result: result.ok, 2)

    def advance(self) -> None:
        for topic in sorted(self.live(), key=lambda each: each.alias != SOURCE):
            topic.advance(self.site.subscriptions_hold)
        for topic in self.live():
            if topic.name not in self.subscribed:
                oldest = time.time() - self.site.offsets_retention
                topic.commits = {index: commit for index, commit in topic.commits.items() if commit.sent > oldest}

    def stop_mirrors(self) -> None:
        while self.mirrors:
            process = self.mirrors.pop()
            process.kill()
            process.wait()

    def close(self) -> None:
        self.stop_mirrors()
        self.main.close()
        self.source.close()


Action = Callable[[World, Step], None]


def partition_of(topic: Topic, step: Step) -> int:
    return int(step.args.get("partition", 0)) % topic.partitions


def position(topic: Topic, step: Step) -> int:
    """The offset after `percent` of the partition's acked records."""
    ends = [0, *sorted(each.offset + 1 for each in topic.records if each.partition == partition_of(topic, step) and not each.lost)]
    return ends[(len(ends) - 1) * int(step.args.get("percent", 100)) // 100]
