"""Binding `::` listens on all IPv4 and IPv6 interfaces, for each port of a node."""

import asyncio
import socket
import time
from contextlib import ExitStack

import pytest

from harness.clients.operator import ask
from harness.clients.raw_client import connected_client
from harness.networks.ports import free_port
from harness.processes.node import running_node
from harness.suite.waiting import TIMEOUT_SECONDS, is_readable, wait_until
from palaver.base.net.listening import listen
from palaver.cli.workers import reserve_port
from palaver.cluster import UdpTransport
from palaver.core import ClusterDriver, KeyManager
from palaver.media.addresses import media_addresses
from palaver.rtc.addresses import _host_addresses, gather_on

pytestmark = pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="this machine has no IPv6")
LOOPBACKS = ("127.0.0.1", "[::1]")


async def test_websocket_gateway_and_admin_http_port_accept_ipv4_and_ipv6() -> None:
    async with running_node(gateway={"host": "::"}, http={"host": "::"}, media={"embedded": False}) as node:
        gateway, http = node.node.gateway_address[1], node.node.http_address[1]
        for host in LOOPBACKS:
            assert (await asyncio.to_thread(ask, f"http://{host}:{http}", "/livez")).status == 200
            async with connected_client(f"ws://{host}:{gateway}/v1"):
                (connected,) = node.node.gateway.table.sockets
                assert connected.address == host.strip("[]")  # and not ::ffff:127.0.0.1
            await wait_until(lambda: not node.node.gateway.table.sockets)


async def test_worker_processes_share_a_dual_stack_port() -> None:
    with ExitStack() as stack:
        port = reserve_port(stack, "gateway", "::", 0)
        for _ in range(2):
            for listener in await listen("::", port, shared=True):
                stack.enter_context(listener)
        for family, host in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
            with socket.socket(family) as client:
                client.connect((host, port))


def test_dual_stack_node_joins_ipv4_members() -> None:
    keys = [KeyManager(), KeyManager()]
    wide, four = (ClusterDriver(each, allowed_keys=[each.public_key for each in keys]) for each in keys)
    try:
        port = free_port()
        wide.start(f"[::]:{port}", advertise=f"127.0.0.1:{port}")
        four.start("127.0.0.1:0", seeds=[f"127.0.0.1:{port}"])
        end = time.monotonic() + 20
        while len(wide.members()) < 2 or len(four.members()) < 2:
            assert time.monotonic() < end
            is_readable(wide.fd, four.fd, within=0.1)
            wide.drain()
            four.drain()
        assert {each.address for each in wide.members()} == {wide.advertised, four.address}
    finally:
        wide.close()
        four.close()


async def test_dual_stack_udp_socket_exchanges_datagrams_with_an_ipv4_peer() -> None:
    wide, four = await UdpTransport.open("wide", "::"), await UdpTransport.open("four")
    wide.add_peer("four", four.address)
    four.add_peer("wide", ("127.0.0.1", wide.address[1]))
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await four.send("wide", b"there")
        assert await wide.receive("four") == b"there"
        await wide.send("four", b"and back")
        assert await four.receive("wide") == b"and back"
    await wide.close()
    await four.close()


@pytest.mark.parametrize("everywhere", ["0.0.0.0", "::"])
async def test_wildcard_udp_socket_replies_from_the_address_that_the_peer_sent_to(everywhere: str) -> None:
    wide, peer = await UdpTransport.open("wide", everywhere), await UdpTransport.open("peer")
    wide.add_peer("peer", peer.address)
    peer.add_peer("wide", ("127.0.0.9", wide.address[1]))  # the kernel would reply from 127.0.0.1
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await peer.send("wide", b"question")
        assert await wide.receive("peer") == b"question"
        await wide.send("peer", b"answer")
        assert await peer.receive("wide") == b"answer"
    await wide.close()
    await peer.close()


def test_wildcard_media_address_expands_to_all_host_addresses() -> None:
    with gather_on(["::"]):
        both = _host_addresses(True, True)
    with gather_on([]):
        assert both == _host_addresses(True, True)
    assert media_addresses(["::"]) == media_addresses() == (both or ["127.0.0.1"]), "the native engine's"
    with gather_on(["0.0.0.0", "127.0.0.1"]):
        assert _host_addresses(True, True) == [each for each in both if ":" not in each] + ["127.0.0.1"]
