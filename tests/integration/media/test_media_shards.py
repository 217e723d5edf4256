"""Calls on a native media engine with several threads behind one port, with real clients.

`rust/sfu/tests/integration/shards.rs` covers layers, cached frames and key frame requests between shards.
"""

import asyncio
import contextlib
import errno
import os
from collections.abc import AsyncIterator, Callable

import pytest
from aioice import stun

from harness.rtc.media import LOOPBACK, Peer, RecordedMediaEvents, Sink, framed_ice_check
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.media import shards
from palaver.media.native import NativeMediaNode
from palaver.rtc.patterns import TestPicture, TestTone
from palaver.signaling.ports import PipeEnd, SfuTransportId


class ShardedNode:
    """Media node with four shards, and its clients."""

    def __init__(self, stack: contextlib.AsyncExitStack) -> None:
        self.stack, self.events = stack, RecordedMediaEvents()
        self.node = NativeMediaNode("n1", self.events, LOOPBACK, threads=4)
        stack.push_async_callback(self.node.close)

    def client(self, name: str, room: str = "r") -> Peer:
        peer = Peer(self.node, name, room)
        self.stack.push_async_callback(peer.close)
        return peer

    def shard_of(self, handle: SfuTransportId) -> int:
        return self.node._engine.placement.shard_of(self.node._peer(handle))

    async def call(self, room: str) -> tuple[Peer, Sink]:
        """Start a call from one client to another, and return the speaker and what the listener hears."""
        speaker = self.client(f"{room}-speaker", room)
        await speaker.publish(microphone=TestTone())
        sound = await self.client(f"{room}-listener", room).subscribe("audio", "microphone", "c1")
        await sound.wait_for_frames()
        return speaker, sound


@pytest.fixture
async def new_node(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Callable[[], ShardedNode]]:
    monkeypatch.setattr(
        shards, "SAMPLE_SECONDS", float("inf")
    )  # the load of this machine must not decide the placement
    async with contextlib.AsyncExitStack() as stack:
        yield lambda: ShardedNode(stack)


@pytest.fixture
def spread_rooms(monkeypatch: pytest.MonkeyPatch) -> None:
    """Put each of a room's first four connections on another shard."""
    monkeypatch.setattr(shards, "ROOM_CONNECTIONS", 1)


async def test_crash_of_a_media_thread_ends_only_the_calls_of_that_thread(new_node, caplog) -> None:
    media = new_node()
    (victim, _), (_, sound) = await media.call("a"), await media.call("b")
    await wait_until(lambda: ["a-speaker"] in media.events.spoken, "the speaker is reported")
    media.node._engine.engine.fail(media.node._peer(victim.send), "a test")

    def failed() -> set[str]:
        return {name for name, state in media.events.seen if state == "failed"}

    await wait_until(lambda: len(failed()) >= 2 and [] in media.events.spoken, "the call and its speaker end")
    await sound.wait_for_frames(20)
    assert failed() == {"a-speaker/send", "a-listener/recv"}
    later = [await media.call(room) for room in "cde"]
    assert media.shard_of(victim.send) in {media.shard_of(speaker.send) for speaker, _ in later}
    caplog.clear()


async def test_kernel_delivers_the_packets_of_running_calls_directly_to_their_threads(new_node) -> None:
    media = new_node()
    calls = [await media.call(room) for room in "abcd"]
    assert [media.shard_of(speaker.send) for speaker, _ in calls] == [0, 1, 2, 3]
    before = 0
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while before != (before := media.node.stats()["datagramsRedirected"]):
            await asyncio.gather(*(sound.wait_for_frames(10) for _, sound in calls))
    assert before > 0, "the first check from a new address reaches its thread through another one"


async def test_tcp_connection_reaches_a_client_on_any_media_thread(new_node) -> None:
    media = new_node()
    for room in "ab":
        speaker, _ = await media.call(room)
        reader, writer = await asyncio.open_connection(LOOPBACK[0], media.node.port)
        with contextlib.closing(writer):
            async with asyncio.timeout(TIMEOUT_SECONDS):
                for _ in range(2):
                    writer.write(framed_ice_check(speaker.sending))
                    response = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
                    assert stun.parse_message(response).message_class == stun.Class.RESPONSE
    assert media.shard_of(speaker.send) == 1


async def test_room_on_several_threads_has_video_audio_mutes_speakers_and_data(new_node, spread_rooms) -> None:
    media = new_node()
    node, (alice, bob, carol) = media.node, map(media.client, ("alice", "bob", "carol"))
    received = []
    for peer in (alice, bob):
        peer.sending.createDataChannel("chat").on("message", received.append)
    await alice.publish(camera=TestPicture(), microphone=TestTone())
    voice = bob.sending.addTransceiver(TestTone(), "sendonly")
    await bob.offer(bob.send)
    node.produce(bob.send, "voice", "audio", voice.mid, False, is_voice=True)
    picture, sound = await carol.subscribe("video", "camera", "c1"), await carol.subscribe("audio", "voice", "c2")
    assert [*map(media.shard_of, (alice.send, bob.send, carol.recv))] == [0, 1, 2]
    await asyncio.gather(picture.wait_for_frames(), sound.wait_for_frames())
    await wait_until(lambda: ["alice", "bob"] in map(sorted, media.events.spoken), "both speakers are in one list")

    node.pause_producer("r", "voice", True)
    await sound.assert_no_frames(picture, 4)
    await wait_until(lambda: media.events.spoken[-1] == ["alice"], "the muted speaker leaves the list")
    node.pause_producer("r", "voice", False)
    await sound.wait_for_frames()

    await wait_until(lambda: len(media.events.channels) == 2, "both data channels are open")
    node.send_data("r", [alice.send, bob.send], "chat", b"hello", False, carol.recv)
    await wait_until(lambda: received == [b"hello"] * 2, "the message reaches both threads")


async def test_track_crosses_threads_before_and_after_a_pipe_between_nodes(new_node, spread_rooms) -> None:
    origin, edge, key = new_node(), new_node(), os.urandom(16)
    origin.node.send_track("r", "camera", PipeEnd(1, key, "edge", edge.node.pipe_addresses))
    alice, bob = origin.client("alice"), edge.client("bob")
    await alice.publish(camera=TestPicture())
    picture = await bob.subscribe("video", "camera", "c1")
    edge.node.receive_track("r", "camera", "video", False, "", PipeEnd(1, key, "origin", origin.node.pipe_addresses))
    assert (origin.shard_of(alice.send), edge.shard_of(bob.recv)) == (1, 0)
    await picture.wait_for_frames()
    late = await edge.client("carol").subscribe("video", "camera", "c2")
    await late.wait_for_frames()  # the request for a key frame takes the whole way back


async def test_second_node_cannot_share_the_port_of_an_engine_with_several_threads(new_node) -> None:
    with pytest.raises(OSError, match="in use") as raised:
        NativeMediaNode("n2", RecordedMediaEvents(), LOOPBACK, port=new_node().node.port, threads=2)
    assert raised.value.errno == errno.EADDRINUSE


async def test_one_overloaded_media_thread_is_a_health_issue(new_node) -> None:
    node = new_node().node
    assert not node.issues()
    for _ in range(20):
        node._engine.placement.meters()[2].record_rates({"media_thread": 1.0}, 1.0)
    assert [round(load) for load in node.thread_loads()] == [0, 0, 1, 0]
    assert ["overloaded" in issue.what for issue in node.issues()] == [True]
