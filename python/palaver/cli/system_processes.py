"""Lookup of the process that listens at a port or has locked a file, from /proc."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec import Struct

PROC: Final = Path("/proc")
_SOCKET: Final = re.compile(r"socket:\[([0-9]+)\]")
_TCP_LISTEN: Final = "0A"
"""Value of TCP_LISTEN in include/net/tcp_states.h."""


class Process(Struct, frozen=True):
    pid: int
    name: str

    def __str__(self) -> str:
        return f"process {self.pid} ({self.name})"


def listener_at(port: int) -> Process | None:
    """Return the process that listens at a TCP port, or None if there is none or this user may not see it."""
    inodes = {inode for table in ("tcp", "tcp6") for inode in listening_inodes(proc_lines(f"net/{table}"), port)}
    if not inodes:
        return None
    for directory in PROC.glob("[0-9]*"):
        with suppress(OSError):
            for descriptor in (directory / "fd").iterdir():
                match = _SOCKET.fullmatch(str(descriptor.readlink()))
                if match and match[1] in inodes:
                    return process_of(int(directory.name))
    return None


def listening_inodes(rows: Iterable[str], port: int) -> Iterator[str]:
    """Yield the inodes of sockets that listen at a port, given the rows of /proc/net/tcp (proc_pid_net(5))."""
    for row in rows:
        fields = row.split()
        if len(fields) > 9 and fields[3] == _TCP_LISTEN and int(fields[1].rpartition(":")[2], 16) == port:
            yield fields[9]


def locker_of(file: Path) -> Process | None:
    """Return the process that has locked a whole file (flock(2)), or None."""
    try:
        inode = str(file.stat().st_ino)
    except OSError:
        return None
    for row in proc_lines("locks"):
        fields = row.split()  # example: 1: FLOCK  ADVISORY  WRITE 4711 08:01:131073 0 EOF
        if len(fields) > 5 and fields[1] == "FLOCK" and fields[5].rpartition(":")[2] == inode:
            return process_of(int(fields[4]))
    return None


def process_of(pid: int) -> Process:
    try:
        return Process(pid, (PROC / str(pid) / "comm").read_text().strip())
    except OSError:
        return Process(pid, "of another user")


def belongs_to(pid: int, parent: int) -> bool:
    """Return whether `pid` is the process `parent` or one of its children, such as a worker of a supervisor."""
    if pid == parent:
        return True
    with suppress(OSError, ValueError, IndexError):
        status = (PROC / str(pid) / "stat").read_text()
        return int(status.rpartition(")")[2].split()[1]) == parent
    return False


def proc_lines(name: str) -> list[str]:
    """Return the lines of a file in /proc, or an empty list if it is not available."""
    try:
        return (PROC / name).read_text().splitlines()
    except OSError:
        return []
