import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import asdict

from harness.inputs.candidates import ENDS, FORMS
from palaver.client import ConnectionLost, Event
from palaver.client.codec import Codec, Message
from palaver.client.events import BACKLOG, EventStream
from palaver.client.room import Room


@pytest.mark.parametrize(
    ("code", "reconnect"),
    [(1006, True), (1001, True), (1011, True), (4001, True), (4499, True), (4500, False), (4999, False)],
)
def test_websocket_close_code_determines_whether_the_client_reconnects(code: int, reconnect: bool) -> None:
    assert ConnectionLost(code).reconnect is reconnect


@given(st.binary(max_size=200), st.sampled_from(["json", "msgpack"]))
def test_client_message_codec_decodes_arbitrary_bytes_or_raises_value_error(data: bytes, encoding: str) -> None:
    try:
        messages = Codec(encoding).decode(data)
    except ValueError:
        return
    assert all(isinstance(message, Message) for message in messages)


@pytest.mark.parametrize("encoding", ["json", "msgpack"])
def test_client_message_codec_round_trips_a_json_rpc_request(encoding: str) -> None:
    codec = Codec(encoding)
    (message,) = codec.decode(codec.request(7, "join", {"room": "r"}))
    assert (message.id, message.method, message.params) == (7, "join", {"room": "r"})


@pytest.mark.parametrize("form", [*FORMS, *ENDS], ids=str)
def test_client_parses_ice_candidates_in_every_wire_format(form: object) -> None:
    from palaver.client.peer_call import _Candidate
    from palaver.rtc.connection import mline_of, parse_candidate

    candidate = _Candidate.from_wire(form)  # type: ignore[arg-type]
    assert mline_of(candidate, ["0", "1"]) in (None, 0)
    assert (parse_candidate(candidate.candidate) is None) == (form in ENDS)


async def test_client_drops_events_for_a_slow_reader_and_reports_their_count() -> None:
    stream = EventStream()
    for number in range(BACKLOG + 3):
        stream.put(Event("e", {"number": number}))
    assert await anext(stream) == Event("eventsDropped", {"count": 3})
    assert (await anext(stream))["number"] == 3


PEERS = st.sampled_from(["me", "a", "b", "c"])
PRODUCERS = st.sampled_from(["p", "q", "r"])
ROLES = st.sampled_from(["observer", "participant", "owner"])
EVENTS = st.one_of(
    st.builds(lambda p: Event("peerJoined", {"peer": p, "identity": p}), PEERS),
    st.builds(lambda n, p: Event(n, {"peer": p}), st.sampled_from(["peerLeft", "peerSuspended", "peerResumed"]), PEERS),
    st.builds(
        lambda i, p: Event("producerAdded", {"id": i, "peer": p, "kind": "audio", "source": "microphone"}),
        PRODUCERS,
        PEERS,
    ),
    st.builds(
        lambda n, i: Event(n, {"id": i}),
        st.sampled_from(["producerClosed", "producerPaused", "producerResumed"]),
        PRODUCERS,
    ),
    st.builds(
        lambda p, name: Event("peerUpdated", {"peer": p, "name": name, "attributes": {"hand": name}, "by": "a"}),
        PEERS,
        st.sampled_from(["", "x", "y"]),
    ),
    st.builds(lambda p, role: Event("peerRole", {"peer": p, "role": role, "by": "a"}), PEERS, ROLES),
    st.builds(lambda role: Event("youRole", {"role": role, "grants": {"canPublish": role != "observer"}}), ROLES),
    st.builds(
        lambda n: Event("roomUpdated", {"attributes": {"topic": str(n)}} | ({"maxPeers": n} if n else {})),
        st.integers(0, 2),
    ),
    st.sampled_from([Event("roomLocked", {"mode": "knock"}), Event("roomUnlocked", {})]),
    st.sampled_from([Event("recordingStarted", {}), Event("recordingEnded", {})]),
    st.just(Event("somethingNew", {"x": 1})),
)


def reply(room: Room | None = None) -> dict[str, object]:
    """The join reply that a node would give for this picture of the room."""
    you = {"peer": "me", "identity": "me", "role": "owner", "grants": {}}
    head = {"id": "r", "epoch": 1, "locked": False}
    if room is not None:
        you |= {"name": room.you.name, "attributes": room.you.attributes, "role": room.you.role}
        you["grants"] = room.grants
        head |= {"locked": room.locked, "attributes": room.attributes, "lock": room.mode}
        head |= {"recorded": True} if room.recorded else {}
        head |= {} if room.max_peers is None else {"maxPeers": room.max_peers}
    return {
        "you": you,
        "room": head,
        "peers": [{"peer": each.id, **asdict(each)} for each in room.peers.values()] if room else [],
        "producers": [asdict(each) for each in room.producers.values()] if room else [],
    }


def lived(events: list[Event]) -> Room:
    """A room after these events, without those that no node sends: nobody produces who is not there."""
    room = Room(reply())
    for event in events:
        if event.name != "producerAdded" or event["peer"] in room.peers:
            room.apply(event)
    return room


@given(st.lists(EVENTS), st.lists(EVENTS))
def test_events_derived_from_a_snapshot_turn_the_old_room_state_into_the_new(
    before: list[Event], after: list[Event]
) -> None:
    """Whoever only hears events sees what the room shows."""
    old, listener, new = lived(before), lived(before), lived(after)
    for event in old.replace(reply(new)):
        listener.apply(event)
    assert (old.peers, old.producers) == (new.peers, new.producers)
    assert (listener.peers, listener.producers) == (new.peers, new.producers)
    you = ("name", "role", "attributes")
    assert [getattr(listener.you, each) for each in you] == [getattr(new.you, each) for each in you]
    room = ("attributes", "grants", "locked", "max_peers", "recorded")
    assert [getattr(listener, each) for each in room] == [getattr(new, each) for each in room]
    assert "me" not in listener.peers
