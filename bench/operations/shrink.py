"""Shrinks a failing script. Candidates with the same cluster steps share a cluster."""

import time
from dataclasses import replace
from itertools import accumulate
from operator import or_

from harness.script import Script, Step
from runner import Runner, is_shared

# Replacements by the index of a step. None removes the step.
Edit = dict[int, Step | None]
CANDIDATES = 24
# Timing varies, so candidates run twice unless they have more steps than this in all.
STEPS_TWICE_MAX = 500


def remove_groups(script: Script) -> list[Edit]:
    """All steps with one verb or on one topic."""
    groups: dict[str, Edit] = {}
    for index, step in enumerate(script):
        if not is_shared(step):
            for name in {step.verb, step.target if step.target.isalpha() else step.verb}:
                groups.setdefault(name, {})[index] = None
    return sorted(groups.values(), key=len, reverse=True)


def remove_runs(script: Script) -> list[Edit]:
    own = [index for index, step in enumerate(script) if not is_shared(step)]
    length = max(1, -(-len(own) // CANDIDATES))
    return [dict.fromkeys(own[first:first + length]) for first in range(0, len(own), length)]


def simplify(script: Script) -> list[Edit]:
    return [{index: replace(step, args={key: value for key, value in step.args.items() if key != name})}
            for index, step in enumerate(script) if not is_shared(step) for name in step.args]


def apply(script: Script, edit: Edit) -> Script:
    return [edited for index, step in enumerate(script) if (edited := edit.get(index, step))]


class Shrinker:
    def __init__(self, runner: Runner, script: Script, kind: str, seconds: float) -> None:
        self.runner, self.script, self.kind = replace(runner, keep=None), script, kind
        self.deadline = time.monotonic() + seconds

    def shrink(self) -> Script:
        # A failure can depend on the time that the script spent waiting for the others of its cluster.
        for instead in (None, Step("wait", "2"), Step("wait", "8")):
            if self.attempt(self.script, [dict.fromkeys(self.shared(), instead)]):
                break
        self.round(remove_groups(self.script))
        for index in reversed(self.shared()):
            if index < len(self.script) and self.script[index].verb != "wait":
                self.attempt(self.script, [{index: Step("wait", "2")}])
        while self.round(remove_runs(self.script)):
            pass
        self.round(simplify(self.script))
        for index in reversed(self.shared()):
            self.attempt(self.script, [{index: None}])
        return self.script

    def shared(self) -> list[int]:
        return [index for index, step in enumerate(self.script) if index and is_shared(step)]

    def round(self, edits: list[Edit]) -> bool:
        original = self.script
        harmless = self.attempt(original, edits[:2 * CANDIDATES])
        # Edits that keep the failure one by one often keep it together.
        self.attempt(original, list(accumulate(harmless, or_))[1:])
        return bool(harmless)

    def attempt(self, base: Script, edits: list[Edit]) -> list[Edit]:
        """Returns the edits that keep the failure, and adopts the shortest of their scripts."""
        if not edits or time.monotonic() > self.deadline:
            return []
        copies = "xy" if len(base) * len(edits) < STEPS_TWICE_MAX else "x"
        named = {f"c{index}{copy}": edit for index, edit in enumerate(edits) for copy in copies}
        outcomes = self.runner.run({name: apply(base, edit) for name, edit in named.items()})
        failed = {name: outcome for name, outcome in outcomes.items() if outcome.kind == self.kind}
        scripts = [apply(base, named[name])[:outcome.step + 1] for name, outcome in failed.items()]
        self.script = min(scripts, key=lambda script: (len(script), len(str(script))), default=self.script)
        return list({name[:-1]: named[name] for name in failed}.values())


def shrink(runner: Runner, script: Script, kind: str, seconds: float) -> Script:
    return Shrinker(runner, script, kind, seconds).shrink()
