"""Room snapshots contain all room state except what is local to a process."""

import msgspec
import pytest
from msgspec.structs import replace

from harness.simulation.plane import Stage, make_plane
from harness.simulation.replication_check import ReplicationCheckStage
from palaver.cluster.rooms.replica import snapshot as replica
from palaver.cluster.rooms.replica.continuation import continue_room
from palaver.features.agents.jobs import Heartbeats, RoomJobs
from palaver.features.leases.table import RoomLeases
from palaver.features.livekit_data.feature import DataClients
from palaver.features.recording.state import RecordingState
from palaver.rooms.participant import Participant
from palaver.rooms.peer_to_peer import PeerConnection
from palaver.rooms.session import SignalingSession
from palaver.rooms.tracks import Consumer, Producer, WebRtcTransport

LEFT_BEHIND = {
    SignalingSession: {
        "participant": "is made of the seat",
        "room": "is made of the seat",
        "corked_at": "within a request",
        "awaits_join_reply": "within a request",
        "backlog": "the next owner asks for new offers",
        "failed_auths": "before a seat",
        "is_joining": "before a seat",
        "unindex": "before a seat",
        "blocked_channels": "are blocked anew, by the token's timer",
        "timers": "are set anew, by lost_at",
        "token_timers": "are set anew, by renews_at",
    },
    Participant: {
        "reply_cache": "are kept by kind",
        "peer_connections": "are made of the connections",
        "peer_connections_opened": "are made of the connections",
        "seatless_peers": "are reported again after the resume",
        "consumer_counts": "is counted anew",
        "stats": "are measured anew",
        "history": "the next owner starts a new one",
        "trace_subscription": "are subscribed to anew",
        "media_error_times": "are counted anew",
        "logged_error_times": "are counted anew",
        "address": "is noted anew",
        "shown_grants": "are derived from the grants",
        "media_rights": "are derived from the role and the grants",
        "chatted_at": "protects packets that this process holds",
        "caught_up_seq": "belongs to a batch of this process",
    },
    WebRtcTransport: {
        "answer": "was the media node's",
        "negotiated_with": "only saves work, so a new owner declares the media again",
        "pending_generation": "is asked for again",
        "offers_in_flight": "is asked for again",
    },
    PeerConnection: {"asked_to_repeat": "the next owner asks again"},
    Producer: {
        "peer": "is the seat's",
        "identity": "is the seat's",
        "older_duplicates": "are found by their age",
        "consumers": "say what they receive",
        "viewers": "are counted anew",
        "backup_viewers": "are counted anew",
    },
    Consumer: {"peer": "is the seat's", "source": "is named by `of`"},
}
RECORDS = {
    SignalingSession: replica.SessionRecord,
    Participant: replica.ParticipantRecord,
    WebRtcTransport: replica.TransportRecord,
    PeerConnection: replica.PeerConnectionRecord,
    Producer: replica.ProducerRecord,
    Consumer: replica.ConsumerRecord,
}


@pytest.mark.parametrize("kind", LEFT_BEHIND)
def test_every_field_of_a_class_in_the_room_snapshot_is_replicated_or_explicitly_excluded(kind: type) -> None:
    fields = set(kind.__annotations__ if kind is PeerConnection else getattr(kind, "__struct_fields__", kind.__slots__))
    kept = set(RECORDS[kind].__struct_fields__)
    assert fields - kept == set(LEFT_BEHIND[kind])


def test_every_room_field_is_replicated_or_explicitly_excluded(stage: Stage) -> None:
    stage.enter("alice")
    room = stage.plane.sessions.rooms["room"]
    components = {"dispatcher", "media", "negotiation", "messages"}
    whole = {
        "rules",
        "participants",
        "retained",
        "connections",
        "log",
        "peer_of",
        "producers",
        "timers",
        "disconnected",
        "uncounted",
        "anonymous_count",
        "dependents",
        "message_readers",
        "parts",
        "issued_number",
        "subscribers",
        "_participants_at",
        "_sessions",
        "_auto_subscribed",
        "_ack_heap",
    }
    of_the_process = {
        "__weakref__",
        "dirty_records",
        "_data_channels",
        "_spare_channels",
        "data_sources",
        "lost_node",  # the next owner evacuates the media nodes that it lacks
        "deliver",
        "faults",
        "departed",
        "has_moved",
        "opened_at",
        "router",
        "notify",
        "trace_subscribers",
        "throttle",
        "undelivered_events",
        "work",
        "listed",
        "audience",
        "_host",
        "_listed_info",
        "_context",
        "_send_lossy",
        "_observer",
        "_on_change",
        "_pending",
        "_queued_writes",
        "_room",
        "_timers",
    }
    known = set(room.__slots__).union(*(vars(getattr(room, name)) for name in components)) - components
    assert known - set(replica.RoomRecord.__struct_fields__) == whole | of_the_process


SAVED_AND_LOCAL = {
    RecordingState: (
        {"requested_id", "status", "store", "problem"},
        {"reports", "is_watched", "_end_reason", "_replaced"},
    ),
    RoomJobs: ({"by_id"}, {"_host"}),
    Heartbeats: (set(), {"by_peer"}),
    RoomLeases: ({"table"}, {"_host", "_sessions", "_timer"}),
    DataClients: ({"by_peer"}, {"_feature", "_senders"}),
}


def test_every_field_of_a_part_is_replicated_or_explicitly_excluded(stage: Stage) -> None:
    stage.enter("alice")
    room = stage.plane.sessions.rooms["room"]
    assert stage.plane.sessions.features.feature_of.keys() == SAVED_AND_LOCAL.keys()
    for kind, (saved, local) in SAVED_AND_LOCAL.items():
        assert vars(room.part(kind)).keys() == {"room", *saved, *local}


def test_successor_node_restored_from_a_room_snapshot_gives_the_same_replies_as_the_owner() -> None:
    """The stage compares each answer with that of a successor, which has nothing but the records."""
    stage = ReplicationCheckStage()
    alice, bob = stage.enter("alice", role="owner"), stage.enter("bob", binary=True)
    bob.call("createProducer", id="cam", transport="send", kind="video", source="camera", allow=["alice"])
    alice.call("createConsumer", id="c", producer="cam", transport="recv")
    alice.call("mute", target={"peer": bob.peer, "source": "camera"})
    alice.call("networkQuality", rttMs=900, lossUp=0.3)
    alice.call("setRole", peer=bob.peer, role="observer")
    alice.call("lockRoom", mode="knock", admit=["dave"])
    bob.lose()
    stage.advance(5.0)
    back = stage.connect(bearer=stage.token("bob"), binary=True)
    back.resume(bob)
    stage.advance(1800.0)
    assert [each["event"] for each in back.take("youToken")] == ["youToken"]
    alice.call("roomInfo")
    assert stage.successions == 9


def test_room_snapshot_with_extra_fields_of_a_later_release_can_be_decoded(stage: Stage) -> None:
    stage.enter("alice")
    known = replica.take_snapshot(stage.plane.sessions.rooms["room"])
    later = [*msgspec.msgpack.decode(msgspec.msgpack.encode(known)), "what this release does not know"]
    again = msgspec.msgpack.decode(msgspec.msgpack.encode(later), type=replica.Snapshot)
    assert again.participants[0].identity == "alice"


def test_room_can_be_taken_over_although_its_event_log_has_kinds_of_a_later_release(stage: Stage) -> None:
    """As by a node that is upgraded last. Its clients resume, and get a snapshot where they would have needed such an event."""
    alice = stage.enter("alice", role="owner")
    missed = alice.seq
    for name in ("one", "two", "three"):
        alice.call("updateRoom", attributes={"slide": name})
    known = replica.take_snapshot(stage.plane.sessions.rooms["room"])
    strange = replace(known.events[-2], kind="somethingNew")
    successor = make_plane(stage)
    continue_room(successor, replace(known, events=[*known.events[:-2], strange, known.events[-1]]), 0.0)
    log = successor.sessions.rooms["room"].log
    assert (log.seq, log.after(missed)) == (known.seq, None)
    assert [entry.seq for entry in log.after(known.seq - 1)] == [known.seq]
