"""Applications that manage rooms with LiveKit's SDKs for servers work unchanged, at any node of a cluster."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from harness.livekit.server_scenarios import SERVER_FEATURES, Scene
from harness.livekit.server_sdks import SERVER_SDKS, with_each_sdk
from harness.node import RunningNode, running_node, wait_until


@asynccontextmanager
async def two_nodes() -> AsyncIterator[tuple[RunningNode, RunningNode]]:
    parts = {"doors": {"livekit": True}, "media": {"embedded": False}, "rooms": {"empty_seconds": 0, "grace_ms": 10}}
    async with running_node(cluster={"enabled": True, "leave_seconds": 0.1}, **parts) as one:
        assert one.node.cluster is not None
        seeds = (one.node.cluster.address,)
        async with running_node(cluster={"enabled": True, "seeds": seeds, "leave_seconds": 0.1}, **parts) as other:
            routers = [node.node.rooms.router for node in (one, other) if node.node.rooms]
            await wait_until(lambda: all(len(router.roster.client_urls) == 2 for router in routers))
            yield one, other


@with_each_sdk
async def test_every_feature_works_at_the_owner_of_a_room_and_at_another_node(sdk: str) -> None:
    async with two_nodes() as (asked, other), SERVER_SDKS[sdk](asked) as call:
        assert asked.node.rooms is not None
        ownership = asked.node.rooms.router.ownership
        names: dict[bool, str] = {}
        while names.keys() != {True, False}:
            await asyncio.sleep(0)
            names = {ownership.is_first(name): name for name in map("room{}".format, range(20))}
        for feature in SERVER_FEATURES.values():
            for room in names.values():
                await feature(Scene(call, other, room))
                await wait_until(lambda: not asked.node.plane.sessions.rooms and not other.node.plane.sessions.rooms)
