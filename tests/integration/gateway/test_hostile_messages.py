"""Messages that no honest client sends, over real sockets: each is refused by name, and nothing has changed."""

import asyncio
import contextlib
import json
import logging
import time
from collections.abc import AsyncIterator
from typing import Any

import pytest

from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import wait_until
from palaver.protocol.types import Role
from unit.gateway.raw_websocket import BINARY, TEXT, RawWebSocket, ask, frame, request

pytestmark = pytest.mark.uvloop

NO_MEDIA = {"embedded": False}


class Hostile:
    """A client that sends any text, and keeps what comes beside the replies."""

    def __init__(self, socket: RawWebSocket) -> None:
        self.socket = socket
        self.events: list[dict[str, Any]] = []
        self.peer = ""

    async def say(self, text: str | bytes, opcode: int = TEXT) -> dict[str, Any]:
        """Sends a message as it is; the reply to it."""
        self.socket.send(frame(opcode, text.encode() if isinstance(text, str) else text))
        return await self.reply()

    async def reply(self) -> dict[str, Any]:
        while True:
            message: dict[str, Any] = json.loads(await self.socket.message())
            if "method" not in message:
                return message
            self.events.append(message)

    async def ask(self, method: str, **params: Any) -> Any:
        """The result, or the `data` of the error."""
        reply = await self.say(json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}))
        return reply["result"] if "result" in reply else reply["error"]["data"]

    async def join(self, node: RunningNode, identity: str, role: Role = "participant", room: str = "room") -> Any:
        result = await self.ask("join", room=room, token=node.token(identity, role=role))
        self.peer = result["you"]["peer"]
        return result


@contextlib.asynccontextmanager
async def hostile(node: RunningNode, identity: str = "", role: Role = "participant") -> AsyncIterator[Hostile]:
    async with RawWebSocket.open(node.node.gateway) as socket:
        one = Hostile(socket)
        if identity:
            await one.join(node, identity, role)
        yield one


async def test_join_with_a_duplicate_json_key_uses_the_last_value_for_both_authorization_and_joining() -> None:
    """So that no check sees another value than the one that is used."""
    async with running_node(media=NO_MEDIA) as node, hostile(node) as client:
        token = json.dumps(node.token("alice", room="mine"))
        join = '{"jsonrpc":"2.0","id":1,"id":2,"method":"leave","method":"join","params":{%s}}'
        refused = await client.say(join % f'"token":{token},"room":"mine","room":"other"')
        assert (refused["id"], refused["error"]["data"]["reason"]) == (2, "forbidden")
        assert not node.node.plane.sessions.rooms
        joined = await client.say(join % f'"token":{token},"room":"other","room":"mine"')
        assert (joined["id"], joined["result"]["room"]["id"]) == (2, "mine")


async def test_join_treats_html_path_and_prototype_injection_strings_as_plain_text() -> None:
    async with running_node(media=NO_MEDIA) as node, hostile(node) as client:
        html, proto = "<img src=x onerror=alert(1)>", "__proto__"
        params = {"room": "../../etc/passwd", "token": node.token("alice"), "name": html}
        joined = await client.ask("join", **params, attributes={proto: html}, **{proto: {"role": "owner"}})
        assert (joined["room"]["id"], joined["you"]["role"]) == ("../../etc/passwd", "participant")
        (me,) = (await client.ask("roomInfo"))["peers"]
        assert (me["name"], me["attributes"]) == (html, {proto: html})


@pytest.mark.parametrize("depth", [33, 10_000, 100_000])
async def test_deeply_nested_json_request_is_refused_and_the_connection_stays_open(depth: int) -> None:
    async with running_node(media=NO_MEDIA) as node, hostile(node, "alice") as client:
        params = '{"t":1,"x":' + "[" * depth + "]" * depth + "}"
        refused = await client.say('{"jsonrpc":"2.0","id":1,"method":"heartbeat","params":' + params + "}")
        assert refused["error"]["code"] in (-32602, -32700)
        assert (await client.ask("heartbeat", t=1))["t"] == 1


async def test_bad_utf8_in_messagepack_is_refused_and_the_connection_stays_open() -> None:
    import msgspec

    async with running_node(media=NO_MEDIA) as node, hostile(node) as client:
        good = msgspec.msgpack.encode({"jsonrpc": "2.0", "id": 1, "method": "roomInfo", "params": {}})
        client.socket.send(frame(BINARY, good.replace(b"roomInfo", b"room\xff\xfefo")))
        assert msgspec.msgpack.decode(await client.socket.message())["error"]["code"] == -32700
        client.socket.send(frame(BINARY, good))
        assert msgspec.msgpack.decode(await client.socket.message())["error"]["code"] == -32001


async def test_refused_messages_log_nothing_and_refused_handshakes_log_one_line(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Who sends rubbish does not write our logs for us."""
    caplog.set_level(logging.INFO)
    unmoved = {"shed_lag_ms": 60_000}  # a busy machine is worth a line too, which is not asked for here
    rubbish = (
        "{",
        "null",
        '{"jsonrpc":"2.0","id":1,"method":"x"}',
        '{"jsonrpc":"2.0","id":1,"method":"join","params":{}}',
    )
    async with running_node(media=NO_MEDIA, limits=unmoved) as node:
        caplog.clear()
        for text in rubbish:
            async with hostile(node) as client:
                assert "error" in await client.say(text)
        async with hostile(node) as client:
            client.socket.send(frame(3))
            assert await client.socket.close_code() == 1002
        assert [each.message for each in caplog.records] == []
        for _ in range(3):
            assert (await ask(node.node.gateway, request("/elsewhere"))).status == 404
        (told,) = [each.message for each in caplog.records]
        assert "a client requested the path '/elsewhere', but gateway.path is /v1" in told


async def test_flood_of_joins_to_random_rooms_stops_at_the_room_limit_and_leaks_no_room() -> None:
    """A thousand joins as fast as they go, each into a room of its own."""
    limits, flood = {"rooms": 50, "address_factor": 10_000}, 1000
    async with running_node(media=NO_MEDIA, limits=limits, rooms={"grace_ms": 0, "flap_ms": 0}) as node:
        token, outcomes = node.token("mallory"), []
        rooms = node.node.plane.sessions.rooms
        async with hostile(node, "alice") as alice:

            async def join(number: int) -> None:
                async with hostile(node) as one:
                    answer = await one.ask("join", room=f"random-{number}", token=token)
                    outcomes.append(answer.get("reason", "joined"))
                    await everybody.wait()

            everybody = asyncio.Barrier(flood)
            async with asyncio.TaskGroup() as tasks:
                for number in range(flood):
                    tasks.create_task(join(number))
                while len(outcomes) < flood:
                    assert (await alice.ask("heartbeat", t=1))["t"] == 1
                assert len(rooms) == limits["rooms"]
            assert (outcomes.count("joined"), set(outcomes)) == (limits["rooms"] - 1, {"joined", "limit"})
            await wait_until(lambda: len(rooms) <= 1)
            assert (await alice.ask("roomInfo"))["counts"]["peers"] == 1


async def test_token_revoked_during_a_call_ends_the_session_and_cannot_rejoin() -> None:
    async with (
        running_node(media=NO_MEDIA) as node,
        hostile(node, "mo", "moderator") as moderator,
        hostile(node) as bob,
    ):
        token = node.token("bob")
        joined = await bob.ask("join", room="room", token=token)
        after = time.time() + 1
        kicked = await moderator.ask("kickUser", peer=joined["you"]["peer"], revokeBefore=after)
        assert kicked["kicked"] is True
        assert await bob.socket.close_code() == 4502
        async with hostile(node) as again:
            assert (await again.ask("join", room="room", token=token))["reason"] == "token_revoked"
            resume = {"ticket": joined["session"]["ticket"], "lastSeq": joined["seq"]}
            refused = await again.ask("join", room="room", token=token, resume=resume)
            assert refused["reason"] == "token_revoked"


async def test_flood_of_sdp_offers_is_rate_limited_and_does_not_disconnect_a_slow_recipient() -> None:
    """It has them all to read that were delivered, in order, and keeps its connection."""
    media = {"embedded": False}
    async with (
        running_node(
            media=media, limits={"received_bytes_per_second": 1 << 30, "received_burst_bytes": 1 << 30}
        ) as node,
        hostile(node, "victim") as victim,
        hostile(node, "mallory") as mallory,
    ):
        sdp = "v=0\r\no=- 1 1 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n" + ("a=" + "x" * 998 + "\r\n") * 190
        offer = {"transport": "t", "direction": "p2p", "to": victim.peer, "sdp": sdp}
        delivered, answer = 0, {}
        while "reason" not in answer:
            answer = await mallory.ask("sdpOffer", generation=delivered + 1, **offer)
            delivered += "delivered" in answer
        assert answer["reason"] == "rate_limited"
        assert (await victim.ask("heartbeat", t=7))["t"] == 7
        told = [event["params"] for event in victim.events if event["method"] == "transportOffer"]
        assert [each["generation"] for each in told] == list(range(1, delivered + 1))
        assert "delivered" in await mallory.ask("sdpOffer", generation=delivered + 1, **offer)
