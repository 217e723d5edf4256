"""Exceptions of the client.

palaver.errors.PalaverError
└── ClientError
    ├── ConnectionLost     the socket is closed; has code, reason and whether to reconnect
    ├── RequestRefused     the node answered with an error; has code, reason and data
    ├── RequestTimeout     the node did not answer in time; whether it has executed the request is unknown
    ├── PeerRefused        another participant refused to answer, or cannot; has reason and data
    ├── SessionLost        the session ended during the request, with everything that the client had created
    ├── TokenUnavailable   the token function has raised an exception, has timed out, or has returned no token
    ├── ChannelError       a channel cannot be opened, or a message was not sent or not acknowledged; has reason
    └── MediaEnded         the track, the producer or the call is closed
"""

from typing import Any

from palaver.errors import PalaverError
from palaver.protocol.close_codes import CloseCode

_FINAL = {
    CloseCode.NORMAL,
    CloseCode.PROTOCOL_ERROR,
    CloseCode.UNSUPPORTED_DATA,
    CloseCode.INVALID_TEXT,
    CloseCode.TOO_BIG,
}


class ClientError(PalaverError):
    """Base class of the client's exceptions."""

    retry: str = "same"
    """Advice on retrying: "never", "same" (on this connection), "reconnect" (on a new one) or "elsewhere" (at another node)."""


class ConnectionLost(ClientError):
    """The socket was closed, or could not be opened (code 1006).

    `reconnect` is false for codes 4500–4999 and protocol errors (protocol § 2), unless the client asks the node first.
    """

    reconnect: bool = True
    is_remote = False
    """Whether the code is from the other side, which may be a proxy."""
    status: int | None = None
    """HTTP status of a server that refused the WebSocket handshake."""
    retry_after: float = 0.0
    """Delay that the header `Retry-After` of that refusal asks for, in seconds."""

    def __init__(self, code: int, reason: str = "") -> None:
        self.code = code
        self.reason = reason or _describe_code(code)
        self.reconnect = not (4500 <= code <= 4999 or code in _FINAL)
        super().__init__(f"{self.reason} ({code})")


class RequestRefused(ClientError):
    """The node answered with an error. `reason` is stable (protocol § 3); the message is for people."""

    def __init__(self, method: str, code: int, message: str, data: dict[str, Any]) -> None:
        self.method = method
        self.message = message
        self.code = code
        self.data = data
        self.reason = str(data.get("reason", "internal"))
        self.retry = str(data.get("retry", "never"))
        after = data.get("afterMs")
        self.wait = after / 1000 if self.retry == "same" and isinstance(after, int) else None
        """Seconds after which the same request may succeed; None if the node named no time."""
        super().__init__(f"{method}: {message} ({self.reason})")


class RequestTimeout(ClientError):
    """The node did not answer in time.

    Whether it has executed the request is unknown. Every method may be repeated; methods that create something need the
    same id.
    """


class PeerRefused(ClientError):
    """Another participant has refused a request (`Client.ask`), or cannot answer.

    A handler passed to `Client.answer` raises this exception to refuse; the caller receives its reason, message and data.
    For any other exception, the caller receives `internal`. The client itself uses the reasons gone, forbidden,
    method_not_found, too_large and limit.
    """

    retry = "never"

    def __init__(self, reason: str, message: str = "", data: Any = None) -> None:
        self.reason = reason
        self.data = data
        super().__init__(message or reason)


class SessionLost(ClientError):
    """The session could not be resumed, so the client has joined the room again.

    Its producers, consumers and pending requests are lost.
    """

    retry = "never"


class TokenUnavailable(ClientError):
    """The application's token function has raised an exception (`__cause__`), has timed out, or has returned no token."""


class ChannelError(ClientError):
    """A channel cannot be opened, or its message was not sent or not acknowledged.

    `reason` is wrong_state, conflict, limit, not_open, or a reason of the event `channelClose`.
    """

    retry = "never"

    def __init__(self, reason: str, message: str) -> None:
        self.reason = reason
        super().__init__(message)


class MediaEnded(ClientError):
    """The track, producer or call has been closed."""

    retry = "never"


def _describe_code(code: int) -> str:
    try:
        return CloseCode(code).name.lower().replace("_", " ")
    except ValueError:
        return "the connection was lost"
