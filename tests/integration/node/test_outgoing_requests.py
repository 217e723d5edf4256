"""Outgoing requests of nodes, commands and clients, with a real proxy, credentials in URLs and a private authority."""

import asyncio
import base64
import json
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import pytest
import trustme
from aiohttp import web

from harness.clients.operator import ADMIN_TOKEN, ask
from harness.inputs.doctor import VALID_SETTINGS, doctor
from harness.processes.node import running_node
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.services.tinyproxy import OUTSIDE_HOST, Tinyproxy, needs_tinyproxy, tinyproxy
from harness.services.tls import certificate, plain_authority, trusting
from harness.suite.waiting import wait_until
from palaver.base.net.http_client import HttpClient
from palaver.base.net.outgoing import RequestFailed
from palaver.client import ConnectionLost, connect
from palaver.server import Admin, AdminUnreachable, AsyncAdmin, read_webhook

pytestmark = needs_tinyproxy
USERINFO = "app:url-sesame%2F%C3%A4"
BASIC = "Basic " + base64.b64encode("app:url-sesame/ä".encode()).decode()
PATHS = {"/hook", "/ask", "/keys", "/traces"}


@pytest.fixture(scope="module")
def proxy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tinyproxy]:
    with tinyproxy(tmp_path_factory.mktemp("proxy")) as running:
        yield running


@pytest.fixture(scope="module")
def authority() -> trustme.CA:
    return plain_authority()


@pytest.fixture(autouse=True)
def no_inherited_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "https_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


class Application:
    """Server for all requests of a node. `requests` has the latest request and its body by path."""

    def __init__(self) -> None:
        self.port = 0
        self.requests: dict[str, tuple[web.BaseRequest, bytes]] = {}

    async def handle(self, request: web.BaseRequest) -> web.Response:
        self.requests[request.path] = request, await request.read()
        return web.json_response({"/ask": {"admit": True}, "/keys": {"keys": []}}.get(request.path, {}))


@asynccontextmanager
async def application(authority: trustme.CA | None) -> AsyncIterator[Application]:
    """Run an application during the block, with TLS if there is an authority."""
    served, tls = Application(), None
    if authority is not None:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        authority.issue_cert(OUTSIDE_HOST, "127.0.0.1").configure_cert(tls)
    runner = web.ServerRunner(web.Server(served.handle, access_log=None), shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
        served.port = runner.addresses[0][1]
        yield served
    finally:
        await runner.cleanup()


def outgoing_settings(server: str) -> dict[str, str]:
    return {
        "webhooks.urls": f"{server}/hook",
        "webhooks.key": KEY_ID,
        "auth.ask": f"{server}/ask",
        "auth.ask_key": KEY_ID,
        "auth.ask_seconds": "30",
        "auth.ask_away": "admit",
        "auth.jwks": f"{server}/keys",
        "tracing.endpoint": f"{server}/traces",
        "http.admin_token": ADMIN_TOKEN,
    }


def flags(settings: dict[str, str]) -> list[str]:
    return [part for name, value in settings.items() for part in ("--set", f"{name}={value}")]


@pytest.mark.parametrize(
    ("scheme", "variable"), [pytest.param("http", "http_proxy", marks=pytest.mark.soak), ("https", "HTTPS_PROXY")]
)
async def test_all_outgoing_requests_of_a_node_use_the_http_proxy_and_keep_their_credentials(
    proxy: Tinyproxy, authority: trustme.CA, tmp_path: Path, scheme: str, variable: str
) -> None:
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    variables = {variable: proxy.url(), "SSL_CERT_FILE": str(tmp_path / "ca.pem")}
    async with application(authority if scheme == "https" else None) as app:
        settings = flags(outgoing_settings(f"{scheme}://{USERINFO}@{OUTSIDE_HOST}:{app.port}"))
        with ExitStack() as stack:
            node = await asyncio.to_thread(stack.enter_context, serving_process(tmp_path, "", *settings, **variables))
            async with connect(node.url, node.token("ann")) as client:
                await client.join("garden")
                await wait_until(lambda: app.requests.keys() >= PATHS)
            shown = [str(await asyncio.to_thread(ask, node.http, path)) for path in ("/v1/node", "/metrics")]
            # The doctor has no proxy variables here, and must use those of the node.
            result = await asyncio.to_thread(doctor, "--state-dir", str(tmp_path / "state"))
    for request, _ in app.requests.values():
        assert request.headers["Authorization"] == BASIC
        assert "Proxy-Authorization" not in request.headers
    hook, body = app.requests["/hook"]
    assert read_webhook(body, hook.headers["Palaver-Signature"], {KEY_ID: SECRET})["event"]
    assert [
        finding for finding in result.errors + result.warnings if "unreachable" in finding or "trac" in finding
    ] == []
    assert proxy.address in shown[0]
    assert "sesame" not in json.dumps([shown, node.logs, result])
    assert not any(b"sesame" in file.read_bytes() for file in (tmp_path / "state").rglob("*") if file.is_file())


async def test_outgoing_loopback_requests_bypass_the_proxy_and_an_untrusted_ca_error_names_ssl_cert_file(
    proxy: Tinyproxy, authority: trustme.CA, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("https_proxy", proxy.url())
    async with application(authority) as app:
        url = f"https://127.0.0.1:{app.port}"
        auth = {"keys": {KEY_ID: SECRET}, "ask": url, "ask_key": KEY_ID, "ask_away": "admit", "jwks": (url,)}
        parts = {"auth": auth, "webhooks": {"urls": (url,), "key": KEY_ID}, "tracing": {"endpoint": url}}
        async with running_node(**parts) as node, connect(node.url, node.token("ann")) as client:
            await client.join("garden")
            components = node.node._parts

            def failures() -> list[str]:
                key_set = components.signaling.key_sets.read_failures[url]
                return [
                    components.signaling.join_authorizer.failure,
                    components.events.webhooks.failures,
                    components.signaling.spans.failure_note,
                    key_set,
                ]

            await wait_until(lambda: all(failures()))
            assert all("SSL_CERT_FILE" in failure and "proxy" not in failure for failure in failures()), failures()


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_error_for_a_request_refused_by_the_http_proxy_names_the_proxy_without_its_password(
    proxy: Tinyproxy, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, scheme: str
) -> None:
    monkeypatch.setenv(f"{scheme}_proxy", proxy.url("wrong-sesame"))
    server, client = f"{scheme}://{USERINFO}@{OUTSIDE_HOST}", HttpClient()
    try:
        failure = (await client.request(server, {}, seconds=30)).status_text
    except RequestFailed as error:
        failure = str(error)
    finally:
        await client.close()
    assert failure.startswith("status 40") and failure.endswith(f"through the proxy {proxy.address}")
    settings = VALID_SETTINGS | outgoing_settings(server) | {"node.state_dir": str(tmp_path)}
    config = tmp_path / "palaver.toml"
    config.touch()
    result = await asyncio.to_thread(doctor, "--config", str(config), *flags(settings))
    named = {finding.split()[0].rstrip(":") for finding in result.errors + result.warnings if proxy.address in finding}
    assert named >= (
        {"auth.jwks", "auth.ask", "webhooks.urls", "tracing.endpoint"} if scheme == "https" else {"auth.jwks"}
    )
    assert "sesame" not in json.dumps(result)


async def test_python_client_and_the_admin_client_use_the_http_proxy(
    proxy: Tinyproxy, authority: trustme.CA, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    tls, trust = certificate(tmp_path, authority, OUTSIDE_HOST), trusting(authority)
    async with running_node(gateway=tls, http=tls | {"admin_token": ADMIN_TOKEN}) as node:
        url = node.url.replace("ws://127.0.0.1", f"wss://{OUTSIDE_HOST}")
        outside = node.http.replace("127.0.0.1", OUTSIDE_HOST)
        admin, async_admin = Admin(outside, ADMIN_TOKEN, trust=trust), AsyncAdmin(outside, ADMIN_TOKEN, trust=trust)
        monkeypatch.setenv("https_proxy", proxy.url())
        async with connect(url, node.token("ann"), tls=trust) as client:
            await client.join("garden")
            assert len(await asyncio.to_thread(admin.rooms)) == len(await async_admin.rooms()) == 1
        monkeypatch.setenv("https_proxy", proxy.url("wrong-sesame"))
        with pytest.raises(ConnectionLost, match=f"through the proxy {proxy.address}") as lost:
            async with connect(url, node.token("ann"), tls=trust, reconnect=False) as client:
                await client.join("garden")
        with pytest.raises(AdminUnreachable, match=f"through the proxy {proxy.address}") as unreachable:
            await asyncio.to_thread(admin.rooms)
        with pytest.raises(AdminUnreachable) as async_unreachable:
            await async_admin.rooms()
    assert str(async_unreachable.value) == str(unreachable.value)
    assert "sesame" not in f"{lost.value} {unreachable.value}"


async def test_admin_clients_send_plain_http_through_the_proxy(
    proxy: Tinyproxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with application(None) as served:
        url = f"http://{OUTSIDE_HOST}:{served.port}"
        admin, async_admin = Admin(url, ADMIN_TOKEN), AsyncAdmin(url, ADMIN_TOKEN)
        monkeypatch.setenv("http_proxy", proxy.url())
        await asyncio.to_thread(admin.lock, "blocking", mode="knock")
        await async_admin.lock("async", mode="knock")
        for room in "blocking", "async":
            request, body = served.requests[f"/v1/rooms/{room}/lock"]
            assert (request.headers["Authorization"], json.loads(body)) == (f"Bearer {ADMIN_TOKEN}", {"mode": "knock"})
        monkeypatch.setenv("http_proxy", f"http://{proxy.address}")
        for call in asyncio.to_thread(admin.rooms), async_admin.rooms():
            with pytest.raises(AdminUnreachable, match=f"status 407, through the proxy {proxy.address}"):
                await call
