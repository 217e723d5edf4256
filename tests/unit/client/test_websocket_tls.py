"""TLS of the client's WebSocket: the trusted authorities, and handshakes that fail."""

import asyncio
import socket
import ssl
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
import trustme

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.node import running_node
from harness.services.tls import certificate, plain_authority
from palaver.client import ConnectionLost, connect
from palaver.server import Admin, AdminUnreachable, AsyncAdmin


def trust(authority: trustme.CA, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority.cert_pem.write_to_path(directory / "new.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str((directory / "new.pem").replace(directory / "authority.pem")))


async def test_clients_and_admins_load_the_authorities_once_and_again_when_the_file_changes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = plain_authority()
    tls = certificate(tmp_path, authority)
    async with running_node(gateway=tls, http={"admin_token": ADMIN_TOKEN, **tls}) as node, AsyncExitStack() as stack:
        url = node.url.replace("ws:", "wss:")
        trust(authority, tmp_path, monkeypatch)
        load = ssl.SSLContext.load_default_certs
        with patch.object(ssl.SSLContext, "load_default_certs", autospec=True, side_effect=load) as loads:
            for name in ("ada", "ben"):
                await (await stack.enter_async_context(connect(url, node.token(name)))).join("room")
                assert await asyncio.to_thread(Admin(node.http, ADMIN_TOKEN).rooms)
                assert await AsyncAdmin(node.http, ADMIN_TOKEN).rooms()
        assert loads.call_count == 1

        trust(trustme.CA(), tmp_path, monkeypatch)
        with pytest.raises(ConnectionLost, match="the certificate is not trusted"):
            await connect(url, node.token("eve"))


def hang_up(writer: asyncio.StreamWriter) -> None:
    writer.close()


def reset(writer: asyncio.StreamWriter) -> None:
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


def answer_in_plain_text(writer: asyncio.StreamWriter) -> None:
    writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
    writer.close()


@asynccontextmanager
async def breaking_handshakes(fail: Callable[[asyncio.StreamWriter], None]) -> AsyncIterator[str]:
    """Yield the address of a server that calls `fail` after each ClientHello. The server also acts as a proxy for itself."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.readexactly(1) == b"C":
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            await reader.readexactly(1)
        await reader.readexactly(int.from_bytes((await reader.readexactly(4))[2:]))
        fail(writer)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"


@pytest.mark.parametrize("has_proxy", [False, True], ids=["direct", "proxy"])
@pytest.mark.parametrize(
    ("fail", "cause"),
    [
        (hang_up, "it hung up during the TLS handshake"),
        (reset, "Connection reset by peer"),
        (answer_in_plain_text, "TLS has failed: WRONG_VERSION_NUMBER"),
    ],
)
async def test_broken_tls_handshake_is_reported_only_to_the_caller(
    fail: Callable[[asyncio.StreamWriter], None],
    cause: str,
    has_proxy: bool,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with breaking_handshakes(fail) as address:
        monkeypatch.setenv("https_proxy", f"http://{address}")
        monkeypatch.setenv("no_proxy", "")
        url = f"wss://{'node.test' if has_proxy else address}/v1"
        errors = await asyncio.gather(*(connect(url, "token") for _ in range(3)), return_exceptions=True)
    for error in errors:
        assert isinstance(error, ConnectionLost)
        assert str(error).startswith(f"cannot connect to {url}: {cause}")
    assert not caplog.records


async def test_async_admin_names_a_hang_up_during_the_tls_handshake() -> None:
    async with breaking_handshakes(hang_up) as address:
        with pytest.raises(AdminUnreachable, match="it hung up during the TLS handshake"):
            await AsyncAdmin(f"https://{address}", ADMIN_TOKEN).rooms()


async def test_exception_handler_of_the_program_gets_only_its_other_errors_during_a_broken_tls_handshake() -> None:
    loop, messages = asyncio.get_running_loop(), []

    def handle(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        messages.append(context["message"])

    def fail(writer: asyncio.StreamWriter) -> None:
        loop.call_exception_handler({"message": "another error", "exception": ConnectionResetError()})
        writer.close()

    loop.set_exception_handler(handle)
    async with breaking_handshakes(fail) as address:
        await asyncio.gather(*(connect(f"wss://{address}/v1", "token") for _ in range(2)), return_exceptions=True)
    assert (messages, loop.get_exception_handler()) == (["another error"] * 2, handle)
