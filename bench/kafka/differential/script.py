"""Scripts: one step per line, `VERB [TARGET] [NAME=VALUE ...]`. A target is a topic, `TOPIC/PARTITION`, a producer or a process."""

import re
from dataclasses import dataclass, field

# These steps affect every topic of a cluster. Scripts can share a cluster only if they have the same ones, in the same order.
CLUSTER_WIDE = ("cluster", "kill", "restore")
UNITS_MS = {"m": 60_000, "h": 3_600_000, "d": 86_400_000}
NO_TIMESTAMP = -1


@dataclass(frozen=True)
class Step:
    verb: str
    target: str = ""
    args: dict[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return " ".join(filter(None, [self.verb, self.target, *(f"{name}={value}" for name, value in self.args.items())]))

    @property
    def topic(self) -> str:
        return self.target.split("/")[0]


Script = list[Step]


def parse_step(line: str) -> Step:
    verb, *words = line.split()
    target = words.pop(0) if words and "=" not in words[0] else ""
    return Step(verb, target, dict(word.split("=", 1) for word in words))


def parse(text: str) -> Script:
    return [parse_step(line) for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")]


def render(script: Script) -> str:
    return "".join(f"{step}\n" for step in script)


def cluster_steps(script: Script) -> tuple[str, ...]:
    return tuple(str(step) for step in script if step.verb in CLUSTER_WIDE)


def timestamp(text: str, began_ms: int) -> int:
    """`none`, `epoch`, or a distance from the start of the run with optional milliseconds: `-30d`, `+40m`, `-3h+1`."""
    if text in ("none", "epoch"):
        return NO_TIMESTAMP if text == "none" else 0
    match = re.fullmatch(r"([+-]\d+)([mhd])([+-]\d+)?", text)
    if not match:
        raise ValueError(f"invalid time {text!r}: expected none, epoch, or for example -30d, +40m, -3h+1")
    return began_ms + int(match[1]) * UNITS_MS[match[2]] + int(match[3] or 0)
