"""WebSocket of a client that exchanges messages by name, and the state that all of these sockets share."""

import asyncio
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final, Self

import msgspec

from palaver.cluster.rooms.names.relay import NAME_PREFIX, NameRelay
from palaver.doors.relay.access import Caller, RelayAccess
from palaver.gateway import WebSocketConnection
from palaver.gateway.connection_table import ConnectionTable
from palaver.gateway.refusal import LIMIT_EXCEEDED
from palaver.native import replace_lone_surrogates, take_messages
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import TEXT, data_frame
from palaver.protocol.errors import REASONS, ProtocolError
from palaver.rooms.rights import Claims

POLICY_VIOLATION: Final = 1008
"""Close code for a malformed message or a refusal without a code of its own (RFC 6455 § 7.4.1)."""
CLOSE_CODES: Final[dict[str, int]] = {
    "banned": CloseCode.BANNED,
    "limit": CloseCode.RATE_LIMITED,
    "rate_limited": CloseCode.RATE_LIMITED,
    "token_expired": CloseCode.TOKEN_EXPIRED,
    "token_invalid": CloseCode.BAD_TOKEN,
    "token_revoked": CloseCode.BAD_TOKEN,
}
DISCONNECTED: Final = "a client is disconnected: %s"
MESSAGE_REFUSED: Final = "a client's message is refused: %s"

_encode = msgspec.json.Encoder().encode


def json_frame(message: object) -> bytes:
    return data_frame(TEXT, _encode(message))


def name_prefix(door: str, application: str, *, has_token: bool) -> str:
    """Return the start of the names of an application, which has no line break. An id or a topic follows."""
    return f"{NAME_PREFIX}{door} {'token' if has_token else 'anonymous'} {application}\n"


@dataclass(eq=False, kw_only=True)
class RelayContext:
    """Parts and counters that the sockets of both doors share."""

    table: ConnectionTable
    relay: NameRelay
    access: RelayAccess
    sockets: dict[int, RelaySocket] = field(default_factory=dict)
    """Open sockets by connection id, in ascending order."""
    clients: Counter[str] = field(default_factory=Counter)
    """Number of open sockets by door."""
    messages: Counter[str] = field(default_factory=Counter)
    """Number of messages that clients have sent to names, by door."""
    expired: int = 0
    """Number of times that a sender was told that no client holds a PeerJS id."""
    refusals: Counter[tuple[str, str]] = field(default_factory=Counter)
    """Number of refused clients and messages, by door and error code."""

    def record_refusal(self, door: str, address: str, claims: Claims | None, error: ProtocolError, event: str) -> str:
        """Count a refusal, and show its cause to the operator, because these libraries show little to their users.

        `event` is the log message, with %s for the cause, or empty. Return the text for the client.
        """
        text = str(error)
        if (
            error.reason == "banned"
        ):  # the text is the operator's reason or speaks of a room, and no error code goes with it
            text = "you are banned" if text == REASONS["banned"][2] else f"you are banned: {text}"
        self.refusals[door, error.reason] += 1
        self.access.list_refusal(address, claims, error.reason, f"{door}: {text}")
        if event:
            self.table.limit_log.warn(f"{door} {error.reason}", f"{door}: {text}", address, event)
        return text


class RelaySocket(WebSocketConnection):
    """WebSocket in the gateway's own table, so that its limits, keepalives and drains apply. Signaling never sees the socket."""

    __slots__ = ("_context", "_prefix", "caller", "opened_at")

    door: ClassVar[str]
    carries_media: ClassVar[bool]
    """Whether the library makes calls with audio and video, so that a token needs the grant canPublish."""

    def __new__(cls, context: RelayContext, *_: object) -> Self:
        return super().__new__(cls, context.table)

    def __init__(self, context: RelayContext, transport: asyncio.Transport, caller: Caller) -> None:
        super().__init__(context.table, transport, caller.address, None, "")
        self.caller = caller
        self.opened_at = context.table.clock()
        self.authenticated = True
        self._context = context
        self._prefix = name_prefix(self.door, caller.application, has_token=caller.claims is not None)

    @property
    def names(self) -> Sequence[str]:
        """PeerJS id or y-webrtc topics at which the client listens."""
        raise NotImplementedError

    def open(self, response: bytes, descriptor: int, data: bytes) -> None:
        """Take over the socket, and send the `response` to the upgrade request. `data` is what followed the request."""
        self._context.sockets[self.id] = self
        self._context.clients[self.door] += 1
        self.push_frame(response)
        self.adopt(descriptor, binary=False)  # only text is known to be UTF-8, without which its receivers would fail
        self.fast_path = self  # type: ignore[assignment]  # the frame reader only calls `take`
        if self.caller.claims is not None:
            self._table.wheel.set(self, self.opened_at)
        self._begin()
        if data:
            self._reader.feed(data)

    def take(self, buffer: memoryview, size: int, max_payload: int) -> tuple[int, int, int]:
        """Handle the whole messages at the start of a read, without the frame reader. Return their bytes, number and payload."""
        messages, payload, consumed = take_messages(buffer, size, TEXT, max_payload)
        if messages:
            self.deliver(messages)
        return consumed, len(messages), payload

    def deliver(self, messages: list[bytes]) -> None:
        charge, now = self.caller.budget.charge, self._table.clock()
        for message in messages:
            if not self.is_open:
                return
            if (refusal := charge(len(message), now)) is not None:
                return self.refuse(self.caller.refuse_rate(refusal))
            try:
                self._handle(message)
            except ProtocolError as error:
                self.refuse(error)

    def refuse(self, error: ProtocolError) -> None:
        """Tell the client why it is refused, and close the socket."""
        text = self._send_error(error, LIMIT_EXCEEDED if error.reason in ("limit", "rate_limited") else DISCONNECTED)
        self.close(CLOSE_CODES.get(error.reason, POLICY_VIOLATION), text)

    def reject_oversized(self) -> None:
        """Also name the limit in a message, because the libraries do not show the reason of a close."""
        rule = f"a message must have at most {self._reader.max_message_bytes()} bytes (gateway.max_message_bytes)"
        if self.is_open:
            self._send_error(ProtocolError("too_large", rule), "")  # the close is logged
        super().reject_oversized()

    def _send_error(self, error: ProtocolError, event: str) -> str:
        """Record a refusal, and tell the client. Return the text that was sent."""
        text = self._context.record_refusal(self.door, self.address, self.caller.claims, error, event)
        self.send_frame(self.error_frame(text))
        return text

    def check_access(self) -> None:
        """Close the socket if its client would no longer be admitted."""
        try:
            if self.is_open:
                self._context.access.check_again(self.caller)
        except ProtocolError as error:
            self.refuse(error)

    def handle_deadline(self, now: float) -> float | None:
        """Also end the socket of a token in time."""
        claims = self.caller.claims
        if claims is None or not self.is_open:
            return super().handle_deadline(now)
        self.check_access()
        deadline = super().handle_deadline(now) if self.is_open else None
        return deadline and min(deadline, now + self._context.access.remaining_seconds(claims))

    @staticmethod
    def error_frame(message: str) -> bytes:
        raise NotImplementedError

    def _begin(self) -> None:
        """Act on the request's URL, after the socket has opened."""

    def _handle(self, message: bytes) -> None:
        """Act on one message. Raise ProtocolError."""
        raise NotImplementedError

    def _end(self) -> None:
        """Release the client's names."""
        raise NotImplementedError

    def _report_end(self) -> None:
        if self._context.sockets.pop(self.id, None) is not None:
            self._context.clients[self.door] -= 1
            self._end()


def decode_message(decoder: msgspec.json.Decoder[Any], message: bytes) -> Any:
    """Return a decoded message, with U+FFFD for each lone surrogate. Raise ProtocolError invalid_params."""
    try:
        return decoder.decode(message)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        if (repaired := replace_lone_surrogates(message, False)) != message:
            return decode_message(decoder, repaired)
        raise ProtocolError("invalid_params", f"malformed message: {str(error)[:80]}") from None
