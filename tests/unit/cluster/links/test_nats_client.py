"""Cancellation and reset of a connection to NATS."""

import asyncio
import socket
import struct
from contextlib import suppress

from nats import errors
from nats.aio.client import Client

from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.cluster.links.nats.client import ConnectionEnd, stay_connected
from palaver.settings import EventSettings
from unit.gateway.raw_websocket import on_uvloop

TURNS = 40
"""So many turns of the loop a try at a port takes at which nobody listens, and then some."""


async def carry(client: object, over: ConnectionEnd) -> None:
    raise AssertionError("nobody is there")


@on_uvloop
async def test_nats_connection_attempt_can_be_cancelled_at_any_point() -> None:
    access = EventSettings(nats=f"nats://{UNUSED_ADDRESS}")
    for turns in range(TURNS):
        trying = asyncio.create_task(stay_connected(access, "test", carry, lambda server, why: None))
        for _ in range(turns):
            await asyncio.sleep(0)
        trying.cancel()
        done, _ = await asyncio.wait({trying}, timeout=TIMEOUT_SECONDS)
        assert done, f"it goes on after {turns} turns"


@on_uvloop
async def test_nats_connection_reset_during_a_write_is_detected() -> None:
    """The client library has closed itself then, and tells nobody."""
    others: list[asyncio.StreamWriter] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b'INFO {"server_id":"a","version":"2.9.0","max_payload":1048576,"headers":true}\r\n')
        if await reader.readline() == b"beside\r\n":
            others.append(writer)
            return
        await reader.readuntil(b"PING\r\n")
        writer.write(b"PONG\r\n")
        await reader.readuntil(b"PUB")
        for each in (others.pop(), writer):
            end: socket.socket = each.get_extra_info("socket")
            end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            each.transport.abort()

    async def talk(client: Client, over: ConnectionEnd) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"beside\r\n")
        await reader.readline()
        await client.publish("news", b"first")
        with suppress(OSError):
            await reader.read()
        with suppress(errors.Error):
            await client.publish("news", b"last")
        await over

    told: asyncio.Queue[str] = asyncio.Queue()
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        access = EventSettings(nats=f"nats://127.0.0.1:{port}")
        trying = asyncio.create_task(stay_connected(access, "test", talk, lambda server, why: told.put_nowait(why)))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            for _ in range(5):
                await told.get()
        trying.cancel()
        await asyncio.wait({trying})
