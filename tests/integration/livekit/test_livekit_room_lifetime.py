"""When the rooms of LiveKit's clients and server API open and close."""

from __future__ import annotations

import pytest
from livekit.protocol.models import Room
from livekit.protocol.room import CreateRoomRequest

from harness.livekit.raw_client import joined, receive, send
from harness.livekit.server_api import call_api, server_token, two_nodes
from harness.processes.node import RunningNode


async def create_room(node: RunningNode) -> Room:
    request = CreateRoomRequest(name="garden", metadata="Roses")
    return Room.FromString((await call_api(node, server_token(roomCreate=True), "CreateRoom", request)).body)


async def visit(node: RunningNode, token: str) -> Room:
    """Join, leave, and return the room as the client has seen it."""
    async with joined(node, token) as socket:
        room = (await receive(socket, "join")).join.room
        await send(socket, leave={})
        async for _ in socket:
            pass
    return room


@pytest.mark.parametrize("is_created", [True, False])
async def test_room_outlasts_the_reload_of_its_only_participant(is_created: bool) -> None:
    async with two_nodes(rooms={}) as nodes:
        if is_created:
            assert (await create_room(nodes[0])).departure_timeout == 20
        before, after = [await visit(node, node.token("ada", "garden")) for node in nodes]
        assert (after.sid, after.metadata) == (before.sid, "Roses" if is_created else "")
        room = await create_room(nodes[1])
        assert (room.sid, room.empty_timeout, room.departure_timeout) == (before.sid, 300, 20)
