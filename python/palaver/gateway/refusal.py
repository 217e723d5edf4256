"""Refused handshakes: the HTTP response for the client, and rate-limited warnings for the operator."""

import logging
from collections.abc import Callable
from http import HTTPStatus
from typing import Final, NamedTuple

from palaver.settings.addresses import is_address, is_private

_log = logging.getLogger("palaver.gateway")

WINDOW_SECONDS: Final = 600.0
"""Period in which the same warning is logged only once, in seconds. A reload of the settings resets the period."""
MAX_WARNINGS: Final = 8
"""Maximum number of different warnings of one kind within WINDOW_SECONDS."""
SCANNER_KINDS: Final = frozenset({"TLS", "no HTTP", "TURN", "too slow"})
"""Kinds of refusals that scanners cause at every public port. From a public address, they are logged but are no health issue."""
_FROM_INTERNET: Final = " from the internet"

REFUSED: Final = "handshakes are refused: %s"
ONE_PROXY_ADDRESS: Final = "all clients of a proxy count as one address: %s"
FIRST_MESSAGE: Final = "clients are disconnected because of their first message: %s"
LIMIT_EXCEEDED: Final = "a client is disconnected because it exceeds a limit: %s"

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
            "Access-Control-Expose-Headers: Retry-After",
            "Connection: close",
            "Content-Type: text/plain; charset=utf-8",
            f"Content-Length: {len(body)}",
        ]
        return "\r\n".join(lines).encode() + b"\r\n\r\n" + (body if with_body else b"")


def quote_untrusted(text: str) -> str:
    """Return client-supplied text for use in a log message: truncated, quoted, and without control characters."""
    return ascii(text if len(text) <= _MAX_QUOTED_CHARACTERS else f"{text[:_MAX_QUOTED_CHARACTERS]}…")


class RefusalLog:
    """Log with one warning for each cause of refused or misrouted clients. Rate-limited, so that strangers cannot fill it."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._warnings: dict[str, tuple[float, set[str]]] = {}

    def warn(self, kind: str, advice: str, client: str, event: str = REFUSED) -> None:
        """Log `advice` for the operator about a refused client, unless the advice is empty or was logged recently.

        Each `kind` of refusal has its own rate limit. `client` is the IP address, and `event` the log message with %s for the
        advice.
        """
        if not advice:
            return
        if kind in SCANNER_KINDS and is_address(client) and not is_private(client):
            kind += _FROM_INTERNET
        now = self._clock()
        since, causes = self._warnings.get(kind, (now, set()))
        if now - since >= WINDOW_SECONDS:
            since, causes = now, set()
        if (cause := event % advice) not in causes and len(causes) < MAX_WARNINGS:
            causes.add(cause)
            _log.warning(event, advice, extra={"client": client})
        self._warnings[kind] = since, causes

    def recent_warnings(self) -> list[str]:
        """Return the warnings of the last WINDOW_SECONDS, except those that any scanner causes."""
        now = self._clock()
        significant = (entry for kind, entry in self._warnings.items() if not kind.endswith(_FROM_INTERNET))
        recent = (causes for since, causes in significant if now - since < WINDOW_SECONDS)
        return [cause for causes in recent for cause in sorted(causes)]

    def reset(self) -> None:
        """Allow all warnings again, after a change of the settings."""
        self._warnings.clear()
