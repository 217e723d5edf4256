"""Resource usage of a local server, from /proc (proc(5)). Only for Linux and processes of the same user."""

from __future__ import annotations

import os
import resource
import sys
from ipaddress import IPv6Address, ip_address
from pathlib import Path
from typing import Final

from palaver.errors import PalaverError
from palaver.settings.addresses import can_bind

_LISTEN: Final = "0A"
_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")


class ServerProcessError(PalaverError):
    """The process named with --pid does not exist, or its resource usage cannot be read."""


class ServerProcess:
    """Reader of CPU time, memory and file limit of a local server: one process, or one per worker."""

    def __init__(self, *pids: int) -> None:
        self.pids = pids
        self._folders = [Path(f"/proc/{pid}") for pid in pids]

    def check(self) -> None:
        """Raise ServerProcessError if a process cannot be observed."""
        for pid, folder in zip(self.pids, self._folders, strict=True):
            if not folder.is_dir():
                raise ServerProcessError(f"there is no process {pid} on this machine")
            if ServerProcess(pid).cpu_seconds() is None:
                raise ServerProcessError(f"process {pid} cannot be inspected: does it belong to another user?")

    def cpu_seconds(self) -> float | None:
        """Return the total CPU time of all threads, or None if a process has ended."""
        total = 0
        try:
            for folder in self._folders:
                for thread in os.scandir(folder / "task"):
                    with open(f"{thread.path}/schedstat", "rb") as file:
                        total += int(file.read().split()[0])
        except (OSError, IndexError):  # a thread can end during the loop; the next sample will succeed
            return None
        return total / 1e9

    def memory(self) -> int | None:
        """Return the resident memory in bytes, or None if a process has ended. Shared memory counts for each process."""
        try:
            return sum(int((folder / "statm").read_bytes().split()[1]) for folder in self._folders) * _PAGE_BYTES
        except (OSError, IndexError):
            return None

    def file_limit(self) -> int | None:
        """Return the lowest limit for open files of the processes, or None if one has ended."""
        try:
            return min(resource.prlimit(pid, resource.RLIMIT_NOFILE)[0] for pid in self.pids)
        except OSError:
            return None


def find_listener(port: int, host: str = "127.0.0.1") -> ServerProcess | None:
    """Return the server that listens at a local TCP port, or None if the host is remote or its processes are not visible."""
    if not can_bind(host):  # address of another machine
        return None
    sockets = {f"socket:[{inode}]" for inode in _listening_inodes(port, host)}
    if not sockets:
        return None
    pids = []
    for entry in os.scandir("/proc"):
        if not entry.name.isdigit():
            continue
        try:
            if any(os.readlink(descriptor.path) in sockets for descriptor in os.scandir(f"{entry.path}/fd")):
                pids.append(int(entry.name))
        except OSError:  # process of another user, or a process or descriptor that has just disappeared
            continue
    return ServerProcess(*sorted(pids)) if pids else None


def _listening_inodes(port: int, host: str) -> set[str]:
    target = _as_ipv6(ip_address(host).packed)
    inodes = set()
    for table in ("tcp", "tcp6"):
        try:
            lines = Path("/proc/net", table).read_text().splitlines()[1:]
        except OSError:
            continue
        for line in lines:
            fields = line.split()
            address, _, number = fields[1].partition(":")
            if fields[3] == _LISTEN and int(number, 16) == port:
                listening = _as_ipv6(_parse_address(address))
                if listening == target or listening in _ANY_ADDRESS:
                    inodes.add(fields[9])
    return inodes


def _parse_address(text: str) -> bytes:
    """Parse an address in /proc/net/tcp, which consists of 4-byte words in native byte order."""
    words = [bytes.fromhex(text[offset : offset + 8]) for offset in range(0, len(text), 8)]
    return b"".join(word[::-1] if sys.byteorder == "little" else word for word in words)


def _as_ipv6(packed: bytes) -> IPv6Address:
    """Return the address as IPv6, with IPv4 addresses in mapped form (RFC 4291 § 2.5.5.2)."""
    return IPv6Address(packed if len(packed) == 16 else b"\0" * 10 + b"\xff\xff" + packed)


_ANY_ADDRESS: Final = (_as_ipv6(b"\0" * 4), IPv6Address(0))
