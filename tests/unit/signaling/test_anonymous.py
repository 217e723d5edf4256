"""Anonymous clients: their identities, the rooms and methods that are open to them, and the limits of their addresses."""

import asyncio
from itertools import count
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from harness.simulation.plane import SDP, Client, Refusal, Stage, make_plane
from palaver.admin.views import participant_view, room_view
from palaver.auth.anonymous import AnonymousAccess, AnonymousHandshake
from palaver.features.agents.jobs import RoomJobs
from palaver.node.metrics import anonymous_metrics
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinAuthorizationRequest, JoinAuthorizationResponse
from palaver.settings import LiveSettings, Settings
from palaver.settings.rules import broken_rules
from palaver.signaling.administration import OPERATOR
from palaver.signaling.ports import JoinPolicy

PAGE = "https://game.example"
ROOM = "anonymous-garden"
_secrets = count()


def settings_with(groups: dict[str, Any] | None = None, **anonymous: Any) -> Settings:
    return node_settings(anonymous={"origins": (PAGE,)} | anonymous, **groups or {})


def new_pass() -> str:
    return f"anonymous~{next(_secrets):024}"


def connect(stage: Stage, address: str = "192.0.2.1", origin: str = PAGE) -> Client:
    client = stage.connect()
    client.address, client.anonymous = address, AnonymousHandshake((origin,), allows_tokens=False)
    return client


def enter(stage: Stage, room: str = ROOM, token: str = "", address: str = "192.0.2.1") -> Client:
    client = connect(stage, address)
    client.join(room, token=token or new_pass())
    return client


def reload(stage: Stage, **anonymous: Any) -> None:
    stage.plane.prepare(replace(stage.settings, anonymous=replace(stage.settings.anonymous, **anonymous)))()


def use_up_messages(client: Client, data: str = "") -> tuple[int, Refusal]:
    """Send messages until one is refused. Return the number of those that have passed, and the refusal."""
    for sent in range(10_000):
        try:
            client.call("sendMessage", topic="chat", data=data)
        except Refusal as refusal:
            return sent, refusal
    raise AssertionError("no message was refused")


@pytest.fixture
def stage() -> Stage:
    return Stage(settings_with())


# --- settings ---


def test_node_refuses_anonymous_clients_by_default_and_names_the_setting() -> None:
    with pytest.raises(Refusal, match=r"forbidden.*anonymous\.origins is empty"):
        enter(Stage())


@pytest.mark.parametrize(
    ("name", "value"), [("origins", "game.example/page"), ("rooms", ""), ("rooms", "cafe\u0301-*"), ("rooms", "a\n")]
)
def test_invalid_origins_and_patterns_are_reported(name: str, value: str) -> None:
    (error,) = broken_rules(settings_with(**{name: (value,)}))
    assert f"anonymous.{name}" in error.message


def test_origins_admit_listed_pages_and_programs_only_while_the_list_has_an_entry() -> None:
    live = LiveSettings(settings_with(origins=("https://*.example",)))
    access = AnonymousAccess(live)
    requests = [[], [PAGE], ["https://game.test"], ["null"], [PAGE, PAGE]]
    assert [*map(access.allows_origin, requests)] == [True, True, False, False, False]
    live.replace(node_settings())
    access.configure()
    assert not any(map(access.allows_origin, requests))


def test_only_the_star_is_special_in_a_pattern() -> None:
    access = AnonymousAccess(LiveSettings(settings_with(rooms=("[a]?.*", "cafe*", "*a*a*a*a*a*a*a*a*a*b"))))
    rooms = ["[a]?.x", "ab.x", "x[a]?.", "cafe", "cafe\u0301", "a" * 128]
    assert [room for room in rooms if access.allows_room(room)] == ["[a]?.x", "cafe"]


@pytest.mark.parametrize("change", [{"origins": ()}, {"origins": ("https://other.example",)}, {"rooms": ("game-*",)}])
def test_reload_ends_the_anonymous_sessions_that_it_forbids(stage: Stage, change: dict[str, Any]) -> None:
    anonymous, alice = enter(stage), stage.enter("alice", ROOM)
    reload(stage, messages_per_second=7)
    assert anonymous.is_open
    reload(stage, **change)
    stage.advance(1)
    assert anonymous.closed is not None
    assert anonymous.closed[0] == CloseCode.BAD_TOKEN
    assert f"anonymous.{next(iter(change))}" in anonymous.closed[1]
    assert [*stage.plane.sessions.rooms[ROOM].participants] == [alice.peer]


# --- identities ---


def test_identity_follows_from_the_secret_alone_and_the_first_client_is_no_moderator() -> None:
    token = new_pass()
    first, same, other = (connect(Stage(settings_with())).join(ROOM, token=each) for each in (token, token, new_pass()))
    assert first["you"]["identity"] == same["you"]["identity"] != other["you"]["identity"]
    assert (first["you"]["role"], first["room"]["call"]) == ("participant", "p2p")


def test_no_token_has_an_anonymous_identity_and_a_pass_is_no_token(stage: Stage) -> None:
    token = new_pass()
    identity = connect(stage).join(ROOM, token=token)["you"]["identity"]
    with pytest.raises(Refusal, match=r"token_invalid.*anonymous clients"):
        stage.enter(identity, ROOM)
    with pytest.raises(ProtocolError, match="not a JWT"):
        stage.plane.auth.verify_server(token)
    with pytest.raises(ProtocolError, match="not a JWT"):
        asyncio.run(stage.plane.auth.verify_at_door(token, "192.0.2.1", is_server=False))


@pytest.mark.parametrize("token", ["anonymous~", "anonymous~short", "anonymous~" + "a" * 65, "anonymous~" + "ä" * 20])
def test_malformed_secret_is_refused(stage: Stage, token: str) -> None:
    with pytest.raises(Refusal, match=r"token_invalid.*16 to 64"):
        enter(stage, token=token)


def test_page_of_an_anonymous_origin_cannot_use_a_token(stage: Stage) -> None:
    with pytest.raises(Refusal, match=r"forbidden.*gateway\.origins"):
        enter(stage, token=stage.token("alice"))


def test_connection_without_an_allowed_handshake_cannot_be_anonymous(stage: Stage) -> None:
    for client in stage.connect(), connect(stage, origin="https://other.example"):
        with pytest.raises(Refusal, match=r"anonymous\.origins does not list"):
            client.join(ROOM, token=new_pass())


# --- rooms and methods ---


def test_no_method_leads_outside_the_pattern_or_returns_a_token(stage: Stage) -> None:
    stage.enter("alice", "private")
    client, token = connect(stage), new_pass()
    assert not client.call("auth", token=token)["grants"]["roomJoin"]
    for params in {}, {"token": token}:
        with pytest.raises(Refusal, match=r"anonymous\.rooms: anonymous-\*"):
            client.join("private", **params)
    with pytest.raises(Refusal, match="roomList"):
        client.call("roomInfo", room="private")
    assert not client.call("validateToken", action="enter", room="private")["wouldAllow"]
    assert client.call("validateToken", action="enter", room=ROOM)["wouldAllow"]
    client.join(ROOM)
    for params in {}, {"token": token}:
        renewal = client.call("refreshToken", **params)
        assert "token" not in renewal
        assert renewal["grants"]["room"] == ROOM
    with pytest.raises(Refusal, match="same identity"):
        client.call("refreshToken", token=new_pass())


def test_move_leads_only_to_rooms_of_the_pattern(stage: Stage) -> None:
    peer = enter(stage).peer
    room = stage.plane.sessions.rooms[ROOM]
    token, claims = stage.plane.moves.authorize(room, room.participants[peer], "anonymous-2", None, OPERATOR)
    assert (token, claims.grants.room) == (None, "anonymous-2")
    with pytest.raises(ProtocolError, match=r"anonymous\.rooms"):
        stage.plane.moves.authorize(room, room.participants[peer], "private", None, OPERATOR)


@pytest.mark.parametrize("method", ["createInvitation", "startRecording", "claim", "videoStats", "traceEvent"])
def test_even_an_anonymous_moderator_cannot_use_costly_methods(stage: Stage, method: str) -> None:
    client = enter(stage)
    stage.enter("owner", ROOM, "owner").call("setRole", peer=client.peer, role="moderator")
    with pytest.raises(Refusal, match=f"anonymous client cannot call {method}"):
        client.call(method)


def test_anonymous_client_stays_out_of_calls_through_the_media_node(stage: Stage) -> None:
    stage.enter("alice", "anonymous-large")
    stage.plane.sessions.rooms["anonymous-large"].call = "node"
    with pytest.raises(Refusal, match="only enter peer-to-peer calls"):
        enter(stage, "anonymous-large")
    with pytest.raises(Refusal, match="cannot use the media node"):
        enter(stage).call("sdpOffer", transport="up", direction="send", sdp=SDP, generation=1)


def test_tracks_of_an_anonymous_client_are_announced_without_the_media_node() -> None:
    stage = Stage(settings_with(), media={"engine": object()})  # any use of this media node would fail
    listener, speaker = enter(stage), enter(stage)
    speaker.call("createProducer", transport="peers", mid="0", kind="audio", source="microphone")
    assert len(listener.take("producerAdded")) == 1


def test_anonymous_client_starts_no_agents() -> None:
    stage = Stage(settings_with({"rooms": {"agents": ("helper",)}}))
    enter(stage), stage.enter("alice", "private")
    assert [*stage.plane.sessions.features.rooms_with[RoomJobs]] == ["private"]


def test_anonymous_clients_cause_no_stored_records(stage: Stage) -> None:
    token = new_pass()
    replaced, client = enter(stage, token=token), enter(stage, token=token)
    identity = stage.plane.anonymous.claims_of(token).identity
    assert stage.plane.ends.find(ROOM, identity, replaced.ticket) is None
    client.call("sendMessage", topic="chat", data="hello", keep=True)
    client.call("leave", mayReturn=True)
    assert not stage.plane.rule_store.is_interrupted(ROOM)


def test_bans_and_locks_apply(stage: Stage) -> None:
    token = new_pass()
    client, owner = enter(stage, token=token), stage.enter("owner", ROOM, "owner")
    owner.call("kickUser", peer=client.peer, ban={})
    assert not client.is_open
    with pytest.raises(Refusal, match="banned"):
        enter(stage, token=token)
    owner.call("lockRoom")
    with pytest.raises(Refusal, match="room_locked"):
        enter(stage)


def test_application_decides_about_an_anonymous_join(stage: Stage) -> None:
    class Application(JoinPolicy):
        is_configured = True

        async def ask(self, question: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
            return JoinAuthorizationResponse(False, f"not {question.identity}")

    stage.plane = make_plane(stage, join_policy=Application())
    client = connect(stage)
    request = client.request("join", room=ROOM, token=new_pass())
    asyncio.run(stage.spawned.pop())
    with pytest.raises(Refusal, match="not palaver-anonymous-"):
        client.result(request)


# --- limits ---


def test_rooms_are_limited_by_ipv6_prefix_until_their_clients_are_gone() -> None:
    stage = Stage(settings_with(rooms_per_address=2))
    first = enter(stage, "anonymous-1", address="2001:db8::1")
    enter(stage, "anonymous-2", address="2001:db8::2")
    enter(stage, "anonymous-2", address="2001:db8::3")
    enter(stage, "anonymous-1", address="2001:db8:1::1")
    first.lose()
    with pytest.raises(Refusal, match=r"limit: anonymous\.rooms_per_address"):
        enter(stage, "anonymous-3", address="2001:db8::4")
    stage.advance(60)
    enter(stage, "anonymous-3", address="2001:db8::4")


def test_empty_room_counts_until_it_closes() -> None:
    stage = Stage(settings_with({"rooms": {"empty_seconds": 30.0}}, rooms_per_address=1))
    enter(stage).call("leave")
    with pytest.raises(Refusal, match="rooms_per_address"):
        enter(stage, "anonymous-2")
    stage.advance(31)
    assert stage.plane.anonymous.budget("192.0.2.1").names == 0
    enter(stage, "anonymous-2")


def test_participants_are_limited_but_a_reload_keeps_its_place() -> None:
    stage, token = Stage(settings_with(names_per_address=1)), new_pass()
    enter(stage, token=token), enter(stage, token=token)
    with pytest.raises(Refusal, match=r"anonymous\.names_per_address"):
        enter(stage)


def test_sockets_of_an_address_share_the_message_rate_also_on_the_fast_path() -> None:
    stage = Stage(settings_with(messages_per_second=2))
    first, second = enter(stage), enter(stage)
    second.call("sendMessage", topic="chat", data="", keep=True)  # the fast path passes this one on
    sent, refusal = use_up_messages(first)
    assert (sent, stage.plane.router.slow_calls["sendMessage"]) == (40 - 3, 2)
    assert "anonymous.messages_per_second" in str(refusal)
    assert use_up_messages(second)[0] == 0
    with pytest.raises(Refusal, match=r"anonymous\.messages_per_second"):
        enter(stage)
    enter(stage, address="192.0.2.2").call("sendMessage", topic="chat", data="")
    stage.advance(refusal.data["afterMs"] / 1000)
    assert use_up_messages(first)[0] == 1


def test_bytes_are_limited_with_the_padding_of_batches() -> None:
    stage = Stage(settings_with(message_bytes_per_second=1000))
    sent, refusal = use_up_messages(enter(stage), "x" * 2000)
    assert sent == 10
    assert "anonymous.message_bytes_per_second" in str(refusal)
    client = enter(stage, address="192.0.2.2")
    client.receive(msgspec.json.encode([{"jsonrpc": "2.0", "id": 0, "method": "roomInfo"}]) + b" " * 20_000)
    assert use_up_messages(client)[0] == 0


def test_flood_starves_neither_heartbeats_nor_resumes_and_cannot_use_them() -> None:
    stage, token = Stage(settings_with(messages_per_second=1)), new_pass()
    neighbour, flooder = enter(stage, token=token), enter(stage)
    for _ in range(30):
        stage.advance(1)
        use_up_messages(flooder)
        neighbour.call("heartbeat", t=1)
    neighbour.lose()
    resume = {"ticket": neighbour.ticket, "lastSeq": neighbour.seq}
    assert connect(stage).call("join", room=ROOM, token=token, resume=resume)["resumed"]
    for _ in range(10):
        flooder.call("heartbeat", t=1)
    with pytest.raises(Refusal, match="messages_per_second"):
        flooder.call("heartbeat", t=1)


def test_table_of_budgets_is_bounded_but_keeps_those_in_use() -> None:
    stage = Stage(settings_with({"limits": {"remembered_callers": 2}}))
    budget = stage.plane.anonymous.budget
    enter(stage).lose()
    budget("192.0.2.2").charge(1 << 30, stage.now)
    assert budget("192.0.2.2").charge(1, stage.now) is not None
    budget("192.0.2.3"), budget("192.0.2.4")
    assert budget("192.0.2.2").charge(1, stage.now) is None
    assert budget("192.0.2.1").names == 1


# --- clusters ---


def test_owner_checks_the_origin_and_successor_keeps_the_limits() -> None:
    cluster = Cluster("a", "b", "c", settings=settings_with(messages_per_second=1))
    cluster.enter_at("a", "alice", ROOM)
    owner, successor = cluster.owner(ROOM), cluster.successor(ROOM)
    (home,) = cluster.others(owner, successor)
    client = cluster.connect_at(home)
    client.anonymous = AnonymousHandshake((PAGE,), allows_tokens=False)
    request = client.request("join", room=ROOM, token=new_pass())
    cluster.advance(1)
    client.result(request)
    with pytest.raises(Refusal, match=r"gateway\.origins"):
        client.call("refreshToken", token=cluster.token("bob"))

    cluster.kill(owner)
    cluster.advance(3)
    plane = cluster.nodes[successor].plane
    assert plane.anonymous.budget(client.address).rooms == {ROOM: 1}
    assert "anonymous.messages_per_second" in str(use_up_messages(client)[1])
    plane.prepare(settings_with(origins=("https://other.example",)))()
    cluster.advance(1)
    assert client.closed is not None
    assert "anonymous.origins" in client.closed[1]


def test_operator_sees_anonymous_participants_and_the_setting_of_each_refusal() -> None:
    stage = Stage(settings_with(rooms_per_address=1, names_per_address=2, message_bytes_per_second=1000))
    first, second, _ = enter(stage), enter(stage), stage.enter("alice", ROOM)
    for room in ROOM, "anonymous-other", "private":
        with pytest.raises(Refusal):
            enter(stage, room)
    with pytest.raises(Refusal):
        connect(stage, origin="https://other.example").join(ROOM, token=new_pass())
    use_up_messages(first, "x" * 2000)
    second.call("leave")  # passes although the address has no budget left
    participants, refusals = (metric.samples for metric in anonymous_metrics(stage.plane))
    settings = ("origins", "rooms", "rooms_per_address", "names_per_address", "message_bytes_per_second")
    assert refusals == {(setting,): 1 for setting in settings} | {("messages_per_second",): 0}
    room = stage.plane.sessions.rooms[ROOM]
    assert participants[()] == room_view(room).anonymous == 1
    assert [participant_view(participant).anonymous for participant in room.participants.values()] == [True, False]
