"""Sockets and file locks that a forked child does not keep. The crate `palaver-fork` does the same for the gossip and TURN.

A child, such as the process of a pool, can outlive its parent. It would keep ports and locks in use, and hide the end of
connections. In the child, such a descriptor refers to /dev/null: a closed number could be reused while its object exists.
"""

import os
import socket
import stat
from array import array
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final, Protocol
from weakref import WeakKeyDictionary


class HasDescriptor(Protocol):
    def fileno(self) -> int: ...


parent_only_ports: Final[WeakKeyDictionary[object, tuple[Collection[str], int]]] = WeakKeyDictionary()
"""IP addresses and port at which native code has UDP and TCP sockets, by their owner, which removes its entry when it closes."""
parent_only_sets: Final[WeakKeyDictionary[object, Callable[[], Collection[int]]]] = WeakKeyDictionary()
"""Functions that return the descriptors of open native sockets, by their owner, which removes its entry when it closes."""
_inodes: Final = array("q")
"""Hash of device and inode by descriptor, or 0. The entry of a closed descriptor stays, so an object would pin its memory arena.

A later file can get the same number and inode. Listed files are therefore also marked by O_NONBLOCK, which has no effect on them.
"""


def parent_only[File: int | HasDescriptor](file: File) -> File:
    """Keep an open socket or file from forked children, and return it."""
    descriptor = file if isinstance(file, int) else file.fileno()
    with suppress(OSError):  # the event loop has already closed a failed connection
        status = os.fstat(descriptor)
        if _is_on_disk(status):
            os.set_blocking(descriptor, False)
        if status.st_ino:  # sockets have no inode on some systems
            if descriptor >= len(_inodes):
                _inodes.extend([0] * (descriptor + 1))
            _inodes[descriptor] = hash((status.st_dev, status.st_ino))
    return file


def _is_on_disk(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)


def _is_at_parent_only_port(descriptor: int) -> bool:
    # With a default timeout, a socket object would make the descriptor non-blocking, also in the parent.
    timeout = socket.getdefaulttimeout()
    socket.setdefaulttimeout(None)
    try:
        with socket.socket(fileno=os.dup(descriptor)) as copy:
            if copy.family not in (socket.AF_INET, socket.AF_INET6):
                return False
            host, port = copy.getsockname()[:2]
    finally:
        socket.setdefaulttimeout(timeout)
    wildcard = "::" if ":" in host else "0.0.0.0"  # noqa: S104 - only compared
    return any(port == own and (host in hosts or wildcard in hosts) for hosts, own in parent_only_ports.values())


def _release_in_child() -> None:
    if not (_inodes or parent_only_ports or parent_only_sets):
        return
    listed = {descriptor: inode for descriptor, inode in enumerate(_inodes) if inode}
    native = {descriptor for list_descriptors in parent_only_sets.values() for descriptor in list_descriptors()}
    descriptors = native.union(listed)
    if parent_only_ports:
        with suppress(OSError):
            descriptors.update(map(int, os.listdir("/dev/fd")))
    with open(os.devnull, "r+b", buffering=0) as null:
        for descriptor in descriptors:
            with suppress(OSError):
                status = os.fstat(descriptor)
                if _is_on_disk(status) and os.get_blocking(descriptor):
                    continue
                is_listed = descriptor in native or listed.get(descriptor) == hash((status.st_dev, status.st_ino))
                if is_listed or (stat.S_ISSOCK(status.st_mode) and _is_at_parent_only_port(descriptor)):
                    os.dup2(null.fileno(), descriptor, inheritable=False)
    del _inodes[:]
    parent_only_ports.clear()
    parent_only_sets.clear()


os.register_at_fork(after_in_child=_release_in_child)
