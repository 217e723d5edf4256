"""Calls whose nodes cannot reach each other for a while. The clients reach all nodes, and their video continues.

`make bench-networks` measures how long the video freezes.
"""

import asyncio
from pathlib import Path

import pytest

from harness.histories.failover_calls import calls_on_both_sides, owners, room_on_hosts
from harness.networks.host_network import needs_hosts
from harness.rtc.video_measurements import media_node_of, send_numbered_video, send_video, without_ice_timeout
from harness.suite.waiting import poll_until

pytestmark = [pytest.mark.timeout(180), needs_hosts(), pytest.mark.default_timeouts]


@pytest.mark.measured_gaps
async def test_partition_between_room_owner_node_and_media_node_loses_no_video_frame(tmp_path: Path) -> None:
    async with (
        room_on_hosts(tmp_path) as room,
        room.join(room.media_node, "alice") as alice,
        room.join(room.third_node, "bob") as bob,
    ):
        sink = await send_numbered_video(alice, bob)
        assert await asyncio.to_thread(media_node_of, room.owner) == room.media_node.name
        connection = bob.media._recv[0]
        room.cut_owner_from_media_node()
        assert await sink.missing_frames() == []
        assert bob.media._recv[0] is connection
        await send_video(bob, alice)  # the third node passes the owner's orders on


@pytest.mark.soak  # test_remote_media_machine.py cuts off nodes, and the test above has a real partition
@without_ice_timeout
async def test_video_continues_on_both_sides_of_a_partition_and_after_it(tmp_path: Path) -> None:
    async with room_on_hosts(tmp_path) as room, calls_on_both_sides(room) as (sinks, alice, dave):
        room.isolate_owner()
        await asyncio.gather(*(sink.wait_for_frames(90) for sink in sinks))
        sides = await asyncio.to_thread(owners, room.cluster)
        media_nodes = {await asyncio.to_thread(media_node_of, owner) for owner in sides}
        assert media_nodes == {room.owner.name, room.media_node.name}
        room.cluster.network.remove_faults()
        await asyncio.to_thread(poll_until, lambda: len(owners(room.cluster)) == 1)
        await asyncio.gather(*(sink.wait_for_frames(60) for sink in sinks))
        await send_video(alice, dave)
