"""The meeting page behind nginx and Apache, with the short configurations that the guides of other products give."""

import asyncio
import re
import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest
import trustme

from harness.browsers.browser import join_link
from harness.browsers.meeting_page import ROOM, Meeting
from harness.networks.ports import free_port
from harness.processes.node import running_node
from harness.services.proxies import ProxyAddresses, apache_site, nginx_site, proxy
from harness.suite.suites import for_soak
from palaver.cli.doctor import gateway_url, meeting_page
from palaver.cli.doctor.check_target import CheckTarget, RunningNode
from palaver.node.report import node_report

HOST = "proxy_set_header Host $host;"
NO_REFERRER = "add_header Referrer-Policy no-referrer;"
"""Line of many hardening guides."""
SITES = {
    "nginx without Host": ("nginx", NO_REFERRER, True),
    "nginx without the port": ("nginx", HOST, True),
    "nginx without the scheme": ("nginx", HOST, False),
    "Apache": ("apache2", "", False),
    "Apache with Host": ("apache2", "ProxyPreserveHost On", False),
}
"""Program, further lines of its configuration, and whether the node has gateway.url."""


@pytest.mark.parametrize("site", [*[*SITES][:-1], *for_soak("Apache with Host")])
async def test_page_joins_and_gets_only_addresses_of_the_proxy(
    meeting: Meeting, site: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program, lines, has_url = SITES[site]
    if shutil.which(program) is None:
        pytest.skip(f"{program} is not installed")
    authority, certificate, port = trustme.CA(), tmp_path / "localhost.pem", free_port()
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(certificate)
    authority.cert_pem.write_to_path(tmp_path / "authority.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "authority.pem"))
    origin, url = f"https://localhost:{port}", f"wss://localhost:{port}/v1"
    settings = {
        "gateway": {"origins": (origin,), "url": url if has_url else ""},
        "media": {"embedded": False, "addresses": ("127.0.0.1",)},
        "turn": {"enabled": True, "port": 0},
    }
    node = await meeting.enter_context(running_node(demo=True, **settings))
    place = ProxyAddresses(port, node.node.gateway_address[1], 0, certificate, 1)
    arguments = (nginx_site if program == "nginx" else apache_site)(place, tmp_path, lines)
    with ExitStack() as stack:
        await asyncio.to_thread(stack.enter_context, proxy(program, place, tmp_path, arguments))
        anna = await meeting.open("about:blank", "anna", ignore_https_errors=True)
        sockets, frames = [], []
        anna.page.on(
            "websocket", lambda socket: (sockets.append(socket.url), socket.on("framereceived", frames.append))
        )
        await anna.page.goto(join_link(origin, node.token("anna"), ROOM, "p2p"))
        await anna.wait_until_connected(1)
        config = await anna.page.evaluate("fetch('config.json').then((answer) => answer.text())")
        assert {socket.partition("?")[0] for socket in sockets} == {url}
        for text in (config, str(frames)):
            assert set(re.findall(r'"(?:wss?://|stun:|turn:)([^:"]+)', text)) == {"localhost"}
        assert anna.problems == []
        await anna.page.close()

        if has_url:
            target = CheckTarget(
                node.settings, tmp_path, RunningNode(node_report(node.node._parts), print, node.http), 10
            )
            assert [*await gateway_url.check(target), *await meeting_page.check(target)] == []
