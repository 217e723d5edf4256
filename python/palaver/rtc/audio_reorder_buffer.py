"""Replacement for aiortc's jitter buffer in audio receivers.

aiortc finds the end of a frame by the next packet, and so discards the packet before each lost one. An audio packet is always a
whole frame (RFC 7587 § 4.2, RFC 3551 § 4.4).
"""

from typing import Final

from aiortc import RTCRtpReceiver
from aiortc.jitterbuffer import MAX_MISORDER, JitterFrame
from aiortc.rtp import RtpPacket
from aiortc.utils import uint16_add

MAX_REORDERING: Final = 8
"""Number of packets that may arrive after a missing packet before it counts as lost. The other packets of a burst of loss do not
count, because the node can request a retransmission only when the burst is over."""
MAX_GAP: Final = 50
"""Distance in sequence numbers beyond which a missing packet counts as lost at once: one second of Opus."""


class AudioReorderBuffer:
    """Buffer that releases audio packets in order, and delays them only while an earlier packet is missing."""

    def __init__(self) -> None:
        self.lost = 0
        """Number of packets that the buffer has stopped waiting for."""
        self._expected: int | None = None
        """Sequence number of the next packet to release."""
        self._pending: dict[int, JitterFrame] = {}

    def add(self, packet: RtpPacket, retransmitted: bool = False) -> tuple[bool, list[JitterFrame]]:
        """Add a packet. Return whether to request a key frame, as aiortc expects, and the released frames."""
        number = packet.sequence_number
        expected = number if self._expected is None else self._expected
        if 0 < uint16_add(expected, -number) < MAX_MISORDER:  # further behind, the sender has restarted
            return False, []
        self._pending[number] = JitterFrame(packet.payload, packet.timestamp)
        frames = []
        for _, pending in sorted((uint16_add(pending, -expected), pending) for pending in self._pending):
            is_lost = len(self._pending) > MAX_REORDERING or uint16_add(number, -expected) > MAX_GAP
            if pending != expected and not (is_lost and number in self._pending):
                break
            frames.append(self._pending.pop(pending))
            if (skipped := uint16_add(pending, -expected)) < 1 << 15:
                self.lost += skipped
            expected = uint16_add(pending, 1)
        self._expected = expected
        return False, frames


def reorder_buffer_of(receiver: RTCRtpReceiver) -> AudioReorderBuffer | None:
    """Return the buffer of an audio receiver, or None for a video receiver."""
    buffer = getattr(receiver, "_RTCRtpReceiver__jitter_buffer", None)
    return buffer if isinstance(buffer, AudioReorderBuffer) else None
