"""Resource usage of a local server, from /proc (proc(5)). Only for Linux and processes of the same user."""

import os
import resource
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv6Address, ip_address
from itertools import takewhile
from pathlib import Path
from typing import Final

from palaver.base.net.platform import IS_LINUX
from palaver.errors import PalaverError
from palaver.settings.addresses import can_bind

_LISTEN: Final = "0A"
_NATIVE_CORE: Final = b"/palaver/core/_native"
"""Part of the path of the library that every node has loaded, however the node was started."""
_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")


class ServerProcessError(PalaverError):
    """The process of the node cannot be found, or its resource usage cannot be read."""


class ServerProcess:
    """Reader of CPU time, memory and file limit of a local server: one process, or one per worker."""

    def __init__(self, *pids: int) -> None:
        self.pids = pids
        self._folders = [Path(f"/proc/{pid}") for pid in pids]

    def check(self) -> None:
        """Raise ServerProcessError if a process cannot be observed."""
        _require_linux()
        for pid, folder in zip(self.pids, self._folders, strict=True):
            if not folder.is_dir():
                raise ServerProcessError(f"there is no process {pid} on this machine")
            if ServerProcess(pid).cpu_seconds() is None:
                raise ServerProcessError(f"process {pid} cannot be inspected: does it belong to another user?")

    def ended_pids(self) -> list[int]:
        """Return the processes that have ended, including zombies, whose files in /proc still exist and contain zeros."""
        return [pid for pid in self.pids if _status_fields(pid)[:1] in ([], ["Z"], ["X"])]

    def cpu_seconds(self) -> float | None:
        """Return the total CPU time of all threads, including those that have ended, or None if a process has ended."""
        try:
            return sum(time.clock_gettime(_cpu_clock_of(pid)) for pid in self.pids)
        except OSError, OverflowError:
            return None

    def memory(self) -> int | None:
        """Return the resident memory in bytes, or None if a process has ended. Shared memory counts for each process."""
        try:
            pages = [int((folder / "statm").read_bytes().split()[1]) for folder in self._folders]
        except OSError, IndexError:
            return None
        return sum(pages) * _PAGE_BYTES if all(pages) else None

    def file_limit(self) -> int | None:
        """Return the lowest limit for open files of the processes, or None if one has ended."""
        try:
            return min(resource.prlimit(pid, resource.RLIMIT_NOFILE)[0] for pid in self.pids)
        except OSError:
            return None


def _require_linux() -> None:
    if not IS_LINUX:
        raise ServerProcessError("CPU and memory of another process can only be read on Linux")


def _cpu_clock_of(pid: int) -> int:
    """Return Linux's id of a process's CPU clock, as clock_getcpuclockid(3) does, which Python lacks."""
    return ~pid << 3 | 2


def find_node(hosts: Sequence[str], port: int) -> ServerProcess:
    """Return the processes of the nodes that listen at a port of all these IP addresses.

    Raises ServerProcessError with the reason if one address has no visible node, because a part of the processes would give wrong
    figures per message.
    """
    _require_linux()
    pids: set[int] = set()
    for host in hosts:
        listener = find_listener(port, host)
        if listener is None:
            raise ServerProcessError(
                f"port {port} of {host} belongs to another machine, container or user; if the node runs on this "
                "machine, name its process with --pid"
            )
        nodes = list(filter(_is_node, listener.pids))
        if not nodes:
            raise ServerProcessError(
                f"port {port} of {host} belongs to {_describe_process(listener.pids[0])}, which is not a Palaver node; "
                "if the node behind that process runs on this machine, name the node's process with --pid"
            )
        supervisors = set(map(_parent_of, nodes))  # a supervisor holds the sockets of its workers, but serves no client
        pids.update(set(nodes) - supervisors)
    return ServerProcess(*sorted(pids))


def select_node(pids: Sequence[int]) -> tuple[ServerProcess, list[str]]:
    """Return the processes to measure for --pid, and a warning for each process that is not a node. Raises ServerProcessError.

    A supervisor of workers, or a script that has started a node, stands for the nodes among its descendants.
    """
    ServerProcess(*pids).check()
    selected: set[int] = set()
    warnings = []
    for pid in pids:
        nodes = list(_listening_nodes(pid))
        if not nodes:
            warnings.append(f"CPU and memory are those of {_describe_process(pid)}, which is not a Palaver node")
        selected.update(nodes or [pid])
    return ServerProcess(*sorted(selected)), warnings


def find_listener(port: int, host: str = "127.0.0.1") -> ServerProcess | None:
    """Return the server that listens at a local TCP port, or None if the host is remote or its processes are not visible."""
    if not can_bind(host):  # address of another machine
        return None
    at_port = [(address, name) for address, number, name in _listening_sockets("self") if number == port]
    target = _as_ipv6(ip_address(host).packed)
    # The kernel prefers a socket that is bound to the address over one that is bound to all addresses.
    sockets = {name for address, name in at_port if address == target}
    sockets = sockets or {name for address, name in at_port if address in _ANY_ADDRESS}
    pids = [pid for pid in _all_pids() if not sockets.isdisjoint(_open_files(pid))] if sockets else []
    return ServerProcess(*sorted(pids)) if pids else None


def _listening_nodes(pid: int) -> Iterator[int]:
    """Yield the process if it is a node with a listening socket, and otherwise such nodes among its descendants.

    A supervisor is not a node: it only holds sockets for its children.
    """
    children = [child for child in _all_pids() if _parent_of(child) == pid]
    sockets = {name for *_, name in _listening_sockets(pid)}.intersection(_open_files(pid))
    if _is_node(pid) and sockets and all(sockets.isdisjoint(_open_files(child)) for child in children):
        yield pid
        return
    for child in children:
        yield from _listening_nodes(child)


def _parent_of(pid: int) -> int | None:
    fields = _status_fields(pid)
    return int(fields[1]) if fields else None


def _is_node(pid: int) -> bool:
    try:
        return _NATIVE_CORE in Path(f"/proc/{pid}/maps").read_bytes()
    except OSError:
        return False


def _describe_process(pid: int) -> str:
    try:
        return f"process {pid} ({Path(f'/proc/{pid}/comm').read_text(errors='replace').strip()})"
    except OSError:
        return f"process {pid}"


def _all_pids() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]


def _status_fields(pid: int) -> list[str]:
    """Return the fields after the name in proc_pid_stat(5), which begin with state and parent. Empty if there is no process."""
    try:
        return Path(f"/proc/{pid}/stat").read_text(errors="replace").rpartition(")")[2].split()
    except OSError:
        return []


def _open_files(pid: int) -> Iterator[str]:
    """Yield the targets of a process's descriptors. A process of another user seems to have none."""
    with suppress(OSError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):  # a busy server closes descriptors all the time
                yield os.readlink(f"/proc/{pid}/fd/{descriptor}")


def _listening_sockets(pid: int | str) -> Iterator[tuple[IPv6Address, int, str]]:
    """Yield address, port and descriptor target of each listening TCP socket in the network namespace of a process."""
    for table in ("tcp", "tcp6"):
        with suppress(OSError), open(f"/proc/{pid}/net/{table}") as lines:
            next(lines, None)
            # Listening sockets come first (Linux, proc_net_tcp.rst). After a load test, the rest takes seconds.
            for fields in takewhile(lambda fields: fields[3] == _LISTEN, map(str.split, lines)):
                address, _, port = fields[1].partition(":")
                yield _as_ipv6(_parse_address(address)), int(port, 16), f"socket:[{fields[9]}]"


def _parse_address(text: str) -> bytes:
    """Parse an address in /proc/net/tcp, which consists of 4-byte words in native byte order."""
    words = [bytes.fromhex(text[offset : offset + 8]) for offset in range(0, len(text), 8)]
    return b"".join(word[::-1] if sys.byteorder == "little" else word for word in words)


def _as_ipv6(packed: bytes) -> IPv6Address:
    """Return the address as IPv6, with IPv4 addresses in mapped form (RFC 4291 § 2.5.5.2)."""
    return IPv6Address(packed if len(packed) == 16 else b"\0" * 10 + b"\xff\xff" + packed)


_ANY_ADDRESS: Final = (_as_ipv6(b"\0" * 4), IPv6Address(0))
