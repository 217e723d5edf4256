"""Real peer connections over loopback: publishers, subscribers, and sinks that count frames."""

import asyncio
import contextlib
import os
import re
import threading
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from pathlib import Path

from aioice import stun
from aiortc import MediaStreamTrack, RTCPeerConnection, RTCSessionDescription
from aiortc.mediastreams import MediaStreamError

from harness.simulation.remote_media_node import host_media, remote_media_node
from harness.suite.waiting import wait_until
from palaver.media import EmbeddedMediaNode
from palaver.media import media_node as media_node_of
from palaver.rtc import peer_connection
from palaver.rtc.patterns import TestPicture
from palaver.settings import MediaSettings
from palaver.signaling.ports import LayerReason, SdpWithConsumerMids, SfuTransportId, TransportState

LOOPBACK = ("127.0.0.1",)
ENGINE = "aiortc"
"""Media engine for `media_node`. With the prefix `far `, the engine is behind a simulated link."""


class Sink:
    """Reads a track to its end, and counts its frames."""

    def __init__(self, track: MediaStreamTrack) -> None:
        self.track = track
        self.frames = 0
        self.times: list[float] = []
        self.last: object = None
        self._task = asyncio.create_task(self._run())

    async def wait_for_frames(self, count: int = 5) -> None:
        """Wait for this number of further frames."""
        goal = self.frames + count
        await wait_until(lambda: self.frames >= goal, f"{count} more {self.track.kind} frames")

    async def assert_no_frames(self, frames_elsewhere: Sink | Callable[[], int], count: int = 8) -> None:
        """Assert that no frame arrives while `count` frames arrive elsewhere. Frames already sent may still arrive before."""
        counted = frames_elsewhere if callable(frames_elsewhere) else lambda: frames_elsewhere.frames
        for _ in range(3):
            mine, goal = self.frames, counted() + count
            await wait_until(lambda goal=goal: counted() >= goal, "frames elsewhere")
            if self.frames == mine:
                return
        raise AssertionError("frames keep coming")

    async def _run(self) -> None:
        with contextlib.suppress(MediaStreamError):
            while True:
                self.last = await self.track.recv()
                self.frames += 1
                self.times.append(self.last.time)


class Reports(list[str]):
    """Names of the events that a bot or recorder reports."""

    def __call__(self, what: str, facts: object) -> None:
        self.append(what)


class RecordedMediaEvents:
    """Implementation of MediaEventListener that records all events."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, TransportState]] = []
        self.spoken: list[list[str]] = []
        self.layers: list[tuple[str, int, int, LayerReason]] = []
        self.channels: list[tuple[str, str, bool]] = []
        self.said: list[tuple[str, str, bytes, bool]] = []
        self.silent_pipes: list[tuple[str, int]] = []
        self.lost_pipes: list[tuple[str, int]] = []
        self.backpressure: list[tuple[SfuTransportId, int]] = []

    def transport_state(self, handle: SfuTransportId, state: TransportState) -> None:
        self.seen.append((f"{handle.peer}/{handle.transport}", state))

    def speakers(self, room: str, peers: list[str], levels: Sequence[float] = ()) -> None:
        if self.spoken[-1:] != [peers]:
            self.spoken.append(peers)

    def consumer_layers(
        self, room: str, consumer: str, spatial: int, temporal: int, reason: LayerReason, overloaded: bool = False
    ) -> None:
        self.layers.append((consumer, spatial, temporal, reason))

    def connection_quality(self, handle: SfuTransportId, loss: float, rtt_ms: float) -> None: ...

    def connection_path(self, handle: SfuTransportId, path: str) -> None: ...

    def data_channel(self, handle: SfuTransportId, label: str, is_open: bool) -> None:
        self.channels.append((handle.peer, label, is_open))

    def data(self, handle: SfuTransportId, label: str, data: bytes, is_text: bool) -> None:
        self.said.append((handle.peer, label, data, is_text))

    def pipe_silent(self, room: str, pipe: int) -> None:
        self.silent_pipes.append((room, pipe))

    def pipe_lost(self, room: str, pipe: int) -> None:
        self.lost_pipes.append((room, pipe))

    def data_backpressure(self, room: str, sender: SfuTransportId, penalty: int) -> None:
        self.backpressure.append((sender, penalty))

    def states_of(self, handle: SfuTransportId) -> list[TransportState]:
        return [state for name, state in self.seen if name == f"{handle.peer}/{handle.transport}"]


class Peer:
    """Client of a media node, with one connection to send and one to receive."""

    def __init__(self, node: EmbeddedMediaNode, name: str, room: str = "r") -> None:
        self.node, self.name, self.room = node, name, room
        self.send = SfuTransportId(node.node, room, name, "send")
        self.recv = SfuTransportId(node.node, room, name, "recv")
        self.sending = peer_connection(addresses=LOOPBACK)
        self.receiving = peer_connection(addresses=LOOPBACK)
        self.sinks: dict[str, Sink] = {}

    async def publish(self, **tracks: MediaStreamTrack) -> None:
        """Publish tracks. Their names become the producer ids."""
        made = {name: self.sending.addTransceiver(track, "sendonly") for name, track in tracks.items()}
        await self.offer(self.send)
        for name, transceiver in made.items():
            self.node.produce(self.send, name, transceiver.kind, transceiver.mid, False, name == "microphone")

    async def subscribe(self, kind: str, producer: str, consumer: str, *, paused: bool = False) -> Sink:
        """Subscribe to a producer, reusing a free section if there is one."""
        mid = self.node.consume(self.recv, consumer, producer, kind, paused)
        if mid is None:
            self.receiving.addTransceiver(kind, "recvonly")
            mid = (await self.offer(self.recv)).consumers[consumer]
        return self.sink(mid)

    def sink(self, mid: str) -> Sink:
        if mid not in self.sinks:
            transceiver = next(t for t in self.receiving.getTransceivers() if t.mid == mid)
            self.sinks[mid] = Sink(transceiver.receiver.track)
        return self.sinks[mid]

    async def offer(self, handle: SfuTransportId) -> SdpWithConsumerMids:
        pc = self.sending if handle == self.send else self.receiving
        await pc.setLocalDescription(await pc.createOffer())
        direction = "send" if handle == self.send else "recv"
        answer = await self.node.accept_offer(handle, direction, pc.localDescription.sdp)
        await pc.setRemoteDescription(RTCSessionDescription(answer.sdp, "answer"))
        return answer

    async def close(self) -> None:
        await self.sending.close()
        await self.receiving.close()


async def send_video(sender: Peer, receiver: Peer) -> Sink:
    """Send a camera from one peer to another, as consumer "c1". Return when video has arrived."""
    await sender.publish(camera=TestPicture())
    sink = await receiver.subscribe("video", "camera", "c1")
    await sink.wait_for_frames()
    return sink


@contextlib.asynccontextmanager
async def media_node(states: RecordedMediaEvents | None = None) -> AsyncIterator[EmbeddedMediaNode]:
    """Run a media node on loopback. Fails if it leaves a task, thread or socket behind."""
    sockets = open_sockets()
    async with no_tasks_left():
        distance, _, engine = ENGINE.rpartition(" ")
        settings = MediaSettings(engine=engine, addresses=LOOPBACK, port=0)
        states = states or RecordedMediaEvents()
        carried = host_media(partial(media_node_of, settings, "n1")) if distance else None
        node = carried.engine if carried is not None else media_node_of(settings, "n1", states)
        try:
            yield await remote_media_node(carried, states) if carried is not None else node
        finally:
            await node.close()
    await wait_until(lambda: count_decoders() == 0, "decoder threads end")
    await wait_until(lambda: open_sockets() <= sockets, "sockets are closed")


@contextlib.asynccontextmanager
async def connected_peers(
    *names: str, states: RecordedMediaEvents | None = None
) -> AsyncIterator[tuple[EmbeddedMediaNode, list[Peer]]]:
    """Run a media node with a client for each name. All are closed at the end."""
    async with media_node(states) as node:
        peers = [Peer(node, name) for name in names]
        try:
            yield node, peers
        finally:
            await asyncio.gather(*(peer.close() for peer in peers))


def framed_ice_check(pc: RTCPeerConnection) -> bytes:
    """Return a connectivity check with the credentials of a connection, framed for TCP."""
    local, remote = (
        dict(re.findall(r"a=ice-(ufrag|pwd):(\S+)", description.sdp)[1::-1])
        for description in (pc.localDescription, pc.remoteDescription)
    )
    check = stun.Message(stun.Method.BINDING, stun.Class.REQUEST)
    check.attributes.update({"USERNAME": f"{remote['ufrag']}:{local['ufrag']}", "PRIORITY": 1, "ICE-CONTROLLING": 1})
    check.add_message_integrity(remote["pwd"].encode())
    return len(bytes(check)).to_bytes(2) + bytes(check)


def count_decoders() -> int:
    return sum(thread.name.endswith("-decoder") for thread in threading.enumerate())


def open_sockets() -> int:
    count = 0
    for link in list(Path("/proc/self/fd").iterdir()):
        with contextlib.suppress(FileNotFoundError):  # the descriptor of the listing itself is closed by now
            count += os.readlink(link).startswith("socket:")
    return count


@contextlib.asynccontextmanager
async def no_tasks_left() -> AsyncIterator[None]:
    """Fail if tasks created in the block do not end soon after it."""
    before = asyncio.all_tasks()
    yield
    mine = asyncio.current_task()  # pytest may end a fixture in another task

    def left() -> set[asyncio.Task[object]]:
        return asyncio.all_tasks() - before - {mine}

    await wait_until(lambda: not left(), f"tasks end: {left()}")


async def wait_until_connected(pc: RTCPeerConnection) -> None:
    await wait_until(lambda: pc.connectionState == "connected", "the peer connection connects")
