"""Names of cluster members for log records, which otherwise only contain node ids of 32 digits."""

from collections.abc import MutableMapping
from typing import Any, Final

FIELDS: Final = ("member", "by")
"""Fields of log records that contain the node id of a cluster member, and next to which the member's name is logged."""

_names: Final[dict[str, str]] = {}
"""Names by node id. Global, like the logging configuration."""


def set_name(member: str, name: str) -> None:
    """Store the name under which a member's node id appears in log records. An empty name is ignored."""
    if name:
        _names[member] = name


def remove_name(member: str) -> None:
    _names.pop(member, None)


def add_names(logger: object, method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    """Add `memberName` and `byName` to a log record whose `member` or `by` is a known node id. A structlog processor."""
    for field in FIELDS:
        if (name := _names.get(str(event.get(field)))) is not None:
            event[f"{field}Name"] = name
    return event
