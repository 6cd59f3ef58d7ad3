"""Finds the manual's shell blocks that drills run.

A comment `<!-- drill: STEP -->` on the line before a block marks it. The block assigns its example values to variables, one per line, and a
drill replaces these lines with its own values.
"""

import os
import re
import shlex
import textwrap
from collections.abc import Mapping
from pathlib import Path

from drill import ROOT, Failed

MANUAL = Path(os.environ.get("ESKER_MANUAL", ROOT / "deploy/docs"))
MARKED = re.compile(r"<!-- drill: ([a-z-]+) -->\s*\n *```\w*\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
ASSIGNMENT = re.compile(r"([a-z_]+)=")
# The hosts of a drill are directories below $DRILL_HOSTS, named by their addresses.
PRELUDE = """set -euo pipefail
scp() { local to=${*: -1}; cp -- "${@:1:$#-1}" "$DRILL_HOSTS/${to%%:*}/${to#*:}"; }
ssh() { echo "a drill cannot run ssh: move this command out of the marked block" >&2; return 1; }
"""


def block(step: str) -> tuple[Path, str]:
    """The page that has the step, and the step's commands."""
    pages = sorted(MANUAL.rglob("*.md"))
    found = [(page, text) for page in pages for name, text in MARKED.findall(page.read_text()) if name == step]
    if len(found) != 1:
        raise Failed(f"{MANUAL} has {len(found)} shell blocks marked `<!-- drill: {step} -->`; expected 1")
    return found[0][0], textwrap.dedent(found[0][1])


def script(commands: str, variables: Mapping[str, str]) -> str:
    def is_example(line: str) -> bool:
        assignment = ASSIGNMENT.match(line)
        return assignment is not None and assignment[1] in variables

    values = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
    return PRELUDE + values + "".join(line for line in commands.splitlines(keepends=True) if not is_example(line))
