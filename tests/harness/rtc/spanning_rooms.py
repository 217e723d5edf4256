"""Rooms whose media use several node processes. Each node is a region of its own, so each client's media use its home."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from itertools import permutations
from pathlib import Path

from harness.clients.barrier import catch_up
from harness.processes.cluster import ClusterNode, ProcessCluster, process_cluster
from harness.rtc.media import Sink
from harness.rtc.video_measurements import NATIVE, ROOM, NumberedSink, no_skipped_frames
from palaver.client import Client
from palaver.rtc.patterns import TestPicture

FPS = 5
"""Frame rate of the cameras of `exchange_video`, which is low because the test's process encodes and decodes all of them."""


@asynccontextmanager
async def room_in_regions(directory: Path, names: str, *flags: str) -> AsyncIterator[ProcessCluster]:
    """Run a node with the native media engine for each one-letter name. The first node owns the room, which is empty."""
    with process_cluster(directory, "", *NATIVE, *flags) as cluster:

        def start(name: str) -> ClusterNode:
            return cluster.start(name, "--set", f"node.region=region-{name}")

        start(names[0]).post(f"/v1/rooms/{ROOM}/open", {"waitS": 300})
        await asyncio.gather(*(asyncio.to_thread(start, name) for name in names[1:]))
        yield cluster


async def media_nodes(node: ClusterNode, room: str = ROOM) -> dict[str, str]:
    """Return the name of the media node of each participant that has one, by identity, without the suffix of a WHEP player."""
    participants = (await asyncio.to_thread(node.get, f"/v1/rooms/{room}/participants"))["participants"]
    return {entry["identity"].partition("~")[0]: entry["mediaNode"] for entry in participants if entry.get("mediaNode")}


async def exchange_video(clients: Mapping[str, Client]) -> dict[tuple[str, str], NumberedSink]:
    """Send each client's camera to all others. Return the sinks by the names of sender and receiver, when all have video."""
    with no_skipped_frames():
        cameras = {name: await client.publish(TestPicture(160, 120, FPS)) for name, client in clients.items()}
        sinks = {}
        for sender, receiver in permutations(clients, 2):
            await catch_up(clients[receiver])
            sinks[sender, receiver] = NumberedSink((await clients[receiver].subscribe(cameras[sender].id)).track)
    await wait_for_video(sinks.values())
    return sinks


async def wait_for_video(sinks: Iterable[Sink], frames: int = FPS) -> None:
    """Wait until each sink has decoded further frames."""
    await asyncio.gather(*(sink.wait_for_frames(frames) for sink in sinks))
