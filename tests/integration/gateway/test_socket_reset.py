"""A client that offers `palaver.reset` resumes on its open socket where other clients are closed with 4010."""

import asyncio
import json
import signal
from pathlib import Path

import pytest
import trustme

from harness.processes.cluster import open_room_at, process_cluster
from harness.processes.node import running_node
from harness.services.nats import also_over_nats_for_soak
from harness.services.tls import trusting
from harness.simulation.clock import Clock
from harness.suite.waiting import wait_until
from palaver.client import connect
from unit.gateway.raw_websocket import TEXT, RawWebSocket, Recorder, close_frame, frame, request, serving

pytestmark = pytest.mark.uvloop

OFFER = request(extra=[("Sec-WebSocket-Protocol", "palaver.v1, palaver.reset")])
JOIN = b'{"jsonrpc": "2.0", "id": 2, "method": "join", "params": {"room": "r"}}'
RESET = {"jsonrpc": "2.0", "method": "socketReset", "params": {"reason": "resume"}}


def resetting(connection, message: bytes) -> None:
    if message == b"reset":
        connection.send(b"last")
        connection.close(4010, "resume")
        connection.send(b"too late")


async def test_reset_keeps_the_socket_and_discards_messages_until_the_next_join() -> None:
    handler = Recorder(echo=False)
    handler.on_message = resetting
    stale = frame(TEXT, json.dumps({"jsonrpc": "2.0", "id": 1, "method": "say", "params": 2000 * "join"}).encode())
    async with serving(handler) as gateway, RawWebSocket.open(gateway, OFFER) as client:
        assert client.answer.headers["sec-websocket-protocol"] == "palaver.v1"
        handler.trusting = False
        client.writer.write(frame(TEXT, b"reset") + stale[:100])
        assert await client.message() == b"last"
        assert json.loads(await client.message()) == RESET
        old, new = handler.connections
        assert (handler.ended, old.is_open, new.is_open, old.id != new.id) == ([4010], False, True, True)
        old.close(4504)
        client.writer.write(stale[100:] + stale + frame(TEXT, JOIN) + frame(TEXT, b"next"))
        await wait_until(lambda: b"next" in handler.messages)
        assert handler.messages == [b"reset", JOIN, b"next"]
        new.send(b"welcome")
        assert await client.message() == b"welcome"
        assert gateway.table.sockets == {new}
        assert gateway.table.counters.connections_total == 1


async def test_reset_socket_is_closed_if_the_client_does_not_resume() -> None:
    handler, clock = Recorder(echo=False), Clock()
    async with serving(handler, clock) as gateway, RawWebSocket.open(gateway, OFFER) as client:
        handler.trusting = False
        handler.connections[0].close(4010, "resume")
        assert json.loads(await client.message()) == RESET
        for _ in range(round(6 / gateway.table.wheel.tick)):
            clock.now += gateway.table.wheel.tick
            gateway.table.tick()
            if not handler.connections[1].is_open:
                break
        assert await client.close_code() == 4501


async def test_client_that_closes_during_a_reset_leaves_no_connection() -> None:
    handler = Recorder(echo=False)
    handler.on_message = resetting
    async with serving(handler) as gateway, RawWebSocket.open(gateway, OFFER) as client:
        client.writer.write(frame(TEXT, b"reset") + close_frame(4010))
        await client.reader.read()
        client.writer.close()
        await wait_until(lambda: not gateway.table.sockets)
        assert (len(handler.connections), handler.ended) == (1, [4010])


@pytest.mark.parametrize(("offer", "is_draining"), [(None, False), (OFFER, True)], ids=["no offer", "draining"])
async def test_socket_is_closed_with_4010_without_the_offer_or_during_a_drain(offer, is_draining: bool) -> None:
    handler = Recorder()
    async with serving(handler) as gateway, RawWebSocket.open(gateway, offer) as client:
        gateway.table.set_draining(is_draining)
        handler.connections[0].close(4010)
        assert await client.close_code() == 4010


@pytest.mark.parametrize("encoding", ["json", "msgpack"])
async def test_client_resumes_without_a_new_tls_handshake_and_sends_its_message_once(tmp_path: Path, encoding) -> None:
    authority, file = trustme.CA(), tmp_path / "gateway.pem"
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(file)
    tls = trusting(authority)
    async with (
        running_node(gateway={"tls_certificate": str(file), "tls_key": str(file)}) as node,
        connect(url := node.url.replace("ws:", "wss:"), node.token("anna"), tls=tls, encoding=encoding) as anna,
        connect(url, node.token("ben"), tls=tls) as ben,
    ):
        events = []
        anna.on("resumed", lambda event: events.append(event.name))
        ben.on("message", lambda event: events.append(event["data"]))
        await anna.join("r")
        await ben.join("r")
        table = node.node.gateway.table
        min(table.sockets, key=lambda socket: socket.id).close(4010, "resume")
        await anna.say("hello")
        await ben.call("roomInfo")
        assert (events, table.counters.connections_total) == (["resumed", "hello"], 2)


@pytest.mark.default_timeouts
@pytest.mark.soak
@also_over_nats_for_soak
@pytest.mark.parametrize("flags", [(), ("--set=cluster.link_timeout_seconds=5",)], ids=["usual", "heartbeats overdue"])
async def test_clients_of_other_nodes_keep_their_sockets_when_the_owner_freezes(
    tmp_path: Path, transport: tuple[str, ...], flags: tuple[str, ...]
) -> None:
    with process_cluster(tmp_path, "abc", *transport, *flags, tolerates_stalls=False) as cluster:
        owner, *homes = cluster.nodes.values()
        room = await asyncio.to_thread(open_room_at, owner)
        async with (
            connect(homes[0].running.url, homes[0].running.token("anna")) as anna,
            connect(homes[1].running.url, homes[1].running.token("ben")) as ben,
        ):
            heard = []
            ben.on("message", lambda event: heard.append(event["data"]))
            peers = [(await client.join(room)).you.id for client in (anna, ben)]
            sockets = [client._session._socket for client in (anna, ben)]
            owner.process.send_signal(signal.SIGSTOP)
            try:
                await anna.say("hello")
                await wait_until(lambda: heard)
                await ben.call("roomInfo")
            finally:
                owner.process.kill()
            assert [client._session._socket for client in (anna, ben)] == sockets
            assert ([client.room.you.id for client in (anna, ben)], heard) == (peers, ["hello"])
