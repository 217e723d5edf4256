"""Signaling session of a client, from authentication to leaving, and the event log of a room, from which sessions resume."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, Literal, Protocol

import msgspec
from msgspec import Struct

from palaver.base.construction import part_of_node
from palaver.native import EventLogTail, RoomEventListener
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import BINARY, JSON, MSGPACK, TEXT, Codec, codec_of, data_frame
from palaver.protocol.errors import ProtocolError
from palaver.protocol.events import (
    Event,
    LossyMessage,
    Message,
    TransportAnswer,
    TransportIce,
    TransportOffer,
)
from palaver.protocol.methods.transport import IceCandidate, SdpOffer
from palaver.protocol.types import Candidate, Source
from palaver.rooms.negotiation_backlog import NEGOTIATION_EVENTS, NegotiationBacklog
from palaver.rooms.rights import ClaimOverrides, Claims, shared_identities, viewer_prefix
from palaver.rooms.term_history import last_repeated, renumber
from palaver.rooms.timers import Timer

if TYPE_CHECKING:
    from palaver.rooms.participant import Participant
    from palaver.rooms.room import Room
    from palaver.rooms.tracks import SfuTransportId


REJOINED: Final = "~"
"""Prefix of a `previous_ticket` that belongs to the client's previous session, and must not resume the new one."""
RELAYED_EVENTS: Final[dict[str, type[Event]]] = {
    kind.method: kind for kind in (TransportOffer, TransportAnswer, TransportIce)
}
"""Types of the events that the native fast path appends to the log as encoded frames, by name."""


class LogEntry(Struct, eq=False, gc=False):
    """Event with its sequence number and recipients. The body is encoded at most once per encoding."""

    epoch: int
    seq: int
    kind: type[Event]
    event: Event | None
    """Decoded event. None for a message of the fast path, and for an event with a single recipient, so that a large SDP is not
    stored both decoded and encoded."""
    to: frozenset[str] | str | None
    but: str | None
    codec: Codec
    body: bytes
    """Fields of the event, encoded with `codec`."""
    other_body: bytes | None = None
    """Fields of the event in the other encoding (JSON or MessagePack), cached when a recipient first needs them."""
    shared: dict[tuple[Codec, int], bytes] | None = None

    def frame(self, codec: Codec, prev: int) -> bytes:
        """Return the WebSocket frame for a recipient whose last event had the sequence number `prev`. Frames are cached."""
        if self.event is None:
            return codec.frame(self.message(codec, prev))
        shared = self.shared
        if shared is None:
            shared = self.shared = {}
        frame = shared.get((codec, prev))
        if frame is None:
            frame = codec.frame(self.message(codec, prev))
            if len(shared) < 4:  # most recipients share one frame; the few that lag behind get their own
                shared[codec, prev] = frame
        return frame

    def frame_in_sequence(self, binary: bool) -> bytes:
        """Return the WebSocket frame for a recipient that has received the directly preceding event. A broadcast caches it."""
        codec = MSGPACK if binary else JSON
        return data_frame(BINARY if binary else TEXT, self.message(codec, self.seq - 1))

    def frame_after(self, binary: bool, prev: int) -> bytes:
        """Return the WebSocket frame for a recipient whose last event had the sequence number `prev`. A broadcast caches it."""
        return data_frame(BINARY if binary else TEXT, self.message(MSGPACK if binary else JSON, prev))

    def message(self, codec: Codec, prev: int) -> bytes:
        """Return the JSON-RPC notification for a recipient whose last event had the sequence number `prev`."""
        body = self.body
        if codec is not self.codec:
            if self.other_body is None:
                event = self.event
                self.other_body = codec.translate(self.codec, body) if event is None else codec.body(event)
            body = self.other_body
        return codec.event(self.kind.method, self.epoch, self.seq, prev, body)

    def unnumbered(self) -> bytes:
        """Return the notification as JSON without sequence numbers, for recipients that get it by data channel."""
        assert self.codec is JSON, "events with several recipients are logged as JSON"
        return b'{"jsonrpc":"2.0","method":"%b","params":%b}' % (self.kind.method.encode(), self.body)

    def drop_frames(self) -> None:
        """Free the cached WebSocket frames after delivery. The log keeps only the encoded fields of the event."""
        self.shared = None


class RoomLog(EventLogTail):
    """Event log of a room, from which resuming clients get missed events. Limited by number of events and total size.

    Entries have consecutive *positions* that end at `seq`. Only an event from before one of the `gaps` has a lower number.
    """

    __slots__ = ("gaps", "last_message", "max_bytes", "max_events", "old")

    def __init__(self, epoch: int, max_events: int, max_bytes: int, seq: int = 0) -> None:
        """Create a log whose first event gets the sequence number `seq + 1`."""
        self.max_events = max_events
        self.max_bytes = max_bytes
        self.old = seq
        """Sequence number up to which the next call of `drop_old_entries` drops events."""
        self.gaps: tuple[tuple[int, int], ...] = ()
        """Result of `replayable_gaps` for the room."""
        self.last_message = seq
        """Position after which no reliable chat message was logged."""

    def count_after(self, seq: int) -> int:
        """Return the number of positions after the event `seq`, including those whose entries were dropped."""
        for last, after in self.gaps:
            if seq <= last:
                seq += after - last
        return self.seq - seq

    def number_at(self, position: int) -> int:
        """Return the sequence number of the event at a position."""
        for last, after in reversed(self.gaps):
            if position <= after:
                position -= after - last
        return position

    def append(self, event: Event, to: frozenset[str] | str | None, but: str | None, codec: Codec = JSON) -> LogEntry:
        """Append an event for the peers in `to` (None: all) except the peer `but`. `codec` should suit most recipients."""
        body = codec.body(event)
        shared_event = None if type(to) is str else event
        entry = LogEntry(self.epoch, self.seq + 1, type(event), shared_event, to, but, codec, body)
        self.keep(entry, len(body))
        return entry

    def message_entry(self, sender: str, body: bytes) -> LogEntry:
        """Return the next entry for a chat message to all peers except `sender`. The fast path has encoded the event as JSON."""
        seq = self.last_message = self.seq + 1
        return LogEntry(self.epoch, seq, Message, None, None, sender, JSON, body)

    def may_lack_messages(self, seq: int) -> bool:
        """Return whether entries after `seq` were dropped, and a chat message may have been among them."""
        missed = self.count_after(seq)
        return missed > len(self) and missed > self.seq - self.last_message

    def after(self, seq: int, count: int | None = None) -> list[LogEntry] | None:
        """Return at most `count` entries after `seq`, oldest first, or None if some were dropped or `seq` was never reached."""
        missed = self.count_after(seq)
        if not 0 <= missed <= len(self):
            return None
        return [
            self._entry_of_frame(position, *entry) if type(entry) is tuple else entry
            for position, entry in enumerate(self.newest(missed)[:count], self.seq - missed + 1)
        ]

    def negotiation_for(self, peer: str, count: int) -> list[LogEntry]:
        """Return the NEGOTIATION_EVENTS for a peer among the newest `count` entries, which the log must have."""
        return [
            self._entry_of_frame(position, *entry) if type(entry) is tuple else entry
            for position, entry in enumerate(self.newest(count), self.seq - count + 1)
            if (entry[0] == peer if type(entry) is tuple else entry.to == peer and entry.kind in NEGOTIATION_EVENTS)
        ]

    def _entry_of_frame(self, position: int, to: str, frame: bytes) -> LogEntry:
        """Return the entry for a frame of a RELAYED_EVENTS event, which the fast path has appended."""
        codec = codec_of(frame)
        kind, body = codec.kind_and_body(frame)
        return LogEntry(self.epoch, self.number_at(position), RELAYED_EVENTS[kind], None, to, None, codec, body)

    def trim(self, seq: int) -> None:
        """Drop the entries up to and including `seq`, which all participants have acknowledged."""
        self.shorten(max(self.count_after(seq), 0))

    def drop_old_entries(self) -> None:
        """Drop the entries that already existed at the previous call. Periodic calls thereby limit the age of entries."""
        self.trim(self.old)
        self.old = self.seq


State = Literal["new", "authed", "joined", "suspended", "gone"]
SessionEvent = Literal["auth", "join", "lose", "resume", "end"]

# State and event → next state (protocol § 2). Other combinations cannot occur.
TRANSITIONS: Final[dict[tuple[State, SessionEvent], State]] = {
    ("new", "auth"): "authed",
    ("authed", "join"): "joined",
    ("joined", "lose"): "suspended",
    ("suspended", "resume"): "joined",
    ("joined", "resume"): "joined",  # the client noticed the loss of its socket before the server did
    ("new", "end"): "gone",
    ("authed", "end"): "gone",
    ("joined", "end"): "gone",
    ("suspended", "end"): "gone",
}


class MessageSink(Protocol):
    """Connection that a session sends its messages to."""

    @property
    def address(self) -> str: ...

    @property
    def binary(self) -> bool: ...

    @property
    def is_slow(self) -> bool: ...

    def send_frame(self, frame: bytes, droppable: bool = False) -> bool: ...

    def close(self, code: int, reason: str = "") -> None: ...


class IdentityIndex:
    """Sessions by identity. Viewers who share a token are also found under the identity of that token."""

    def __init__(self) -> None:
        self._own: dict[str, dict[int, SignalingSession]] = {}
        self._viewers: dict[str, dict[int, SignalingSession]] = {}

    def add(self, identity: str, session: SignalingSession) -> None:
        self._own.setdefault(identity, {})[id(session)] = session
        for shared in shared_identities(identity):
            self._viewers.setdefault(shared, {})[id(session)] = session

    def remove(self, identity: str, session: SignalingSession) -> None:
        """Remove a session that was added under this identity."""
        _remove_from(self._own, identity, session)
        for shared in shared_identities(identity):
            _remove_from(self._viewers, shared, session)

    def __iter__(self) -> Iterator[SignalingSession]:
        return (session for sessions in self._own.values() for session in sessions.values())

    def find(self, identity: str) -> list[SignalingSession]:
        return [*self._own.get(identity, {}).values(), *self._viewers.get(viewer_prefix(identity), {}).values()]


def _remove_from(groups: dict[str, dict[int, SignalingSession]], name: str, session: SignalingSession) -> None:
    del groups[name][id(session)]
    if not groups[name]:
        del groups[name]


@part_of_node("node.sessions.get_active_sessions()")
class SignalingSession(RoomEventListener):
    """State of one client, with the position of the client in the room's event log.

    `last_seq` is the number of the last event that was sent. The next event contains it as `prev`, so that the client detects
    gaps. While a reply must be sent first, the session is `corked`: its events wait in the room's log.
    """

    sink: MessageSink | None

    __slots__ = (
        "awaits_join_reply",
        "backlog",
        "blocked_channels",
        "claims",
        "common_seq",
        "connected_at",
        "corked_at",
        "decision",
        "failed_auths",
        "former_seq",
        "has_foreign_seq",
        "is_joining",
        "joined_seq",
        "lost_at",
        "moves_by",
        "participant",
        "previous_ticket",
        "renews_at",
        "room",
        "seq_done",
        "seq_seen",
        "session_id",
        "skipped_on_join",
        "state",
        "suspended_shown",
        "ticket",
        "timers",
        "token_timers",
        "unindex",
    )

    def __init__(self, session_id: str, sink: MessageSink | None) -> None:
        self.session_id = session_id
        self.sink = sink
        self.state: State = "new"
        self.claims: Claims | None = None
        self.decision: ClaimOverrides | None = None
        """Overrides of role and grants by the application's server, if any. `claims` already includes them."""
        self.room: Room | None = None
        self.participant: Participant | None = None
        self.ticket = ""
        """Current resume ticket, sent with the last reply to a join or resume."""
        self.previous_ticket = ""
        """Previous resume ticket, valid until the client has proved that it received the current one."""
        self.connected_at = 0.0
        """Time of the last join or resume."""
        self.has_foreign_seq = False
        """Whether the client may present a sequence number from the other side of a healed partition, where the numbers denote
        other events. Cleared once the client has resumed."""
        self.common_seq = -1
        """Last event number that both sides of a healed partition share. A client that resumes from a later number needs a
        snapshot of the room; with -1, any resume does."""
        self.former_seq = -1
        """Last sequence number that the client received from a previous owner of the room, if that event was never replicated;
        otherwise -1. Prevents duplicate chat messages when the copies of the room are merged after a partition."""
        self.joined_seq = 0
        """Sequence number of the room's event log when the client joined."""
        self.seq_seen = 0
        """Last sequence number that the client has acknowledged."""
        self.seq_done = 0
        """Sequence number up to which the client needs no replay: all events were acknowledged or had other recipients."""
        self.corked_at = 0
        """Sequence number after which a corked session's events are held back."""
        self.awaits_join_reply = False
        """Whether the reply to the join or resume is still to be sent. The client cannot process events without it."""
        self.backlog: NegotiationBacklog | None = None
        """Offers, answers and candidates that the client may have missed, while the session has no socket."""
        self.failed_auths = 0
        self.is_joining = False
        """Whether a join of this session is waiting for the media node or for the application's authorization."""
        self.lost_at = 0.0
        """Time when the socket was lost, for a suspended session."""
        self.moves_by = 0
        """Time by which a participant who was moved to another room must have left, in seconds since the Unix epoch; or 0."""
        self.skipped_on_join = False
        """Whether the client has joined at a node without an App's `on_join`, and must join again at a node that has one."""
        self.suspended_shown = False
        self.renews_at: float | None = None
        """Time for renewing the token, at half of its lifetime; None if no renewal is pending."""
        self.timers: list[Timer] = []
        """Timers that run while the session is suspended, such as the end of its grace period."""
        self.token_timers: list[Timer] = []
        self.blocked_channels: dict[str, SfuTransportId] | None = None
        """Transports with an open data channel, by label, while an expired token blocks the session's media; otherwise None."""
        self.unindex: Callable[[], None] | None = None
        """Function that removes the session from the index of authenticated sessions, when it joins a room or ends."""

    @property
    def client_id(self) -> str | None:
        """Identity from the token, or None before authentication."""
        return self.claims.identity if self.claims else None

    @property
    def peer_id(self) -> str | None:
        """Id of the participant in events and requests, or None outside a room."""
        return self.participant.peer if self.participant else None

    @property
    def token_claims(self) -> Claims | None:
        """Claims as the token states them, without overrides by the application's server."""
        return self.claims if self.decision is None else self.decision.token

    @property
    def room_id(self) -> str | None:
        return self.room.id if self.room else None

    @property
    def codec(self) -> Codec:
        return MSGPACK if self.sink is not None and self.sink.binary else JSON

    @property
    def is_up_to_date(self) -> bool:
        """Whether the client has acknowledged all events and will receive new ones at once."""
        return self.seq_seen == self.last_seq and self.sink is not None and not self.corked

    def first_missed(self, last_seq: int) -> int:
        """Return the sequence number after which to replay events to a client that reports `last_seq` as its last one."""
        last_seq = max(last_seq, self.joined_seq)  # events before the join are not for this participant
        return max(last_seq, self.seq_done) if last_seq >= self.seq_seen else last_seq

    def missed_events(self, last_seq: int) -> list[bytes] | None:
        """Return the encoded events for a client that resumes after `last_seq`, or None if the client needs a snapshot.

        An unreachable owner may have answered requests that it has not replicated, so clients get a snapshot after its loss.
        A client whose protocol has no snapshots gets the events from before the takeover, and must compare the state itself.
        """
        room, participant = self.room, self.participant
        assert room is not None and participant is not None, "only a joined session can resume"
        seq = self.first_missed(last_seq)
        if any(part.resumes_without_snapshot(participant) for part in room.parts):
            seq = renumber(room.term_history, seq)
        entries = room.log.after(seq)
        if entries is None:
            return None
        prev, missed = last_seq, []
        for entry in entries:
            if room.dispatcher.is_visible(entry, participant):
                missed.append(entry.message(self.codec, prev))
                prev = entry.seq
        return missed

    def may_lack_messages(self, last_seq: int, epoch: int | None) -> bool:
        """Return whether the room's log may have dropped messages for a client that resumes after `last_seq` of `epoch`."""
        room = self.room
        assert room is not None, "only a joined session can resume"
        is_known = epoch in (None, room.log.epoch) and not self.is_foreign_seq(last_seq) and last_seq <= room.log.seq
        seq = self.first_missed(last_seq) if is_known else max(self.seq_done, self.common_seq)
        return room.log.may_lack_messages(last_repeated(room.term_history, seq))

    def is_foreign_seq(self, last_seq: int) -> bool:
        """Return whether the client's `last_seq` comes from the other side of a partition and cannot be replayed from here."""
        return self.has_foreign_seq and last_seq > self.common_seq

    def transition(self, event: SessionEvent) -> None:
        """Change the state according to TRANSITIONS. A KeyError indicates a bug in the server, never a mistake of the client."""
        state = self.state = TRANSITIONS[self.state, event]
        if self.unindex is not None:
            self.unindex()
            self.unindex = None
        if state == "gone":
            for timer in (*self.timers, *self.token_timers):
                timer.cancel()
            self.timers, self.token_timers = [], []

    def has_holder(self, ticket: str) -> bool:
        """Return whether the client with this ticket has the session, or has missed the reply to the join that created it."""
        return bool(ticket) and ticket in (self.ticket, self.previous_ticket.removeprefix(REJOINED))

    def confirm_ticket(self) -> None:
        """Invalidate the previous resume ticket. Called for each request, which proves that the client has the current ticket."""
        if (self.previous_ticket or self.has_foreign_seq) and not self.corked:
            self.previous_ticket = ""
            self.has_foreign_seq = False
            self.mark_changed()

    def expect_move(self, deadline: int) -> None:
        self.moves_by = deadline
        self.mark_changed()

    def clear_renewal(self) -> None:
        self.renews_at = None
        self.mark_changed()

    def mark_changed(self) -> None:
        """Mark the participant as changed, so that the room is replicated again."""
        if self.room is not None and self.participant is not None:
            self.room.mark_changed(self.participant.peer)

    def cancel_timers(self) -> None:
        """Cancel the timers of a suspended session, such as the end of its grace period."""
        for timer in self.timers:
            timer.cancel()
        self.timers = []

    def set_token_timers(self, timers: list[Timer]) -> None:
        for timer in self.token_timers:
            timer.cancel()
        self.token_timers = timers

    def on_reconnected(self) -> None:
        assert self.room is not None and self.participant is not None, "only a joined session can resume"
        self.transition("resume")
        self.backlog = None
        self.room.dispatcher.disconnected.discard(self.participant.peer)
        self.cancel_timers()
        self.mark_changed()
        if self.suspended_shown:
            self.suspended_shown = False
            self.room.announce_suspension(self.participant)

    def continue_on(self, sink: MessageSink, last_seq: int) -> None:
        """Attach the WebSocket that a client kept open while its room moved to this node, and replay events after `last_seq`.

        The socket is closed if the log no longer contains all of these events.
        """
        self.sink, self.last_seq = sink, last_seq
        self.on_reconnected()
        self.corked, self.corked_at = True, self.first_missed(last_seq)
        self.uncork()

    def push(self, entry: LogEntry) -> None:
        """Send an event to the client. While delivery is held back (`cork`) or the socket is lost, the event waits in the log."""
        sink, last = self.sink, self.last_seq
        seq = entry.seq
        if sink is None or self.corked or seq <= last:
            if sink is None and entry.kind in NEGOTIATION_EVENTS and self.room is not None:
                self.room.negotiation.keep(self, entry)
            return
        frame = entry.frame(MSGPACK if sink.binary else JSON, last)
        droppable = entry.kind.droppable
        room = self.room
        if room is not None and room.dispatcher.faults.active:
            self.last_seq = seq
            room.dispatcher.faults.send(self, partial(sink.send_frame, frame, droppable))
        elif sink.send_frame(frame, droppable) or not droppable:
            self.last_seq = seq  # a dropped event leaves no gap: `prev` of the next one refers to the last event sent

    def send_unnumbered(self, event: Event) -> bool:
        """Send an event that the room's log does not keep. Return False if the client cannot get events right now."""
        if self.sink is None or self.awaits_join_reply:
            return False
        codec = MSGPACK if self.sink.binary else JSON
        return self.sink.send_frame(codec.frame(codec.notification(event)))

    def cork(self, seq: int) -> None:
        """Hold back events after `seq` until `uncork`, so that a reply goes first. Earlier events must have been delivered."""
        if self.room is not None and self.participant is not None:
            self.room.dispatcher.catch_up(self.participant)
            self.corked, self.corked_at = True, seq

    def uncork(self, until: int | None = None) -> None:
        """Send the events held back since `cork`. The events after `until` stay held back for a further reply.

        If the log has dropped some events, close the socket so that the client resumes.
        """
        was_corked, self.corked, self.awaits_join_reply = self.corked, False, False
        room, participant = self.room, self.participant
        if not was_corked or room is None or participant is None or self.sink is None:
            return
        last = room.log.seq if until is None else max(until, self.corked_at)
        missed = () if last == self.corked_at else room.log.after(self.corked_at, last - self.corked_at)
        if missed is None:
            # A heartbeat that arrives before the client resumes must not acknowledge the events that it lacks.
            self.corked = True
            self.sink.close(CloseCode.STATE_GAP, "events were lost, resume")
            return
        for entry in missed:
            is_sent = entry.kind is LossyMessage and room.media.has_lossy_channel(participant.peer)
            if not is_sent and room.dispatcher.is_visible(entry, participant):
                self.push(entry)
                entry.drop_frames()
        self.corked, self.corked_at = until is not None, last

    def send_offer(
        self,
        from_peer: str,
        transport: str,
        sdp: str,
        generation: int,
        glare: bool = False,
        muted: Sequence[Source] = (),
    ) -> None:
        """Send the offer of another peer to this client, as an event in the room's log.

        `from_peer` is the `peer_id` of a session in the same room. Raise ProtocolError invalid_params or wrong_state.
        """
        self._check_description(from_peer, transport, sdp, generation)
        self.send_event(TransportOffer(from_peer, transport, sdp, generation, glare, [*muted]))

    def send_answer(
        self, from_peer: str, transport: str, sdp: str, generation: int, muted: Sequence[Source] = ()
    ) -> None:
        """Send the answer of another peer to this client. Arguments and errors are those of `send_offer`."""
        self._check_description(from_peer, transport, sdp, generation)
        self.send_event(TransportAnswer(from_peer, transport, sdp, generation, [*muted]))

    def add_ice_candidate(
        self,
        from_peer: str,
        transport: str,
        generation: int,
        candidates: list[Candidate | str],
        end: bool = False,
    ) -> None:
        """Send a list of ICE candidates of another peer to this client. `end`: the peer has no further candidates.

        The other arguments and the errors are those of `send_offer`.
        """
        self._check_sender(from_peer)
        ice = _as_params(IceCandidate, transport=transport, generation=generation, candidates=candidates, end=end)
        self.send_event(TransportIce(from_peer, transport, generation, ice.candidates, end))

    def _check_description(self, from_peer: str, transport: str, sdp: str, generation: int) -> None:
        self._check_sender(from_peer)
        _as_params(SdpOffer, transport=transport, direction="p2p", sdp=sdp, generation=generation)
        if not isinstance(sdp, str) or not sdp.startswith("v=0"):  # RFC 8866 § 5.1
            raise ProtocolError("invalid_params", "sdp is a string that begins with v=0", path="$.sdp")

    def _check_sender(self, from_peer: str) -> None:
        if self.room is None:
            raise ProtocolError("wrong_state", "the session is not in a room")
        if not isinstance(from_peer, str) or from_peer not in self.room.participants:
            rule = f"from_peer is the peer_id of a session in the same room, not {from_peer!r:.80}"
            raise ProtocolError("invalid_params", rule)

    def send_event(self, event: Event) -> None:
        """Send an event to this client alone, without checking its fields."""
        if self.room is None or self.participant is None:
            raise ProtocolError("wrong_state", "the session is not in a room")
        self.room.notify(event, to=self.participant.peer)


def _as_params[P: (SdpOffer, IceCandidate)](kind: type[P], **fields: object) -> P:
    """Validate a program's arguments like the params of a client's request. Raise ProtocolError invalid_params."""
    try:
        return JSON.decode_object(msgspec.json.encode(fields), kind)
    except ProtocolError as error:
        raise ProtocolError(
            "invalid_params", f"{error.extra['path'].removeprefix('$.')}: {error}", **error.extra
        ) from None
