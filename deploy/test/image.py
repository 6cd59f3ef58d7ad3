"""The image without a container engine: its recipe's commands run in a clean Debian root, and what they make runs by chroot."""

import json
import re
import shutil
import signal
import subprocess
from pathlib import Path

from hosts import copy, until

RECIPE = Path(__file__).resolve().parent.parent / "package/Containerfile"
ADDRESS = "127.0.0.9"


def instructions() -> dict[str, list[str]]:
    """Of each word of the recipe what stands behind it."""
    text = re.sub(r"^#.*\n", "", RECIPE.read_text(), flags=re.MULTILINE).replace("\\\n", "")
    found: dict[str, list[str]] = {}
    for line in filter(None, text.splitlines()):
        word, _, rest = line.partition(" ")
        found.setdefault(word, []).append(rest)
    return found


def image(packages: list[Path], version: str, folder: Path, debian: Path) -> None:
    recipe = instructions()
    work = folder / "image-builder"
    copy(debian, work)
    for package in packages:
        shutil.copy(package, work / "tmp")
    # The clean root has what the first command would fetch.
    assert "ca-certificates" in recipe["RUN"][0] and (work / "etc/ssl/certs/ca-certificates.crt").is_file()
    command, = recipe["RUN"][1:]
    ambiguous = subprocess.run(["chroot", work, "env", *recipe["ARG"], "sh", "-c", command], stderr=subprocess.PIPE, text=True)
    assert ambiguous.returncode != 0 and "--build-arg VERSION" in ambiguous.stderr, ambiguous.stderr
    subprocess.run(["chroot", work, "env", f"VERSION={version}", "sh", "-c", command], check=True)
    root, user, program = work / "image", recipe["USER"][0], json.loads(recipe["ENTRYPOINT"][0])
    inside = ["chroot", f"--userspec={user}", str(root), *program]
    doors = [f"--quic={ADDRESS}:4433", f"--kafka={ADDRESS}:9092", f"--http={ADDRESS}:8080"]
    with (folder / "image.log").open("w") as log:
        server = subprocess.Popen([*inside, "standalone", "--data=/var/lib/esker/all", *doors], stdout=log, stderr=log)
    try:
        client = [f"--server={ADDRESS}:4433", "--ca=/var/lib/esker/all/tls/ca.pem"]
        health = [*inside, "health", "--ready", f"--http={ADDRESS}:8080"]
        until("the server is ready", lambda: server.poll() is not None or subprocess.run(health, capture_output=True).returncode == 0)
        assert server.poll() is None, (folder / "image.log").read_text()
        subprocess.run([*inside, "topic", "create", "greetings", *client], check=True, stderr=subprocess.DEVNULL)
        subprocess.run([*inside, "produce", "greetings", *client], input=b"hello\n", check=True, stderr=subprocess.DEVNULL)
        read = [*inside, "consume", "greetings", "--from=earliest", "--to-end", *client]
        assert subprocess.run(read, stdout=subprocess.PIPE, check=True).stdout == b"hello\n"
    finally:
        server.send_signal(getattr(signal, recipe["STOPSIGNAL"][0]))
        status = server.wait(60)
    assert status == 0, f"the server ended with status {status}"
