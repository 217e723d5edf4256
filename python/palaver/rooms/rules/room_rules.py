"""Rules of a room: a table of decisions, and the views that follow from the table."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, cast

from palaver.protocol.types import Source
from palaver.protocol.webhooks import SOURCES, WebhookActor, WebhookDecision
from palaver.rooms.chat_rules import OPEN_CHAT
from palaver.rooms.decisions import (
    UNKNOWN_AUTHOR,
    Decision,
    Key,
    Register,
    Table,
    encode_value,
    initial_table,
    merge_tables,
    next_stamp,
    resolve,
)
from palaver.rooms.observer import EXTERNAL_ACTOR, OPERATOR
from palaver.rooms.participant import Participant
from palaver.rooms.rights import ModeratorMutes, RoleDemotions
from palaver.rooms.room import Room
from palaver.rooms.rule_values import DEFAULT_OPTIONS, RECORDING, PreparedRoomSettings, RoomLock, Values
from palaver.rooms.rules.kinds import KINDS, RuleChange
from palaver.rooms.standings import Standings

if TYPE_CHECKING:
    from palaver.rooms.replica import Snapshot
    from palaver.rooms.session_manager import SessionManager

KEPT_DELETED_KEYS: Final = 900
"""Number of deleted keys that a room's table keeps for merges. The limits of the views bound the other keys."""
KEPT_DELETED_PARTICIPANT_KEYS: Final = 16
"""Number of deleted keys that a participant's table keeps, which is replicated with every change of the participant."""


class RuleViews:
    """Table of decisions with its decoded values. Only the kinds write to these views."""

    __slots__ = (
        "attributes",
        "chat_rules",
        "is_ordered",
        "lock",
        "mutes",
        "options",
        "plan",
        "removed",
        "returning",
        "role_revocations",
        "standings",
        "table",
    )

    def __init__(self, is_ordered: bool) -> None:
        self.is_ordered = is_ordered
        """Whether a majority accepts each decision, as with `refuse`, so that the last of several rivals applies."""
        self.table: Table = {}
        self.lock: RoomLock | None = None
        self.attributes: dict[str, str] = {}
        self.options = DEFAULT_OPTIONS
        self.plan: PreparedRoomSettings | None = None
        self.mutes = ModeratorMutes()
        self.role_revocations = RoleDemotions()
        self.chat_rules = OPEN_CHAT
        self.removed: dict[tuple[str, str], None] = {}
        """Identities that have lost an admission, each with "lock" or "invitation", oldest first."""

        # These two are no decisions, because they change with joins and leaves.
        self.standings = Standings()
        self.returning: dict[str, float] = {}
        """Identities that have lost their session to a shutdown or failure, each with the time until which it may pass the lock
        once, in seconds since the Unix epoch."""

    def load(self, table: Table) -> None:
        """Add the keys of a table that are missing here. The room must not have reported its start or takeover yet."""
        added = [key for key in table if key not in self.table and key[0] in KINDS]
        added.sort(key=lambda key: table[key][-1].stamp.at)  # full views drop their oldest entries
        self.table = table | self.table
        self.update_views({key: self.resolve(key, table[key]) for key in added})

    def update_views(self, values: Values) -> None:
        for (kind, who, name), value in values.items():
            KINDS[kind].store(self, who, name, value)

    def resolve(self, key: Key, register: Register) -> Any:
        """Return the value of a register that is not empty."""
        kind = KINDS[key[0]]
        if len(register) == 1:
            return kind.decode(register[0].value)
        is_ordered = self.is_ordered and not any(rival.stamp.author.startswith(UNKNOWN_AUTHOR) for rival in register)
        return resolve(register, kind.decode, None if is_ordered else kind.stricter)


NO_RULES: Final = RuleViews(is_ordered=False)


class RoomRules(RuleViews):
    """Rules of one room, which need not be open.

    `decide` makes decisions, and `merge` takes those of another copy. Both end in `_apply`, which changes table and views.
    In an open room, `_apply` also enforces the values, notifies the participants, and marks the keys for replication.
    """

    __slots__ = ("_id", "_manager", "_trim_above", "clock_base", "revision", "term")

    def __init__(self, id: str, manager: SessionManager, clock_base: float) -> None:
        super().__init__(manager.settings.rooms.partition == "refuse")
        self._id, self._manager = id, manager
        self._trim_above = KEPT_DELETED_KEYS
        self.revision = 0
        """Number of changes at this node."""
        self.term = 0
        """Id of this node's ownership of the room, for the stamps of decisions."""
        self.clock_base = clock_base
        """Difference between the room's clock and this node's monotonic clock, in seconds. The room's clock starts at the Unix
        time and moves with the room, so that its copies order their decisions alike even if the nodes' clocks differ."""

    @property
    def time(self) -> int:
        """Time on the room's clock, in microseconds since the Unix epoch."""
        return int((self._manager.now() + self.clock_base) * 1e6)

    @property
    def _room(self) -> Room | None:
        room = self._manager.rooms.get(self._id)
        return room if room is not None and room.rules is self else None

    def start_with(self, plan: PreparedRoomSettings, epoch: int) -> None:
        """Give a room that is opening the values of a plan, except for keys that the room has already."""
        values = {key: value for key, value in plan.as_values().items() if value is not None and key not in self.table}
        self.table |= initial_table(values, epoch)
        self.update_views(values)

    def decide(self, values: Values, author: str, by: str | None, participant: Participant | None = None) -> None:
        """Make and apply decisions. A request must decide even a value that stays the same, which may differ in another copy.

        `author` is an identity, or empty for a value that yields to any rival. `by` is the actor for the events. None skips the
        effect, for a caller that knows more than the value, such as the reason of a kick. `participant` is given for its profile.
        """
        table, now = self._table_of(participant), self.time
        registers: Table = {
            key: (Decision(next_stamp(table.get(key, ()), author, self.term, now), encode_value(value)),)
            for key, value in values.items()
        }
        self._apply(registers, values, by, participant)

    def merge(self, theirs: Table, remote: Snapshot | None = None, participant: Participant | None = None) -> None:
        """Apply the decisions of another copy, and report the overruled ones. `remote` is the whole copy, if known."""
        self.is_ordered = self._manager.settings.rooms.partition == "refuse"  # the setting can be reloaded
        ours = {**self._table_of(participant)}
        merged = merge_tables(ours, theirs)
        # Participants who come from the other copy still lack the effects of this copy's decisions.
        registers = {
            key: register
            for key, register in merged.items()
            if register != ours.get(key) or (remote is not None and (register != theirs.get(key) or key == RECORDING))
        }
        values = {key: self.resolve(key, registers[key]) for kind in KINDS for key in registers if key[0] == kind}
        self._apply(registers, values, EXTERNAL_ACTOR, participant, is_merge=True, remote=remote)
        for key, value in values.items():
            self._report_overruled(key, value, merged[key], [ours.get(key, ()), theirs.get(key, ())])

    def merge_standings(self, theirs: Standings, their_table: Table) -> None:
        """Take the standings of another copy, before `merge` takes its table. Those that come from an outdated role end."""
        merged = merge_tables(self.table, their_table)
        for standings, table in (self.standings, self.table), (theirs, their_table):
            standings.forget(
                key[1]
                for key, register in table.items()
                if key[0] == "role" and self.resolve(key, register).role != self.resolve(key, merged[key]).role
            )
        self.standings.merge(theirs)
        if (room := self._room) is not None:
            room.trim_standings(self._manager.wall())
            self._manager.index.note_standings(room)

    def _table_of(self, participant: Participant | None) -> Table:
        return self.table if participant is None else participant.decisions or {}

    def _apply(
        self,
        registers: Table,
        values: Values,
        by: str | None,
        participant: Participant | None,
        *,
        is_merge: bool = False,
        remote: Snapshot | None = None,
    ) -> None:
        if not registers:
            return
        room, table = self._room, self._table_of(participant)
        table.update(registers)
        self.revision += 1
        if room is None or by is None:
            self.update_views(values)
        else:
            effects: dict[Callable[[RuleChange], None], Values] = {}
            for key, value in values.items():
                effects.setdefault(KINDS[key[0]].apply, {})[key] = value
            for apply, group in effects.items():
                apply(RuleChange(room, self._manager, group, by, is_merge, remote))
        if participant is not None:
            if None in values.values():
                self._trim(table, KEPT_DELETED_PARTICIPANT_KEYS)
            participant.decisions = table
            participant.session.mark_changed()
        elif (room := self._room) is not None:  # a kick may have closed the room
            if len(table) > self._trim_above:
                room.mark_rules_changed(self._trim(table, KEPT_DELETED_KEYS))
                self._trim_above = max(KEPT_DELETED_KEYS, len(table)) * 10 // 9  # so that few decisions need the sort
            room.mark_rules_changed(registers)
            self._manager.index.note_standings(room)
            self._manager.on_rules_changed(room, values)

    def _trim(self, table: Table, kept: int) -> list[Key]:
        """Drop and return the deleted keys except the newest `kept`. Kinds of a later release count as deleted."""

        def is_deleted(key: Key) -> bool:
            kind, who, name = key
            return kind not in KINDS or KINDS[kind].is_deleted(self, who, name, self.resolve(key, table[key]))

        dropped = sorted(filter(is_deleted, table), key=lambda key: table[key][-1].stamp.at)[:-kept]
        for key in dropped:
            del table[key]
        return dropped

    def _report_overruled(self, key: Key, value: Any, merged: Register, sides: list[Register]) -> None:
        """Report the rivals that have lost against `value`. One that had already lost in its copy was reported there."""
        kind_name, identity, name = key
        kind, room = KINDS[kind_name], self._room
        name = SOURCES[cast(Source, name)] if kind_name.endswith("mute") else name
        for rival in merged:
            author, lost, kept = rival.stamp.author, kind.show(kind.decode(rival.value)), kind.show(value)
            if room is None or lost == kept or not author or author.startswith(UNKNOWN_AUTHOR):
                continue
            if all(lost == kind.show(self.resolve(key, side)) for side in sides if rival in side):
                lost, kept = (None, None) if kind_name == "state" else (lost, kept)
                by = WebhookActor(author, OPERATOR if author == OPERATOR else room.peer_of.get(author, ""))
                room.observe(
                    "decision_overruled", by=by, details=WebhookDecision(kind_name, lost, kept, identity, name)
                )
