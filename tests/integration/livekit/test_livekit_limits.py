"""Sizes and texts that LiveKit's server accepts, beyond the rules for Palaver's own messages."""

import json

import pytest
from livekit import api
from livekit.protocol.room import PerformRpcRequest, PerformRpcResponse

from harness.livekit.agent_workers import manual_worker
from harness.livekit.client import python_client
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.scenarios import ROOM, join, ours
from harness.livekit.server_api import call_api, owner_and_other, server_token, two_nodes
from harness.livekit.server_sdks import http_url
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET

LINES = json.dumps({"prompt": "Greet the caller."}, indent="\t")


async def test_display_name_has_256_bytes() -> None:
    async with (
        running_node(doors={"livekit": True}) as node,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server,
        joined(node, node.token("lena", ROOM, name="a" * 256, canUpdateOwnMetadata=True)) as lena,
    ):
        assert (await receive(lena, "join")).join.participant.name == "a" * 256
        change = api.UpdateParticipantRequest(room=ROOM, identity="lena", name="b" * 256)
        assert (await server.room.update_participant(change)).name == "b" * 256
        await send(lena, update_metadata={"name": "c" * 256})
        await receive(lena, "update", lambda message: message.update.participants[0].name == "c" * 256)
        change.name += "b"
        with pytest.raises(api.TwirpError, match="256"):
            await server.room.update_participant(change)


async def test_server_sends_a_whole_packet_to_livekit_clients_and_calls_them_with_several_lines() -> None:
    async with two_nodes(media={}) as nodes, python_client() as lena:
        await join(lena, nodes[0], "lena")
        _, node = owner_and_other(nodes, ROOM)
        call = PerformRpcRequest(room=ROOM, destination_identity="lena", method="greet", payload=LINES)
        reply = await call_api(node, server_token(roomAdmin=True, room=ROOM), "PerformRpc", call)
        assert reply.code == "ok", reply.body
        assert PerformRpcResponse.FromString(reply.body).payload == f"operator says {LINES}"

        async with api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server, ours(node, "otto"):
            request = api.SendDataRequest(room=ROOM, data=b"a" * 63 * 1024, topic="\U00020000" * 128)
            with pytest.raises(api.TwirpError, match="not LiveKit clients"):
                await server.room.send_data(request)
            request.destination_identities.append("lena")
            request.data = b"b" * 63 * 1024
            await server.room.send_data(request)
            state = await lena.until(lambda state: state["messages"], "gets the data")
            assert [text.encode() for _, _, text in state["messages"]] == [request.data]
            request.data += b"b"
            with pytest.raises(api.TwirpError, match="at most 64512 bytes"):
                await server.room.send_data(request)


async def test_dispatch_has_metadata_of_several_lines() -> None:
    async with (
        running_node(doors={"livekit": True}) as node,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server,
        manual_worker(node, "helper") as worker,
    ):
        dispatch = api.CreateAgentDispatchRequest(room=ROOM, agent_name="helper", metadata=LINES)
        await server.agent_dispatch.create_dispatch(dispatch)
        assert (await worker.receive("availability")).job.metadata == LINES
