"""Media of the Python client recover from lost sockets, sessions and peer connections."""

import asyncio
import contextlib
from typing import Any

import pytest
from aiortc.rtcdtlstransport import State
from msgspec.structs import replace

from harness.clients.barrier import catch_up
from harness.processes.node import running_node
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.media_room import (
    break_connection,
    room_with_clients,
    server_connection,
    subscribe_and_wait,
)
from harness.suite.waiting import wait_until
from palaver.client import Client, RequestTimeout, connect
from palaver.rtc.patterns import TestPicture, TestTone


async def test_publication_closed_during_media_recovery_stays_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    async with room_with_clients("alice", "bob") as (node, (alice, bob)):
        camera, voice = await alice.publish(TestPicture()), await alice.publish(TestTone())
        await catch_up(bob)
        answered = alice.call

        async def call_and_close(method: str, **params: Any) -> dict[str, Any]:
            reply = await answered(method, **params)
            if method == "sdpOffer":
                await camera.close()
            return reply

        monkeypatch.setattr(alice, "call", call_and_close)
        break_connection(server_connection(node, "send"))
        await subscribe_and_wait(bob, voice)
        assert list(bob.room.producers) == [voice.id]
        reading = f"fan-out of video {camera.track.id}"
        await wait_until(
            lambda: reading not in [task.get_name() for task in asyncio.all_tasks()],
            "the track is left alone",
        )


async def test_python_client_media_continue_after_a_lost_signaling_websocket() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        camera = await alice.publish(TestPicture())
        sink = await subscribe_and_wait(bob, camera)
        for client in alice, bob:
            client._session._socket.socket._transport.disconnect(False)
        await wait_until(lambda: "reconnecting" in (alice.state, bob.state), "the loss is noticed")
        await sink.wait_for_frames()
        await wait_until(lambda: alice.state == bob.state == "joined", "both come back")
        await sink.wait_for_frames()


async def test_python_client_publishes_its_tracks_again_after_a_lost_session() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        camera = await alice.publish(TestPicture())
        await subscribe_and_wait(bob, camera)
        alice._session._ticket = "lost"
        alice._session._socket.socket._transport.disconnect(False)
        await wait_until(lambda: bool(bob.media.subscriptions) is False, "the old producer is closed")
        await wait_until(lambda: camera.id in bob.room.producers, "the producer is back")
        await subscribe_and_wait(bob, camera)


async def test_python_client_can_pause_its_camera_before_it_is_sent_to_the_strangers_of_a_restarted_room() -> None:
    async with contextlib.AsyncExitStack() as stack:

        async def join(identity: str) -> Client:
            client = await stack.enter_async_context(connect(node.url, node.token(identity, "r"), addresses=LOOPBACK))
            await client.join("r")
            return client

        async def pause_after_absence() -> str | None:
            reason = await alice.wait_for_absence()
            await camera.pause()
            return reason

        async with running_node() as node:
            bob, alice = await join("bob"), await join("alice")
            camera, settings = await alice.publish(TestPicture()), node.settings
            pausing = asyncio.create_task(pause_after_absence())
            await bob.leave()
        async with running_node(settings) as node:
            cleo = await join("cleo")
            assert await pausing == "strangers"
            await wait_until(lambda: camera.id in cleo.room.producers, "alice publishes again")
            sink = Sink((await cleo.subscribe(camera.id)).track)
            await subscribe_and_wait(alice, await cleo.publish(TestPicture()))
            assert sink.frames == 0
            await camera.resume()
            await sink.wait_for_frames()
            await stack.aclose()


async def test_python_client_can_subscribe_from_the_event_of_a_producer_it_missed_while_its_session_was_lost() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        camera, voice = await alice.publish(TestPicture()), await alice.publish(TestTone())
        await catch_up(bob)
        await subscribe_and_wait(bob, camera)
        subscribing: list[asyncio.Task[Any]] = []
        bob.on(
            "producerAdded",
            lambda event: subscribing.append(asyncio.create_task(bob.subscribe(event["id"]))),
        )
        del bob.room.producers[voice.id]  # as if it came while bob was away
        bob._session._ticket = "lost"
        bob._session._socket.socket._transport.disconnect(False)
        await wait_until(lambda: bool(subscribing), "the producer is told")
        await Sink((await subscribing[0]).track).wait_for_frames()


async def test_python_client_recreates_a_broken_send_or_receive_transport() -> None:
    async with room_with_clients("alice", "bob") as (node, (alice, bob)):
        camera = await alice.publish(TestPicture())
        await catch_up(bob)
        subscription = await bob.subscribe(camera.id)
        sink = Sink(subscription.track)
        await sink.wait_for_frames()
        broken = bob.media._recv[0]
        break_connection(server_connection(node, "recv"))
        await wait_until(lambda: bob.media._recv not in ([], [broken]), "the receiving connection is made anew")
        await sink.wait_for_frames()
        assert not subscription.closed
        break_connection(server_connection(node, "send"))
        await wait_until(lambda: alice.media.states["send"] != "connected", "the loss is noticed")
        await wait_until(lambda: alice.media.states["send"] == "connected", "the sending connection is made anew")
        await sink.wait_for_frames(10)
        assert not subscription.closed


async def test_python_client_recreates_a_broken_transport_only_once_and_can_pause_a_track_meanwhile(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with room_with_clients("alice", "bob") as (node, (alice, bob)):
        await bob.publish(TestTone())
        camera = await alice.publish(TestPicture())
        await catch_up(bob)
        subscription = await bob.subscribe(camera.id)
        sink = Sink(subscription.track)
        await sink.wait_for_frames()
        answered, breaking = bob.call, bob.media._recv[0]

        async def call_while_it_breaks(method: str, **params: Any) -> dict[str, Any]:
            reply = await answered(method, **params)
            if method == "closeConsumer":
                break_connection(server_connection(node, "recv"))
                await wait_until(lambda: breaking.state == "closed", "the client has heard of it")
                await subscription.pause()
                await subscription.resume()
            return reply

        monkeypatch.setattr(bob, "call", call_while_it_breaks)
        break_connection(server_connection(node, "send"))
        await wait_until(lambda: bob.media._recv not in ([], [breaking]), "the connections are made anew")
        (replacement,) = bob.media._recv
        await sink.wait_for_frames()
        await wait_until(lambda: len(bob.media._tasks) == 1, "only the task for quality reports is left")
        assert bob.media._recv == [replacement]


async def test_publish_and_subscribe_during_a_transport_failure_use_the_replacement_transport(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with room_with_clients("alice", "bob") as (node, (alice, bob)):
        camera = await alice.publish(TestPicture())
        await subscribe_and_wait(bob, camera)
        for client, transport in (alice, "send"), (bob, "recv"):
            answered, breaking = client.call, [server_connection(node, transport)]

            async def call_too_late(
                method: str, answered: Any = answered, breaking: list[Any] = breaking, **params: Any
            ) -> dict[str, Any]:
                if method == "sdpOffer" and breaking:
                    break_connection(breaking.pop())
                return await answered(method, **params)

            monkeypatch.setattr(client, "call", call_too_late)
        voice = await alice.publish(TestTone())
        await subscribe_and_wait(bob, voice)


async def test_python_client_restarts_its_media_transport_only_once_if_an_offer_is_pending() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        camera = await alice.publish(TestPicture())
        sink = await subscribe_and_wait(bob, camera)
        publishing = asyncio.create_task(alice.publish(TestTone()))
        await asyncio.sleep(0)
        alice.media._restart(fresh=False)
        await publishing
        await sink.wait_for_frames(10)
        assert alice.media._restart_count == 1


async def test_python_client_publishes_a_track_even_if_its_peer_connection_closes_at_that_moment() -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        await alice.publish(TestPicture())
        await wait_until(lambda: alice.media.states["send"] == "connected", "the connection is there")
        publishing = asyncio.create_task(alice.publish(TestTone()))
        alice.media._send.pc.getTransceivers()[0].receiver.transport._set_state(State.CLOSED)
        voice = await publishing
        await subscribe_and_wait(bob, voice)


async def test_python_client_retries_a_failed_media_recovery(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with room_with_clients("alice", "bob") as (node, (alice, bob)):
        camera = await alice.publish(TestPicture())
        sink = await subscribe_and_wait(bob, camera)
        answered, unanswered = bob.call, ["createConsumer"]

        async def call_without_answer(method: str, **params: Any) -> dict[str, Any]:
            if method in unanswered:
                unanswered.remove(method)
                raise RequestTimeout(f"{method}: no answer")
            return await answered(method, **params)

        monkeypatch.setattr(bob, "call", call_without_answer)
        break_connection(server_connection(node, "recv"))
        await wait_until(lambda: not unanswered, "the node seems busy")
        await sink.wait_for_frames(10)


async def test_media_stop_when_the_token_expires_and_return_after_a_resume_with_a_new_one(monkeypatch) -> None:
    async with room_with_clients("bob", auth={"leeway_seconds": 0.0}) as (node, (bob,)):
        is_issuing = asyncio.Event()
        is_issuing.set()

        async def fetch_token() -> str:
            await is_issuing.wait()
            return node.token("alice", "r")

        async with connect(node.url, fetch_token, addresses=LOOPBACK) as alice:
            await alice.join("r")
            voice, other_voice = await alice.publish(TestTone()), await bob.publish(TestTone())
            sinks = await subscribe_and_wait(bob, voice), await subscribe_and_wait(alice, other_voice)
            clock, peer, plane = Sink(TestTone()), alice.room.you.id, node.node.plane
            is_issuing.clear()
            (session,) = plane.sessions.index.sessions_covered_by("alice")
            session.claims, session.renews_at = replace(session.claims, expires_at=plane.wall()), None
            monkeypatch.setattr("palaver.client.credentials.FRESH_MS", 0)
            alice._session._credentials.update_token(node.token("alice", "r", ttl_seconds=-1))
            plane.auth.token_expiry.schedule(session)
            await wait_until(lambda: session.state == "suspended", "the token has expired")
            for sink in sinks:
                await sink.assert_no_frames(clock)
            assert session.state == "suspended"
            is_issuing.set()
            for sink in sinks:
                await sink.wait_for_frames()
            assert alice.room.you.id == peer
            clock.track.stop()
