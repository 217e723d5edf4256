"""Encoding and decoding of JSON-RPC 2.0 messages in JSON and MessagePack, with limits for nesting and batches.

`request(message)` decodes a valid request in one pass. If it returns None, `requests(message)` splits the message into envelopes
with undecoded `params`, and `decode_params` decodes those into the method's Struct. Invalid input results in a ProtocolError that
names the violated rule.

`reply`, `failure` and `event` encode messages. `event` inserts `epoch, seq, prev` before a body that was encoded only once.
"""

import re
import struct
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from types import ModuleType
from typing import Any, Final

import msgspec
from msgspec import Raw, Struct

from palaver.native import json_shape, replace_lone_surrogates
from palaver.protocol.close_codes import KEEPALIVE_METHOD
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.events import Event
from palaver.protocol.request import (
    AnyRequest,
    BigIntIdEnvelope,
    Envelope,
    InvalidRequestId,
    Request,
    UndecodableRequest,
    is_id,
)
from palaver.protocol.text import find_invalid_text, is_clean, normalize_fields, normalized_data
from palaver.protocol.types import Params

_DECODE_ERRORS: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)

TEXT: Final = 0x1
BINARY: Final = 0x2

_FIN: Final = 0x80
_SHORT_HEADERS: Final = {
    opcode: tuple(bytes((_FIN | opcode, size)) for size in range(126)) for opcode in (TEXT, BINARY)
}
_pack_16 = struct.Struct("!BBH").pack
_pack_64 = struct.Struct("!BBQ").pack


def frame_header(opcode: int, size: int) -> bytes:
    """Return the WebSocket header of a text or binary frame with a payload of `size` bytes."""
    if size < 126:
        return _SHORT_HEADERS[opcode][size]
    if size < 65536:
        return _pack_16(_FIN | opcode, 126, size)
    return _pack_64(_FIN | opcode, 127, size)


def data_frame(opcode: int, message: bytes) -> bytes:
    """Return a complete WebSocket text or binary frame.

    Joining header and message costs one copy but saves a write: 0.5 µs for 2 KB instead of 1.1 µs.
    """
    size = len(message)
    if 126 <= size < 65536:  # most events and results, for which this saves a call
        return _pack_16(_FIN | opcode, 126, size) + message
    return frame_header(opcode, size) + message


def payload_of(frame: bytes) -> bytes:
    return frame[header_size(frame) :]


def header_size(frame: bytes) -> int:
    """Return the length of the header of a complete data frame."""
    size = frame[1]
    return 2 if size < 126 else 4 if size == 126 else 10


def split_frames(frames: bytes) -> list[bytes]:
    parts, offset = [], 0
    while offset < len(frames):
        size, end = frames[offset + 1], offset + 2
        if size > 125:
            end += 2 if size == 126 else 8
            size = int.from_bytes(frames[offset + 2 : end], "big")
        parts.append(frames[offset : end + size])
        offset = end + size
    return parts


_BRACES_TO_BRACKETS: Final = bytes.maketrans(b"{}", b"[]")
_NO_BRACKETS: Final = bytes(byte for byte in range(256) if byte not in b"[]{}")
_CONTAINERS: Final = frozenset({dict, list, tuple})
_MSGPACK_OPENERS: Final = bytes([*range(0x80, 0xA0), 0xDC, 0xDD, 0xDE, 0xDF])


def json_nests_deeper(message: bytes, levels: int) -> bool:
    """Return whether a JSON message is nested deeper than `levels`."""
    # An attacker chooses the input, so every step is a single pass in C. Remove strings and everything except brackets; then each
    # removal of innermost pairs reduces the depth by one.
    text = message.replace(rb"\\", b"").replace(rb"\"", b"")
    brackets = b"".join(text.split(b'"')[::2]).translate(_BRACES_TO_BRACKETS, _NO_BRACKETS)
    for _ in range(levels):
        brackets = brackets.replace(b"[]", b"")
        if not brackets:
            return False
    return True


def msgpack_nests_deeper(message: bytes, levels: int) -> bool:
    """Return whether a MessagePack message is nested deeper than `levels`."""
    # Decoding the whole message is ten times as fast as parsing its bytes in Python. Only the last value of a duplicate key
    # counts, as in the decoder of the request.
    try:
        level = [msgspec.msgpack.decode(message)]
    except (*_DECODE_ERRORS, TypeError):
        return True  # keys of a type that no object can have, or too deep for any decoder
    for _ in range(levels):
        level = [inner for outer in level if outer.__class__ in _CONTAINERS for inner in _children(outer)]
        if not level:
            return False
    return any(outer.__class__ in _CONTAINERS for outer in level)


def _children(container: Any) -> Iterable[Any]:
    """Return the items of a decoded array, or the keys and values of a map. Arrays used as keys are tuples."""
    return chain(container, container.values()) if container.__class__ is dict else container


_MAX_EXACT_FLOAT: Final = float(2**53)
"""Largest float up to which every whole number has an exact representation."""
MAX_VALUES: Final = 4096
"""Maximum number of values that `floats_to_integers` examines in one request, which bounds its time to a few milliseconds."""
_ITEM_ITERATORS: Final[dict[type, Callable[[Any], Iterable[tuple[Any, Any]]]]] = {list: enumerate, dict: dict.items}


def floats_to_integers(params: Any) -> None:
    """Replace whole-number floats (2.0) by ints anywhere in decoded params, in place, so that integer fields accept them."""
    containers: list[Any] = [params] if params.__class__ in _ITEM_ITERATORS else []
    budget = MAX_VALUES
    for container in containers:  # the loop appends nested containers
        budget -= len(container)
        if budget < 0:
            return
        for key, item in _ITEM_ITERATORS[container.__class__](container):
            if item.__class__ is float:
                if item.is_integer() and abs(item) <= _MAX_EXACT_FLOAT:
                    container[key] = int(item)
            elif item.__class__ in _ITEM_ITERATORS:
                containers.append(item)


MAX_NESTING: Final = 32
MAX_BATCH: Final = 32
_UNUSUAL_TEXT, _MAYBE_TOO_DEEP = 1, 2
"""Bit flags in the result of `json_shape`: some strings need a character check, and the nesting may exceed the limit."""
_ONE_BYTE: Final = tuple(bytes((byte,)) for byte in range(256))


class _Reply(Struct):
    jsonrpc: str
    id: int | str | None
    result: Any


class _ErrorReply(Struct):
    jsonrpc: str
    id: int | str | None
    error: dict[str, Any]


class _Notification(Struct):
    method: str
    params: dict[str, Any]


class Codec(ABC):
    """Encoding of messages, either JSON or MSGPACK. The decoder of a method is created at its first use."""

    name: str
    _format: ModuleType
    """Module that implements the encoding: `msgspec.json` or `msgspec.msgpack`."""
    _nests_deeper: Callable[[bytes, int], bool]
    _is_msgpack: bool
    _null: bytes
    _empty: bytes
    """Encoded empty object, which replaces missing params."""

    def __init__(self) -> None:
        encoder = self._format.Encoder()
        self._encode: Callable[[Any], bytes] = encoder.encode
        self._encode_into: Callable[[Any, bytearray], None] = encoder.encode_into
        self._decode_request: Callable[[bytes], Request] = self._format.Decoder(AnyRequest).decode
        self._decode_envelope: Callable[[bytes], Envelope] = self._format.Decoder(Envelope).decode
        self._decoders: dict[type[Params], Callable[[bytes], Any]] = {}
        self._prefixes: dict[str, bytes] = {}
        """Cache of the encoded JSON-RPC prefix of a notification, by event name."""
        self._scratch = bytearray()

    @abstractmethod
    def request(self, message: bytes) -> Request | None:
        """Decode a single valid request in one pass. Return None for a batch or suspect input; `requests` decodes those."""

    def requests(self, message: bytes) -> tuple[list[Envelope | UndecodableRequest], bool]:
        """Split a message into requests, and return whether it is a batch (JSON-RPC 2.0 § 6)."""
        message = replace_lone_surrogates(message, self._is_msgpack)
        may_be_deep = self._may_nest_deeper(message, MAX_NESTING)
        if not self._is_batch(message):
            envelope = self._envelope_within_depth(message, MAX_NESTING) if may_be_deep else self._envelope(message)
            return [envelope], False
        try:
            parts: list[Raw] = self._decode(message, list[Raw])
        except _DECODE_ERRORS as error:
            return [UndecodableRequest(None, _decode_error(error))], False
        if not 1 <= len(parts) <= MAX_BATCH:
            rule = f"a batch holds 1 to {MAX_BATCH} requests, this one {len(parts)}"
            limit = ExceededLimit("batch", MAX_BATCH)
            return [UndecodableRequest(None, ProtocolError("invalid_request", rule, limit=limit))], False
        if may_be_deep:
            return [self._envelope_within_depth(bytes(part), MAX_NESTING - 1) for part in parts], True
        return [self._envelope(bytes(part)) for part in parts], True

    def decode_params[P: Params](self, raw: Raw, kind: type[P], any_form: re.Pattern[str] | None = None) -> P:
        """Decode params into the method's Struct. Raises ProtocolError invalid_params with the path of the invalid field.

        Names whose JSON path matches `any_form` need not be in NFC.
        """
        data = bytes(raw)
        try:
            params: P = self._decode_params(data, kind)
        except msgspec.ValidationError as error:
            message, path = split_path(str(error))
            raise ProtocolError("invalid_params", message, path=path) from None
        except _DECODE_ERRORS as error:
            raise ProtocolError("invalid_params", str(error), path="$") from None
        if not self._needs_no_text_check(data):
            normalize_text(params, any_form)
        return params

    def decode_object[P: Params](self, data: bytes, kind: type[P], any_form: re.Pattern[str] | None = None) -> P:
        """Decode and validate data from another source than a client request, with the rules and errors of `decode_params`."""
        return self.decode_params(Raw(replace_lone_surrogates(data, self._is_msgpack)), kind, any_form)

    def decode_data(self, raw: Raw) -> dict[Any, Any]:
        """Decode and normalize an object of params whose type only the application knows. Raise ProtocolError invalid_params."""
        data = bytes(raw)
        try:
            params: dict[Any, Any] = self._decode(data if data and data != self._null else self._empty, dict)
        except (*_DECODE_ERRORS, TypeError, ValueError) as error:
            raise ProtocolError("invalid_params", split_path(str(error))[0], path="$") from None
        return params if self._needs_no_text_check(data) else dict(normalized_data(params))

    def reply(self, request: int | str, result: Any) -> bytes:
        return self._encode(_Reply("2.0", request, result))

    def failure(self, request: int | str | None, error: ProtocolError) -> bytes:
        return self._encode(_ErrorReply("2.0", request, error.body()))

    def encode_request(self, id: int | str, method: str, params: Struct) -> bytes:
        return self._encode({"jsonrpc": "2.0", "id": id, "method": method, "params": params})

    def notification(self, event: Event) -> bytes:
        """Encode an event without sequence numbers."""
        return self._encode({"jsonrpc": "2.0", "method": event.method, "params": event})

    def with_traceparent(self, traceparent: str, message: bytes) -> bytes:
        """Return an encoded request with its W3C `traceparent` field replaced. Batches are returned unchanged."""
        if self._is_batch(message):
            return message
        fields: dict[str, Any] = self._decode(replace_lone_surrogates(message, self._is_msgpack), dict[str, Raw])
        return self._encode(fields | {"traceparent": traceparent})

    @abstractmethod
    def batch(self, replies: list[bytes]) -> bytes: ...

    def body(self, event: Event) -> bytes:
        """Encode the fields of an event, for use in the notifications of all receivers.

        The result is copied to an object of exact size, because the log keeps it. The encoder's own result grows in steps, and
        the gaps between such objects waste memory (3.1 KB for 2 KB of SDP, and 0.6 µs more).
        """
        scratch = self._scratch
        self._encode_into(event, scratch)
        return bytes(scratch)

    def translate(self, other: Codec, body: bytes) -> bytes:
        """Re-encode the body of an event from the codec `other` in this codec."""
        return self._encode(other._decode(body, Any))

    def decode_event[E: Event](self, kind: type[E], body: bytes) -> E:
        event: E = self._decode(body, kind)
        return event

    def frame(self, message: bytes) -> bytes:
        return data_frame(BINARY if self._is_msgpack else TEXT, message)

    def kind_and_body(self, frame: bytes) -> tuple[str, bytes]:
        """Extract the event name and the encoded fields from a WebSocket frame that the native fast path has built."""
        notification: _Notification = self._decode(payload_of(frame), _Notification)
        body = {name: value for name, value in notification.params.items() if name not in ("epoch", "seq", "prev")}
        return notification.method, self._encode(body)

    @abstractmethod
    def event(self, method: str, epoch: int, seq: int, prev: int, body: bytes) -> bytes:
        """Return a JSON-RPC notification made of one recipient's sequence numbers and the event's pre-encoded `body`."""

    def _envelope_within_depth(self, message: bytes, levels: int) -> Envelope | UndecodableRequest:
        """Decode the JSON-RPC envelope of a message, or return a refusal if the message is nested deeper than `levels`."""
        envelope = self._envelope(message)
        if isinstance(envelope, UndecodableRequest) or not self._nests_deeper(message, levels):
            return envelope
        rule = f"a message nests at most {MAX_NESTING} levels deep"
        limit = ExceededLimit("nesting", MAX_NESTING)
        if self._nests_deeper(bytes(envelope.params) or self._null, levels - 1):
            return UndecodableRequest(envelope.id, ProtocolError("invalid_params", rule, path="$", limit=limit))
        return UndecodableRequest(envelope.id, ProtocolError("invalid_request", rule, limit=limit))

    def _envelope(self, message: bytes) -> Envelope | UndecodableRequest:
        try:
            return self._decode_envelope(message)
        except msgspec.ValidationError as error:
            text, path = split_path(str(error))
            if path == "$.id" and (envelope := self._envelope_with_large_id(message)) is not None:
                return envelope
            return UndecodableRequest(self._id_of(message), ProtocolError("invalid_request", text, path=path))
        except _DECODE_ERRORS as error:
            return UndecodableRequest(None, _decode_error(error))

    def _envelope_with_large_id(self, message: bytes) -> Envelope | None:
        """Decode an envelope whose id needs all 64 bits, which msgspec cannot validate. Return None if the id is invalid."""
        try:
            envelope: Envelope = self._decode(message, BigIntIdEnvelope)
        # ValueError: an integer with more digits than Python converts.
        except msgspec.DecodeError, RecursionError, ValueError:
            return None
        return envelope if is_id(envelope.id) else None

    def _id_of(self, message: bytes) -> int | str | None:
        try:
            id: int | str = self._decode(message, InvalidRequestId).id
        except (*_DECODE_ERRORS, ValueError):
            return None
        return id if is_id(id) else None

    def _decode_params[P: Params](self, data: bytes, kind: type[P]) -> P:
        decode = self._decoders.get(kind)
        if decode is None:
            decode = self._decoders[kind] = self._format.Decoder(kind).decode
        try:
            params: P = decode(data if data and data != self._null else self._empty)
        except msgspec.ValidationError as error:
            if "got `float`" not in str(error):
                raise
            params = self._decode_with_floats(data, kind, error)
        return params

    def _decode_with_floats[P: Params](
        self, data: bytes, kind: type[P], validation_error: msgspec.ValidationError
    ) -> P:
        """Decode params in which integers are written as floats. Raise `validation_error` if decoding still fails."""
        try:
            params = self._decode(data, Any)
        except msgspec.DecodeError, RecursionError, TypeError, ValueError:
            raise validation_error from None
        floats_to_integers(params)
        return msgspec.convert(params, kind)

    def _decode(self, message: bytes, kind: Any) -> Any:
        return self._format.decode(message, type=kind)

    @abstractmethod
    def _is_batch(self, message: bytes) -> bool: ...

    @abstractmethod
    def _may_nest_deeper(self, message: bytes, levels: int) -> bool:
        """Return whether a message might be nested deeper than `levels`. Fast, with false positives but no false negatives."""

    @abstractmethod
    def _needs_no_text_check(self, data: bytes) -> bool:
        """Return whether the raw bytes prove that no string contains control characters or needs normalization."""


class JsonCodec(Codec):
    name = "json"
    _format = msgspec.json
    _is_msgpack = False
    _null, _empty = b"null", b"{}"
    _nests_deeper = staticmethod(json_nests_deeper)

    def request(self, message: bytes) -> Request | None:
        shape = json_shape(message, MAX_NESTING)
        if shape & _MAYBE_TOO_DEEP or message[:1] != b"{":
            return None
        try:
            request = self._decode_request(message)
        except _DECODE_ERRORS:
            return None
        return request if not shape or is_clean(request.params) else None

    def _is_batch(self, message: bytes) -> bool:
        return message[:1] != b"{" and message[:64].lstrip(b" \t\r\n")[:1] == b"["

    def _may_nest_deeper(self, message: bytes, levels: int) -> bool:
        return json_shape(message, levels) & _MAYBE_TOO_DEEP != 0

    def _needs_no_text_check(self, data: bytes) -> bool:
        return json_shape(data, MAX_NESTING) & _UNUSUAL_TEXT == 0

    def batch(self, replies: list[bytes]) -> bytes:
        return b"[" + b",".join(replies) + b"]"

    def event(self, method: str, epoch: int, seq: int, prev: int, body: bytes) -> bytes:
        head = self._prefixes.get(method)
        if head is None:
            head = f'{{"jsonrpc":"2.0","method":"{method}","params":{{"epoch":'.encode()
            self._prefixes[method] = head
        if body == b"{}":
            return b'%b%d,"seq":%d,"prev":%d}}' % (head, epoch, seq, prev)
        return b'%b%d,"seq":%d,"prev":%d,%b}' % (head, epoch, seq, prev, body[1:])


class MsgpackCodec(Codec):
    name = "msgpack"
    _format = msgspec.msgpack
    _is_msgpack = True
    _null, _empty = b"\xc0", b"\x80"
    _nests_deeper = staticmethod(msgpack_nests_deeper)

    def __init__(self) -> None:
        super().__init__()
        self._epoch_seq_prev = [self._encode(key) for key in ("epoch", "seq", "prev")]

    def request(self, message: bytes) -> Request | None:
        if self._is_batch(message) or self._may_nest_deeper(message, MAX_NESTING):
            return None
        try:
            request = self._decode_request(message)
        except _DECODE_ERRORS:
            return None
        return request if is_clean(request.params) else None

    def _is_batch(self, message: bytes) -> bool:
        first = message[0] if message else 0
        return 0x90 <= first <= 0x9F or first in (0xDC, 0xDD)

    def _may_nest_deeper(self, message: bytes, levels: int) -> bool:
        return len(message) - len(message.translate(None, _MSGPACK_OPENERS)) > levels

    def _needs_no_text_check(self, data: bytes) -> bool:
        return False  # MessagePack headers are not ASCII

    def batch(self, replies: list[bytes]) -> bytes:
        count = len(replies)
        head = bytes([0x90 | count]) if count < 16 else b"\xdc" + count.to_bytes(2, "big")
        return head + b"".join(replies)

    def event(self, method: str, epoch: int, seq: int, prev: int, body: bytes) -> bytes:
        head = self._prefixes.get(method)
        if head is None:
            head = b"\x83" + b"".join(map(self._encode, ("jsonrpc", "2.0", "method", method, "params")))
            self._prefixes[method] = head
        keys, encode = self._epoch_seq_prev, self._encode
        first = body[0]
        if 0x80 <= first < 0x8D:  # with three more fields the header of the map still fits into one byte
            size, rest = _ONE_BYTE[first + 3], 1
        else:
            count, rest = _map_header(body)
            size = b"\xde" + (count + 3).to_bytes(2, "big")
        return b"".join((head, size, keys[0], encode(epoch), keys[1], encode(seq), keys[2], encode(prev), body[rest:]))


def normalize_text(params: Struct, any_form: re.Pattern[str] | None = None) -> None:
    """Convert the free-text fields of params to Unicode NFC. Raise ProtocolError invalid_params for any other invalid string."""
    if is_clean(params):
        return
    normalize_fields(params)
    if not is_clean(params) and (invalid := find_invalid_text(params, any_form)):
        path, rule = invalid
        raise ProtocolError("invalid_params", rule, path=path)


_PATH: Final = re.compile(r"^(.*?)(?: - at `(?:key` in `|key in `?)?(.*?)`)?$", re.DOTALL)


def split_path(message: str) -> tuple[str, str]:
    """Split msgspec's "Expected `int` - at `$.a.b`" into the rule and the JSON path."""
    match = _PATH.match(message)
    assert match is not None  # the pattern matches any text
    return match[1], match[2] or "$"


def _decode_error(error: Exception) -> ProtocolError:
    if isinstance(error, RecursionError):
        return ProtocolError(
            "parse_error", f"nested deeper than {MAX_NESTING} levels", limit=ExceededLimit("nesting", MAX_NESTING)
        )
    if isinstance(error, msgspec.ValidationError):
        return ProtocolError("invalid_request", str(error))
    return ProtocolError("parse_error", str(error) or None)


def _map_header(body: bytes) -> tuple[int, int]:
    """Return the number of pairs in an encoded map, and the offset of its first key."""
    first = body[0]
    if first & 0xF0 == 0x80:
        return first & 0x0F, 1
    # Map 16 is the largest possible header, because no event has 65,536 fields.
    return int.from_bytes(body[1:3], "big"), 3


JSON: Final = JsonCodec()
MSGPACK: Final = MsgpackCodec()


def codec_of(frame: bytes) -> Codec:
    """Return the codec of a WebSocket frame that this node has built: MessagePack if the frame is binary, otherwise JSON."""
    return MSGPACK if frame[0] & 0x0F == BINARY else JSON


_KEEPALIVE: Final = {"jsonrpc": "2.0", "method": KEEPALIVE_METHOD, "params": {}}
KEEPALIVE_FRAMES: Final = JSON.frame(msgspec.json.encode(_KEEPALIVE)), MSGPACK.frame(msgspec.msgpack.encode(_KEEPALIVE))
"""Frames of the keepalive notification, indexed by whether the client's frames are binary."""


def encode_nodes(urls: Sequence[str], *, is_binary: bool) -> bytes:
    """Return the keepalive notification that gives a client new URLs for its failover."""
    message = _KEEPALIVE | {"params": {"nodes": urls}}
    return msgspec.msgpack.encode(message) if is_binary else msgspec.json.encode(message)
