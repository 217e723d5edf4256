"""Rooms that an operator has configured before their first join, with their opening hours.

A room gets the planned settings when the first participant joins. Changes by moderators last until the meeting ends.
Changes to the plan also apply to the open room.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final, NamedTuple

import msgspec
from msgspec import UNSET
from msgspec.structs import asdict, replace

from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.conversation import UpdateRoom
from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom
from palaver.protocol.methods.room_admin import RoomVersionResult
from palaver.records.open_room_store import OpenRoomStore
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.records.rule_store import NO_RECORD, RuleStore
from palaver.records.write_queue import Change, durable
from palaver.rooms.reserved import REGISTRY, check_not_reserved
from palaver.rooms.rights import Claims
from palaver.rooms.room import Room
from palaver.rooms.rule_values import (
    LOCK,
    PreparedRoomSettings,
    RoomOptions,
    StoredRules,
    Values,
    new_lock,
    setting_values,
)
from palaver.rooms.rules.room_rules import NO_RULES, RoomRules, RuleViews
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.timers import Timer
from palaver.signaling.administration import OPERATOR, ModerationService, Principal, check_not_moved
from palaver.signaling.admission import changed_attributes, check_attributes
from palaver.signaling.stream_router import StreamRouter

ENTRY_KIND: Final = "room"
ROOM_EXPIRED: Final = "the room has expired"

_encode: Final = msgspec.msgpack.Encoder().encode
_decoder: Final = msgspec.msgpack.Decoder(PreparedRoomSettings)


class PreparedRoom(NamedTuple):
    """Stored settings of a room that the operator has configured in advance, whether or not the room is open."""

    id: str
    version: int
    plan: PreparedRoomSettings


@dataclass(eq=False, repr=False)
class PreparedRooms:
    """Registry of the rooms that the operator has configured in advance. `wall()` returns seconds since the Unix epoch."""

    store: ReplicatedEntryStore
    sessions: SessionManager
    streams: StreamRouter
    administration: ModerationService
    rule_store: RuleStore
    wall: Callable[[], float]

    def __post_init__(self) -> None:
        self.writes = self.store.writes
        self.open_rooms = OpenRoomStore(self.store, self.sessions)
        self._closing_timers: dict[str, Timer] = {}
        """Timers that close open rooms at their scheduled closing time, by room name."""
        self.store.subscribe(ENTRY_KIND, self._on_entry_changed)

    # --- interface for the operator ---

    def get(self, id: str) -> PreparedRoom | None:
        self.store.catch_up()
        return self._get_loaded(id)

    def _get_loaded(self, id: str) -> PreparedRoom | None:
        entry = self.store.get(ENTRY_KIND, id)
        return _prepared(entry) if entry is not None and entry.is_active(self.wall()) else None

    def names_after(self, id: str) -> Iterator[str]:
        """Return the names of the prepared rooms that sort after `id`, in order, for pagination."""
        self.store.catch_up()
        return (entry.id for entry in self.store.after(ENTRY_KIND, id))

    @durable
    def prepare(self, request: PrepareRoom) -> Change[PreparedRoom]:
        """Store the settings of a future room. Raise ProtocolError conflict, forbidden, invalid_params, limit or unavailable."""
        if self.get(request.id) is not None:
            raise ProtocolError("conflict", "this room is prepared already: change it, or close it first")
        check_attributes(request.attributes)
        plan, earlier = _apply_changes(PreparedRoomSettings(), request), self.store.get(ENTRY_KIND, request.id)
        has_expired = earlier is not None and not earlier.gone
        if has_expired and request.id not in self.sessions.rooms and self.rule_store.is_interrupted(request.id):
            yield from self.rule_store.drop(request.id)  # the meeting has expired during its interruption
        return (yield from self._put(request.id, plan))

    @durable
    def change(self, id: str, request: ChangeRoomSettings) -> Change[RoomVersionResult]:
        """Change a room, whether open or only prepared.

        Raise ProtocolError not_found, conflict for an outdated version, wrong_state for fields that only prepared rooms
        have, invalid_params, too_large or unavailable.
        """
        room, prepared = self.sessions.find_room(id), self.get(id)
        if prepared is None:
            room = self.administration.find_room(id)
            prepared_only = request.lock, request.call, request.opens_at, request.ends_at, request.empty_s
            if any(value is not UNSET for value in prepared_only):
                raise ProtocolError("wrong_state", "this room is not prepared: use POST /v1/rooms to prepare it")
            return self.administration.update_room(room, request, OPERATOR)
        version = prepared.version if room is None else room.version
        if request.if_version not in (None, version):
            raise ProtocolError("conflict", "the room has changed meanwhile", version=version)
        plan = _apply_changes(prepared.plan, request)
        if room is None:  # checks the limits with the attributes that moderators had set
            changed_attributes(self.entry_rules(id).attributes, request.attributes)
        has_changed = plan != prepared.plan
        if has_changed:
            prepared = yield from self._put(id, plan)
            check_not_moved(room)
            room = self.sessions.find_room(id)
        # Moderators may have changed the room.
        if room is None:
            values = setting_values(request.attributes, request) | ({} if request.lock is UNSET else {LOCK: plan.lock})
            self.rule_store.decide_for_closed(id, values, OPERATOR.identity)
            return RoomVersionResult(prepared.version, has_changed)
        self.administration.update_room(room, replace(request, if_version=None), OPERATOR)
        if request.lock is not UNSET:
            self.administration.set_lock(room, plan.lock, OPERATOR)
        return RoomVersionResult(room.version, has_changed or room.version != version)

    @durable
    def close(self, id: str, reason: str) -> Change[int]:
        """Close a room and delete its prepared and saved settings, even if its closing time has passed.

        Return how many participants were in the room. Raise ProtocolError not_found, or unavailable if the deletion
        cannot be written.
        """
        self.store.catch_up()
        room, entry = self.sessions.find_room(id), self.store.get(ENTRY_KIND, id)
        if room is None and self.rule_store.is_interrupted(id):
            yield from self.rule_store.drop(id)
        elif (entry is None or entry.gone) and not self.open_rooms.has(id):
            room = self.administration.find_room(id)
        if room is None or self.sessions.capacity.is_ending(id):  # otherwise the record ends with the room
            yield from self.open_rooms.drop(id)
        yield from self.store.drop(ENTRY_KIND, id)
        check_not_moved(room)
        room = self.sessions.find_room(id)
        return 0 if room is None else self.administration.close_room(room, OPERATOR, reason)

    def open(self, id: str, plan: PreparedRoomSettings, wait_seconds: float, actor: Principal = OPERATOR) -> Room:
        """Open a room with the settings `plan`, and close it again unless somebody joins within `wait_seconds`.

        If the room is already open, prepared or saved, only the attributes and options of `plan` apply. Raise
        ProtocolError forbidden, room_not_open, room_over, node_draining, limit or too_large.
        """
        check_attributes(plan.attributes)
        if actor is not OPERATOR or plan.max_peers is not None:
            check_not_reserved(id)
        self.check_opening_hours(id)
        room = self.sessions.find_room(id)
        if room is None:
            room = self.sessions.open_room(id, self.streams.kind_of_call(plan.call), plan, wait_seconds)
            if room.plan is plan:
                return room
        update = UpdateRoom({**plan.attributes}, **asdict(RoomOptions.read(plan)))
        self.administration.update_room(room, update, actor)
        return room

    def _put(self, id: str, plan: PreparedRoomSettings) -> Change[PreparedRoom]:
        check_not_reserved(id)
        opens, ends = plan.opens_at, plan.ends_at
        if ends is not None and ends <= max(self.wall(), opens or 0.0):
            rule = "a room must close after it opens, and in the future"
            raise ProtocolError("invalid_params", rule, path="$.endsAt")
        return _prepared((yield from self.store.put(ENTRY_KIND, id, _encode(plan), ends)))

    # --- interface for joins ---

    def check_creation(self, claims: Claims, id: str) -> None:
        """Raise ProtocolError not_found if a room does not exist, and the holder of a token may not create it."""
        if self.sessions.settings.rooms.auto_create or claims.grants.room_create or id in self.sessions.rooms:
            return
        if not (id.startswith(REGISTRY) or self.get(id) or self.open_rooms.has(id)):
            # By the first words, livekit-client tells this 404 from that of a server without /rtc/v1.
            raise ProtocolError("not_found", "requested room does not exist, and rooms.auto_create is off")

    def check_opening_hours(self, id: str) -> None:
        """Raise ProtocolError room_not_open or room_over outside of a prepared room's opening hours, or unavailable."""
        if id not in self.sessions.rooms:  # the changes of an open room are made by its owner
            self.store.catch_up()
        entry = self.store.get_reliably(ENTRY_KIND, id)
        if entry is None or entry.gone or id.startswith(REGISTRY):
            return
        now, plan = self.wall(), _decode_plan(entry)
        if not entry.is_active(now):
            raise ProtocolError("room_over", endedAt=entry.until)
        if plan.opens_at is not None and now < plan.opens_at:
            after = math.ceil((plan.opens_at - now) * 1000)
            opens = f"{datetime.fromtimestamp(plan.opens_at, UTC):%Y-%m-%d %H:%M} UTC"
            message = f"the room is not open yet: it opens at {opens}"
            raise ProtocolError("room_not_open", message, after_ms=after, opensAt=plan.opens_at)

    def entry_rules(self, id: str) -> RuleViews:
        """Return the rules of entry with which a room would open."""
        self.store.catch_up()
        plan, record = self._plan_for(id), self.rule_store.find(id)
        has_rules = record is not NO_RECORD or (plan is not None and plan.lock is not None)
        return self._load_rules(id, record, plan, 0) if has_rules else NO_RULES

    def apply_to_new_room(self, room: Room) -> None:
        """Give a room that is opening its stored rules and prepared settings, if any.

        `check_opening_hours` must have run before, which loads the settings that other workers have stored.
        """
        self.open_rooms.follow(room.id)
        plan, record = self._plan_for(room.id), self.rule_store.find(room.id)
        if record is not NO_RECORD:
            rules = self._load_rules(room.id, record, plan, room.log.epoch)
            rules.term, room.rules = room.rules.term, rules
        elif plan is not None:
            room.rules.start_with(plan, room.log.epoch)
        else:
            return
        call = room.call if record.saved is None else record.saved.call
        room.call = self.streams.kind_of_call((plan and plan.call) or call)
        self._schedule_end(room)
        if record is not NO_RECORD:
            self.rule_store.reopened(room, record)

    def _load_rules(self, id: str, record: StoredRules, plan: PreparedRoomSettings | None, epoch: int) -> RoomRules:
        rules = self.rule_store.load(id, record, has_prepared_lock=plan is not None and plan.lock is not None)
        if plan is not None and record.saved is not None:
            rules.apply(rules.propose(_changes_of(rules, plan), ""))
        if plan is not None or record.saved is not None:  # without a plan, a token's `roomConfig` would apply
            rules.start_with(plan or PreparedRoomSettings(), epoch)
        return rules

    # --- open rooms ---

    def apply_to_open_room(self, room: Room) -> None:
        self.open_rooms.follow(room.id)
        if (plan := self._plan_for(room.id)) is not None:
            room.decide(_changes_of(room.rules, plan), "", OPERATOR.peer)
        self._schedule_end(room)

    def _plan_for(self, id: str) -> PreparedRoomSettings | None:
        """Return the prepared settings of a room. Those that an earlier release has stored for a registry never apply."""
        prepared = None if id.startswith(REGISTRY) else self._get_loaded(id)
        return None if prepared is None else prepared.plan

    def _on_entry_changed(self, entry: VersionedEntry) -> None:
        if (room := self.sessions.rooms.get(entry.id)) is not None:
            self.apply_to_open_room(room)

    def _schedule_end(self, room: Room) -> None:
        if (timer := self._closing_timers.pop(room.id, None)) is not None:
            timer.cancel()
        ends = None if room.plan is None else room.plan.ends_at
        if ends is not None:
            when = self.sessions.now() + ends - self.wall()
            self._closing_timers[room.id] = self.sessions.timers.call_at(when, lambda: self._end(room.id))

    def _end(self, id: str) -> None:
        self._closing_timers.pop(id, None)
        room = self.sessions.rooms.get(id)
        if room is not None and room.plan is not None and room.plan.ends_at is not None:
            if self.wall() >= room.plan.ends_at:
                self.sessions.close_room(room, ROOM_EXPIRED)
            else:  # the system clock was changed
                self._schedule_end(room)


def _changes_of(rules: RoomRules, plan: PreparedRoomSettings) -> Values:
    """Return the settings that the operator has changed since a room's previous plan. Unrelated changes by moderators remain.

    Each copy of the room applies the change when it learns of it, so the values must be decided without an author.
    """
    if rules.plan is not None:
        plan = replace(plan, departure_seconds=rules.plan.departure_seconds)
    before, after = rules.plan.as_values() if rules.plan else {}, plan.as_values()
    changes = {key: after.get(key) for key in before | after if before.get(key) != after.get(key)}
    try:
        changed_attributes(rules.attributes, {key[2]: value for key, value in changes.items() if key[0] == "attribute"})
    except ProtocolError:  # Attributes set by moderators may leave no space for the new ones.
        changes = {key: value for key, value in changes.items() if key[0] != "attribute"}
    return changes


def _decode_plan(entry: VersionedEntry) -> PreparedRoomSettings:
    """Decode the prepared settings in a stored entry. Return default settings if a newer release wrote an unknown format."""
    try:
        return _decoder.decode(entry.body)
    except msgspec.DecodeError:
        return PreparedRoomSettings(ends_at=entry.until)


def _prepared(entry: VersionedEntry) -> PreparedRoom:
    return PreparedRoom(entry.id, entry.version, _decode_plan(entry))


def _apply_changes(plan: PreparedRoomSettings, request: PrepareRoom | ChangeRoomSettings) -> PreparedRoomSettings:
    lock = request.lock
    requested = {
        "lock": lock if lock is UNSET or lock is None else new_lock(lock, plan.lock),
        "call": request.call,
        "opens_at": request.opens_at,
        "ends_at": request.ends_at,
        "empty_seconds": request.empty_s,
    }
    changes = {name: value for name, value in requested.items() if value is not UNSET}
    return replace(plan.apply(request), attributes=changed_attributes(plan.attributes, request.attributes), **changes)
