"""Two copies of a room merge their decisions by history: a stale value changes nothing, and a lost conflict is reported."""

from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import Stage
from harness.simulation.slow_media import SlowMedia
from palaver.admin.room_state import MAX_STATE_BYTES, StateBlock, read_state, write_state
from palaver.cluster.rooms.replica.continuation import continue_room, merge_copy
from palaver.cluster.rooms.replica.snapshot import (
    NO_STANDINGS,
    UNUSED_FIELDS,
    ParticipantRecord,
    RoomRecord,
    Snapshot,
    room_record,
)
from palaver.features.recording.feature import Recordings
from palaver.features.recording.state import requested_id
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.conversation import UpdatePeer, UpdateRoom
from palaver.protocol.methods.media_control import MuteTarget
from palaver.protocol.methods.room_admin import KickUser, SetRole
from palaver.rooms.observer import RoomChangeEvent
from palaver.rooms.rule_values import PreparedRoomSettings, RoomLock
from palaver.rooms.rules.kinds import KINDS
from palaver.rooms.rules.room_rules import KEPT_DELETED_KEYS, KEPT_DELETED_PARTICIPANT_KEYS
from palaver.signaling.administration import OPERATOR, Principal, mute_as, unmute_as
from unit.rooms.test_standings import copy_of

ADA, EVE = (Principal(name, "hidden", OPERATOR.rank) for name in ("ada", "eve"))
LOCKED = RoomLock("closed")


class Side:
    """Node with one copy of a room, in which Ben is. Without a snapshot, the node opens the room."""

    def __init__(self, snapshot: Snapshot | None = None, partition: str = "serve") -> None:
        self.events: list[RoomChangeEvent] = []
        settings = node_settings(rooms={"partition": partition}, recording={"folder": "recordings"})
        self.stage = Stage(settings, observer=self.events.append, media={"slow": SlowMedia()})
        self.plane, self.admin = self.stage.plane, self.stage.plane.administration
        if snapshot is None:
            self.client = self.stage.enter("ben")
        else:
            continue_room(self.plane, snapshot, 0.0)
        self.room = self.plane.sessions.rooms["room"]

    @property
    def ben(self) -> Any:
        return self.room.find_participant("ben")

    def fork(self) -> Side:
        return Side(copy_of(self.stage), self.stage.settings.rooms.partition)

    def merge(self, *others: Side) -> list[tuple[str, Any, Any]]:
        """Return author, value and kept value of each overruled decision."""
        for snapshot in [copy_of(other.stage) for other in others]:
            merge_copy(self.plane, snapshot, 0.0)
        events = [event for event in self.events if event.event == "decision_overruled"]
        return [(event.by.identity, event.details.value, event.details.kept) for event in events]


def mute(side: Side, target: MuteTarget, is_muted: bool, by: Principal) -> None:
    (mute_as if is_muted else unmute_as)(side.room, by, target)


def record(side: Side, is_recorded: bool, by: Principal) -> None:
    recordings = side.plane.sessions.features.get(Recordings).controller
    recordings.start(side.room, actor=by) if is_recorded else recordings.stop(side.room, by)


# fmt: off
CASES: dict[str, tuple[Callable[[Side, Any, Principal], object], Callable[[Side], Any], Any, Any]] = {
    "lock": (lambda side, value, by: side.admin.set_lock(side.room, value, by), lambda side: side.room.lock, LOCKED, None),
    "role": (
        lambda side, value, by: side.admin.set_role(side.room, SetRole(side.ben.peer, value), by),
        lambda side: side.ben.role, "observer", "presenter",
    ),
    "grant": (
        lambda side, value, by: side.admin.set_grants(side.room, side.ben, JoinGrants(can_publish=value), by),
        lambda side: side.ben.grants.can_publish, False, True,
    ),
    "mute": (
        lambda side, value, by: mute(side, MuteTarget(peer=side.ben.peer, source="camera"), value, by),
        lambda side: side.room.mutes.covers("ben", "camera"), True, False,
    ),
    "room_mute": (
        lambda side, value, by: mute(side, MuteTarget(all_except=[], source="camera"), value, by),
        lambda side: side.room.mutes.covers("ben", "camera"), True, False,
    ),
    "recording": (record, lambda side: bool(requested_id(side.room)), True, False),
    "option": (
        lambda side, value, by: side.admin.update_room(side.room, UpdateRoom(max_peers=value), by),
        lambda side: side.room.max_peers or 0, 5, 0,
    ),
    "attribute": (
        lambda side, value, by: side.admin.update_room(side.room, UpdateRoom({"consent": value}), by),
        lambda side: side.room.attributes.get("consent"), "yes", None,
    ),
    "participant_attribute": (
        lambda side, value, by: side.admin.update_peer(side.room, side.ben, UpdatePeer(attributes={"hand": value}), by),
        lambda side: side.ben.attributes.get("hand"), "up", None,
    ),
    "participant_name": (
        lambda side, value, by: side.admin.update_peer(side.room, side.ben, UpdatePeer(name=value), by),
        lambda side: side.ben.name, "Ben", "Benjamin",
    ),
}
"""Functions that make and read each kind of decision, with two values of which the first is the stricter."""
# fmt: on


def test_every_field_of_a_room_and_a_participant_has_a_kind_of_decision_or_is_no_decision() -> None:
    others = """
        id epoch version knocks closed timer_deadlines last_leave_reason speakers incarnation term_history call leases media_at
        jobs recording_problem
        peer identity subscribe closed_ids lost_producers quality session transports producers consumers sent_messages kicks
        changed unreported_changes encodings is_unlisted joined_at traits data_client media_session is_listed_for_chat decisions
    """
    fields = {*RoomRecord.__struct_fields__, *ParticipantRecord.__struct_fields__}
    effects = {"name", "role", "grants", "recording", "recording_status", "recording_store"}
    assert fields - {*others.split(), *UNUSED_FIELDS} == NO_STANDINGS.keys() | effects
    assert KINDS.keys() - CASES.keys() == {"kick", "removal", "deletion", "plan", "state"}


@pytest.mark.parametrize("kind", CASES)
def test_a_side_that_has_decided_nothing_changes_nothing(kind: str) -> None:
    decide, read, *values = CASES[kind]
    for before, after in values, values[::-1]:
        for stale_wins in True, False:
            decide(stale := Side(), before, ADA)
            decide(active := stale.fork().fork(), after, EVE)
            active = active.fork()
            winner, loser = (stale, active) if stale_wins else (active, stale)
            assert (winner.merge(loser, loser), read(winner)) == ([], after)


@pytest.mark.parametrize("kind", CASES)
@pytest.mark.parametrize(("partition", "second"), [("serve", EVE), ("serve", ADA), ("refuse", EVE)])
def test_a_conflict_ends_alike_on_both_sides_and_is_reported_once(kind: str, partition: str, second: Principal) -> None:
    decide, read, strict, lax = CASES[kind]
    early = Side(partition=partition)
    late, idle = early.fork(), early.fork()
    decide(early, strict, ADA)
    late.stage.advance(1.0)
    decide(late, lax, second)  # for most kinds, this changes nothing on its side
    is_stricter_kept = (partition, second) == ("serve", EVE) and KINDS[kind].is_right
    copy_of_early = early.fork()
    for winner, others in (early, (idle, late, late)), (late, (copy_of_early, idle, copy_of_early)):
        assert [author for author, _, _ in winner.merge(*others)] == ["eve" if is_stricter_kept else "ada"]
    assert read(early) == read(late) == (strict if is_stricter_kept else lax)


def test_a_room_that_was_opened_anew_gets_the_decisions_about_the_room_and_its_people() -> None:
    kinds = [kind for kind in CASES if not kind.startswith("participant")]  # these belong to a session
    for anew_wins in True, False:
        original, anew = Side(), Side()
        anew.stage.advance(1.0)
        anew.stage.enter("ben")
        original.stage.advance(2.0)
        for kind in kinds:
            CASES[kind][0](original, "presenter" if kind == "role" else CASES[kind][2], ADA)
        winner, loser = (anew, original) if anew_wins else (original, anew)
        assert winner.merge(loser) == []
        assert winner.ben.role == "presenter"
        assert [kind for kind in kinds if kind != "role" and CASES[kind][1](winner) != CASES[kind][2]] == []


def write(side: Side, *defaults: str, **fields: str) -> None:
    write_state(side.room, StateBlock("token", "version", fields, [*defaults]))


def test_the_state_merges_by_field_and_a_conflict_is_reported_without_its_content() -> None:
    write(early := Side(), "hands", hands="[]", quiz="1", note="1")
    late = early.fork()
    write(early, hands='["ada"]', quiz="2", note="", topic='"set"')
    late.stage.advance(1.0)
    write(late, "topic", topic='"default"', quiz="3")
    copy_of_early = early.fork()
    for winner, loser in (early, late), (late, copy_of_early):
        assert winner.merge(loser, loser) == [("operator", None, None)]
        assert [event.details.key for event in winner.events if event.event == "decision_overruled"] == ["quiz"]
        assert read_state(winner.room) == {"hands": '["ada"]', "quiz": "3", "topic": '"set"'}


def test_a_state_that_a_merge_has_made_too_large_can_only_shrink() -> None:
    one, large = Side(), "1" * (MAX_STATE_BYTES - 100)
    write(other := one.fork(), theirs=large)
    write(one, ours=large)
    one.merge(other)
    with pytest.raises(ProtocolError, match="at most 65536 bytes"):
        write(one, more="1")
    write(one, ours=large[1:])
    assert read_state(one.room) == {"ours": large[1:], "theirs": large}


def test_rules_in_force_outlast_any_number_of_deleted_keys() -> None:
    write(side := Side(), quiz="1")
    stale = side.fork()
    for decide, _, strict, _ in CASES.values():
        decide(side, strict, ADA)
    in_force = {*side.room.rules.table}
    side.stage.advance(1.0)
    for number in range(KEPT_DELETED_KEYS):
        side.admin.update_room(side.room, UpdateRoom({str(number): None}), ADA)
        side.room.decide({("state", "", str(number)): ""}, "ada", "")
    assert in_force <= side.room.rules.table.keys()
    assert KEPT_DELETED_KEYS <= len(side.room.rules.table) - len(in_force) <= 1.2 * KEPT_DELETED_KEYS
    assert stale.merge(side.fork()) == []
    assert [kind for kind, (_, read, strict, _) in CASES.items() if read(stale) != strict] == []


def test_inherited_settings_yield_to_decisions() -> None:
    original, anew = Side(), Side()
    anew.room.rules.start_with(PreparedRoomSettings({"topic": "planned", "agenda": "planned"}, LOCKED, max_peers=9), 1)
    original.admin.set_lock(original.room, None, ADA)
    original.admin.update_room(original.room, UpdateRoom({"topic": None}, max_peers=3), ADA)
    assert anew.merge(original) == []
    assert (anew.room.lock, anew.room.attributes, anew.room.max_peers) == (None, {"agenda": "planned"}, 3)


def test_a_promotion_after_a_demotion_outlasts_the_merge_and_a_reload() -> None:
    for stale_wins in True, False:
        CASES["role"][0](stale := Side(), "observer", ADA)
        CASES["role"][0](active := stale.fork(), "presenter", ADA)
        winner, loser = (stale, active) if stale_wins else (active, stale)
        winner.merge(loser)
        assert winner.stage.connect().join(token=winner.stage.token("ben"))["you"]["role"] == "presenter"


def test_a_kick_holds_after_a_further_takeover() -> None:
    for stale_wins in True, False:
        stale = Side()
        stale.stage.enter("carol")
        active = stale.fork()
        active.admin.kick(active.room, KickUser(active.ben.peer), ADA)
        winner, loser = (stale, active.fork()) if stale_wins else (active.fork(), stale)
        winner.merge(loser)
        assert [*winner.room.peer_of] == ["carol"]


def test_a_lifted_mute_turns_on_no_microphone() -> None:
    for stale_wins in True, False:
        stale = Side()
        stale.client.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
        mute(stale, MuteTarget(peer=stale.ben.peer), True, ADA)
        mute(active := stale.fork(), MuteTarget(peer=stale.ben.peer), False, ADA)
        winner, loser = (stale, active) if stale_wins else (active, stale)
        winner.merge(loser)
        assert (winner.ben.producers["mic"].paused_by_moderator, winner.ben.producers["mic"].paused_by_self) == (
            False,
            True,
        )


def test_a_decision_about_a_participant_outlasts_a_timeout_on_the_deciding_side() -> None:
    for stale_wins in True, False:
        stale = Side()
        active = stale.fork()
        active.stage.enter("carol")
        CASES["participant_attribute"][0](active, "up", ADA)
        active.stage.advance(60.0)
        assert active.ben is None
        winner, loser = (stale, active) if stale_wins else (active, stale)
        winner.merge(loser)
        assert winner.ben.attributes == {"hand": "up"}


def test_own_attributes_stay_out_of_the_rooms_records_and_their_history_is_bounded() -> None:
    side = Side()
    size = len(msgspec.msgpack.encode(room_record(side.room)))
    for number in range(2 * KEPT_DELETED_PARTICIPANT_KEYS):
        side.stage.advance(1.0)
        side.client.call("updatePeer", attributes={f"key{number}": "x", f"key{number - 1}": None})
    assert len(side.ben.decisions) == KEPT_DELETED_PARTICIPANT_KEYS + 1
    assert side.room.rules.table == {}
    assert len(msgspec.msgpack.encode(room_record(side.room))) < size + 10


def test_a_merge_keeps_attributes_beyond_the_limit() -> None:
    one = Side()
    other = one.fork()
    for side, key in (one, "one"), (other, "other"):
        side.admin.update_room(side.room, UpdateRoom({key: "x" * 10_000}), ADA)
    assert (one.merge(other), {*one.fork().room.attributes}) == ([], {"one", "other"})
    with pytest.raises(ProtocolError, match="at most"):
        one.admin.update_room(one.room, UpdateRoom({"more": "x"}), ADA)
    assert one.admin.update_room(one.room, UpdateRoom({"one": None}), ADA).changed
