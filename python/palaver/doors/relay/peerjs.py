"""PeerJS's protocol: a socket holds one id, and sends messages to other ids, to which the server adds the sender's."""

import asyncio
import re
import secrets
from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Final, Literal

import msgspec
from msgspec import Struct

from palaver.cluster.rooms.names.relay import Claim
from palaver.doors.relay.access import Caller
from palaver.doors.relay.socket import RelayContext, RelaySocket, decode_message, json_frame
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError

MAX_ID_CHARACTERS: Final = 256
"""Maximum length of an id, and of a secret that is kept without hashing."""
PROBE_SECONDS: Final = 2.0
"""Time in which the holder of an id must answer a ping when another client claims the id, in seconds."""
FRESH_PONG_SECONDS: Final = 0.25
"""Time for which a pong answers further probes, in seconds. Strangers could otherwise make a client exceed its rate of pongs."""

_RANDOM_ID: Final = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-a[0-9a-f]{3}-[0-9a-f]{12}")
_HEARTBEAT: Final = b'{"type":"HEARTBEAT"}'
_OPEN: Final = json_frame({"type": "OPEN"})
_ID_TAKEN: Final = json_frame({"type": "ID-TAKEN", "payload": {"msg": "ID is taken"}})


class _Message(Struct, omit_defaults=True, gc=False):
    type: Literal["OFFER", "ANSWER", "CANDIDATE", "LEAVE", "EXPIRE", "HEARTBEAT"]
    src: object = None
    dst: str = ""
    payload: msgspec.Raw = msgspec.Raw(b"null")


class _Undeliverable(Struct, gc=False):
    """Message whose `dst` is no id. PeerJS sends any argument of `connect()` there."""

    type: Literal["OFFER", "ANSWER", "CANDIDATE"]
    dst: msgspec.Raw = msgspec.Raw(b"null")


_decoder: Final = msgspec.json.Decoder(_Message)
_undeliverable_decoder: Final = msgspec.json.Decoder(_Undeliverable)


def random_id() -> str:
    """Return a random UUID of version 8 (RFC 9562 § 5.8). Applications use other versions for the identities in their tokens."""
    digits = secrets.token_hex(15)
    return f"{digits[:8]}-{digits[8:12]}-8{digits[12:15]}-a{digits[15:18]}-{digits[18:]}"


def check_id(id: str, token: str, caller: Caller) -> None:
    """Raise ProtocolError unless a client may claim this id."""
    if not (id and token):
        raise ProtocolError("invalid_params", "No id, token, or key supplied to websocket server")
    if len(id) > MAX_ID_CHARACTERS:
        raise ProtocolError("invalid_params", f"an id must have at most {MAX_ID_CHARACTERS} characters")
    if caller.claims is not None and id != caller.claims.identity and not _RANDOM_ID.fullmatch(id):
        raise ProtocolError("forbidden", "with a token, use its identity as the id, or no id", need="identity")


def expiry_frame(name: str, sender: str) -> bytes:
    """Return the notice for a sender whose messages have found no holder of `name`."""
    return json_frame(_Message("EXPIRE", name.partition("\n")[2], sender.partition("\n")[2]))


class PeerJsSocket(RelaySocket):
    """Socket of a PeerJS client. Messages that precede the grant of its id wait, because their sender is not proven yet."""

    __slots__ = ("_claim", "_early", "_on_alive", "_peer_id", "_pong_at")

    door = "peerjs"
    carries_media = True

    def __init__(
        self, context: RelayContext, transport: asyncio.Transport, caller: Caller, id: str, token: str
    ) -> None:
        super().__init__(context, transport, caller)
        self._peer_id = id
        secret = token if caller.claims is None else caller.claims.identity  # a renewed token takes its id again
        if len(secret) > MAX_ID_CHARACTERS:
            secret = sha256(secret.encode()).hexdigest()
        self._claim: Claim | None = Claim(self._prefix + id, secret.encode(), self)
        self._early: list[bytes] | None = []
        self._on_alive: Callable[[], None] | None = None
        """Function that waits for the answer to the latest probe."""
        self._pong_at = 0.0

    @property
    def names(self) -> Sequence[str]:
        return [self._peer_id] if self._early is None else []

    @staticmethod
    def error_frame(message: str) -> bytes:
        return json_frame({"type": "ERROR", "payload": {"msg": message}})

    def _begin(self) -> None:
        assert self._claim is not None, "the socket has just opened"
        self.caller.budget.names += 1
        self._context.relay.claim(self._claim)

    def _end(self) -> None:
        assert self._claim is not None, "a socket ends once"
        self.caller.budget.names -= 1
        claim, self._claim, self._on_alive = self._claim, None, None
        self._context.relay.release(claim)

    def _handle(self, message: bytes) -> None:
        if message == _HEARTBEAT:
            return
        if self._early is not None:
            self._early.append(message)
            return self.pause_reading()
        try:
            parsed: _Message = decode_message(_decoder, message)
        except ProtocolError:
            return self._expire(message)
        if parsed.dst:
            self._relay(parsed)
        elif parsed.type == "LEAVE":
            self.close()
        elif parsed.type != "HEARTBEAT":
            self._expire(message)

    def _expire(self, message: bytes) -> None:
        """Answer a message without a valid `dst` as one for an absent id. Raise ProtocolError if it has another fault."""
        parsed: _Undeliverable = decode_message(_undeliverable_decoder, message)
        if parsed.type != "CANDIDATE":  # candidates accompany an offer or an answer, and each EXPIRE is an error event
            self._context.expired += 1
            self.send_frame(json_frame(_Message("EXPIRE", parsed.dst, self._peer_id)))

    def _relay(self, message: _Message) -> None:
        """Encode a message anew with its true sender. Only the payload, a single JSON value, is copied from the client."""
        context, prefix = self._context, self._prefix
        message.src = self._peer_id
        context.messages["peerjs"] += 1
        waits = message.type not in ("LEAVE", "EXPIRE")
        context.relay.send(prefix + message.dst, json_frame(message), prefix + self._peer_id if waits else "")

    # --- what the relay calls ---

    def granted(self) -> None:
        self.send_frame(_OPEN)
        if self._early:
            self._table.loop.call_soon(self._deliver_early)
        else:
            self._early = None

    def _deliver_early(self) -> None:
        early, self._early = self._early or [], None
        self.resume_reading()
        self.deliver(early)

    def refused(self) -> None:
        self._context.refusals[self.door, "id_taken"] += 1
        self.send_frame(_ID_TAKEN)
        self.close(CloseCode.NORMAL, "ID is taken")

    def probe(self, on_alive: Callable[[], None]) -> None:
        if self._table.clock() - self._pong_at < FRESH_PONG_SECONDS:
            return on_alive()
        is_pending, self._on_alive = self._on_alive is not None, on_alive
        if self.is_open and not is_pending:
            self._ping()
            self._table.loop.call_later(PROBE_SECONDS / 2, self._check_pong, self._pong_at, True)

    def pong_received(self) -> None:
        self._pong_at = self._table.clock()
        on_alive, self._on_alive = self._on_alive, None
        if on_alive is not None:
            on_alive()

    def _check_pong(self, earlier_pong_at: float, is_half_time: bool) -> None:
        """Close a socket that has not answered. The wait has two halves, so that a stall of this node cannot use it up."""
        if self._pong_at != earlier_pong_at or not self.is_open:
            return
        if is_half_time:
            self._table.loop.call_later(PROBE_SECONDS / 2, self._check_pong, earlier_pong_at, False)
        else:
            self.close(CloseCode.NO_PONG, "no answer to a ping, and another client claims the id")
