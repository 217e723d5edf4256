"""When the rooms of LiveKit's clients and server API open and close."""

from pathlib import Path

import aiohttp
import pytest
from livekit.protocol.agent_dispatch import CreateAgentDispatchRequest
from livekit.protocol.models import Room
from livekit.protocol.room import CreateRoomRequest, DeleteRoomRequest

from harness.apps.webhook_receiver import webhook_receiver
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.server_api import call_api, server_token, two_nodes
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID
from harness.rtc.whip import endpoint_url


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


async def assert_room_is_missing(node: RunningNode, token: str) -> None:
    for path in "/rtc", "/rtc/v1":
        with pytest.raises(aiohttp.WSServerHandshakeError) as refusal:
            async with joined(node, token, path):
                pass
        url = endpoint_url(node, f"{path}/validate")
        async with aiohttp.request("GET", url, params={"access_token": token}) as response:
            assert (refusal.value.status, response.status) == (404, 404)
            assert "requested room does not exist" in await response.text()


async def test_without_auto_create_only_the_api_and_the_grant_open_a_room() -> None:
    async with two_nodes(rooms={"auto_create": False}) as nodes:
        token = nodes[0].token("ada", "garden", role="moderator", roomAdmin=True)
        dispatch = CreateAgentDispatchRequest(room="garden", agent_name="bot")
        for node in nodes:
            assert (await call_api(node, token, "CreateDispatch", dispatch)).code == "not_found"
            await assert_room_is_missing(node, token)
        room = await create_room(nodes[0])
        assert [(await visit(node, token)).sid for node in nodes] == [room.sid] * 2
        await call_api(nodes[0], server_token(roomCreate=True), "DeleteRoom", DeleteRoomRequest(room="garden"))
        for node in nodes:
            await assert_room_is_missing(node, token)
        assert (await visit(nodes[0], nodes[0].token("ada", "garden", roomCreate=True))).name == "garden"


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_created_room_admits_joins_after_a_restart_until_it_is_deleted(tmp_path: Path, is_deleted: bool) -> None:
    async with webhook_receiver() as receiver:  # with webhooks, a stopping node closes its rooms
        parts = {"doors": {"livekit": True}, "rooms": {"auto_create": False}, "media": {"embedded": False}}
        parts |= {"state_dir": str(tmp_path), "webhooks": {"urls": (receiver.url,), "key": KEY_ID}}
        async with running_node(**parts) as node:
            await create_room(node)
        async with running_node(**parts) as node:
            if is_deleted:
                await call_api(node, server_token(roomCreate=True), "DeleteRoom", DeleteRoomRequest(room="garden"))
                await assert_room_is_missing(node, node.token("ada", "garden"))
            else:
                assert (await visit(node, node.token("ada", "garden"))).metadata == "Roses"
