"""Kinds of rules. Each has a type, a rule for conflicts, and a place in `RuleViews`. `rule_effects.py` has their effects."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, ClassVar, Final

import msgspec
from msgspec.structs import replace

from palaver.protocol.events import Deletion
from palaver.protocol.types import Source
from palaver.rooms.rights import (
    MAX_REVOCATIONS,
    RANK,
    GrantChange,
    ModeratorMutes,
    RoleAssignment,
)
from palaver.rooms.rule_values import OPTION_KEYS, PreparedRoomSettings, RoomLock, Values, merge_locks

if TYPE_CHECKING:
    from palaver.rooms.rules.room_rules import RuleViews


class Kind:
    """Base class of the kinds of rules. `who` and `name` are the second and third part of a key."""

    type: ClassVar[Any]
    is_right = False
    """Whether rival decisions of several authors give the `stricter` value, and not the later one."""
    is_saved = True
    """Whether the rule is in the room's record, and so outlasts an interruption."""

    def stricter(self, earlier: Any, later: Any) -> Any:
        return later

    def show(self, value: Any) -> Any:
        """Return a value for `decision_overruled`. Decisions that look the same do not conflict."""
        return msgspec.to_builtins(value)

    def store(self, rules: RuleViews, who: str, name: Any, value: Any) -> None:
        """Put a value into its view, if the kind has one."""

    def is_deleted(self, rules: RuleViews, who: str, name: Any, value: Any) -> bool:
        """Return whether a key only serves merges, so that the room stays the same without the key."""
        return False

    def decode(self, value: bytes) -> Any:
        return msgspec.msgpack.decode(value, type=self.type)


class Kick(Kind):
    type, is_saved = bool, False

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: bool) -> bool:
        return True


class Lock(Kind):
    type, is_right = RoomLock | None, True

    def stricter(self, earlier: RoomLock | None, later: RoomLock | None) -> RoomLock | None:
        return merge_locks(earlier, later)

    def show(self, value: RoomLock | None) -> Any:
        return value and msgspec.to_builtins(value.as_webhook())

    def store(self, rules: RuleViews, who: str, name: str, value: RoomLock | None) -> None:
        rules.lock = value


class Removal(Kind):
    """Loss of an identity's admission. The key's name says what had admitted the identity: "lock" or "invitation"."""

    type, is_right = bool, True

    def stricter(self, earlier: bool, later: bool) -> bool:
        return earlier or later

    def store(self, rules: RuleViews, who: str, name: str, value: bool) -> None:
        rules.removed.pop((who, name), None)
        if value:
            rules.removed[who, name] = None
        if len(rules.removed) > MAX_REVOCATIONS:
            del rules.removed[next(iter(rules.removed))]

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: bool) -> bool:
        return (who, name) not in rules.removed


class AssignedRole(Kind):
    type, is_right = RoleAssignment, True

    def stricter(self, earlier: RoleAssignment, later: RoleAssignment) -> RoleAssignment:
        return earlier if RANK[earlier.role] < RANK[later.role] else later

    def show(self, value: RoleAssignment) -> str:
        return value.role

    def store(self, rules: RuleViews, who: str, name: str, value: RoleAssignment) -> None:
        rules.role_revocations.assign(who, value)

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: RoleAssignment) -> bool:
        return who not in rules.role_revocations.roles and who not in rules.standings.by_identity


class Grant(Kind):
    type, is_right = GrantChange, True

    def stricter(self, earlier: GrantChange, later: GrantChange) -> GrantChange:
        later = replace(later, origin=earlier.origin or later.origin)
        if isinstance(earlier.value, tuple) and isinstance(later.value, tuple):  # no sources stand for all sources
            common = tuple(source for source in earlier.value if source in later.value)
            return replace(later, value=common or later.value or earlier.value)
        return replace(later, value=earlier.value) if earlier.value is False or later.value is None else later

    def show(self, value: GrantChange) -> Any:
        return value.value

    def store(self, rules: RuleViews, who: str, name: str, value: GrantChange) -> None:
        rules.role_revocations.change_grant(who, name, value)

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: GrantChange) -> bool:
        return who not in rules.role_revocations.grants


class Mute(Kind):
    """Mute of one identity's track source."""

    type: ClassVar[Any] = bool
    is_right = True

    def stricter(self, earlier: Any, later: Any) -> Any:
        return earlier or later

    def store(self, rules: RuleViews, who: str, name: Source, value: Any) -> None:
        rules.mutes.assign(who, name, value)

    def is_deleted(self, rules: RuleViews, who: str, name: Source, value: Any) -> bool:
        return bool(who) and name not in rules.mutes.single.get(who, ())


class RoomMute(Mute):
    """Mute of everybody's track source. The value has the exempt identities."""

    type = frozenset[str] | None

    def stricter(self, earlier: frozenset[str] | None, later: frozenset[str] | None) -> frozenset[str] | None:
        if earlier is None or later is None:
            return later if earlier is None else earlier
        return earlier & later

    def show(self, value: frozenset[str] | None) -> list[str] | None:
        return None if value is None else sorted(value)


def mute_values(mutes: ModeratorMutes, identity: str, sources: Iterable[Source], *, is_muted: bool) -> Values:
    """Return the values that mute or unmute track sources of one identity."""
    values: Values = {}
    for source in sources:
        values["mute", identity, source] = is_muted
        if not is_muted and source in mutes.for_all and identity not in mutes.for_all[source]:
            values["room_mute", "", source] = mutes.for_all[source] | {identity}
    return values


def room_mute_values(mutes: ModeratorMutes, exempt: set[str], sources: Iterable[Source], *, is_muted: bool) -> Values:
    """Return the values that mute or unmute track sources of all present and future participants except `exempt`."""
    values: Values = {}
    for source in sources:
        values["room_mute", "", source] = frozenset(exempt) if is_muted else None
        for identity in () if is_muted else (*mutes.single, *sorted(exempt)):
            stays_muted = identity in exempt and mutes.covers(identity, source)
            if stays_muted != (source in mutes.single.get(identity, ())):
                values["mute", identity, source] = stays_muted
    return values


class Recording(Kind):
    """Id of the requested recording. The feature that records has the effect, and saves the recording at a stop."""

    type, is_saved = str | None, False


class Option(Kind):
    type = int | str | None

    def store(self, rules: RuleViews, who: str, name: str, value: Any) -> None:
        if name in OPTION_KEYS:
            rules.options = replace(rules.options, **{OPTION_KEYS[name]: value})
        if name == "chat":
            rules.chat_rules = replace(rules.chat_rules, mode=value or "participants")


class Attribute(Kind):
    type = str | None

    def store(self, rules: RuleViews, who: str, name: str, value: str | None) -> None:
        rules.attributes = with_attribute(rules.attributes, name, value)

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: str | None) -> bool:
        return value is None and (rules.plan is None or name not in rules.plan.attributes)


class MessageDeletion(Kind):
    type = Deletion

    def store(self, rules: RuleViews, who: str, name: str, value: Deletion) -> None:
        rules.chat_rules = rules.chat_rules.with_deletion(value)

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: Deletion) -> bool:
        return value not in rules.chat_rules.deletions


def deletion_values(deletions: Iterable[Deletion]) -> Values:
    return {("deletion", deletion.identity, f"{deletion.until}/{deletion.id}"): deletion for deletion in deletions}


class Plan(Kind):
    """Prepared settings that the room has applied, so that it does not apply them again."""

    type = PreparedRoomSettings

    def show(self, value: PreparedRoomSettings) -> None:
        return None

    def store(self, rules: RuleViews, who: str, name: str, value: PreparedRoomSettings) -> None:
        rules.plan = value


class State(Kind):
    """Private value of an application, which exists only in the table."""

    type = str

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: str) -> bool:
        return not value


class Profile(Kind):
    """Name or attribute of a session, which has a table of its own."""

    type = str | None

    def is_deleted(self, rules: RuleViews, who: str, name: str, value: str | None) -> bool:
        return value is None


KINDS: Final[dict[str, Kind]] = {
    "kick": Kick(),
    "option": Option(),
    "attribute": Attribute(),
    "lock": Lock(),
    "removal": Removal(),
    "role": AssignedRole(),
    "grant": Grant(),
    "room_mute": RoomMute(),
    "mute": Mute(),
    "recording": Recording(),
    "deletion": MessageDeletion(),
    "plan": Plan(),
    "state": State(),
    "participant_name": Profile(),
    "participant_attribute": Profile(),
}
"""Kinds of rules by name, in the order in which a merge applies them."""


def with_attribute(attributes: dict[str, str], name: str, value: str | None) -> dict[str, str]:
    """Return a changed copy of attributes, because queued events refer to the original."""
    changed = attributes | {name: value or ""}
    if value is None:
        del changed[name]
    return changed
