"""URLs that a node gives to outsiders follow gateway.url and the headers of proxies. No test connects to these URLs."""

from __future__ import annotations

import json

import pytest

from harness.livekit.server_api import server_token
from harness.node import running_node
from harness.settings import node_settings
from harness.whip import ask, endpoint_url
from palaver.gateway.public_url import door_url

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
