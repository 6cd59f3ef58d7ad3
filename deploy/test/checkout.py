"""Paths of the checkout, and the progress log of a test. Importing this module makes the package `harness` available."""

import os
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
# In the environment, because some tests execute themselves again.
STARTED = float(os.environ.setdefault("ESKER_TEST_STARTED", str(time.monotonic())))
sys.path.append(str(ROOT / "bench"))


def say(what: str) -> None:
    print(f"  {time.monotonic() - STARTED:5.1f} s  {what}", flush=True)


def skipped(why: str) -> None:
    print(f"SKIP  deploy/test/{Path(sys.argv[0]).name}: {why}", flush=True)


def passed() -> None:
    print(f"PASS  deploy/test/{Path(sys.argv[0]).name} in {time.monotonic() - STARTED:.0f} s")
