"""Resume state of a LiveKit client. The state is appended to the client's token, so that any node can resume the session."""

from __future__ import annotations

import base64
from collections.abc import Iterable
from typing import Annotated, Final, TypeVar

import msgspec
from msgspec import Meta, Struct

VERSION_STEP: Final = 100_000
GENERATION_STEP: Final = 1_000
"""Increments of participant versions and offer generations at a resume. Both exceed the number of updates and offers that can
follow the client's last token."""
MAX_LIST_BYTES: Final = 1536
"""Maximum size of each list in a seat, in bytes. The token is part of a URL, which proxies limit to 8 KiB."""
MAX_ANNOUNCED: Final = 32
"""Maximum number of tracks that a client has announced but not offered yet. The oldest ones are forgotten first."""

T = TypeVar("T")

SeatCounter = Annotated[int, Meta(ge=0, le=2**31)]
"""Counter from a client, bounded so that it fits into LiveKit's 32-bit fields after an increment."""


class Seat(Struct, frozen=True, array_like=True):
    """State that a client needs to resume its session.

    A seat is not signed: the ticket works only with a token of the same identity, and the other fields affect only that client.
    """

    ticket: str
    last_seq: int
    epoch: int
    version: SeatCounter
    """Highest version of a participant that the client may know."""
    generation: SeatCounter
    """Generation of the client's last offer."""
    joined_at: Annotated[int, Meta(ge=0, le=2**62)] = 0
    """Time of the join, in seconds since the Unix epoch."""
    audience: tuple[str, ...] | None = None
    """Identities that may receive all tracks of the client, as far as they fit into a token. None: everybody."""
    announced: Annotated[tuple[tuple[str, bytes], ...], Meta(max_length=MAX_ANNOUNCED)] = ()
    """Producer id and serialized AddTrackRequest of each track that the client has announced but not offered yet."""


def fit_into_token(items: Iterable[T]) -> tuple[T, ...]:
    """Return the first items whose total size is at most MAX_LIST_BYTES."""
    fitting, size = [], 0
    for item in items:
        size += len(msgspec.msgpack.encode(item))
        if size > MAX_LIST_BYTES:
            break
        fitting.append(item)
    return tuple(fitting)


def add_seat(token: str, seat: Seat) -> str:
    """Return the token with the seat as its fourth part. LiveKit clients do not read their tokens."""
    return f"{token}.{base64.urlsafe_b64encode(msgspec.msgpack.encode(seat)).decode().rstrip('=')}"


def split_seat(token: str) -> tuple[str, Seat | None]:
    """Return the token without its seat, and the seat. Return None for a missing or invalid seat."""
    if token.count(".") != 3:
        return token, None
    token, _, text = token.rpartition(".")
    try:
        packed = base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
        return token, msgspec.msgpack.decode(packed, type=Seat)
    except (ValueError, msgspec.DecodeError):
        return token, None
