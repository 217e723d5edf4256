"""The fast and the slow path of room messages give the same bytes, log, reply caches, webhook events, counters and charges."""

import json
from collections.abc import Callable
from itertools import product
from typing import Any, Final, get_args

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Stage, make_plane
from harness.simulation.relay_scenario import NullTracer, RelayScenario, count_native_messages
from palaver.cluster.rooms.replica.snapshot import event_records
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.conversation import MAX_DATA, SendMessageResult
from palaver.protocol.types import ChatMode, Role
from palaver.rooms.turns import SHARE_SECONDS, TurnScheduler
from palaver.signaling.admission import require_publishing
from palaver.signaling.handlers import conversation

LIMITS: Final = {"requests_per_second": 10, "request_burst": 12, "told_burst_bytes": 40_000, "errors_per_window": 1000}
MODERATOR: Final = 0


class MessageScenario(RelayScenario):
    """A moderator and two participants who send messages. A tracer disables the fast path."""

    def __init__(self, fast: bool, binary: tuple[bool, ...]) -> None:
        self.reported: list[Any] = []
        self.stage = Stage(
            node_settings(limits=LIMITS, events={"messages": ("reported",)}),
            observer=lambda change: self.reported.append((change.event, change.details)),
            tracer=None if fast else NullTracer(),
        )
        self.binary = binary
        self.clients = [
            self.stage.enter(f"user{number}", role="participant" if number else "moderator", binary=binary[number])
            for number in range(3)
        ]
        self.peers = [client.peer for client in self.clients]
        self.guests: list[Client] = []

    def apply_step(self, step: tuple[Any, ...]) -> None:
        what, by, *rest = step
        if what in ("wait", "lose", "resume", "slow", "heartbeat"):
            return super().apply_step(step)
        client = self.clients[by]
        if client.closed is not None:
            return None
        if what == "send":
            client.receive(*(self.request(client, *message) for message in rest[0]))
        elif what == "raw":
            message = self.request(client, {"topic": "t", "data": "@"}, 1, 0)
            client.receive(message.replace(b"\xa1@" if client.binary else b'"@"', rest[0][client.binary]))
        elif what == "spliced":
            place, text, params = rest
            message = self.request(client, params, 1, 0)
            place %= len(message)
            client.receive(message[:place] + text + message[place + len(text) :])
        elif what == "role":
            client.request("setRole", peer=self.peers[rest[0]], role=rest[1])
        elif what == "room":
            client.request("updateRoom", **rest[0])
        elif what == "grants":
            role = "participant" if by else "moderator"
            client.request("refreshToken", token=self.stage.token(f"user{by}", role, canPublishData=rest[0]))
        elif what == "guest":
            guest = self.stage.connect()
            self.guests.append(guest)
            token = self.stage.token(f'Zoë "{len(self.guests)}"', **rest[0])
            guest.request("join", room="room", token=token, **rest[1])
            guest.request("sendMessage", topic="t", data="hello")
        elif what == "guests leave":
            for guest in self.guests:
                if guest.closed is None:
                    guest.request("leave")
        return None

    def request(self, client: Client, params: dict[str, Any], id: Any, spaces: int) -> bytes:
        if isinstance(params.get("to"), int):
            params = params | {"to": [self.peers[params["to"]]]}
        return self.message(client, "sendMessage", params, None, id, spaces)

    def state(self) -> Any:
        room = self.room
        participants = room.participants.values() if room else ()
        return super().state() | {
            "bytes": [client.raw for client in (*self.clients, *self.guests)],
            "records": room and event_records(room, len(room.log)),
            "cached": [[*member.reply_cache.replies(SendMessageResult).items()] for member in participants],
            "history": [room.messages.visible_to(member) for member in participants if room],
            "tickets": [member.session.previous_ticket for member in participants],
            "reported": self.reported,
            "refused": self.stage.plane.admission.refused,
        }


EDGES: Final = [
    sign * (2**bits + step) for bits in (5, 7, 8, 15, 16, 31, 32) for step in (-1, 0, 1) for sign in (1, -1)
]
scalars = st.one_of(
    st.sampled_from([None, True, False, *EDGES, 2**63 - 1, -(2**63), 2**64 - 1, 1e-4, 1e15, 0.1, -0.0]),
    st.floats(),
    st.floats(-1e6, 1e6),
    st.text(max_size=8),
    st.sampled_from(['"\\/\b\f\n\r\t\x00\x1f\x7f', "😀 ü\u2028", "x" * 31, "x" * 32, "x" * 256, "ж" * 40]),
)
values = st.recursive(
    scalars,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=6,
)
LARGE: Final = [
    *("x" * size for size in (5000, MAX_DATA - 2, MAX_DATA - 1)),
    [{}] * 40,
    [0.5] * (MAX_DATA // 4 - 1),
    {str(number): number for number in range(16)},
    {str(number): number for number in range(65)},
    *(json.loads("[" * depth + "]" * depth) for depth in (16, 17, 31)),
]
RAW: Final = [
    (b'{"a":1,"a":2}', b"\x82\xa1a\x01\xa1a\x02"),
    (rb'"\ud83d"', b"\xa3\xed\xa0\xbd"),
    (rb'"\ud83d\u0041"', b"\xc4\x01x"),
    (rb'"\/\u00e9\uD83D\uDE00"', b"\xda\x00\x01x"),
    (b"1e2", b"\xca\x3f\xc0\x00\x00"),
    (b"-0", b"\xd3" + bytes(7) + b"\x05"),
    (b"1.50", b"\x81\x01\x02"),
    (b"18446744073709551616", b"\xd6\xff" + bytes(4)),
    *((number, b"\xc1") for number in (b"01", b"1.", b"-.5", b"-", b"1e999", b'"\n"', b"[1,]", b"nul")),
]
"""Data that the encoders of the clients would not write, as JSON and as MessagePack."""

senders = st.integers(0, 2)
ordinary = st.fixed_dictionaries(
    {"topic": st.just("t"), "data": values | st.sampled_from(LARGE)}, optional={"id": st.sampled_from("abcdefgh")}
)
unusual = st.fixed_dictionaries(
    {"topic": st.sampled_from(["t", "t", "reported", "", "é", 'a"b', "x" * 128, "x" * 129, 1]), "data": scalars},
    optional={
        "id": st.sampled_from([None, "a", "", "é", "\\", "x" * 129, 1]),
        "to": st.sampled_from([None, 0, 1, "moderators", []]),
        "keep": st.sampled_from([False, True, None]),
        "lossy": st.sampled_from([False, True]),
    },
)
messages = st.tuples(ordinary | ordinary | unusual, st.sampled_from([1, 2, "a", None]), st.integers(0, 2))
sends = st.tuples(st.just("send"), senders, st.lists(messages, min_size=1, max_size=3))
guests = st.tuples(
    st.just("guest"),
    senders,
    st.sampled_from([{}, {"hidden": True}, {"role": "observer"}, {"canPublishData": False}]),
    st.sampled_from([{}, {}, {"subscribe": "none"}, {"dataPackets": True}]),
)
changes = st.one_of(
    guests,
    st.tuples(st.sampled_from(["lose", "resume", "slow", "guests leave"]), senders),
    st.tuples(st.just("wait"), st.sampled_from([0.01, 1.0, 40.0])),
    st.tuples(st.just("heartbeat"), senders, st.just(0), st.just(5), st.just(1)),
    st.tuples(st.just("role"), st.just(MODERATOR), senders, st.sampled_from(["observer", "participant", "moderator"])),
    st.tuples(st.just("grants"), senders, st.booleans()),
    st.tuples(
        st.just("room"),
        st.just(MODERATOR),
        st.sampled_from(
            [{"listedPeers": 3}, *({"chat": mode} for mode in ("everybody", "participants", "moderators"))]
        ),
    ),
    st.tuples(st.just("raw"), senders, st.sampled_from(RAW)),
    st.tuples(
        st.just("spliced"),
        senders,
        st.integers(0, 999),
        st.sampled_from([b"", *(bytes([c]) for c in b'"\\,0}')]),
        ordinary,
    ),
)


def send(by: int, *data: Any, **params: Any) -> tuple[Any, ...]:
    return "send", by, [({"topic": "t", "data": value, **params}, 1, 0) for value in data]


def with_pauses(*steps: tuple[Any, ...]) -> list[tuple[Any, ...]]:
    """Return a script in which two participants send a message after each step, within their rate limits."""
    return [part for step in steps for part in (step, ("wait", 1.0), send(1, "one"), send(2, "two"))]


MIXED: Final = (False, False, True)


@settings(max_examples=30)
@given(st.lists(sends | changes, min_size=5, max_size=25), st.tuples(*[st.booleans()] * 3))
@example([send(1, *range(30)), ("wait", 1.0), send(1, 1, 2)], MIXED)
@example([send(1, *["x" * 9000] * 6), ("wait", 1.0), send(1, 1, 2)], MIXED)
@example(
    [
        send(1, 1, 2, id="a"),
        ("lose", 1),
        ("lose", 2),
        send(0, 3),
        ("resume", 1),
        ("resume", 2),
        send(1, 1, id="a"),
        send(2, 4, 5),
    ],
    MIXED,
)
@example(with_pauses(*(send(by, value) for value in (EDGES, *LARGE) for by in (1, 2))), MIXED)
@example(with_pauses(*(("raw", by, data) for data in RAW for by in (1, 2))), MIXED)
@example(with_pauses(send(1, 1), ("role", MODERATOR, 1, "observer"), ("grants", 2, False), ("grants", 2, True)), MIXED)
@example(with_pauses(send(1, 1, topic="reported"), ("room", MODERATOR, {"chat": "moderators"})), MIXED)
@example(with_pauses(("role", MODERATOR, 1, "observer"), ("room", MODERATOR, {"chat": "everybody"})), MIXED)
@example(
    with_pauses(
        ("guest", 0, {"hidden": True}, {}),
        ("room", MODERATOR, {"listedPeers": 3}),
        ("guest", 0, {}, {}),
        ("guests leave", 0),
    ),
    MIXED,
)
def test_fast_path_and_slow_path_of_room_messages_produce_the_same_state(
    script: list[tuple[Any, ...]], binary: tuple[bool, ...]
) -> None:
    fast, slow = MessageScenario(True, binary), MessageScenario(False, binary)
    for step in script:
        fast.apply_step(step)
        slow.apply_step(step)
    assert fast.state() == slow.state()
    assert slow.room is None or not count_native_messages(slow.room.log)


@pytest.mark.parametrize("sender", [1, 2], ids=["JSON", "MessagePack"])
@pytest.mark.parametrize("params", [{}, {"id": "chosen", "to": None, "keep": False}])
def test_ordinary_room_message_takes_the_fast_path_from_a_clients_first_one(
    sender: int, params: dict[str, Any]
) -> None:
    scenario = MessageScenario(True, MIXED)
    data = {"text": 'Grüße "😀"\n', "at": [-1.5, 2, None, True]}
    scenario.apply_step(send(sender, data, **params))
    assert count_native_messages(scenario.room.log) == 1
    received = [[event["data"] for event in client.take("message")] for client in scenario.clients]
    assert received == [[] if number == sender else [data] for number in range(3)]


def test_both_paths_apply_the_general_rights_for_every_role_grant_and_chat_mode() -> None:
    def outcome(check: Callable[[], bool]) -> bool | str:
        try:
            return check()
        except ProtocolError as error:
            return str(error)

    def general_rights() -> bool:
        require_publishing(sender.grants, room.role_in_chat(sender), "data")
        return not room.is_chat_closed_to(sender)

    scenario = MessageScenario(True, MIXED)
    room, sender = scenario.room, scenario.room.participants[scenario.peers[1]]
    usual = sender.grants
    changes = [{name: not value} for name, value in msgspec.structs.asdict(usual).items() if isinstance(value, bool)]
    for sender.role, mode, change in product(get_args(Role), get_args(ChatMode), [{}, *changes]):
        room.decide({("option", "", "chat"): mode}, "", by=None)
        sender.grants = msgspec.structs.replace(usual, **change)
        assert outcome(lambda: conversation._check_sender(room, sender)) == outcome(general_rights)


def test_new_rule_about_senders_also_holds_on_the_fast_path(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = MessageScenario(True, MIXED)
    monkeypatch.setattr(conversation, "_check_sender", lambda room, sender: sender.identity != "user1")
    for sender in (1, 2):
        scenario.apply_step(send(sender, sender))
    assert [event["data"] for event in scenario.clients[MODERATOR].take("message")] == [2]
    assert count_native_messages(scenario.room.log) == 1


def test_room_messages_on_the_fast_path_wait_when_their_room_has_used_its_share_of_a_turn() -> None:
    stage, next_turn = Stage(), []
    turns = TurnScheduler(lambda: sum(len(client.raw) for client in receivers) * SHARE_SECONDS * 0.3, next_turn.append)
    stage.plane, receivers = make_plane(stage, turns=turns), []
    alice, bob, carol, dave = (stage.enter(name, room) for name, room in zip("abcd", "rrss", strict=True))
    for sender in (alice, carol):
        sender.call("heartbeat", t=0)
    receivers += [bob, dave]
    request = {"jsonrpc": "2.0", "method": "sendMessage"}
    alice.receive(*(msgspec.json.encode(request | {"params": {"topic": "t", "data": number}}) for number in range(10)))
    carol.call("sendMessage", topic="t", data="other room")
    assert (count_native_messages(stage.plane.sessions.rooms["r"].log), len(dave.take("message"))) == (4, 1)
    while next_turn:
        next_turn.pop()()
    assert [event["data"] for event in bob.take("message")] == [*range(10)]
    assert count_native_messages(stage.plane.sessions.rooms["r"].log) == 10, "waiting messages keep the fast path"


def test_single_message_of_a_quiet_room_does_not_wait_for_a_round_of_busy_rooms() -> None:
    stage, next_turn = Stage(), []
    turns = TurnScheduler(lambda: sum(len(client.raw) for client in receivers) * SHARE_SECONDS * 0.3, next_turn.append)
    stage.plane, receivers = make_plane(stage, turns=turns), []
    rooms = [
        (stage.enter("sender", f"room {number}"), stage.enter("receiver", f"room {number}")) for number in range(9)
    ]
    receivers += [receiver for _, receiver in rooms]
    for sender, _ in rooms[:-1]:
        for number in range(10):
            sender.request("sendMessage", topic="t", data=number)
    quiet = rooms[-1][0]
    request = quiet.request("sendMessage", topic="t", data=0)
    assert request not in quiet.replies
    next_turn.pop()()
    assert request in quiet.replies and not receivers[-2].take("message")
    while next_turn:
        next_turn.pop()()
    for receiver in receivers[:-1]:
        assert [event["data"] for event in receiver.take("message")] == [*range(10)]
