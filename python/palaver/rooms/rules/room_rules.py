"""Rules of a room: a table of decisions, and the views that follow from the table."""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Any, Final, cast

from msgspec import Struct

from palaver.protocol.types import Source
from palaver.protocol.webhooks import SOURCES, WebhookDecision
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
from palaver.rooms.rights import Claims, ModeratorMutes, RoleDemotions, is_moderator
from palaver.rooms.rule_values import DEFAULT_OPTIONS, RECORDING, PreparedRoomSettings, RoomLock, Values
from palaver.rooms.rules.kinds import KINDS
from palaver.rooms.standings import Member, Standings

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

        # These two have no registers, because they change with joins and leaves. Only the methods of RoomRules change them.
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


class RuleChanges(Struct, frozen=True):
    """Decisions that are about to enter a table."""

    table: Table
    """Table of the room, or of one participant's profile."""
    registers: Table
    values: Values
    is_merge: bool = False
    overruled: list[tuple[str, WebhookDecision]] = []
    """Decisions that have lost in a merge, each with its author."""


class RoomRules(RuleViews):
    """Rules of one room, which need not be open. Knows neither the room nor its participants.

    `propose` and `compare` change nothing, and return changes. `RuleEnforcer` applies those to an open room, and `apply` to
    a closed one. `now` is in seconds since the Unix epoch.
    """

    __slots__ = ("_clock", "_trim_above", "checked", "clock_base", "revision", "term")

    def __init__(self, clock: Callable[[], float], clock_base: float, *, is_ordered: bool) -> None:
        super().__init__(is_ordered)
        self._clock = clock
        self._trim_above = KEPT_DELETED_KEYS
        self.checked: Table = {}
        """Lock and `maxPeers` with which the participants have entered, where a merge has changed them since. A stored record
        can arrive before the copy of the room that tells who was a newcomer."""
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
        return int((self._clock() + self.clock_base) * 1e6)

    def start_with(self, plan: PreparedRoomSettings, epoch: int) -> None:
        """Give a room that is opening the values of a plan, except for keys that the room has already."""
        values = {key: value for key, value in plan.as_values().items() if value is not None and key not in self.table}
        self.table |= initial_table(values, epoch)
        self.update_views(values)

    # --- decisions ---

    def propose(self, values: Values, author: str, profile: Table | None = None) -> RuleChanges:
        """Return new decisions for the room's table, or for that of a participant's profile."""
        table, now = self.table if profile is None else profile, self.time
        registers: Table = {
            key: (Decision(next_stamp(table.get(key, ()), author, self.term, now), encode_value(value)),)
            for key, value in values.items()
        }
        return RuleChanges(table, registers, values)

    def compare(self, theirs: Table, profile: Table | None = None, *, has_participants: bool = False) -> RuleChanges:
        """Return what a merge with the table of another copy changes. `has_participants`: that copy's participants join."""
        ours = self.table if profile is None else profile
        merged = merge_tables(ours, theirs)
        # Participants who come from the other copy still lack the effects of this copy's decisions.
        registers = {
            key: register
            for key, register in merged.items()
            if register != ours.get(key) or (has_participants and (register != theirs.get(key) or key == RECORDING))
        }
        values = {key: self.resolve(key, registers[key]) for kind in KINDS for key in registers if key[0] == kind}
        overruled = [
            loser
            for key, value in values.items()
            for loser in self._find_overruled(key, value, merged[key], [ours.get(key, ()), theirs.get(key, ())])
        ]
        return RuleChanges(ours, registers, values, is_merge=True, overruled=overruled)

    def commit(self, changes: RuleChanges) -> None:
        """Enter changes into their table. The caller must then pass their values to `update_views`."""
        changes.table.update(changes.registers)
        if self.checked and not changes.is_merge:
            self.checked = {key: register for key, register in self.checked.items() if key not in changes.registers}
        self.revision += 1

    def apply(self, changes: RuleChanges) -> None:
        """Apply changes to the rules of a room that is not open."""
        self.commit(changes)
        self.update_views(changes.values)

    def trim(self, changes: RuleChanges) -> list[Key]:
        """Drop and return the oldest deleted keys of a changed table, if it has too many."""
        table = changes.table
        if table is not self.table:
            return self._trim(table, KEPT_DELETED_PARTICIPANT_KEYS) if None in changes.values.values() else []
        if len(table) <= self._trim_above:
            return []
        dropped = self._trim(table, KEPT_DELETED_KEYS)
        self._trim_above = max(KEPT_DELETED_KEYS, len(table)) * 10 // 9  # so that few decisions need the sort
        return dropped

    def _trim(self, table: Table, kept: int) -> list[Key]:
        """Drop and return the deleted keys except the newest `kept`. Kinds of a later release count as deleted."""

        def is_deleted(key: Key) -> bool:
            kind, who, name = key
            return kind not in KINDS or KINDS[kind].is_deleted(self, who, name, self.resolve(key, table[key]))

        dropped = sorted(filter(is_deleted, table), key=lambda key: table[key][-1].stamp.at)[:-kept]
        for key in dropped:
            del table[key]
        return dropped

    def _find_overruled(
        self, key: Key, value: Any, merged: Register, sides: list[Register]
    ) -> Iterator[tuple[str, WebhookDecision]]:
        """Yield the rivals that have lost against `value`. One that had already lost in its copy was reported there."""
        kind_name, identity, name = key
        kind = KINDS[kind_name]
        name = SOURCES[cast(Source, name)] if kind_name.endswith("mute") else name
        for rival in merged:
            author, lost, kept = rival.stamp.author, kind.show(kind.decode(rival.value)), kind.show(value)
            if lost == kept or not author or author.startswith(UNKNOWN_AUTHOR):
                continue
            if all(lost == kind.show(self.resolve(key, side)) for side in sides if rival in side):
                lost, kept = (None, None) if kind_name == "state" else (lost, kept)
                yield author, WebhookDecision(kind_name, lost, kept, identity, name)

    # --- standings, and identities that may return ---

    def restore_standings(self, standings: Standings, returning: Mapping[str, float]) -> None:
        self.standings, self.returning = standings, dict(returning)

    def merge_standings(self, theirs: Standings, their_table: Table) -> None:
        """Take the standings of another copy, before its table is merged. Those that come from an outdated role end."""
        merged = merge_tables(self.table, their_table)
        for standings, table in (self.standings, self.table), (theirs, their_table):
            standings.forget(
                key[1]
                for key, register in table.items()
                if key[0] == "role" and self.resolve(key, register).role != self.resolve(key, merged[key]).role
            )
        self.standings.merge(theirs)

    def record_join(self, member: Member, claims: Claims, wall: Callable[[], float]) -> None:
        """Use up the standing and the return of a participant who joins, or who presents a token with another role."""
        if self.standings.by_identity:
            self.standings.record_join(member, claims)
        if self.returning:
            self.returning.pop(member.identity, None)
            if self.returning and next(reversed(self.returning.values())) <= wall():  # the newest has expired
                self.returning.clear()

    def record_role(self, member: Member, claims: Claims, now: float) -> None:
        self.standings.record_role(member, claims, now)

    def record_leave(self, member: Member, reason: str, now: float) -> bool:
        """Let a participant who is about to leave return with the same role and past the lock, unless kicked or moved.

        Return whether the standings have changed, so that the caller must call `trim_standings`.
        """
        lock, claims = self.lock, member.session.claims
        if reason == "kicked" or member.session.moves_by:
            self.withdraw(member.identity, now)
            return True
        if reason == "closed" or claims is None or (lock is None and not self.standings.by_identity):
            return False
        # Moderators and listed identities get no pass, which would outlast the loss of their role or place on the list.
        is_exempt = lock is None or claims.identity in lock.admit or is_moderator(self.role_revocations.role_of(claims))
        self.standings.record_leave(member, self.role_revocations, now, needs_pass=not is_exempt)
        return True

    def withdraw(self, identity: str, now: float) -> None:
        """End the promotion, the admission and the return of an identity."""
        self.returning.pop(identity, None)
        self.standings.withdraw(identity, now)

    def end_admissions(self) -> None:
        self.standings.end_admissions()

    def trim_standings(self, present: Container[str], now: float) -> None:
        self.standings.trim(present, now)

    def await_returns(self, identities: Iterable[str], until: float) -> None:
        self.returning.update(dict.fromkeys(identities, until))

    def end_returns(self, is_awaited: Callable[[str], bool] = lambda identity: False) -> None:
        self.returning = {identity: until for identity, until in self.returning.items() if is_awaited(identity)}
