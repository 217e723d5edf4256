"""Refused handshakes: warnings for the operator, and status checks for pages and load balancers."""

import pytest

from palaver.gateway.connection_table import DRAIN_NOTICE_SECONDS
from unit.gateway.raw_websocket import RawWebSocket, Recorder, ask, request, serving

pytestmark = pytest.mark.uvloop


@pytest.mark.parametrize(
    ("raw", "told"),
    [
        pytest.param(
            request(extra=[("Origin", "https://a.example")]),
            "'https://a.example' may not connect: add its origin to gateway.origins",
            id="origin",
        ),
        pytest.param(request(extra=[("Origin", "null")]), "serve it from a web server", id="local file"),
        pytest.param(request("/ws?token=sesame"), "the path '/ws', but gateway.path is /v1", id="path"),
        pytest.param(request(without=["Upgrade"]), "proxy_set_header Upgrade", id="Upgrade taken away"),
        pytest.param(request(replace={"Connection": "close"}), "proxy_set_header Upgrade", id="Connection"),
        pytest.param(request(version="HTTP/1.0"), "proxy_http_version 1.1", id="HTTP/1.0"),
        pytest.param(request(replace={"Sec-WebSocket-Version": "8"}), "update the client", id="version"),
        pytest.param(request(method="POST"), "use the side port for other requests", id="method"),
        pytest.param(request(extra=[("X-A", "a" * 20_000)]), "cookies", id="too large"),
        pytest.param(request(without=["Sec-WebSocket-Key"]), "Sec-WebSocket-Key", id="not a WebSocket handshake"),
        pytest.param(b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n" + request(), "PROXY protocol", id="PROXY 1"),
        pytest.param(b"\r\n\r\n\0\r\nQUIT\n\x21\x11", "PROXY protocol", id="PROXY 2"),
        pytest.param(bytes.fromhex("1603010200010001fc03"), "gateway.tls_certificate", id="TLS"),
    ],
)
async def test_refused_websocket_handshake_logs_one_warning_with_a_remedy(
    raw: bytes, told: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with serving(Recorder()) as gateway:
        for _ in range(3):
            await ask(gateway, raw)
    (warning,) = [each.message for each in caplog.records if each.levelname == "WARNING"]
    assert told in warning
    assert "sesame" not in warning


async def test_full_node_logs_a_hint_to_raise_max_connections(caplog: pytest.LogCaptureFixture) -> None:
    async with serving(Recorder(), max_connections=1) as gateway, RawWebSocket.open(gateway):
        await ask(gateway, request())
    assert "raise gateway.max_connections" in caplog.text


async def test_draining_gateway_warns_about_the_load_balancer_only_if_new_clients_arrive_after_a_grace_time(
    caplog: pytest.LogCaptureFixture,
) -> None:
    def from_(address: str) -> bytes:
        return request(extra=[("X-Forwarded-For", address)])

    now = 1_000.0
    async with serving(Recorder(), lambda: now, trusted_proxies=("127.0.0.1",)) as gateway:
        async with RawWebSocket.open(gateway, from_("203.0.113.1")):
            gateway.set_draining(True)
        assert (await ask(gateway, from_("203.0.113.2"))).status == 503
        now += DRAIN_NOTICE_SECONDS
        assert (await ask(gateway, from_("203.0.113.1"))).status == 503
        assert caplog.records == []
        assert (await ask(gateway, from_("203.0.113.2"))).status == 503
    (warning,) = [each.message for each in caplog.records]
    assert "configure the load balancer to check /readyz" in warning


async def test_gateway_root_path_reports_readiness_to_load_balancers(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with serving(Recorder()) as gateway:
        asked = b"%b / HTTP/1.1\r\nHost: node\r\n\r\n"
        yes = await ask(gateway, asked % b"GET")
        assert (yes.status, yes.body) == (200, b"ok\n")
        head = await ask(gateway, asked % b"HEAD")
        assert (head.status, head.headers["content-length"], head.body) == (200, "3", b"")
        gateway.set_draining(True)
        assert (await ask(gateway, asked % b"GET")).status == 503
        assert gateway.counters.refused.total() == 0
    assert caplog.records == []


async def test_gateway_warns_if_a_trusted_proxy_sends_no_forwarded_client_address(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """All of them would share one address, and its limits."""
    async with serving(Recorder(), trusted_proxies=("127.0.0.1",)) as gateway:
        async with RawWebSocket.open(gateway, request(extra=[("X-Forwarded-For", "203.0.113.9")])):
            assert caplog.records == []
        for _ in range(3):
            async with RawWebSocket.open(gateway, request(extra=[("X-Real-IP", "203.0.113.9")])):
                pass
    (warning,) = [each.message for each in caplog.records]
    assert warning.startswith("all clients of a proxy count as one address: the proxy is in gateway.trusted_proxies")


async def test_browser_preflight_request_gets_503_when_the_gateway_is_at_its_connection_limit() -> None:
    asked = question("/v1", ("Origin", "https://app.example"))
    async with serving(Recorder(), max_connections=1, origins=("*",)) as gateway:
        assert (await ask(gateway, asked)).status == 426
        async with RawWebSocket.open(gateway):
            assert (await ask(gateway, asked)).status == 503
            assert (await ask(gateway, question())).status == 426  # no page: whether somebody listens


def question(target: str = "/v1", *extra: tuple[str, str]) -> bytes:
    """What fetch() sends."""
    ours = ["Upgrade", "Connection", "Sec-WebSocket-Key", "Sec-WebSocket-Version"]
    return request(target, without=ours, extra=extra)


async def test_gateway_tells_a_browser_preflight_request_whether_its_origin_is_allowed(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with serving(Recorder(), origins=("https://app.example",)) as gateway:
        yes = await ask(gateway, question("/v1", ("Origin", "https://app.example")))
        assert (yes.status, yes.headers["access-control-allow-origin"]) == (426, "*")
        assert caplog.records == []
        no = await ask(gateway, question("/v1", ("Origin", "https://a.example")))
        assert (no.status, no.headers["access-control-allow-origin"]) == (403, "*")
        named = [
            (await ask(gateway, question(f"/v1?origin=https%3A%2F%2F{name}.example"))).status for name in ("app", "b")
        ]
        assert named == [426, 403]
        assert (await ask(gateway, question())).status == 426  # no browser
        # A handshake is judged by what the browser says, never by its URL.
        forged = request("/v1?origin=https%3A%2F%2Fapp.example", extra=[("Origin", "https://b.example")])
        assert (await ask(gateway, forged)).status == 403
