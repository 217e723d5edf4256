"""Resume state of a LiveKit client. The state travels in the client's token, so that any node can resume the session."""

import base64
from collections.abc import Iterable, Mapping
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct

from palaver.auth.token_verifier import TokenVerifier
from palaver.doors.requests import claims_of

VERSION_STEP: Final = 100_000
"""Amount added to `ParticipantInfo.version` on a resume, to exceed all versions sent since the client's token was issued."""
GENERATION_STEP: Final = 1_000
"""Amount added to the SDP offer counter on a resume, to exceed all offers made since the client's token was issued."""
MAX_LIST_BYTES: Final = 1536
"""Maximum size of each list in the resume state, in bytes. The state travels in a URL, which proxies limit to 8 KiB."""
MAX_SIGNED_BYTES: Final = 4096
"""Maximum size of a token with the resume state as a claim, in bytes. The appended state takes a quarter less of the URL."""
MAX_ANNOUNCED: Final = 32
"""Maximum number of tracks that a client has announced but not offered yet. The oldest ones are forgotten first."""


ResumeCounter = Annotated[int, Meta(ge=0, le=2**31)]
"""Counter in a client's resume state, bounded so that it still fits LiveKit's 32-bit fields after a resume adds to it."""


class ResumeState(Struct, frozen=True, array_like=True):
    """State that a LiveKit client carries in its token, so that any node can resume the client's session.

    The state needs no signature: the ticket works only with a token of the same identity, and other fields affect only that
    client.
    """

    ticket: str
    last_seq: int
    epoch: int
    version: ResumeCounter
    """Highest `ParticipantInfo.version` sent before the token was issued. After a resume, updates must have higher versions."""
    generation: ResumeCounter
    """Counter of the client's SDP offers (`generation` in `sdpOffer`), which must keep increasing after a resume."""
    joined_at: Annotated[int, Meta(ge=0, le=2**62)] = 0
    """Unused since release 0.3. The field keeps its place, because fields are encoded by position."""
    audience: tuple[str, ...] | None = None
    """Identities that may subscribe to all of the client's tracks, truncated to MAX_LIST_BYTES. None allows everybody."""
    announced: Annotated[tuple[tuple[str, bytes], ...], Meta(max_length=MAX_ANNOUNCED)] = ()
    """Producer id and serialized AddTrackRequest of each track that the client has announced but not offered yet."""
    subscriptions: tuple[tuple[str, bool], ...] = ()
    """Producers to which the server API has subscribed (True) or unsubscribed the client, truncated to MAX_LIST_BYTES."""


def fit_into_token[T](items: Iterable[T]) -> tuple[T, ...]:
    """Return as many leading `items` as fit into MAX_LIST_BYTES, for a list in the resume state that a client's token carries."""
    fitting, size = [], 0
    for item in items:
        size += len(msgspec.msgpack.encode(item))
        if size > MAX_LIST_BYTES:
            break
        fitting.append(item)
    return tuple(fitting)


def add_resume_state(token: str, state: ResumeState, verifier: TokenVerifier, claims: Mapping[str, object]) -> str:
    """Return a token that carries the resume state: a JWT with `lk_resume` and `claims`, if the node can sign one."""
    signed = verifier.add_claims(token, {**claims, "lk_resume": _encode(state)})
    return signed if signed is not None and len(signed) <= MAX_SIGNED_BYTES else append_resume_state(token, state)


def append_resume_state(token: str, state: ResumeState) -> str:
    """Return the JWT with the encoded resume state appended as a fourth segment. LiveKit clients treat tokens as opaque."""
    return f"{token}.{_encode(state)}"


def strip_resume_state(token: str) -> str:
    """Return the JWT of a token, without an appended resume state."""
    return token.rpartition(".")[0] if token.count(".") == 3 else token


def split_resume_state(token: str) -> tuple[str, ResumeState | None]:
    """Split a token into the JWT and the resume state, which is None if it is missing or invalid."""
    jwt = strip_resume_state(token)
    text = token[len(jwt) + 1 :] or claims_of(jwt).lk_resume
    if not isinstance(text, str):
        return jwt, None
    try:
        packed = base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
        return jwt, msgspec.msgpack.decode(packed, type=ResumeState)
    except ValueError, msgspec.DecodeError, RecursionError:
        return jwt, None


def _encode(state: ResumeState) -> str:
    return base64.urlsafe_b64encode(msgspec.msgpack.encode(state)).decode().rstrip("=")
