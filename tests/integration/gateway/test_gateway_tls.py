"""TLS handshakes count against the timeout and the limits of half-open sockets."""

import asyncio
import contextlib
import logging
import ssl
from pathlib import Path

import pytest
import trustme

from harness.services.tls import certificate, probe, trusting, trusting_anybody
from harness.simulation.clock import Clock
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.gateway import ClientGateway
from unit.gateway.raw_websocket import TEXT, RawWebSocket, Recorder, ask, frame, request, serving

pytestmark = pytest.mark.uvloop


@pytest.fixture(params=["rustls", "ssl"])
def tls(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Settings of a gateway with a certificate for 127.0.0.1, for both of its TLS libraries."""
    if request.param == "ssl":
        monkeypatch.setenv("SSLKEYLOGFILE", str(tmp_path / "keys.log"))
    return certificate(tmp_path, trustme.CA())


def client_hello() -> bytes:
    """The first flight of a TLS client, as the ssl module writes it."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = trusting_anybody().wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    with contextlib.suppress(ssl.SSLWantReadError):
        tls.do_handshake()
    return outgoing.read()


async def read_to_the_end(reader: asyncio.StreamReader) -> None:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        with contextlib.suppress(ConnectionResetError):
            await reader.read()


@pytest.mark.parametrize("said", ["nothing", "half a hello", "a hello and no more"])
async def test_unfinished_tls_handshake_counts_as_pending_and_is_closed_after_the_handshake_timeout(
    tls: dict[str, str], said: str
) -> None:
    clock, hello = Clock(), client_hello()
    words = {"nothing": b"", "half a hello": hello[: len(hello) // 2], "a hello and no more": hello}[said]
    async with serving(Recorder(), clock, handshake_seconds=5.0, **tls) as gateway:
        reader, writer = await asyncio.open_connection(*gateway.address)
        writer.write(words)
        await wait_until(lambda: gateway.counters.half_open == 1)
        if said == "a hello and no more":
            assert await reader.read(1), "the server has answered: only the client's part is missing"
        clock.now += 4.9
        gateway.table.tick()
        assert gateway.counters.half_open == 1
        clock.now += 0.5
        gateway.table.tick()
        await read_to_the_end(reader)
        await wait_until(lambda: gateway.counters.half_open == 0)
        assert gateway.counters.refused == {0: 1}
        writer.close()


async def test_tls_and_websocket_upgrade_share_one_handshake_timeout(tls: dict[str, str]) -> None:
    clock = Clock()
    async with serving(Recorder(), clock, handshake_seconds=5.0, **tls) as gateway:
        reader, writer = await asyncio.open_connection(*gateway.address)
        await wait_until(lambda: gateway.counters.half_open == 1)
        clock.now += 4.0
        gateway.table.tick()
        await writer.start_tls(trusting_anybody(), server_hostname="127.0.0.1")
        writer.write(request()[:20])
        await writer.drain()
        clock.now += 1.5
        gateway.table.tick()
        await read_to_the_end(reader)
        assert gateway.counters.refused == {0: 1}
        writer.close()


@pytest.mark.parametrize("cap", ["max_half_open", "max_half_open_per_address"])
async def test_unfinished_tls_handshakes_count_against_the_gateway_limits_on_pending_handshakes(
    tls: dict[str, str], cap: str
) -> None:
    async with serving(Recorder(), **{cap: 2}, **tls) as gateway:
        waiting = [await asyncio.open_connection(*gateway.address) for _ in range(2)]
        await wait_until(lambda: gateway.counters.half_open == 2)
        assert (await ask(gateway, client_hello())).status == 0
        waiting[0][1].close()
        await wait_until(lambda: gateway.counters.half_open == 1)
        async with RawWebSocket.open(gateway, ssl=trusting_anybody()) as client:
            client.send(frame(TEXT, b"hello"))
            assert await client.message() == b"hello"
        waiting[1][1].close()


async def test_failed_tls_handshake_leaves_no_pending_socket_or_timer_in_the_gateway(
    tls: dict[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    async with serving(Recorder(), **tls) as gateway:
        assert (await ask(gateway, request())).status == 0
        _, writer = await asyncio.open_connection(*gateway.address)
        writer.write(client_hello()[:40])
        await wait_until(lambda: gateway.counters.half_open == 1)
        writer.transport.abort()
        await wait_until(lambda: gateway.counters.half_open == 0)
        assert len(gateway.table.wheel) == 0
    (told,) = [each.message for each in caplog.records if each.levelno > logging.INFO]
    assert "a client uses ws://, but this port requires TLS" in told


async def test_gateway_counts_full_and_resumed_tls_handshakes(tls: dict[str, str]) -> None:
    trust = trusting_anybody()
    async with serving(Recorder(), **tls) as gateway:
        session, *_ = await asyncio.to_thread(probe, gateway.address, trust)
        await asyncio.to_thread(probe, gateway.address, trust, session)
    assert gateway.counters.tls_handshakes == {"full": 1, "resumed": 1}


async def test_a_closing_node_does_not_wait_for_tls_handshakes(tls: dict[str, str]) -> None:
    async with serving(Recorder(), close_seconds=TIMEOUT_SECONDS, **tls) as gateway:
        reader, writer = await asyncio.open_connection(*gateway.address)
        await wait_until(lambda: gateway.counters.half_open == 1)
        await gateway.close()
        await read_to_the_end(reader)
        assert gateway.counters.half_open == 0
        writer.close()


async def test_gateway_replaces_its_tls_certificate_under_load_without_failing_a_connection(tmp_path: Path) -> None:
    """Connections made before, during and after the exchange all get their echoes; each sees one of the two."""
    handler = Recorder()
    first, second = trustme.CA(), trustme.CA()
    settings = certificate(tmp_path, first)
    async with serving(handler, **settings) as gateway, RawWebSocket.open(gateway, ssl=trusting(first)) as old:
        talk = asyncio.create_task(echoes(old, b"hello"))
        newcomers = [asyncio.create_task(visit(gateway, (first, second))) for _ in range(10)]
        certificate(tmp_path, second)
        gateway.prepare(gateway.settings)()
        newcomers += [asyncio.create_task(visit(gateway, (second,))) for _ in range(10)]
        await asyncio.gather(talk, *newcomers)
        with pytest.raises(ssl.SSLCertVerificationError):
            await visit(gateway, (first,))
        await echoes(old, b"still here")


async def test_receive_only_tls_client_gets_messages_without_delay(tls: dict[str, str]) -> None:
    handler = Recorder()
    async with serving(handler, **tls) as gateway, RawWebSocket.open(gateway, ssl=trusting_anybody()) as client:
        await wait_until(lambda: bool(handler.connections))
        for number in range(5):
            handler.connections[0].send(b"%d" % number)
            assert await client.message() == b"%d" % number


async def visit(gateway: ClientGateway, authorities: tuple[trustme.CA, ...]) -> None:
    async with RawWebSocket.open(gateway, ssl=trusting(*authorities)) as client:
        await echoes(client, b"hello")


async def echoes(client: RawWebSocket, word: bytes) -> None:
    for _ in range(20):
        client.send(frame(TEXT, word))
        assert await client.message() == word
