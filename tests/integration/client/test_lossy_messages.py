"""Lossy messages use data channels with the media node, and the WebSocket for clients without a channel."""

import asyncio
from typing import Any

import pytest

from harness.clients.barrier import catch_up
from harness.rtc.media_room import room_with_clients
from harness.suite.waiting import wait_until
from palaver.client import Client, Event, RequestRefused
from palaver.rtc.patterns import TestTone


def listen(client: Client) -> list[Event]:
    heard: list[Event] = []
    client.on("message", heard.append)
    return heard


async def talk(speaker: Client, *listeners: Client) -> None:
    """Has each of them a connection with the media node."""
    voice = await speaker.publish(TestTone())
    for each in listeners:
        await catch_up(each)
        await each.subscribe(voice.id)


async def channels(*clients: Client) -> None:
    def are_open() -> bool:
        found = [client._session.unreliable_channel._channel for client in clients]
        return all(each is not None and each.readyState == "open" for each in found)

    await wait_until(are_open, "the data channels open")


async def test_lossy_messages_use_data_channels_and_fall_back_to_the_websocket() -> None:
    async with room_with_clients("alice", "bob", "carol", media={"engine": "native"}) as (node, (alice, bob, carol)):
        await talk(alice, bob)
        await channels(alice, bob)
        room = node.node.plane.sessions.rooms["r"]
        await wait_until(lambda: len(room.media.data_channels("lossy")) == 2, "the room knows of them")
        heard = [listen(client) for client in (alice, bob, carol)]
        said = [await alice.say({"x": x}, topic="cursor", lossy=True) for x in range(5)]
        await wait_until(lambda: len(heard[1]) == len(heard[2]) == 5, "all arrive")
        assert heard[0] == []
        for there in heard[1:]:
            assert sorted(each["id"] for each in there) == sorted(said)
            assert {each["from"] for each in there} == {alice.room.you.id}
        assert {each.seq for each in heard[1]} == {None}, "by the data channel"
        assert None not in {each.seq for each in heard[2]}, "by the socket"

        await carol.say("hello", lossy=True, to=[bob.room.you.id])
        await alice.say("and for good")
        await wait_until(lambda: (len(heard[1]), len(heard[2])) == (7, 6), "all others arrive, too")
        assert [each["data"] for each in heard[2][5:]] == ["and for good"]


async def test_lossy_message_to_an_unknown_recipient_is_refused() -> None:
    async with room_with_clients("alice", "bob", media={"engine": "native"}) as (_, (alice, bob)):

        async def refuse() -> None:
            for to in (["p_nobody"], ["bob"], []):
                with pytest.raises(RequestRefused):
                    await alice.say("x", lossy=True, to=to)

        await refuse()
        await talk(alice, bob)
        await channels(alice, bob)
        await refuse()
        heard = listen(bob)
        await alice.say("x", lossy=True, to=["p_nobody", bob.room.you.id])
        await wait_until(lambda: len(heard) == 1, "bob has it")
        assert heard[0].seq is None, "by the data channel"


async def test_data_channel_message_is_refused_like_a_websocket_message() -> None:
    async with room_with_clients("alice", "bob", media={"engine": "native"}) as (_, (alice, bob)):
        await talk(alice, bob)
        await channels(alice, bob)
        heard = listen(bob)
        with pytest.raises(RequestRefused, match="too_large"):
            await alice.say("x" * 20_000, lossy=True)
        lossy: Any = alice._session.unreliable_channel
        for bad in ("{", "[]", '{"jsonrpc":"2.0","method":"leave","params":{}}', "\0" * 9000, ""):
            lossy._channel.send(bad)
        lossy._channel.send(b"\xff\x00")
        lossy.send({"topic": "x", "data": 1, "lossy": False})
        await asyncio.gather(*(alice.say(n, lossy=True) for n in range(3)))
        await wait_until(lambda: len(heard) == 3, "the channel goes on")
        assert {each["data"] for each in heard} == {0, 1, 2}


async def test_recreated_client_transport_restores_its_sdp_sections_and_data_channel() -> None:
    async with room_with_clients("alice", "bob", media={"engine": "native"}) as (node, (alice, bob)):
        await talk(alice, bob)
        await channels(alice, bob)
        second = await alice.publish(TestTone(), source="screenAudio")
        await catch_up(bob)
        sent = node.node.plane.sessions.rooms["r"].media.producers.find("alice", second.id)
        before = sent.mid
        alice.media._restart(fresh=False)
        await wait_until(lambda: second._outlet is not None, "it is sent again")
        assert alice.media._send.mid_of(second._outlet) == before
        await channels(alice, bob)
        heard = listen(bob)
        await alice.say("back", lossy=True)
        await wait_until(lambda: [each["data"] for each in heard] == ["back"], "it arrives")
