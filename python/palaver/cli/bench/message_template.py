"""JSON-RPC requests as templates, in which the load generator replaces placeholders."""

import json
import re
from typing import Any, Final

from palaver.cli.bench.plan import TICKET, WORD, Message, Part

# Each placeholder starts with NUL, which the JSON has nowhere else.
NUMBER: Final = "\x00number"
TEXT_NUMBER: Final = "\x00text"
TOKEN: Final = "\x00token"
RESUME_TICKET: Final = "\x00ticket"
SEEN_NUMBER: Final = "\x00seen"

_PARTS: Final[dict[bytes, Part]] = {
    b'"\\u0000number"': ...,
    b"\\u0000text": ...,
    b"\\u0000token": WORD,
    b"\\u0000ticket": TICKET,
    b'"\\u0000seen"': None,
}
_PEER: Final = b"\\u0000peer"
_PLACEHOLDER: Final = re.compile(b"(%s|%s[0-9]+)" % (b"|".join(map(re.escape, _PARTS)), re.escape(_PEER)))


def peer_id(client: int) -> str:
    """Return the placeholder for the peer id of the client with this index. No digit may follow the placeholder."""
    return f"\x00peer{client}"


def template(method: str, params: dict[str, Any], id: int | str | None = None) -> Message:
    """Return a JSON-RPC message, split at its placeholders."""
    head: dict[str, Any] = {"jsonrpc": "2.0"} if id is None else {"jsonrpc": "2.0", "id": id}
    message = {**head, "method": method, "params": params}
    text = json.dumps(message, separators=(",", ":"), ensure_ascii=False).encode()
    return Message(tuple(map(_part_of, _PLACEHOLDER.split(text))))


def _part_of(piece: bytes) -> Part:
    return int(piece.removeprefix(_PEER)) if piece.startswith(_PEER) else _PARTS.get(piece, piece)
