"""JSON-RPC 2.0 messages of the client, as JSON or MessagePack (protocol § 1)."""

import dataclasses
import secrets
from collections.abc import Iterable
from math import isfinite
from typing import Any, Final, Literal

import msgspec

from palaver.base.text.surrogates import replace_surrogates_in_json

Encoding = Literal["json", "msgpack"]

MAX_EXACT_INTEGER: Final = 2**53
"""Largest integer that a receiver in JavaScript reads unchanged."""
MAX_DEPTH: Final = 64
"""Nesting depth from which a value counts as circular. A node accepts half of it."""
_ALWAYS_JSON: Final = frozenset({str, bool, type(None)})
_REMEDIES: Final[dict[type, str]] = {
    **dict.fromkeys((bytes, bytearray, memoryview), "encode it as text, for example in base64"),
    **dict.fromkeys((set, frozenset), "send a list"),
}


def new_id() -> str:
    """Return a random id for a message, producer or consumer. The client chooses the id, so that its request is idempotent."""
    return secrets.token_hex(12)


class _NotJsonError(Exception):
    """Description of a value that would not arrive as it is. `path` leads to the value, and is built only on the way out."""

    path = ""


def check_json(method: str, params: dict[str, Any]) -> None:
    """Raise TypeError, with the place and a remedy, for a value that would not arrive as it is.

    Tuples count as lists, and dataclasses and Structs as dicts of their fields.
    """
    try:
        _check_value(params, 0)
    except _NotJsonError as error:
        raise TypeError(f"{method}: params{error.path} {error}") from None


def _check_value(value: Any, depth: int) -> None:
    if isinstance(value, int):
        if not -MAX_EXACT_INTEGER <= value <= MAX_EXACT_INTEGER:
            raise _NotJsonError("is an integer beyond 2**53, which JavaScript rounds: send it as text")
    elif isinstance(value, float):
        if not isfinite(value):
            raise _NotJsonError(f"is {value}, which JSON cannot carry: send None or text")
    elif not isinstance(value, str):
        if depth > MAX_DEPTH:
            raise _NotJsonError("is circular or nested too deeply")
        for key, item in _children(value):
            if type(item) not in _ALWAYS_JSON:
                try:
                    _check_value(item, depth + 1)
                except _NotJsonError as error:
                    error.path = (f".{key}" if isinstance(key, str) else f"[{key}]") + error.path
                    raise


def _children(value: Any) -> Iterable[tuple[str | int, Any]]:
    """Return the keys and items of a container. Raise _NotJsonError for any other value."""
    if isinstance(value, dict):
        for key in value:
            if not isinstance(key, str):
                raise _NotJsonError(f"has the key {key!r:.40}, but JSON has only text as keys: convert it with str()")
        return value.items()
    if isinstance(value, (list, tuple)):
        return enumerate(value)
    if isinstance(value, msgspec.Struct):
        return [field for field in msgspec.structs.asdict(value).items() if field[1] is not msgspec.UNSET]
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return [(field.name, getattr(value, field.name)) for field in dataclasses.fields(value)]
    remedy = _REMEDIES.get(type(value), "convert it to text, a number, a list or a dict")
    raise _NotJsonError(f"is of type {type(value).__name__}, which JSON cannot carry: {remedy}")


def _plain_value(value: str | int | float) -> str | int | float:
    """Convert an instance of a subclass, such as `numpy.float64`, which msgspec does not encode."""
    if isinstance(value, str):
        return str.__str__(value)
    return int(value) if isinstance(value, int) else float(value)


class Message(msgspec.Struct, frozen=True):
    """JSON-RPC message from a node: a reply (id, and result or error) or an event (method and params)."""

    id: int | str | None = None
    method: str | None = None
    params: dict[str, Any] | None = None
    result: Any = None
    error: dict[str, Any] | None = None


class Codec:
    def __init__(self, encoding: Encoding) -> None:
        self.binary = encoding == "msgpack"
        library = msgspec.msgpack if self.binary else msgspec.json
        self._encode = library.Encoder(enc_hook=_plain_value).encode
        self._decode = library.Decoder(Message | list[Message]).decode
        self._decode_fields = library.Decoder(dict[str, msgspec.Raw]).decode

    def request(
        self,
        id: int | str,
        method: str,
        params: dict[str, Any],
        traceparent: str | None = None,
        queue: int | None = None,
    ) -> bytes:
        """Encode a request. Raise TypeError as `check_json` does."""
        request = {"jsonrpc": "2.0", "id": id, "method": method, "params": params}
        if traceparent is not None:
            request["traceparent"] = traceparent
        if queue is not None:
            request["queue"] = queue
        return self._encode_request(request)

    def as_restart(self, request: bytes) -> bytes:
        """Return an encoded request with the field that restarts its queue."""
        message: bytes = self._encode(self._decode_fields(request) | {"restart": True})
        return message

    def notification(self, method: str, params: dict[str, Any]) -> bytes:
        """Encode a JSON-RPC notification, which gets no reply."""
        return self._encode_request({"jsonrpc": "2.0", "method": method, "params": params})

    def _encode_request(self, request: dict[str, Any]) -> bytes:
        check_json(request["method"], request["params"])
        try:
            message: bytes = self._encode(request)
        except UnicodeEncodeError:
            message = self._encode(replace_surrogates_in_json(request))
        return message

    def json_size(self, request: bytes) -> int:
        """Return the size of the `data` of an encoded request as a node counts it: as JSON, in bytes."""
        return len(msgspec.json.encode((self.decode(request)[0].params or {}).get("data")))

    def decode(self, data: bytes) -> list[Message]:
        """Decode one message or a batch. Raise ValueError for anything else."""
        try:
            decoded = self._decode(data)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise ValueError(f"not a message: {error}") from error
        return decoded if isinstance(decoded, list) else [decoded]
