"""Grants and moderator mutes in peer-to-peer calls of Python clients."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from harness.processes.node import running_node
from harness.rtc.media import LOOPBACK, Sink
from palaver.client import Client, connect
from palaver.client.peer_call import PeerCall
from palaver.rtc.patterns import TestPicture, TestTone


def media() -> list[Any]:
    return [TestPicture(), TestTone()]


def peer(client: Client, identity: str) -> str:
    return next(id for id, known in client.room.peers.items() if known.identity == identity)


@asynccontextmanager
async def called(caller: str, callee: str, **claims: Any) -> AsyncIterator[tuple[dict[str, PeerCall], Client]]:
    """Alice's call with ben, whose claims these are, by identity; and an owner. Both send a picture and a tone."""
    async with (
        running_node(media={"embedded": False}) as node,
        connect(node.url, node.token("alice"), addresses=LOOPBACK) as alice,
        connect(node.url, node.token("ben", **claims), addresses=LOOPBACK) as ben,
        connect(node.url, node.token("olga", role="owner")) as olga,
    ):
        for client in (olga, alice, ben):
            await client.join("garden")
        clients = {"alice": alice, "ben": ben}
        answered = asyncio.get_running_loop().create_future()
        clients[callee].answer_calls(lambda call: (answered.set_result(call), media())[1])
        for client in (olga, alice):
            await client.call("roomInfo")  # they have seen ben come before its reply
        call = await clients[caller].call_peer(peer(clients[caller], callee), media())
        calls = {caller: call, callee: await answered}
        for each in calls.values():
            await each.connected()
        yield calls, olga


@pytest.mark.parametrize("ends", [("alice", "ben"), ("ben", "alice")], ids=["called", "calls"])
async def test_observer_in_a_peer_to_peer_call_receives_media_and_sends_only_after_a_promotion(
    ends: tuple[str, str],
) -> None:
    async with called(*ends, role="observer") as (calls, olga):
        for track in calls["ben"].tracks:
            await Sink(track).wait_for_frames()
        assert calls["alice"].tracks == []
        came = asyncio.Queue[Any]()
        calls["alice"].on_track = came.put_nowait
        await olga.call("setRole", peer=peer(olga, "ben"), role="participant")
        for _ in media():
            await Sink(await came.get()).wait_for_frames()


async def test_track_muted_by_a_moderator_is_not_played_even_if_its_sender_continues() -> None:
    async with called("ben", "alice") as (calls, olga):
        sinks = [Sink(track) for track in calls["alice"].tracks]
        clock = Sink(calls["ben"].tracks[0])
        target = {"peer": peer(olga, "ben")}
        for sink in sinks:
            await sink.wait_for_frames()
        await olga.call("mute", target=target)
        for sink in sinks:
            await sink.assert_no_frames(clock)
        await olga.call("unmute", target=target)
        for sink in sinks:
            await sink.wait_for_frames()
