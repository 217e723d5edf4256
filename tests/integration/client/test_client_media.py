"""The client against a real node: calls through the media node and from peer to peer, frames counted at both ends."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest
from aioice import ice
from aiortc.mediastreams import MediaStreamError
from av import VideoFrame

from harness.clients.barrier import catch_up
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.media_room import room_with_clients, subscribe_and_wait
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Event, MediaEnded, RequestRefused, RequestTimeout, connect
from palaver.rtc import workarounds
from palaver.rtc.patterns import TestPicture, TestTone, read_number


class Slide(TestPicture):
    """One picture, and no other."""

    async def recv(self) -> VideoFrame:
        if self.frames:
            await asyncio.Event().wait()
        return await super().recv()


async def test_python_clients_send_video_and_audio_through_the_media_node() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        camera = await alice.publish(TestPicture())
        voice = await alice.publish(TestTone())
        await catch_up(bob)
        subscriptions = await asyncio.gather(bob.subscribe(camera.id), bob.subscribe(voice.id))
        picture, sound = sinks = [Sink(subscription.track) for subscription in subscriptions]
        for sink in sinks:
            await sink.wait_for_frames(10)
        assert camera.frames >= picture.frames
        assert voice.frames >= sound.frames
        assert read_number(picture.last) <= camera.frames
        assert [bob.room.producers[p.id].source for p in (camera, voice)] == ["camera", "microphone"]


async def test_python_clients_start_dtls_without_waiting_for_the_pacing_of_ice_checks(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    frozen = SimpleNamespace(**vars(asyncio) | {"sleep": lambda seconds: asyncio.Event().wait()})
    monkeypatch.setattr(ice, "asyncio", frozen)
    monkeypatch.setattr(workarounds, "CHECK_INTERVAL_SECONDS", 3600)
    monkeypatch.setattr(workarounds, "CANDIDATE_POLL_SECONDS", 3600)
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        await subscribe_and_wait(bob, await alice.publish(TestTone()))


async def test_python_client_hears_a_fourth_participant_without_an_offer() -> None:
    async with room_with_clients("alice", "bob", "carol", "dave") as (_, (alice, *others)):
        offers_and_sections = []
        for other in others:
            await subscribe_and_wait(alice, await other.publish(TestTone()))
            (transport,) = alice.media._recv
            offers_and_sections.append((transport.generation, transport.sections.total()))
        assert offers_and_sections == [(1, 1), (2, 3), (2, 3)]


async def test_two_clients_receive_each_others_video() -> None:
    async with room_with_clients("alice", "bob") as (_, clients):
        publications = await asyncio.gather(*(client.publish(TestPicture()) for client in clients))
        for me, other in (0, 1), (1, 0):
            await subscribe_and_wait(clients[me], publications[other])


async def test_python_client_pauses_and_resumes_video_as_publisher_and_as_subscriber() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        camera = await alice.publish(TestPicture())
        await catch_up(bob)
        subscription = await bob.subscribe(camera.id)
        sink = Sink(subscription.track)
        for end in camera, subscription:
            await sink.wait_for_frames()
            await end.pause()
            await sink.assert_no_frames(lambda: camera.frames)
            await end.resume()
        await sink.wait_for_frames()
        assert sink.times == sorted(set(sink.times))
        await camera.pause()
        await catch_up(bob)
        assert bob.room.producers[camera.id].paused


async def test_preferred_resolution_of_a_subscriber_tells_the_publisher_which_simulcast_layers_to_send() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        camera = await alice.publish(TestPicture())
        await alice.call("changeEncoding", id=camera.id, encodings=[{"rid": rid} for rid in "qhf"])
        await catch_up(bob)
        subscription = await bob.subscribe(camera.id)
        await subscription.prefer(320, 180)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            async for event in alice.events():
                if event.name == "producerWanted" and event["layers"] == [0]:
                    break


async def test_closing_a_publication_ends_its_subscriptions_and_frees_its_sdp_section_for_reuse() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        first = await alice.publish(TestPicture())
        await catch_up(bob)
        subscription = await bob.subscribe(first.id)
        await Sink(subscription.track).wait_for_frames()
        await first.close()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await subscription.ended.wait()
        with pytest.raises(MediaStreamError):
            await subscription.track.recv()
        with pytest.raises(MediaEnded):
            await first.resume()
        second = await alice.publish(TestPicture(width=160, height=120), source="screen")
        await catch_up(bob)
        sink = Sink((await bob.subscribe(second.id)).track)
        await wait_until(lambda: sink.last is not None and sink.last.width == 160, "the other picture is there")
        for transport in alice.media._send, *bob.media._recv:
            assert len(transport.pc.getTransceivers()) == 1


class Film(TestPicture):
    """A track of 30 pictures."""

    async def recv(self) -> VideoFrame:
        if self.frames == 30:
            raise MediaStreamError
        return await super().recv()


async def test_a_publication_closes_when_its_track_has_ended() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        publication = await alice.publish(Film())
        await catch_up(bob)
        await wait_until(lambda: publication.id not in bob.room.producers, "bob sees that it has ended")
        assert publication.closed
        assert publication.id not in alice.media.publications


async def test_python_client_can_publish_one_track_twice_for_several_subscribers() -> None:
    async with room_with_clients("alice", "bob", "carol") as (_, (alice, bob, carol)):
        track = TestPicture()
        one, two = await alice.publish(track), await alice.publish(track, source="screen")
        for viewer, publication in (bob, one), (carol, one), (carol, two):
            await subscribe_and_wait(viewer, publication)
        await one.close()
        await subscribe_and_wait(bob, two)


async def test_late_subscriber_gets_a_frame_of_a_static_screen() -> None:
    async with room_with_clients("alice", "bob", "carol") as (_, (alice, *viewers)):
        screen = await alice.publish(Slide(), source="screen")
        for viewer in viewers:
            await catch_up(viewer)
            await Sink((await viewer.subscribe(screen.id)).track).wait_for_frames(1)
        await screen.pause()
        await screen.resume()
        await Sink((await viewers[0].subscribe(screen.id)).track).wait_for_frames(1)


async def test_python_client_opens_more_transports_when_subscriptions_exceed_the_limit_of_one() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        voice = await alice.publish(TestTone(), paused=True)
        await catch_up(bob)
        subscriptions = await asyncio.gather(*(bob.subscribe(voice.id, paused=True) for _ in range(70)))
        assert len(bob.media.states) == 3
        await voice.resume()
        for subscription in subscriptions[0], subscriptions[-1]:
            await subscription.resume()
            await Sink(subscription.track).wait_for_frames()


async def test_python_client_keeps_no_publication_after_the_node_refuses_to_publish() -> None:
    async with room_with_clients("alice") as (node, (alice,)):
        await alice.leave()
        observer = connect(node.url, node.token("o", "r", role="observer"), addresses=LOOPBACK)
        async with observer:
            await observer.join("r")
            with pytest.raises(RequestRefused) as caught:
                await observer.publish(TestPicture())
            assert caught.value.reason == "forbidden"
            assert not observer.media.publications
            with pytest.raises(MediaEnded):
                await observer.subscribe("nothing")


async def test_timed_out_publish_or_subscribe_leaves_no_producer_or_consumer(monkeypatch: pytest.MonkeyPatch) -> None:
    """The node has done it, and its answer came too late."""
    async with room_with_clients("alice", "bob") as (node, (alice, bob)):
        camera = await alice.publish(TestPicture())
        await catch_up(bob)
        for client, late, giving_up in (
            (alice, "createProducer", lambda: alice.publish(TestTone())),
            (bob, "resumeConsumer", lambda: bob.subscribe(camera.id)),
        ):
            answered = client.call

            async def call_in_vain(
                method: str, answered: Any = answered, late: str = late, **params: Any
            ) -> dict[str, Any]:
                reply: dict[str, Any] = await answered(method, **params)
                if method == late:
                    raise RequestTimeout(f"{method}: no answer")
                return reply

            monkeypatch.setattr(client, "call", call_in_vain)
            with pytest.raises(RequestTimeout):
                await giving_up()
        media = node.node.media
        await wait_until(lambda: not media._consumers, "the consumer is closed")
        await wait_until(lambda: list(bob.room.producers) == [camera.id], "the producer is closed")


async def test_two_python_clients_exchange_media_in_a_peer_to_peer_call() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        answered = []

        def answering(call):
            answered.append(call)
            return [TestPicture(160, 120), TestTone()]

        alice.answer_calls(answering)
        outgoing = await bob.call_peer(alice.room.you.id, [TestPicture(), TestTone()])
        await outgoing.connected()
        for end, width in (outgoing, 160), (answered[0], 320):
            await wait_until(lambda end=end: len(end.tracks) == 2, "both tracks are there")
            sinks = [Sink(track) for track in end.tracks]
            for sink in sinks:
                await sink.wait_for_frames(10)
            assert {sink.last.width for sink in sinks if sink.track.kind == "video"} == {width}
        await outgoing.close()
        async with asyncio.timeout(10):  # ICE would end the call after 30 s
            await answered[0].ended.wait()


async def test_python_client_can_call_a_peer_again_after_hanging_up() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        alice.answer_calls(lambda call: [])
        for _ in range(2):
            outgoing = await bob.call_peer(alice.room.you.id, [TestTone()])
            await outgoing.connected(10)
            await outgoing.close()


@pytest.mark.parametrize("is_larger", [False, True])
async def test_peer_to_peer_call_connects_when_the_callee_calls_back_instead_of_answering(is_larger: bool) -> None:
    """Of offers that cross, that of the larger id wins: here the first, which nobody has heard, or the second."""
    async with room_with_clients("alice", "bob") as (_, clients):
        first, second = sorted(clients, key=lambda client: client.room.you.id, reverse=is_larger)
        waiting = await first.call_peer(second.room.you.id, [TestTone()])
        calling = await second.call_peer(first.room.you.id, [TestTone()])
        await asyncio.gather(waiting.connected(), calling.connected())


async def test_simultaneous_peer_to_peer_offers_result_in_one_call() -> None:
    async with room_with_clients("alice", "bob") as (_, clients):
        for client in clients:
            client.answer_calls(lambda call: [TestPicture()])
        ids = [client.room.you.id for client in clients]
        tracks = [TestPicture(), TestPicture()]
        calls = await asyncio.gather(
            clients[0].call_peer(ids[1], [tracks[0]]), clients[1].call_peer(ids[0], [tracks[1]])
        )
        for end in calls:
            await end.connected()
            video = next(track for track in end.tracks if track.kind == "video")
            await Sink(video).wait_for_frames()


async def test_simultaneous_leave_of_both_peers_closes_the_call() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        answered = []
        alice.answer_calls(lambda call: answered.append(call) or [TestPicture(), TestTone()])
        outgoing = await bob.call_peer(alice.room.you.id, [TestPicture(), TestTone()])
        await outgoing.connected()
        (incoming,) = answered
        assert not (incoming.ended.is_set() or outgoing.ended.is_set())
        alice.on("peerLeft", lambda event: left.set())
        left = asyncio.Event()
        leaving = asyncio.create_task(bob.leave())
        await left.wait()
        await alice.leave()
        await leaving
        async with asyncio.timeout(10):  # ICE would end the call after 30 s
            await asyncio.gather(incoming.ended.wait(), outgoing.ended.wait())
        assert (incoming.state, outgoing.state) == ("closed", "closed")


async def test_peer_to_peer_call_ends_when_the_other_peer_leaves_the_room() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        alice.answer_calls(lambda call: [TestTone()])
        outgoing = await bob.call_peer(alice.room.you.id, [TestTone()])
        await outgoing.connected()
        await alice.leave()
        async with asyncio.timeout(10):  # ICE would end the call after 30 s
            await outgoing.ended.wait()


async def test_two_cameras_and_two_microphones_of_one_participant_are_received_as_separate_tracks() -> None:
    async with room_with_clients("robot", "viewer") as (_, (robot, viewer)):
        sent = [TestPicture(), TestPicture(width=160, height=120), TestTone(), TestTone()]
        publications = [await robot.publish(track) for track in sent]
        front, rear, *microphones = [await subscribe_and_wait(viewer, publication) for publication in publications]
        assert (front.last.width, rear.last.width) == (320, 160)
        await publications[0].close()
        await publications[2].close()
        await wait_until(lambda: len(viewer.media.subscriptions) == 2, "the viewer has heard of both ends")
        for sink in rear, microphones[1]:
            await sink.wait_for_frames(20)
        assert [each.source for each in viewer.room.producers.values()] == ["camera", "microphone"]


@pytest.mark.measured_gaps
async def test_receiver_reports_do_not_throttle_video_on_an_uncongested_network() -> None:
    """What it reports of its line must not look like congestion to the node."""
    async with room_with_clients("robot", "viewer", media={"engine": "native", "port": 0}) as (_, (robot, viewer)):
        limited: list[Event] = []
        viewer.on("consumerLayers", lambda event: event["reason"] == "line" and limited.append(event))
        cameras = [await robot.publish(TestPicture()) for _ in range(4)]
        sinks = [await subscribe_and_wait(viewer, camera) for camera in cameras]
        await asyncio.gather(*(sink.wait_for_frames(90) for sink in sinks))
        assert not limited
