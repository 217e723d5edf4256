"""Resume state of a LiveKit client. The state is appended to the client's token, so that any node can resume the session."""

from __future__ import annotations

import base64
from collections.abc import Iterable
from typing import Annotated, Final, TypeVar

import msgspec
from msgspec import Meta, Struct

VERSION_STEP: Final = 100_000
"""Amount added to `ParticipantInfo.version` on a resume, to exceed all versions sent since the client's token was issued."""
GENERATION_STEP: Final = 1_000
"""Amount added to the SDP offer counter on a resume, to exceed all offers made since the client's token was issued."""
MAX_LIST_BYTES: Final = 1536
"""Maximum size of each list in the resume state, in bytes. The state travels in a URL, which proxies limit to 8 KiB."""
MAX_ANNOUNCED: Final = 32
"""Maximum number of tracks that a client has announced but not offered yet. The oldest ones are forgotten first."""

T = TypeVar("T")

ResumeCounter = Annotated[int, Meta(ge=0, le=2**31)]
"""Counter in a client's resume state, bounded so that it still fits LiveKit's 32-bit fields after a resume adds to it."""


class ResumeState(Struct, frozen=True, array_like=True):
    """State that a LiveKit client carries in its token, so that any node can resume the client's session.

    The state is not signed: the ticket works only with a token of the same identity, and other fields affect only that client.
    """

    ticket: str
    last_seq: int
    epoch: int
    version: ResumeCounter
    """Highest `ParticipantInfo.version` sent before the token was issued. After a resume, updates must have higher versions."""
    generation: ResumeCounter
    """Counter of the client's SDP offers (`generation` in `sdpOffer`), which must keep increasing after a resume."""
    joined_at: Annotated[int, Meta(ge=0, le=2**62)] = 0
    """Time of the join, in seconds since the Unix epoch."""
    audience: tuple[str, ...] | None = None
    """Identities that may subscribe to all of the client's tracks, truncated to MAX_LIST_BYTES. None allows everybody."""
    announced: Annotated[tuple[tuple[str, bytes], ...], Meta(max_length=MAX_ANNOUNCED)] = ()
    """Producer id and serialized AddTrackRequest of each track that the client has announced but not offered yet."""


def fit_into_token(items: Iterable[T]) -> tuple[T, ...]:
    """Return as many leading `items` as fit into MAX_LIST_BYTES, for a list in the resume state that a client's token carries."""
    fitting, size = [], 0
    for item in items:
        size += len(msgspec.msgpack.encode(item))
        if size > MAX_LIST_BYTES:
            break
        fitting.append(item)
    return tuple(fitting)


def append_resume_state(token: str, state: ResumeState) -> str:
    """Return the JWT with the encoded resume state appended as a fourth segment. LiveKit clients treat tokens as opaque."""
    return f"{token}.{base64.urlsafe_b64encode(msgspec.msgpack.encode(state)).decode().rstrip('=')}"


def split_resume_state(token: str) -> tuple[str, ResumeState | None]:
    """Split a token into the plain JWT and the appended resume state, which is None if it is missing or invalid."""
    if token.count(".") != 3:
        return token, None
    token, _, text = token.rpartition(".")
    try:
        packed = base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
        return token, msgspec.msgpack.decode(packed, type=ResumeState)
    except (ValueError, msgspec.DecodeError, RecursionError):
        return token, None
