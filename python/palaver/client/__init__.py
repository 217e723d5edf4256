"""The Python client: join a room, receive its events, send and receive media.

    async with connect("ws://127.0.0.1:7880/v1", token) as client:
        room = await client.join("garden")
        async for event in client.events():
            print(event)

Importing this package does not import aiortc; the first use of media does.
"""

from typing import TYPE_CHECKING

from palaver.client.channel import Channel, ChannelMessage
from palaver.client.client import Client, connect
from palaver.client.errors import (
    ChannelError,
    ClientError,
    ConnectionLost,
    MediaEnded,
    PeerRefused,
    RequestRefused,
    RequestTimeout,
    SessionLost,
    TokenUnavailable,
)
from palaver.client.events import Event
from palaver.client.room import Lease, Peer, Producer, Room

if TYPE_CHECKING:
    from palaver.client.bot import Bot
    from palaver.recording.room_recorder import RoomRecorder
    from palaver.rtc.patterns import TestPicture, TestTone
else:
    from palaver.base.lazy_imports import lazy_getattr

    __getattr__ = lazy_getattr(
        {
            "palaver.client.bot": ["Bot"],
            "palaver.recording.room_recorder": ["RoomRecorder"],
            "palaver.rtc.patterns": ["TestPicture", "TestTone"],
        }
    )

__all__ = [
    "Bot",
    "Channel",
    "ChannelError",
    "ChannelMessage",
    "Client",
    "ClientError",
    "ConnectionLost",
    "Event",
    "Lease",
    "MediaEnded",
    "Peer",
    "PeerRefused",
    "Producer",
    "RequestRefused",
    "RequestTimeout",
    "Room",
    "RoomRecorder",
    "SessionLost",
    "TestPicture",
    "TestTone",
    "TokenUnavailable",
    "connect",
]
