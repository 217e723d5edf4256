"""Real peer connections on loopback, driven through the MediaNode port, with each engine, locally and over a link."""

import asyncio
import contextlib

import pytest
from aiortc import RTCSessionDescription
from aiortc.rtp import RtcpByePacket

from harness.processes.counters import Above, assert_counters
from harness.rtc import media
from harness.rtc.media import (
    LOOPBACK,
    Peer,
    RecordedMediaEvents,
    Sink,
    connected_peers,
    media_node,
    send_video,
    wait_until_connected,
)
from harness.suite.suites import for_soak
from harness.suite.waiting import wait_until
from palaver.media.embedded import EmbeddedMediaNode
from palaver.rtc import peer_connection
from palaver.rtc.patterns import TestPicture, TestTone, read_number
from palaver.signaling.ports import BadSdp, Candidate, MediaUnavailable, Restart, SdpWithConsumerMids, SfuTransportId


@pytest.fixture(autouse=True, params=["aiortc", "native", *for_soak("far native")])
def engine(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(media, "ENGINE", request.param)


with_all_engines = pytest.mark.parametrize("engine", ["aiortc", "native", "far native"], indirect=True)


@with_all_engines
async def test_media_node_forwards_video_and_audio_to_two_subscribers() -> None:
    async with connected_peers("alice", "bob", "carol") as (node, (alice, bob, carol)):
        await alice.publish(camera=TestPicture(), microphone=TestTone())
        sinks = [
            await bob.subscribe("video", "camera", "c1"),
            await bob.subscribe("audio", "microphone", "c2"),
            await carol.subscribe("video", "camera", "c3"),
        ]
        for sink in sinks:
            await sink.wait_for_frames(10)
        stats = await assert_counters(
            node.stats, {"transports": 3, "producers": 2, "consumers": 3, "framesForwarded": Above(29)}
        )
        if media.ENGINE == "native":
            await assert_counters(node.stats, {"bytesSent": Above(stats["framesForwarded"]), "busyMicros": Above(0)})


async def test_video_frame_forwarded_by_the_media_node_matches_a_published_frame() -> None:
    async with connected_peers("alice", "bob") as (_, (alice, bob)):
        picture = TestPicture()
        await alice.publish(camera=picture)
        sink = await bob.subscribe("video", "camera", "c1")
        await sink.wait_for_frames(10)
        assert 0 < read_number(sink.last) <= picture.frames


@with_all_engines
async def test_pausing_a_producer_stops_its_frames_and_resuming_continues_with_rising_timestamps() -> None:
    async with connected_peers("alice", "bob", "carol") as (node, (alice, bob, carol)):
        picture = TestPicture()
        await alice.publish(camera=picture)
        seen = await bob.subscribe("video", "camera", "c1"), await carol.subscribe("video", "camera", "c2")
        for sink in seen:
            await sink.wait_for_frames()
        node.pause_producer("r", "camera", True)
        for sink in seen:
            await sink.assert_no_frames(lambda: picture.frames)
        paused_at = picture.frames
        node.pause_producer("r", "camera", False)
        for sink in seen:
            await sink.wait_for_frames()
            assert read_number(sink.last) > paused_at
            assert sink.times == sorted(set(sink.times)), "timestamps must rise"


async def test_pausing_a_consumer_stops_only_its_own_frames() -> None:
    async with connected_peers("alice", "bob", "carol") as (node, (alice, bob, carol)):
        await alice.publish(microphone=TestTone())
        at_bob = await bob.subscribe("audio", "microphone", "c1")
        at_carol = await carol.subscribe("audio", "microphone", "c2")
        await at_bob.wait_for_frames()
        node.pause_consumer("r", "c1", True)
        await at_bob.assert_no_frames(at_carol)
        node.pause_consumer("r", "c1", False)
        await at_bob.wait_for_frames()
        assert at_bob.times == sorted(set(at_bob.times))


async def test_resumed_consumer_gets_no_stale_frame_from_the_time_of_its_pause() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        picture = TestPicture()
        await alice.publish(camera=picture)
        sink = await bob.subscribe("video", "camera", "c1", paused=True)
        await wait_until_connected(bob.receiving)
        await wait_until(lambda: picture.frames > 20, "frames are produced")
        assert sink.frames == 0
        resumed_at = picture.frames
        node.pause_consumer("r", "c1", False)
        await sink.wait_for_frames(1)
        assert read_number(sink.last) >= resumed_at - 3, "a frame or two may be under way"


async def test_consumer_added_later_gets_a_new_sdp_section_through_renegotiation() -> None:
    async with connected_peers("alice", "bob") as (_, (alice, bob)):
        first = await send_video(alice, bob)
        await alice.publish(microphone=TestTone(), screen=TestPicture(width=160, height=120))
        sound = await bob.subscribe("audio", "microphone", "c2")
        screen = await bob.subscribe("video", "screen", "c3")
        for sink in (first, sound, screen):
            await sink.wait_for_frames()
        assert screen.last.width == 160
        assert first.last.width == 320


async def test_sdp_section_of_a_closed_consumer_is_reused_by_the_next_consumer_of_the_same_kind() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        await alice.publish(camera=TestPicture(), screen=TestPicture(width=160, height=120))
        await bob.subscribe("video", "camera", "c1")
        mid = next(iter(bob.sinks))
        await bob.sinks[mid].wait_for_frames()
        node.close_consumer("r", "c1")
        assert node.consume(bob.recv, "c2", "unknown-sound", "audio", False) is None
        assert node.consume(bob.recv, "c3", "screen", "video", False) == mid
        await wait_until(lambda: bob.sinks[mid].last.width == 160, "the section shows the other picture")
        await bob.sinks[mid].wait_for_frames()
        assert bob.sinks[mid].times == sorted(set(bob.sinks[mid].times))


async def test_closing_a_producer_ends_its_consumers_and_frees_its_sdp_section() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        sink = await send_video(alice, bob)
        node.close_producer("r", "camera")
        await wait_until(lambda: node.stats()["consumers"] == node.stats()["producers"] == 0, "both are closed")
        node.produce(alice.send, "camera2", "video", None, False)
        assert (await bob.subscribe("video", "camera2", "c2")) is sink
        await sink.wait_for_frames()


async def test_media_node_accepts_producers_and_consumers_before_any_sdp_offer() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        assert node.consume(bob.recv, "c1", "camera", "video", False) is None
        node.produce(alice.send, "camera", "video", None, False)
        bob.receiving.addTransceiver("video", "recvonly")
        answer = await bob.offer(bob.recv)
        alice.sending.addTransceiver(TestPicture(), "sendonly")
        await alice.offer(alice.send)
        await bob.sink(answer.consumers["c1"]).wait_for_frames()


async def test_media_node_accepts_trickled_ice_candidates_even_before_the_sdp_offer() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        pc = alice.sending
        pc.addTransceiver(TestPicture(), "sendonly")
        await pc.setLocalDescription(await pc.createOffer())
        lines = pc.localDescription.sdp.splitlines()
        candidates = [Candidate(line.removeprefix("a="), sdpMLineIndex=0) for line in lines if "candidate:" in line]
        node.produce(alice.send, "camera", "video", None, False)
        node.add_candidates(alice.send, [Candidate("candidate:nonsense"), *candidates])
        node.add_candidates(alice.send, [Candidate("")])
        bare = "\r\n".join(line for line in lines if "candidate" not in line) + "\r\n"
        answer = await node.accept_offer(alice.send, "send", bare)
        await pc.setRemoteDescription(type(pc.localDescription)(answer.sdp, "answer"))
        await (await bob.subscribe("video", "camera", "c1")).wait_for_frames()


async def test_media_node_can_create_the_sdp_offer() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        await alice.publish(camera=TestPicture(), microphone=TestTone())
        for consumer, producer, kind in (("c1", "camera", "video"), ("c2", "microphone", "audio")):
            node.consume(bob.recv, consumer, producer, kind, False)
            offer = await node.make_offer(bob.recv)
            pc = bob.receiving
            await pc.setRemoteDescription(type(alice.sending.localDescription)(offer.sdp, "offer"))
            await pc.setLocalDescription(await pc.createAnswer())
            await node.accept_answer(bob.recv, pc.localDescription.sdp)
            await bob.sink(offer.consumers[consumer]).wait_for_frames()


async def answer_offer(node: EmbeddedMediaNode, peer: Peer, restart: Restart | None = None) -> SdpWithConsumerMids:
    """Let the media node offer what a peer receives, and answer the offer."""
    offer = await node.make_offer(peer.recv, restart)
    await peer.receiving.setRemoteDescription(RTCSessionDescription(offer.sdp, "offer"))
    await peer.receiving.setLocalDescription(await peer.receiving.createAnswer())
    await node.accept_answer(peer.recv, peer.receiving.localDescription.sdp)
    return offer


async def test_client_transport_connects_before_the_media_node_has_any_track_to_offer() -> None:
    if media.ENGINE == "aiortc":
        pytest.skip("the media node on aiortc has no data channels")
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        await answer_offer(node, bob)
        await wait_until_connected(bob.receiving)
        await alice.publish(camera=TestPicture())
        node.consume(bob.recv, "c1", "camera", "video", False)
        unanswered = await node.make_offer(bob.recv)
        offer = await answer_offer(node, bob)
        assert offer == unanswered, "an unanswered offer is repeated"
        await bob.sink(offer.consumers["c1"]).wait_for_frames()


async def test_media_node_offer_maps_a_new_consumer_to_the_sdp_section_that_it_reuses() -> None:
    async with connected_peers("alice", "bob", "carol") as (node, (alice, bob, carol)):
        await alice.publish(first=TestPicture())
        await carol.publish(second=TestPicture())
        node.consume(bob.recv, "c1", "first", "video", False)
        mid = (await answer_offer(node, bob)).consumers["c1"]
        await bob.sink(mid).wait_for_frames()
        node.close_consumer("r", "c1")
        await asyncio.sleep(0)
        node.consume(bob.recv, "c2", "second", "video", False)
        assert (await answer_offer(node, bob)).consumers == {"c2": mid}
        await bob.sink(mid).wait_for_frames()


async def test_media_node_creates_a_new_sdp_offer_for_a_client_that_replaced_its_peer_connection() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        await alice.publish(camera=TestPicture())
        node.consume(bob.recv, "c1", "camera", "video", False)
        await bob.sink((await answer_offer(node, bob)).consumers["c1"]).wait_for_frames()
        await bob.receiving.close()
        bob.receiving, bob.sinks = peer_connection(addresses=LOOPBACK), {}
        await bob.sink((await answer_offer(node, bob, "connection")).consumers["c1"]).wait_for_frames()


async def test_offer_with_new_ice_credentials_restarts_the_transport() -> None:
    async with connected_peers("alice", "bob") as (_, (alice, bob)):
        sink = await send_video(alice, bob)
        await alice.sending.close()
        alice.sending = peer_connection(addresses=LOOPBACK)
        alice.sending.addTransceiver(TestPicture(), "sendonly")
        await alice.offer(alice.send)
        await sink.wait_for_frames()
        assert sink.times == sorted(set(sink.times))


async def test_media_node_answers_a_repeated_sdp_offer_again() -> None:
    """As for a client whose first answer was lost with the node that decided its room."""
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        alice.sending.addTransceiver(TestPicture(), "sendonly")
        await alice.sending.setLocalDescription(await alice.sending.createOffer())
        await node.accept_offer(alice.send, "send", alice.sending.localDescription.sdp)
        answer = await node.accept_offer(alice.send, "send", alice.sending.localDescription.sdp)
        await alice.sending.setRemoteDescription(type(alice.sending.localDescription)(answer.sdp, "answer"))
        node.produce(alice.send, "camera", "video", None, False)
        await (await bob.subscribe("video", "camera", "c1")).wait_for_frames()


async def test_media_node_keeps_the_media_that_a_new_room_owner_adopts_and_closes_the_rest() -> None:
    states = RecordedMediaEvents()
    async with connected_peers("alice", "bob", "carol", states=states) as (node, (alice, bob, carol)):
        await alice.publish(camera=TestPicture(), microphone=TestTone())
        sink = await bob.subscribe("video", "camera", "c1")
        await (await bob.subscribe("audio", "microphone", "c2")).wait_for_frames()
        await (await carol.subscribe("video", "camera", "c3")).wait_for_frames()
        lost = SfuTransportId(node.node, "r", "dave", "send")
        before = len(states.states_of(bob.recv))
        node.keep_only("r", [alice.send, bob.recv, lost], ["camera"], ["c1"])
        await wait_until(lambda: states.states_of(lost) == ["failed"], "what is not there has failed")
        await wait_until(lambda: states.states_of(bob.recv)[before:] == ["connected"], "the state is told")
        await assert_counters(node.stats, {"transports": 2, "producers": 1, "consumers": 1})
        await sink.wait_for_frames()


async def test_media_node_reports_transport_states_in_order() -> None:
    states = RecordedMediaEvents()
    async with connected_peers("alice", states=states) as (node, (alice,)):
        await alice.publish(camera=TestPicture())
        await wait_until(lambda: "connected" in states.states_of(alice.send), "the transport connects")
        node.close_transport(alice.send)
        await wait_until(lambda: "closed" in states.states_of(alice.send), "the end is told")
        assert states.states_of(alice.send) == ["new", "connecting", "connected", "closed"]


async def test_media_node_closes_the_transport_of_a_client_that_closes_its_peer_connection() -> None:
    states = RecordedMediaEvents()
    async with connected_peers("alice", "bob", states=states) as (node, (alice, bob)):
        await send_video(alice, bob)
        await bob.receiving.close()
        await wait_until(lambda: states.states_of(bob.recv)[-1] == "closed", "the end is told")
        await assert_counters(node.stats, {"transports": 1})


async def test_media_node_reports_active_speakers() -> None:
    if media.ENGINE == "aiortc":
        pytest.skip("the media node on aiortc does not detect speakers")
    states = RecordedMediaEvents()
    async with connected_peers("alice", "bob", states=states) as (node, (alice, bob)):
        await alice.publish(microphone=TestTone())
        await (await bob.subscribe("audio", "microphone", "c1")).wait_for_frames()
        await wait_until(lambda: states.spoken == [["alice"]], "alice is heard")
        node.pause_producer("r", "microphone", True)
        await wait_until(lambda: states.spoken == [["alice"], []], "a muted microphone is not")


async def test_messages_go_through_data_channels_in_both_directions() -> None:
    if media.ENGINE == "aiortc":
        pytest.skip("the media node on aiortc has no data channels")
    states = RecordedMediaEvents()
    async with connected_peers("alice", "bob", states=states) as (node, (alice, bob)):
        sent = alice.sending.createDataChannel("notes")
        heard: list[str | bytes] = []
        bob.receiving.createDataChannel("notes").on("message", heard.append)
        await alice.publish(microphone=TestTone())
        await (await bob.subscribe("audio", "microphone", "c1")).wait_for_frames()
        await wait_until(lambda: len(states.channels) == 2, "both are open")
        sent.send("hello")
        sent.send(b"\0\1")
        await wait_until(lambda: len(states.said) == 2, "both messages arrive")
        assert states.said == [("alice", "notes", b"hello", True), ("alice", "notes", b"\0\1", False)]
        for _, label, data, is_text in states.said:
            node.send_data("r", [alice.recv, bob.recv], label, data, is_text)
            node.send_data("r", [bob.recv], "others", data, is_text)
        await wait_until(lambda: heard == ["hello", b"\0\1"], "they come back to who has the channel")
        states.channels.clear()
        node.keep_only("r", [alice.send, bob.recv], ["microphone"], ["c1"])
        await wait_until(lambda: len(states.channels) == 2, "the next owner of the room learns of both")
        assert set(states.channels) == {("alice", "notes", True), ("bob", "notes", True)}
        sent.close()
        await wait_until(lambda: ("alice", "notes", False) in states.channels, "its end is told")


@pytest.mark.soak  # test_client_channels.py has a slow reader, and other tests here have data channels
@pytest.mark.parametrize("engine", ["native", "far native"], indirect=True)
async def test_file_sent_over_a_data_channel_reaches_a_slow_receiver_completely() -> None:
    states = RecordedMediaEvents()
    async with connected_peers("alice", "bob", states=states) as (node, (alice, bob)):
        sent = alice.sending.createDataChannel("file")
        heard: list[bytes] = []
        bob.receiving.createDataChannel("file").on("message", heard.append)
        await alice.publish(microphone=TestTone())
        await bob.subscribe("audio", "microphone", "c1")
        await wait_until(lambda: len(states.channels) == 2, "both are open")
        chunks = [number.to_bytes(2) * 7_500 for number in range(334)]
        states.data = lambda sender, *message: node.send_data("r", [bob.recv], *message, sender)  # type: ignore[method-assign]
        for chunk in chunks:
            sent.send(chunk)
        while len(heard) < len(chunks):
            before = len(heard)
            await wait_until(lambda before=before: len(heard) > before, "more arrives")
        assert heard == chunks


def second_section(sdp: str) -> str:
    """Another like the first, which nobody has a codec for."""
    section = "m=" + sdp.split("m=")[1].replace("a=mid:0", "a=mid:1")
    return section.replace("VP8/", "XX8/").replace("H264/", "XX4/")


async def test_media_node_rejects_only_the_sdp_section_without_a_supported_codec() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        await alice.publish(camera=TestPicture())
        sink = await bob.subscribe("video", "camera", "c1")
        offer = bob.receiving.localDescription.sdp
        offer = (offer + second_section(offer)).replace("BUNDLE 0", "BUNDLE 0 1")
        answer = await node.accept_offer(bob.recv, "recv", offer)
        ports = [line.split()[1] for line in answer.sdp.splitlines() if line.startswith("m=video")]
        assert ports[0] != "0"
        assert ports[1:] == ["0"], "RFC 8829 § 5.3.1"
        await sink.wait_for_frames()


async def test_media_keep_flowing_after_the_media_node_refuses_a_renegotiation_offer() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        sink = await send_video(alice, bob)
        good = bob.receiving.localDescription.sdp
        for bad in (
            good.replace("a=mid:0", "a=mid:5"),
            good.replace("VP8/", "XX8/").replace("H264/", "XX4/"),
            good.replace("a=ice-pwd", "a=x"),
            good.replace("m=video", "m=chicken"),
            "v=0\r\n",
            "",
        ):
            with pytest.raises(BadSdp):
                await node.accept_offer(bob.recv, "recv", bad)
        await sink.wait_for_frames()
        await alice.publish(microphone=TestTone())
        await (await bob.subscribe("audio", "microphone", "c2")).wait_for_frames()


async def test_closing_a_transport_during_its_sdp_offer_fails_the_offer_and_leaks_no_transport() -> None:
    async with connected_peers("alice") as (node, (alice,)):
        alice.sending.addTransceiver("video", "sendonly")
        await alice.sending.setLocalDescription(await alice.sending.createOffer())
        sdp = alice.sending.localDescription.sdp
        offer = asyncio.ensure_future(node.accept_offer(alice.send, "send", sdp))
        await asyncio.sleep(0)
        node.close_transport(alice.send)
        with pytest.raises(MediaUnavailable):
            await offer
        await wait_until(lambda: node.stats()["transports"] == 0, "nothing is left")


async def test_closing_a_transport_during_renegotiation_leaks_nothing() -> None:
    names = [str(turns) for turns in range(20)]
    async with connected_peers(*names) as (node, peers):

        async def leave(peer: Peer) -> None:
            await peer.publish(**{peer.name: TestTone()})
            peer.sending.addTransceiver("audio", "sendonly")
            await peer.sending.setLocalDescription(await peer.sending.createOffer())
            sdp = peer.sending.localDescription.sdp
            offer = asyncio.ensure_future(node.accept_offer(peer.send, "send", sdp))
            for _ in range(int(peer.name)):
                await asyncio.sleep(0)
            node.close_transport(peer.send)
            with contextlib.suppress(MediaUnavailable):
                await offer

        await asyncio.gather(*map(leave, peers))


async def test_media_node_ignores_unknown_transport_producer_and_consumer_ids() -> None:
    async with media_node() as node:
        nobody = SfuTransportId("n1", "r", "nobody", "t")
        node.add_candidates(nobody, [Candidate("candidate:1 1 udp 1 127.0.0.1 9 typ host", "0", 0)])
        node.pause_producer("r", "x", True)
        node.pause_consumer("r", "x", True)
        node.close_producer("r", "x")
        node.close_consumer("r", "x")
        node.close_transport(nobody)
        await node.accept_answer(nobody, ANSWER)
        await assert_counters(node.stats, dict.fromkeys(node.stats().keys() - {"busyMicros", "shards"}, 0))


async def test_closed_media_node_refuses_requests() -> None:
    async with media_node() as node:
        await node.close()
        handle = SfuTransportId("n1", "r", "late", "t")
        node.produce(handle, "p", "video", None, False)
        assert node.consume(handle, "c", "p", "video", False) is None
        with pytest.raises(MediaUnavailable):
            await node.make_offer(handle)


async def test_producer_continues_after_its_client_stops_and_restarts_sending() -> None:
    """The client pauses by not sending: its own clock stood still meanwhile."""
    async with connected_peers("alice", "bob") as (_, (alice, bob)):
        sink = await send_video(alice, bob)
        sender = alice.sending.getSenders()[0]
        sender.replaceTrack(None)
        sound = Sink(TestTone())
        await sink.assert_no_frames(sound, 40)
        sender.replaceTrack(TestPicture())
        await sink.wait_for_frames()
        assert sink.times == sorted(set(sink.times))
        sound.track.stop()
        await asyncio.wait([sound._task])


async def test_media_node_keeps_forwarding_a_track_after_an_rtcp_bye() -> None:
    async with connected_peers("alice", "bob") as (_, (alice, bob)):
        await alice.publish(microphone=TestTone())
        sink = await bob.subscribe("audio", "microphone", "c1")
        await sink.wait_for_frames()
        sender = alice.sending.getSenders()[0]
        await sender._send_rtcp([RtcpByePacket([sender._ssrc])])
        await sink.wait_for_frames(40)


ANSWER = (
    "v=0\r\no=- 1 1 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n"
    "m=video 9 UDP/TLS/RTP/SAVPF 97\r\na=mid:0\r\na=rtcp-mux\r\n"
    "a=ice-ufrag:abcd\r\na=ice-pwd:abcdefghijklmnopqrstuv\r\na=fingerprint:sha-256 00\r\na=setup:active\r\n"
)
