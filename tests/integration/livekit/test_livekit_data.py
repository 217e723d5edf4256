"""Data of LiveKit's Python SDK arrives unchanged, in order and once, also for newcomers and across a resume."""

from typing import Any

import pytest
from livekit.protocol.models import ParticipantInfo
from livekit.protocol.room import PerformRpcRequest, PerformRpcResponse, RoomParticipantIdentity

from harness.livekit.balancer import balancer
from harness.livekit.client import python_client
from harness.livekit.scenarios import ROOM, deliver_frame, join, livekit_url
from harness.livekit.server_api import call_api, owner_and_other, server_token, two_nodes


def numbers(state: dict[str, Any], sender: str) -> list[int]:
    return [int(text) for identity, topic, text in state["messages"] if (identity, topic) == (sender, "count")]


async def test_livekit_data_packets_and_server_rpcs_reach_clients_at_any_node_of_a_cluster() -> None:
    async with (
        two_nodes(media={}, rooms={}) as nodes,
        python_client() as lena,
        python_client(has_two_connections=True) as mike,
    ):
        await join(lena, nodes[0], "lena")
        owner, other = owner_and_other(nodes, ROOM)
        await lena.run("welcome", 10)
        async with balancer(livekit_url(owner), livekit_url(other)) as proxy:
            await join(mike, owner, "mike", url=proxy.url)
            state = await mike.until(lambda state: len(state["messages"]) == 11, "is welcomed")
            assert ["lena", "text", "welcome"] in state["messages"]

            await lena.run("begin", "count", 11, 200, [])
            await mike.run("begin", "count", 1, 200, [])
            await lena.until(lambda state: numbers(state, "mike"), "gets the first number")
            proxy.cut()
            await mike.until(lambda state: state["log"] == ["reconnecting", "reconnected"], "has resumed")
            for client, sender in ((lena, "mike"), (mike, "lena")):
                await client.until(lambda state, sender=sender: 200 in numbers(state, sender), "gets the last number")
            await mike.run("count", 201, 201, [])
            await lena.run("count", 201, 201, [])
            for client, sender in ((lena, "mike"), (mike, "lena")):
                state = await client.until(lambda state, sender=sender: 201 in numbers(state, sender), "gets one more")
                assert numbers(state, sender) == [*range(1, 202)]

            await lena.run("publish_data_track", "pose")
            await deliver_frame(lena, mike, "pose", 64)

            token = server_token(roomAdmin=True, room=ROOM)
            request = PerformRpcRequest(room=ROOM, destination_identity="mike", method="greet", payload="hello")
            for node in nodes:
                reply = await call_api(node, token, "PerformRpc", request)
                assert PerformRpcResponse.FromString(reply.body).payload == "operator says hello"
            request.method = "unknown"
            code, body = await call_api(other, token, "PerformRpc", request)
            assert (code, b"RpcError 1400" in body) == ("unimplemented", True)


async def test_hidden_livekit_client_sends_data_and_text_without_a_name_and_answers_server_rpcs() -> None:
    async with two_nodes(media={}, rooms={}) as nodes, python_client() as lena, python_client() as bot:
        await join(lena, nodes[0], "lena")
        _, other = owner_and_other(nodes, ROOM)
        await bot.join(livekit_url(other), other.token("bot", ROOM, hidden=True, canSubscribe=False))
        await bot.run("say", "one", "news", [], True)
        await bot.run("text", "two", [])
        state = await lena.until(lambda state: len(state["messages"]) == 2, "gets both")
        assert (state["messages"], [*state["participants"]]) == ([["", "news", "one"], ["", "text", "two"]], ["lena"])
        with pytest.raises(AssertionError, match="hidden participant cannot call"):
            await bot.run("call", "lena", "hello")

        token = server_token(roomAdmin=True, room=ROOM)
        request = PerformRpcRequest(room=ROOM, destination_identity="bot", method="greet", payload="hello")
        reply = await call_api(other, token, "PerformRpc", request)
        assert PerformRpcResponse.FromString(reply.body).payload == "operator says hello"
        reply = await call_api(other, token, "GetParticipant", RoomParticipantIdentity(room=ROOM, identity="bot"))
        assert ParticipantInfo.FromString(reply.body).permission.can_publish_data
