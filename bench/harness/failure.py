"""How a script fails, and waiting for a condition."""

import os
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
# Seconds. Only a failing run waits this long, so it allows for an overloaded machine.
PATIENCE = int(os.environ.get("ESKER_PATIENCE", 90))


class Failure(Exception):
    """`kind` has no values in it: shrinking keeps a shorter script only if it fails with the same kind."""

    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(f"{kind}: {detail}")
        self.kind, self.detail = kind, detail


def wait_for(kind: str, probe: Callable[[], T], reached: Callable[[T], object], pause_max: float = 0.4, seconds: float = PATIENCE) -> T:
    """Returns the first result of `probe` that satisfies `reached`."""
    deadline, pause = time.monotonic() + seconds, 0.02
    while not reached(state := probe()):
        if time.monotonic() > deadline:
            raise Failure(kind, f"after {seconds:g} s: {state}")
        time.sleep(pause)
        pause = min(2 * pause, pause_max)
    return state
