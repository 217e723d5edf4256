"""JSON-RPC 2.0 messages of the client, as JSON or MessagePack (protocol § 1)."""

from __future__ import annotations

import secrets
from typing import Any, Literal

import msgspec

from palaver.text.surrogates import replace_surrogates_in_json

Encoding = Literal["json", "msgpack"]


def new_id() -> str:
    """Return a random id for a message, producer or consumer. The client chooses the id, so that its request is idempotent."""
    return secrets.token_hex(12)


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
        self._encode = library.Encoder().encode
        self._decode = library.Decoder(Message | list[Message]).decode

    def request(self, id: int | str, method: str, params: dict[str, Any], traceparent: str | None = None) -> bytes:
        request = {"jsonrpc": "2.0", "id": id, "method": method, "params": params}
        if traceparent is not None:
            request["traceparent"] = traceparent
        return self._encode_request(request)

    def notification(self, method: str, params: dict[str, Any]) -> bytes:
        """Encode a JSON-RPC notification, which gets no reply."""
        return self._encode_request({"jsonrpc": "2.0", "method": method, "params": params})

    def _encode_request(self, request: dict[str, Any]) -> bytes:
        try:
            message: bytes = self._encode(request)
        except UnicodeEncodeError:
            message = self._encode(replace_surrogates_in_json(request))
        return message

    def decode(self, data: bytes) -> list[Message]:
        """Decode one message or a batch. Raise ValueError for anything else."""
        try:
            decoded = self._decode(data)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise ValueError(f"not a message: {error}") from error
        return decoded if isinstance(decoded, list) else [decoded]
