"""Protocol state of a link between two processes over a NATS server, without I/O.

Messages form a byte stream with length prefixes (4 bytes, little-endian), which is split into packets of the server's maximum
size. Each packet has a number and acknowledges received bytes. The unacknowledged bytes are limited by a window, because a NATS
server disconnects slow readers, which would break all of their links.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass
from struct import Struct
from typing import Final, Literal

from palaver.cluster.links.nats.handshake import Greeting
from palaver.cluster.links.port import (
    MAX_MESSAGE_BYTES,
    SILENCE_SECONDS,
    LinkTrafficStats,
    NodeIncarnation,
    is_timed_out,
)
from palaver.core import CoreError

HEADER: Final = Struct("<QQQ")
"""Packet header: link id, packet number, and number of bytes received in the other direction."""
LENGTH_BYTES: Final = 4
SEAL_BYTES: Final = 64
MAX_SEALED_BYTES: Final = 1 << 20
"""Maximum number of bytes that PairwiseLinks encrypts in one call."""
WINDOW_BYTES: Final = 1 << 20
"""Maximum number of unacknowledged bytes per link."""
MAX_UNACKNOWLEDGED_BYTES: Final = 32 << 20
"""Maximum number of unacknowledged bytes to one member from all others. Half of the 64 MiB that a NATS server buffers per client
by default (max_pending), because headers can double the size of small packets."""

DATA: Final = 1
LINK_CLOSED: Final = 2
"""Packet type: the link has ended, and everything was sent."""
LINK_ABORTED: Final = 3
"""Packet type: the link has ended, and some messages were not sent."""
NODE_LEFT: Final = 4
"""Packet type: the link has ended, everything was sent, and the node is leaving the cluster."""
PacketType = Literal[1, 2, 3, 4]


class PacketStreamError(CoreError):
    """Error in a packet stream: packets are missing, reordered or malformed."""


def window_bytes(links: int) -> int:
    """Return the maximum number of unacknowledged bytes on one link, given the number of links that each member has."""
    return min(WINDOW_BYTES, MAX_UNACKNOWLEDGED_BYTES // max(1, links))


@dataclass(eq=False, repr=False, kw_only=True)
class NatsLink:
    """Open link with one member, created after the handshake."""

    member: NodeIncarnation
    number: int
    """Id of the link."""
    greeting: Greeting
    publish: Callable[[PacketType, bytes], int]
    """Function that encrypts and sends a packet, and returns the total number of published messages."""
    max_payload: int
    count_links: Callable[[], int]
    """Function that returns the current number of links, which determines the size of the flow-control window."""

    def __post_init__(self) -> None:
        self.end_reason = ""
        """Reason why the link has ended; empty while it is open."""
        self.is_complete = False
        """Whether everything that the other side had sent was received before the end."""
        self.must_report_drained = False
        self._flushed: int | None = None
        """Value of `_last_published` at the latest `flush`; None if that has left data queued."""
        self._max_piece = min(self.max_payload, MAX_SEALED_BYTES) - SEAL_BYTES - HEADER.size
        self._queued = bytearray()
        self._sent = self._acknowledged = self._packets_sent = 0
        self._last_published = 0
        """Position of this link's last data packet among all messages published on the NATS connection."""
        self._has_sent = False
        self._incomplete = bytearray()
        """Received part of an incomplete message."""
        self._received = self._received_reported = self._packets_received = 0
        self._silent_heartbeats = 0
        self._since = time.time()
        self._messages_in = self._messages_out = 0

    def figures(self) -> LinkTrafficStats:
        return LinkTrafficStats(
            self.member, self._since, self._received, self._sent, self._messages_in, self._messages_out, self.waiting
        )

    @property
    def waiting(self) -> int:
        """Number of bytes that are queued and not sent yet."""
        return len(self._queued)

    # --- sending ---

    def queue(self, message: bytes) -> None:
        self._queued += len(message).to_bytes(LENGTH_BYTES, "little")
        self._queued += message
        self._messages_out += 1

    def send_queued(self) -> None:
        """Publish queued bytes to NATS, as far as the flow-control window of unacknowledged bytes permits."""
        window = window_bytes(self.count_links())
        while self._queued and (free := window - (self._sent - self._acknowledged)) > 0:
            piece = self._queued[: min(self._max_piece, free)]
            del self._queued[: len(piece)]
            self._sent += len(piece)
            self._last_published = self._send_packet(DATA, piece)

    def flush(self) -> None:
        """Publish queued bytes, and make `is_flushed` wait for them."""
        self.send_queued()
        self._flushed = None if self._queued else self._last_published

    def is_flushed(self, confirmed: int) -> bool:
        """Return whether the NATS server has the data up to the latest `flush`. On a busy link, it never has all data."""
        return self.is_confirmed(confirmed) or (self._flushed is not None and self._flushed <= confirmed)

    def is_confirmed(self, confirmed: int) -> bool:
        """Return whether the NATS server has all data of this link, given that it has the first `confirmed` messages."""
        return not self._queued and self._last_published <= confirmed

    def send_close(self, kind: PacketType) -> None:
        """Send the last packet of the link. Queued messages that exceed the flow-control window are lost."""
        self.send_queued()
        self._send_packet(LINK_ABORTED if self._queued else kind)
        self._queued.clear()

    def _send_packet(self, kind: PacketType, piece: bytes | bytearray = b"") -> int:
        header = HEADER.pack(self.number, self._packets_sent, self._received)
        self._packets_sent += 1
        self._received_reported = self._received
        self._has_sent = True
        return self.publish(kind, header + piece)

    # --- receiving ---

    def receive(self, payload: bytes) -> list[bytes] | None:
        """Process a packet, and return the messages that are now complete, or None if the packet belongs to another link.

        Raises CoreError if the packet is invalid. The link must then be ended.
        """
        if len(payload) < HEADER.size:
            raise PacketStreamError("a packet is malformed")
        link, number, acknowledged = HEADER.unpack_from(payload)
        if link != self.number:
            return None
        if number != self._packets_received:
            raise PacketStreamError("a packet is missing")
        self._packets_received += 1
        self._silent_heartbeats = 0
        self._received += len(payload) - HEADER.size
        self._incomplete += memoryview(payload)[HEADER.size :]
        if acknowledged > self._acknowledged:
            self._acknowledged = acknowledged
            self.send_queued()
        messages = self._complete_messages()
        if self._received - self._received_reported >= window_bytes(self.count_links()) // 4:
            self._send_packet(DATA)
        return messages

    def _complete_messages(self) -> list[bytes]:
        messages, buffer, offset = [], self._incomplete, 0
        while len(buffer) >= offset + LENGTH_BYTES:
            length = int.from_bytes(buffer[offset : offset + LENGTH_BYTES], "little")
            if length > MAX_MESSAGE_BYTES:
                raise PacketStreamError("a message is too long")
            end = offset + LENGTH_BYTES + length
            if len(buffer) < end:
                break
            messages.append(bytes(memoryview(buffer)[offset + LENGTH_BYTES : end]))
            offset = end
        del buffer[:offset]
        self._messages_in += len(messages)
        return messages

    def send_heartbeat(self, timeout_seconds: float = SILENCE_SECONDS) -> bool:
        """Send a heartbeat on an idle link. Return False if the other side has been silent for `timeout_seconds`.

        Must be called every HEARTBEAT_SECONDS.
        """
        self._silent_heartbeats += 1
        if is_timed_out(self._silent_heartbeats, timeout_seconds):
            return False
        if not self._has_sent:
            self._send_packet(DATA)
        self._has_sent = False
        return True
