"""The built-in STUN and TURN server of a single node: what clients are offered, who may allocate, and what operators see."""

import asyncio
import json
import socket
import subprocess
import sys
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from pathlib import Path

import pytest
from livekit.protocol.rtc import SignalResponse
from msgspec.structs import replace

from harness.clients.barrier import catch_up
from harness.clients.entrances import DOORS, LIVEKIT, PARTICIPANT, WHIP, exchange, frame, raw_connection
from harness.clients.operator import ADMIN_SETTINGS, ADMIN_TOKEN, metrics
from harness.inputs.doctor import DoctorSetup, doctor
from harness.processes.counters import Above, assert_counters, assert_metrics
from harness.processes.node import running_node
from harness.processes.process import serving_process
from harness.processes.settings import node_settings
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.turn_allocation import TLS, TURN, UDP, allocated, can_allocate, url_of
from harness.services.tls import certificate, plain_authority, trusting
from harness.suite.waiting import poll_until, wait_until
from palaver.base.net.stun import parse_server, request_binding
from palaver.client import connect
from palaver.client import media as client_media
from palaver.core import CoreError
from palaver.errors import StartError
from palaver.media.turn import server as turn_server
from palaver.rtc.patterns import TestTone

AUTHORITY = plain_authority()
ADMIN = {"admin_token": ADMIN_TOKEN}
ALLOCATIONS = 'palaver_turn_allocations{protocol="%s"}'
UNREACHABLE_ENGINE = {"engine": "native", "advertise": ("127.0.0.2",)}
"""Media settings with an announced address at which the engine does not listen, as behind a firewall."""


@asynccontextmanager
async def turn_node(directory: Path, *, gateway=None, media=None, **groups):
    gateway = certificate(directory, AUTHORITY) | (gateway or {})
    media = media or {"embedded": False}
    async with running_node(gateway=gateway, media=media, turn=TURN, http=ADMIN | {"demo": True}, **groups) as node:
        node.url = node.url.replace("ws:", "wss:")
        yield node


async def join(stack, node, identity, room="garden", **options):
    """Return a client in a room, and its TURN server."""
    client = connect(
        node.url, node.token(identity), tls=trusting(AUTHORITY) if "wss:" in node.url else None, addresses=LOOPBACK
    )
    await stack.enter_async_context(client)
    return client, (await client.join(room, **options)).ice_servers[-1]


@pytest.mark.parametrize("library", ["rustls", "ssl"])
async def test_participants_of_a_room_exchange_packets_over_udp_and_tls(tmp_path, monkeypatch, library):
    if library == "ssl":
        monkeypatch.setenv("SSLKEYLOGFILE", str(tmp_path / "keys"))
    async with turn_node(tmp_path) as node, AsyncExitStack() as stack:
        monkeypatch.delenv("SSLKEYLOGFILE", raising=False)  # only for the gateway
        (_, ann), (_, ben), (_, eve) = [
            await join(stack, node, *who) for who in (("ann",), ("ben",), ("eve", "kitchen"))
        ]
        assert url_of(ann, TLS) == f"turns:127.0.0.1:{node.node.gateway_address[1]}?transport=tcp"
        first, second, stranger = [
            await stack.enter_async_context(allocated(*how)) for how in ((ann, UDP), (ben, TLS), (eve, TLS))
        ]
        second.transport.sendto(b"permission", stranger.address)
        await first.exchange_with(second)
        stranger.transport.sendto(b"from another room", second.address)
        heard = second.received
        second.received = []
        await first.exchange_with(second)
        assert b"from another room" not in heard + second.received + stranger.received
        assert node.node.gateway.counters.half_open == 0
        assert (node.node.gateway._tls.config is None) == (library == "ssl")


async def test_clients_of_every_protocol_and_the_page_get_the_server_after_the_external_ones(tmp_path):
    media = {"engine": "native", "ice_servers": ("stun:127.0.0.1:9999",)}
    async with turn_node(tmp_path, media=media, doors=DOORS) as node, AsyncExitStack() as stack:
        ann, own = await join(stack, node, "ann")
        assert ann.room.ice_servers[0] == {"urls": ["stun:127.0.0.1:9999"]}
        servers = [own, (await ann.call("refreshToken"))["iceServers"][-1]]
        async with raw_connection(node.url, LIVEKIT.request(LIVEKIT.token("ben"))) as connection:
            await connection.read_response()
            server = SignalResponse.FromString(await connection.receive()).join.ice_servers[-1]
            servers.append({"username": server.username, "credential": server.credential})
            assert [url.replace("localhost", "127.0.0.1") for url in server.urls] == own["urls"]
        link = (await exchange(node.url, WHIP.request(WHIP.token("cy")))).headers["link"].split(", ")[-1]
        servers.append({"username": link.split('"')[3], "credential": link.split('"')[5]})
        servers += (await node.ask("/v1/node")).json["turnServers"]
        for server in servers:
            assert await can_allocate(server, url_of(own, TLS))

        (stun_url,) = (await node.ask("/config.json")).json["iceServers"][-1]["urls"]
        place = parse_server(stun_url)
        response = await asyncio.to_thread(request_binding, (place.host, place.port), 10)
        assert "XOR-MAPPED-ADDRESS" in response.attributes


async def test_python_client_allocates_only_if_it_cannot_reach_the_media_node(tmp_path, monkeypatch):
    AUTHORITY.cert_pem.write_to_path(tmp_path / "authority.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "authority.pem"))
    for media, seconds, allocations in (({"engine": "native"}, 60, 0), (UNREACHABLE_ENGINE, 0.1, 2)):
        monkeypatch.setattr(client_media, "DIRECT_SECONDS", seconds)
        async with turn_node(tmp_path, media=media) as node, AsyncExitStack() as stack:
            (ann, _), (ben, _) = await join(stack, node, "ann"), await join(stack, node, "ben")
            publication = await ann.publish(TestTone())
            await catch_up(ben)
            await Sink((await ben.subscribe(publication.id)).track).wait_for_frames()
            stats = node.node._parts.clients.turn._service.server._native.stats
            await assert_counters(stats, {"allocations": {"udp": 0, "tls": allocations}})


async def test_python_clients_call_each_other_with_relayed_candidates_and_restart_ice_with_credentials(tmp_path):
    async with turn_node(tmp_path) as node, AsyncExitStack() as stack:
        (ann, _), (ben, _) = await join(stack, node, "ann"), await join(stack, node, "ben")
        ann.answer_calls(lambda call: [])
        call = await ben.call_peer(ann.room.you.id, [TestTone()])
        await wait_until(lambda: call._pc.connectionState == "connected")
        assert "typ relay" in call._pc.localDescription.sdp
        # On loopback the reflexive candidate equals the host candidate and is dropped (RFC 8445, 5.1.3).
        await assert_counters(node.node._parts.clients.turn._service.server._native.stats, {"bindings": Above(0)})
        restart = await ben.call("iceRestart", transport="p2p", to=ann.room.you.id, reason="failed")
        assert await can_allocate(restart["iceServers"][-1])


async def test_relay_follows_a_changed_media_address_and_keeps_running_calls(tmp_path, monkeypatch):
    monkeypatch.setattr(client_media, "DIRECT_SECONDS", 0.1)
    settings = node_settings(turn=TURN | {"advertise": "127.0.0.1"}, media=UNREACHABLE_ENGINE)
    changed = replace(settings, media=replace(settings.media, advertise=("127.0.0.3",)))
    async with running_node(settings, lambda: changed) as node, AsyncExitStack() as stack:
        (ann, _), (ben, _) = await join(stack, node, "ann"), await join(stack, node, "ben")
        publication = await ann.publish(TestTone())
        await wait_until(lambda: ann.media._send.state == "connected" and ann.media._route == "relayed")
        sending = ann.media._send
        assert await node.node.reload()
        await Sink((await ben.subscribe(publication.id)).track).wait_for_frames()
        assert ann.media._send is sending


@pytest.mark.soak
async def test_session_that_ends_with_its_expired_token_loses_its_credentials():
    auth, rooms = {"leeway_seconds": 0.0, "renewal_seconds": 0.1}, {"grace_ms": 0, "flap_ms": 0}
    async with running_node(turn=TURN, media={"embedded": False}, auth=auth, rooms=rooms) as node:
        token = PARTICIPANT.token(age=0, ttl_seconds=2)
        async with raw_connection(node.url, PARTICIPANT.request(token)) as connection:
            await connection.read_response()
            connection.writer.write(frame(PARTICIPANT.greeting, PARTICIPANT.opcode))
            (server,) = json.loads(await connection.receive())["result"]["iceServers"]
            await connection.closed()
        await wait_until(lambda: not node.node.plane.sessions.sessions)
        assert not await can_allocate(server)


async def test_kick_ends_the_allocations_and_credentials_of_only_that_participant(tmp_path):
    async with turn_node(tmp_path) as node, AsyncExitStack() as stack:
        (_, ann), (_, earlier) = await join(stack, node, "ann"), await join(stack, node, "ben")
        ben, credentials = await join(stack, node, "ben")
        staying, ending = [await stack.enter_async_context(allocated(server, TLS)) for server in (ann, credentials)]
        assert (await node.ask("/v1/rooms/garden/kick", "POST", {"peer": ben.room.you.id})).status < 300
        await wait_until(lambda: ending.is_closed)
        assert not await can_allocate(credentials)
        assert not await can_allocate(earlier)

        _, again = await join(stack, node, "ben")
        await staying.exchange_with(await stack.enter_async_context(allocated(again)))


async def test_ban_ends_the_allocations_of_somebody_who_has_left_in_the_rooms_of_its_scope(tmp_path):
    async with turn_node(tmp_path) as node, AsyncExitStack() as stack:
        servers = {}
        for room in ("garden", "kitchen"):
            await join(stack, node, "ann", room)
            ben, servers[room] = await join(stack, node, "ben", room)
            await ben.leave()
        allocation = await stack.enter_async_context(allocated(servers["garden"], TLS))
        assert (await node.ask("/v1/bans", "POST", {"identity": "ben", "room": "garden"})).status < 300
        await wait_until(lambda: allocation.is_closed)
        assert not await can_allocate(servers["garden"])
        assert await can_allocate(servers["kitchen"])
        assert (await node.ask("/v1/bans", "POST", {"identity": "ben"})).status < 300
        assert not await can_allocate(servers["kitchen"])


async def test_closing_a_room_ends_its_credentials_but_not_those_of_the_next_room_of_that_name(tmp_path):
    async with turn_node(tmp_path) as node, AsyncExitStack() as stack:
        _, before = await join(stack, node, "ann")
        assert (await node.ask("/v1/rooms/garden", "DELETE")).status < 300
        assert not await can_allocate(before)
        assert await can_allocate((await join(stack, node, "ann"))[1])


async def test_moved_participant_gets_credentials_for_the_destination(tmp_path):
    async with turn_node(tmp_path) as node, AsyncExitStack() as stack:
        (ann, _), (_, ben) = await join(stack, node, "ann"), await join(stack, node, "ben", "kitchen")
        moved = await node.ask(f"/v1/rooms/garden/participants/{ann.room.you.id}/move", "POST", {"room": "kitchen"})
        assert moved.status < 300, moved
        await wait_until(lambda: ann.room.id == "kitchen")
        async with allocated(ann.room.ice_servers[-1]) as first, allocated(ben) as second:
            await first.exchange_with(second)


async def test_credentials_and_revocations_outlast_a_restart(tmp_path):
    state = str(tmp_path / "state")
    async with turn_node(tmp_path, state_dir=state) as node, AsyncExitStack() as stack:
        (_, ann), (_, ben) = await join(stack, node, "ann"), await join(stack, node, "ben")
        assert (await node.ask("/v1/bans", "POST", {"identity": "ben"})).status < 300
    async with turn_node(tmp_path, state_dir=state) as node, AsyncExitStack() as stack:
        url = url_of((await join(stack, node, "cy"))[1], UDP)
        assert await can_allocate(ann, url)
        assert not await can_allocate(ben, url)
    assert (tmp_path / "state/turn.state").stat().st_mode & 0o077 == 0


async def test_drain_ends_allocations_after_the_clients_have_left_and_undrain_allows_new_ones(tmp_path):
    async with turn_node(tmp_path) as node, AsyncExitStack() as stack:
        _, server = await join(stack, node, "ann")
        allocation = await stack.enter_async_context(allocated(server, TLS))
        await node.node.drain(0)
        await wait_until(lambda: allocation.is_closed)
        assert not await can_allocate(server)
        node.node.undrain()
        await wait_until(lambda: can_allocate(server))


async def test_reload_changes_the_limits_and_a_refusal_reaches_metrics_and_report(tmp_path):
    settings = node_settings(turn=TURN, http=ADMIN, media={"embedded": False})
    changed = replace(settings, gateway=replace(settings.gateway, max_connections=1))
    async with running_node(settings, lambda: changed) as node, connect(node.url, node.token("ann")) as ann:
        (server,) = (await ann.join("garden")).ice_servers
        assert [url.partition(":")[0] for url in server["urls"]] == ["turn"], "the gateway has no TLS"
        async with allocated(server):
            assert await can_allocate(server)
            assert await node.node.reload()

            async def is_refused():
                return not await can_allocate(server)

            await wait_until(is_refused)
            await wait_until(lambda: node.node.gateway.table.refusal_log.recent_warnings())
            assert "the TURN server is full" in (await node.ask("/v1/node")).json["refused"][0]
            await assert_metrics(node.http, {ALLOCATIONS % "udp": 1})


async def test_server_starts_again_after_its_thread_has_ended(tmp_path):
    async with turn_node(tmp_path) as node, AsyncExitStack() as stack:
        _, server = await join(stack, node, "ann")
        node.node._parts.clients.turn._service.server._native.close()
        assert await can_allocate(server)


async def test_start_fails_with_advice_if_the_port_is_taken_or_the_build_has_no_server(monkeypatch):
    with socket.socket(type=socket.SOCK_DGRAM) as holder:
        holder.bind(("127.0.0.1", 0))
        with pytest.raises(StartError, match=r"the port is taken.*set another turn\.port"):
            async with running_node(turn=TURN | {"port": holder.getsockname()[1]}, media={"embedded": False}):
                pass

    def refuse(*_):
        raise CoreError("this build has no TURN server")

    monkeypatch.setattr(turn_server, "TurnServer", refuse)
    with pytest.raises(StartError, match=r"this build has no TURN server.*make setup"):
        async with running_node(turn=TURN, media={"embedded": False}):
            pass


def test_node_without_a_turn_server_does_not_import_the_package():
    program = "import sys, palaver.node; assert 'palaver.media.turn' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_doctor_allocates_at_a_running_node_and_reports_the_url_that_does_not_answer(tmp_path):
    files = [f"gateway.{name}={file}" for name, file in certificate(tmp_path, AUTHORITY).items()]
    settings = ("turn.enabled=true", "turn.port=0", "turn.advertise=127.0.0.2", "media.addresses=127.0.0.1", *files)
    with serving_process(tmp_path, ADMIN_SETTINGS, *(word for each in settings for word in ("--set", each))) as node:
        (finding,) = (error for error in doctor("--state-dir", str(tmp_path / "state")).errors if "TURN" in error)
        assert "the built-in TURN server does not answer at turn:127.0.0.2:" in finding
        poll_until(lambda: metrics(node.http)['palaver_turn_allocated_total{protocol="tls"}'] == 1)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("turn.enabled=true turn.port=0 gateway.trusted_proxies=127.0.0.1", "an HTTP proxy cannot pass turns:"),
        ("rooms.call=p2p gateway.trusted_proxies=127.0.0.1", "clients get no STUN server"),
    ],
)
def test_doctor_warns_about_guests_who_would_get_no_media(tmp_path, monkeypatch, settings, expected):
    with ExitStack() as files:
        setup = DoctorSetup(tmp_path, files, monkeypatch)
        setup.set(settings)
        assert any(expected in warning for warning in doctor(*setup.flags).warnings)
