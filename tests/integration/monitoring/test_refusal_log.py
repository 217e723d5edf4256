"""The list of refused clients in the admin API."""

import time
from typing import Any
from unittest.mock import ANY

import aiohttp
import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import connected_client, joined_client
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from integration.cluster.test_cluster_admin_api import three_nodes
from palaver.auth.tokens import mint

SHOWN = ("identity", "room", "reason", "message", "times")


async def tries(node: RunningNode, token: str, room: str = "demo", **headers: str) -> None:
    async with connected_client(node.url, headers=headers) as one:
        assert "error" in await one.ask("join", room=room, token=token)


async def refusals(node: RunningNode, query: str = "") -> Any:
    return (await node.ask(f"/v1/refusals?{query}")).json


async def test_admin_api_lists_refused_clients_with_their_reasons() -> None:
    gateway = {"trusted_proxies": ("127.0.0.1",), "origins": ()}
    async with running_node(http={"admin_token": ADMIN_TOKEN}, gateway=gateway) as node:
        async with joined_client(node, "maud", "attic", role="moderator") as maud:
            await maud.call("lockRoom", message="we have begun")
            for _ in range(2):
                await tries(node, node.token("bob"), "attic")
        over = mint(KEY_ID, SECRET, identity="alice", now=time.time() - 7_200)
        await tries(node, over)
        await tries(node, node.token("carol", room="attic"), **{"X-Forwarded-For": "192.0.2.7"})
        with pytest.raises(aiohttp.WSServerHandshakeError):
            await tries(node, "", Origin="https://a.example")
        async with connected_client(node.url, f"bearer.{node.token('eve')}x") as eve:
            await eve.closed()
        found = await refusals(node)
        page = await refusals(node, "limit=2")
        rest = await refusals(node, f"cursor={page['cursor']}")
    assert page["refusals"] + rest["refusals"] == found["refusals"]
    assert [[each.get(name) for name in SHOWN] for each in found["refusals"]] == [
        [None, None, "token_invalid", "the signature of the token is invalid", 1],
        [None, None, "http_403", ANY, 1],
        ["carol", "demo", "forbidden", "the token is for another room", 1],
        ["alice", "demo", "token_expired", ANY, 1],
        ["bob", "attic", "room_locked", "we have begun", 2],
    ]
    assert "'https://a.example' may not connect: add its origin" in found["refusals"][1]["message"]
    assert {each["address"] for each in found["refusals"]} == {"127.0.0.1", "192.0.2.7"}
    assert over not in str(found)


async def test_admin_api_of_any_node_lists_the_refused_clients_of_the_whole_cluster() -> None:
    async with three_nodes() as nodes:
        for name, node in nodes.running.items():
            await tries(node, node.token(f"of-{name}", room="attic"))
        found = await refusals(nodes.running["a"], "cluster=true")
    told = [(each["identity"], each["node"]["name"]) for each in found["refusals"]]
    assert told == [("of-c", "c"), ("of-b", "b"), ("of-a", "a")]
    assert found["total"] == 3
