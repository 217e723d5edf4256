"""Interface between the gateway and the code that processes messages."""

from collections.abc import Callable
from typing import Protocol

from palaver.signaling.ports import Connection

Message = bytes
"""Payload of one complete WebSocket message, without frame headers."""


class MessageHandler(Protocol):
    """Receiver of connections and messages. All methods are called synchronously on the event loop.

    An exception is logged and closes the connection with code 1011. A handler can also define `received_together(connection,
    messages)`, which receives all messages of one read. It must stop if the connection closes in between.
    """

    def connected(self, connection: Connection) -> None:
        """Handle a new connection. `connection.bearer` and `.address` are set; `.binary` is valid from the first message on."""

    def received(self, connection: Connection, message: Message) -> None:
        """Handle a data message. Text messages are valid UTF-8."""

    def disconnected(self, connection: Connection, code: int) -> None:
        """Handle the end of a connection.

        Called exactly once for each `connected`, as the last call. `code` is the first close code that either side
        sent, 1005 for a CLOSE frame without a code, or 1006 without a CLOSE frame.
        """


def batch_receiver(handler: MessageHandler) -> Callable[[Connection, list[Message]], None]:
    """Return a function that passes the messages of one read to the handler, in one call if the handler supports it."""
    together: Callable[[Connection, list[Message]], None] | None = getattr(handler, "received_together", None)
    if together is not None:
        return together

    def one_by_one(connection: Connection, messages: list[Message]) -> None:
        for message in messages:
            if connection.is_open:
                handler.received(connection, message)

    return one_by_one
