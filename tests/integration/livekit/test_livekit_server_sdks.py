"""Applications that manage rooms with LiveKit's SDKs for servers work unchanged, at any node of a cluster."""

import asyncio

from harness.livekit.server_api import two_nodes
from harness.livekit.server_scenarios import SERVER_FEATURES, Scene
from harness.livekit.server_sdks import SERVER_SDKS, with_each_sdk
from harness.suite.waiting import wait_until


@with_each_sdk
async def test_livekit_server_sdks_work_at_the_room_owner_node_and_at_another_node(sdk: str) -> None:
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
