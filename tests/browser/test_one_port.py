"""A call through a firewall that has one port open for media, to a node behind NAT.

    the browser ── firewall ── a router, 10.77.0.1 ── the node, 10.77.0.2

All three are hosts of their own. Nothing of the browser reaches the node but by the router's ports.
"""

import asyncio
import urllib.request
from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from harness.browsers.browser import chromium, chromium_path, join_link, participant
from harness.browsers.meeting_page import ROOM, wait_for_mutual_video
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.process import NodeProcess, serving_process

ROUTER, NODE, PEOPLE = 1, 2, 3
GATEWAY, PAGE, MEDIA = 7880, 7881, 7883
SETTINGS = """
[gateway]
host = "0.0.0.0"
[http]
host = "0.0.0.0"
demo = true
"""
pytestmark = [
    needs_hosts(),
    pytest.mark.skipif(chromium_path() is None, reason="needs Chromium"),
]


@pytest.fixture
def network() -> Iterator[HostNetwork]:
    network = HostNetwork()
    try:
        for host in (ROUTER, NODE, PEOPLE):
            network.add(host)
        network.map_ports(ROUTER, NODE, (GATEWAY, PAGE, MEDIA))
        yield network
    finally:
        network.close()


@pytest.fixture
def node(network: HostNetwork, tmp_path: Path) -> Iterator[NodeProcess]:
    ports = ("--port", str(GATEWAY), "--http-port", str(PAGE))
    media = ("--set", "media.embedded=true", "--set", "media.engine=native")
    told = ("--set", f"media.advertise={network.address(ROUTER)}")
    with serving_process(tmp_path, SETTINGS, *ports, *media, *told, before=network.command(NODE)) as node:
        yield node


def readiness(network: HostNetwork) -> str:
    with network.inside(NODE), urllib.request.urlopen(f"http://127.0.0.1:{PAGE}/readyz") as answer:
        return str(answer.read().decode())


async def test_a_call_needs_one_port_over_tcp_or_udp(network: HostNetwork, node: NodeProcess, tmp_path: Path) -> None:
    page = f"http://{network.address(ROUTER)}:{PAGE}"
    browser = tmp_path / "chromium"
    browser.write_text(f'#!/bin/sh\nexec {" ".join(network.command(PEOPLE))} {chromium_path()} "$@"\n')
    browser.chmod(0o755)
    async with chromium(str(browser), f"--unsafely-treat-insecure-origin-as-secure={page}") as there:

        async def call() -> None:
            async with AsyncExitStack() as stack:
                maud, anna = [
                    await stack.enter_async_context(participant(there, join_link(page, node.token(each), ROOM), each))
                    for each in ("maud", "anna")
                ]
                await wait_for_mutual_video(maud, anna)
                await maud.wait_for_audio("anna")

        network.allow_only(PEOPLE, ROUTER, tcp=(GATEWAY, PAGE, MEDIA))
        await call()
        assert "clients only reach the media engine over TCP" in await asyncio.to_thread(readiness, network)
        network.allow_only(PEOPLE, ROUTER, tcp=(GATEWAY, PAGE), udp=(MEDIA,))
        await call()
        assert await asyncio.to_thread(readiness, network) == "ok\n"
