"""Delivery of a room's events and messages to its participants."""

import heapq
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from palaver.native import broadcast_event
from palaver.protocol.codec import JSON, Codec
from palaver.protocol.events import Deletion, Event, LossyMessage, Message, MessagesDeleted, ProducerClosed
from palaver.rooms.audience import Audience, DeliveryContext
from palaver.rooms.fault_injection import FaultInjector
from palaver.rooms.observer import API_CALLER, EXTERNAL_ACTOR
from palaver.rooms.participant import Participant
from palaver.rooms.rights import is_anonymous, is_dependent
from palaver.rooms.session import LogEntry, RoomLog, SignalingSession
from palaver.rooms.term_history import renumber
from palaver.settings import LimitSettings

if TYPE_CHECKING:
    from palaver.rooms.room import Room


class ProducerSubscribers:
    """Index of the participants who consume each producer, used to choose the recipients of the producer's events.

    Only participants who joined with `subscribe: "none"` are indexed, because they get no events about other producers.
    """

    def __init__(self) -> None:
        self._by_producer: dict[str, set[str]] = {}
        """Peer ids of the consuming participants, by producer id."""
        self.closed: dict[str, set[str]] = {}
        """Peer ids of the former consumers of each closed producer, which the dispatcher clears after `producerClosed`."""

    def add(self, participant: Participant, producer: str) -> None:
        if participant.subscribe == "none":
            self._by_producer.setdefault(producer, set()).add(participant.peer)

    def remove(self, participant: Participant, producer: str, is_lost: bool = False) -> None:
        """Remove a participant who no longer consumes a producer. `is_lost` means that the producer itself has closed."""
        peers = self._by_producer.get(producer)
        if peers is None or participant.peer not in peers or producer in participant.consumer_counts:
            return
        peers.remove(participant.peer)
        if not peers:
            del self._by_producer[producer]
        if is_lost:
            self.closed.setdefault(producer, set()).add(participant.peer)

    def peers_for(self, event: Event | None) -> set[str]:
        """Return the ids of the peers that publish or consume the producer that an event is about."""
        producer = getattr(event, "id", "")
        lost = self.closed.get(producer, ()) if type(event) is ProducerClosed else ()
        return {getattr(event, "peer", ""), *self._by_producer.get(producer, ()), *lost}


WRITES_PER_REQUEST: Final = 20
"""Number of socket writes in a broadcast that count as one request against the sender's rate limit. A write takes about 5 µs, so
a participant at the rate limit uses a quarter of a core, in a room of any size."""
EVENTS_PER_REQUEST: Final = 200
"""Number of a broadcast's recipients that count as one request against the sender's rate limit, on top of the socket writes."""
MAX_TRIM_STEPS: Final = 2000
"""Maximum number of participants that one attempt to trim the log examines. The next attempt continues with the others."""
MIN_BROADCAST_RECIPIENTS: Final = 16
"""Number of an event's recipients from which it pays to look for equal frames among those for the clients of another node."""


class EventDispatcher:
    """Fan-out of a room's events: holds the room's participants, and queues events for delivery to them.

    `notify` appends an event to the log and queues it. The caller must call `deliver` after it has sent the reply to the request
    that caused the event. `on_change` is called for the first queued event.

    Delivering an event takes one native call, regardless of the number of recipients. Never loop over recipients in Python.
    Unlisted participants get their events through the `audience`, which nothing on the path of a request may walk.
    """

    def __init__(
        self,
        log: RoomLog,
        faults: FaultInjector,
        context: DeliveryContext,
        on_change: Callable[[EventDispatcher], None],
        send_lossy: Callable[[LogEntry, list[SignalingSession]], list[SignalingSession]],
    ) -> None:
        """Create a dispatcher. `send_lossy` sends an event by data channel and returns the sessions without such a channel."""
        self.log = log
        self.faults = faults
        self.participants: dict[str, Participant] = {}
        """Participants by peer id. Only `add` and `remove` may change the dictionary."""
        self.listed: dict[str, Participant] = {}
        """Participants whom the others see, by peer id: all who are neither hidden nor in the audience."""
        self.audience: Audience | None = None
        """Unlisted participants; None until the first one joins."""
        self.peer_of: dict[str, str] = {}
        """Peer ids by identity. Only `add` and `remove` may change the dictionary."""
        self.uncounted: set[str] = set()
        """Peer ids of the participants who take none of the room's places."""
        self.anonymous_count = 0
        """Number of anonymous participants."""
        self.dependents: set[str] = set()
        """Peer ids of the participants who have joined only to serve the others. Includes `uncounted`."""
        self.message_readers = 0
        """Number of participants for whom a part needs `on_message`, so that chat messages cannot take the fast path."""
        self.disconnected: set[str] = set()
        """Peer ids of participants who have lost their WebSocket and may still resume."""
        self.subscribers = ProducerSubscribers()
        """Index of the participants who receive events only about the producers that they consume."""
        self._context = context
        self._sessions: dict[str, SignalingSession] = {}
        """Sessions of the participants outside the audience, by peer id."""
        self._auto_subscribed: dict[str, SignalingSession] = {}
        """Sessions outside the audience that receive the events of all producers, by peer id."""
        self._ack_heap: list[tuple[int, str]] = []
        """Min-heap of (acknowledged sequence number, peer id), updated lazily, to find how much of the log can be dropped."""
        self.work = 0
        """Running total of the cost of sending events. The rate limiter charges each request for the increase that it causes."""
        self._pending: list[LogEntry] = []
        self._queued_writes = 0
        """Number of socket writes that the rate limiter has been charged for since the last delivery. Queued events share one
        write per socket."""
        self._on_change = on_change
        self._send_lossy = send_lossy

    def add(self, participant: Participant) -> None:
        """Add a participant, who receives all events from now on."""
        peer = participant.peer
        self.participants[peer] = participant
        self.peer_of[participant.identity] = peer
        self.anonymous_count += is_anonymous(participant.identity)
        if participant.is_unlisted:
            self.audience = self.audience or Audience(self._context)
            self.audience.add(self, participant)
        else:
            self._add_outside_audience(participant)
        if is_dependent(participant.grants, participant.attributes):
            self.dependents.add(peer)
            if participant.grants.takes_no_place:
                self.uncounted.add(peer)
        heapq.heappush(self._ack_heap, (0, peer))
        if len(self._ack_heap) > 2 * len(self.participants):  # most entries belong to peers that have left
            self._ack_heap = [entry for entry in self._ack_heap if entry[1] in self.participants]
            heapq.heapify(self._ack_heap)

    def _add_outside_audience(self, participant: Participant) -> None:
        self._sessions[participant.peer] = participant.session
        if participant.subscribe != "none":
            self._auto_subscribed[participant.peer] = participant.session
        if not participant.hidden:
            self.listed[participant.peer] = participant

    def take_out_of_audience(self, participant: Participant) -> None:
        """Send an unlisted participant the events that wait for the audience, and all later ones without delay."""
        assert self.audience is not None, "the participant is in the audience"
        self.audience.catch_up(self, participant)
        self.audience.remove(self, participant)
        participant.is_unlisted = False
        self._add_outside_audience(participant)

    def move_to_audience(self, participant: Participant) -> None:
        """Stop listing a participant, who gets the queued events and all later ones with the audience."""
        peer = participant.peer
        del self._sessions[peer], self.listed[peer]
        self._auto_subscribed.pop(peer, None)
        participant.is_unlisted = True
        self.audience = self.audience or Audience(self._context)
        self.audience.add(self, participant)

    def remove(self, participant: Participant) -> None:
        peer = participant.peer
        del self.participants[peer]
        self.anonymous_count -= is_anonymous(participant.identity)
        if participant.is_unlisted and self.audience is not None:
            self.audience.remove(self, participant)
        self._sessions.pop(peer, None)
        self.listed.pop(peer, None)
        self._auto_subscribed.pop(peer, None)
        self.disconnected.discard(peer)
        self.uncounted.discard(peer)
        self.dependents.discard(peer)
        if self.peer_of.get(participant.identity) == peer:
            del self.peer_of[participant.identity]

    def outside_audience(self) -> Iterator[Participant]:
        """Return the participants who are not in the audience. Only they can moderate, publish, or have direct connections."""
        return map(self.participants.__getitem__, self._sessions)

    @property
    def count_outside_audience(self) -> int:
        """Number of participants who count towards `limits.room_participants`: all except the audience and `uncounted`."""
        return len(self._sessions) - len(self.uncounted)

    @property
    def audience_size(self) -> int:
        return 0 if self.audience is None else self.audience.size

    def moderators(self) -> frozenset[str]:
        return frozenset(participant.peer for participant in self.outside_audience() if participant.is_moderator)

    def is_visible(self, entry: LogEntry, participant: Participant) -> bool:
        """Return whether a participant is among the recipients of a logged event."""
        peer, to, event = participant.peer, entry.to, entry.event
        if isinstance(to, str):
            return peer == to
        if peer == entry.but or (entry.kind.for_others and peer == getattr(event, "peer", None)):
            return False
        if (
            event is not None
            and event.of_producers
            and participant.subscribe == "none"
            and not participant.owns_or_consumes(event)
        ):
            return False
        return to is None or peer in to

    def notify(self, event: Event, *, to: frozenset[str] | str | None = None, but: str | None = None) -> None:
        """Queue an event for all participants, for the peers in `to`, or for all except the peer `but`."""
        codec: Codec = JSON
        if type(to) is str:
            target = self.participants.get(to)
            if target is not None:
                codec = target.session.codec
        pending = self._pending
        if not pending:
            self._on_change(self)
        pending.append(self.log.append(event, to, but, codec))
        self.work += 1
        if type(to) is not str:
            recipients = len(self.participants if to is None else to)
            new_writes = max(0, (len(self._sessions) if to is None else recipients) - self._queued_writes)
            self.work += new_writes // WRITES_PER_REQUEST + recipients // EVENTS_PER_REQUEST
            self._queued_writes += new_writes
            if self.audience is not None and self.audience.needs_own_writes(pending[-1]):
                self.work += len(self.audience.participants) // WRITES_PER_REQUEST

    @property
    def delivered_seq(self) -> int:
        """Sequence number of the last event before those that wait for `deliver`."""
        return self.log.seq - len(self._pending)

    def deliver(self) -> None:
        pending, self._pending = self._pending, []
        if self._queued_writes >= MIN_BROADCAST_RECIPIENTS:
            self._context.has_broadcast = True
        self._queued_writes = 0
        sessions, audience, has_faults = self._sessions, self.audience, self.faults.active
        for entry in pending:
            to = entry.to
            if type(to) is str:
                target = self.participants.get(to)
                if target is not None:
                    if target.is_unlisted:
                        self.catch_up(target)
                    target.session.push(entry)
                continue
            if has_faults:
                self._push_each(entry, [*self.outside_audience()])
            elif len(sessions) > (entry.but in sessions):
                self._broadcast(entry, self._recipients(entry))
            if audience is not None and audience.participants:
                audience.send(self, entry)
        self.subscribers.closed.clear()

    def deliver_step(self) -> None:
        """Deliver the events of one step of a request. The next step shares the socket writes, and is not charged for them."""
        queued_writes = self._queued_writes
        self.deliver()
        self._queued_writes = queued_writes

    def begin_native_broadcast(self) -> list[SignalingSession] | None:
        """Return the sessions to which the fast path sends a chat message, or None if the room needs `notify` and `deliver`.

        These serve an audience and the room's parts, and charge the sender for the writes to a large room.
        """
        count = len(self._sessions)
        if self.message_readers or len(self.participants) > count or count >= EVENTS_PER_REQUEST:
            return None
        if count >= MIN_BROADCAST_RECIPIENTS:
            self._context.has_broadcast = True
        return [*self._sessions.values()]

    def discard_pending(self) -> None:
        """Drop the queued events without sending them, because no participant has a connection. The log keeps the events."""
        self._pending.clear()

    def catch_up(self, participant: Participant) -> None:
        """Send a participant the events that wait for the audience's next batch, if the participant is in the audience."""
        if participant.is_unlisted and self.audience is not None:
            self.audience.catch_up(self, participant)

    def close_audience(self) -> None:
        """Send the audience all events that wait for a batch, before the room closes or moves to another node."""
        if self.audience is not None:
            self.audience.flush(self)
            self.audience.close()

    def send_to(self, participants: list[Participant], entries: list[LogEntry]) -> None:
        """Send events with several recipients to those among `participants`, who are a part of the audience."""
        if len(participants) >= MIN_BROADCAST_RECIPIENTS:
            self._context.has_broadcast = True
        everybody = [participant.session for participant in participants]
        for entry in entries:
            if self.faults.active:
                self._push_each(entry, participants)
            elif entry.to is None and not (entry.kind.of_producers or entry.kind.for_others):
                self._broadcast(entry, everybody)
            else:
                recipients = [participant for participant in participants if self.is_visible(entry, participant)]
                if entry.kind.of_producers:  # a later subscription does not make an earlier event visible
                    recipients = [participant for participant in recipients if participant.caught_up_seq < entry.seq]
                self._broadcast(entry, [participant.session for participant in recipients])

    def _push_each(self, entry: LogEntry, participants: list[Participant]) -> None:
        for participant in participants:
            if self.is_visible(entry, participant):
                participant.session.push(entry)
        entry.drop_frames()

    def _broadcast(self, entry: LogEntry, recipients: list[SignalingSession]) -> None:
        broadcast_event(
            self._send_lossy(entry, recipients) if entry.kind is LossyMessage else recipients,
            self.participants[entry.but].session if entry.but in self.participants else None,
            entry.seq,
            entry.frame_in_sequence,
            entry.kind.droppable,
            entry.frame_after,
        )
        entry.shared = None  # a recipient who got the event early may have cached a frame

    def _recipients(self, entry: LogEntry) -> list[SignalingSession]:
        """Return the sessions outside the audience that must receive an event. The caller still has to skip `entry.but`."""
        sessions, kind = self._sessions, entry.kind
        if kind.of_producers and len(sessions) > len(self._auto_subscribed):
            consuming = self.subscribers.peers_for(entry.event)
            sessions = self._auto_subscribed | {peer: sessions[peer] for peer in consuming if peer in sessions}
        if kind.for_others:
            sessions = sessions.copy()
            sessions.pop(getattr(entry.event, "peer", ""), None)
        if entry.to is None:
            return [*sessions.values()]
        return [*filter(None, map(sessions.get, entry.to))]

    def deliver_to(self, participant: Participant) -> None:
        """Send the queued events to one participant now, because the participant is about to be removed."""
        session = participant.session
        if session.corked:
            if not session.awaits_join_reply:
                session.uncork()
            return
        if session.sink is None:
            return
        self.catch_up(participant)
        for entry in self._pending:
            if self.is_visible(entry, participant):
                session.push(entry)

    def trim_log(self) -> None:
        """Drop the entries of the event log that all participants have acknowledged."""
        if self._context.keeps_acknowledged:
            return
        heap = self._ack_heap
        for _ in range(MAX_TRIM_STEPS):
            if not heap:
                return
            seq, peer = heap[0]
            participant = self.participants.get(peer)
            if participant is None:
                heapq.heappop(heap)
            elif participant.session.seq_done > seq:
                heapq.heapreplace(heap, (participant.session.seq_done, peer))
            else:
                self.log.trim(seq)
                return

    def resolve_actor(self, by: str) -> str:
        """Return the peer id of a server API's caller, or "hidden" if the caller is absent. Return other actors unchanged."""
        return self.peer_of.get(by.removeprefix(API_CALLER), EXTERNAL_ACTOR) if by.startswith(API_CALLER) else by

    def visible_actor(self, by: str) -> str:
        """Return the peer id to show as `by` in an event, or "hidden" if that peer is a hidden participant."""
        by = self.resolve_actor(by)
        actor = self.participants.get(by)
        return "hidden" if actor is not None and actor.hidden else by

    def notify_moderators(self, event: Event) -> None:
        self.notify(event, to=self.moderators())


PROPERTY_EVENTS: Final = frozenset(
    {"peerUpdated", "peerRole", "youRole", "roomUpdated", "roomLocked", "roomUnlocked"}
    | {"recordingStarted", "recordingEnded"}
)
"""Events that a client derives from a snapshot, and places among the snapshot's messages."""

Recipients = frozenset[str] | str | None
"""Peer ids of a message's recipients, or a single one. None: everybody except the sender."""


class ChatHistory(NamedTuple):
    """Chat messages for the reply to a join."""

    messages: list[Message]
    """Messages, oldest first."""
    seqs: dict[str, int]
    """Known `seq` of each message's event, by message id."""

    @classmethod
    def of(cls, numbered: Sequence[tuple[int, Message]]) -> ChatHistory:
        # Senders choose ids, and a client keeps the first message with an id.
        seqs = {message.id: seq for seq, message in reversed(numbered) if seq}
        return cls([message for _, message in numbered], seqs)


class RoomChat:
    """Chat messages of one room: sending, and the history for participants who join or resume later."""

    def __init__(self, room: Room) -> None:
        self._room = room
        self.retained = RetainedMessages()

    def send(self, message: Message, to: Recipients = None) -> int:
        """Send a message to all participants except its sender, or only to the peers in `to`. Return the event's `seq`."""
        self._room.notify(message, to=to, but=message.from_)
        seq = self._room.log.seq
        if type(message) is Message:
            self._room.log.last_message = seq
        for part in self._room.parts:
            part.on_message(message, to)
        return seq

    def retain(self, message: Message, seq: int, limits: LimitSettings) -> None:
        """Retain a message for participants who join later. `seq` is the number of the message's event, or 0 if unknown."""
        self._mark_changed(self.retained.add(message, seq, limits.kept_messages, limits.kept_bytes))

    def restore(self, earlier: Iterable[Message], limits: LimitSettings) -> None:
        """Retain the messages of an interrupted meeting, ahead of those that the room has retained since."""
        later = self.retained.with_seqs()
        known = {message.id for _, message in later}
        if missing := [
            (0, old) for old in earlier if old.id not in known and not self._room.chat_rules.is_deleted(old)
        ]:
            self._mark_changed(self.retained.clear())
            for seq, message in *missing, *later:
                self.retain(message, seq, limits)

    def delete(self, deletion: Deletion, by: str) -> None:
        """Remove messages from the history, and tell all clients to remove them."""
        room = self._room
        room.dispatcher.work += len(self.retained.messages)
        self._mark_changed(self.retained.delete(deletion))
        for part in room.parts:
            part.on_deletion(deletion)
        room.mark_changed("")
        room.notify(MessagesDeleted(room.dispatcher.visible_actor(by), deletion.identity, deletion.until, deletion.id))

    def _mark_changed(self, changed: list[int]) -> None:
        room = self._room
        if room.dirty_records is not None:
            room.dirty_records.messages.update(dict.fromkeys(changed))
            room.log.stir()

    def visible_to(self, participant: Participant) -> ChatHistory:
        """Return the chat history that a participant may see: retained messages and those in the event log."""
        logged = self._logged_with_seqs(participant)
        logged_ids = {message.id for _, message in logged}
        older = [(seq, message) for seq, message in self.retained.with_seqs() if message.id not in logged_ids]
        return ChatHistory.of([*older, *logged])

    def change_seqs(self, participant: Participant) -> dict[str, int]:
        """Return the `seq` of the last logged event about each property in a participant's snapshot. See `JoinResult`."""
        room = self._room
        seqs = {}
        for entry in room.log.newest(len(room.log)):
            if type(entry) is not LogEntry or entry.kind.method not in PROPERTY_EVENTS:
                continue
            if room.dispatcher.is_visible(entry, participant):
                event = entry.event or entry.codec.decode_event(entry.kind, entry.body)
                seqs[f"{entry.kind.method} {getattr(event, 'peer', '')}".rstrip()] = entry.seq
        return seqs

    def exchanged(self, participant: Participant, until: int) -> list[Message]:
        """Return a participant's sent and received chat messages that it has not acknowledged, up to event number `until`."""
        room, log = self._room, self._room.log
        return [
            message
            for entry in log.newest(min(len(log), max(0, log.count_after(participant.session.seq_done))))
            if type(entry) is LogEntry and entry.kind is Message and entry.seq <= until
            if entry.but == participant.peer or room.dispatcher.is_visible(entry, participant)
            if not room.chat_rules.is_deleted(message := message_of(entry))
        ]

    def logged(self) -> list[Message]:
        """Return the messages in the event log, oldest first."""
        return [message for _, message in self._logged_with_seqs(None)]

    def _logged_with_seqs(self, to: Participant | None) -> list[tuple[int, Message]]:
        """Return `seq` and message of the logged messages, oldest first. With `to`, only those sent to that participant."""
        room, log = self._room, self._room.log
        # A takeover logs the events from before the join again, under higher numbers.
        count = len(log) if to is None else log.count_after(renumber(room.term_history, to.session.joined_seq))
        return [
            (entry.seq, message)
            for entry in log.newest(min(len(log), max(0, count)))
            if type(entry) is LogEntry and entry.kind is Message
            if to is None or room.dispatcher.is_visible(entry, to)
            if not room.chat_rules.is_deleted(message := message_of(entry))
        ]


def message_of(entry: LogEntry) -> Message:
    """Return the chat message in a log entry, decoding it if the entry holds only the encoded form."""
    return entry.event if isinstance(entry.event, Message) else entry.codec.decode_event(Message, entry.body)


class RetainedMessages:
    """Chat history for participants who join later: the newest messages of each topic, with a limit on the total size."""

    def __init__(self, messages: Mapping[int, Message] = {}, seqs: Mapping[int, int] = {}) -> None:
        self.messages: dict[int, Message] = {}
        """Retained messages by their serial number, oldest first."""
        self.seqs: dict[int, int] = {}
        """`seq` of each message's event, by serial number. 0 if unknown, as after a restart."""
        self._topics: dict[str, dict[int, int]] = {}
        """Size of each retained message in bytes, by topic and serial number."""
        self._bytes = 0
        self._last_number = 0
        for number, message in messages.items():
            self._insert(number, message, seqs.get(number, 0))

    def with_seqs(self) -> list[tuple[int, Message]]:
        """Return `seq` and message of each retained message, oldest first."""
        return [(self.seqs[number], message) for number, message in self.messages.items()]

    def add(self, message: Message, seq: int, max_per_topic: int, max_bytes: int) -> list[int]:
        """Retain a message, and drop the oldest ones beyond `max_per_topic` in its topic or `max_bytes` in total.

        Return the serial numbers of the added and dropped messages.
        """
        self._insert(self._last_number + 1, message, seq)
        changed = [self._last_number]
        if len(in_topic := self._topics[message.topic]) > max_per_topic:
            changed.append(self._remove(next(iter(in_topic))))
        while self._bytes > max_bytes:
            changed.append(self._remove(next(iter(self.messages))))
        return changed

    def delete(self, deletion: Deletion) -> list[int]:
        """Drop the messages that a deletion covers, and return their serial numbers."""
        return [self._remove(number) for number, message in [*self.messages.items()] if deletion.covers(message)]

    def clear(self) -> list[int]:
        """Drop all messages, and return their serial numbers."""
        return [self._remove(number) for number in [*self.messages]]

    def _insert(self, number: int, message: Message, seq: int) -> None:
        size = len(msgspec.json.encode(message))
        self.messages[number] = message
        self.seqs[number] = seq
        self._topics.setdefault(message.topic, {})[number] = size
        self._bytes += size
        self._last_number = number

    def _remove(self, number: int) -> int:
        topic = self.messages.pop(number).topic
        del self.seqs[number]
        self._bytes -= self._topics[topic].pop(number)
        if not self._topics[topic]:
            del self._topics[topic]
        return number
