#!/usr/bin/env python3
"""Reads the JSON messages of `cargo build`, and fails unless every crate that `esker` links was compiled at level 3."""

import json
import subprocess
import sys


def main() -> None:
    tree = ["cargo", "tree", "--package=esker", "--edges=normal,no-proc-macro", "--prefix=none", "--format={lib}"]
    linked = set(subprocess.run(tree, check=True, stdout=subprocess.PIPE, text=True).stdout.split()) - {"(*)"} | {"esker"}
    artifacts = [message for message in map(json.loads, sys.stdin) if message["reason"] == "compiler-artifact"]
    # A crate that a macro also uses is compiled a second time, for the build machine and without optimisation.
    optimised = {artifact["target"]["name"] for artifact in artifacts if artifact["profile"]["opt_level"] == "3"}
    if missing := sorted(linked - optimised):
        sys.exit(f"{len(missing)} of {len(linked)} crates were not compiled at level 3: {' '.join(missing)}")
    print(f"all {len(linked)} crates are optimised")


if __name__ == "__main__":
    main()
