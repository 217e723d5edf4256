"""Processor time for a method call and for a push to four: Palaver mounted in uvicorn, beside python-socketio.

make bench-web                  # a minute; prints the table
make bench-web ARGS="--write"   # and puts it into docs/benchmarks/
"""

import asyncio
import json
import os
import shutil
import sys
import sysconfig
from collections import defaultdict
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

import uvloop
from aiohttp import ClientSession, ClientWebSocketResponse

from benches.common.page import ROOT, Row, Section, check_condition, describe_origin, options, report
from benches.common.pairs import LOAD_CORE
from benches.common.ratio import Ratio
from benches.common.server import Server
from benches.program import Skipped, WorkMissing
from harness.networks.ports import free_port
from harness.programs.venvs import python_with
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until


class WorkAmount(NamedTuple):
    rooms: int = 16
    pairs: int = 8
    requests: int = 32
    """Number of requests of each room in one burst."""


QUICK: Final = WorkAmount(rooms=2, pairs=1, requests=4)
ROOM_SIZE: Final = 4
BAR: Final = 0.9
NOTE: Final = json.dumps({"text": "The quick brown fox jumps over the lazy dog."})
METHODS: Final = {"echo": "method call", "push": "call that pushes to four"}
UVICORN: Final = ("--factory", "--loop=uvloop", "--ws=websockets-sansio", "--no-access-log")


class Client:
    """Minimal client of either protocol, which counts the notes that it receives."""

    def __init__(self, socket: ClientWebSocketResponse, is_palaver: bool) -> None:
        self.notes = 0
        self._socket, self._is_palaver = socket, is_palaver
        self._replies: asyncio.Queue[str] = asyncio.Queue()
        self._seq = self._id = 0
        self._reader = asyncio.create_task(self._read())

    async def _read(self) -> None:
        async for message in self._socket:
            text = message.data
            if '"note"' in text:
                self.notes += 1
                self._seq = json.loads(text)["params"]["seq"] if self._is_palaver else 0
            elif text == "2":  # Engine.IO's ping
                await self._socket.send_str("3")
            elif '"method"' not in text if self._is_palaver else text.startswith(("40", "43", "44")):
                self._replies.put_nowait(text)

    async def _exchange(self, text: str) -> None:
        await self._socket.send_str(text)
        if '"error"' in (reply := await self._replies.get()) or reply.startswith("44"):
            raise WorkMissing(reply)

    async def request(self, method: str, params: str) -> None:
        self._id += 1
        await self._exchange(f'{{"jsonrpc":"2.0","id":{self._id},"method":"{method}","params":{params}}}')

    async def join(self, room: str) -> None:
        params = json.dumps({"room": room})
        await (self.request("join", params) if self._is_palaver else self._exchange(f"40{params}"))

    async def call(self, method: str) -> None:
        await (self.request(f"app.{method}", NOTE) if self._is_palaver else self._exchange(f'421["{method}",{NOTE}]'))

    async def acknowledge(self) -> None:
        """Let a node free the events that have arrived, as the heartbeats of real clients do."""
        if self._is_palaver:
            await self.request("heartbeat", json.dumps({"t": 0, "seqSeen": self._seq}))


class Deployment(NamedTuple):
    pids: list[int]
    rooms: list[list[Client]]

    def cpu_seconds(self) -> float:
        files = (file for pid in self.pids for file in Path(f"/proc/{pid}/task").glob("*/schedstat"))
        return sum(int(file.read_text().split()[0]) for file in files) / 1e9

    async def burst(self, method: str, requests: int) -> float:
        """Let the people of every room take turns, and return the servers' CPU time for each request, in microseconds."""

        async def converse(room: list[Client]) -> None:
            expected = room[0].notes + (requests if method == "push" else 0)
            for turn in range(requests):
                await room[turn % ROOM_SIZE].call(method)
            await wait_until(lambda: all(client.notes == expected for client in room))

        before = self.cpu_seconds()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await asyncio.gather(*map(converse, self.rooms))
            cost = (self.cpu_seconds() - before) / (requests * len(self.rooms)) * 1e6
            await asyncio.gather(*(client.acknowledge() for room in self.rooms for client in room))
        return cost


async def deploy(stack: AsyncExitStack, factory: str, workers: int, rooms: int) -> Deployment:
    """Start uvicorn, and fill rooms whose people are spread evenly over its workers."""
    is_palaver, pids, environment = factory == "palaver", [], {}
    environment["XDG_STATE_HOME"] = stack.enter_context(TemporaryDirectory())
    if not is_palaver:
        environment["RIVAL_PACKAGES"] = sysconfig.get_path("purelib", vars={"base": python_with("socketio").parents[1]})
    if workers > 1 and not is_palaver:
        if (redis := shutil.which("redis-server")) is None:
            raise OSError("redis-server is not on the PATH")
        port = free_port()
        command = (redis, "--bind", "127.0.0.1", "--port", str(port), "--save", "", "--logfile", os.devnull)
        (broker := stack.enter_context(Server(command))).wait_for(port)
        pids, environment["BENCH_REDIS"] = [broker.pid], f"redis://127.0.0.1:{port}"
    port = free_port()
    place = (f"--app-dir={ROOT}", f"--port={port}", f"--workers={workers}")
    server = Server(
        (sys.executable, "-m", "uvicorn", f"benches.servers.web_server_apps:{factory}", *UVICORN, *place), environment
    )
    stack.enter_context(server).wait_for(port)
    idle: dict[int, list[ClientSession]] = defaultdict(list)

    async def open_connection() -> None:
        http = await stack.enter_async_context(ClientSession(f"http://127.0.0.1:{port}"))
        idle[int(await (await http.get("/pid")).text())].append(http)

    async def connect(pid: int, room: str, user: int) -> Client:
        """Upgrade a connection that has reached a given worker. The kernel decides which worker accepts one."""
        while not idle[pid]:
            await asyncio.gather(*(open_connection() for _ in range(2 * workers)))
        path = f"/rtc/v1?room={room}&user={room}-{user}" if is_palaver else "/rtc/?EIO=4&transport=websocket"
        client = Client(await stack.enter_async_context(idle[pid].pop().ws_connect(path)), is_palaver)
        await client.join(room)
        return client

    async def have_all_workers_answered() -> bool:
        await open_connection()
        return len(idle) == workers

    await wait_until(have_all_workers_answered)
    order = [*idle]
    people = [
        [await connect(order[(room + user) % workers], f"room{room}", user) for user in range(ROOM_SIZE)]
        for room in range(rooms)
    ]
    return Deployment([*{*pids, server.pid, *order}], people)


async def compare(workers: int, amount: WorkAmount) -> list[Row]:
    """Measure both servers in alternating bursts, and return a row for each method."""
    rows = []
    async with AsyncExitStack() as stack:
        theirs = await deploy(stack, "socket_io", workers, amount.rooms)
        ours = await deploy(stack, "palaver", workers, amount.rooms)
        os.sched_setaffinity(0, {LOAD_CORE})
        for method, what in METHODS.items():
            pairs = []
            for turn in range(amount.pairs + 1):
                step = -1 if turn % 2 else 1
                pairs.append([await side.burst(method, amount.requests) for side in (ours, theirs)[::step]][::step])
            own, rival = zip(*pairs[1:], strict=True)  # the first pair warms up
            ratio = Ratio(own, rival)
            rows.append(
                Row(
                    f"{what}, {'one worker' if workers == 1 else 'four workers'}",
                    f"{median(own):,.0f} µs",
                    f"python-socketio{' with Redis' * (workers > 1)}: {median(rival):,.0f} µs",
                    str(ratio),
                    check_condition(f"≤ {BAR}", ratio.value <= BAR),
                )
            )
    return rows


def main() -> int:
    parser = options("Compare Palaver in uvicorn with python-socketio.")
    parser.add_argument("--workers", type=int, choices=(1, 4), help="measure only this number of workers")
    chosen, rows, skipped = parser.parse_args(), [], Skipped()
    for workers in [chosen.workers] if chosen.workers else [1, 4]:
        with skipped.unless_possible(f"{workers} workers"):
            rows += uvloop.run(compare(workers, QUICK if chosen.quick else WorkAmount()))
    section = Section(
        "web", describe_origin("bench-web"), rows, str(skipped), ("CPU time", "Palaver", "baseline", "ratio")
    )
    return report(section, chosen, is_complete=not (skipped or chosen.workers))


if __name__ == "__main__":
    sys.exit(main())
