"""Ids of participants, tracks and rooms in LiveKit's messages. Each id has a prefix for its type."""

from functools import lru_cache
from urllib.parse import quote, unquote


def participant_sid(peer: str) -> str:
    return f"PA_{peer}"


def peer_of(sid: str) -> str:
    return sid.removeprefix("PA_")


@lru_cache(maxsize=4096)  # each negotiation needs the ids of all received tracks
def track_sid(producer: str) -> str:
    """Return LiveKit's id for a producer, percent-encoded because producer ids may have characters that SDP forbids."""
    return f"TR_{quote(producer, safe='')}"


def producer_of(sid: str) -> str:
    return unquote(sid.removeprefix("TR_"))


def room_sid(epoch: int) -> str:
    return f"RM_{epoch}"
