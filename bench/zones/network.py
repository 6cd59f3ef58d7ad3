"""Three zones as network namespaces. The caller's own namespace routes between them, and counts IP bytes with nftables."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from harness.failure import Failure, wait_for

ZONES = (1, 2, 3)
HOSTS = SERVERS, PRODUCER, CONSUMER = (1, 2, 3)
ROUTER = "10.77.0.1"
REPLICA_PORT = 4451
ENDS_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]


def address(zone: int, host: int = SERVERS) -> str:
    return f"10.77.{zone}.{host}"


def run(command: list[str], *lines: str) -> str:
    return subprocess.run(command, input="\n".join(lines) + "\n", stdout=subprocess.PIPE, text=True, check=True).stdout


class Network:
    def __init__(self, stack: ExitStack) -> None:
        if run(["ip", "-oneline", "address"]):
            raise Failure("this network namespace is in use", "start the script with bench/zones/run")
        self.stack = stack
        run(["ip", "-batch", "-"], "link set lo up", f"address add {ROUTER}/32 dev lo")
        run(["tee", "/proc/sys/net/ipv4/ip_forward"], "1")
        # The command that runs a program on each host.
        self.on = {(zone, host): self.add_host(zone, host) for zone in ZONES for host in HOSTS}
        rules = [f"ip saddr {address(zone, 0)}/24 ip daddr {address(zone, 0)}/24 accept" for zone in ZONES]
        rules += [f"ip {end} @cut_off drop" for end in ("saddr", "daddr")]
        for name, host in (("produce", PRODUCER), ("consume", CONSUMER)):
            clients = ", ".join(address(zone, host) for zone in ZONES)
            rules += [f"ip {end} {{ {clients} }} counter name {name} accept" for end in ("saddr", "daddr")]
        rules += [f"tcp {end} {REPLICA_PORT} counter name replicas accept" for end in ("sport", "dport")]
        counters = [f"counter {name} {{ }}" for name in ("produce", "consume", "replicas", "other")]
        run(["nft", "--file", "-"], "table ip zones {", *counters, "set cut_off { type ipv4_addr; }",
            "chain crossing {", "type filter hook forward priority 0", *rules, "counter name other", "}", "}")

    def spawn(self, *command: object) -> subprocess.Popen[str]:
        process = subprocess.Popen([*ENDS_WITH_PARENT, *map(str, command)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def add_host(self, zone: int, host: int) -> list[str]:
        pid, link, ip = self.spawn("unshare", "--net", "sleep", "infinity").pid, f"z{zone}h{host}", address(zone, host)
        wait_for("no network namespace", lambda: os.readlink(f"/proc/{pid}/ns/net") != os.readlink("/proc/self/ns/net"), bool)
        enter = [*ENDS_WITH_PARENT, "nsenter", f"--target={pid}", "--net"]
        run(["ip", "-batch", "-"], f"link add {link} type veth peer name eth0 netns {pid}", f"link set {link} up",
            f"route add {ip}/32 dev {link}")
        run([*enter, "ip", "-batch", "-"], "link set lo up", f"address add {ip}/32 dev eth0", "link set eth0 up",
            f"route add default via {ROUTER} dev eth0 onlink")
        return enter

    def crossed(self) -> dict[str, int]:
        """The bytes between zones since the previous call. Traffic with the caller's namespace does not count."""
        items = json.loads(run(["nft", "--json", "reset", "counters"]))["nftables"]
        return {item["counter"]["name"]: item["counter"]["bytes"] for item in items if "counter" in item}

    @contextmanager
    def cut_off(self, zone: int) -> Iterator[None]:
        """Its servers lose the other zones. The caller still reaches them."""
        run(["nft", f"add element ip zones cut_off {{ {address(zone)} }}"])
        yield
        run(["nft", "flush set ip zones cut_off"])
