"""The gateway's native TLS carries any stream intact: split records, large messages, slow readers, pauses and closing."""

import asyncio
import contextlib
import random
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trustme

from harness.clients.entrances import frame
from harness.services.tls import certificate, trusting_anybody
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.gateway import ClientGateway
from palaver.gateway.inbox import MAX_INBOX_MESSAGES
from palaver.gateway.socket_transport import SocketTransport
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import data_frame
from unit.gateway.raw_websocket import BINARY, CLOSE, RawWebSocket, Recorder, ask, request, serving

pytestmark = pytest.mark.uvloop

VERSIONS = pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])


@pytest.fixture(params=[1, 2], ids=["rustls", "moved"])
def tls(request: pytest.FixtureRequest, tmp_path: Path) -> dict[str, Any]:
    return certificate(tmp_path, trustme.CA()) | {"workers": request.param}


class RecordClient:
    """OpenSSL client whose test decides how the ciphertext is cut, and when the socket is read.

    Any byte from the gateway that is not part of a valid record raises SSLError.
    """

    def __init__(self, tcp: socket.socket, version: ssl.TLSVersion, piece_bytes: int) -> None:
        context = trusting_anybody()
        context.maximum_version = version
        self.tcp = tcp
        self._piece_bytes = piece_bytes
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self._incoming, self._outgoing)

    def encrypt(self, *records: bytes) -> bytes:
        """Return the ciphertext of the records, after any that waits."""
        for record in records:
            self.tls.write(record)
        return self._outgoing.read()

    def close_notify(self) -> bytes:
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.unwrap()
        return self._outgoing.read()

    async def send_raw(self, ciphertext: bytes) -> None:
        for start in range(0, len(ciphertext), self._piece_bytes):
            await asyncio.get_running_loop().sock_sendall(self.tcp, ciphertext[start : start + self._piece_bytes])
            await asyncio.sleep(0)  # lets the gateway read this piece alone

    async def send(self, *records: bytes) -> None:
        await self.send_raw(self.encrypt(*records))

    async def complete[T](self, operation: Callable[[], T]) -> T:
        """Exchange data with the gateway until an operation of `tls` succeeds."""
        while True:
            try:
                return operation()
            except ssl.SSLWantReadError:
                await self.send()
                if data := await self.receive_raw():
                    self._incoming.write(data)
                else:
                    self._incoming.write_eof()

    async def receive_raw(self) -> bytes:
        return await asyncio.wait_for(asyncio.get_running_loop().sock_recv(self.tcp, 1 << 16), TIMEOUT_SECONDS)

    async def read(self, size: int) -> bytes:
        """Return `size` bytes of plaintext, or fewer after close_notify. Raise SSLEOFError if the socket ends without it."""
        data = bytearray()
        with contextlib.suppress(ssl.SSLZeroReturnError):
            while len(data) < size and (piece := await self.complete(partial(self.tls.read, size - len(data)))):
                data += piece
        return bytes(data)

    async def expect(self, *messages: bytes) -> None:
        expected = b"".join(data_frame(BINARY, message) for message in messages)
        assert await self.read(len(expected)) == expected


@contextlib.asynccontextmanager
async def connected(
    gateway: ClientGateway,
    version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3,
    piece_bytes: int = 1 << 24,
    hello_bytes: int = 1 << 14,
) -> AsyncIterator[RecordClient]:
    """Yield a client with an open WebSocket and a small receive buffer."""
    with socket.socket() as tcp:
        tcp.setblocking(False)
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(tcp, gateway.address)
        client = RecordClient(tcp, version, piece_bytes)
        with contextlib.suppress(ssl.SSLWantReadError):
            client.tls.do_handshake()
        await client.send_raw(in_small_records(client.encrypt(), hello_bytes))
        await client.complete(client.tls.do_handshake)
        await client.send(request("/v1?room=r"))
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            head += await client.read(1)
        assert head.startswith(b"HTTP/1.1 101")
        assert all(isinstance(each.tls, SocketTransport) for each in gateway.table.sockets)
        yield client


def random_messages(*sizes: int) -> list[bytes]:
    chance = random.Random(1)
    return [chance.randbytes(size) for size in sizes]


@VERSIONS
@pytest.mark.parametrize("piece_bytes", [1, 7, 1460, 1 << 24])
async def test_messages_arrive_however_tcp_splits_the_handshake_and_the_records(
    tls: dict[str, str], version: ssl.TLSVersion, piece_bytes: int
) -> None:
    messages = random_messages(0, 1, 300, *(() if piece_bytes < 100 else (16_376, 16_384, 40_000, 5)))
    async with serving(Recorder(), **tls) as gateway, connected(gateway, version, piece_bytes) as client:
        await client.send(*map(frame, messages))
        await client.expect(*messages)


def in_small_records(hello: bytes, size: int) -> bytes:
    """Return a client's first record, split into records of `size` bytes."""
    pieces = [hello[start : start + size] for start in range(5, len(hello), size)]
    return b"".join(hello[:3] + len(piece).to_bytes(2) + piece for piece in pieces)


@VERSIONS
@pytest.mark.parametrize("piece_bytes", [13, 1 << 24])
async def test_client_hello_may_span_many_records(
    tls: dict[str, str], version: ssl.TLSVersion, piece_bytes: int
) -> None:
    async with serving(Recorder(), **tls) as gateway, connected(gateway, version, piece_bytes, hello_bytes=3) as client:
        await client.send(frame(b"hello"))
        await client.expect(b"hello")


async def test_endless_client_hello_in_tiny_records_is_refused(
    tls: dict[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    hello = bytes.fromhex("1603010000" "0100ffff") + bytes(20_000)  # fmt: skip
    async with serving(Recorder(), handshake_seconds=3600.0, **tls) as gateway:
        assert (await ask(gateway, in_small_records(hello, 1))).status == 0
    assert "EXCESSIVE_MESSAGE_SIZE" in caplog.text


async def test_message_arrives_in_records_of_one_byte(tls: dict[str, str]) -> None:
    (message,) = random_messages(3000)
    async with serving(Recorder(), **tls) as gateway, connected(gateway) as client:
        await client.send(*(bytes([byte]) for byte in frame(message)))
        await client.expect(message)


@VERSIONS
async def test_message_of_two_mebibytes_passes_in_both_directions(tls: dict[str, str], version: ssl.TLSVersion) -> None:
    large, small = random_messages(2 << 20, 10)
    limits = {"max_message_bytes": 2 << 20, "outbox_close_bytes": 8 << 20}
    async with serving(Recorder(), **limits, **tls) as gateway, connected(gateway, version) as client:
        await client.send(frame(large), frame(small))
        await client.expect(large, small)


@pytest.mark.parametrize("clients", [1, 6], ids=["send", "io_uring"])
async def test_slow_readers_get_every_byte_once_and_in_order_after_short_writes(
    tls: dict[str, str], clients: int
) -> None:
    handler = Recorder()
    async with serving(handler, **tls) as gateway, contextlib.AsyncExitStack() as stack:
        readers = [await stack.enter_async_context(connected(gateway)) for _ in range(clients)]
        for connection in handler.connections:
            connection.binary = True
            connection.tls.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        chance = random.Random(2)
        for _ in range(3):
            sent: list[bytes] = []
            while not all(connection.waiting_bytes for connection in handler.connections):
                for _ in range(chance.randint(1, 3)):
                    sent.append(chance.randbytes(chance.choice([10, 3000, 20_000])))
                    assert all(connection.send(sent[-1]) for connection in handler.connections)
                gateway.table.flush()
            for reader in readers:
                await reader.expect(*sent)


async def test_client_that_never_reads_is_closed_as_a_slow_consumer_with_a_valid_stream(tls: dict[str, str]) -> None:
    handler, message = Recorder(), bytes(30_000)
    async with serving(handler, close_seconds=TIMEOUT_SECONDS, **tls) as gateway, connected(gateway) as client:
        (connection,) = handler.connections
        connection.binary = True
        while connection.send(message):
            gateway.table.flush()
        whole = data_frame(BINARY, message)
        while (start := await client.read(4)) == whole[:4]:
            assert await client.read(len(message)) == message
        assert (start[0], int.from_bytes(start[2:])) == (0x80 | CLOSE, CloseCode.SLOW_CONSUMER)


async def test_messages_before_close_notify_reach_a_receiver_that_has_paused_reading(tls: dict[str, str]) -> None:
    messages = random_messages(*[150] * (6 * MAX_INBOX_MESSAGES))
    async with serving(**tls) as gateway, connected(gateway) as client:
        connection = await gateway.accept()
        assert connection is not None
        connection.authenticated = True
        await client.send_raw(client.encrypt(b"".join(map(frame, messages))) + client.close_notify())
        await wait_until(lambda: len(connection.inbox) >= MAX_INBOX_MESSAGES)
        assert len(connection.inbox) < len(messages)
        assert [await connection.receive() for _ in range(len(messages) + 1)] == [*messages, None]


async def test_data_of_a_tls_client_wait_during_a_stall_and_keep_their_order(tls: dict[str, str]) -> None:
    handler, messages = Recorder(echo=False), random_messages(5000, 20_000, 10, 20_000)
    async with serving(handler, **tls) as gateway, connected(gateway) as client:
        gateway.table.may_read = lambda: False
        await client.send_raw(client.encrypt(*map(frame, messages)) + client.close_notify())
        await wait_until(lambda: bool(gateway.table.deferred_data))
        assert not handler.messages
        gateway.table.may_read = None
        gateway.table.read_deferred()
        await wait_until(lambda: bool(handler.ended))
        assert handler.messages == messages


@VERSIONS
async def test_gateway_answers_the_last_message_and_then_the_close_notify_of_a_client(
    tls: dict[str, str], version: ssl.TLSVersion
) -> None:
    handler = Recorder()
    async with serving(handler, **tls) as gateway, connected(gateway, version) as client:
        await client.send_raw(client.encrypt(frame(b"last")) + client.close_notify())
        assert await client.read(100) == data_frame(BINARY, b"last")
        await wait_until(lambda: handler.ended == [1006])


@VERSIONS
async def test_closing_handshake_ends_with_close_notify_although_the_client_still_sends(
    tls: dict[str, str], version: ssl.TLSVersion
) -> None:
    handler, close = Recorder(), (1000).to_bytes(2)
    async with serving(handler, **tls) as gateway, connected(gateway, version) as client:
        await client.send(frame(close, CLOSE), bytes(40_000))
        assert await client.read(100) == b"\x88\x02" + close
        await wait_until(lambda: gateway.counters.connections_open == 0)  # the client never closes its socket
        assert handler.ended == [1000]


@VERSIONS
async def test_corrupted_record_ends_only_its_own_connection_with_an_alert(
    tls: dict[str, str], version: ssl.TLSVersion, caplog: pytest.LogCaptureFixture
) -> None:
    handler = Recorder()
    async with (
        serving(handler, **tls) as gateway,
        connected(gateway, version) as client,
        RawWebSocket.open(gateway, ssl=trusting_anybody()) as other,
    ):
        record = bytearray(client.encrypt(frame(b"changed")))
        record[-1] ^= 1
        await client.send_raw(bytes(record))
        with pytest.raises(ssl.SSLError, match="BAD_RECORD_MAC"):
            await client.read(1)
        other.send(frame(b"intact"))
        assert await other.message() == b"intact"
        await wait_until(lambda: handler.ended == [1006])
        assert (handler.messages, gateway.counters.refused) == ([b"intact"], {})
    assert not [record for record in caplog.records if record.levelname != "DEBUG"]
