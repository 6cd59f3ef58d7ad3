"""Hosts to install packages on: Debian roots of their own, each with its own systemd, which share one loopback network.

They run in containers made by systemd-nspawn, in namespaces that the calling process has entered before (`alone`).
"""

import contextlib
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from checkout import skipped

# Where systemd-nspawn may put its processes: cgroups of version 2, beside older ones or alone.
HIERARCHIES = (Path("/sys/fs/cgroup/unified"), Path("/sys/fs/cgroup/systemd"), Path("/sys/fs/cgroup"))
TOOLS = {"debootstrap": "debootstrap", "systemd-nspawn": "systemd-container", "ip": "iproute2", "dpkg-deb": "dpkg", "strip": "binutils"}
INCLUDED = "systemd,systemd-sysv,dbus,ca-certificates"
BOOT_SECONDS = 300
# No more than a bound: bookies want free space.
MEMORY = "16G"
# A shell of root on the host whose first process is named; its command follows.
ENTER = "nsenter --target {} --mount --uts --ipc --pid --cgroup --root env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -c"
INSIDE = "ESKER_TEST_ALONE"


def skip(why: str) -> NoReturn:
    skipped(why)
    sys.exit(0)


def until(what: str, is_true: Callable[[], bool], seconds: float = 300, pause: float = 0.1) -> None:
    deadline = time.monotonic() + seconds
    while not is_true():
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(pause)


def tools(wanted: dict[str, str] = TOOLS) -> None:
    """What a test needs of the machine, installed if it can be: programs, with their packages."""
    if os.geteuid() != 0:
        skip("needs root, for machines of its own")
    missing = [package for tool, package in wanted.items() if shutil.which(tool) is None]
    if not missing:
        return
    if shutil.which("apt-get") is None:
        skip(f"missing: {', '.join(missing)}, and there is no apt-get to install them")
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL, "env": {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}}
    subprocess.run(["apt-get", "update", "-qq"], **quiet)  # type: ignore[call-overload]
    install = ["apt-get", "install", "-y", "-qq", "--no-install-recommends", *missing]
    if subprocess.run(install, **quiet).returncode != 0:  # type: ignore[call-overload]
        skip(f"can't install {', '.join(missing)}")


def alone(folder: Path) -> None:
    """Starts this program again where it has processes, mounts and a loopback network of its own, and in `folder` memory for files:
    all ends with it, and no port of the machine is used."""
    if os.environ.get(INSIDE):
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={MEMORY}", "esker-test", folder], check=True)
        return
    folder.mkdir(exist_ok=True)
    sweep(0)
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if subprocess.run([*unshare, "true"], stderr=subprocess.DEVNULL).returncode != 0:
        skip("this machine allows no namespaces")
    sys.stdout.flush()
    try:
        status = subprocess.run([*unshare, sys.executable, "-B", *sys.argv], env={**os.environ, INSIDE: str(os.getpid())}).returncode
    finally:
        sweep(os.getpid())
    sys.exit(status)


def sweep(ended: int) -> None:
    """Removes the cgroups of the run that has ended, and of those that were killed. Where something still ends, a later run does it."""
    for group in [group for place in HIERARCHIES for group in place.glob("eskertest-*")]:
        run = group.name.split("-")[1]
        if int(run) == ended or not Path(f"/proc/{run}").exists():
            for path in sorted((path for path, _, _ in os.walk(group)), reverse=True):
                with contextlib.suppress(OSError):
                    os.rmdir(path)


def debian(cache: Path) -> Path:
    """A clean root of this machine's Debian, made once."""
    release = dict(line.split("=", 1) for line in Path("/etc/os-release").read_text().splitlines() if "=" in line)
    suite = release.get("VERSION_CODENAME", "").strip('"')
    if release.get("ID") != "debian" or not suite:
        suite = "bookworm"
    root = cache / suite
    if not root.is_dir():
        print(f"  making a clean root of Debian {suite}", flush=True)
        fresh = cache / f"{suite}.new"
        shutil.rmtree(fresh, ignore_errors=True)
        fresh.parent.mkdir(parents=True, exist_ok=True)
        with (cache / "debootstrap.log").open("w") as log:
            command = ["debootstrap", "--variant=minbase", f"--include={INCLUDED}", suite, str(fresh)]
            if subprocess.run(command, stdout=log, stderr=log).returncode != 0:
                skip(f"debootstrap failed, see {log.name}")
        # Hosts have no way to a mirror; without lists apt looks for none.
        shutil.rmtree(fresh / "var/lib/apt/lists")
        shutil.rmtree(fresh / "var/cache/apt/archives")
        fresh.rename(root)
    return root


def copy(root: Path, to: Path) -> None:
    """A root that looks like another one, and keeps changes to itself."""
    changes, work = to.with_name(f"{to.name}.changes"), to.with_name(f"{to.name}.work")
    for folder in (to, changes, work):
        folder.mkdir()
    layers = f"lowerdir={root},upperdir={changes},workdir={work}"
    if subprocess.run(["mount", "-t", "overlay", "-o", layers, "esker-test", to]).returncode != 0:
        skip("this machine has no overlayfs")


class Host:
    """A machine by its address, 127.0.0.N, or by another name. `prepare` gets its root before it starts."""

    def __init__(self, address: str, root: Path, folder: Path, prepare: Callable[[Path], None] = lambda root: None) -> None:
        self.address, self.root, self.log = address, folder / address, folder / f"{address}.log"
        copy(root, self.root)
        name = f"host-{address.rpartition('.')[2]}"
        prepare(self.root)
        (self.root / "etc/hostname").write_text(name + "\n")
        command = ["systemd-nspawn", "--register=no", "--keep-unit", "--boot", "--console=pipe", "--link-journal=no"]
        command += [f"--directory={self.root}", f"--machine={name}", "--resolv-conf=off", "--timezone=off"]
        self.init, group = 0, into_group(f"eskertest-{os.environ[INSIDE]}-{name}")
        with self.log.open("w") as log:
            try:
                self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=group)
            except subprocess.SubprocessError:
                skip("this machine's cgroups can't be divided")

    def wait(self) -> None:
        """Until systemd has started all that it wants to."""
        deadline = time.monotonic() + BOOT_SECONDS
        while self.process.poll() is None:
            assert time.monotonic() < deadline, f"{self.address} has not booted after {BOOT_SECONDS} s: {self.log.read_text()[-300:]!r}"
            if self.begun():
                state = self.run("systemctl is-system-running", check=False).strip()
                if state == "degraded":
                    # Some of Debian's units need kernel features that a container can lack. The tests check Esker's units themselves.
                    failed = " ".join(self.run("systemctl --failed --plain --no-legend | cut -d' ' -f1").split())
                    print(f"TOLERATED  {self.address} booted with failed units: {failed}", flush=True)
                if state in ("running", "degraded"):
                    return
            time.sleep(0.2)
        skip(f"systemd does not start in a container here: {self.log.read_text()[-300:]!r}")

    def begun(self) -> bool:
        """Whether there is something to enter."""
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        self.init = int(children[0]) if children else 0
        return self.init != 0

    def run(self, script: str, check: bool = True) -> str:
        """What a shell on this host prints."""
        enter = ENTER.format(self.init).split()
        done = subprocess.run([*enter, f"cd; {script}"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if check and done.returncode != 0:
            raise RuntimeError(f"{self.address}: `{script}` failed with status {done.returncode}:\n{done.stdout}")
        return done.stdout


def into_group(name: str) -> Callable[[], None]:
    """Gives each container a cgroup of its own, which its systemd may divide."""
    places = [place / name for place in HIERARCHIES if (place / "cgroup.procs").exists()]

    def enter() -> None:
        for place in places:
            place.mkdir()
            (place / "cgroup.procs").write_text("0")

    return enter
