"""WebSocket control frames: encoding, and validation of close codes and reasons (RFC 6455 § 5.5, § 7.4)."""

from functools import lru_cache
from typing import NamedTuple

from palaver.protocol.close_codes import CloseCode

NO_STATUS = 1005
"""Close code that reports a CLOSE frame without a code. Never sent (RFC 6455 § 7.1.5)."""
ABNORMAL = 1006
"""Close code that reports a socket lost without a CLOSE frame. Never sent (RFC 6455 § 7.1.5)."""

MAX_REASON_BYTES = 123
"""Maximum length of a close reason, in bytes: the 125 bytes of a control frame (RFC 6455 § 5.5) minus two for the code."""

_REGISTERED = frozenset({1000, 1001, 1002, 1003, 1007, 1008, 1009, 1010, 1011, 1012, 1013, 1014})
"""Registered codes that may be sent. 1004 is undefined; 1005, 1006 and 1015 are reserved for reports."""


class CloseFrame(NamedTuple):
    code: int
    reason: str


class InvalidCloseFrame(NamedTuple):
    """Protocol error in a received CLOSE frame, and the code to fail the connection with."""

    code: CloseCode
    reason: str


def is_sendable(code: int) -> bool:
    """Return whether an endpoint may send this code in a CLOSE frame (RFC 6455 § 7.4.1, § 7.4.2)."""
    return code in _REGISTERED or 3000 <= code <= 4999


def parse_close(payload: bytes) -> CloseFrame | InvalidCloseFrame:
    """Parse the payload of a CLOSE frame: empty, or a code and a UTF-8 reason."""
    if not payload:
        return CloseFrame(NO_STATUS, "")
    if len(payload) == 1:
        return InvalidCloseFrame(CloseCode.PROTOCOL_ERROR, "half a close code")
    code = int.from_bytes(payload[:2], "big")
    if not is_sendable(code):
        return InvalidCloseFrame(CloseCode.PROTOCOL_ERROR, f"close code {code} may not be sent")
    try:
        return CloseFrame(code, payload[2:].decode())
    except UnicodeDecodeError:
        return InvalidCloseFrame(CloseCode.INVALID_TEXT, "close reason is not UTF-8")


def close_payload(code: int, reason: str) -> bytes:
    """Return the payload of a CLOSE frame. A reason that is too long is truncated at a character boundary."""
    if not is_sendable(code):
        raise ValueError(f"close code {code} may not be sent (RFC 6455 § 7.4)")
    text = reason.encode("utf-8", "replace")[:MAX_REASON_BYTES].decode("utf-8", "ignore")
    return code.to_bytes(2, "big") + text.encode()


CLOSE, PING, PONG = 0x8, 0x9, 0xA

MAX_CONTROL_BYTES = 125
"""Maximum payload of a control frame, in bytes (RFC 6455 § 5.5)."""

_FIN = 0x80


def control_frame(opcode: int, payload: bytes = b"") -> bytes:
    """Return a complete control frame. Raises ValueError if the payload is too long."""
    if len(payload) > MAX_CONTROL_BYTES:
        raise ValueError(f"a control frame holds {MAX_CONTROL_BYTES} bytes, not {len(payload)}")
    return bytes((_FIN | opcode, len(payload))) + payload


@lru_cache(maxsize=64)
def close_frame(code: int, reason: str = "") -> bytes:
    """Return a CLOSE frame. `code` 1005 produces a frame without a code."""
    return control_frame(CLOSE, b"" if code == NO_STATUS else close_payload(code, reason))
