"""Throughput of broadcasts between two members in network namespaces, over a link with delay, loss or a filter. Needs root.

Each member runs this file in its namespace.
"""

import asyncio
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final, NamedTuple

from benches.common.page import ROOT
from harness.networks.shaped_link import ShapedLink, missing_requirement
from palaver.core import AsyncCluster, BroadcastReceived, BroadcastsLost

ORIGIN, READER = "10.77.0.1", "10.77.0.2"
PORT: Final = 7946
SECRET: Final = "a secret for two members in network namespaces"
MESSAGE_BYTES: Final = 64 << 10


class NetworkPath(NamedTuple):
    round_trip_ms: float
    loss: float = 0
    """Percentage of lost frames."""
    dropped: str = ""
    """Match of nftables for the packets that the reader's host drops."""


def obstacle() -> str | None:
    """Return why this machine cannot measure, or None if it can."""
    if os.geteuid() != 0 or not (shutil.which("ip") and shutil.which("nft")):
        return "needs root, ip and nft"
    return missing_requirement()


def member(address: str, seeds: Sequence[str]) -> AsyncCluster:
    return AsyncCluster(f"{address}:{PORT}", seeds=seeds, secret=SECRET, wait_for_readers=True)


async def send(count: int) -> None:
    """Print an empty line when started. After a line of input, print the time and broadcast."""
    async with member(ORIGIN, []) as cluster:
        print(flush=True)
        await asyncio.to_thread(sys.stdin.readline)
        print(time.monotonic(), flush=True)
        for _ in range(count):
            await cluster.broadcast(bytes(MESSAGE_BYTES))
        await asyncio.to_thread(sys.stdin.readline)


async def read(count: int) -> None:
    """Print an empty line when joined, and the time when the last broadcast has arrived."""
    async with member(READER, [f"{ORIGIN}:{PORT}"]) as cluster:
        print(flush=True)
        received = 0
        async for event in cluster:
            if isinstance(event, BroadcastsLost):
                raise RuntimeError(f"the reader has lost broadcasts: {event}")
            if isinstance(event, BroadcastReceived):
                if event.number != received or len(event.payload) != MESSAGE_BYTES:
                    raise RuntimeError(f"the reader has not received broadcast {received} complete and in order")
                received += 1
            if received == count:
                print(time.monotonic(), flush=True)
                return


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


def next_line(process: subprocess.Popen[str]) -> str:
    if not (line := process.stdout and process.stdout.readline()):
        raise RuntimeError("a member has failed; its error is printed above")
    return line


def throughput(path: NetworkPath, count: int) -> float:
    """Return the bytes per second from the first of `count` broadcasts until the reader has the last one."""
    near, far = (f"palaver-{os.getpid()}-{end}" for end in ("near", "far"))
    with ExitStack() as stack:

        def start(namespace: str, role: str) -> subprocess.Popen[str]:
            command = ["ip", "netns", "exec", namespace, sys.executable, "-m", __name__, role, str(count)]
            process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            stack.enter_context(process)
            stack.callback(process.kill)
            next_line(process)
            return process

        for namespace in (near, far):
            ip(f"netns add {namespace}")
            stack.callback(ip, f"netns delete {namespace}")
        link = ShapedLink(near, "near", "far")
        stack.callback(link.close)
        ip(f"-n {near} link set far netns {far}")
        for namespace, device, address in ((near, "near", ORIGIN), (far, "far", READER)):
            ip(f"-n {namespace} address add {address}/24 dev {device}")
            ip(f"-n {namespace} link set {device} up")
        link.shape(round_trip_ms=path.round_trip_ms)
        origin, reader = start(near, "origin"), start(far, "reader")
        link.shape(round_trip_ms=path.round_trip_ms, loss=path.loss)
        if path.dropped:
            rules = f"table inet path {{ chain input {{ type filter hook input priority 0; {path.dropped} drop; }}; }}"
            subprocess.run(["ip", "netns", "exec", far, "nft", rules], check=True)
        print(file=origin.stdin, flush=True)
        began = float(next_line(origin))
        return count * MESSAGE_BYTES / (float(next_line(reader)) - began)


if __name__ == "__main__":
    asyncio.run({"origin": send, "reader": read}[sys.argv[1]](int(sys.argv[2])))
