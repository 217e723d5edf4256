"""The side port: TLS, WebSocket upgrades, and the gateway URL that the meeting page gets."""

import asyncio
import ssl
from pathlib import Path
from urllib.error import URLError

import aiohttp
import pytest
import trustme

from harness.clients.raw_client import connected_client
from harness.processes.node import RunningNode, running_node
from harness.services.tls import certificate, trusting
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.cli.local_node import CONNECTION_FILE, LocalNodeClient, NodeError, find_admin_node, store_connection_info
from palaver.errors import SettingsError
from palaver.settings.tls import read_certificate

ADMIN = "a token for the admin API, of 32 bytes"


async def joins(node: RunningNode, gateway: str, trust: ssl.SSLContext | bool = True) -> None:
    """A browser's way from this node's page: asks for the gateway, and joins there."""
    async with connected_client(gateway, origin=node.http, ssl=trust) as anna:
        reply = await anna.call("join", room="garden", token=node.token("anna"))
        assert reply["you"]["identity"] == "anna"
        (there,) = node.node.gateway.table.sockets
        assert there.address == "127.0.0.1"


async def test_meeting_page_served_over_tls_gets_a_websocket_url_on_its_own_port(tmp_path: Path) -> None:
    authority = trustme.CA()
    trust = trusting(authority)
    async with running_node(
        http={"demo": True, **certificate(tmp_path, authority)}, gateway={"origins": ()}, media={"embedded": False}
    ) as node:
        assert node.http.startswith("https://127.0.0.1:")
        gateway = (await node.ask("/config.json", trust=trust)).json["gateway"]
        assert gateway == node.http.replace("https", "wss") + "/v1"
        await joins(node, gateway, trust)


async def test_http_port_of_the_meeting_page_accepts_websockets_without_tls() -> None:
    async with running_node(demo=True, gateway={"origins": ()}, media={"embedded": False}) as node:
        await joins(node, node.http.replace("http", "ws") + "/v1")


@pytest.mark.parametrize(
    ("query", "status"), [("", 404), ("?origin=https://own", 426), ("?origin=https://evil.example", 403)]
)
async def test_http_port_of_the_meeting_page_passes_only_browser_preflight_requests_to_the_gateway(
    query: str, status: int
) -> None:
    async with running_node(demo=True, gateway={"origins": ("https://own",)}, media={"embedded": False}) as node:
        assert (await node.ask(f"/v1{query}")).status == status
        assert (await node.ask("/livez")).status == 200


async def test_admin_http_port_refuses_websockets_if_the_meeting_page_is_disabled() -> None:
    async with running_node(media={"embedded": False}) as node, aiohttp.ClientSession() as session:
        with pytest.raises(aiohttp.WSServerHandshakeError, match="404"):
            await session.ws_connect(f"{node.http}/v1")


async def test_admin_http_port_serves_a_new_tls_certificate_after_a_reload_and_rejects_an_invalid_one(
    tmp_path: Path,
) -> None:
    old, new = trustme.CA(), trustme.CA()

    async def sees(authority: trustme.CA) -> None:
        assert (await node.ask("/livez", trust=trusting(authority))).status == 200

    async with running_node(http=certificate(tmp_path, old), media={"embedded": False}) as node:
        await sees(old)
        certificate(tmp_path, new)
        side_port, settings = node.node.side_port, node.node.settings.http
        side_port.prepare(settings)()
        await sees(new)
        with pytest.raises(URLError, match="CERTIFICATE_VERIFY_FAILED"):
            await sees(old)
        Path(settings.tls_key).write_text("rubbish")
        with pytest.raises(SettingsError, match=r"http\.tls_certificate"):
            side_port.prepare(settings)
        await sees(new)


async def test_cli_pins_the_tls_certificate_of_the_local_node(tmp_path: Path) -> None:
    """Whoever issued it, and whatever name it has; any other node is refused."""
    files = certificate(tmp_path, trustme.CA(), "calls.example")
    (tmp_path / "other").mkdir()
    other = read_certificate(certificate(tmp_path / "other", trustme.CA())["tls_certificate"])
    async with running_node(http={**files, "admin_token": ADMIN}, media={"embedded": False}) as node:
        with store_connection_info(str(tmp_path), node.http, ADMIN, node.node.side_port.certificate):
            assert "PRIVATE KEY" not in (tmp_path / CONNECTION_FILE).read_text()
            local = find_admin_node(tmp_path)
        assert local is not None
        async with asyncio.timeout(TIMEOUT_SECONDS):
            assert (await asyncio.to_thread(local.get, "/v1/rooms"))["rooms"] == []
            with pytest.raises(NodeError, match="its certificate is not trusted here"):
                await asyncio.to_thread(LocalNodeClient(node.http, ADMIN, other).get, "/v1/rooms")


async def config(node: RunningNode, host: str, **forwarded: str) -> str:
    headers = {"Host": host} | {f"X-Forwarded-{name}": value for name, value in forwarded.items()}
    return str((await node.ask("/config.json", headers=headers)).json["gateway"])


async def test_meeting_page_gets_a_gateway_url_with_its_own_host_if_the_gateway_binds_all_interfaces() -> None:
    async with running_node(gateway={"host": "0.0.0.0"}, media={"embedded": False}) as node:
        port = node.node.gateway_address[1]
        assert await config(node, "calls.example:7881") == f"ws://calls.example:{port}/v1"
        assert await config(node, "[2001:db8::7]:7881") == f"ws://[2001:db8::7]:{port}/v1"
        assert await config(node, "no host/") == f"ws://127.0.0.1:{port}/v1"


async def test_meeting_page_gets_a_gateway_url_with_the_bound_address_if_the_gateway_binds_one_interface() -> None:
    async with running_node(media={"embedded": False}) as node:
        port = node.node.gateway_address[1]
        assert await config(node, "calls.example:7881") == f"ws://127.0.0.1:{port}/v1"


async def test_meeting_page_behind_an_https_proxy_gets_a_gateway_url_on_that_proxy() -> None:
    async with running_node(media={"embedded": False}) as node:
        port = node.node.gateway_address[1]
        assert await config(node, "calls.example", Proto="https") == "wss://calls.example/v1"
        named = await config(node, "127.0.0.1:7881", Proto="https", Host="calls.example:8443")
        assert named == "wss://calls.example:8443/v1"
        assert await config(node, "calls.example", Proto="http") == f"ws://127.0.0.1:{port}/v1"
        assert await config(node, "no host/", Proto="https") == f"ws://127.0.0.1:{port}/v1"


async def test_meeting_page_served_by_the_node_connects_without_an_origin_allowlist_entry() -> None:
    async with running_node(gateway={"origins": ()}, http={"demo": True}, media={"embedded": False}) as node:
        page = node.http.replace("127.0.0.1", "localhost")
        async with connected_client(node.url, origin=page) as one:
            assert one.socket.protocol == "palaver.v1"
