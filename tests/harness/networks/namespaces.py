"""Network namespaces: one for each test process, and the moves of a thread between namespaces."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path

NAMED_NAMESPACES = Path("/var/run/netns")
"""Folder with the namespaces of `ip netns`."""
OWN_NAMESPACE = Path("/proc/thread-self/ns/net")
MACHINE_VARIABLE = "TEST_MACHINE_NETWORK"
"""Environment variable with the path of the namespace in which pytest was started."""
DEVICES = """
link set lo up
link add name eth0 type veth peer name unplugged
link set eth0 addrgenmode none
link set unplugged addrgenmode none
address add 192.0.2.2/24 dev eth0
link set unplugged up
link set eth0 up
route add default via 192.0.2.254
"""
"""Commands of `ip` for an isolated process. WebRTC libraries ignore loopback, so they need a device with a default route."""


def isolate_process() -> None:
    """Give the calling thread, and its later threads and children, a network of their own. Do nothing without root or `ip`."""
    if sys.platform != "linux" or shutil.which("ip") is None:
        return
    previous = os.open(OWN_NAMESPACE, os.O_RDONLY)
    try:
        os.unshare(os.CLONE_NEWNET)
    except OSError:
        os.close(previous)
        return
    # With these routes, the lookup of a public name fails at once instead of waiting for an answer.
    routes = "".join(f"route replace unreachable {server}\n" for server in _name_servers())
    if subprocess.run(["ip", "-batch", "-"], input=DEVICES + routes, text=True).returncode:
        print("the tests share the machine's network, because `ip` has failed", file=sys.stderr)
        enter_namespace(previous)
    os.environ.setdefault(MACHINE_VARIABLE, f"/proc/{os.getpid()}/fd/{previous}")


def _name_servers() -> list[str]:
    file = Path("/etc/resolv.conf")
    return re.findall(r"^nameserver\s+(\d+\.[\d.]+)", file.read_text(), re.MULTILINE) if file.exists() else []


def machine_network() -> AbstractContextManager[None]:
    """Start this thread's programs in the machine's network during the block, so that they can download packages."""
    path = os.environ.get(MACHINE_VARIABLE)
    return nullcontext() if path is None else inside_namespace(Path(path))


def network_of(pid: int) -> AbstractContextManager[None]:
    """Create this thread's sockets in the network of a running process during the block."""
    return inside_namespace(Path(f"/proc/{pid}/ns/net")) if sys.platform == "linux" else nullcontext()


@contextmanager
def inside_namespace(path: Path) -> Iterator[None]:
    """Create this thread's sockets in a namespace during the block. Existing sockets and other threads are not affected."""
    with OWN_NAMESPACE.open("rb", buffering=0) as home, path.open("rb", buffering=0) as there:
        enter_namespace(there.fileno())
        try:
            yield
        finally:
            enter_namespace(home.fileno())


def enter_namespace(descriptor: int) -> None:
    """Move the calling thread into a network namespace. Needs root, unless the thread is already there."""
    if not os.path.samestat(os.fstat(descriptor), OWN_NAMESPACE.stat()):
        os.setns(descriptor, os.CLONE_NEWNET)
