"""Refused handshakes, with one explanation for the client and another one for the operator."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final, NamedTuple

_MAX_QUOTED_CHARACTERS: Final = 100
"""Maximum number of characters of client-supplied text in a log message."""


class HttpRefusal(NamedTuple):
    """HTTP response to a request that is not upgraded. The socket is closed afterwards."""

    status: HTTPStatus
    reason: str
    headers: tuple[tuple[str, str], ...] = ()
    advice: str = ""
    """Advice for the operator, for the log. Empty if no action is needed."""

    def response(self, *, with_body: bool = True) -> bytes:
        body = self.reason.encode() + b"\n"
        lines = [f"HTTP/1.1 {self.status.value} {self.status.phrase}"]
        lines += [f"{name}: {value}" for name, value in self.headers]
        lines += [
            # A page can read the reason with fetch(), which a failed WebSocket does not reveal.
            "Access-Control-Allow-Origin: *",
            "Connection: close",
            "Content-Type: text/plain; charset=utf-8",
            f"Content-Length: {len(body)}",
        ]
        return "\r\n".join(lines).encode() + b"\r\n\r\n" + (body if with_body else b"")


def quote_untrusted(text: str) -> str:
    """Return client-supplied text for use in a log message: truncated, quoted, and without control characters."""
    return ascii(text if len(text) <= _MAX_QUOTED_CHARACTERS else f"{text[:_MAX_QUOTED_CHARACTERS]}…")
