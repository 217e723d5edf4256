"""The Python client sends nothing after an absence until its program says so, and replaces the connection to a silent peer."""

import asyncio
import contextlib
import itertools
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace

import pytest

from harness.clients.barrier import catch_up
from harness.processes.node import RunningNode, running_node
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.media_room import room_with_clients, subscribe_and_wait
from harness.suite.waiting import wait_until
from palaver.client import Client, connect
from palaver.client.bot import Bot
from palaver.client.peer_call import PeerCall
from palaver.rtc import received_packets
from palaver.rtc.patterns import TestTone


@contextlib.asynccontextmanager
async def joined(node: RunningNode, identity: str) -> AsyncIterator[Client]:
    async with connect(node.url, node.token(identity, "r"), addresses=LOOPBACK) as client:
        await client.join("r")
        yield client


@pytest.fixture
def stand_still(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """Return a function that lets all clients find that they have stood still for a minute."""
    jumps: list[int] = []
    clocks = SimpleNamespace(time=time.time, monotonic=lambda: time.monotonic() + sum(jumps))
    monkeypatch.setattr("palaver.client.absence.time", clocks)
    return lambda: jumps.append(60)


async def hear(call: PeerCall) -> Sink:
    await wait_until(lambda: any(track.kind == "audio" for track in call.tracks), "the call has audio")
    return Sink(next(track for track in call.tracks if track.kind == "audio"))


async def test_strangers_of_a_restarted_room_hear_nothing_until_the_program_resumes() -> None:
    async with contextlib.AsyncExitStack() as stack:
        async with running_node() as node:
            async with joined(node, "bob"):
                alice, settings = await stack.enter_async_context(joined(node, "alice")), node.settings
                voice = await alice.publish(TestTone())
            alice.answer_calls(lambda call: calls.append(call) or [TestTone()])
        calls: list[PeerCall] = []
        async with running_node(settings) as node, stack, joined(node, "cleo") as cleo:
            await wait_until(lambda: voice.id in cleo.room.producers, "alice publishes again")
            call = await cleo.call_peer(alice.room.you.id, [TestTone()])
            sinks = [Sink((await cleo.subscribe(voice.id)).track), await hear(call)]
            await (await hear(calls[0])).wait_for_frames(25)
            assert [sink.frames for sink in sinks] == [0, 0]
            assert cleo.room.producers[voice.id].paused
            assert await anext(e["reason"] async for e in alice.events() if e.name == "absence") == "strangers"
            alice.resume_sending()
            for sink in sinks:
                await sink.wait_for_frames()


async def test_resume_after_standing_still_leaves_paused_what_the_program_has_paused(
    stand_still: Callable[[], None], caplog: pytest.LogCaptureFixture
) -> None:
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        voice, secret = await alice.publish(TestTone()), await alice.publish(TestTone(), source="screenAudio")
        await secret.pause()
        sink = await subscribe_and_wait(bob, voice)
        stand_still()
        await wait_until(lambda: bob.room.producers[voice.id].paused, "the room shows the pause")
        await sink.assert_no_frames(lambda: voice.frames)
        assert "sends no media after an absence (away)" in caplog.text
        alice.resume_sending()
        await sink.wait_for_frames()
        await catch_up(alice, bob)
        assert bob.room.producers[secret.id].paused


@pytest.mark.parametrize("had_media", [True, False])
async def test_publication_and_first_call_after_an_absence_are_silent_until_the_program_resumes(
    stand_still: Callable[[], None], caplog: pytest.LogCaptureFixture, had_media: bool
) -> None:
    async with running_node() as node, joined(node, "alice") as alice, joined(node, "bob") as bob:
        if had_media:
            await alice.publish(TestTone(), source="screenAudio")
        absence = asyncio.create_task(alice.wait_for_absence())
        await catch_up(alice, bob)
        stand_still()
        assert await absence == "away"
        calls: list[PeerCall] = []
        bob.answer_calls(lambda call: calls.append(call) or [TestTone()])
        voice, call = await alice.publish(TestTone()), await alice.call_peer(bob.room.you.id, [TestTone()])
        await wait_until(lambda: voice.id in bob.room.producers and bool(calls), "bob knows the track and the call")
        sinks = [Sink((await bob.subscribe(voice.id)).track), await hear(calls[0])]
        await (await hear(call)).wait_for_frames(25)
        assert [sink.frames for sink in sinks] == [0, 0]
        assert bob.room.producers[voice.id].paused
        assert "a new publication sends no media" in caplog.text
        alice.resume_sending()
        for sink in sinks:
            await sink.wait_for_frames()


@pytest.mark.parametrize("mode", ["media", "p2p"])
async def test_bots_keep_sending_after_an_absence(stand_still: Callable[[], None], mode: str) -> None:
    async with running_node() as node, asyncio.TaskGroup() as group:
        clients = [connect(node.url, node.token(name, "r"), addresses=LOOPBACK) for name in ("ann", "ben")]
        ann, ben = (Bot(client, room="r", mode=mode) for client in clients)
        for bot in ann, ben:
            group.create_task(bot.run())
        await wait_until(lambda: "ann/microphone" in ben.received, "ben hears ann")
        stand_still()
        assert await ann.client.wait_for_absence() == "away"
        goal = ben.received["ann/microphone"] + 25
        await wait_until(lambda: ben.received["ann/microphone"] > goal, "ben still hears ann")
        for bot in ann, ben:
            bot.stop()


async def test_connection_that_is_silent_for_30_s_is_closed_and_the_call_gets_a_new_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    ticks, clock = itertools.count(), SimpleNamespace(now=0.0)

    def monotonic() -> float:
        """Return a time that advances with the checks, so that a busy machine cannot make a peer look silent."""
        clock.now = next(ticks) / 5
        return clock.now

    monkeypatch.setattr("palaver.client.peer_call.monotonic", monotonic, raising=False)
    monkeypatch.setattr("palaver.client.peer_call.SILENCE_CHECK_SECONDS", 0.01, raising=False)
    async with room_with_clients("alice", "bob") as (_, (alice, bob)):
        calls: list[PeerCall] = []
        alice.answer_calls(lambda call: calls.append(call) or [TestTone()])
        calls.append(await bob.call_peer(alice.room.you.id, [TestTone()]))
        await wait_until(lambda: [call.state for call in calls] == ["connected"] * 2, "the call works")
        old, states = [call.pc for call in calls], list[str]()
        calls[0].on_state = states.append
        await wait_until(lambda: clock.now > 40, "a working connection has outlasted the limit")
        assert [pc.connectionState for pc in old] == ["connected"] * 2

        cut_at, closed_at = clock.now, list[float]()
        for pc in old:
            pc.on("signalingstatechange", lambda: closed_at.append(clock.now))
            for protocol in pc.getTransceivers()[0].sender.transport.transport._connection._protocols:
                protocol.transport = SimpleNamespace(sendto=lambda *packet: None, close=protocol.transport.close)
        await wait_until(lambda: all(call.pc not in old and call.state == "connected" for call in calls), "new ones")
        assert 25 < closed_at[0] - cut_at < 35
        for call in calls:
            await (await hear(call)).wait_for_frames()
        assert "closed" not in states


async def test_session_that_is_lost_during_the_offer_of_a_new_connection_logs_no_failure(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("palaver.client.peer_call.SILENCE_CHECK_SECONDS", 0.01)
    async with contextlib.AsyncExitStack() as stack:
        async with running_node() as node:
            alice, bob = [await stack.enter_async_context(joined(node, name)) for name in ("alice", "bob")]
            bob.answer_calls(lambda call: [])
            call, settings = await alice.call_peer(bob.room.you.id, [TestTone()]), node.settings
            await call.connected()
        await wait_until(lambda: alice.state == "reconnecting", "alice has no socket")
        monkeypatch.setattr("palaver.client.peer_call.monotonic", itertools.count(time.monotonic() + 60, 60).__next__)
        await wait_until(lambda: call.offering, "alice offers a new connection")
        async with running_node(settings), stack:
            await wait_until(call.ended.is_set, "the call ends with the session")
            await catch_up(alice, alice)
    assert [record.message for record in caplog.records if record.exc_info] == []


CALLER = """
import asyncio, sys
from palaver.client import TestTone, connect

async def main():
    async with connect(sys.argv[1], sys.argv[2], addresses=["127.0.0.1"]) as client:
        room = await client.join("r")
        await client.call_peer(next(iter(room.peers)), [TestTone()])
        await client.wait_for_absence()
        await asyncio.to_thread(sys.stdin.readline)
        client.resume_sending()
        await client.wait_for_absence()

asyncio.run(main())
"""


@pytest.mark.soak
async def test_stopped_program_gets_a_new_connection_and_is_heard_only_after_it_resumes_sending() -> None:
    async with running_node(rooms={"grace_ms": 120_000}) as node, joined(node, "bob") as bob:
        calls: list[PeerCall] = []
        bob.answer_calls(lambda call: calls.append(call) or [])
        alice = await asyncio.create_subprocess_exec(
            sys.executable, "-c", CALLER, node.url, node.token("alice", "r"), stdin=asyncio.subprocess.PIPE
        )
        try:
            await wait_until(lambda: bool(calls), "alice calls")
            (call,) = calls
            await (await hear(call)).wait_for_frames()
            old = call.pc
            alice.send_signal(signal.SIGSTOP)
            await asyncio.sleep(36)  # the shortest absence
            assert old.connectionState == "closed"
            alice.send_signal(signal.SIGCONT)
            await wait_until(lambda: call.state == "connected", "the call has a new connection")
            sink = await hear(call)
            await sink.assert_no_frames(lambda: received_packets(call.pc), count=2)
            assert sink.frames == 0
            alice.stdin.write(b"yes\n")
            await sink.wait_for_frames()
        finally:
            alice.kill()
            await alice.wait()
