"""Instances that start from the user data of the Terraform module, and what becomes of them."""

import hashlib
import json
import os
import random
import signal
import struct
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from account import Account, Instance
from hosts import Host, until

API, STORE = "127.0.0.1:5000", "127.0.0.1:9000"
ZONE = "eu-central-1a"
DISK_BYTES = 4 << 30
NOISE_BYTES = 8 << 20
# A first sector that passes for an Atari partition table, as random ones sometimes do.
ATARI = struct.pack(">450xIB3sII46x", 1000, 1, b"GEM", 2, 100)
PATIENCE = 120.0
RECORDS = 20_000
# Puts parameters into files.
AWS = """#!/bin/sh
while [ $# -gt 0 ]; do
    case $1 in --name) name=$2 ;; --value) value=${2#file://} ;; esac
    shift
done
mkdir -p "$PARAMETERS$(dirname "$name")" && cp "$value" "$PARAMETERS$name"
"""


class Cloud:
    """An account, disks, and the machines that were launched, by their names in the module."""

    def __init__(self, rendered: dict[str, Any], packages: Path, root: Path, folder: Path) -> None:
        self.rendered, self.root, self.folder = rendered, root, folder
        self.hosts: dict[str, Host] = {}
        self.instances: dict[str, Instance] = {}
        self.disks: dict[str, tuple[str, int]] = {}
        self.launched = 0
        self.account = Account(API, self.plug, lambda instance, line: self.shell(instance.name.removeprefix("prod-"), line))
        self.account.parameters["/esker/prod/release"] = json.dumps(rendered["release"])
        for file in packages.glob("*.deb"):
            self.account.objects[f"/esker-history/packages/{file.name}"] = file.read_bytes()

    def disk(self, volume: str) -> str:
        """A device for the volume, that goes when this process does."""
        if volume not in self.disks:
            image = self.folder / f"{volume}.disk"
            with image.open("wb") as file:
                # A new encrypted volume reads as random bytes. Signatures are looked for at both ends.
                noise = random.Random(volume)
                file.write(ATARI + noise.randbytes(NOISE_BYTES))
                file.seek(DISK_BYTES - NOISE_BYTES)
                file.write(noise.randbytes(NOISE_BYTES))
            device = subprocess.run(["losetup", "--find", "--show", image], capture_output=True, text=True, check=True).stdout.strip()
            self.disks[volume] = device, os.open(device, os.O_RDONLY)
            subprocess.run(["losetup", "--detach", device], check=True)
        return self.disks[volume][0]

    def plug(self, instance: Instance, volume: str) -> None:
        """As the kernel and udev do it."""
        assert self.hosts[instance.name.removeprefix("prod-")].begun()
        device, name = self.disk(volume), f"nvme-Amazon_Elastic_Block_Store_{volume.replace('-', '')}"
        number = os.stat(device).st_rdev
        node = f"[ -e {device} ] || mknod {device} b {os.major(number)} {os.minor(number)}"
        self.shell(instance.name.removeprefix("prod-"), f"{node}; mkdir -p /dev/disk/by-id; ln -sf {device} /dev/disk/by-id/{name}")

    def launch(self, name: str, address: str | None = None) -> None:
        """An instance of the module's group, on a root that nobody has used."""
        self.launched += 1
        machine, metadata = self.rendered["machines"][name], f"127.0.1.{self.launched}:8000"
        instance = Instance(f"prod-{name}", ZONE, [address or f"127.0.2.{self.launched}"], machine["policy"], metadata)
        if name == "gateway":
            instance.hooks.add(self.rendered["launch_hook"])
        self.account.launch(instance)
        store = f"?region=eu-central-1&endpoint=http://{STORE}&path_style=true"

        def prepare(root: Path) -> None:
            seed = root / "var/lib/cloud/seed/nocloud"
            seed.mkdir(parents=True)
            (seed / "user-data").write_text(machine["user_data"].replace("?region=eu-central-1", store))
            (seed / "meta-data").write_text(f"instance-id: {instance.id}\n")
            (root / "etc/cloud/cloud.cfg.d/99-here.cfg").write_text("datasource_list: [NoCloud]\nnetwork: {config: disabled}\n")
            (root / "etc/systemd/system.conf.d").mkdir(exist_ok=True)
            here = f"AWS_ENDPOINT_URL=http://{API} AWS_EC2_METADATA_SERVICE_ENDPOINT=http://{metadata}"
            (root / "etc/systemd/system.conf.d/here.conf").write_text(f"[Manager]\nDefaultEnvironment={here}\n")
            (root / "root/here").write_text("".join(f"export {word}\n" for word in here.split()))

        self.instances[name] = instance
        self.hosts[name] = Host(f"{name}-{self.launched}", self.root, self.folder, prepare)

    def lose(self, name: str) -> None:
        """The instance is gone from one moment to the next; its disk and its interface are free."""
        host = self.hosts.pop(name)
        os.kill(host.init, signal.SIGKILL)
        host.process.wait()
        self.account.terminate(self.instances.pop(name))

    def shell(self, name: str, line: str) -> str:
        return self.hosts[name].run(f". /root/here; export PATH=$PATH:/usr/local/sbin; {line}")

    def administrator(self, line: str) -> str:
        """What somebody types who came by `aws ssm start-session` and `sudo -i`."""
        return self.shell("administrator", f". /etc/profile.d/esker.sh; {line}")

    def until(self, name: str, line: str) -> str:
        deadline, told = time.monotonic() + PATIENCE, ""
        while time.monotonic() < deadline:
            try:
                return self.administrator(line) if name == "administrator" else self.shell(name, line)
            except RuntimeError as error:
                told = str(error)
            time.sleep(0.5)
        logs = "".join(host.run("journalctl -u 'esker*' -n 15 --no-pager -o cat", check=False) for host in self.hosts.values())
        raise RuntimeError(f"not after {PATIENCE:.0f} s: {told}\n{logs}")


def certificates(cloud: Cloud, program: Path) -> None:
    """By the module's own commands, on the machine of whoever applied it."""
    mine = cloud.folder / "mine"
    (mine / "bin").mkdir(parents=True)
    (mine / "bin/aws").write_text(AWS)
    (mine / "bin/aws").chmod(0o755)
    (mine / "bin/esker").symlink_to(program)
    environment = {**os.environ, "PATH": f"{mine}/bin:{os.environ['PATH']}", "PARAMETERS": str(mine / "parameters")}
    commands = cloud.rendered["outputs"]["certificates"]
    subprocess.run(["sh", "-c", commands], cwd=mine, env=environment, check=True, stderr=subprocess.DEVNULL)
    for file in (mine / "parameters").rglob("*.*"):
        cloud.account.parameters[f"/{file.relative_to(mine / 'parameters')}"] = file.read_text()


def born(cloud: Cloud, program: Path, nodes: dict[str, str], say: Callable[[str], None]) -> None:
    for name, address in nodes.items():
        cloud.launch(name, address)
    cloud.launch("gateway")
    cloud.launch("administrator")
    for host in cloud.hosts.values():
        host.wait()
    # Programs on one loopback network are on one machine, and must see the same one.
    cloud.administrator("while umount /proc/sys/kernel/random/boot_id 2>/dev/null; do :; done")
    say(f"{len(cloud.hosts)} instances are up")
    for name, host in cloud.hosts.items():
        told = host.run("cloud-init schema --config-file /var/lib/cloud/seed/nocloud/user-data")
        assert "Valid" in told, f"{name}: {told}"
    certificates(cloud, program)
    cloud.until("administrator", "esker --version")
    assert cloud.instances["gateway"].hooks, "the gateway completed its launch hook before it was ready"
    cloud.administrator(cloud.rendered["outputs"]["cluster_init"])
    cloud.until("administrator", "esker cluster check")
    until("the gateway completes its launch hook", lambda: not cloud.instances["gateway"].hooks, PATIENCE)
    cloud.administrator(f"esker topic create orders --partitions 4 && seq {RECORDS} | esker produce orders")
    say("user data are valid; they made a cluster, each node with a disk, an address and certificates")


def secured(cloud: Cloud) -> None:
    cloud.administrator("echo secret | esker user set ann --admin true --new-password-file -")
    told = cloud.administrator("cp /root/tls/ca.pem /tmp; ! esker topic list --ca /tmp/ca.pem")
    assert "orders" not in told and "authentication" in told, told
    kcat = ["kcat", "-L", "-m", "30", "-b", cloud.rendered["outputs"]["kafka_bootstrap_servers"], "-Xsecurity.protocol=SASL_SSL"]
    kcat += [f"-Xssl.ca.location={cloud.folder}/mine/tls/ca.pem", "-Xsasl.mechanism=SCRAM-SHA-512", "-Xsasl.username=ann"]
    done = subprocess.run([*kcat, "-Xsasl.password=secret"], capture_output=True, text=True)
    assert "orders" in done.stdout, done.stderr


def bucket_access(cloud: Cloud) -> None:
    """The test's S3 server checks no permissions, so the administrator's policy is checked separately."""
    for action, resource in (("ListBucket", ""), ("GetObject", "/esker/x"), ("PutObject", "/esker/x"), ("DeleteObject", "/esker/x")):
        cloud.account.allow(cloud.instances["administrator"], f"s3:{action}", f"arn:aws:s3:::esker-history{resource}")
    bucket = f"'{cloud.rendered['outputs']['bucket']}&endpoint=http://{STORE}&path_style=true'"
    cloud.administrator(f"esker bucket check {bucket}")
    cloud.until("administrator", f"esker recover --from {bucket} --dry-run")
    assert cloud.shell("gateway", "ls -A /var/cache/esker/gateway"), "the gateway does not use its cache directory"


def all_there(cloud: Cloud) -> None:
    told = cloud.until("administrator", "esker consume orders --from earliest --to-end 2>/dev/null")
    assert sorted(map(int, told.split())) == list(range(1, RECORDS + 1)), f"{len(told.split())} of {RECORDS} records are there"


def replaced(cloud: Cloud, name: str, address: str | None) -> None:
    """As its group does it."""
    cloud.lose(name)
    cloud.launch(name, address)
    cloud.hosts[name].wait()
    cloud.until(name, f"systemctl is-active esker@{name.split('-')[0]}")
    cloud.until("administrator", "esker cluster check")
    all_there(cloud)


def used_disks(cloud: Cloud) -> None:
    """Neither a volume with foreign content nor one whose file system is damaged is formatted."""
    subprocess.run(["mkswap", "--quiet", cloud.disk("vol-foreign")], check=True)
    cloud.account.tags["vol-damaged"] = cloud.account.tags["vol-bookie-1"]
    for volume, reason in (("vol-foreign", "signature of swap"), ("vol-damaged", "e2fsck")):
        cloud.plug(cloud.instances["bookie-1"], volume)
        with open(cloud.disk(volume), "rb", buffering=0) as disk:
            before = os.pread(disk.fileno(), NOISE_BYTES, 0)
            attempt = f"import runpy; runpy.run_path('/usr/local/sbin/esker-node')['mount']('{volume}', '/mnt')"
            told = cloud.shell("bookie-1", f'python3 -c "{attempt}" 2>&1 || true')
            assert reason in told.splitlines()[-1], told
            assert os.pread(disk.fileno(), NOISE_BYTES, 0) == before, f"{volume} was written to"


def rebooted(cloud: Cloud, name: str) -> None:
    """What a boot starts together, in its order: the disk comes first."""
    node, folder = f"esker@{name.split('-')[0]}", f"/var/lib/esker/{name.split('-')[0]}"
    cloud.shell(name, f"systemctl stop {node} && umount {folder} && systemctl start multi-user.target")
    cloud.until(name, f"mountpoint {folder} && systemctl is-active {node}")
    cloud.until("administrator", "esker cluster check")


def lost_disk(cloud: Cloud, address: str) -> None:
    """An empty one takes its place, and serves when that is meant."""
    (cloud.folder / "vol-bookie-2.disk").unlink()
    del cloud.disks["vol-bookie-2"], cloud.account.tags["vol-bookie-2"]
    cloud.lose("bookie-2")
    cloud.launch("bookie-2", address)
    cloud.hosts["bookie-2"].wait()
    cloud.until("bookie-2", "journalctl -u esker@bookie | grep new-instance")
    cloud.until("administrator", "esker bookie replace bookie-2")
    cloud.until("administrator", "esker bookie list | grep 'bookie-2 .* live'")
    cloud.until("administrator", "esker cluster check")
    all_there(cloud)


def told_to_go(cloud: Cloud) -> None:
    """The group's lifecycle hook gives the gateway time."""
    gateway = cloud.instances["gateway"]
    gateway.hooks.add(cloud.rendered["termination_hook"])
    gateway.state = "Terminated"
    until("the gateway completes its termination hook", lambda: not gateway.hooks, PATIENCE)
    cloud.shell("gateway", "! systemctl is-active esker@gateway")
    log = cloud.shell("gateway", "systemctl show --property=Result,ExecMainStatus esker@gateway")
    assert "Result=success" in log and "ExecMainStatus=0" in log, log


def upgrade(cloud: Cloud, package: Path, nodes: dict[str, str]) -> None:
    """As install/aws.md says it, after `terraform apply` with another package."""
    name = f"/esker-history/packages/{package.name}"
    cloud.account.objects[name] = package.read_bytes()
    release = {**cloud.rendered["release"], "package": f"s3:/{name}", "sha256": hashlib.sha256(package.read_bytes()).hexdigest()}
    cloud.account.parameters["/esker/prod/release"] = json.dumps(release)
    cloud.administrator("esker-node refresh")
    cloud.administrator("esker-roll --settle 2 --finalize --restart 'esker-node restart {host} {role}'")
    for node in (*nodes, "gateway"):
        told = cloud.shell(node, "dpkg-query -W esker; readlink /proc/$(systemctl show --value --property=MainPID esker@*)/exe")
        assert told == "esker\t1.1\n/usr/bin/esker\n", f"{node}: {told}"


def play(
    rendered: dict[str, Any], packages: Path, root: Path, folder: Path, program: Path, newer: Path | None,
    nodes: dict[str, str], say: Callable[[str], None],
) -> None:  # fmt: skip
    serve = [str(program.with_name("esker-bench")), "s3", "--listen", STORE, "--bucket", "esker-history"]
    store = subprocess.Popen(serve, stdout=subprocess.DEVNULL)
    try:
        cloud = Cloud(rendered, packages, root, folder)
        born(cloud, program, nodes, say)
        replaced(cloud, "bookie-1", nodes["bookie-1"])
        say(f"a new instance took bookie-1's place and disk; all {RECORDS} records are there")
        secured(cloud)
        bucket_access(cloud)
        say("clients need TLS and a password; the administrator checks the bucket and plans a restore from it")
        used_disks(cloud)
        say("volumes with foreign or damaged content were not formatted")
        told_to_go(cloud)
        # In an instance refresh the replacement starts while the old instance still holds its address.
        cloud.instances["old gateway"], cloud.hosts["old gateway"] = cloud.instances["gateway"], cloud.hosts["gateway"]
        cloud.launch("gateway")
        cloud.hosts["gateway"].wait()
        until("the new gateway is ready", lambda: not cloud.instances["gateway"].hooks, PATIENCE)
        cloud.lose("old gateway")
        all_there(cloud)
        cloud.until("administrator", "esker node forget gateway-1")
        say("a gateway shut down gracefully; clients find its replacement at another address")
        if newer is not None:
            replaced(cloud, "metadata-1", nodes["metadata-1"])
            say("a new instance took the place of the only metadata node, with its disk")
            rebooted(cloud, "bookie-3")
            say("what a boot starts comes in the right order")
            lost_disk(cloud, nodes["bookie-2"])
            say("a bookie with an empty disk served when it was told that this is meant")
            upgrade(cloud, newer, nodes)
            all_there(cloud)
            say("all nodes were upgraded from the administrator's machine")
        assert not cloud.account.denied, f"the module gives too few rights: {cloud.account.denied}"
    finally:
        store.terminate()
