"""WebSocket handshakes over real sockets: responses, timeouts and limits."""

import asyncio
import contextlib
from pathlib import Path

import pytest
import trustme

from harness.services.tls import certificate, trusting
from harness.simulation.clock import Clock
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.errors import SettingsError, StartError
from palaver.gateway import ClientGateway
from palaver.gateway.handshake import MAX_HEAD_BYTES
from palaver.settings.groups import GatewaySettings
from unit.gateway.raw_websocket import PING, TEXT, RawWebSocket, Recorder, ask, frame, request, serving

pytestmark = pytest.mark.uvloop


@pytest.mark.parametrize(
    ("raw", "status"),
    [
        pytest.param(request(without=["Sec-WebSocket-Key"]), 400, id="no key"),
        pytest.param(request(replace={"Sec-WebSocket-Version": "8"}), 426, id="version 8"),
        pytest.param(request(method="POST", extra=[("Content-Length", "4")]) + b"body", 405, id="POST"),
        pytest.param(request(version="HTTP/1.0"), 505, id="HTTP/1.0"),
        pytest.param(request(extra=[("Content-Length", "4")]) + b"body", 400, id="a body"),
        pytest.param(request(extra=[("X-A", "a")] * 3000), 431, id="3,000 headers"),
        pytest.param(request(extra=[("X-A", "a" * MAX_HEAD_BYTES)]), 431, id="a huge header"),
        pytest.param(request()[:-2] + b"X-A: " + b"a" * 10 * MAX_HEAD_BYTES, 431, id="endless header"),
        pytest.param(request("/elsewhere"), 404, id="unknown path"),
        pytest.param(request(extra=[("Origin", "https://evil.example")]), 403, id="another origin"),
    ],
)
async def test_invalid_websocket_handshake_gets_an_http_error_and_its_socket_is_closed(raw: bytes, status: int) -> None:
    handler = Recorder()
    async with serving(handler, origins=("https://app.example",)) as gateway:
        answer = await ask(gateway, raw)
        assert answer.status == status
        assert answer.headers["connection"] in ("close", "Upgrade")
        assert gateway.counters.refused == {status: 1}
        assert handler.connections == []
        async with RawWebSocket.open(gateway) as client:  # and it still serves
            client.send(frame(TEXT, b"hello"))
            assert await client.message() == b"hello"


async def test_gateway_closes_a_connection_at_once_if_it_sends_a_tls_hello_to_the_plaintext_port() -> None:
    clock = Clock()  # stands still: no deadline does it
    async with serving(Recorder(), clock) as gateway:
        assert (await ask(gateway, bytes.fromhex("160301020001000001fc0303") + bytes(500))).status == 0


async def test_gateway_closes_a_silent_socket_after_the_handshake_timeout() -> None:
    clock = Clock()
    async with serving(Recorder(), clock, handshake_seconds=5.0) as gateway:
        reader, writer = await asyncio.open_connection(*gateway.address)
        await wait_until(lambda: gateway.counters.half_open == 1)
        clock.now += 4.9
        gateway.table.tick()
        assert gateway.counters.half_open == 1
        clock.now += 0.5
        gateway.table.tick()
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
        await wait_until(lambda: gateway.counters.half_open == 0)
        writer.close()


async def test_slowly_sent_upgrade_request_does_not_extend_the_websocket_handshake_timeout() -> None:
    clock = Clock()
    async with serving(Recorder(), clock, handshake_seconds=5.0) as gateway:
        reader, writer = await asyncio.open_connection(*gateway.address)
        for byte in request()[:8]:
            writer.write(bytes((byte,)))
            await wait_until(lambda: gateway.counters.half_open == 1)
            clock.now += 0.7
            gateway.table.tick()
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
        writer.close()


async def test_gateway_accepts_a_websocket_upgrade_request_that_arrives_byte_by_byte() -> None:
    async with serving(Recorder()) as gateway:
        reader, writer = await asyncio.open_connection(*gateway.address)
        for byte in request():
            writer.write(bytes((byte,)))
            await asyncio.sleep(0)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
        writer.close()


async def test_gateway_parses_bytes_right_behind_the_upgrade_request_as_websocket_frames() -> None:
    then = frame(PING, b"p") + frame(TEXT, b"hello") + frame(TEXT, b"split")[:3]
    async with serving(Recorder()) as gateway, RawWebSocket.open(gateway, then=then) as client:
        client.send(frame(TEXT, b"split")[3:])
        assert [await client.next_frame() for _ in range(3)] == [(10, b"p"), (TEXT, b"hello"), (TEXT, b"split")]


async def test_websocket_handshake_selects_the_subprotocol_and_passes_the_bearer_token_to_the_handler() -> None:
    handler = Recorder()
    raw = request(extra=[("Sec-WebSocket-Protocol", "palaver.v1, bearer.aaa.bbb.ccc")])
    async with serving(handler) as gateway, RawWebSocket.open(gateway, raw) as client:
        assert client.answer.headers["sec-websocket-protocol"] == "palaver.v1"
        await wait_until(lambda: bool(handler.connections))
        assert handler.connections[0].bearer == "aaa.bbb.ccc"
        assert handler.connections[0].address == "127.0.0.1"


async def test_gateway_never_logs_the_token_of_a_websocket_handshake(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(0)
    async with serving(Recorder(), token_in_query=True) as gateway:
        protocols = ("Sec-WebSocket-Protocol", "palaver.v1, bearer.sesame")
        async with RawWebSocket.open(gateway, request("/v1?token=sesame")):
            pass
        async with RawWebSocket.open(gateway, request(extra=[protocols])):
            pass
        await ask(gateway, request("/v2?token=sesame", extra=[protocols]))
    assert "sesame" not in caplog.text


async def test_forwarded_addresses_are_accepted_only_from_trusted_proxies() -> None:
    raw = request(extra=[("X-Forwarded-For", "203.0.113.9")])
    for proxies, address in (((), "127.0.0.1"), (("127.0.0.0/8",), "203.0.113.9")):
        handler = Recorder()
        async with serving(handler, trusted_proxies=proxies) as gateway, RawWebSocket.open(gateway, raw):
            await wait_until(lambda handler=handler: bool(handler.connections))  # type: ignore[misc]
            assert handler.connections[0].address == address


# --- caps ---


async def test_gateway_closes_new_sockets_at_once_at_its_limit_of_pending_handshakes() -> None:
    async with serving(Recorder(), max_half_open=2) as gateway:
        waiting = [await asyncio.open_connection(*gateway.address) for _ in range(2)]
        await wait_until(lambda: gateway.counters.half_open == 2)
        assert (await ask(gateway, request())).status == 0
        waiting[0][1].close()
        await wait_until(lambda: gateway.counters.half_open == 1)
        async with RawWebSocket.open(gateway):
            pass
        waiting[1][1].close()


async def test_gateway_limits_the_pending_handshakes_of_one_ip_address() -> None:
    async with serving(Recorder(), max_half_open_per_address=1) as gateway:
        _, writer = await asyncio.open_connection(*gateway.address)
        await wait_until(lambda: gateway.counters.half_open == 1)
        assert (await ask(gateway, request())).status == 0
        writer.close()


async def test_gateway_at_its_connection_limit_answers_503_with_retry_after() -> None:
    async with serving(Recorder(), max_connections=1) as gateway, RawWebSocket.open(gateway):
        answer = await ask(gateway, request())
        assert (answer.status, "retry-after" in answer.headers) == (503, True)


async def test_gateway_answers_429_to_an_ip_address_at_its_connection_limit() -> None:
    async with serving(Recorder(), max_connections_per_address=1) as gateway:
        async with RawWebSocket.open(gateway):
            assert (await ask(gateway, request())).status == 429
        await wait_until(lambda: gateway.counters.connections_open == 0)
        async with RawWebSocket.open(gateway):
            pass


# --- start ---


async def test_gateway_reports_a_port_in_use_and_names_the_setting() -> None:
    async with serving(Recorder()) as gateway:
        host, port = gateway.address
        second = ClientGateway(GatewaySettings(host=host, port=port), Recorder())
        with pytest.raises(StartError, match=rf"{host}:{port}: the port is taken; .*gateway\.port"):
            await second.start()


async def test_gateway_reports_a_non_local_bind_address_and_names_the_setting() -> None:
    with pytest.raises(StartError, match=r"cannot listen on 192\.0\.2\.1:0: .*gateway\.host"):
        await ClientGateway(GatewaySettings(host="192.0.2.1", port=0), Recorder()).start()


async def test_gateway_uses_tls_if_a_certificate_is_set(tmp_path: Path) -> None:
    authority = trustme.CA()
    async with serving(Recorder(), **certificate(tmp_path, authority)) as gateway:
        first = frame(TEXT, b"first")
        async with RawWebSocket.open(gateway, then=first, ssl=trusting(authority)) as client:
            large = b"x" * 200_000
            client.send(frame(TEXT, large))
            assert await client.message() == b"first"
            assert await client.message() == large
            client.send(frame(8, b"\x03\xe8"))
            assert await client.close_code() == 1000
            await client.ended()
        assert (await ask(gateway, request())).status == 0  # plain HTTP on the TLS port


def test_gateway_raises_a_settings_error_for_a_missing_tls_certificate_file(tmp_path: Path) -> None:
    settings = GatewaySettings(tls_certificate=str(tmp_path / "none.pem"))
    with pytest.raises(SettingsError, match=r"gateway\.tls_certificate"):
        ClientGateway(settings, Recorder())
