"""Keepalive rule: when to ping a silent client and when to close its connection. Counts checks instead of reading a clock."""

from enum import Enum, auto

from palaver.settings.groups import SILENT_PINGS

CHECKS_PER_PING = 2
"""Number of keepalive checks in one ping interval."""
_PING_AFTER = (2, 4)
_CLOSE_AFTER = int(SILENT_PINGS * CHECKS_PER_PING)


class KeepaliveAction(Enum):
    NONE = auto()
    PING = auto()
    CLOSE = auto()


def keepalive_action(silent_checks: int) -> KeepaliveAction:
    """Return whether to ping or close a connection that has been silent for this number of consecutive keepalive checks."""
    if silent_checks >= _CLOSE_AFTER:
        return KeepaliveAction.CLOSE
    return KeepaliveAction.PING if silent_checks in _PING_AFTER else KeepaliveAction.NONE
