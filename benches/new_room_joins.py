"""Load of clients that each join a room with an unused name and leave, as applications with one room per call produce.

The native load generator keeps a client's URL and room, so its joins reopen rooms, which costs workers a claim from all.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Iterator
from itertools import count, islice

import uvloop
from loaded_node import LoadedNode
from pairs import Burst, foreign_share, other_processes_ticks
from room_seats import RoomClient

from palaver.bench.server_process import select_node


class NewRoomJoins:
    """Source of bursts of `joins` joins at a node, of which `clients` are in flight."""

    def __init__(self, node: LoadedNode, clients: int, joins: int) -> None:
        self._node, self._clients, self._joins = node, clients, joins
        self._processes, _ = select_node([node.pid])
        self._names = (f"call-{number}" for number in count())

    def burst(self, *, is_strict: bool = True) -> tuple[Burst, None]:
        node, known = self._node, {*self._processes.pids, os.getpid()}
        clients = [
            RoomClient([f"{node.url}?room={room}"], room, node.token(room, room, "moderator"))
            for room in islice(self._names, self._joins)
        ]
        began, ticks = time.monotonic(), other_processes_ticks(known)
        own_cpu, before = time.process_time(), self._processes.cpu_seconds()
        uvloop.run(self._visit_all(iter(clients)))
        after, seconds = self._processes.cpu_seconds(), time.monotonic() - began
        if before is None or after is None:
            raise OSError("the node has ended")
        cost, load = (after - before) / self._joins * 1e6, (time.process_time() - own_cpu) / seconds
        return Burst(cost, self._joins / seconds, foreign_share(known, ticks, began), load), None

    async def _visit_all(self, clients: Iterator[RoomClient]) -> None:
        async def visit_in_turn() -> None:
            for client in clients:
                await client.connect()
                await client.join()
                await client.leave()

        await asyncio.gather(*(visit_in_turn() for _ in range(self._clients)))
