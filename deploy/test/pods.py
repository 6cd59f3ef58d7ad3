"""Containers without an engine: processes with roots and addresses of their own, behind one router in this process's network.

The calling process has entered namespaces of its own before (`hosts.alone`), so that all of this ends with it.
"""

import itertools
import json
import os
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

import hosts

HERE = Path(__file__).resolve().parent
PREFIX = "10.77.0."
ROUTER = f"{PREFIX}1"
PROGRAM = "/usr/bin/esker"
AUTHORITIES = Path("/etc/ssl/certs/ca-certificates.crt")
# As the image has it.
USER = 65532
HOME = "/var/lib/esker"


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)


@dataclass
class Container:
    """What a container is told by whoever starts it."""

    command: list[str]
    environment: dict[str, str] = field(default_factory=dict)
    # Source, target, whether it is read-only.
    mounts: list[tuple[Path, str, bool]] = field(default_factory=list)
    user: int = USER
    groups: list[int] = field(default_factory=list)
    folder: str = HOME


class Network:
    """Hands out addresses, and tells everybody everybody's names."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.names = folder, folder / "hosts"
        self.known: dict[str, list[str]] = {}
        self.addresses: dict[str, str] = {}
        self.numbers = itertools.count(2)
        run("ip", "address", "add", f"{ROUTER}/32", "dev", "lo")
        # Packets to an address that is no longer in use vanish, as in a VPC.
        run("ip", "route", "add", "blackhole", f"{PREFIX}0/24")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        self.names.write_text("127.0.0.1 localhost\n")
        # For clients that run beside the containers.
        run("mount", "--bind", self.names, "/etc/hosts")
        # `ip netns` wants to keep its files there.
        Path("/run/netns").mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "esker-test", "/run/netns")

    def join(self, name: str) -> str:
        """The address of the network namespace `name`, which is created if necessary. No address is used twice."""
        if name in self.addresses:
            return self.addresses[name]
        number = next(self.numbers)
        address = self.addresses[name] = f"{PREFIX}{number}"
        outside = f"""netns add {name}
            link add port{number} up type veth peer name eth0 netns {name}
            address add {ROUTER} peer {address} dev port{number}"""
        inside = f"""link set lo up
            link set eth0 up
            address add {address} peer {ROUTER} dev eth0
            route add default via {ROUTER}"""
        subprocess.run(["ip", "-batch", "-"], input=outside, text=True, check=True)
        subprocess.run(["ip", "-n", name, "-batch", "-"], input=inside, text=True, check=True)
        return address

    def leave(self, name: str) -> None:
        run("ip", "link", "delete", f"port{self.addresses.pop(name).removeprefix(PREFIX)}")
        run("ip", "netns", "delete", name)

    def call(self, name: str, addresses: list[str]) -> None:
        """By this name these are found from now on, by all that run."""
        self.known[name] = addresses
        lines = [f"{address} {name}\n" for name, found in self.known.items() for address in found]
        # In its place: containers have this very file.
        with self.names.open("r+") as file:
            file.write("127.0.0.1 localhost\n" + "".join(lines))
            file.truncate()


class Image:
    """The files of deploy/package/Containerfile, from this machine."""

    def __init__(self, program: Path, folder: Path) -> None:
        self.root, self.copies = folder / "image", folder / "roots"
        linked = subprocess.run(["ldd", program], stdout=subprocess.PIPE, text=True, check=True).stdout
        files = {PROGRAM: program, **{path: Path(path) for path in re.findall(r"(/\S+) \(0x", linked)}}
        if AUTHORITIES.is_file():
            files[str(AUTHORITIES)] = AUTHORITIES
        for path, source in files.items():
            target = Path(f"{self.root}{path}")
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, target)
        (self.root / "etc/nsswitch.conf").write_text("hosts: files dns\n")
        (self.root / "etc/passwd").write_text(f"esker:x:{USER}:{USER}::{HOME}:/sbin/nologin\n")
        for name in ("proc", "dev", "tmp", HOME.strip("/")):
            (self.root / name).mkdir(parents=True, exist_ok=True)
        (self.root / "tmp").chmod(0o1777)
        os.chown(self.root / HOME.strip("/"), USER, USER)

    def copy(self, name: str, mounts: list[tuple[Path, str, bool]]) -> Path:
        """A root of its own, with places to mount at."""
        root = self.copies / name
        if not root.exists():
            self.copies.mkdir(exist_ok=True)
            run("cp", "-al", self.root, root)
        for source, target, _ in mounts:
            place = Path(f"{root}{target}")
            if source.is_dir():
                place.mkdir(parents=True, exist_ok=True)
            elif not place.exists():
                place.parent.mkdir(parents=True, exist_ok=True)
                place.touch()
        return root


def entering(name: str, file: Path) -> list[str]:
    """The command of a process on that machine, as the file says it."""
    return ["nsenter", f"--net=/run/netns/{name}", "unshare", "--mount", sys.executable, "-B", str(HERE / "enter.py"), str(file)]


def describe(network: Network, image: Image, name: str, container: Container) -> Path:
    """The file by which `enter.py` becomes this container, on the machine that has its name."""
    mounts = [(Path("/dev"), "/dev", False), (network.names, "/etc/hosts", True), *container.mounts]
    root = image.copy(name, mounts)
    wanted = {
        "root": str(root), "mounts": [(str(source), target, read_only) for source, target, read_only in mounts],
        "command": container.command, "environment": {"PATH": "/usr/bin", "HOSTNAME": name, **container.environment},
        "user": container.user, "group": container.user, "groups": container.groups, "folder": container.folder,
    }
    network.join(name)
    file = network.folder / f"{name}.{os.urandom(4).hex()}.json"
    file.write_text(json.dumps(wanted))
    return file


def start(network: Network, image: Image, name: str, container: Container, log: Path) -> subprocess.Popen[bytes]:
    """The container's process; signals reach it."""
    command = entering(name, describe(network, image, name, container))
    with log.open("a") as out:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out)


def enter(folder: Path, program: Path) -> tuple[Network, Image]:
    """Namespaces of this process's own, with memory for files below `folder`; says SKIP and why where there are none."""
    hosts.alone(folder)
    try:
        return Network(folder), Image(program, folder)
    except subprocess.CalledProcessError as error:
        hosts.skip(f"this machine cannot route between network namespaces: {error}")
