"""System calls that only Linux has, and their fallbacks for other POSIX systems. `rust/platform` does the same for Rust."""

import errno
import os
import resource
import select
import socket
import sys
from contextlib import suppress
from typing import Final

IS_LINUX: Final = sys.platform == "linux" and "_PALAVER_POSIX_ONLY" not in os.environ
"""Whether the calls of Linux are used. Tests select the fallbacks by the variable."""

IPV6_RECVPKTINFO: Final[int] = getattr(socket, "IPV6_RECVPKTINFO", 61)
"""Socket option for the local IPv6 address of a datagram (RFC 3542). Some builds of Python for macOS lack the name."""
TCP_NOTSENT_LOWAT: Final = 0x201 if sys.platform == "darwin" else 25
"""Socket option for the maximum of unsent bytes in the kernel. Some builds of Python lack the name."""
RECEIVE_CLOSE_ON_EXEC: Final = int(socket.MSG_CMSG_CLOEXEC) if IS_LINUX else 0
"""Flag of `recvmsg` that keeps received descriptors from child processes."""
MFD_CLOEXEC: Final = 1
MACOS_OPEN_MAX: Final = 10_240
"""Limit for open files that macOS accepts where the hard limit is infinite (setrlimit(2))."""


def set_write_timeout(connection: socket.socket, seconds: float) -> None:
    """Let the kernel close a connection that accepts no data for this time. With 0, or without Linux, its default applies."""
    if IS_LINUX:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, round(seconds * 1000))


def has_peer_closed(descriptor: int) -> bool:
    """Return whether the peer has closed a connection, without reading from it. Only Linux sees that behind unread data."""
    if IS_LINUX:
        poller = select.poll()
        poller.register(descriptor, select.POLLRDHUP)
        return bool(poller.poll(0))
    connection = socket.socket(fileno=descriptor)
    try:
        return not connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    finally:
        connection.detach()


def create_shared_memory(size: int) -> int:
    """Return the descriptor of new, zeroed memory that other processes can map (memfd_create(2)). Needs Linux. Raise OSError."""
    if hasattr(os, "memfd_create"):
        descriptor = os.memfd_create("palaver")
    else:  # conda's Python is built for a C library without the call
        import ctypes

        create = getattr(ctypes.CDLL(None, use_errno=True), "memfd_create", None)
        if create is None or (descriptor := create(b"palaver", MFD_CLOEXEC)) < 0:
            code = errno.ENOSYS if create is None else ctypes.get_errno()
            raise OSError(code, os.strerror(code))
    try:
        os.ftruncate(descriptor, size)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def is_running(pid: int) -> bool:
    """Return whether a process exists."""
    try:
        os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, PermissionError)
    return True


def raise_file_limit() -> None:
    """Raise the limit for open files as far as the system allows, because each client needs a file descriptor."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for limit in (hard, max(soft, MACOS_OPEN_MAX)):
        with suppress(ValueError):
            return resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
