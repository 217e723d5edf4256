"""Longest turn of the event loop at each of three nodes while a large room ends or loses a node.

    python -m benches.rooms.room_stalls leave 2500             # all participants leave together
    python -m benches.rooms.room_stalls kill-home 2500         # a node with a third of the participants is killed
    python -m benches.rooms.room_stalls kill 6000 --hidden     # the owner is killed
    python -m benches.rooms.room_stalls close 6000 --hidden    # an operator closes the room

The other rooms of a node wait for a turn. Each node measures the CPU time of its main thread between two calls of a timer that
is due every 2 ms, so a busy machine changes the figures little.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import re
import secrets
import signal
import sys
import time
from collections import Counter
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import urlsplit

import aiohttp
import uvloop

from harness.process import NodeProcess
from palaver.auth.tokens import mint
from palaver.cli import main as run_command
from palaver.core import rendezvous

CONFIG = Path(__file__).parents[1] / "gateway.toml"
KEY = ("load", "a key for load tests on loopback, known to everybody")
ADMIN_TOKEN = secrets.token_hex(24)
SETTINGS = (
    "cluster.enabled=true",
    "cluster.port=0",
    "gateway.ping_ms=60000",
    "rooms.grace_ms=2000",
    f"http.admin_token={ADMIN_TOKEN}",
)
JOINS_AT_ONCE = 30
IDLE_SECONDS = 0.3
"""CPU time below which a node counts as idle, in seconds for every two seconds. The meter and pings take a part of that."""
UPGRADE = (
    b"GET /v1 HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
    b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: palaver.v1\r\n\r\n"
)
PING, PONG = b"\x89\x00", b"\x8a\x80" + bytes(4)
CLOSE_FRAME = re.compile(rb"\x88[\x02-\x7d]([\x03\x0f-\x13].)[ -~]*\Z", re.DOTALL)


def serve_with_meter() -> None:
    """Run `palaver serve`. On SIGUSR1, print the longest turn and the CPU time since the previous signal, in seconds."""
    create_loop = uvloop.new_event_loop
    longest = previous = reported = 0.0

    def measure(loop: asyncio.AbstractEventLoop) -> None:
        nonlocal longest, previous
        now = time.thread_time()
        longest, previous = max(longest, now - previous), now
        loop.call_later(0.002, measure, loop)

    def report() -> None:
        nonlocal longest, reported
        print(json.dumps([longest, previous - reported]), flush=True)
        longest, reported = 0.0, previous

    def create_metered_loop() -> asyncio.AbstractEventLoop:
        loop = create_loop()
        loop.call_soon(measure, loop)
        loop.call_soon(loop.add_signal_handler, signal.SIGUSR1, report)
        return loop

    uvloop.new_event_loop = create_metered_loop
    run_command()


class Node:
    """Process of a node with a meter, which ends with the stack."""

    def __init__(self, stack: ExitStack, *flags: str) -> None:
        state = stack.enter_context(TemporaryDirectory(prefix="palaver-"))
        settings = [part for setting in SETTINGS for part in ("--set", setting)]
        program = (sys.executable, "-m", __spec__.name)
        command = (*program, "serve", "--config", CONFIG, "--port", "0", "--json", "--state-dir", state)
        node = NodeProcess((*command, *settings, *flags), environment=os.environ, log=Path(os.devnull))
        self._node = stack.enter_context(node)
        self.where: dict[str, str] = node.where
        self.is_running = True

    def kill(self) -> None:
        self.is_running = False
        self._node.process.kill()

    async def ask(self, method: str, path: str) -> Any:
        headers = {"Authorization": f"Bearer {ADMIN_TOKEN}"}
        async with aiohttp.request(method, self.where["http"].rstrip("/") + path, headers=headers) as response:
            return await response.json()

    async def read_meter(self) -> list[float]:
        self._node.process.send_signal(signal.SIGUSR1)
        return json.loads(await asyncio.to_thread(self._node.read_line))


class Client(asyncio.Protocol):
    """WebSocket client that joins a room and discards everything but pings and a CLOSE frame."""

    transport: asyncio.Transport

    def __init__(self, room: str, token: str) -> None:
        self._join: dict[str, str] | None = {"room": room, "token": token}
        self.joined = asyncio.Event()
        self.close_code: int | None = None

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        transport.write(UPGRADE)

    def data_received(self, data: bytes) -> None:
        if self._join is not None:
            self.request("join", **self._join)
            self._join = None
        elif data.endswith(PING):
            self.transport.write(PONG)
        elif not self.joined.is_set():
            if b'"result"' in data:
                self.joined.set()
        elif close := CLOSE_FRAME.search(data[-127:]):
            self.close_code = int.from_bytes(close[1])
            self.transport.close()

    def request(self, method: str, **params: str) -> None:
        message = json.dumps({"jsonrpc": "2.0", "id": method, "method": method, "params": params}).encode().ljust(126)
        self.transport.write(b"\x81\xfe" + len(message).to_bytes(2) + bytes(4) + message)


async def enter(node: Node, room: str, identity: str, is_hidden: bool = False) -> Client:
    token = mint(*KEY, identity=identity, room=room, ttl_seconds=3600, grants={"hidden": is_hidden}, now=time.time())
    url = urlsplit(node.where["gateway"])
    _, client = await asyncio.get_running_loop().create_connection(lambda: Client(room, token), url.hostname, url.port)
    await asyncio.wait_for(client.joined.wait(), 30)
    return client


async def measure_until_idle(nodes: list[Node]) -> list[tuple[float, float]]:
    """Return the longest turn and the CPU time of each node until all nodes have been idle for two seconds."""
    readings = []
    while not readings or max(seconds for _, seconds in readings[-1]) > IDLE_SECONDS:
        await asyncio.sleep(2)
        readings.append([await node.read_meter() for node in nodes])
    return [(max(turn for turn, _ in own), sum(seconds for _, seconds in own)) for own in zip(*readings, strict=True)]


async def print_figures(phase: str, nodes: list[Node], owner: Node) -> None:
    for node, (turn, seconds) in zip(nodes, await measure_until_idle(nodes), strict=True):
        role = "owner" if node is owner else "other"
        print(f"{phase}, {role}: longest turn {turn * 1000:.0f} ms, {seconds:.2f} s of CPU in all", flush=True)


async def run(nodes: list[Node], event: str, size: int, is_hidden: bool) -> None:
    owner, ids = nodes[0], {node.where["nodeId"]: 1 for node in nodes}
    names = (name for number in count() if rendezvous(name := f"room-{number}", ids)[0] == owner.where["nodeId"])
    room, small_room = next(names), next(names)
    await measure_until_idle(nodes)
    neighbours = [await enter(node, small_room, f"neighbour-{number}") for number, node in enumerate(nodes[1:])]
    clients: list[Client] = []
    for first in range(0, size, JOINS_AT_ONCE):
        numbers = range(first, min(size, first + JOINS_AT_ONCE))
        clients += await asyncio.gather(*(enter(nodes[n % 3], room, f"person-{n}", is_hidden) for n in numbers))
    await print_figures("joins", nodes, owner)
    if event == "leave":
        for client in clients:
            client.request("leave")
    elif event == "close":
        await owner.ask("DELETE", f"/v1/rooms/{room}")
    else:
        nodes[event == "kill-home"].kill()
    running = [node for node in nodes if node.is_running]
    await print_figures(event, running, owner)
    for name, group in (("large", clients), ("small", neighbours)):
        print(f"close codes in the {name} room:", dict(Counter(client.close_code for client in group)))
    rooms = (await running[0].ask("GET", "/v1/rooms"))["rooms"]
    print("participants and term by room:", {room["id"]: (room["participants"], room["term"]) for room in rooms})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("event", choices=["leave", "kill-home", "kill", "close"])
    parser.add_argument("size", type=int)
    parser.add_argument("--hidden", action="store_true")
    arguments = parser.parse_args()
    with ExitStack() as stack:
        first = Node(stack)
        nodes = [first, *(Node(stack, "--join", first.where["gossip"]) for _ in range(2))]
        uvloop.run(run(nodes, arguments.event, arguments.size, arguments.hidden))


if __name__ == "__main__":
    serve_with_meter() if sys.argv[1:2] == ["serve"] else main()
