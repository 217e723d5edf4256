"""GStreamer, whose ICE agent is libnice, publishes through the built-in TURN server."""

import os
import subprocess
from contextlib import closing
from urllib.parse import quote

import pytest

from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.node import running_node
from harness.programs.manual import code_blocks
from harness.rtc.turn_allocation import TURN, UDP, url_of
from harness.rtc.whip import WHIP_ENABLED, endpoint_url
from harness.suite.waiting import wait_until
from palaver.client import connect
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.signaling.administration import OPERATOR

SYSTEM_PYTHON = "/usr/bin/python3"
"""The Python that Debian installs GStreamer's bindings for."""


@pytest.mark.soak
@needs_hosts()
async def test_gstreamer_connects_with_a_forced_relay():
    if subprocess.run([SYSTEM_PYTHON, "-c", "import gi; gi.require_version('GstWebRTC', '1.0')"]).returncode:
        pytest.skip("GStreamer is not installed (Debian: see docs/streaming.md)")
    (program,) = code_blocks("docs/streaming.md", "python", "GStreamer")
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    with closing(HostNetwork()) as network:  # GStreamer searches its network for routers
        network.add(1)
        host = network.address(1)
        with network.inside(1):
            async with (
                running_node(doors=WHIP_ENABLED, turn=TURN | {"advertise": host}, media={"addresses": (host,)}) as node,
                connect(node.url, node.token("ann")) as ann,
            ):
                server = (await ann.join("garden", subscribe="none")).ice_servers[-1]
                login = ":".join(quote(server[name], safe="") for name in ("username", "credential"))
                url = f"turn://{login}@{url_of(server, UDP).removeprefix(UDP)}"
                code = node.node.plane.administration.invite("garden", CreateInvitation(), OPERATOR).code
                program = program.replace("https://call.example.org/whip/CODE", endpoint_url(node, f"/whip/{code}"))
                program = program.replace("name=whip", f'name=whip ice-transport-policy=relay turn-server="{url}"')
                participants = node.node.plane.sessions.rooms["garden"].participants

                def states():
                    return [transport.state for peer in participants.values() for transport in peer.transports.values()]

                with subprocess.Popen([SYSTEM_PYTHON, "-c", program], env=environment) as encoder:
                    try:
                        await wait_until(lambda: "connected" in states(), lambda: str(states()))
                    finally:
                        encoder.kill()
                await wait_until(lambda: node.node._parts.clients.turn.stats["bytes"]["to_client"] > 0)
