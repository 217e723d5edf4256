"""Table of the kinds of replicated records, with the limit and the lifetime of those that have ended.

A record *ends* when it expires or is deleted. Ends of sessions and revocations of TURN are written as deleted records, which
earlier releases store and pass on without counting them. No kind displaces another one, and no limit evicts an active record.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from palaver.settings import LiveSettings

SAVED_ROOM_KIND: Final = "saved room"
OPEN_ROOM_KIND: Final = "open room"
LOCK_KIND: Final = "lock"
"""Kind of the records with all rules of a room."""
MEETING_END_KIND: Final = "meeting end"
ROOM_CONTENT_KIND: Final = "room content"
SESSION_ENDS_KIND: Final = "session ends"
TURN_REVOCATION_KIND: Final = "turn revocation"
LIFTED_BAN_KIND: Final = "lifted ban"
DELETED_RECORDING_KIND: Final = "deleted recording"

HOUR: Final = 3600.0
DAY: Final = 24 * HOUR
MAX_TURN_REVOCATIONS: Final = 65_536
"""Number of revocations that a TURN server can hold (rust/turn/src/credentials.rs)."""


class RecordKind(NamedTuple):
    """Retention of the ended records of one kind."""

    lifetime: float
    """Time for which a record matters after its end, in seconds. The record stays longer, up to the limit, while a node that was
    offline could restore an older version that is still valid."""
    risk: str
    """Consequence of an eviction within the lifetime, for the operator."""
    limit: Callable[[LiveSettings], int] = lambda settings: settings.limits.prepared
    """Maximum number of ended records. Beyond the limit, the records that have ended first are evicted."""
    remedy: str = "raise limits.prepared at all nodes"
    is_prepared: bool = False
    """Whether the active records count towards `limits.prepared`."""
    is_kept_to_limit: bool = False
    """Whether ended records outlast their lifetime, so that only the limit removes them."""


KINDS: Final = {
    # Without its record, an expired room would open without its lock to every link and token that is still valid.
    "room": RecordKind(DAY, "an expired or deleted room may open again", is_prepared=True, is_kept_to_limit=True),
    "invitation": RecordKind(DAY, "guests may be unable to rejoin, or a revocation may be undone", is_prepared=True),
    "ingress": RecordKind(DAY, "a node that was offline may restore a deleted ingress", is_prepared=True),
    LOCK_KIND: RecordKind(DAY, "a node that was offline may restore the rules of an earlier meeting"),
    SAVED_ROOM_KIND: RecordKind(HOUR, "a room may reopen with outdated rules"),
    OPEN_ROOM_KIND: RecordKind(HOUR, "a join may reopen a room that has ended"),
    MEETING_END_KIND: RecordKind(2 * HOUR, "a room may keep the promotions of an earlier meeting"),
    ROOM_CONTENT_KIND: RecordKind(0.0, "a room may get the kept messages of an earlier meeting"),
    SESSION_ENDS_KIND: RecordKind(DAY, "a removed client may return by itself"),
    DELETED_RECORDING_KIND: RecordKind(DAY, "a node that was offline may keep a deleted recording"),
    TURN_REVOCATION_KIND: RecordKind(
        0.0,  # a revocation ends when its credentials expire
        "revoked TURN credentials may work again",
        lambda settings: MAX_TURN_REVOCATIONS,
        "lower media.turn_ttl_seconds",
    ),
    LIFTED_BAN_KIND: RecordKind(
        DAY,
        "a node that was offline may restore a lifted ban",
        lambda settings: settings.limits.rulings,
        "raise limits.rulings at all nodes",
    ),
}
_OF_NEWER_RELEASE: Final = RecordKind(DAY, "nodes of a newer release may miss them")


def kind_named(name: str) -> RecordKind:
    return KINDS.get(name, _OF_NEWER_RELEASE)
