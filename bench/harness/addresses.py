"""Listen addresses for the servers of a test."""

import itertools
import os
import socket

Address = tuple[str, int]
# Below the ephemeral range, so no other socket takes a port while its server restarts.
PORTS = range(21_000, 32_000)
_ports = itertools.cycle(PORTS)


def loopback_host() -> str:
    """Derived from the process id, so tests that run at the same time do not compete for ports."""
    pid = os.getpid()
    return f"127.{1 + (pid >> 16)}.{pid >> 8 & 255}.{pid & 255}"


def free_address(host: str | None = None) -> Address:
    """A port is returned again only after all the others, so its server need not bind it before the next call."""
    host = host or loopback_host()
    for port in itertools.islice(_ports, len(PORTS)):
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind((host, port))
                udp.bind((host, port))
            except OSError:
                continue
        return host, port
    raise OSError(f"{host} has no free port from {PORTS[0]} to {PORTS[-1]}")


def joined(*addresses: Address) -> str:
    """`HOST:PORT,HOST:PORT`"""
    return ",".join(f"{host}:{port}" for host, port in addresses)
