"""Python clients in calls over node processes, and measurements of interrupted video."""

import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from unittest.mock import patch

from aiortc import MediaStreamTrack
from aiortc.mediastreams import MediaStreamError

from harness.clients.barrier import catch_up
from harness.processes.cluster import ClusterNode
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.media_room import subscribe_and_wait
from harness.suite.uses import require
from palaver.client import Client, connect, subscription
from palaver.rtc import fanout
from palaver.rtc.patterns import TestPicture, read_number

ROOM = "garden"
NATIVE = (
    *("--set", "media.embedded=true", "--set", "media.addresses=127.0.0.1"),
    *("--set", "media.engine=native", "--set", "media.port=0"),
)
"""Flags for a node with the native media engine on a free port."""

without_ice_timeout = patch("aioice.ice.CONSENT_FAILURES", 1_000_000)
"""Decorator for a test whose clients never give up a silent connection (RFC 7675), so only signaling can restore their media."""

without_congestion = patch("palaver.rtc.bandwidth.QUEUE_MS", 1_000_000)
"""Decorator for a test whose clients never report congestion. Otherwise a client that lacks CPU time loses frames."""


@asynccontextmanager
async def joined_client(node: ClusterNode, identity: str, addresses: Sequence[str] = LOOPBACK) -> AsyncIterator[Client]:
    """Join the room during the block."""
    running = node.running
    async with connect(running.url, running.token(identity), addresses=addresses) as client:
        await client.join(ROOM)
        yield client


async def send_video(sender: Client, receiver: Client) -> Sink:
    """Send a camera from one client to another. Return when video has arrived."""
    return await subscribe_and_wait(receiver, await sender.publish(TestPicture()))


class NumberedSink(Sink):
    """Sink of a `TestPicture` that records the number of each frame."""

    def __init__(self, track: MediaStreamTrack) -> None:
        super().__init__(track)
        self._numbers: list[int] = []

    async def missing_frames(self, count: int = 60) -> list[int]:
        """Wait for `count` more frames, and return the numbers that were skipped among them."""
        require("measured_gaps")
        latest = len(self._numbers) - 1
        await self.wait_for_frames(count)
        numbers = self._numbers[latest:]
        return sorted(set(range(numbers[0], numbers[-1])) - set(numbers))

    async def _run(self) -> None:
        with suppress(MediaStreamError):
            while True:
                self.last = await self.track.recv()
                self._numbers.append(read_number(self.last))
                self.frames += 1


@contextmanager
def no_skipped_frames() -> Iterator[None]:
    """Keep the cameras and subscriptions that are created in the block from skipping frames when the machine is busy."""
    with patch.dict(fanout._BACKLOG, video=1000), patch.dict(subscription.BACKLOG, video=1000):
        yield


async def send_numbered_video(sender: Client, receiver: Client) -> NumberedSink:
    """Send a camera like `send_video`, but let neither client skip frames when the machine is busy."""
    with no_skipped_frames():
        camera = await sender.publish(TestPicture())
        await catch_up(receiver)
        sink = NumberedSink((await receiver.subscribe(camera.id)).track)
    await sink.wait_for_frames()
    return sink


async def longest_freeze(sink: Sink, frames: int = 60) -> float:
    """Return the longest time between two of the next frames, in seconds."""
    require("measured_gaps")
    longest, before = 0.0, time.monotonic()
    for _ in range(frames):
        await sink.wait_for_frames(1)
        now = time.monotonic()
        longest, before = max(longest, now - before), now
    return longest


async def lost_packets(receiver: Client) -> int:
    """Return the number of lost packets on the client's first receiving connection, according to their sequence numbers."""
    require("measured_gaps")
    stats = await receiver.media._recv[0].pc.getStats()
    return sum(each.packetsLost for each in stats.values() if each.type == "inbound-rtp")


def media_node_of(node: ClusterNode) -> str:
    """Return the node that carries the room's media, according to the owner."""
    return str(node.get(f"/v1/rooms/{ROOM}")["mediaNode"])
