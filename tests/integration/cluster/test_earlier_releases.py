"""Members without links, and nodes that lack an admin operation, as those of the last release may."""

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.processes.node import running_node
from palaver.cli.local_node import NO_CLUSTER, OLDER_RELEASE, LocalNodeClient, NodeError
from palaver.cluster import ClusterMember
from palaver.cluster.membership import member
from palaver.cluster.rooms import roster
from palaver.core import ClusterDriver
from palaver.settings import ClusterSettings


async def test_room_joins_do_not_wait_for_an_inter_node_link_to_a_program_without_rooms(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Each new node knows the old one first. It must not take that one for all there is."""
    monkeypatch.setattr(roster, "SETTLE_TIMEOUT_SECONDS", 3_600.0)
    with monkeypatch.context() as before:
        before.setattr(member, "ClusterDriver", partial(ClusterDriver, takes_links=False))
        old = ClusterMember(ClusterSettings(port=0, leave_seconds=0.1), name="old")
    await old.start()
    async with AsyncExitStack() as stack:
        stack.push_async_callback(old.close)
        for number in range(3):
            cluster = {"enabled": True, "seeds": (old.address,), "leave_seconds": 0.1}
            new = running_node(node={"name": f"new-{number}"}, media={"embedded": False}, cluster=cluster)
            node = await stack.enter_async_context(new)
            client = await stack.enter_async_context(joined_client(node, f"guest {number}", "room"))
            there = {each["identity"] for each in (await client.call("roomInfo"))["peers"]}
            assert there == {f"guest {each}" for each in range(number + 1)}
        (issue,) = (issue for issue, _ in node.node.health.current_issues() if issue.kind == "release")
        assert f"stop old ({old.node_id})" in issue.advice


@pytest.mark.parametrize(
    "request_to",
    [
        pytest.param(lambda node: node.get("/v1/rooms/room/added-later"), id="path"),
        pytest.param(lambda node: node.get("/v1/cluster/added-later"), id="path of a cluster"),
        pytest.param(lambda node: node.get("/v1/rooms", added_later=1), id="query"),
        pytest.param(lambda node: node.delete("/v1/node"), id="method"),
        pytest.param(lambda node: node.post("/v1/rooms", {"id": "room", "addedLater": 1}), id="field"),
    ],
)
async def test_cli_reports_that_the_node_runs_a_release_too_old_for_the_command(
    request_to: Callable[[LocalNodeClient], Any],
) -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}, cluster={"enabled": True}) as node:
        with pytest.raises(NodeError) as refused:
            await asyncio.to_thread(request_to, LocalNodeClient(node.http, ADMIN_TOKEN))
    assert OLDER_RELEASE in str(refused.value)


async def test_cluster_command_reports_that_the_node_is_in_no_cluster() -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node:
        with pytest.raises(NodeError, match=NO_CLUSTER):
            await asyncio.to_thread(LocalNodeClient(node.http, ADMIN_TOKEN).members)
