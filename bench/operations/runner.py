"""Runs scripts that have the same cluster steps on one new cluster, each in a thread."""

import shutil
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import audit
import disasters
import recovery
from catalogue import CLUSTER_STEPS, CONFIGS, DISASTERS, SETTINGS, STEPS, WITHOUT_BUCKET
from harness.failure import Failure
from harness.launcher import ONE_THREAD, SMALL, SPOOL_ALL, STANDALONE, Cluster, node_names
from harness.script import Script, Step
from wire import BROKER, Kafka
from world import Site, Skipped, Undecided, World

NODES = node_names(bookies=4)
# Hours and days become seconds.
FAST = {
    **SMALL,
    "gateway.retention.interval": "500ms", "gateway.retention.replica-grace": "1s", "gateway.groups.expiry-interval": "1s",
    "gateway.groups.initial-rebalance-delay": "0s", "gateway.groups.copy-interval": "5s", "gateway.objects.retention-interval": "1s",
    "gateway.objects.grave-grace": "3s", "gateway.objects.sweep-age-min": "20s", "gateway.objects.sweep-age": "20s",
    "gateway.objects.sweep-interval": "10s", "gateway.objects.share-wait": "500ms", "gateway.objects.retry-max": "1s",
    "bookie.upkeep.gc-interval": "2s", "bookie.upkeep.repair-interval": "1s",
}
# Lets background work act on the last steps before the audit.
SETTLE = Step("wait", "3")


@dataclass
class Outcome:
    """`kind` is empty if the script has passed, and `step` is the index of the step at which it ended."""

    kind: str = ""
    detail: str = ""
    is_undecided: bool = False
    step: int = 0
    ended: float = 0
    applied: Counter[str] = field(default_factory=Counter)


def is_shared(step: Step) -> bool:
    return step.verb == "cluster" or step.verb in CLUSTER_STEPS


class Player:
    def __init__(self, site: Site, name: str, script: Script) -> None:
        self.world, self.script, self.outcome = World(site, name), [*script, SETTLE], Outcome()
        site.worlds.append(self.world)

    def guarded(self, action: Callable[["Player"], None]) -> None:
        if self.outcome.ended:
            return
        try:
            action(self)
        except Failure as failure:
            self.end(failure.kind, failure.detail)
        except Skipped as rejection:
            self.end("a valid command is rejected", str(rejection))
        except Undecided as reason:
            self.outcome.is_undecided = True
            self.end("", str(reason))

    def end(self, kind: str = "", detail: str = "") -> None:
        if not self.outcome.ended:
            self.world.site.log(f"{self.world.prefix} ends: {kind} {detail}")
            self.outcome.kind, self.outcome.detail, self.outcome.ended = kind, detail, time.time()
            self.world.close()

    def play_round(self) -> None:
        site = self.world.site
        self.outcome.step += 1
        while not is_shared(step := self.script[self.outcome.step]):
            self.world.advance()
            try:
                if not site.commands.issuperset(STEPS[step.verb].commands) or site.is_stalled and step.verb not in WITHOUT_BUCKET:
                    raise Skipped("not available")
                STEPS[step.verb].action(self.world, step)
                self.outcome.applied[step.verb] += 1
                site.log(f"{self.world.prefix} {step}")
            except Skipped as reason:
                site.log(f"{self.world.prefix} {step} SKIPPED {reason}")
            self.outcome.step += 1
        self.world.advance()


@dataclass(frozen=True)
class Runner:
    esker: Path
    surface: set[str]
    # Where the logs and data of a failed run are kept.
    keep: Path | None = None

    def supported(self, step: Step) -> Step:
        """The step without the configs and settings that an older binary lacks."""
        absent = {*CONFIGS, *SETTINGS} - self.surface
        return replace(step, args={key: value for key, value in step.args.items() if key not in absent})

    def run(self, scripts: dict[str, Script]) -> dict[str, Outcome]:
        scripts = {name: [self.supported(step) for step in script] for name, script in scripts.items()}
        first, *shared = filter(is_shared, next(iter(scripts.values())))
        defaults = {key: value for key, value in first.args.items() if key.startswith("log.")}
        settings = {key: value for key, value in first.args.items() if key not in defaults}
        spools = "gateway.append.spool-wait" in settings and not first.target
        with tempfile.TemporaryDirectory(prefix="esker-operations-") as directory:
            names = [first.target] if first.target else NODES
            with (Cluster(self.esker, Path(directory, "main"), names, FAST | settings, environment=ONE_THREAD) as main,
                  Cluster(self.esker, Path(directory, "source"), STANDALONE, FAST, environment=ONE_THREAD) as source):
                if spools:
                    main.settings = {**main.settings, **SPOOL_ALL}
                    main.spread_over_zones()
                site = Site(main, source, self.surface)
                disasters.note_settings(site, settings)
                players = [Player(site, name, script) for name, script in scripts.items()]
                try:
                    prepare(site, defaults)
                    play(site, players, [*shared, SETTLE])
                except Failure as failure:
                    for player in players:
                        player.end(failure.kind, failure.detail)
            if self.keep and any(player.outcome.detail for player in players):
                shutil.copytree(directory, tempfile.mkdtemp(prefix=f"{next(iter(scripts))}-", dir=self.keep), symlinks=True,
                                ignore=shutil.ignore_patterns("*.image", "*.journal", "*.spare", "cache"), dirs_exist_ok=True)
        return {name: player.outcome for name, player in zip(scripts, players, strict=True)}


def prepare(site: Site, defaults: dict[str, str]) -> None:
    """The scripts start on a cluster whose internal topics exist and are in a backup."""
    site.source.bootstrap()
    site.main.bootstrap()
    kafka = Kafka("Esker", site.main.brokers)
    if defaults and (error := kafka.configure("", defaults, BROKER)) != "NONE":
        raise Failure("the cluster's defaults are rejected", error)
    kafka.init_producer("first")
    kafka.committed("first", "first", 0)
    kafka.close()
    disasters.flush(site, Step("flush"))


def play(site: Site, players: list[Player], shared: Script) -> None:
    def together(action: Callable[[Player], None]) -> None:
        with ThreadPoolExecutor(len(players)) as threads:
            list(threads.map(partial(Player.guarded, action=action), players))
        site.main.check_health()
        site.source.check_health()

    def reconcile(is_restore: bool) -> None:
        listed = {each["id"]: (state, each["partitions"]) for state, options in (("live", []), ("deleted", ["--deleted"]))
                  for each in players[0].world.query("", "topic", "list", *options).documents()}
        together(lambda player: recovery.reconcile(player.world, is_restore, listed))

    for step in shared:
        together(Player.play_round)
        if all(player.outcome.ended for player in players):
            return
        site.log(f"* {step}")
        disasters.heal(site)
        try:
            CLUSTER_STEPS[step.verb].action(site, step)
        except Skipped as reason:
            site.log(f"* SKIPPED {reason}")
            continue
        site.log("* done")
        players[0].outcome.applied[step.verb] += 1
        if step.verb in ("restore", "roll-back", "rebuild"):
            reconcile(step.verb != "rebuild")
        if step.verb in DISASTERS:
            together(lambda player: audit.check_all(player.world))
        if step is SETTLE:
            disasters.correct_clock(site)
    together(lambda player: audit.finish(player.world))
    for player in players:
        player.end()
