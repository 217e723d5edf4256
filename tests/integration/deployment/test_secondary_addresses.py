"""Nodes whose clients and members reach them at an address that is not the first of its interface.

    a client, 10.77.0.3 ── (a router, 10.77.0.1) ── the node, 10.77.0.2 and 10.78.0.2

The client knows only UDP, and ICE ignores answers from an address that was not asked (RFC 8445 § 7.3).
"""

import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from pathlib import Path

import pytest

from harness.networks.host_cluster import host_cluster
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.process import NodeProcess, serving_process
from harness.rtc.media_room import subscribe_and_wait
from palaver.client import Client, connect
from palaver.rtc.patterns import TestPicture

ROUTER, NODE, PEOPLE = 1, 2, 3
GATEWAY, MEDIA = 7880, 7883
pytestmark = needs_hosts()


@pytest.fixture
def network() -> Iterator[HostNetwork]:
    network = HostNetwork()
    try:
        for host in (ROUTER, NODE, PEOPLE):
            network.add(host)
        yield network
    finally:
        network.close()


def start_node(stack: ExitStack, network: HostNetwork, directory: Path, advertised: str, **more: str) -> NodeProcess:
    flags = {
        "media.embedded": "true",
        "media.engine": "native",
        "media.port": str(MEDIA),
        "media.advertise": advertised,
        "gateway.host": "0.0.0.0",
        **more,
    }
    settings = [part for name, value in flags.items() for part in ("--set", f"{name}={value}")]
    command = serving_process(directory, "", "--port", str(GATEWAY), *settings, before=network.command(NODE))
    return stack.enter_context(command)


@asynccontextmanager
async def participant(network: HostNetwork, node: NodeProcess, server: str, name: str) -> AsyncIterator[Client]:
    addresses = [network.address(PEOPLE)]
    async with connect(f"ws://{server}:{GATEWAY}/v1", node.token(name), addresses=addresses) as client:
        await client.join("garden")
        yield client


async def see_each_other(network: HostNetwork, node: NodeProcess, server: str) -> None:
    with network.inside(PEOPLE):
        async with AsyncExitStack() as stack:
            anna, maud = [
                await stack.enter_async_context(participant(network, node, server, name)) for name in ("anna", "maud")
            ]
            camera = await anna.publish(TestPicture())
            await subscribe_and_wait(maud, camera)


async def test_media_flow_over_udp_at_a_secondary_ip_address_of_the_node(network: HostNetwork, tmp_path: Path) -> None:
    floating = network.add_secondary_address(NODE)
    with ExitStack() as stack:
        node = start_node(stack, network, tmp_path, floating)
        await see_each_other(network, node, network.address(NODE))


async def test_media_flow_through_nat_to_a_secondary_ip_address_of_the_node(
    network: HostNetwork, tmp_path: Path
) -> None:
    private = network.add_secondary_address(NODE)
    network.map_ports(ROUTER, NODE, (GATEWAY, MEDIA), address=private)
    with ExitStack() as stack:
        node = start_node(stack, network, tmp_path, network.address(ROUTER))
        await see_each_other(network, node, network.address(ROUTER))


async def test_media_flow_through_port_translating_nat_to_a_node_with_two_worker_processes(
    network: HostNetwork, tmp_path: Path
) -> None:
    """Another program has the media port at the node's first address."""
    private, outside_port = network.add_secondary_address(NODE), 30_883
    network.map_ports(ROUTER, NODE, [GATEWAY])
    network.map_ports(ROUTER, NODE, [outside_port], address=private, to_port=MEDIA)
    settings = {"media.addresses": private, "media.advertise_port": str(outside_port), "gateway.workers": "2"}
    network.allow_only(PEOPLE, ROUTER, tcp=[GATEWAY], udp=[outside_port])
    with ExitStack() as stack:
        with network.inside(NODE):
            stack.enter_context(socket.create_server((network.address(NODE), MEDIA)))
        node = start_node(stack, network, tmp_path, network.address(ROUTER), **settings)
        try:
            await see_each_other(network, node, network.address(ROUTER))
        finally:
            node.stop()


def test_cluster_node_bound_to_all_interfaces_is_reached_at_its_advertised_secondary_ip_address(tmp_path: Path) -> None:
    """Members know each other by their keys, so their datagrams may come from any address."""
    with host_cluster(tmp_path, 0) as cluster:
        cluster.tolerates_stalls = True
        cluster.network.add(1)
        cluster.network.add(NODE)
        floating = cluster.network.add_secondary_address(NODE)
        cluster.flags[NODE] = ("--set", "cluster.host=0.0.0.0", "--set", f"cluster.advertise={floating}")
        cluster.launch_all([1, NODE])
        addresses = {member["address"] for member in cluster.nodes[1].members()}
        assert f"{floating}:7882" in addresses
