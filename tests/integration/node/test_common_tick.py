"""Routine requests wait for the common tick of a node with many clients, nothing else waits, and an idle node ticks slowly."""

import asyncio
import json
import time
from contextlib import AsyncExitStack, asynccontextmanager

import aiohttp
import pytest
import trustme
from livekit.protocol.rtc import Ping

from harness.clients.raw_client import joined_client
from harness.livekit import raw_client as livekit
from harness.processes.node import running_node
from harness.services.tls import certificate, trusting_anybody
from harness.simulation.clock import Clock
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.base.ticks import TICK_SECONDS
from palaver.client import connect
from palaver.gateway import WebSocketConnection, connection_table
from palaver.gateway.connection_table import MIN_DEFERRING_CONNECTIONS
from palaver.node import tick_pacer
from unit.gateway.raw_websocket import TEXT, RawWebSocket, Recorder, frame, serving

pytestmark = pytest.mark.uvloop

PAGE = "https://game.example"
WAIT_MS = 150


class ManualTicks:
    """Gateway of a node whose tick only the test causes."""

    def __init__(self, table):
        self.table = table
        table.stop()
        for socket in [*table.sockets]:
            if isinstance(socket, WebSocketConnection):  # routine requests wait from the first keepalive check on
                socket.handle_deadline(table.clock() + table.keepalive_seconds)
        table.tick()

    @staticmethod
    async def waits(connection):
        await wait_until(lambda: connection._transport.has_routine)

    async def tick_after(self, connection, milliseconds=0):
        await self.waits(connection)
        due = time.monotonic() + milliseconds / 1000
        await wait_until(lambda: time.monotonic() >= due)
        self.table.tick()


@asynccontextmanager
async def crowded_node(**settings):
    """Yield a node with enough clients that it defers routine requests, and a function that opens further door sockets."""
    async with running_node(anonymous={"origins": (PAGE,)}, **settings) as node, AsyncExitStack() as stack:
        http = await stack.enter_async_context(aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)))
        stack.callback(lambda: (node.node.gateway.table.stop(), node.node.gateway.table.start()))

        async def open_socket(path):
            return await http.ws_connect(node.url.removesuffix("/v1") + path, origin=PAGE)

        node.crowd = [
            await stack.enter_async_context(joined_client(node, f"person {number}", f"room {number}"))
            for number in range(MIN_DEFERRING_CONNECTIONS)
        ]
        yield node, open_socket


def newest(table):
    return max(table.sockets, key=lambda socket: socket.id)


async def send(client, id, method, **params):
    await client.socket.send_json({"jsonrpc": "2.0", "id": id, "method": method, "params": params})


async def next_reply(client):
    while "method" in (message := await client.socket.receive_json(timeout=TIMEOUT_SECONDS)):
        client.events.append(message)
    return message


async def test_only_routine_requests_wait_for_the_tick_and_any_other_takes_them_along():
    async with crowded_node() as (node, _), joined_client(node, "bob") as bob, joined_client(node, "ada") as ada:
        table = node.node.gateway.table
        ticks, connection = ManualTicks(table), newest(table)
        assert (await ada.call("heartbeat", t=5))["t"] == 5
        assert "score" in await ada.call("networkQuality", peer=bob.peer)

        await send(ada, 2, "heartbeat", t=1000, mayWait=True)
        began = time.monotonic()
        await ticks.tick_after(connection, WAIT_MS)
        assert WAIT_MS - 1 <= (await next_reply(ada))["result"]["t"] - 1000 <= (time.monotonic() - began) * 1000 + 2

        await send(ada, 3, "audioLevel", level=0.5, holdMs=7000)
        await send(ada, 4, "networkQuality", rttMs=20, lossUp=0.01)
        await ticks.waits(connection)
        await bob.call("roomInfo")
        assert "activeSpeakers" not in [event["method"] for event in bob.events]
        await send(ada, 5, "sendMessage", topic="chat", data="hello")
        assert [(reply["id"], "result" in reply) for reply in [await next_reply(ada) for _ in range(3)]] == [
            (id, True) for id in (3, 4, 5)
        ]
        await bob.call("roomInfo")
        seen = [event["method"] for event in bob.events]
        assert seen.index("activeSpeakers") < seen.index("message")

        table.tick(due_at=time.monotonic() - TICK_SECONDS)
        assert (await ada.call("heartbeat", t=5, mayWait=True))["t"] == 5, "nothing waits after a late tick"


async def test_slices_of_one_tick_answer_everybody_with_one_write_unless_other_work_needs_one(monkeypatch):
    monkeypatch.setattr(connection_table, "ROUTINE_SLICE_SECONDS", 0)
    async with crowded_node() as (node, _):
        table, writes = node.node.gateway.table, []
        ticks, table.may_write = ManualTicks(table), lambda: writes.append(table.outboxes.messages_out) is None
        for has_other_work in False, True:
            for client in node.crowd:
                await send(client, 2, "heartbeat", t=5, mayWait=True)
            for connection in table.sockets:
                await ticks.waits(connection)
            writes.clear()
            table.tick()
            count = table.outboxes.messages_out
            if has_other_work:
                newest(table).send({"method": "urgent"})
            assert [(await next_reply(client))["id"] for client in node.crowd] == [2] * len(node.crowd)
            assert writes[0] == (count + 1 if has_other_work else count + len(node.crowd) - 1)


async def test_node_with_few_clients_answers_routine_requests_at_once():
    async with running_node() as node, joined_client(node, "ada") as ada:
        ManualTicks(node.node.gateway.table)
        assert (await ada.call("heartbeat", t=5, mayWait=True))["t"] == 5
        node.node.gateway.table.start()


async def test_round_trip_time_of_the_python_client_lacks_the_wait():
    async with crowded_node() as (node, _), connect(node.url, node.token("ada")) as ada:
        await ada.join("room")
        table = node.node.gateway.table
        ticks, began = ManualTicks(table), time.monotonic()
        await asyncio.gather(ada._session._heartbeat(TIMEOUT_SECONDS), ticks.tick_after(newest(table), WAIT_MS))
        assert 0 < ada.rtt_seconds <= time.monotonic() - began - (WAIT_MS - 2) / 1000


async def test_pings_of_the_doors_wait_for_the_tick_but_the_probe_for_a_claimed_id_does_not():
    async with crowded_node(doors={"livekit": True}) as (node, open_socket):
        table = node.node.gateway.table
        y_webrtc, y_connection = await open_socket("/y-webrtc"), newest(table)
        holder, peerjs_connection = await open_socket("/peerjs?key=peerjs&id=ada&token=a"), newest(table)
        assert await holder.receive_json() == {"type": "OPEN"}
        async with livekit.joined(node, node.token("ann", "call")) as ann:
            await livekit.receive(ann, "join")
            ticks, (door_table,) = ManualTicks(table), table.followers

            await y_webrtc.send_str('{"type":"ping"}')
            await ticks.tick_after(y_connection)
            assert await y_webrtc.receive_json(timeout=TIMEOUT_SECONDS) == {"type": "pong"}

            await holder.send_str('{"type":"HEARTBEAT"}')
            await ticks.tick_after(peerjs_connection)
            answering = asyncio.ensure_future(holder.receive())
            rival = await open_socket("/peerjs?key=peerjs&id=ada&token=b")
            assert (await rival.receive_json(timeout=TIMEOUT_SECONDS))["type"] == "ID-TAKEN"
            answering.cancel()

            now_ms = int(time.time() * 1000)
            await livekit.send(ann, ping=now_ms)
            await livekit.send(ann, ping_req=Ping(timestamp=now_ms, rtt=20))
            await ticks.tick_after(newest(door_table), WAIT_MS)
            pong = (await livekit.receive(ann, "pong_resp")).pong_resp
            assert now_ms + WAIT_MS - 20 <= pong.last_ping_timestamp <= time.time() * 1000 + 2


@pytest.mark.parametrize("has_tls", [False, True])
async def test_waiting_request_keeps_its_socket_from_moving_and_arrives_before_the_socket_ends(has_tls, tmp_path):
    handler, tls = Recorder(echo=False), certificate(tmp_path, trustme.CA()) if has_tls else {}
    level = json.dumps({"jsonrpc": "2.0", "method": "audioLevel", "params": {"level": 0.5}}).encode()
    async with serving(handler, Clock(), **tls) as gateway:
        gateway.table.stop()
        gateway.table.poller.defers_routine = True
        async with RawWebSocket.open(gateway, ssl=trusting_anybody() if has_tls else None) as client:
            (connection,) = handler.connections
            connection.defer_routine()
            client.send(frame(TEXT, level))
            await ManualTicks.waits(connection)
            assert (handler.messages, connection.hand_over(lambda *_: True, with_tls=True)) == ([], False)
        await wait_until(lambda: handler.ended)
        assert handler.messages == [level]


async def test_timers_tick_slowly_without_clients_and_quickly_for_waiting_work(monkeypatch):
    intervals, until_tick = [], tick_pacer.seconds_until_tick
    monkeypatch.setattr(tick_pacer, "seconds_until_tick", lambda step: intervals.append(step) or until_tick(step))

    async def reaches(interval):
        intervals.clear()
        await wait_until(lambda: interval in intervals)

    async with running_node() as node:
        await reaches(tick_pacer.IDLE_TICK_SECONDS)
        async with joined_client(node, "ada"):
            await reaches(TICK_SECONDS)
            node.node.plane.sessions.timers.request_haste()
            await reaches(tick_pacer.HURRIED_TICK_SECONDS)
