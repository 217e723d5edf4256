"""Unordered data channel without retransmissions to the media node, for lossy messages."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from palaver.client.codec import Codec
from palaver.client.events import Event

if TYPE_CHECKING:
    from aiortc import RTCDataChannel, RTCPeerConnection

LABEL = "lossy"
MAX_MESSAGE_BYTES = 16 * 1024
"""Maximum size of a message, in bytes. Larger ones use the WebSocket, where the node can reply with an error."""
MAX_BUFFERED_BYTES = 64 * 1024
"""Size of the channel's send buffer above which new messages are dropped, in bytes."""


class UnreliableChannel:
    """Unreliable, unordered data channel. `on_event` is called with each received message."""

    def __init__(self, on_event: Callable[[Event], None]) -> None:
        self._on_event = on_event
        self._channel: RTCDataChannel | None = None
        self._codec = Codec("json")

    def open(self, pc: RTCPeerConnection) -> None:
        """Create the channel on a connection before its next offer, replacing any earlier channel."""
        self._channel = channel = pc.createDataChannel(LABEL, ordered=False, maxRetransmits=0)
        channel.on("message", self._on_message)

    def send(self, params: Mapping[str, Any]) -> bool:
        """Send a `sendMessage` notification. Return False if the WebSocket must be used instead."""
        channel = self._channel
        if channel is None or channel.readyState != "open":
            return False
        message = self._codec.notification("sendMessage", dict(params))
        if len(message) > MAX_MESSAGE_BYTES:
            return False
        if channel.bufferedAmount <= MAX_BUFFERED_BYTES:
            channel.send(message.decode())
        return True

    def _on_message(self, data: str | bytes) -> None:
        for message in self._codec.decode(data.encode() if isinstance(data, str) else data):
            if message.method is not None:
                self._on_event(Event.from_wire(message.method, message.params or {}))
