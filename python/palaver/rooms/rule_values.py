"""Values of a room's rules: locks, options, prepared settings, and the record that outlasts a room."""

from collections.abc import Mapping
from typing import Any, Final, Literal, Self

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.room_admin import MAX_ADMITTED, LockRoom
from palaver.protocol.types import CallKind, ChatMode
from palaver.protocol.webhooks import WebhookLock
from palaver.rooms.decisions import Key, Register, Table
from palaver.rooms.standings import RETURN_SECONDS, Standings

LOCK: Final[Key] = "lock", "", ""
MAX_PEERS: Final[Key] = "option", "", "maxPeers"
PLAN: Final[Key] = "plan", "", ""
RECORDING: Final[Key] = "recording", "", ""
OPTION_KEYS: Final = {"maxPeers": "max_peers", "listedPeers": "listed_peers", "chat": "chat"}
"""Fields of RoomOptions, by their names in the protocol."""

Values = dict[Key, Any]
"""Decoded values of some rules."""


class RoomLock(Struct, frozen=True):
    mode: Literal["closed", "knock"]
    message: str = ""
    admit: frozenset[str] = frozenset()
    """Identities that may join although the room is locked."""

    def as_webhook(self) -> WebhookLock:
        return WebhookLock(self.mode, self.message, sorted(self.admit))


def new_lock(request: LockRoom, before: RoomLock | None) -> RoomLock:
    admitted = before.admit if before is not None and request.keep_admitted else frozenset[str]()
    admitted |= frozenset(request.admit)
    if len(admitted) > MAX_ADMITTED:
        raise ProtocolError(
            "invalid_params",
            f"a locked room can have at most {MAX_ADMITTED} exceptions",
            path="$.admit",
            limit=ExceededLimit("lockExceptions", MAX_ADMITTED),
        )
    return RoomLock(request.mode, request.message, admitted)


def merge_locks(one: RoomLock | None, other: RoomLock | None) -> RoomLock | None:
    """Merge the locks from both sides of a partition. An identity that either lock excludes remains excluded."""
    if one is None or other is None:
        return one or other
    stricter = other if other.mode == "closed" else one
    return replace(stricter, admit=one.admit & other.admit)


class RoomOptions(Struct, frozen=True, kw_only=True):
    """Options of a room that moderators can change. None means the default.

    Events, views and `Room` have each option as an attribute of the same name. A request may lack some.
    """

    max_peers: int | None = None
    """Maximum number of participants, if lower than the node's limit."""
    listed_peers: int | None = None
    """Number of listed participants from which newcomers join the audience."""
    chat: ChatMode | None = None

    @classmethod
    def read(cls, source: object) -> RoomOptions:
        return cls().apply(source)

    def apply(self, request: object) -> Self:
        """Return a copy with the changes of a request, in which None keeps an option and 0 resets the option."""
        values = {name: getattr(request, name, None) for name in RoomOptions.__struct_fields__}
        return replace(self, **{name: value or None for name, value in values.items() if value is not None})


DEFAULT_OPTIONS: Final = RoomOptions()


def setting_values(attributes: Mapping[str, str | None], request: object) -> Values:
    """Return the values for changed attributes, and for the options of a request as in `RoomOptions.apply`."""
    values: Values = {("attribute", "", name): value for name, value in attributes.items()}
    for name, field in OPTION_KEYS.items():
        if (option := getattr(request, field, None)) is not None:
            values["option", "", name] = None if option in (0, "participants") else option
    return values


class PreparedRoomSettings(RoomOptions, frozen=True, omit_defaults=True):
    """Settings of a room, configured before its first join. Times are seconds since the Unix epoch; None means the default."""

    attributes: dict[str, str] = {}
    lock: RoomLock | None = None
    call: CallKind | None = None
    opens_at: float | None = None
    ends_at: float | None = None
    empty_seconds: float | None = None
    """Time that the room stays open after the last participant has left, in seconds."""
    wait_seconds: float | None = None
    """Time for which a room that was opened in advance has waited for its first participant at most, in seconds."""
    departure_seconds: float | None = None
    """Default of `empty_seconds` in a room of LiveKit's clients or API. Unlike that field, it yields to the agents' setting."""

    @property
    def ignores_dependents(self) -> bool:
        """Whether agents and recorders neither count towards `max_peers` nor keep the room open, as in all LiveKit's rooms."""
        return self.departure_seconds is not None

    @property
    def closing_delay(self) -> float | None:
        """Time that the empty room stays open, in seconds. None: the node's setting."""
        return self.departure_seconds if self.empty_seconds is None else self.empty_seconds

    def as_values(self) -> Values:
        return setting_values(self.attributes, self) | {LOCK: self.lock, PLAN: self}


class SavedRules(Struct, frozen=True):
    """Rules of a meeting, except the decisions about its lock."""

    table: Table
    standings: Standings
    call: CallKind
    until: float
    """Expiry time in seconds since the Unix epoch."""
    epoch: int = 0
    """Epoch of the room if it was still open after the write, and otherwise 0."""
    previous_end: float | None = None
    """Time at which the previous meeting in this room has ended, or 0.0. None in the records of releases up to 0.8."""

    @property
    def began_after(self) -> float:
        """Time up to which all ends of meetings concern earlier meetings. Release 0.8 saved rules for RETURN_SECONDS."""
        return self.until - RETURN_SECONDS if self.previous_end is None else self.previous_end


class StoredRules(Struct, frozen=True):
    """Record of a room's rules at all nodes. A new field needs a default."""

    lock: RoomLock | None = None
    decisions: Register = ()
    """Decisions that have set or lifted the lock. A lock with which a room was prepared has none, and is not recorded here."""
    members: frozenset[str] = frozenset()
    """Identities that may return to the room."""
    saved: SavedRules | None = None
    """None once the meeting has ended, and in most records of releases up to 0.8."""

    @property
    def is_in_force(self) -> bool:
        """Whether the record has a meeting, and not only the history of a lifted lock."""
        return self.lock is not None or self.saved is not None
