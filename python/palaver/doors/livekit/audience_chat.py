"""Data packets of viewers in a room with an audience: their budget, and the listing of their senders."""

from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from operator import attrgetter
from typing import Final

from livekit.protocol.models import DataPacket

from palaver.doors.livekit.reliable_data import ANNOUNCEMENT_SECONDS, PACKET_COST
from palaver.protocol.methods.conversation import MAX_DATA
from palaver.rooms.audience import BATCH_SECONDS, Audience
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager

MAX_LISTED_SENDERS: Final = 100
"""Maximum number of viewers that a room lists only because they have sent data."""
MIN_LISTED_SECONDS: Final = 2.0
"""Minimum time that a viewer stays listed after sending data, in seconds, so that the packet arrives first."""
MAX_HELD_BYTES: Final = 64 * 1024
"""Size of one sender's held packets at which they are sent early, in bytes."""
MAX_STREAMS: Final = 10_000
"""Number of viewers' unfinished streams that a node remembers. The oldest are dropped first."""
STREAM_OVERHEAD_BYTES: Final = 4 * PACKET_COST
"""Allowance for the framing of a stream's chunks and for its trailer, in bytes."""


@dataclass(eq=False, slots=True)
class _HeldPackets:
    sends: list[Callable[[], None]] = field(default_factory=list)
    size: int = 0


class AudienceChat:
    """Gate for the data packets of viewers in all rooms of a node.

    LiveKit's SDKs can only name a sender whom they know as a participant. A room therefore lists the viewers who have sent
    data most recently, and a viewer's first packets wait until the announcement has reached the clients.
    """

    def __init__(self, sessions: SessionManager) -> None:
        self._sessions = sessions
        self._held: dict[Participant, _HeldPackets] = {}
        self._prepaid: OrderedDict[int, int] = OrderedDict()
        """Bytes that each admitted stream may still send without a charge, by the hash of its sender and id."""

    def admit(self, audience: Audience, sender: Participant, packet: DataPacket) -> bool:
        """Charge a viewer's packet for everybody to the budget. Return False if the packet must be dropped.

        The header of a stream pays for up to MAX_DATA bytes of content, so that a chat message passes whole or not at all.
        """
        kind, size = packet.WhichOneof("value") or "", packet.ByteSize()
        if not kind.startswith("stream_"):
            return _try_charge(audience, sender, size)
        key = hash((sender.peer, getattr(packet, kind).stream_id))
        if kind == "stream_header":
            length = min(packet.stream_header.total_length, MAX_DATA)
            if not _try_charge(audience, sender, size + length):
                return False
            self._prepaid[key] = length + STREAM_OVERHEAD_BYTES
            if len(self._prepaid) > MAX_STREAMS:
                self._prepaid.popitem(last=False)
            return True
        if (prepaid := self._prepaid.pop(key, None)) is None:
            # The room's previous owner may have admitted the header, and a receiver waits for the trailer of a cut stream.
            return _try_charge(audience, sender, size)
        prepaid -= max(size, PACKET_COST)
        if prepaid > 0 and kind == "stream_chunk":
            self._prepaid[key] = prepaid
        return prepaid >= 0 or _try_charge(audience, sender, size)

    def introduce(self, room: Room, sender: Participant) -> None:
        """List an unlisted sender if the room has a place, and hold the sender's packets for a moment."""
        now = sender.chatted_at = self._sessions.now()
        if not sender.is_unlisted or sender.hidden:
            return
        senders = [listed for listed in room.dispatcher.listed.values() if listed.is_listed_for_chat]
        # Most places of a small list remain for viewers who raise a hand.
        if len(senders) >= min(MAX_LISTED_SENDERS, self._sessions.settings.limits.room_participants // 4):
            oldest = min(senders, key=attrgetter("chatted_at"), default=None)
            if oldest is None or oldest.chatted_at > now - MIN_LISTED_SECONDS:
                return
            room.unlist_participant(oldest)
        if self._sessions.capacity.can_list(room):
            room.list_participant(sender)
            sender.is_listed_for_chat = True
            self._held.setdefault(sender, _HeldPackets())
            self._sessions.timers.call_at(now + ANNOUNCEMENT_SECONDS + BATCH_SECONDS, partial(self._release, sender))

    def hold(self, sender: Participant, size: int, send: Callable[[], None]) -> bool:
        """Call `send` once the clients know the sender. Return False, and call nothing, if the packet need not wait."""
        if (held := self._held.get(sender)) is None:
            return False
        held.sends.append(send)
        held.size += size + PACKET_COST
        if held.size > MAX_HELD_BYTES:
            self._release(sender)
        return True

    def _release(self, sender: Participant) -> None:
        for send in self._held.pop(sender, _HeldPackets()).sends:
            send()


def _try_charge(audience: Audience, sender: Participant, size: int) -> bool:
    if audience.message_delay(sender, size):
        return False
    audience.charge_message(sender, size)
    return True
