"""The native transport of client sockets, whose poller reports each event only once."""

import asyncio
import random
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from harness.suite.waiting import wait_until
from palaver.gateway.connection_table import READ_BYTES
from palaver.gateway.socket_transport import SocketTransport, new_transport
from unit.gateway.raw_websocket import serving


class PausingEcho(asyncio.BufferedProtocol):
    """Protocol that reads in pieces of random sizes, returns them, and pauses at random."""

    def __init__(self, transport: SocketTransport, rng: random.Random) -> None:
        self.transport, self.rng = transport, rng
        self.is_paused = False
        self.losses: list[Exception | None] = []

    def get_buffer(self, sizehint: int) -> bytearray:
        self.buffer = bytearray(self.rng.randint(1, 2 * READ_BYTES))
        return self.buffer

    def buffer_updated(self, nbytes: int) -> None:
        assert not self.is_paused, "data during a pause"
        self.transport.write(self.buffer[:nbytes])
        if self.rng.random() < 0.5:
            self.is_paused = True
            self.transport.pause_reading()
            self.resume_after(self.rng.randrange(4))

    def resume_after(self, turns: int) -> None:
        if turns:
            asyncio.get_running_loop().call_soon(self.resume_after, turns - 1)
        else:
            self.is_paused = False
            self.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self.losses.append(exc)


@asynccontextmanager
async def echo_socket(rng: random.Random) -> AsyncIterator[tuple[socket.socket, PausingEcho]]:
    async with serving() as gateway:
        client, server = socket.socketpair()
        with client:
            client.setblocking(False)
            server.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
            echo = PausingEcho(new_transport(gateway.table, server.detach(), "127.0.0.1", None), rng)
            echo.transport.start(echo)
            yield client, echo


@pytest.mark.parametrize("size", [0, 1, READ_BYTES, READ_BYTES + 1, 8 * READ_BYTES, 100 * READ_BYTES + 7])
async def test_all_data_before_the_end_of_a_stream_are_read_and_answered_despite_pauses(size: int) -> None:
    rng, loop, answer = random.Random(size), asyncio.get_running_loop(), bytearray()
    data = rng.randbytes(size)
    async with echo_socket(rng) as (client, echo):
        await loop.sock_sendall(client, data)
        client.shutdown(socket.SHUT_WR)
        while piece := await loop.sock_recv(client, 1 << 16):
            answer += piece
        assert (answer == data, echo.losses) == (True, [None])
        assert echo.transport.get_extra_info("socket").fileno() == -1


async def test_transport_with_unsent_data_ends_when_its_peer_disappears_during_a_pause() -> None:
    async with echo_socket(random.Random(0)) as (client, echo):
        echo.transport.pause_reading()
        echo.transport.write(bytes(1 << 20))
        client.close()
        await wait_until(lambda: echo.losses)
        assert isinstance(*echo.losses, ConnectionError)


async def test_exception_of_a_protocol_closes_its_socket_and_is_reported_to_the_event_loop() -> None:
    loop, errors = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: errors.append(type(context["exception"])))
    async with echo_socket(random.Random(0)) as (client, echo):
        echo.is_paused = True
        client.send(b"x")
        assert (await loop.sock_recv(client, 1), echo.losses, errors) == (b"", [None], [AssertionError])
