"""WebSocket of a session. The session ignores messages from a socket that it has replaced."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable

from palaver.client.errors import ConnectionLost
from palaver.client.websocket import WebSocket


class SessionSocket:
    """One WebSocket of a session. Passes itself to the callbacks, so that the session can ignore replaced sockets.

    After `open`, the owner must close `socket`.
    """

    socket: WebSocket

    def __init__(
        self,
        url: str,
        handle_message: Callable[[SessionSocket, bytes], None],
        handle_close: Callable[[SessionSocket, ConnectionLost], None],
    ) -> None:
        self.url = url
        self.closed = asyncio.Event()
        self.close_error: ConnectionLost | None = None
        self._handle_message = handle_message
        self._handle_close = handle_close

    async def open(self, seconds: float, tls: ssl.SSLContext | None, headers: dict[str, str] | None) -> None:
        """Connect within `seconds`. Raise ConnectionLost."""
        self.socket = await WebSocket.connect(self.url, self, seconds=seconds, tls=tls, headers=headers)
        if self.close_error is not None:  # The socket was closed before `connect` returned.
            raise self.close_error

    def on_message(self, message: bytes, binary: bool) -> None:
        self._handle_message(self, message)

    def on_close(self, error: ConnectionLost) -> None:
        self.close_error = error
        self.closed.set()
        self._handle_close(self, error)
