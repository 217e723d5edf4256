"""Mutes of everybody in a large room through the admin API."""

import asyncio
import json
from contextlib import AsyncExitStack
from itertools import count

import pytest

from harness.clients.raw_client import joined_client
from harness.processes.node import running_node
from palaver.admin.requests import AdminRequest
from palaver.signaling import administration


async def test_mute_of_a_large_room_takes_several_turns_and_is_complete_at_the_reply(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(administration, "ITEMS_PER_STEP", 2)
    async with running_node(media={"embedded": False}, doors={"livekit": True}) as running, AsyncExitStack() as stack:
        track = {"transport": "p2p", "kind": "video", "source": "screen"}
        for name in "abcdef":
            await stack.enter_async_context(joined_client(running, name, producers=[{"id": name, **track}]))
        sessions, api = running.node.plane.sessions, running.node.admin_service.door_api
        producers = sessions.rooms["room"].media.producers
        monkeypatch.setattr(sessions.turns, "clock", count().__next__)  # each step uses up the room's share
        for operation, expected in ("mute", 6), ("unmute", 0):
            request = AdminRequest(operation, {"room": "room"}, {}, b'{"target": {"allExcept": []}}')
            calling, seen = asyncio.create_task(api.execute(request)), set()
            while not calling.done():
                seen.add(sum(producer.paused for producer in producers))
                await asyncio.sleep(0)
            assert json.loads(calling.result().body)["affected"] == 6
            assert sum(producer.paused for producer in producers) == expected
            assert len(seen) > 3
