"""URLs that a node gives to outsiders follow gateway.url and the headers of proxies."""

from __future__ import annotations

import asyncio
import json
import shutil
import ssl
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urljoin

import pytest
import trustme

from harness.livekit.server_api import server_token
from harness.node import running_node
from harness.ports import free_port
from harness.proxies import ProxyAddresses, nginx_site, proxy
from harness.settings import node_settings
from harness.whip import ENCODER, ask, endpoint_url
from palaver.gateway.public_url import door_url
from palaver.settings.page_url import find_page_url, public_base_url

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


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("nginx") is None, reason="nginx is not installed")
@pytest.mark.parametrize("lines", ["", "proxy_set_header Host $http_host;"], ids=["nginx's default", "with Host"])
async def test_every_address_works_behind_a_path_prefix(tmp_path: Path, lines: str) -> None:
    authority, certificate, port = trustme.CA(), tmp_path / "localhost.pem", free_port()
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(certificate)
    tls = ssl.create_default_context(cadata=authority.cert_pem.bytes().decode())
    url, doors = f"wss://localhost:{port}/meet/v1", {"livekit": True, "whip": True}
    async with running_node(demo=True, doors=doors, gateway={"url": url}, media={"engine": "native"}) as node:
        place = ProxyAddresses(port, node.node.gateway_address[1], 0, certificate, 1, "/meet")
        with ExitStack() as stack:
            arguments = nginx_site(place, tmp_path, lines)
            await asyncio.to_thread(stack.enter_context, proxy("nginx", place, tmp_path, arguments))
            page = find_page_url(node.settings, node.url, node.http)
            assert "<html" in (await ask(page, "GET", tls=tls, Accept="text/html")).text
            config = await ask(f"{page}config.json", "GET", tls=tls, Referer=page)
            assert json.loads(config.text)["gateway"] == url
            created = await ask(
                f"{page}twirp/livekit.Ingress/CreateIngress",
                body=json.dumps({"inputType": "WHIP_INPUT", "roomName": "room", "participantIdentity": "stage"}),
                token=server_token(ingressAdmin=True),
                content_type="application/json",
                tls=tls,
            )
            for whip in (json.loads(created.text)["url"], endpoint_url(node, "/whip")):
                for endpoint in (whip, f"{whip}/room", f"{whip}/room/"):
                    begun = await ask(endpoint, body=ENCODER, token=node.token("anna", "room"), tls=tls)
                    ended = await ask(urljoin(endpoint, begun.headers["Location"]), "DELETE", tls=tls)
                    assert ended.status == 200, endpoint
