"""URLs that a node gives to outsiders follow gateway.url and the headers of proxies."""

import asyncio
import json
import re
import shutil
import ssl
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urljoin

import pytest
import trustme

from harness.livekit.server_api import server_token
from harness.networks.ports import free_port
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import node_settings
from harness.rtc.encoder import encoder
from harness.rtc.whip import ENCODER, ask, endpoint_url
from harness.services.proxies import ProxyAddresses, nginx_site, proxy
from harness.suite.suites import for_soak
from harness.suite.waiting import wait_until
from palaver.cli.doctor import check_target, meeting_page
from palaver.cli.invite import find_meeting_page
from palaver.cli.local_node import LocalNodeClient
from palaver.gateway.public_url import door_url
from palaver.node.report import node_report
from palaver.settings.page_url import public_base_url

ADMIN = "a token for the admin API, of 32 bytes"
PUBLIC = "wss://call.example/signal"
PORT_8443 = "wss://call.example:8443/v1"


@pytest.mark.parametrize(
    ("url", "headers", "ingress", "page"),
    [
        (PUBLIC, {}, "https://call.example/whip", None),
        (PUBLIC, {"Host": "call.example"}, "https://call.example/whip", PUBLIC),
        (PORT_8443, {"Host": "call.example"}, "https://call.example:8443/whip", PORT_8443),
        (
            "",
            {"X_Forwarded_Proto": "HTTPS, http", "X_Forwarded_Host": "call.example:8443, inner.example"},
            "https://call.example:8443/whip",
            "wss://call.example:8443/v1",
        ),
        ("", {"Host": "call.example", "X_Forwarded_Host": "no/host"}, "http://call.example/whip", None),
    ],
)
async def test_ingress_and_meeting_page_get_the_public_url(
    url: str, headers: dict[str, str], ingress: str, page: str | None
) -> None:
    async with running_node(doors={"livekit": True}, gateway={"url": url}, media={"embedded": False}) as node:
        created = await ask(
            endpoint_url(node, "/twirp/livekit.Ingress/CreateIngress"),
            body=json.dumps({"inputType": "WHIP_INPUT", "roomName": "room", "participantIdentity": "stage"}),
            token=server_token(ingressAdmin=True),
            content_type="application/json",
            **headers,
        )
        assert json.loads(created.text)["url"] == ingress
        config = await ask(f"{node.http}/config.json", "GET", **headers)
        assert json.loads(config.text)["gateway"] == (page or node.url)


def test_ingress_url_ignores_a_gateway_url_at_the_side_port() -> None:
    settings = node_settings(gateway={"url": "wss://laptop.example:7881/v1"}, http={"port": 7881})
    assert door_url(settings, {"Host": "localhost:7880"}, "/whip") == "http://localhost:7880/whip"


@pytest.mark.parametrize(
    ("url", "path", "base"),
    [
        ("wss://call.example/v1", "/v1", "https://call.example"),
        ("ws://[::1]:8080/a/b/v1", "/v1", "http://[::1]:8080/a/b"),
        ("wss://call.example/meet/v1", "/meet/v1", "https://call.example"),
        ("wss://call.example/meet/", "/", "https://call.example/meet"),
        ("wss://call.example/apiv1", "/v1", "https://call.example"),
    ],
)
def test_the_prefix_is_what_precedes_the_gateways_path(url: str, path: str, base: str) -> None:
    assert public_base_url(node_settings(gateway={"url": url, "path": path}).gateway) == base


FORWARD_HOST = "proxy_set_header Host $http_host;"
needs_nginx = pytest.mark.skipif(shutil.which("nginx") is None, reason="nginx is not installed")


class Site(NamedTuple):
    node: RunningNode
    base: str
    """URL at which the proxy serves the page and the doors."""
    tls: ssl.SSLContext


@asynccontextmanager
async def prefixed_site(folder: Path, layout: str, lines: str = FORWARD_HOST, **gateway: str) -> AsyncIterator[Site]:
    """Run a node behind nginx, which forwards "all" requests or only the "websocket" below the prefix /meet."""
    authority, certificate, port = trustme.CA(), folder / "localhost.pem", free_port()
    authority.cert_pem.write_to_path(folder / "authority.pem")
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(certificate)
    tls = ssl.create_default_context(cadata=authority.cert_pem.bytes().decode())
    gateway["url"], doors = f"wss://localhost:{port}/meet/v1", {"livekit": True, "whip": True}
    http = {"demo": True, "admin_token": ADMIN}
    async with running_node(http=http, doors=doors, gateway=gateway, media={"engine": "native"}) as node:
        inner, prefix = node.node.gateway_address[1], "/meet" if layout == "all" else ""
        place = ProxyAddresses(port, inner, 0, certificate, 1, prefix)
        websocket = "location = /meet/v1 { rewrite ^ /v1 last; }" if layout == "websocket" else ""
        with ExitStack() as stack:
            arguments = nginx_site(place, folder, lines, websocket)
            await asyncio.to_thread(stack.enter_context, proxy("nginx", place, folder, arguments))
            yield Site(node, f"https://localhost:{port}{prefix}/", tls)


async def check_link(node: RunningNode, folder: Path) -> list[str]:
    running = check_target.RunningNode(node_report(node.node._parts), LocalNodeClient(node.http, ADMIN).get, node.http)
    findings = await meeting_page.check(check_target.CheckTarget(node.settings, folder, running))
    return [finding.message for finding in findings]


async def assert_whip_sessions_end(site: Site, whip: str) -> None:
    for endpoint in (whip, f"{whip}/room", f"{whip}/room/"):
        begun = await ask(endpoint, body=ENCODER, token=site.node.token("anna", "room"), tls=site.tls)
        ended = await ask(urljoin(endpoint, begun.headers["Location"]), "DELETE", tls=site.tls)
        assert ended.status == 200, endpoint
        assert not any(room.participants for room in site.node.node.plane.sessions.rooms.values())


@pytest.mark.slow
@needs_nginx
@pytest.mark.parametrize("lines", ["", FORWARD_HOST], ids=["nginx's default", "with Host"])
@pytest.mark.parametrize("layout", ["all", "websocket"])
async def test_every_address_works_behind_a_path_prefix(tmp_path: Path, layout: str, lines: str) -> None:
    option = {} if layout == "all" else {"url_prefix_for": layout}
    async with prefixed_site(tmp_path, layout, lines, **option) as site:
        node, tls = site.node, site.tls
        page = await asyncio.to_thread(find_meeting_page, LocalNodeClient(node.http, ADMIN))
        assert page == site.base
        assert await check_link(node, tmp_path) == []
        assert "<html" in (await ask(page, "GET", tls=tls, Accept="text/html")).text
        config = await ask(f"{page}config.json", "GET", tls=tls, Referer=page)
        assert json.loads(config.text)["gateway"] == node.settings.gateway.url
        created = await ask(
            f"{page}twirp/livekit.Ingress/CreateIngress",
            body=json.dumps({"inputType": "WHIP_INPUT", "roomName": "room", "participantIdentity": "stage"}),
            token=server_token(ingressAdmin=True),
            content_type="application/json",
            tls=tls,
        )
        for whip in (json.loads(created.text)["url"], endpoint_url(node, "/whip")):
            await assert_whip_sessions_end(site, whip)
        if lines:
            begun = await ask(f"{page}whip", body=ENCODER, token=node.token("obs", "room"), tls=tls)
            resource = urljoin(urljoin(page, "/"), begun.headers["Location"])  # as OBS and simple scripts resolve it
            assert (await ask(resource, "DELETE", tls=tls)).status == 200


@pytest.mark.slow
@needs_nginx
async def test_doctor_names_the_setting_for_a_proxy_with_only_the_websocket_below_the_prefix(tmp_path: Path) -> None:
    async with prefixed_site(tmp_path, "websocket") as site:
        link, whip = await check_link(site.node, tmp_path)
        assert link.endswith(f'serves the page at {site.base}, so set gateway.url_prefix_for = "websocket"')
        assert whip.endswith(f'forwards {site.base}whip: set gateway.url_prefix_for = "websocket"')


@pytest.mark.slow
@needs_nginx
@pytest.mark.parametrize("layout", ["all", *for_soak("websocket")])
async def test_whip_clients_end_their_sessions_in_both_layouts(
    tmp_path: Path, layout: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = tmp_path / "access.log"
    async with prefixed_site(tmp_path, layout, f"{FORWARD_HOST} access_log {log};", url_prefix_for=layout) as site:
        rooms = site.node.node.plane.sessions.rooms
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "authority.pem"))
        async with encoder(f"{site.base}whip/room", site.node.token("ffmpeg", "room"), tmp_path):
            await wait_until(lambda: "room" in rooms and rooms["room"].participants, "FFmpeg publishes")
        statuses = await wait_until(lambda: re.findall(r'"DELETE [^"]*" (\d+)', log.read_text()), "FFmpeg's DELETE")
        assert statuses == ["200"]
        await assert_whip_sessions_end(site, f"{site.base}whip")
