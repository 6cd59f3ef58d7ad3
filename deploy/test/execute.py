"""Runs a command in a container, for `kubectl exec` and `docker compose run`: execute.py FOLDER NAME COMMAND...

NAME may be a glob pattern. The container that started last is used.
"""

import json
import os
import sys
from pathlib import Path

import pods


def main() -> None:
    folder, pattern, command = Path(sys.argv[1]), sys.argv[2], sys.argv[3:]
    file = max(folder.glob(f"{pattern}.*.json"), key=lambda file: file.stat().st_mtime)
    name, wanted = file.name.partition(".")[0], json.loads(file.read_text())
    program = wanted["command"][0]
    assert command[0] == Path(program).name, f"the image has no {command[0]}"
    file = folder / f"exec.{os.getpid()}.json"
    file.write_text(json.dumps(wanted | {"command": [program, *command[1:]]}))
    words = pods.entering(name, file)
    os.execvp(words[0], words)


if __name__ == "__main__":
    main()
