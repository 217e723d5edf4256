"""Keepalive notifications to quiet sockets, which save clients their extra heartbeats."""

import asyncio
import gc
import weakref

import msgspec
import pytest

from harness.simulation.clock import Clock
from harness.suite.waiting import wait_until
from palaver.client.session import PROBE_AFTER_SECONDS
from palaver.gateway import ClientGateway
from palaver.gateway.connection_table import MAX_TICK_SECONDS
from unit.gateway.raw_websocket import BINARY, TEXT, RawWebSocket, Recorder, frame, request, serving

pytestmark = pytest.mark.uvloop

OFFER = request(extra=[("Sec-WebSocket-Protocol", "palaver.v1, palaver.reset")])
KEEPALIVE = {"jsonrpc": "2.0", "method": "socketKeepalive", "params": {}}


async def pass_time(gateway: ClientGateway, clock: Clock, seconds: float) -> None:
    for _ in range(round(seconds / MAX_TICK_SECONDS)):
        clock.now += MAX_TICK_SECONDS
        gateway.table.tick()
        await asyncio.sleep(0)


async def messages_before_echo(client: RawWebSocket, opcode: int = TEXT) -> list[bytes]:
    client.writer.write(frame(opcode, b"echo"))
    messages = []
    while (message := await client.message()) != b"echo":
        messages.append(message)
    return messages


@pytest.mark.parametrize("opcode", [TEXT, BINARY], ids=["JSON", "MessagePack"])
async def test_only_a_quiet_client_gets_a_keepalive_before_it_would_send_a_heartbeat(opcode: int) -> None:
    clock, keepalive = Clock(), (msgspec.json if opcode == TEXT else msgspec.msgpack).encode(KEEPALIVE)
    async with serving(Recorder(), clock) as gateway, RawWebSocket.open(gateway, OFFER) as client:
        gateway.table.sends_keepalives = lambda: True
        for _ in range(5):
            assert await messages_before_echo(client, opcode) == []
            await pass_time(gateway, clock, 2.0)
        assert await messages_before_echo(client, opcode) == []
        for count in (1, 3):
            await pass_time(gateway, clock, count * (PROBE_AFTER_SECONDS - MAX_TICK_SECONDS))
            assert await messages_before_echo(client, opcode) == [keepalive] * count


@pytest.mark.parametrize("is_node", [True, False], ids=["plain subprotocol", "gateway of a program"])
async def test_client_that_may_not_expect_keepalives_gets_none(is_node: bool) -> None:
    clock, offer = Clock(), request() if is_node else OFFER
    async with serving(Recorder(), clock) as gateway, RawWebSocket.open(gateway, offer) as client:
        if is_node:
            gateway.table.sends_keepalives = lambda: True
        await messages_before_echo(client)
        await pass_time(gateway, clock, 9.0)
        assert await messages_before_echo(client) == []


async def test_schedule_of_keepalives_releases_a_closed_connection() -> None:
    handler, clock = Recorder(), Clock()
    async with serving(handler, clock) as gateway:
        async with RawWebSocket.open(gateway, OFFER) as client:
            await messages_before_echo(client)
            await pass_time(gateway, clock, 6.0)
        await wait_until(lambda: not gateway.table.sockets)
        connection = weakref.ref(handler.connections.pop())
        await pass_time(gateway, clock, PROBE_AFTER_SECONDS)
        gc.collect()
        assert connection() is None
