"""Pipes between two native media nodes on loopback, with real clients.

`rust/sfu/tests/integration/pipes.rs` covers bad networks.
"""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator

from aiortc import RTCRtpSender, RTCRtpTransceiver

from harness.processes.counters import assert_counters
from harness.rtc.media import LOOPBACK, Peer, RecordedMediaEvents, send_video
from harness.suite.waiting import wait_until
from palaver.media.native import NativeMediaNode
from palaver.rooms.tracks import BACKUP_SUFFIX
from palaver.rtc.patterns import TestPicture, TestTone
from palaver.signaling.ports import Kind, PipeEnd


class TwoNodes:
    """Two media nodes: Alice publishes at `origin`, and Bob watches at `edge`, where Carol can publish, too."""

    def __init__(self) -> None:
        self.events = RecordedMediaEvents()
        self.origin = NativeMediaNode("origin", RecordedMediaEvents(), LOOPBACK)
        self.edge = NativeMediaNode("edge", self.events, LOOPBACK)
        self.alice, self.bob, self.carol = Peer(self.origin, "alice"), Peer(self.edge, "bob"), Peer(self.edge, "carol")

    def open_pipe(self, id: int, producer: str, kind: Kind, speaker: str = "") -> None:
        key = os.urandom(16)
        self.edge.receive_track(
            "r", producer, kind, False, speaker, PipeEnd(id, key, "origin", self.origin.pipe_addresses)
        )
        self.origin.send_track("r", producer, PipeEnd(id, key, "edge", self.edge.pipe_addresses))

    def pipe_counts(self) -> dict[str, int]:
        return {"origin": self.origin.stats()["pipes"], "edge": self.edge.stats()["pipes"]}


@contextlib.asynccontextmanager
async def two_nodes() -> AsyncIterator[TwoNodes]:
    nodes = TwoNodes()
    try:
        yield nodes
    finally:
        await asyncio.gather(nodes.alice.close(), nodes.bob.close(), nodes.carol.close())
        await asyncio.gather(nodes.origin.close(), nodes.edge.close())


async def test_inter_node_media_pipes_carry_video_and_audio_through_a_pause_and_a_room_takeover() -> None:
    async with two_nodes() as nodes:
        origin, edge, alice, bob = nodes.origin, nodes.edge, nodes.alice, nodes.bob
        assert origin.pipe_addresses == (f"127.0.0.1:{origin.port}",)
        picture = await bob.subscribe("video", "camera", "c1")
        await alice.publish(camera=TestPicture(), microphone=TestTone())
        nodes.open_pipe(1, "camera", "video")
        nodes.open_pipe(2, "microphone", "audio", "alice")
        sound = await bob.subscribe("audio", "microphone", "c2")
        await asyncio.gather(picture.wait_for_frames(), sound.wait_for_frames())
        # An engine's thread publishes its counters after it has sent, so the receiver's can be ahead for a moment.
        await wait_until(lambda: 0 < edge.stats()["pipeBytesReceived"] <= origin.stats()["pipeBytesSent"])
        await assert_counters(edge.stats, {"producers": 0})

        origin.pause_producer("r", "microphone", True)  # the publisher's node enforces a mute by itself
        await sound.assert_no_frames(picture, 4)
        origin.pause_producer("r", "microphone", False)
        await sound.wait_for_frames()

        origin.keep_only("r", [alice.send], ["camera", "microphone"], [])
        edge.keep_only("r", [bob.recv], ["camera"], ["c1"])
        nodes.open_pipe(3, "camera", "video")
        origin.close_pipe("r", 2)
        await assert_counters(nodes.pipe_counts, {"origin": 1, "edge": 1})
        await picture.wait_for_frames()
        assert nodes.events.spoken == []

        origin.keep_only("r", [], [], [])
        edge.keep_only("r", [], [], [])
        await assert_counters(nodes.pipe_counts, {"origin": 0, "edge": 0})
        assert not edge._producers


async def test_consumer_continues_when_its_source_switches_between_a_local_publisher_and_another_node() -> None:
    async with two_nodes() as nodes:
        picture = await send_video(nodes.carol, nodes.bob)
        await nodes.alice.publish(camera=TestPicture())
        nodes.open_pipe(1, "camera", "video")
        nodes.edge.close_transport(nodes.carol.send)
        await picture.wait_for_frames(10)

        await nodes.bob.publish(camera=TestPicture())
        await assert_counters(nodes.pipe_counts, {"origin": 1, "edge": 0})
        nodes.origin.close_producer("r", "camera")
        await assert_counters(nodes.pipe_counts, {"origin": 0, "edge": 0})
        await picture.wait_for_frames(10)


async def test_consumer_without_the_main_codec_gets_the_backup_codec_through_a_separate_inter_node_pipe() -> None:
    def restrict_to_pcmu(transceiver: RTCRtpTransceiver) -> None:
        codecs = RTCRtpSender.getCapabilities("audio").codecs
        transceiver.setCodecPreferences([codec for codec in codecs if codec.mimeType == "audio/PCMU"])

    async with two_nodes() as nodes:
        alice, bob, backup = nodes.alice, nodes.bob, "sound" + BACKUP_SUFFIX
        restrict_to_pcmu(alice.sending.addTransceiver(TestTone(), "sendonly"))
        await alice.publish(sound=TestTone())
        nodes.origin.produce(alice.send, backup, "audio", "0", False)
        nodes.open_pipe(1, "sound", "audio")
        nodes.open_pipe(2, backup, "audio")
        restrict_to_pcmu(bob.receiving.addTransceiver("audio", "recvonly"))
        await bob.offer(bob.recv)
        await (await bob.subscribe("audio", "sound", "c1")).wait_for_frames()
        assert ("c1", -1, 0, "codec") in nodes.events.layers


async def test_inter_node_media_pipe_is_reported_as_silent_when_its_sending_node_stops() -> None:
    async with two_nodes() as nodes:
        nodes.open_pipe(7, "camera", "video")
        await wait_until(lambda: nodes.origin.stats()["pipeBytesReceived"] > 0, "the pipe is established")
        await nodes.origin.close()
        await wait_until(lambda: nodes.events.silent_pipes == [("r", 7)], "the silence is reported")


async def test_inter_node_media_pipes_are_reported_as_lost_after_an_engine_crash_and_can_be_replaced() -> None:
    async with two_nodes() as nodes:
        await nodes.alice.publish(camera=TestPicture())
        nodes.open_pipe(7, "camera", "video")
        nodes.edge._engine.engine.fail(0, "a test")
        await wait_until(lambda: nodes.events.lost_pipes == [("r", 7)], "the loss is reported")
        nodes.open_pipe(8, "camera", "video")
        picture = await nodes.bob.subscribe("video", "camera", "c1")
        await picture.wait_for_frames()
        nodes.edge.close_transport(nodes.bob.recv)
        await assert_counters(nodes.edge.stats, {"pipes": 0})
        assert not nodes.edge._producers


async def test_data_channel_backlog_at_one_node_can_throttle_the_sender_at_another() -> None:
    async with two_nodes() as nodes:
        origin, alice, bob = nodes.origin, nodes.alice, nodes.bob
        sent, received = alice.sending.createDataChannel("file"), []
        bob.receiving.createDataChannel("file").on("message", received.append)
        await alice.publish(microphone=TestTone())
        sound = await bob.subscribe("audio", "microphone", "c1")
        nodes.open_pipe(1, "microphone", "audio")
        await wait_until(lambda: nodes.events.channels and sent.readyState == "open", "both channels are open")
        chunks = [number.to_bytes(2) * 30_000 for number in range(10)]
        for chunk in chunks:
            nodes.edge.send_data("r", [bob.recv], "file", chunk, False, alice.send)
        await wait_until(lambda: received == chunks, "the file has arrived")
        assert {sender for sender, _ in nodes.events.backpressure} == {alice.send}

        sent.send(b"before")
        await wait_until(lambda: len(origin._events.said) == 1, "the first message has arrived")
        origin.throttle_data("r", alice.send, 1 << 32)
        await sound.wait_for_frames()
        sent.send(b"held back")
        await sound.wait_for_frames(20)
        assert len(origin._events.said) == 1
