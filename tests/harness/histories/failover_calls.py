"""Calls in clusters of node processes, prepared for a killed node or a partition.

Tests check that the calls continue, and benchmarks measure how long their video freezes.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager
from pathlib import Path
from typing import Final, NamedTuple

from harness.clients.operator import metrics
from harness.networks.host_cluster import HostCluster, HostNode, host_cluster
from harness.processes.cluster import ClusterNode, ProcessCluster, process_cluster
from harness.rtc.media import Sink
from harness.rtc.video_measurements import NATIVE, ROOM, joined_client, media_node_of, send_video
from palaver.client import Client
from palaver.rtc.patterns import TestPicture

CLIENT_HOST: Final = 4
"""Host of all clients of a cluster on simulated hosts."""


@asynccontextmanager
async def room_on_loopback(
    directory: Path, *flags: str
) -> AsyncIterator[tuple[ProcessCluster, ClusterNode, list[ClusterNode]]]:
    """Start three nodes and a room with one participant. Yield the cluster, the room's owner and the other nodes."""
    with process_cluster(directory, "abc", *NATIVE, *flags) as cluster:
        async with joined_client(cluster.nodes["a"], "visitor"):
            (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
            yield cluster, owner, [node for node in cluster.nodes.values() if node is not owner]


@asynccontextmanager
async def select_media_node(node: ClusterNode) -> AsyncIterator[None]:
    """Keep the room's first publisher at a node during the block, so that later participants use that media node, too."""
    async with joined_client(node, "first") as first:
        await first.publish(TestPicture())
        yield


@asynccontextmanager
async def call_over_media_servers(directory: Path) -> AsyncIterator[tuple[ProcessCluster, ClusterNode, Sink]]:
    """Start a call at the nodes `a` and `b`, which have no media engine, beside the media servers `x` and `y`.

    Yield the cluster, the room's owner and the received video.
    """
    with process_cluster(directory) as cluster:
        for name in "ab":
            await asyncio.to_thread(cluster.start, name)
        for name in "xy":
            await asyncio.to_thread(cluster.start, name, *NATIVE, "--set", "cluster.weight=0")
        async with joined_client(cluster.nodes["a"], "alice") as alice, joined_client(cluster.nodes["b"], "bob") as bob:
            sink = await send_video(alice, bob)
            (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
            yield cluster, owner, sink


class RoomOnHosts(NamedTuple):
    """Room in a cluster of three nodes on simulated hosts."""

    cluster: HostCluster
    owner: HostNode
    media_node: HostNode
    third_node: HostNode

    def join(self, node: HostNode, identity: str) -> AbstractAsyncContextManager[Client]:
        """Join the room at a node during the block."""
        return joined_client(node, identity, (self.cluster.network.address(CLIENT_HOST),))

    def cut_owner_from_media_node(self) -> None:
        self.cluster.network.isolate(self.owner.host, self.media_node.host)

    def isolate_owner(self) -> None:
        """Cut the owner off from both other nodes. Clients still reach all nodes."""
        self.cluster.network.isolate(self.owner.host, self.media_node.host, self.third_node.host)


def media_flags(host: int) -> tuple[str, ...]:
    """Return the flags with which the node on a simulated host serves the signaling and media of other hosts."""
    return (*NATIVE, *("--set", f"media.addresses=10.77.0.{host}", "--set", f"gateway.host=10.77.0.{host}"))


def moves(cluster: HostCluster, owner: HostNode) -> int:
    """Return how often participants of an owner's rooms have left a silent media node."""
    with cluster.network.inside(owner.host):
        return round(metrics(owner.http.replace("0.0.0.0", "127.0.0.1"))["palaver_media_moves_total"])


def owners(cluster: HostCluster) -> list[HostNode]:
    """Return the nodes that own the room: one on each side of a partition."""
    return [node for node in cluster.alive if ROOM in node.rooms()]


@asynccontextmanager
async def room_on_hosts(directory: Path, *more_flags: str) -> AsyncIterator[RoomOnHosts]:
    """Start three nodes and a room whose media node is not its owner. New sockets of this thread are on `CLIENT_HOST`."""
    with ExitStack() as stack:
        flags = {host: (*media_flags(host), *more_flags) for host in (1, 2, 3)}
        cluster = stack.enter_context(host_cluster(directory, 3, flags))
        cluster.network.add(CLIENT_HOST)
        stack.enter_context(cluster.network.inside(CLIENT_HOST))
        async with joined_client(cluster.nodes[1], "visitor", (cluster.network.address(CLIENT_HOST),)):
            (owner,) = await asyncio.to_thread(owners, cluster)
            room = RoomOnHosts(cluster, owner, *cluster.others(owner))
            async with room.join(room.media_node, "first") as first:
                await first.publish(TestPicture())  # the first track selects the media node
                yield room


@asynccontextmanager
async def calls_on_both_sides(room: RoomOnHosts) -> AsyncIterator[tuple[list[Sink], Client, Client]]:
    """Send one video between two clients of the owner, and one between clients of the other nodes.

    Yield both received videos, a client of the owner and a client of the third node.
    """
    async with (
        room.join(room.owner, "alice") as alice,
        room.join(room.owner, "bob") as bob,
        room.join(room.media_node, "carol") as carol,
        room.join(room.third_node, "dave") as dave,
    ):
        sinks = [await send_video(alice, bob), await send_video(carol, dave)]
        assert await asyncio.to_thread(media_node_of, room.owner) == room.media_node.name
        yield sinks, alice, dave
