"""Clients with real sockets in a room that has used up its share of each turn."""

from __future__ import annotations

import asyncio
import json

import aiohttp
import pytest

from harness.node import RunningNode, running_node
from palaver.rooms import turns

REQUESTS = 40


async def send_without_waiting(node: RunningNode, identity: str) -> list[int]:
    """Join, send several reads' worth of requests and leave. Return the ids of the successful replies."""
    requests = [
        ("join", {"room": "room", "token": node.token(identity)}),
        *[("heartbeat", {"t": 0}), ("roomInfo", {})] * (REQUESTS // 2 - 1),
        ("leave", {}),
    ]
    async with aiohttp.ClientSession() as session, session.ws_connect(node.url, protocols=["palaver.v1"]) as socket:
        for id, (method, params) in enumerate(requests):
            request = {"jsonrpc": "2.0", "id": id, "method": method, "params": params}
            await socket.send_str(json.dumps(request).ljust(1500))
        return [reply["id"] async for message in socket if "result" in (reply := message.json())]


async def test_clients_throttled_in_a_busy_room_still_get_every_reply_in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(turns, "SHARE_SECONDS", 1e-9)
    async with running_node() as node:
        replies = await asyncio.gather(*(send_without_waiting(node, f"person {number}") for number in range(4)))
    assert replies == [[*range(REQUESTS)]] * 4
