"""Replacements for aiortc's jitter buffer and NACK generator in video receivers.

aiortc requests only the latest 128 packets, repeats a request only after another loss, and holds 512 packets. It also takes a
packet that is 100 behind for a new stream, and does not tell its decoder of lost frames. Both classes here have no timers, so
their deadlines take effect with the next packet.
"""

import math
import time
from collections.abc import Callable
from typing import Final

from aiortc.jitterbuffer import MAX_MISORDER, JitterFrame
from aiortc.rtp import RtpPacket
from aiortc.utils import uint16_add

REPAIR_SECONDS: Final = 1.0
"""Time for which a missing packet is requested and awaited, in seconds."""
RETRY_SECONDS: Final = 0.15
"""Interval between the requests for one packet, in seconds. Most round trips are shorter."""
KEY_FRAME_REQUEST_SECONDS: Final = 0.5
"""Minimum interval between requests for a key frame, in seconds."""
MAX_PACKETS: Final = 2048
"""Maximum number of packets behind a gap, and in one frame: a second at 12 Mbit/s and a key frame of 900 kB."""


def _distance(start: int, end: int) -> int:
    """Return by how many packets the sequence number `end` follows `start`, or a negative number if `end` is earlier."""
    return (end - start + 0x8000) % 0x10000 - 0x8000


class AssembledFrame(JitterFrame):
    """Consecutive packets up to the end of a video frame. With `follows_loss`, the frame's first packets may be missing."""

    def __init__(self, packets: list[RtpPacket], follows_loss: bool) -> None:
        super().__init__(b"".join(packet._data for packet in packets), packets[0].timestamp)
        self.first_payload = packets[0].payload
        self.follows_loss = follows_loss


class VideoReorderBuffer:
    """Buffer that assembles video frames in order, and delays them only while an earlier packet is missing."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._ssrc: int | None = None
        self._expected = 0
        """Sequence number of the next packet to assemble."""
        self._pending: dict[int, tuple[RtpPacket, float]] = {}
        """Packets behind a gap and their arrival times, by sequence number, in the order of arrival."""
        self._frame: list[RtpPacket] = []
        self._follows_loss = False
        self._outdated_since = math.inf
        """Time since which only packets far before `_expected` have arrived."""
        self._key_frame_requested_at = -math.inf

    def add(self, packet: RtpPacket, retransmitted: bool = False) -> tuple[bool, list[AssembledFrame]]:
        """Add a packet. Return whether to request a key frame, and the released frames."""
        now, number = self._clock(), packet.sequence_number
        if self._ssrc is None:
            self._ssrc, self._expected = packet.ssrc, number
        elif not retransmitted and self._detect_restart(packet, now):
            self._ssrc = packet.ssrc
            self._pending.clear()
            self._skip_to(number)
        if packet.ssrc != self._ssrc or _distance(self._expected, number) < 0:
            return False, []
        self._outdated_since = math.inf
        self._pending.setdefault(number, (packet, now))
        frames = self._assemble()
        while self._pending and self._is_overdue(number, now):
            self._skip_to(self._first_pending())
            frames += self._assemble()
        has_loss = any(frame.follows_loss for frame in frames)
        needs_key_frame = has_loss and now - self._key_frame_requested_at >= KEY_FRAME_REQUEST_SECONDS
        if needs_key_frame:
            self._key_frame_requested_at = now
        return needs_key_frame, frames

    def _detect_restart(self, packet: RtpPacket, now: float) -> bool:
        """Return whether a packet belongs to a new stream. Late repairs also have old numbers, but arrive among new packets."""
        behind = _distance(packet.sequence_number, self._expected)
        if behind > MAX_MISORDER:
            self._outdated_since = min(self._outdated_since, now)
            if behind > MAX_PACKETS or now - self._outdated_since > REPAIR_SECONDS:
                return True
        return packet.ssrc != self._ssrc

    def _is_overdue(self, newest: int, now: float) -> bool:
        _, gap_opened_at = next(iter(self._pending.values()))
        return now - gap_opened_at > REPAIR_SECONDS or _distance(self._expected, newest) >= MAX_PACKETS

    def _first_pending(self) -> int:
        return min(self._pending, key=lambda number: _distance(self._expected, number))

    def _skip_to(self, number: int) -> None:
        self._expected = number
        self._frame = []
        self._follows_loss = True

    def _assemble(self) -> list[AssembledFrame]:
        """Consume the packets up to the next gap, and return the frames that end among those packets."""
        frames = []
        while self._expected in self._pending:
            packet, _ = self._pending.pop(self._expected)
            self._expected = uint16_add(self._expected, 1)
            if not packet.payload:  # padding
                continue
            if self._frame and packet.timestamp != self._frame[0].timestamp:
                frames.append(self._end_frame())
            self._frame.append(packet)
            if packet.marker:  # RFC 7741 § 4.1, RFC 6184 § 5.1
                frames.append(self._end_frame())
            elif len(self._frame) >= MAX_PACKETS:
                self._skip_to(self._expected)
        return frames

    def _end_frame(self) -> AssembledFrame:
        frame = AssembledFrame(self._frame, self._follows_loss)
        self._frame = []
        self._follows_loss = False
        return frame


class NackScheduler:
    """Schedule of the requests for missing packets (RFC 4585 § 6.2.1): at once, and then repeatedly for REPAIR_SECONDS."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.missing: list[int] = []
        """Sequence numbers to request now. aiortc reads the list whenever `add` returns True."""
        self._clock = clock
        self._ssrc: int | None = None
        self._newest = 0
        self._requests: dict[int, tuple[float, float]] = {}
        """Times of the first and of the latest request by sequence number, in the order of the latest requests."""

    def add(self, packet: RtpPacket) -> bool:
        """Record a received packet. Return whether requests are due."""
        now, number = self._clock(), packet.sequence_number
        if packet.ssrc != self._ssrc or abs(_distance(self._newest, number)) > MAX_PACKETS:
            self._ssrc, self._newest = packet.ssrc, number
            self._requests.clear()
        self._requests.pop(number, None)
        due = self._take_retries(now)
        if (distance := _distance(self._newest, number)) > 0:
            if len(self._requests) + len(due) + distance <= MAX_PACKETS:
                due.update((uint16_add(self._newest, step), now) for step in range(1, distance))
            self._newest = number
        self._requests.update((missing, (first_at, now)) for missing, first_at in due.items())
        self.missing = list(due)
        return bool(due)

    def _take_retries(self, now: float) -> dict[int, float]:
        """Remove the unanswered requests, and return the time of the first request for each packet that is still awaited."""
        retries = {}
        while self._requests:
            number, (first_at, latest_at) = next(iter(self._requests.items()))
            if now - latest_at < RETRY_SECONDS:
                break
            del self._requests[number]
            if now - first_at < REPAIR_SECONDS:
                retries[number] = first_at
        return retries
