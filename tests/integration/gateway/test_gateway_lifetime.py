"""Lifetime of gateway connections: slow readers, idle and authentication timeouts, and shutdown."""

import asyncio
import gc
import resource
import socket
import weakref
from contextlib import AsyncExitStack
from typing import Any

import pytest

from harness.simulation.clock import Clock
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.gateway import ClientGateway
from unit.gateway.raw_websocket import PING, PONG, TEXT, RawWebSocket, Recorder, close_frame, frame, request, serving

pytestmark = pytest.mark.uvloop

KIB = 1024


async def turns(count: int = 5) -> None:
    """Lets the loop turn a few times, so that what is ready happens."""
    for _ in range(count):
        await asyncio.sleep(0)


async def pass_time(gateway: ClientGateway, clock: Clock, seconds: float) -> None:
    """Moves the clock in steps of a tick, as the timer would have seen it, with a few loop turns between."""
    tick = gateway.table.wheel.tick
    for _ in range(round(seconds / tick)):
        clock.now += tick
        gateway.table.tick()
        await turns(3)


# --- a reader that does not read ---


class NeverReads:
    """A client socket with a small window that is never read from."""

    def __init__(self, gateway: ClientGateway) -> None:
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        self.socket.setblocking(False)
        self.address = gateway.address

    async def __aenter__(self) -> socket.socket:
        loop = asyncio.get_running_loop()
        await loop.sock_connect(self.socket, self.address)
        await loop.sock_sendall(self.socket, request() + frame(TEXT, b"hello"))
        return self.socket

    async def __aexit__(self, *_: object) -> None:
        self.socket.close()


async def fill(connection: Any, droppable: bool, count: int, size: int = 8 * KIB) -> int:
    """Sends to a connection, some each turn; returns the most that was ever queued."""
    message, most = b"x" * size, 0
    for _ in range(count):
        connection.send(message, droppable)
        most = max(most, connection.queued_bytes)
        await asyncio.sleep(0)
    return most


async def test_gateway_sheds_droppable_messages_and_keeps_memory_bounded_for_a_client_that_never_reads() -> None:
    handler = Recorder(echo=False)
    async with serving(handler) as gateway, NeverReads(gateway):
        await wait_until(lambda: bool(handler.messages))
        before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        most = await fill(handler.connections[0], droppable=True, count=5_000)  # 40 MiB
        after = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        assert gateway.counters.messages_shed > 4_000
        assert most < 256 * KIB + 16 * KIB
        assert after - before < 4 * KIB, "KiB of memory for 40 MiB that were sent"
        assert handler.ended == []


async def test_gateway_closes_a_client_that_never_reads_with_code_4002() -> None:
    handler, clock = Recorder(echo=False), Clock()
    async with serving(handler, clock) as gateway, NeverReads(gateway):
        await wait_until(lambda: bool(handler.messages))
        connection = handler.connections[0]
        most = await fill(connection, droppable=False, count=1_000)
        assert most < 1024 * KIB + 16 * KIB
        await wait_until(lambda: bool(handler.ended))
        assert handler.ended == [4002]
        assert connection.queued_bytes < 300 * KIB, "the queue is dropped at once"
        await pass_time(gateway, clock, 1.0)
        await wait_until(lambda: gateway.counters.connections_open == 0)
        assert connection.queued_bytes == 0


async def test_gateway_resumes_reading_from_a_slow_client_when_it_catches_up() -> None:
    handler = Recorder(echo=False)
    async with serving(handler) as gateway, NeverReads(gateway) as client:
        await wait_until(lambda: bool(handler.messages))
        connection = handler.connections[0]
        while not gateway.counters.slow_readers:
            await fill(connection, droppable=True, count=10)
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(client, frame(TEXT, b"is anybody there?"))
        await turns(20)
        assert handler.messages == [b"hello"], "nothing is read from it meanwhile"
        assert connection.is_slow
        while len(handler.messages) < 2:
            await loop.sock_recv(client, 64 * KIB)
        assert not connection.is_slow
        assert gateway.counters.slow_readers == 1


async def test_slow_websocket_client_gets_only_complete_frames_and_then_the_close_frame() -> None:
    handler = Recorder(echo=False)
    async with serving(handler, close_seconds=TIMEOUT_SECONDS) as gateway, RawWebSocket.open(gateway) as client:
        client.writer.transport.pause_reading()  # type: ignore[attr-defined]
        await wait_until(lambda: bool(handler.connections))
        await fill(handler.connections[0], droppable=False, count=4_000)
        client.writer.transport.resume_reading()  # type: ignore[attr-defined]
        assert await client.close_code() == 4002


async def test_large_outgoing_burst_does_not_make_the_gateway_close_a_client_as_too_slow() -> None:
    handler = Recorder(echo=False)
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        for _ in range(3):
            handler.connections[0].send(b"x" * 200 * KIB)
        assert [len(await client.message()) for _ in range(3)] == [200 * KIB] * 3
        assert handler.ended == []


async def test_gateway_batches_the_messages_of_one_event_loop_iteration_into_one_write() -> None:
    handler = Recorder(echo=False)
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        connection, before = handler.connections[0], gateway.counters.bytes_out
        for number in range(100):
            connection.send(b"%d" % number)
        assert gateway.counters.bytes_out == before
        await turns(1)
        assert gateway.counters.bytes_out - before == sum(2 + len(b"%d" % number) for number in range(100))
        assert [await client.message() for _ in range(100)] == [b"%d" % number for number in range(100)]


# --- time ---


async def test_gateway_closes_a_connection_with_4501_if_no_token_arrives_in_time() -> None:
    handler, clock = Recorder(trusting=False), Clock()
    async with serving(handler, clock, handshake_seconds=5.0) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        await pass_time(gateway, clock, 4.5)
        await turns()
        assert handler.ended == []
        await pass_time(gateway, clock, 1.0)
        assert await client.close_code() == 4501
        assert client.reason == "no token within 5 s"
        assert handler.ended == [4501]


async def test_authentication_timeout_is_suspended_while_the_gateway_pauses_reading_from_the_client() -> None:
    handler, clock = Recorder(trusting=False), Clock()
    async with serving(handler, clock, handshake_seconds=5.0) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        (connection,) = gateway.table.sockets
        connection.pause_reading()
        await pass_time(gateway, clock, 7.0)
        await turns()
        assert handler.ended == []
        connection.resume_reading()
        await pass_time(gateway, clock, 5.0)
        assert await client.close_code() == 4501


async def test_authenticated_connection_has_no_authentication_timeout() -> None:
    handler, clock = Recorder(), Clock()
    async with serving(handler, clock) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        await pass_time(gateway, clock, 20.0)
        client.send(frame(TEXT, b"hello"))
        assert await client.next_frame() == (PING, b"")


async def test_gateway_keeps_an_idle_client_connected_while_it_answers_pings() -> None:
    handler, clock = Recorder(), Clock()
    async with serving(handler, clock, ping_ms=10_000) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        for answered in range(1, 6):
            while gateway.counters.pings_out < answered:
                await pass_time(gateway, clock, 0.5)
            assert await client.next_frame() == (PING, b"")
            client.send(frame(PONG))
            await wait_until(lambda answered=answered: gateway.counters.pongs_in == answered)  # type: ignore[misc]
        assert clock.now > 1000 + 5 * 10
        assert gateway.counters.pongs_unsolicited == 0
        assert handler.ended == []


async def test_gateway_closes_a_client_with_4003_after_two_and_a_half_ping_intervals_of_silence() -> None:
    handler, clock = Recorder(), Clock()
    async with serving(handler, clock, ping_ms=10_000) as gateway, RawWebSocket.open(gateway) as client:
        await wait_until(lambda: bool(handler.connections))
        await pass_time(gateway, clock, 25.0)
        await turns()
        assert handler.ended == []
        await pass_time(gateway, clock, 10.5)
        assert await client.close_code() == 4003
        assert handler.ended == [4003]


async def test_partially_received_websocket_frame_resets_the_idle_timeout() -> None:
    handler, clock = Recorder(), Clock()
    async with serving(handler, clock, ping_ms=10_000) as gateway, RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"go"))
        await client.message()
        reader = handler.connections[0]._transport.get_protocol()
        for byte in frame(TEXT, b"x" * 100):
            reader.take_activity()
            client.send(bytes((byte,)))
            await wait_until(lambda: reader._has_activity)
            await pass_time(gateway, clock, 2.0)
        await wait_until(lambda: len(handler.messages) == 2)
        assert handler.ended == []


# --- the end ---


async def test_gateway_shutdown_sends_a_close_frame_to_every_client_and_waits_for_the_replies() -> None:
    handler = Recorder()
    async with serving(handler, close_seconds=TIMEOUT_SECONDS) as gateway:
        async with RawWebSocket.open(gateway) as one, RawWebSocket.open(gateway) as two:
            await wait_until(lambda: len(handler.connections) == 2)
            closing = asyncio.ensure_future(gateway.close(reason="see node-b"))
            for client in (one, two):
                assert await client.close_code() == 4001
                assert client.reason == "see node-b"
            assert not closing.done()
            for client in (one, two):
                client.send(close_frame(4001))
            await closing
        assert handler.ended == [4001, 4001]
        assert gateway.counters.connections_open == 0
        assert len(gateway.table.wheel) == 0


async def test_gateway_shutdown_stops_waiting_for_clients_after_a_timeout() -> None:
    handler = Recorder()
    async with serving(handler, close_seconds=0.1) as gateway, RawWebSocket.open(gateway):
        await wait_until(lambda: bool(handler.connections))
        await gateway.close()
        assert gateway.counters.connections_open == 0


async def test_gateway_shutdown_can_spread_the_closing_of_connections_over_time() -> None:
    handler = Recorder()
    async with serving(handler) as gateway, AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(RawWebSocket.open(gateway)) for _ in range(4)]
        await wait_until(lambda: len(handler.connections) == 4)
        closing = asyncio.ensure_future(gateway.close(spread_seconds=0.2))
        await turns()
        assert len(handler.ended) < 4
        assert [await client.close_code() for client in clients] == [4001] * 4
        for client in clients:
            client.send(close_frame(4001))
        await closing


async def test_second_gateway_shutdown_closes_all_clients_without_waiting_for_a_gradual_first_one() -> None:
    handler = Recorder()
    async with serving(handler) as gateway, RawWebSocket.open(gateway) as one, RawWebSocket.open(gateway) as two:
        await wait_until(lambda: len(handler.connections) == 2)
        first = asyncio.ensure_future(gateway.close(spread_seconds=3600.0))
        await turns()
        assert len(handler.ended) == 1
        for client in (one, two):
            client.send(close_frame(4001))
        await gateway.close()
        first.cancel()
        assert sorted([await one.close_code(), await two.close_code()]) == [4001, 4001]


async def test_gateway_run_method_serves_clients_until_the_gateway_is_closed() -> None:
    handler = Recorder()
    async with serving() as other:
        host, _ = other.address
    gateway = ClientGateway(other.settings, handler, close_seconds=0.2)
    running = asyncio.ensure_future(gateway.run(host, 0))
    await wait_until(lambda: gateway.is_serving)
    async with RawWebSocket.open(gateway) as client:
        client.send(frame(TEXT, b"hello"))
        assert await client.message() == b"hello"
        client.send(close_frame(1000))
        await client.close_code()
    await gateway.close()
    await running


async def test_closed_gateway_connection_leaves_no_timer_and_is_garbage_collected() -> None:
    handler = Recorder()
    async with serving(handler) as gateway:
        for ending in (close_frame(1000), frame(3), b""):
            async with RawWebSocket.open(gateway) as client:
                client.send(frame(TEXT, b"hello"), ending)
                await client.message()
            await wait_until(lambda: gateway.counters.connections_open == 0)
        assert len(gateway.table.wheel) == 0
        remains = [weakref.ref(connection) for connection in handler.connections]
        handler.connections.clear()
        await wait_until(lambda: not gc.collect() and not any(reference() for reference in remains))


async def test_gateway_counts_its_connections_and_gives_each_a_unique_id() -> None:
    handler = Recorder()
    async with serving(handler) as gateway:
        async with AsyncExitStack() as stack:
            for _ in range(50):
                await stack.enter_async_context(RawWebSocket.open(gateway))
            await wait_until(lambda: len(handler.connections) == 50)
            assert len({connection.id for connection in handler.connections}) == 50
            assert gateway.counters.connections_open == gateway.counters.connections_total == 50
        await wait_until(lambda: len(handler.ended) == 50)
        assert gateway.counters.connections_open == 0
