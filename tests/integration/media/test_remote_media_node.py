"""Calls whose room has one node as its owner and another as its media node, while real processes are killed.

unit/cluster/rooms/test_remote_media_node.py checks the failover time on a simulated clock, and `make bench-media` measures it.
"""

import asyncio
import os
import signal
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from harness.clients.barrier import catch_up
from harness.clients.operator import ADMIN_SETTINGS, ask
from harness.histories.failover_calls import call_over_media_servers, room_on_loopback, select_media_node
from harness.processes.process import serving_process
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.video_measurements import (
    NATIVE,
    ROOM,
    joined_client,
    lost_packets,
    media_node_of,
    send_numbered_video,
    send_video,
    without_ice_timeout,
)
from harness.services.nats import also_over_nats_for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Event, connect
from palaver.rtc.patterns import TestPicture


@pytest.mark.soak  # test_media_across_nodes.py measures the video while it kills the owner, too
@pytest.mark.measured_gaps
@also_over_nats_for_soak
async def test_killing_the_room_owner_node_causes_no_video_loss_at_a_separate_media_node(
    tmp_path: Path, transport: tuple[str, ...]
) -> None:
    async with (
        room_on_loopback(tmp_path, *transport) as (cluster, owner, (one, other)),
        joined_client(one, "alice") as alice,
        joined_client(other, "bob") as bob,
    ):
        bob.answer_calls(lambda call: [TestPicture()])
        await catch_up(alice)
        direct = await alice.call_peer(bob.room.you.id, [TestPicture()])
        await direct.connected()
        sink = await send_numbered_video(alice, bob)
        assert await asyncio.to_thread(media_node_of, owner) == one.name
        connections, lost = (alice.media._send, bob.media._recv[0]), await lost_packets(bob)
        owner.process.kill()
        assert await sink.missing_frames() == []
        assert await lost_packets(bob) == lost
        (successor,) = await asyncio.to_thread(cluster.owners, ROOM)
        assert await asyncio.to_thread(media_node_of, successor) == one.name
        assert (alice.media._send, bob.media._recv[0]) == connections
        back = await send_video(bob, alice)
        await back.wait_for_frames()
        await Sink(direct.tracks[0]).wait_for_frames()


async def test_data_channels_continue_after_the_room_owner_node_was_killed(tmp_path: Path) -> None:
    async with (
        room_on_loopback(tmp_path) as (_, owner, (one, other)),
        joined_client(one, "alice") as alice,
        joined_client(other, "bob") as bob,
    ):
        await send_video(alice, bob)
        heard: list[Event] = []
        bob.on("message", heard.append)

        async def send_by_data_channel(data: str) -> None:
            """Repeat a message until it arrives by data channel, because lossy messages may be lost."""

            def has_arrived() -> bool:
                return any(event["data"] == data and event.seq is None for event in heard)

            while not has_arrived():
                await alice.say(data, lossy=True)
                await asyncio.sleep(0.05)

        async with asyncio.timeout(TIMEOUT_SECONDS):
            await send_by_data_channel("before")
            owner.process.kill()
            await send_by_data_channel("after")


@pytest.mark.soak  # test_media_across_nodes.py kills a media node
@without_ice_timeout
@also_over_nats_for_soak
async def test_a_killed_media_node_is_replaced_without_an_ice_timeout(
    tmp_path: Path, transport: tuple[str, ...]
) -> None:
    async with (
        room_on_loopback(tmp_path, *transport) as (_, owner, (one, other)),
        select_media_node(one),
        joined_client(other, "alice") as alice,
        joined_client(owner, "bob") as bob,
    ):
        sink = await send_video(alice, bob)
        assert await asyncio.to_thread(media_node_of, owner) == one.name
        one.process.kill()
        await sink.wait_for_frames(60)
        assert await asyncio.to_thread(media_node_of, owner) != one.name


@pytest.mark.soak  # the same as for the room's owner
@pytest.mark.measured_gaps
async def test_killing_the_signaling_node_of_a_client_causes_no_video_loss_at_a_separate_media_node(
    tmp_path: Path,
) -> None:
    async with (
        room_on_loopback(tmp_path) as (_, owner, (one, other)),
        select_media_node(one),
        joined_client(other, "alice") as alice,
        joined_client(one, "bob") as bob,
    ):
        sink = await send_numbered_video(alice, bob)
        peer, connection = alice.room.you.id, alice.media._send
        other.process.kill()
        assert await sink.missing_frames() == []
        await wait_until(lambda: alice.state == "joined" and alice.url != other.running.url, "she is back")
        assert (alice.room.you.id, alice.media._send) == (peer, connection)
        assert await asyncio.to_thread(media_node_of, owner) == one.name


@pytest.mark.soak
@without_ice_timeout
async def test_signaling_only_nodes_fail_over_between_media_nodes(tmp_path: Path) -> None:
    async with call_over_media_servers(tmp_path) as (cluster, owner, sink):
        first = await asyncio.to_thread(media_node_of, owner)
        assert owner.name in "ab"
        assert first in "xy"
        cluster.nodes[first].process.kill()
        await sink.wait_for_frames(60)
        assert {first, await asyncio.to_thread(media_node_of, owner)} == {*"xy"}


async def test_worker_processes_share_the_media_engine_of_the_first_worker_even_after_it_restarts(
    tmp_path: Path,
) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "2", *NATIVE) as node:
        first, second = node.where["workers"]
        async with AsyncExitStack() as stack:
            for number in range(20):
                people = [
                    await stack.enter_async_context(
                        connect(node.url, node.token(f"{name} {number}"), addresses=LOOPBACK)
                    )
                    for name in ("alice", "bob")
                ]
                for each in people:
                    await each.join(f"room {number}")
                if await asyncio.to_thread(decides, second, f"room {number}"):
                    break
            alice, bob = people
            sink = await send_video(alice, bob)
            connection = bob.media._recv[0]
            os.kill(first["pid"], signal.SIGKILL)
            await wait_until(lambda: bob.media._recv and bob.media._recv[0] is not connection, "it begins anew")
            await sink.wait_for_frames(30)


def decides(worker: dict[str, Any], room: str) -> bool:
    return room in {each["id"] for each in ask(worker["http"], "/v1/rooms?cluster=false").json["rooms"]}
