"""The route /ice-servers, and the limits of anonymous clients at the built-in TURN server."""

import json
from contextlib import AsyncExitStack

import pytest
from aioice import stun
from msgspec.structs import replace

from harness.clients.entrances import exchange, http_request
from harness.clients.operator import ADMIN_TOKEN
from harness.processes.counters import Above, assert_metrics
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from harness.rtc.turn_allocation import TURN, allocated, can_allocate, fetch_turn_server
from harness.suite.waiting import wait_until
from palaver.client import connect
from palaver.client.ice_servers import is_built_in

PAGE = "https://game.example"
EXTERNAL = {
    "ice_servers": ("stun:127.0.0.1:9999",),
    "turn_servers": ("turn:127.0.0.1:9999",),
    "turn_secret": "external",
}


def settings_with(**anonymous):
    return node_settings(
        turn=TURN,
        http={"admin_token": ADMIN_TOKEN},
        media={"embedded": False, **EXTERNAL},
        gateway={"origins": ("https://app.example",)},
        doors={"check_origins": True},
        anonymous={"origins": (PAGE,), **anonymous},
    )


async def get(node, token="", **headers):
    headers |= {"Host": "127.0.0.1"}
    headers |= {"Authorization": f"Bearer {token}"} if token else {}
    return await exchange(node.url, http_request("GET", "/ice-servers", headers))


async def refusal_of(server):
    with pytest.raises(stun.TransactionFailed) as failure:
        async with allocated(server):
            pass
    return failure.value.response.attributes["ERROR-CODE"]


async def test_route_admits_tokens_and_listed_origins_and_only_tokens_get_external_credentials():
    async with running_node(settings_with()) as node:
        anonymous, holder = await get(node, Origin=PAGE), await get(node, node.token("ann"))
        for response, external in ((anonymous, []), (holder, [["turn:127.0.0.1:9999"]])):
            body = json.loads(response.body)
            first, *others, stun_server, turn_server = body["iceServers"]
            assert (first, [server["urls"] for server in others]) == ({"urls": ["stun:127.0.0.1:9999"]}, external)
            assert stun_server == {"urls": [turn_server["urls"][0].replace("turn:", "stun:").partition("?")[0]]}
            assert is_built_in(turn_server) and body["lifetimeSeconds"] == 43_200
            assert response.headers["cache-control"] == "no-store"

        for response, status, text in (
            (await get(node, Origin="https://app.example"), 401, b"anonymous.origins"),
            (await get(node, Origin="https://other.example"), 403, b"origin"),
            (await get(node, node.token("ann"), Origin=PAGE), 403, b"origin"),
            (await get(node, "forged"), 401, b"token"),
            (await get(node, node.token("ann", roomJoin=False)), 403, b"roomJoin"),
        ):
            assert (response.status, response.headers["access-control-allow-origin"]) == (status, "*")
            assert text in response.body


async def test_route_of_a_default_node_needs_a_token_and_lists_no_server():
    async with running_node(media={"embedded": False}) as node:
        assert (await get(node)).status == 401
        assert json.loads((await get(node, node.token("ann"))).body)["iceServers"] == []


async def test_ban_ends_the_credentials_of_the_tokens_that_it_covers():
    async with running_node(settings_with()) as node:
        tokens = {room: node.token("ann", room) for room in ("garden", "kitchen", None)}
        servers = {room: await fetch_turn_server(node.url, token) for room, token in tokens.items()}
        for ban, remaining in (({"room": "garden"}, ["kitchen", None]), ({}, [])):
            assert (await node.ask("/v1/bans", "POST", {"identity": "ann", **ban})).status < 300
            assert [room for room in tokens if await can_allocate(servers[room])] == remaining
            assert [room for room in tokens if (await get(node, tokens[room])).status == 200] == remaining


async def test_bytes_of_an_address_are_limited_across_credentials_until_a_reload_raises_the_limit():
    settings = settings_with(relayed_bytes_per_hour=50_000)
    raised = replace(settings, anonymous=replace(settings.anonymous, relayed_bytes_per_hour=1 << 40))
    async with running_node(settings, lambda: raised) as node, AsyncExitStack() as stack:
        client = await stack.enter_async_context(connect(node.url))
        *external, joined = (await client.join("anonymous-1", anonymous=True)).ice_servers
        assert external == [{"urls": ["stun:127.0.0.1:9999"]}]
        servers = [await fetch_turn_server(node.url, token) for token in ("", node.token("ann"), node.token("ben"))]
        anonymous, ann, ben = [await stack.enter_async_context(allocated(server)) for server in servers]
        await anonymous.exchange_with(ann)

        async def is_refused():
            for _ in range(20):
                anonymous.transport.sendto(bytes(1000), ann.address)
            return (await get(node)).status == 429

        await wait_until(is_refused, pause=0.1)
        assert 45 <= ann.received.count(bytes(1000)) <= 49
        response = await get(node)
        assert b"anonymous.relayed_bytes_per_hour" in response.body and int(response.headers["retry-after"]) > 3000
        assert await refusal_of(joined) == (486, "this address has reached anonymous.relayed_bytes_per_hour")
        assert "anonymous.relayed_bytes_per_hour" in (await node.ask("/v1/node")).json["refused"][0]
        counters = ("palaver_turn_refusals_total", "palaver_turn_dropped_packets_total")
        await assert_metrics(node.http, {f'{name}{{reason="anonymous_bytes"}}': Above(0) for name in counters})
        await ann.exchange_with(ben)
        assert await can_allocate(await fetch_turn_server(node.url, node.token("cy")))

        assert await node.node.reload()
        await anonymous.exchange_with(ann)
        assert await can_allocate(joined)


async def test_allocations_of_an_address_are_limited_across_credentials():
    async with running_node(settings_with(allocations_per_address=1)) as node:
        first, second, holder = [await fetch_turn_server(node.url, token) for token in ("", "", node.token("ann"))]
        async with allocated(first):
            assert await refusal_of(second) == (486, "this address has reached anonymous.allocations_per_address")
            assert await can_allocate(holder)
