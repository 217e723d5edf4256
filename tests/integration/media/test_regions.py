"""Placement of rooms by region, zone and limits, with real processes and their settings."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

from harness.processes.cluster import process_cluster
from harness.rtc.video_measurements import NATIVE
from harness.rtc.whip import ENCODER, ask, endpoint_url
from harness.services.nats import also_over_nats_for_soak
from harness.suite.waiting import poll_until, wait_until
from palaver.client import connect

LOCATIONS = {"a": ("eu", "1"), "b": ("eu", "2"), "c": ("us", "1")}


@also_over_nats_for_soak
async def test_rooms_open_in_the_region_of_their_client_and_survive_the_loss_of_a_zone(
    tmp_path: Path, transport: tuple[str, ...]
) -> None:
    with process_cluster(tmp_path, "", *transport) as cluster:
        for name, (region, zone) in LOCATIONS.items():
            cluster.start(name, "--set", f"node.region={region}", "--set", f"cluster.zone=zone-{zone}")
        near, other_zone, abroad = cluster.nodes.values()
        rooms = [f"call-{number}" for number in range(8)]
        for room in rooms:
            abroad.post(f"/v1/rooms/us-{room}/open")
        assert {f"us-{room}" for room in rooms} <= {*abroad.rooms()}
        async with AsyncExitStack() as stack:
            for room in rooms:
                client = await stack.enter_async_context(connect(near.running.url, near.running.token(room)))
                joined = await client.call("join", room=room, token=near.running.token(room))
                assert joined["nodes"][-1] == abroad.running.url
                view = poll_until(lambda room=room: "successor" in (view := near.get(f"/v1/rooms/{room}")) and view)
                assert {view["node"]["name"], view["successor"]["name"]} == {"a", "b"}
            other_zone.process.kill()
            await wait_until(lambda: {*rooms} <= {*near.rooms()}, "the other zone of the region owns all its rooms")
            assert [near.get(f"/v1/rooms/{room}")["participants"] for room in rooms] == [1] * len(rooms)


async def test_node_at_its_limits_places_new_rooms_of_whip_encoders_and_operators_on_another_node(
    tmp_path: Path,
) -> None:
    with process_cluster(tmp_path, "", "--set", "doors.whip=true", *NATIVE) as cluster:
        small = cluster.start("a", "--set", "node.region=eu", "--set", "limits.sessions=2", "--set", "limits.rooms=3")
        cluster.start("b", "--set", "node.region=us")
        node = small.running
        replies = await asyncio.gather(
            *(
                ask(
                    endpoint_url(node, f"/whip/studio-{number % 2}"), body=ENCODER, token=node.token(f"camera-{number}")
                )
                for number in range(8)
            )
        )
        assert [reply.status for reply in replies] == [201] * 8
        await asyncio.gather(*(asyncio.to_thread(small.post, f"/v1/rooms/hall-{number}/open") for number in range(8)))
        assert len(small.rooms()) <= 3
