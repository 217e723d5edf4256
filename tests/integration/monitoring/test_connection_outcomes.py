"""Real clients whose media connect or fail, and what the node, its operator and the clients learn about that."""

import asyncio
import logging
import re
import socket
import socketserver
import threading
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager

import pytest
from aioice import Connection, stun
from msgspec.structs import replace

from harness.clients.barrier import catch_up
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.inputs.doctor import doctor
from harness.processes.formation import wait_until_formed
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.whip import ENCODER, PLAYER, WHIP_ENABLED, ask, endpoint_url
from harness.suite.waiting import wait_until
from palaver.cli.local_node import store_connection_info
from palaver.client import TestTone, connect

UNBOUND = "127.0.0.9"
"""Loopback address at which the engine does not listen."""


@pytest.fixture
def impatient(monkeypatch):
    """Make every client that leaves without a connection count as one that has given up."""
    monkeypatch.setattr("palaver.media.connection.GIVE_UP_SECONDS", 0)


def node_with_doors(**parts):
    return running_node(doors=WHIP_ENABLED, http={"admin_token": ADMIN_TOKEN}, **parts)


async def counts(node):
    """Return the counters that are not zero, by (outcome, path)."""
    lines = re.findall(
        r'media_connections_total\{outcome="(\w+)",path="(\w+)"\} (\S+)', (await node.ask("/metrics")).text
    )
    return {(outcome, path): float(number) for outcome, path, number in lines if float(number)}


async def wait_for_counts(node, expected):
    async def has_counts():
        return await counts(node) == expected

    await wait_until(has_counts, f"the counters are {expected}")


def issues(node):
    return [issue.message for issue, _ in node.node.health.current_issues() if issue.kind == "connectivity"]


@asynccontextmanager
async def silent_session(node, identity, path="/whip", offer=ENCODER):
    """Start a session of WHIP or WHEP, send no packet, and yield the answer."""
    token = node.token(identity, room="room")
    reply = await ask(endpoint_url(node, path), body=offer, token=token)
    assert reply.status == 201, reply.text
    yield reply.text
    await ask(endpoint_url(node, reply.headers["Location"]), "DELETE", token=token)


async def give_up(node, *arguments):
    async with silent_session(node, *arguments):
        pass


@asynccontextmanager
async def joined(node, identity):
    async with connect(node.url, node.token(identity), addresses=LOOPBACK) as client:
        await client.join("room")
        yield client


@pytest.mark.parametrize("engine", ["native", "aiortc"])
async def test_clients_that_give_up_fail_the_doctor_until_another_connects(engine, impatient, tmp_path, caplog):
    caplog.set_level(logging.INFO)
    async with node_with_doors(media={"engine": engine}) as node:
        await give_up(node, "anna")
        await give_up(node, "anna")
        await wait_for_counts(node, {("failed", "none"): 2})
        assert not issues(node)
        assert caplog.text.count("was never established: none of its packets has arrived") == 1
        await give_up(node, "ben")
        await wait_until(lambda: issues(node))
        assert (await node.ask("/readyz")).status == 200
        with store_connection_info(str(tmp_path), node.http, ADMIN_TOKEN):
            result = await asyncio.to_thread(doctor, "--state-dir", str(tmp_path))
        assert result.code == 1
        assert any(
            "nothing from them has arrived" in error and "announced: 127.0.0.1" in error for error in result.errors
        )

        async with joined(node, "carl") as carl:
            await carl.publish(TestTone())
            await wait_for_counts(node, {("failed", "none"): 3, ("connected", "udp"): 1})
        assert not issues(node)


async def test_one_viewer_raises_no_issue_by_opening_several_players(impatient):
    async with node_with_doors() as node, joined(node, "host"):
        for _ in range(2):
            await give_up(node, "viewer", "/whep", PLAYER)
        await wait_for_counts(node, {("failed", "none"): 2})
        assert not issues(node)


async def test_client_that_leaves_at_once_is_no_failure(monkeypatch):
    monkeypatch.setattr("palaver.media.connection.GIVE_UP_SECONDS", 3600)
    async with node_with_doors() as node:
        await give_up(node, "anna")
        await give_up(node, "ben")
        await wait_for_counts(node, {("abandoned", "none"): 2})
        assert not issues(node)


async def test_client_that_stays_without_connecting_fails_at_the_deadline():
    async with node_with_doors() as node, silent_session(node, "anna"):
        (transport,) = node.node.media._transports.values()
        transport.connection._time_out()
        await wait_for_counts(node, {("failed", "none"): 1})


def connectivity_check(answer, *, is_relayed):
    """Return a check of the client of ENCODER, with the mark of a node's TURN server if `is_relayed`."""
    credentials = dict(re.findall(r"a=ice-(ufrag|pwd):(\S+)", answer))
    check = stun.Message(stun.Method.BINDING, stun.Class.REQUEST)
    check.attributes.update({"USERNAME": f"{credentials['ufrag']}:kite", "PRIORITY": 1, "ICE-CONTROLLING": 1})
    check.add_message_integrity(credentials["pwd"].encode())
    del check.attributes["FINGERPRINT"]
    packet = bytes(check) + b"\xc1\xa7\x00\x00" * is_relayed
    return stun.set_body_length(packet, len(packet) - stun.HEADER_LENGTH)


async def test_checks_without_a_handshake_are_counted_by_path_and_blamed_on_dtls(impatient):
    async with node_with_doors() as node:
        for path in ("udp", "tcp", "relay"):
            async with silent_session(node, path) as answer:
                check = connectivity_check(answer, is_relayed=path == "relay")
                with socket.socket(type=socket.SOCK_STREAM if path == "tcp" else socket.SOCK_DGRAM) as client:
                    client.connect(node.node.media.announced_addresses[0])
                    client.sendall(len(check).to_bytes(2) + check if path == "tcp" else check)
                    transports = node.node.media._transports.values()
                    await wait_until(lambda: any(each.connection.path == path for each in transports))  # noqa: B023
        await wait_for_counts(node, {("failed", "udp"): 1, ("failed", "tcp"): 1, ("failed", "relay"): 1})
        assert "the DTLS handshake fails" in issues(node)[0]


async def test_media_node_reports_the_failures_in_a_room_that_another_node_owns(impatient):
    async with node_with_doors(cluster={"enabled": True}, media={"embedded": False}) as owner:
        await owner.ask("/v1/rooms/room/open", "POST", {"waitS": 300})
        cluster = {"enabled": True, "seeds": (owner.node.cluster.address,)}
        async with node_with_doors(cluster=cluster, node={"name": "media"}) as media, AsyncExitStack() as stack:
            await wait_until_formed(owner.node, media.node)
            await stack.enter_async_context(joined_client(owner, "host"))
            await give_up(owner, "anna")
            await give_up(owner, "anna")
            await wait_for_counts(media, {("failed", "none"): 2})
            assert not issues(media), "the media node knows the identity"
            await give_up(owner, "ben")
            await wait_until(lambda: issues(media))
            assert "room" in owner.node.plane.sessions.rooms
            assert not await counts(owner)

            media.node._parts.live.replace(
                replace(media.node.settings, media=replace(media.node.settings.media, advertise=(UNBOUND,)))
            )
            media.node._parts.media.address_watcher.announce()
            (remote,) = owner.node.plane.streams.nodes.values()
            await wait_until(lambda: remote.pipe_addresses[0].startswith(UNBOUND), "pipes use the new address")


async def test_peers_that_cannot_reach_each_other_are_told_and_the_node_names_the_cure(monkeypatch):
    async def connect_when_unblocked(self):
        await unblocked.wait()
        await original(self)

    original, unblocked = Connection.connect, asyncio.Event()
    monkeypatch.setattr(Connection, "connect", connect_when_unblocked)
    for module in ("blocked_watch", "peer_call"):
        monkeypatch.setattr(f"palaver.client.{module}.BLOCKED_SECONDS", 0.01)
    async with (
        running_node(media={"embedded": False}) as node,
        joined(node, "anna") as anna,
        joined(node, "ben") as ben,
    ):
        events = []
        anna.on("mediaBlocked", events.append)
        ben.answer_calls(lambda call: [])
        await catch_up(anna)
        call = await anna.call_peer(ben.room.you.id, [TestTone()])
        await wait_until(lambda: issues(node) and anna.media.is_blocked and ben.media.is_blocked)
        assert "no STUN or TURN server: set turn.enabled" in issues(node)[0]
        unblocked.set()
        await call.connected()
        await wait_for_counts(node, {("failed", "p2p"): 1, ("connected", "p2p"): 1})
        assert (issues(node), anna.media.is_blocked, len(events)) == ([], False, 1)


async def test_report_of_a_connection_needs_a_peer():
    async with running_node(media={"embedded": False}) as node, joined_client(node, "anna") as anna:
        reply = await anna.ask("networkQuality", connection="failed")
        assert reply["error"]["data"]["reason"] == "invalid_params"


class StunHandler(socketserver.BaseRequestHandler):
    def handle(self):
        request, udp = self.request
        attributes = {"XOR-MAPPED-ADDRESS": (self.server.reported, 1)}
        response = stun.Message(stun.Method.BINDING, stun.Class.RESPONSE, request[8:20], attributes)
        udp.sendto(bytes(response), self.client_address)


@contextmanager
def stun_server(reported):
    """Run a STUN server that answers with its attribute `reported`. It has a thread, because a starting node blocks."""
    with socketserver.UDPServer(("127.0.0.1", 0), StunHandler) as server:
        server.reported = reported
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.mark.soak  # other tests here report failures, and test_turn_server.py changes the media address
async def test_blocked_call_recovers_when_failures_make_the_node_learn_its_new_public_address(monkeypatch):
    monkeypatch.setattr("palaver.client.blocked_watch.BLOCKED_SECONDS", 0.01)
    monkeypatch.setattr("palaver.node.address_watcher.CHECK_SECONDS", 0.01)
    monkeypatch.setattr("palaver.node.address_watcher.REFRESH_SECONDS", 3600)
    with stun_server(UNBOUND) as server:
        media = {"stun_server": f"stun:127.0.0.1:{server.server_address[1]}"}
        async with running_node(media=media) as node, joined(node, "anna") as anna, joined(node, "ben") as ben:
            microphone = await anna.publish(TestTone())
            await catch_up(ben)
            sink = Sink((await ben.subscribe(microphone.id)).track)
            await wait_until(lambda: anna.media.is_blocked and ben.media.is_blocked)
            server.reported = LOOPBACK[0]
            connections = [transport.connection for transport in node.node.media._transports.values()]
            for connection in connections:
                connection._time_out()
            await sink.wait_for_frames()
            assert not (anna.media.is_blocked or ben.media.is_blocked or issues(node))


async def test_reload_of_media_advertise_reaches_answers_and_ice_restarts_of_running_connections(caplog):
    def candidates(sdp):
        return re.findall(r"a=candidate:\S+ 1 (\w+) \d+ (\S+)", sdp)

    settings = node_settings()
    async with running_node(settings, lambda: settings) as node, joined_client(node, "anna") as anna:
        offer = await anna.call("sdpOffer", transport="t", direction="send", sdp=ENCODER, generation=1)
        assert {*candidates(offer["sdp"])} == {("udp", "127.0.0.1"), ("tcp", "127.0.0.1")}
        settings = node_settings(media={"advertise": (UNBOUND, "2001:db8::1")})
        assert await node.node.reload()
        assert "these media addresses only take effect after a restart: 2001:db8::1" in caplog.text
        restart = ENCODER.replace("kite", "lark").replace("twenty-two", "twenty-six")
        for reply in (
            await anna.call("sdpOffer", transport="t", direction="send", sdp=restart, generation=2),
            await anna.call("requestOffer", transport="u"),
        ):
            assert {*candidates(reply["sdp"])} == {("udp", UNBOUND), ("tcp", UNBOUND)}


async def test_calls_that_all_need_the_turn_relay_work_and_raise_an_issue(monkeypatch):
    monkeypatch.setattr("palaver.client.media.DIRECT_SECONDS", 0.05)
    parts = {"media": {"advertise": (UNBOUND,)}, "turn": {"enabled": True, "port": 0, "advertise": LOOPBACK[0]}}
    async with running_node(**parts) as node, joined(node, "anna") as anna, joined(node, "ben") as ben:
        microphone = await anna.publish(TestTone())
        await catch_up(ben)
        await Sink((await ben.subscribe(microphone.id)).track).wait_for_frames()
        assert {path for outcome, path in await counts(node) if outcome == "connected"} == {"relay"}
        (issue,) = issues(node)
        assert "all needed the TURN relay" in issue
