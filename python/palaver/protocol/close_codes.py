"""WebSocket close codes (RFC 6455 § 7.4 and our own). Clients reconnect after 4000–4499, but not after 4500–4999."""

from enum import IntEnum
from typing import Final

RESET_SUBPROTOCOL: Final = "palaver.reset"
"""Subprotocol that a client offers beside `palaver.v1` to get RESET_METHOD in place of a close with STATE_GAP."""
RESET_METHOD: Final = "socketReset"
"""Notification that a socket has lost its session and is like a new one, on which the client can resume."""
CLOSING_METHOD: Final = "socketClosing"
"""Notification of a final close code, for clients that offer RESET_SUBPROTOCOL. Proxies may lose or replace the CLOSE frame."""
KEEPALIVE_METHOD: Final = "socketKeepalive"
"""Notification by which a node shows that it is alive, on a socket that is quiet or that the node is too busy to read. Has
`nodes` after the cluster has gained a node."""


class CloseCode(IntEnum):
    NORMAL = 1000
    PROTOCOL_ERROR = 1002
    UNSUPPORTED_DATA = 1003
    INVALID_TEXT = 1007
    TOO_BIG = 1009
    INTERNAL_ERROR = 1011

    SHUTDOWN = 4001
    SLOW_CONSUMER = 4002
    NO_PONG = 4003
    TOKEN_EXPIRED = 4005
    STATE_GAP = 4010
    RATE_LIMITED = 4013

    BAD_TOKEN = 4501
    KICKED = 4502
    BANNED = 4503
    REPLACED = 4504
    TOO_MANY_ERRORS = 4505
    ROOM_CLOSED = 4506
