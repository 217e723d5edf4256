"""The gateway and signaling classes of docs/design.md work with the arguments that docs/building-on.md promises."""

import asyncio
import inspect
import json
import re
import runpy
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import aiohttp
import msgspec
import pytest

from harness.clients.raw_client import joined_client
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from harness.simulation.plane import SDP, Stage
from harness.simulation.slow_media import PendingOffer, SlowMedia
from harness.suite.waiting import wait_until
from palaver import gateway, signaling
from palaver.app import ProtocolError, embed
from palaver.errors import PalaverError
from palaver.gateway import ClientGateway
from palaver.protocol.methods.table import METHODS
from palaver.settings import GatewaySettings, Settings
from palaver.signaling import SignalingMessageHandler
from palaver.signaling.ports import KeyRefreshPending

ROOT = Path(__file__).parents[2]
HANDLERS = {
    "AuthHandler": "auth validateToken refreshToken",
    "ConsumerHandler": "createConsumer closeConsumer pauseConsumer resumeConsumer preferredLayers",
    "DiagnosticsHandler": "debugPing traceEvent chaosInject",
    "MediaControlHandler": "mute unmute networkQuality videoStats audioStats mediaError",
    "ProducerHandler": "createProducer closeProducer pauseProducer resumeProducer replaceTrack changeEncoding",
    "RoomAdminHandler": "lockRoom unlockRoom kickUser setRole",
    "SessionHandler": "join leave disconnect heartbeat roomInfo",
    "TransportHandler": "sdpOffer sdpAnswer iceCandidate iceRestart connectTransport",
}
CANDIDATE = "candidate:1 1 udp 2130706431 192.0.2.1 54321 typ host"
LINK = {"transport": "t", "generation": 1}
SFU_OFFER = {**LINK, "direction": "send", "sdp": SDP}


@pytest.fixture
def stage() -> Stage:
    return Stage(media={"slow": SlowMedia()})


@pytest.fixture(params=["by position", "by keyword"])
def call(request):
    """Return a function that calls a method with named arguments, in one of the two ways."""
    if request.param == "by keyword":
        return lambda method, **arguments: method(**arguments)
    return lambda method, **arguments: method(*arguments.values())


@pytest.fixture(params=["dict", "Message"])
def make(request, stage):
    """Return a function that makes a program's request, in one of the two forms."""
    if request.param == "Message":
        return stage.plane.messages.make_message
    return lambda sender, method, params=None: {"sender": sender, "method": method, "params": params}


@pytest.fixture
def entered(monkeypatch) -> list[str]:
    """Return the names of the entry points that are called, of message handlers that are created afterwards."""
    names = []

    def spy(original):
        def entry_point(self, message):
            names.append(original.__name__)
            return original(self, message)

        return entry_point

    for name in ("handle_join", "handle_offer", "handle_answer", "handle_ice"):
        monkeypatch.setattr(SignalingMessageHandler, name, spy(getattr(SignalingMessageHandler, name)))
    return names


def session_of(stage, identity):
    return next(session for session in stage.plane.sessions.get_active_sessions() if session.client_id == identity)


@asynccontextmanager
async def running(server: ClientGateway, call) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
    """Run a gateway during the block, and yield a client of it."""
    task = asyncio.create_task(call(server.run, host="127.0.0.1", port=0))
    try:
        await wait_until(lambda: server.is_serving)
        url = "ws://{}:{}/v1".format(*server.address)
        async with aiohttp.ClientSession() as http, http.ws_connect(url) as client:
            yield client
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


# --- names ---


def test_importing_the_signaling_package_imports_none_of_its_modules():
    code = "import sys, palaver.signaling; print([name for name in sys.modules if 'palaver.signaling.' in name])"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "[]\n"


def test_documented_members_exist_with_their_documented_arguments():
    page = (ROOT / "docs/building-on.md").read_text("utf-8")
    rows = re.findall(r"^\| `([A-Z]\w+)` \| .+ \| (.+) \|$", page.partition("### Gateway and signaling")[2], re.M)
    assert len(rows) == 9
    for name, members in rows:
        cls = getattr(gateway, name, None) or getattr(signaling, name)
        for member, is_method, arguments in re.findall(r"`(\w+)(\(?)([^`)]*)", members):
            found = getattr(cls, member)
            if is_method:
                inspect.signature(found).bind(None, **dict.fromkeys(re.findall(r"(?:^|, )(\w+)", arguments)))


def test_members_in_the_diagram_of_the_sessions_are_documented_as_stable():
    page = (ROOT / "docs/building-on.md").read_text("utf-8")
    for row in runpy.run_path(str(ROOT / "docs/diagrams.py"))["SESSIONS"].rows:
        for name in row.keys() - {"handlers"}:
            (documented,) = re.findall(rf"^\| `{name}` \| .+ \| (.+) \|$", page, re.M)
            assert set(re.findall(r"\w+", re.sub(r"\(.*?\)", "", row[name]))) <= set(re.findall(r"`(\w+)", documented))


def test_each_request_is_routed_to_its_handler():
    routed = {
        method: function.__qualname__.partition(".")[0] for method, function in Stage().plane.router._handlers.items()
    }
    assert routed == {name: method.handler for name, method in METHODS.items()}
    wanted = {
        method: getattr(signaling, name).__name__ for name, methods in HANDLERS.items() for method in methods.split()
    }
    assert {method: routed[method] for method in wanted} == wanted


# --- calls by a program ---


def test_route_returns_the_result_to_the_program_and_sends_the_events(stage, call, make):
    alice, bob = stage.enter("alice", role="owner"), stage.enter("bob")
    message = make(session_of(stage, "alice").session_id, "updateRoom", {"attributes": {"a": "b"}})
    assert call(stage.plane.router.route, message=message).version
    assert bob.take()[-1]["attributes"] == {"a": "b"}
    assert alice.replies == {}


@pytest.mark.parametrize(
    ("method", "params", "reason"),
    [("lockRoom", None, "forbidden"), ("kickUser", {"peer": 1}, "invalid_params"), ("fly", {}, "method_not_found")],
)
def test_request_of_a_program_is_checked_like_that_of_its_client(stage, make, method, params, reason):
    bob = stage.enter("bob")
    with pytest.raises(ProtocolError) as refusal:
        stage.plane.router.route(make(bob, method, params))
    assert refusal.value.reason == reason


def test_no_message_can_be_made_for_a_client_without_a_socket(stage):
    stage.enter("bob").lose()
    with pytest.raises(ProtocolError, match="not connected"):
        stage.plane.messages.make_message(session_of(stage, "bob"), "leave")


@pytest.mark.parametrize("name", ["handle_join", "create_or_join"])
def test_join_seats_the_client_who_then_gets_events(stage, call, make, name):
    plane, alice, bob = stage.plane, stage.enter("alice"), stage.connect()
    join = plane.messages.handle_join if name == "handle_join" else plane.sessions.create_or_join
    with pytest.raises(ProtocolError) as refusal:
        call(join, message=make(bob, "join", {"room": "room", "token": "forged"}))
    assert refusal.value.reason == "token_invalid"
    result = call(join, message=make(bob, "join", {"room": "room", "token": stage.token("bob")}))
    sessions = plane.sessions.get_active_sessions()
    assert [(session.client_id, session.room_id) for session in sessions] == [("alice", "room"), ("bob", "room")]
    assert sessions[1].session_id == result.session.id
    assert result.you.peer in str(alice.take())
    alice.call("sendMessage", topic="chat", data="hello")
    assert [event["data"] for event in bob.take()] == ["hello"]


def test_offer_answer_and_candidates_reach_the_peer(stage, call, make):
    messages, alice, bob = stage.plane.messages, stage.enter("alice"), stage.enter("bob")
    alice.take()
    offer = {**LINK, "to": bob.peer, "direction": "p2p", "sdp": SDP}
    call(messages.handle_offer, message=make(alice, "sdpOffer", offer))
    assert [(event["event"], event["sdp"]) for event in bob.take()] == [("transportOffer", SDP)]
    call(messages.handle_answer, message=make(bob, "sdpAnswer", {**LINK, "to": alice.peer, "sdp": SDP}))
    assert [(event["event"], event["sdp"]) for event in alice.take()] == [("transportAnswer", SDP)]
    candidates = {**LINK, "to": bob.peer, "candidates": [CANDIDATE]}
    call(messages.handle_ice, message=make(alice, "iceCandidate", candidates))
    assert [event["candidates"] for event in bob.take()] == [[CANDIDATE]]
    assert alice.fast_path is None, "a program that reads the socket itself would miss messages"


@pytest.mark.parametrize("name", ["handle_join", "handle_offer", "handle_answer", "handle_ice"])
def test_entry_point_refuses_anything_but_a_message_of_its_method(stage, name):
    messages = stage.plane.messages
    with pytest.raises(ValueError, match="not of leave"):
        getattr(messages, name)(messages.make_message(stage.enter("bob"), "leave"))
    with pytest.raises(ValueError, match="not of leave"):
        getattr(messages, name)({"sender": stage.enter("ann"), "method": "leave"})
    with pytest.raises(TypeError, match="a dict or a message from make_message, not str"):
        getattr(messages, name)("join")


async def test_join_that_waits_for_the_media_node_is_finished_when_awaited(stage):
    messages, alice, bob = stage.plane.messages, stage.enter("alice"), stage.connect()
    params = {"room": "room", "token": stage.token("bob"), "offer": SFU_OFFER}
    result = await messages.handle_join(messages.make_message(bob, "join", params))
    assert result.answer.sdp == "v=0\r\n"
    alice.call("sendMessage", topic="chat", data="hello")
    assert bob.take()[-1]["data"] == "hello"


def test_requests_of_a_program_are_replicated_and_need_the_rooms_owner():
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "alice")
    owner, successor = cluster.owner(), cluster.successor()
    join = {"room": "room", "token": cluster.token("bob")}
    messages = cluster.nodes[successor].plane.messages
    with pytest.raises(PalaverError, match="owned by another node"):
        messages.handle_join(messages.make_message(cluster.connect_at(successor), "join", join))
    messages, bob = cluster.nodes[owner].plane.messages, cluster.connect_at(owner)
    bob.send = lambda *_: True  # the simulated client expects a reply to its join
    messages.handle_join(messages.make_message(bob, "join", join))
    cluster.advance(1.0)
    messages.router.route(messages.make_message(bob, "updatePeer", {"attributes": {"hand": "raised"}}))
    cluster.advance(1.0)
    cluster.kill(owner)
    cluster.advance(3.0)
    assert session_of(cluster.nodes[cluster.owner()], "bob").participant.attributes == {"hand": "raised"}


def test_validate_refuses_requests_by_state_and_rate_without_handling_them(stage, call, make):
    validate = stage.plane.admission.validate
    with pytest.raises(ProtocolError) as refusal:
        call(validate, message=make(stage.connect(), "leave"))
    assert refusal.value.reason == "unauthenticated"
    message = make(stage.enter("bob"), "leave")
    for _ in range(int(stage.settings.limits.request_burst) - 1):
        assert call(validate, message=message) is True
    with pytest.raises(ProtocolError) as refusal:
        call(validate, message=message)
    assert (refusal.value.reason, session_of(stage, "bob").room_id) == ("rate_limited", "room")


@pytest.mark.parametrize("name", ["route", "validate", "create_or_join", "handle_join"])
def test_error_about_a_dict_names_its_cause(stage, name):
    plane, bob, closed = stage.plane, stage.connect(), stage.connect()
    closed.lose()
    parts = (plane.router, plane.admission, plane.sessions, plane.messages)
    (method,) = (getattr(part, name) for part in parts if name in dir(type(part)))
    for request, reason, cause in (
        ({}, "invalid_request", 'no "sender"'),
        ({"sender": "bob", "method": "join"}, "not_found", "unknown sender: .* session_id 'bob'"),
        ({"sender": closed, "method": "join"}, "wrong_state", "sender is not connected"),
        ({"sender": bob, "method": "join", "room": "room"}, "invalid_request", r"\['room'\].* go into \"params\""),
        ({"sender": bob, "method": 1}, "invalid_request", 'needs a "method"'),
        ({"sender": bob, "method": "fly"}, "method_not_found", "'fly'"),
    ):
        with pytest.raises(ProtocolError, match=cause) as refusal:
            method(request)
        assert refusal.value.reason == reason
    with pytest.raises(TypeError, match=r"the sender must be a session.* not builtins\.int"):
        method({"sender": 1, "method": "join"})
    if name != "validate":
        with pytest.raises(ProtocolError, match=r"got `int` at \$\.room") as refusal:
            method({"sender": bob, "method": "join", "params": {"room": 1}})
        assert refusal.value.reason == "invalid_params"


def test_argument_of_the_wrong_kind_raises_an_error_that_names_the_right_one(stage):
    plane = stage.plane
    for method in (plane.router.route, plane.admission.validate, plane.sessions.create_or_join):
        with pytest.raises(TypeError, match="from make_message, not bytes"):
            method(b'{"method": "join"}')
    with pytest.raises(TypeError, match=r"settings\.gateway, not Settings"):
        ClientGateway(Settings())
    with pytest.raises(KeyError, match=r"no active session .* 'nope'"):
        plane.streams.get_transport_for_session("nope")


def test_session_sends_offer_answer_and_candidates_to_its_client(stage, call):
    bob = stage.enter("bob")
    ann = stage.enter("ann")
    session, peer = session_of(stage, "bob"), session_of(stage, "ann").peer_id
    assert peer == ann.peer
    bob.take()
    call(session.send_offer, from_peer=peer, transport="t", sdp=SDP, generation=1)
    call(session.send_answer, from_peer=peer, transport="t", sdp=SDP, generation=1)
    call(session.add_ice_candidate, from_peer=peer, transport="t", generation=1, candidates=[CANDIDATE])
    stage.plane.sessions.advance(stage.now)
    assert [event.get("sdp") or event["candidates"] for event in bob.take()] == [SDP, SDP, [CANDIDATE]]
    bob.call("leave")
    with pytest.raises(ProtocolError, match="not in a room"):
        session.send_offer(peer, "t", SDP, 2)


def test_session_refuses_arguments_that_would_make_a_malformed_event(stage):
    peer, bob = stage.enter("ann").peer, stage.enter("bob")
    session = session_of(stage, "bob")
    for method, arguments, cause in (
        (session.send_offer, ("ann", "t", SDP, 1), "peer_id .* not 'ann'"),
        (session.send_offer, (peer, SDP, "t", 1), "transport: "),
        (session.send_answer, (peer, "t", 1, SDP), "sdp: "),
        (session.send_answer, (peer, "t", "answer", 1), "begins with v=0"),
        (session.add_ice_candidate, ("t", peer, 1, [CANDIDATE]), "peer_id"),
        (session.add_ice_candidate, (peer, "t", 1, CANDIDATE), "candidates: Expected `array"),
        (session.add_ice_candidate, (peer, "t", [CANDIDATE], 1), "generation: "),
    ):
        with pytest.raises(ProtocolError, match=cause):
            method(*arguments)
    stage.plane.sessions.advance(stage.now)
    assert bob.take() == []


@pytest.mark.parametrize("form", ["name", "room_id", "room", "admin API", "roomInfo", "roomInfo as JSON"])
def test_assign_node_gives_the_participants_of_a_room_a_media_node(stage, call, form):
    bob = stage.enter("bob")
    room_info = {
        "name": "room",
        "room_id": {"room_id": "room"},
        "room": {"room": "room"},
        "admin API": {"id": "room", "participants": 1},
        "roomInfo": stage.plane.router.route(stage.plane.messages.make_message(bob, "roomInfo")),
        "roomInfo as JSON": bob.call("roomInfo"),
    }[form]
    assert call(stage.plane.streams.assign_node, room_info=room_info).node == "slow"
    assert session_of(stage, "bob").participant.media_at == "slow"


def test_assign_node_refuses_a_room_that_is_not_open(stage):
    with pytest.raises(ProtocolError, match="not open"):
        stage.plane.streams.assign_node("nowhere")
    with pytest.raises(TypeError, match="room_info"):
        stage.plane.streams.assign_node({})


async def test_transports_of_a_session_are_those_that_it_has_negotiated(stage, call):
    messages, bob = stage.plane.messages, stage.enter("bob")
    session, find = session_of(stage, "bob"), stage.plane.streams.get_transport_for_session
    assert call(find, session_id=session.session_id) == []
    await messages.handle_offer(messages.make_message(session, "sdpOffer", SFU_OFFER))
    (transport,) = call(find, session_id=session.session_id)
    assert (transport.node, transport.room, transport.peer, transport.transport) == ("slow", "room", bob.peer, "t")


async def test_injected_media_failure_closes_the_transports_that_the_stream_router_lists():
    media = SlowMedia()
    stage = Stage(node_settings(chaos=True), media={"slow": media})
    bob = stage.enter_with("bob", chaos=True)
    bob.request("sdpOffer", **SFU_OFFER)
    await stage.spawned.pop()
    bob.call("chaosInject", fault="mediaFail", scope="session", ttlS=1)
    assert media.closed == stage.plane.streams.get_transport_for_session(session_of(stage, "bob").session_id) != []


async def test_gateway_exchanges_messages_with_a_client_and_closes_its_socket(call):
    server = ClientGateway(GatewaySettings())
    async with running(server, call) as client:
        websocket = await server.accept()
        await client.send_str("from the client")
        assert await websocket.receive() == b"from the client"
        for message in ("text", b"bytes", {"a": 1}):
            call(server.handle_message, websocket=websocket, message=message)
            call(websocket.send, message=message)
        assert [await websocket.receive() for _ in range(3)] == [b"text", b"bytes", b'{"a":1}']
        assert [await client.receive_str() for _ in range(3)] == ["text", "bytes", '{"a":1}']
        with pytest.raises(TypeError, match="bytes, a string or a dict, not int"):
            websocket.send(1)
        with pytest.raises(TypeError, match=r"a ClientGateway has accepted, not aiohttp\..*WebSocketResponse"):
            server.handle_message(client, "text")
        websocket.close()
        assert (await client.receive()).data == 1000
        assert await websocket.receive() is None


async def test_dict_reaches_a_binary_client_as_messagepack(call):
    server = ClientGateway()
    async with running(server, call) as client:
        websocket = await server.accept()
        await client.send_bytes(b"\x80")
        await websocket.receive()
        websocket.send({"a": 1})
        assert msgspec.msgpack.decode(await client.receive_bytes()) == {"a": 1}


async def test_client_of_the_programs_own_gateway_meets_a_client_of_the_node(call):
    server = ClientGateway(GatewaySettings())
    async with (
        embed() as node,
        running(server, call) as bob,
        aiohttp.ClientSession() as http,
        http.ws_connect(node.url) as alice,
    ):
        join = {"room": "room", "token": node.make_token("alice", "room")}
        await alice.send_json({"jsonrpc": "2.0", "id": 1, "method": "join", "params": join})
        await alice.receive_json()
        websocket, handler = await server.accept(), node.message_handler
        handler.connected(websocket)
        message = handler.make_message(websocket, "join", {"room": "room", "token": node.make_token("bob", "room")})
        node.admission.validate(message)
        handler.handle_join(message)
        assert "bob" in await alice.receive_str()
        first, second = node.sessions.get_active_sessions()
        request = {"jsonrpc": "2.0", "id": 2, "method": "sendMessage", "params": {"topic": "chat", "data": "hello"}}
        node.router.route({**request, "sender": first})
        assert (await bob.receive_json())["params"]["data"] == "hello"
        assert node.streams.get_transport_for_session(second.session_id) == []
        node.gateway.handle_message(websocket, {"jsonrpc": "2.0", "id": 1, "method": "leave"})
        assert "result" in await bob.receive_json()
        handler.disconnected(websocket, 1000)
        assert node.sessions.get_active_sessions() == [first]
    with pytest.raises(RuntimeError, match="has stopped"):
        node.sessions.get_active_sessions()


@pytest.mark.parametrize("is_clustered", [False, True])
async def test_node_refuses_a_connection_that_was_not_registered_exactly_once(is_clustered, tmp_path, caplog):
    server = ClientGateway()
    settings = {"cluster.enabled": is_clustered, "cluster.port": 0, "node.state_dir": str(tmp_path)}
    settings["auth.keys"] = {"key": "0123456789abcdef" * 2}
    async with embed(settings=settings) as node, running(server, lambda run, **address: run(**address)) as client:
        websocket, handler = await server.accept(), node.message_handler
        with pytest.raises(TypeError, match="a ClientGateway has accepted"):
            handler.connected(client)
        node.gateway.handle_message(websocket, {"jsonrpc": "2.0", "id": 1, "method": "roomInfo"})
        assert "was not passed to connected()" in caplog.text
        assert (await client.receive()).data == 1011
        handler.connected(websocket)
        with pytest.raises(ValueError, match="already passed"):
            handler.connected(websocket)
        handler.disconnected(websocket, 1011)


def test_example_of_the_manual_joins_and_locks_a_room(capsys):
    runpy.run_path(str(ROOT / "examples/signaling/route.py"))
    assert capsys.readouterr().out == "ada is in garden\n{'locked': True}\n"


# --- requests of clients ---


def test_requests_of_clients_pass_through_the_four_entry_points(entered):
    stage = Stage()
    alice, bob = stage.enter("alice"), stage.enter("bob")
    for sender, method, params in (
        (alice, "sdpOffer", {"to": bob.peer, "direction": "p2p", "sdp": SDP}),
        (bob, "sdpAnswer", {"to": alice.peer, "sdp": SDP}),
        (alice, "iceCandidate", {"to": bob.peer, "candidates": [CANDIDATE]}),
    ):
        batch = [{"jsonrpc": "2.0", "method": method, "params": LINK | params}]  # the fast path takes no batch
        sender.receive(json.dumps(batch).encode())
    assert entered == ["handle_join", "handle_join", "handle_offer", "handle_answer", "handle_ice"]


def test_join_passes_through_its_entry_point_after_waiting_for_admission(entered):
    stage = Stage()
    stage.plane.admission.update_pressure(stage.now, {"memory": 1.0}, is_saturated=True)
    bob = stage.connect()
    request = bob.request("join", room="room", token=stage.token("bob"))
    assert (entered, bob.replies) == (["handle_join"], {})
    stage.now += 1
    stage.plane.admission.update_pressure(stage.now, {}, is_saturated=False)
    stage.plane.messages.finish_waiting_joins()
    assert bob.result(request)["you"]["identity"] == "bob"
    assert (entered, stage.plane.router.calls["join"]) == (["handle_join"] * 2, 1)


async def test_join_passes_through_its_entry_point_after_a_key_refresh(entered, monkeypatch):
    stage = Stage()

    def verify(token):
        monkeypatch.setattr(stage.plane.verifier, "verify", known_key)
        raise KeyRefreshPending(PendingOffer())

    known_key = stage.plane.verifier.verify
    monkeypatch.setattr(stage.plane.verifier, "verify", verify)
    bob = stage.connect()
    request = bob.request("join", room="room", token=stage.token("bob"))
    await stage.spawned.pop()
    assert bob.result(request)["you"]["identity"] == "bob"
    assert entered == ["handle_join"] * 2


async def test_messages_of_sockets_and_doors_pass_through_the_gateway_and_the_entry_point(entered, monkeypatch):
    handle_message = ClientGateway.handle_message

    def spy(self, websocket, message):
        entered.append("handle_message")
        handle_message(self, websocket, message)

    monkeypatch.setattr(ClientGateway, "handle_message", spy)
    async with (
        running_node(doors={"livekit": True}) as node,
        joined_client(node, "alice"),
        aiohttp.ClientSession() as http,
    ):
        assert entered == ["handle_message", "handle_join"]
        livekit_url = f"{node.url.removesuffix('/v1')}/rtc?protocol=15&access_token={node.token('bob', room='room')}"
        async with http.ws_connect(livekit_url) as bob:
            await bob.receive_bytes()
        assert entered[:4] == ["handle_message", "handle_join"] * 2
