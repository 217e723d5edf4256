"""Protocol errors: code, stable reason, message, and advice whether to retry (protocol.md § 3)."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, Literal

from msgspec import Struct

from palaver.errors import PalaverError

if TYPE_CHECKING:
    from palaver.static_types import Reason

Retry = Literal["never", "same", "reconnect", "elsewhere"]

# reason: (code, retry, default message). JSON-RPC 2.0 § 5.1 defines the first four codes and leaves -32000…-32099 to servers.
REASONS: Final[dict[str, tuple[int, Retry, str]]] = {
    "parse_error": (-32700, "never", "the message is not valid JSON or MessagePack"),
    "invalid_request": (-32600, "never", "the message is not a JSON-RPC 2.0 request"),
    "method_not_found": (-32601, "never", "there is no such method"),
    "invalid_params": (-32602, "never", "the params are invalid for this method"),
    "internal": (-32000, "same", "internal error on the server"),
    "unauthenticated": (-32001, "never", "authenticate first"),
    "token_expired": (-32002, "never", "the token has expired"),
    "token_revoked": (-32003, "never", "the token has been revoked"),
    "token_invalid": (-32004, "never", "the token is not valid"),
    "forbidden": (-32005, "never", "you are not allowed to do that"),
    "wrong_state": (-32006, "never", "the request is not possible in the current state"),
    "not_found": (-32007, "never", "there is no such thing here, or you may not see it"),
    "conflict": (-32008, "never", "the request conflicts with the current state"),
    "held": (-32009, "never", "another participant holds this lease"),
    "invitation_over": (-32010, "never", "the invitation is no longer valid"),
    "room_locked": (-32011, "never", "the room is locked"),
    "room_full": (-32012, "same", "the room is full"),
    "banned": (-32013, "never", "you are banned from this room"),
    "room_not_open": (-32017, "same", "the room is not open yet"),
    "room_over": (-32018, "never", "the room has expired"),
    "session_ended": (-32019, "never", "a decision has ended the session: do not join again unasked"),
    "limit": (-32014, "never", "a limit has been reached"),
    "too_large": (-32015, "never", "the message or a part of it is too large"),
    "rate_limited": (-32016, "same", "too many requests"),
    "codec_unsupported": (-32021, "never", "no codec in common"),
    "bad_sdp": (-32022, "never", "the SDP cannot be used"),
    "stale_generation": (-32023, "never", "there is a newer generation"),
    "media_unavailable": (-32024, "elsewhere", "no media node is available right now"),
    "node_draining": (-32031, "elsewhere", "this node is draining"),
    "unavailable": (-32032, "same", "not available right now"),
    "timeout": (-32033, "same", "the request timed out"),
}

LIMITS: Final = {
    "agents": "agents of a room",
    "allowedIdentities": "identities in the allow-lists of a participant",
    "attributeBytes": "size of attributes as JSON",
    "bans": "bans and revocations of a node (`limits.rulings`)",
    "batch": "requests in a batch",
    "bodyBytes": "size of a body in the admin API",
    "consumers": "consumers of a participant (`limits.consumers_per_peer`)",
    "dataBytes": "size of a message's `data` as JSON",
    "earlyCandidates": "candidates that precede their offer",
    "eventStreams": "open event streams of the admin API",
    "faults": "active injected faults",
    "invitations": "invitations of a room",
    "leases": "leases of a room",
    "listedParticipants": "participants of a room outside its audience",
    "lockExceptions": "identities that may join a locked room",
    "maxPeers": "participants of a room that has `maxPeers`",
    "mediaTransports": "transports of a participant to the media node (`limits.media_transports_per_peer`)",
    "messagesPerSecond": "messages to everybody in a room with an audience",
    "namesPerAddress": "anonymous participants of an address (`anonymous.names_per_address`)",
    "nesting": "nesting depth of a message or body",
    "paramsBytes": "size of the params of an application's method",
    "pendingRequests": "unanswered requests of a client that calls an application's method",
    "prepared": "prepared rooms and invitations of a node (`limits.prepared`)",
    "producers": "producers of a participant (`limits.producers_per_peer`)",
    "roomBans": "bans and revocations of a room (`limits.rulings_per_room`)",
    "roomParticipants": "participants of a room (`limits.room_participants`)",
    "rooms": "rooms of a node (`limits.rooms`)",
    "roomsPerAddress": "rooms with anonymous clients of an address (`anonymous.rooms_per_address`)",
    "sdpBytes": "size of an SDP (`limits.sdp_bytes`)",
    "sdpLines": "lines of an SDP",
    "sdpSections": "media sections of an SDP, or of a connection during its lifetime",
    "sessions": "sessions of a node (`limits.sessions`)",
    "stateBytes": "size of an application's state in a room as JSON",
    "timeoutMs": "time for an application's method, or for an admin operation of an embedded node",
    "tokenBytes": "size of a token",
    "tokenSeconds": "lifetime of a token (`auth.max_ttl_seconds`)",
    "transports": "peer-to-peer connections of a participant (`limits.transports_per_peer`)",
}
"""Quantity that each limit bounds, by `ExceededLimit.name`. The results of `auth` and `join` use the same names."""


class ExceededLimit(Struct, frozen=True):
    """Limit because of which a request was refused: the `limit` in the `data` of an error."""

    name: str
    """Key of LIMITS, or a name that a later release has added."""
    max: int


class ProtocolError(PalaverError):
    """Error with which the node rejects a client request. A rejected request has changed no state.

    `reason` is a key of REASONS. `extra` is added to the `data` of the error (`need`, `path`, `line`, `winner`, `ref`, …).
    If the message states a limit, pass an ExceededLimit as `limit`, so that clients need not parse the message.
    """

    code: int
    """JSON-RPC error code of the reason."""
    retry: Retry
    """Default advice on retrying for the reason. A `retry` in `extra` takes its place in the reply."""

    def __init__(
        self, reason: Reason, message: str | None = None, *, after_ms: int | None = None, **extra: Any
    ) -> None:
        if reason not in REASONS:
            raise ValueError(f"{reason!r} is no reason of the protocol; the reasons are {', '.join(REASONS)}")
        self.code, self.retry, default = REASONS[reason]
        super().__init__(message or default)
        self.reason = reason
        self.after_ms = after_ms
        self.extra = extra

    @classmethod
    @contextmanager
    def prefix_path(cls, prefix: str) -> Iterator[None]:
        """Prefix the path of errors in nested params with `prefix`: `$.sdp` of a join's offer becomes `$.offer.sdp`."""
        try:
            yield
        except cls as error:
            path = error.extra.get("path")
            if path is not None:
                error.extra["path"] = f"$.{prefix}{path[1:]}"
            raise

    def body(self) -> dict[str, Any]:
        """Return the `error` member of a JSON-RPC response."""
        data = {"reason": self.reason, "retry": self.retry, "afterMs": self.after_ms, **self.extra}
        return {"code": self.code, "message": str(self), "data": data}


class NodeBusyError(ProtocolError):
    """Refusal of new work by an overloaded node. The client should repeat the request on the same socket after `after_ms`."""

    def __init__(self, after_ms: int) -> None:
        super().__init__("unavailable", "the server is busy: try again shortly", after_ms=after_ms, busy=True)


class AppMethodError(ProtocolError):
    """Refusal by a method of an application. It never closes the connection, because a user's typing can cause any number."""


def optional_data(**fields: object) -> dict[str, Any]:
    """Return the fields that are not None, as `extra` for a ProtocolError."""
    return {name: value for name, value in fields.items() if value is not None}


def stale_generation(current: int | None) -> ProtocolError:
    """Return the error for an offer, answer or candidate that does not belong to the transport's current offer generation."""
    return ProtocolError("stale_generation", f"the current generation is {current}", generation=current)
