"""Network namespaces of the calling thread."""

from __future__ import annotations

import ctypes
import os
from pathlib import Path

NAMED_NAMESPACES = Path("/var/run/netns")
"""Folder with the namespaces of `ip netns`."""
OWN_NAMESPACE = Path("/proc/thread-self/ns/net")
CLONE_NEWNET = 0x40000000
"""Constant from linux/sched.h. os.setns needs Python 3.12."""
_libc = ctypes.CDLL(None, use_errno=True)


def enter_namespace(descriptor: int) -> None:
    """Move the calling thread into a network namespace. Needs root, unless the thread is already there."""
    if not os.path.samestat(os.fstat(descriptor), OWN_NAMESPACE.stat()) and _libc.setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")
