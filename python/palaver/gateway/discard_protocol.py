"""Protocol for a closing socket whose incoming data is discarded."""

import asyncio
from typing import Protocol


class ClosingConnection(Protocol):
    """Callbacks of a connection that DiscardProtocol needs while the socket closes."""

    def clean_up(self) -> None: ...

    def pause_writing(self) -> None: ...

    def resume_writing(self) -> None: ...


class DiscardProtocol(asyncio.BufferedProtocol):
    """Protocol that discards incoming data until the peer closes the socket. The connection must set a time limit.

    At the end of the peer's data, the transport writes its buffer and closes itself.
    """

    __slots__ = ("_connection", "_scratch")

    def __init__(self, connection: ClosingConnection, scratch: memoryview) -> None:
        self._connection = connection
        self._scratch = scratch

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._scratch

    def buffer_updated(self, nbytes: int) -> None:
        """Discard the data."""

    def pause_writing(self) -> None:
        self._connection.pause_writing()

    def resume_writing(self) -> None:
        self._connection.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._connection.clean_up()
