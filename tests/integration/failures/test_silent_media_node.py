"""Clients whose media node loses its public network get another one. `make bench-networks` measures the pause."""

import asyncio
import time
from pathlib import Path

import pytest

from harness.histories.failover_calls import CLIENT_HOST, moves, room_on_hosts
from harness.livekit.client import python_client
from harness.networks.host_network import needs_hosts
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.spanning_rooms import media_nodes
from harness.rtc.video_measurements import ROOM, send_video, without_ice_timeout
from harness.suite.waiting import poll_until
from palaver.auth.tokens import mint
from palaver.rtc.patterns import TestTone

pytestmark = [pytest.mark.timeout(180), needs_hosts(), pytest.mark.default_timeouts]


@without_ice_timeout
async def test_python_clients_that_only_send_or_only_receive_get_another_media_node(tmp_path: Path) -> None:
    async with (
        room_on_hosts(tmp_path) as room,
        room.join(room.owner, "alice") as alice,
        room.join(room.third_node, "bob") as bob,
    ):
        sink = await send_video(alice, bob)
        before = await media_nodes(room.owner)
        (silent,) = [node for node in room.cluster.alive if node.name == before["alice"]]
        room.cluster.network.block_udp(silent.host, CLIENT_HOST, except_port=0)
        while silent.name in (await media_nodes(room.owner)).values():
            await asyncio.sleep(0.1)
        await sink.wait_for_frames(30)


@pytest.mark.soak  # waits for connections that never come up
async def test_newcomers_leave_an_unreachable_node_and_the_operator_is_told(tmp_path: Path) -> None:
    async with (
        room_on_hosts(tmp_path) as room,
        room.join(room.media_node, "alice") as alice,
        room.join(room.media_node, "bob") as bob,
    ):
        room.cluster.network.block_udp(room.media_node.host, CLIENT_HOST, except_port=0)
        await asyncio.gather(alice.publish(TestTone()), bob.publish(TestTone()))
        issue = f"clients cannot reach the media node {room.media_node.name}"
        await asyncio.to_thread(poll_until, lambda: issue in str(room.owner.get("/v1/node")))
        await send_video(alice, bob)
        assert await asyncio.to_thread(moves, room.cluster, room.owner) == 3


@pytest.mark.soak
async def test_client_moves_alone_and_is_still_seen_at_its_former_node(tmp_path: Path) -> None:
    async with (
        room_on_hosts(tmp_path) as room,
        room.join(room.media_node, "alice") as alice,
        room.join(room.media_node, "bob") as bob,
    ):
        sinks = [await send_video(alice, bob), await send_video(bob, alice)]
        connections = bob.media._transports
        await alice.call("mediaError", where="transport", name="MediaNodeSilent")
        await asyncio.gather(*(sink.wait_for_frames(60) for sink in sinks))
        used = await media_nodes(room.owner)
        assert used["alice"] != used["bob"] == room.media_node.name
        assert bob.media._transports == connections


@pytest.mark.soak  # waits for ICE to fail
@pytest.mark.parametrize("is_newcomer", [False, True])
async def test_livekit_client_joins_again_at_another_media_node(tmp_path: Path, is_newcomer: bool) -> None:
    async with (
        room_on_hosts(tmp_path, "--set", "doors.livekit=true") as room,
        python_client() as lena,
        room.join(room.third_node, "alice") as alice,
    ):
        home = room.third_node.running

        def cut() -> None:
            room.cluster.network.isolate(room.media_node.host, CLIENT_HOST)  # the SDK would use TCP, too

        await alice.publish(TestTone())
        if is_newcomer:
            cut()
        await lena.join(
            home.url.removesuffix("/v1"),
            mint(KEY_ID, SECRET, identity="lena", room=ROOM, now=time.time(), ttl_seconds=600),
        )
        if not is_newcomer:
            await lena.hears("alice")
            cut()
        while (await media_nodes(room.owner)).get("lena", room.media_node.name) == room.media_node.name:
            await asyncio.sleep(0.1)
        await lena.hears("alice")
