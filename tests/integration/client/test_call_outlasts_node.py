"""A peer-to-peer call of the Python client continues on the same tracks without its node, until somebody ends it."""

import contextlib
from collections.abc import AsyncIterator
from types import SimpleNamespace

import pytest

from harness.clients.client_scenarios import Relay
from harness.processes.node import running_node
from harness.rtc.media import LOOPBACK, Sink
from harness.suite.waiting import wait_until
from palaver.client import ConnectionLost, connect
from palaver.rtc.patterns import TestPicture, TestTone


@pytest.fixture
async def scene() -> AsyncIterator[SimpleNamespace]:
    """Provide a call between Ada and Ben after a restart of their node, which only Ada can reach."""
    async with contextlib.AsyncExitStack() as nodes, contextlib.AsyncExitStack() as stack:
        async with running_node() as node:
            relay = await stack.enter_async_context(Relay(node))
            ada, ben = [
                await stack.enter_async_context(connect(url, node.token(name, "r", role=role), addresses=LOOPBACK))
                for url, name, role in (
                    (node.url, "ada", "moderator"),
                    (f"ws://127.0.0.1:{relay.port}/v1", "ben", "participant"),
                )
            ]
            await ada.join("r", call="p2p")
            await ben.join("r")
            answered = []
            ben.answer_calls(lambda call: answered.append(call) or [TestTone()])
            await wait_until(lambda: bool(ada.room.peers), "Ada knows Ben")
            call = await ada.call_peer(ben.room.you.id, [TestTone()])
            await call.connected()
            await answered[0].connected()
            sinks = [Sink(next(t for t in side.tracks if t.kind == "audio")) for side in (call, answered[0])]
            settings, first_id, relay.mode = node.settings, ada.room.you.id, "down"
        node = await nodes.enter_async_context(running_node(settings))
        await wait_until(lambda: ada.room.you.id != first_id, "Ada has a new session")
        yield SimpleNamespace(node=node, relay=relay, ada=ada, ben=ben, call=call, answered=answered, sinks=sinks)


async def hear_each_other(scene: SimpleNamespace) -> None:
    for sink in scene.sinks:
        await sink.wait_for_frames(10)


async def test_call_outlasts_a_restart_and_can_still_be_renegotiated(scene: SimpleNamespace) -> None:
    assert [(peer.identity, peer.suspended) for peer in scene.ada.room.peers.values()] == [("ben", True)]
    await hear_each_other(scene)
    first_id, scene.relay.mode = scene.call.peer, "open"
    await wait_until(lambda: scene.call.peer == scene.ben.room.you.id != first_id, "the call follows Ben's new id")
    assert [*scene.ada.room.peers] == [scene.call.peer]
    scene.call.send(TestPicture(), TestPicture())
    (call_at_ben,) = scene.answered
    await wait_until(lambda: sum(track.kind == "video" for track in call_at_ben.tracks) == 2, "both videos arrive")
    await Sink(call_at_ben.tracks[-1]).wait_for_frames()
    await hear_each_other(scene)
    assert len(scene.answered) == 1


async def test_kick_ends_the_call_and_the_session_of_a_peer_who_has_not_returned(scene: SimpleNamespace) -> None:
    await scene.ada.call("kickUser", peer=scene.call.peer)
    await wait_until(lambda: scene.call.ended.is_set() and not scene.ada.room.peers, "Ben is gone")
    scene.relay.mode = "open"
    with pytest.raises(ConnectionLost, match="kicked"):
        async for _ in scene.ben.events():
            pass
    await wait_until(scene.answered[0].ended.is_set, "Ben's call ends with his session")


async def test_mutes_apply_in_both_directions_although_the_peer_does_not_hear_of_them(scene: SimpleNamespace) -> None:
    async with connect(scene.node.url, scene.node.token("olga", "r", role="owner")) as olga:
        await olga.join("r")
        await wait_until(lambda: scene.ada.media.calls.is_suspended, "Ada notices the stranger")
        scene.ada.resume_sending()
        await hear_each_other(scene)
        clock = Sink(TestTone())
        await olga.call("mute", target={"allExcept": [], "source": "microphone"})
        await wait_until(lambda: scene.ada.room.peers[scene.call.peer].muted, "Ada learns of the mutes")
        for sink in scene.sinks:
            await sink.assert_no_frames(lambda: clock.frames)
        await olga.call("unmute", target={"peer": scene.ada.room.you.id})
        await scene.sinks[1].wait_for_frames()


async def test_leave_without_a_node_ends_the_call(scene: SimpleNamespace) -> None:
    await scene.ben.leave()
    await wait_until(lambda: scene.call.ended.is_set() and not scene.ada.room.peers, "Ben is gone")


async def test_program_that_calls_again_after_a_restart_gets_a_new_call(scene: SimpleNamespace) -> None:
    first_id, scene.relay.mode = scene.call.peer, "open"
    await wait_until(lambda: scene.call.peer != first_id, "Ben is back")
    again = await scene.ada.call_peer(scene.call.peer, [TestTone()])
    await again.connected()
    await Sink(next(track for track in again.tracks if track.kind == "audio")).wait_for_frames()
    assert scene.call.ended.is_set()
