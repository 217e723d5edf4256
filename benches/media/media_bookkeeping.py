"""Part of `make bench-media`: whether the engine's work for a packet or a join grows with the size of the room.

The media node runs in this process without signaling, and only the processor time of the engine's threads counts. Packets are
measured while all cameras send. Joins are measured while nothing is sent, so they do not show how many viewers a node can serve.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Final, cast
from unittest.mock import Mock

from benches.media.media_callers import Callers
from benches.program import require_arrival
from palaver.media.native import NativeMediaNode
from palaver.signaling.ports import Direction, MediaEventListener, SfuTransportId

LOOPBACK: Final = "127.0.0.1"
ROOM: Final = "bench"
THUMBNAIL_BITRATE, THUMBNAIL_FRAMES = 20_000, 5
"""Bitrate and frames per second of a camera. With few packets, the bookkeeping is a large part of their cost."""
MAX_CONNECTING: Final = 10
"""Maximum number of callers that connect at the same time."""


class MediaRoom:
    """Room of a media node whose clients are callers."""

    def __init__(self, node: NativeMediaNode, callers: Callers) -> None:
        self.node, self.callers = node, callers
        self._connections = 0

    async def add_cameras(self, count: int) -> None:
        for camera in range(count):
            handle = await self._connect("send", 1)
            self.node.produce(handle, f"camera{camera}", "video", None, False)
        await self.callers.wait_for_connections(self._connections)

    async def add_viewers(self, cameras_by_viewer: Sequence[Sequence[int]]) -> None:
        for cameras in cameras_by_viewer:
            handle = await self._connect("recv", len(cameras))
            for camera in cameras:
                self.node.consume(handle, f"{handle.peer}-{camera}", f"camera{camera}", "video", False)
        await self.callers.wait_for_connections(self._connections)

    async def _connect(self, direction: Direction, videos: int) -> SfuTransportId:
        caller = self._connections
        if caller % MAX_CONNECTING == 0:
            await self.callers.wait_for_connections(caller)
        self._connections += 1
        handle = SfuTransportId(self.node.node, ROOM, str(caller), direction)
        offer = self.callers.ask("offer", caller, "send" if direction == "send" else "receive", *["video"] * videos)
        self.callers.ask("accept", caller, (await self.node.accept_offer(handle, direction, offer)).sdp)
        return handle


@contextlib.asynccontextmanager
async def media_room(program: Path) -> AsyncIterator[MediaRoom]:
    node = NativeMediaNode("bench", cast(MediaEventListener, Mock(spec=MediaEventListener)), [LOOPBACK])
    try:
        with Callers(program, LOOPBACK) as callers:
            yield MediaRoom(node, callers)
    finally:
        await node.close()


def engine_seconds() -> float:
    """Return the processor time that the threads of all media engines of this process have used."""
    return sum(media_thread_seconds(os.getpid()))


def media_thread_seconds(pid: int) -> list[float]:
    """Return the processor time that each media thread of a process has used."""
    seconds = []
    for thread in sorted(Path(f"/proc/{pid}/task").iterdir()):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # an unrelated thread has ended
            if (thread / "comm").read_text().startswith("palaver-media"):
                seconds.append(int((thread / "schedstat").read_text().split()[0]) / 1e9)
    return seconds


async def packet_cost(program: Path, people: int, watched: int, seconds: float, *, is_strict: bool = True) -> float:
    """Return the microseconds for a forwarded packet in a meeting in which everybody watches `watched` other cameras."""
    async with media_room(program) as room:
        await room.add_cameras(people)
        await room.add_viewers([[(person + 1 + step) % people for step in range(watched)] for person in range(people)])
        room.callers.ask("send", THUMBNAIL_BITRATE, THUMBNAIL_FRAMES)
        await room.callers.wait_until(lambda: room.node.stats()["framesForwarded"] > 0, "the first frame")
        await asyncio.sleep(seconds / 2)
        room.callers.report()
        used, frames = engine_seconds(), room.node.stats()["framesForwarded"]
        await asyncio.sleep(seconds)
        await room.callers.wait_until(lambda: room.node.stats()["framesForwarded"] > frames, "a further frame")
        cost = (engine_seconds() - used) / (room.node.stats()["framesForwarded"] - frames)  # a frame is one packet
        packets = room.callers.report()
        require_arrival("packets of the cameras", packets.got, packets.sent * watched, is_strict=is_strict)
        return cost * 1e6


async def join_costs(program: Path, audiences: Sequence[int], joins: int, idle_seconds: float) -> list[float]:
    """Return the microseconds for the join of one more idle viewer, at each size of the audience.

    The only camera stops sending once its first viewer has a frame. All later viewers connect and subscribe, but receive no
    media. The time that the engine needs for the earlier viewers anyway is measured before and after the joins, and subtracted.
    """

    async def idle_share() -> float:
        began, before = time.monotonic(), engine_seconds()
        await asyncio.sleep(idle_seconds)
        return (engine_seconds() - before) / (time.monotonic() - began)

    async with media_room(program) as room:
        await room.add_cameras(1)
        await room.add_viewers([[0]])
        room.callers.ask("send", THUMBNAIL_BITRATE, THUMBNAIL_FRAMES)
        await room.callers.wait_until(lambda: room.node.stats()["framesForwarded"] > 0, "the first frame")
        room.callers.ask("send", 0)
        costs, viewers = [], 1
        for audience in audiences:
            await room.add_viewers([[0]] * (audience - viewers))
            await asyncio.sleep(idle_seconds)  # new callers check their connections more often
            share = await idle_share()
            began, before = time.monotonic(), engine_seconds()
            await room.add_viewers([[0]] * joins)
            used, lasted = engine_seconds() - before, time.monotonic() - began
            share = (share + await idle_share()) / 2
            costs.append((used - share * lasted) / joins * 1e6)
            viewers = audience + joins
        return costs
