"""Ports for programs that cannot report a port of the kernel's choice, and for servers that stop and start again."""

import fcntl
import os
import socket
import tempfile
from contextlib import suppress
from pathlib import Path

PORTS = range(20_000, 32_000)
"""Ports below the range from which the kernel serves port 0 and outgoing connections."""
COUNTER_FILE = Path(tempfile.gettempdir()) / f"palaver-test-ports-{os.getuid()}"
"""File with the number of ports that all test processes of this user have taken."""


def free_port() -> int:
    """Return a port that is free for TCP and UDP, and stays free: neither the kernel nor another test hands it out."""
    with open(os.open(COUNTER_FILE, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600), "r+b") as counter:
        fcntl.flock(counter, fcntl.LOCK_EX)
        first = int.from_bytes(counter.read())
        for count in range(first, first + len(PORTS)):
            if _is_free(port := PORTS[count % len(PORTS)]):
                os.pwrite(counter.fileno(), (count + 1).to_bytes(8), 0)
                return port
    raise OSError(f"all ports from {PORTS[0]} to {PORTS[-1]} are taken")


def _is_free(port: int) -> bool:
    with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, suppress(OSError):
        tcp.bind(("", port))
        udp.bind(("", port))
        return True
    return False
