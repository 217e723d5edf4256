"""Delivery of reliable data packets to LiveKit clients, at the node that owns the room.

An open data channel loses nothing, even while its client resumes: SCTP continues after an ICE restart. This module covers the
times when a client cannot take packets. They wait in a backlog, and a client whose backlog is lost must join again.
"""

import logging
from collections import deque
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from palaver.features.livekit_data.feature import DataClient, DataClients, data_clients
from palaver.rooms.audience import BATCH_SECONDS
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager

log = logging.getLogger(__name__)

RELIABLE: Final = "_reliable"
"""Label of the reliable data channel of LiveKit's clients."""
MAX_BACKLOG_BYTES: Final = 6 << 20
"""Maximum size of the packets that wait for one client, in bytes. All of them must fit into the media node's queue of 8 MiB."""
MAX_BACKLOG_SECONDS: Final = 60.0
"""Maximum time that a packet waits for a client, in seconds."""
MAX_NODE_BACKLOG_BYTES: Final = 128 << 20
"""Maximum size of all backlogs of a node, in bytes. A packet for many clients counts once. The largest backlog goes first."""
MAX_HISTORY_BYTES: Final = 1 << 20
"""Maximum size of the sent packets that a room keeps for resuming clients, in bytes."""
MAX_NODE_HISTORY_BYTES: Final = 32 << 20
"""Maximum size of the sent packets that all rooms of a node keep, in bytes."""
HISTORY_SECONDS: Final = 20.0
"""Time that a room keeps a sent packet, in seconds. SDKs recognize a repeated packet for 30 s."""
PACKET_COST: Final = 256
"""Memory counted for each stored packet beside its content, in bytes, so that the limits also bound small packets."""
REFERENCE_COST: Final = 8
"""Memory counted for each recipient of a stored packet, in bytes."""
ANNOUNCEMENT_SECONDS: Final = 0.2
"""Head start of a participant's announcement over the participant's packets, in seconds. The two take different ways to a
client, and SDKs cannot name the sender of a packet that arrives first."""


@dataclass(eq=False, slots=True)
class Packet:
    """Serialized DataPacket, with the peer id of its sender and its sequence number. Packets of the node have neither."""

    data: bytes
    sender: str = ""
    sequence: int = 0
    backlogs: int = 0
    """Number of backlogs that contain the packet."""

    @property
    def size(self) -> int:
        return len(self.data) + PACKET_COST


@dataclass(eq=False, slots=True)
class _Backlog:
    """Packets that wait for one client, oldest first."""

    room: str
    peer: str
    client: DataClient
    expires_at: float
    not_before: float = 0.0
    awaits_resume: bool = False
    """Whether a packet is from a participant whom the client will only know after it has resumed."""
    packets: deque[Packet] = field(default_factory=deque)
    size: int = 0


@dataclass(eq=False, slots=True)
class _History:
    """Packets that a room has sent lately, oldest first, each with the time and its recipients."""

    entries: deque[tuple[float, Packet, list[str]]] = field(default_factory=deque)
    size: int = 0


class ReliableDelivery:
    """Sender of reliable packets in all rooms of a node. Each client gets its packets in order, or is asked to join again."""

    def __init__(self, sessions: SessionManager) -> None:
        self._sessions = sessions
        self._backlogs: dict[DataClient, _Backlog] = {}
        self._backlog_bytes = 0
        self._histories: dict[str, _History] = {}
        """Sent packets by room."""
        self._history_bytes = 0

    def send(self, room: Room, peers: Iterable[str], packet: Packet) -> list[str]:
        """Send a packet to each of `peers`, now or as soon as possible. Return the peers that are no LiveKit clients."""
        clients, channels = data_clients(room), room.media.data_channels(RELIABLE)
        sender, disconnected = room.participants.get(packet.sender), room.dispatcher.disconnected
        announced_at = self._announced_at(room, sender)
        is_early = announced_at > self._sessions.now()
        ready, others = [], []
        for peer in peers:
            if (client := clients.get(peer)) is None:
                others.append(peer)
                continue
            is_unknown = sender is not None and peer in disconnected and _has_missed(room.participants[peer], sender)
            if not (client.is_behind or is_early or is_unknown) and peer in channels:
                ready.append(peer)
            elif (backlog := self._backlog_of(room, peer)) is not None:
                backlog.not_before = max(backlog.not_before, announced_at)
                backlog.awaits_resume |= is_unknown
                self._hold(backlog, packet)
        self._transmit(room, ready, packet)
        return others

    def _announced_at(self, room: Room, sender: Participant | None) -> float:
        """Return the time from which connected clients know a sender."""
        if sender is None or not sender.is_listed:
            return 0.0
        announced_at = sender.session.connected_at + ANNOUNCEMENT_SECONDS
        if room.dispatcher.audience is not None:  # gets its events in batches
            return announced_at + BATCH_SECONDS
        # A LiveKit client needs several round trips to open its channel, which is head start enough.
        return 0.0 if sender.peer in data_clients(room) else announced_at

    def opened(self, room: Room, peer: str) -> None:
        """Send a client its backlog, because its reliable data channel is open."""
        if data_clients(room)[peer].is_behind and (backlog := self._backlog_of(room, peer)) is not None:
            self._release(room, backlog)

    def replay(self, room: Room, peer: str, received: Mapping[str, int]) -> None:
        """Send a resuming client the recent packets again that it has not received.

        `received` has the last sequence number that has reached the client, by the sender's peer id. Some of the packets may
        still be on their way, so the client must drop repeated sequence numbers.
        """
        history = self._histories.get(room.id, _History())
        missed = [
            Packet(packet.data)  # without a sequence number, so that the history keeps only the original
            for _, packet, recipients in history.entries
            if packet.sequence > received.get(packet.sender, packet.sequence) and peer in recipients
        ]
        if missed and (backlog := self._backlog_of(room, peer)) is not None:
            backlog.packets.extendleft(reversed(missed))
            if self._count(backlog, missed):
                self._release(room, backlog)

    # --- backlogs ---

    def _backlog_of(self, room: Room, peer: str) -> _Backlog | None:
        """Return a client's backlog, creating it if needed. If its backlog was lost, tell the client and return None."""
        client = data_clients(room)[peer]
        backlog = self._backlogs.get(client)
        if backlog is None and client.is_behind:
            _request_rejoin(room, peer)
        elif backlog is None:
            backlog = _Backlog(room.id, peer, client, self._sessions.now() + MAX_BACKLOG_SECONDS)
            self._backlogs[client] = backlog
            room.part(DataClients).set_backlog(peer, is_behind=True)
            self._check_later(backlog)
        return backlog

    def _hold(self, backlog: _Backlog, packet: Packet) -> None:
        backlog.packets.append(packet)
        self._count(backlog, [packet])

    def _count(self, backlog: _Backlog, added: Collection[Packet]) -> bool:
        """Count packets that were added to a backlog, and apply the limits. Return whether the backlog still exists."""
        for packet in added:
            backlog.size += packet.size
            self._backlog_bytes += REFERENCE_COST + (0 if packet.backlogs else packet.size)
            packet.backlogs += 1
        if backlog.size > MAX_BACKLOG_BYTES:
            self._give_up(backlog)
        if self._backlog_bytes > MAX_NODE_BACKLOG_BYTES:
            for largest in sorted(self._backlogs.values(), key=lambda other: other.size, reverse=True):
                if self._backlog_bytes > MAX_NODE_BACKLOG_BYTES * 7 // 8:  # so that not every packet needs a sort
                    self._give_up(largest)
        return backlog.client in self._backlogs

    def _check_later(self, backlog: _Backlog) -> None:
        when = self._sessions.now() + ANNOUNCEMENT_SECONDS
        self._sessions.timers.call_at(when, partial(self._check, backlog), backlog.room)

    def _check(self, backlog: _Backlog) -> None:
        """Send a backlog if its client is ready. Drop the backlog if it is too old, or if its client has gone."""
        if self._backlogs.get(backlog.client) is not backlog:
            return
        room = self._room_of(backlog)
        if room is None or self._sessions.now() >= backlog.expires_at:
            self._give_up(backlog)
        elif not self._release(room, backlog):
            self._check_later(backlog)

    def _release(self, room: Room, backlog: _Backlog) -> bool:
        """Send and remove a backlog if its client has a channel and knows the senders. Return whether that is so."""
        peer, now = backlog.peer, self._sessions.now()
        if peer not in room.media.data_channels(RELIABLE) or now < backlog.not_before:
            return False
        resumed_at = room.participants[peer].session.connected_at
        if backlog.awaits_resume and (peer in room.dispatcher.disconnected or now < resumed_at + ANNOUNCEMENT_SECONDS):
            return False
        self._remove(backlog)
        room.part(DataClients).set_backlog(peer, is_behind=False)
        for packet in backlog.packets:
            self._transmit(room, [peer], packet)
        return True

    def _give_up(self, backlog: _Backlog) -> None:
        """Drop a backlog. Its client stays behind, and is asked to join again as soon as it has a channel."""
        self._remove(backlog)
        backlog.packets.clear()
        if (room := self._room_of(backlog)) is not None:
            _request_rejoin(room, backlog.peer)

    def _remove(self, backlog: _Backlog) -> None:
        del self._backlogs[backlog.client]
        for packet in backlog.packets:
            packet.backlogs -= 1
            self._backlog_bytes -= REFERENCE_COST + (0 if packet.backlogs else packet.size)

    def _room_of(self, backlog: _Backlog) -> Room | None:
        """Return the room of a backlog, or None if the client has left or the room has moved to another node."""
        room = self._sessions.rooms.get(backlog.room)
        return room if room is not None and data_clients(room).get(backlog.peer) is backlog.client else None

    # --- history ---

    def _transmit(self, room: Room, peers: list[str], packet: Packet) -> None:
        """Pass a packet to the media node, and keep it for resuming clients if it has a sequence number."""
        if not peers:
            return
        room.media.send_data(RELIABLE, peers, packet.data, sender=packet.sender or None)
        if not packet.sequence:
            return
        now = self._sessions.now()
        if (history := self._histories.get(room.id)) is None:
            history = self._histories[room.id] = _History()
            self._sessions.timers.call_at(now + HISTORY_SECONDS, partial(self._expire, room.id))
        size = packet.size + REFERENCE_COST * len(peers)
        history.entries.append((now, packet, peers))
        history.size += size
        self._history_bytes += size
        self._trim(history, now)

    def _trim(self, history: _History, now: float) -> None:
        entries = history.entries
        while entries and (
            history.size > MAX_HISTORY_BYTES
            or self._history_bytes > MAX_NODE_HISTORY_BYTES
            or entries[0][0] + HISTORY_SECONDS <= now
        ):
            _, packet, peers = entries.popleft()
            size = packet.size + REFERENCE_COST * len(peers)
            history.size -= size
            self._history_bytes -= size

    def _expire(self, room: str) -> None:
        history, now = self._histories[room], self._sessions.now()
        self._trim(history, now)
        if history.entries:
            self._sessions.timers.call_at(now + 1, partial(self._expire, room))
        else:
            del self._histories[room]


def _has_missed(recipient: Participant, sender: Participant) -> bool:
    """Return whether a sender has joined after the last event that a recipient has acknowledged."""
    return sender.is_listed and sender.session.joined_seq > recipient.session.seq_seen


def _request_rejoin(room: Room, peer: str) -> None:
    """Mark the transport of a client's reliable channel as failed, if the channel is open. The client then joins again.

    LiveKit's protocol has no other way to report lost data.
    """
    handle = room.media.data_channels(RELIABLE).get(peer)
    transport = None if handle is None else room.participants[peer].transports.get(handle.transport)
    if transport is not None:
        log.info("a LiveKit client must join again, because it has missed data", extra={"room": room.id, "peer": peer})
        transport.state, transport.loss = "failed", "connection"
        room.media.lose_data_channels(peer, transport.id)
        room.media.announce_transport_state(peer, transport)
