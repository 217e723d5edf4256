"""Clients with real sockets in a room that has used up its share of each turn."""

import asyncio
import json

import aiohttp
import pytest

from harness.clients.raw_client import joined_client
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import connect, session
from palaver.rooms import turns
from palaver.signaling import message_handler

REQUESTS = 40


async def send_without_waiting(node: RunningNode, identity: str) -> list[int]:
    """Join, send several reads' worth of requests and leave. Return the ids of the successful replies."""
    requests = [
        ("join", {"room": "room", "token": node.token(identity)}),
        *[("heartbeat", {"t": 0}), ("roomInfo", {})] * (REQUESTS // 2 - 1),
        ("leave", {}),
    ]
    async with aiohttp.ClientSession() as http, http.ws_connect(node.url, protocols=["palaver.v1"]) as socket:
        for id, (method, params) in enumerate(requests):
            request = {"jsonrpc": "2.0", "id": id, "method": method, "params": params}
            await socket.send_str(json.dumps(request).ljust(1500))
        return [reply["id"] async for message in socket if "result" in (reply := message.json())]


async def test_clients_throttled_in_a_busy_room_still_get_every_reply_in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(turns, "SHARE_SECONDS", 1e-9)
    async with running_node() as node:
        replies = await asyncio.gather(*(send_without_waiting(node, f"person {number}") for number in range(4)))
    assert replies == [[*range(REQUESTS)]] * 4


async def test_busy_node_leaves_a_burst_unread_and_sends_keepalives_until_it_has_replied(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(message_handler, "KEEPALIVE_SECONDS", 0.01)
    async with running_node() as node, joined_client(node, "busy") as busy, joined_client(node, "quiet", "b") as quiet:

        async def send(ids: range) -> None:
            for id in ids:
                await busy.socket.send_json({"jsonrpc": "2.0", "id": id, "method": "roomInfo"})

        async def receive() -> dict[str, object]:
            return await busy.socket.receive_json(timeout=TIMEOUT_SECONDS)

        keepalive = {"jsonrpc": "2.0", "method": "socketKeepalive", "params": {}}
        scheduler, counters = node.node.plane.sessions.turns, node.node.gateway.table.counters
        scheduler.pause()
        before = counters.messages_in
        await send(range(2))
        assert await receive() == keepalive
        await send(range(2, 10))
        await quiet.socket.send_json({"jsonrpc": "2.0", "id": 2, "method": "roomInfo"})
        await wait_until(lambda: counters.messages_in > before + 2)
        assert (await quiet.call("heartbeat", t=7))["t"] == 7, "one waiting request does not stop the reading"
        assert [await receive(), await receive()] == [keepalive] * 2
        assert counters.messages_in == before + 4
        scheduler.resume()
        ids = []
        while len(ids) < 10:
            if (reply := await receive()) != keepalive:
                ids.append(reply["id"])
        assert ids == [*range(10)]
        assert not node.node.plane.messages._keepalives


async def test_client_stays_with_a_busy_node_that_does_not_read_its_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "PROBE_AFTER_SECONDS", 0.01)
    async with running_node() as node, connect(node.url, node.token("alice")) as client:
        await client.join("room")
        events: list[object] = []
        client.on("socketKeepalive", events.append)
        scheduler, counters = node.node.plane.sessions.turns, node.node.gateway.table.counters
        scheduler.pause()
        messages = asyncio.gather(*(client.say(number) for number in range(2)))
        await wait_until(lambda: node.node.plane.messages._keepalives)
        # Three keepalives outlast the client's timeout for a heartbeat.
        before = counters.messages_out
        await wait_until(lambda: counters.messages_out >= before + 3)
        scheduler.resume()
        await messages
        assert (client.state, counters.connections_total, events) == ("joined", 1, [])
