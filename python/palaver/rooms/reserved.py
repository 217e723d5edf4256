"""Names of the rooms that the node reserves for its own use."""

from typing import Final

from palaver.protocol.errors import ProtocolError

REGISTRY: Final = "agents:"
"""Name prefix of the registry rooms, which agent workers join to receive job offers. The agent name follows the prefix."""


def check_not_reserved(room: str, **extra: str) -> None:
    """Raise ProtocolError forbidden, with the fields in `extra`, if a room is a registry of agent workers."""
    if room.startswith(REGISTRY):
        rule = f"rooms whose names begin with {REGISTRY} are reserved for agent workers"
        raise ProtocolError("forbidden", rule, after_ms=None, **extra)
