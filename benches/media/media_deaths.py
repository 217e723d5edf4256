"""Measurements of a killed node: one node owns a room, another forwards its media, and one of the two is killed."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, redirect_stdout
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benches.media.media_callers import Callers, ReceivedVideo, Refused
from benches.media.media_doors import LOOPBACK, PalaverSignaling
from harness.histories.failover_calls import call_over_media_servers, room_on_loopback, select_media_node
from harness.processes.cluster import ClusterNode
from harness.rtc.video_measurements import ROOM, joined_client, longest_freeze, media_node_of, send_video

VIDEO_BITRATE: Final = 1_000_000
SETTLE_SECONDS: Final = 2.0
WATCH_SECONDS: Final = 5.0


@asynccontextmanager
async def three_nodes() -> AsyncIterator[list[ClusterNode]]:
    """Start three nodes, and yield the owner of a room with one participant first."""
    with redirect_stdout(StringIO()), TemporaryDirectory() as folder:  # hides what the nodes print at their end
        async with room_on_loopback(Path(folder)) as (_, owner, others):
            yield [owner, *others]


async def check_media_node(node: ClusterNode, owner: ClusterNode) -> None:
    """Raise Refused if another node than `node` forwards the media of the room."""
    name = await asyncio.to_thread(media_node_of, owner)
    if name != node.name:
        raise Refused(f"{name} carries the media, not {node.name}")


async def kill_owner(program: Path) -> ReceivedVideo:
    """Kill the owner while sender and receiver are connected to the media node. Return what the receiver saw after the kill."""
    async with three_nodes() as (owner, home, _), AsyncExitStack() as stack:
        callers = stack.enter_context(Callers(program, LOOPBACK))
        door = PalaverSignaling(stack, callers, home.running.url, home.process.pid, home.running.token, ROOM)
        await door.send(0, "video")
        await callers.wait_for_connections(1)
        await door.receive(3)
        await callers.wait_for_connections(2)
        await check_media_node(home, owner)
        callers.ask("send", VIDEO_BITRATE)
        await asyncio.sleep(SETTLE_SECONDS)
        callers.ask("narrow", 3, 0)
        owner.process.kill()
        await asyncio.sleep(WATCH_SECONDS)
        return await callers.watch_resumed(3)


async def kill_media_node() -> float:
    """Kill a media node without clients of its own, and return the longest time without a video frame, in seconds."""
    async with (
        three_nodes() as (owner, one, other),
        select_media_node(one),
        joined_client(other, "alice") as alice,
        joined_client(owner, "bob") as bob,
    ):
        sink = await send_video(alice, bob)
        await check_media_node(one, owner)
        one.process.kill()
        return await longest_freeze(sink)


async def kill_home() -> float:
    """Kill the sender's home while another node forwards the media. Return the longest time without a frame, in seconds."""
    async with (
        three_nodes() as (owner, one, other),
        select_media_node(one),
        joined_client(other, "alice") as alice,
        joined_client(one, "bob") as bob,
    ):
        sink = await send_video(alice, bob)
        await check_media_node(one, owner)
        other.process.kill()
        return await longest_freeze(sink)


async def kill_media_server() -> float:
    """Kill the one of two media servers that forwards a call. Return the longest time without a frame, in seconds."""
    with redirect_stdout(StringIO()), TemporaryDirectory() as folder:
        async with call_over_media_servers(Path(folder)) as (cluster, owner, sink):
            cluster.nodes[await asyncio.to_thread(media_node_of, owner)].process.kill()
            return await longest_freeze(sink)
