"""Calls from a network that only allows TCP to port 443, by both recipes of the manual.

the browser ── firewall ─┬─ a router ── the node's first address: the page and the WebSocket
                         ├─ a router ── the node's second address: media
                         └─ coturn, with TLS and a fixed user
"""

from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import trustme

from harness.browsers.browser import chromium, chromium_path, join_link, participant
from harness.browsers.meeting_page import ROOM, wait_for_mutual_video
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.process import serving_process
from harness.services.coturn import FIXED_USER, coturn, fixed_user_options, needs_coturn
from harness.services.tls import certificate

WEB_ROUTER, NODE, PEOPLE, MEDIA_ROUTER, TURN = HOSTS = range(1, 6)
pytestmark = [needs_hosts(), needs_coturn, pytest.mark.skipif(chromium_path() is None, reason="needs Chromium")]


@pytest.fixture
def network() -> Iterator[HostNetwork]:
    network = HostNetwork()
    try:
        for host in HOSTS:
            network.add(host)
        yield network
    finally:
        network.close()


@pytest.mark.soak
async def test_a_call_needs_only_port_443_by_ice_tcp_or_turn_over_tls(network: HostNetwork, tmp_path: Path) -> None:
    media_address = network.add_secondary_address(NODE)
    # Chromium discards candidates with port 443 at a private address.
    public_address = network.add_secondary_address(MEDIA_ROUTER, is_public=True)
    network.map_ports(WEB_ROUTER, NODE, [443])
    network.map_ports(MEDIA_ROUTER, NODE, [443], address=media_address)
    pem = certificate(tmp_path, trustme.CA(), network.address(TURN))["tls_certificate"]
    settings = {
        "http.host": network.address(NODE),
        "http.demo": "true",
        "http.tls_certificate": pem,
        "http.tls_key": pem,
        "media.embedded": "true",
        "media.port": "443",
        "media.addresses": media_address,
        "media.advertise": public_address,
        "media.turn_servers": f"turns:{network.address(TURN)}:443?transport=tcp",
        **{f"media.{name}": value for name, value in FIXED_USER.items()},
    }
    flags = [part for name, value in settings.items() for part in ("--set", f"{name}={value}")]
    tls = ("--tls-listening-port=443", f"--cert={pem}", f"--pkey={pem}")
    script = tmp_path / "chromium"
    script.write_text(f'#!/bin/sh\nexec {" ".join(network.command(PEOPLE))} {chromium_path()} "$@"\n')
    script.chmod(0o755)
    with serving_process(tmp_path, "", "--http-port", "443", *flags, before=network.command(NODE)) as node:
        async with (
            coturn(tmp_path, *fixed_user_options(), *tls, host=network.address(TURN), before=network.command(TURN)),
            chromium(str(script), "--ignore-certificate-errors") as browser,
        ):
            page = f"https://{network.address(WEB_ROUTER)}"
            for media_path in (public_address, TURN):
                network.allow_only(PEOPLE, WEB_ROUTER, media_path, tcp=[443])
                async with AsyncExitStack() as stack:
                    maud, anna = [
                        await stack.enter_async_context(
                            participant(browser, join_link(page, node.token(name), ROOM), name)
                        )
                        for name in ("maud", "anna")
                    ]
                    await wait_for_mutual_video(maud, anna)
                    await maud.wait_for_audio("anna")
