"""Connections between two participants of a peer-to-peer call, and the relay of their descriptions and candidates."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, Literal, cast

from msgspec import Struct
from msgspec.structs import replace

from palaver.native import OfferAnswer, media_of_sdp, narrow_sdp
from palaver.protocol.errors import ExceededLimit, ProtocolError, stale_generation
from palaver.protocol.events import (
    MediaMuted,
    MediaUnmuted,
    TransportAnswer,
    TransportOffer,
    TransportRejected,
    TransportRestart,
)
from palaver.protocol.types import Candidate, Source
from palaver.rooms.negotiation_backlog import NegotiationBacklog, NegotiationEvent
from palaver.rooms.participant import Participant
from palaver.rooms.rights import UNRESTRICTED, MediaRights
from palaver.rooms.session import LogEntry, SignalingSession
from palaver.rooms.term_history import renumber
from palaver.rooms.timers import TimerQueue
from palaver.rooms.tracks import MAX_EARLY_CANDIDATES, EarlyCandidates

if TYPE_CHECKING:
    from palaver.rooms.room import Room


_LINE_ENDS: Final = re.compile("[\v\f\x1c-\x1e\x85\u2028\u2029]")
"""Characters that some clients treat as line ends although SDP does not, and that could hide a media direction."""
_SETUP: Final = re.compile(r"^a=setup:(?:active|passive)\b", re.MULTILINE)


def filter_sdp(sdp: str, rights: MediaRights) -> str:
    """Return the SDP without the media directions that the participant's permissions forbid."""
    sdp = _LINE_ENDS.sub(" ", sdp)
    return narrow_sdp(sdp, rights.sends, rights.receives) or sdp


def requested_rights(sdp: str) -> MediaRights:
    """Return the kinds of media that the SDP's author wants to send and receive."""
    sends, receives = media_of_sdp(sdp)
    return MediaRights(frozenset(sends), frozenset(receives))


def as_offer(answer: str) -> str:
    """Convert an SDP answer to an offer of the same peer: `a=setup` becomes `actpass` (RFC 8842 § 5.2)."""
    return _SETUP.sub("a=setup:actpass", answer)


Key = tuple[str, str, str]
"""Key of a peer-to-peer connection: transport id, smaller peer id, larger peer id."""
ReopeningPhase = Literal["", "asked", "returned"]
"""Phase of a renegotiation that the node has started because permissions changed: "asked" until the first peer has
answered, "returned" until the second peer has answered, otherwise empty."""

MAX_STORED_SDP_BYTES: Final = 32 * 1024
"""Maximum size of an SDP that is stored for renegotiation, in bytes. A browser's SDP for camera and screen has about 15 KiB."""


class FilteredSdp(Struct, frozen=True):
    """Original of an SDP from which forbidden media was removed before forwarding."""

    by: str
    sdp: str
    """Original SDP. An answer is stored as the equivalent offer."""
    rights: MediaRights
    """Media permissions with which the SDP was filtered."""


class PeerConnection(OfferAnswer):
    """Offer/answer state of a peer-to-peer connection between two participants.

    At most one offer is open. If two offers cross (glare), the peer with the smaller id yields. The generation never
    decreases, whichever peer offers.

    The fast path creates connections without running Python code, so the class has no `__init__`. The creator sets `key` and
    `opener`. The other attributes have shared defaults, and must be replaced instead of changed in place.
    """

    __slots__ = ("__dict__", "key", "opener")

    key: Key
    opener: str
    """Id of the peer that initiated the connection, and against whose limit the connection counts."""
    restarts: Sequence[float] = ()
    """Times of recent iceRestart calls, for the rate limit."""
    early_candidates: Mapping[str, EarlyCandidates] = {}
    """Buffered candidates by the peer id of their sender."""
    filtered: FilteredSdp | None = None
    """Original of the SDP from which the node has removed forbidden media, kept to renegotiate if permissions change."""
    reopening: ReopeningPhase = ""
    last_made: int | None = None
    """Generation of the last offer that a peer made itself, whose ICE candidates stay valid while an offer that the node
    generated is current. None if the current offer is a peer's own."""
    asked_to_repeat: int | None = None
    """Generation of an offer that the node has asked for again. The offerer ignores the request if it has the answer,
    which a lost owner may have delivered without replicating it. Such an offer must not win every later glare."""
    has_data: bool = False
    """Whether a peer has reported that the connection carries data channels. The fast path does not look into an SDP."""

    @property
    def offerer(self) -> str | None:
        """Id of the peer whose offer is open."""
        return None if (side := self.offering_side) is None else self.key[1 + side]

    @property
    def answerer(self) -> str | None:
        """Id of the peer that has answered the latest offer."""
        return None if (side := self.answering_side) is None else self.key[1 + side]

    def other_than(self, peer: str) -> str:
        return self.key[2] if self.key[1] == peer else self.key[1]

    def offer(self, sender: str, receiver: str, generation: int) -> Literal["new", "glare", "repeat"]:
        """Register an offer, and return whether it is "new", a "repeat", or wins a "glare" against an offer of the receiver.

        A repeat must not be forwarded. Raises ProtocolError stale_generation, or conflict if the offer loses a glare. The state
        is then unchanged.
        """
        if self.asked_to_repeat == self.generation < generation:
            self.close_offer()
            self.mark_changed()
        outcome = self.take_offer(sender > receiver, generation)
        if outcome == "yields":
            raise ProtocolError(
                "conflict", "the offer of the other peer came first: answer that offer", winner=receiver
            )
        if outcome == "stale" or (outcome == "repeat" and self.last_made is not None):
            raise stale_generation(self.generation)
        if outcome != "repeat":
            self.last_made = None
        self.mark_changed()
        return outcome

    def offer_as_node(self, sender: str, receiver: str) -> None:
        """Register an offer that the node generates on behalf of `sender`. No other offer may be pending."""
        last_made = self.generation if self.last_made is None else self.last_made
        self.offer(sender, receiver, self.generation + 1)
        self.last_made = last_made

    def answer(self, sender: str, receiver: str, generation: int) -> bool:
        """Register the answer to the pending offer.

        Return False for a repeat, which must not be forwarded. Raises ProtocolError wrong_state (no such offer) or
        stale_generation. The state is then unchanged.
        """
        outcome = self.take_answer(sender > receiver, generation)
        if outcome == "unasked":
            raise ProtocolError("wrong_state", "there is no open offer from that peer to answer")
        if outcome == "ahead":
            raise ProtocolError("wrong_state", f"there is no offer of generation {generation}")
        if outcome == "stale":
            raise stale_generation(self.generation)
        self.mark_changed()
        return outcome == "new"

    def reject(self, author: str, generation: int) -> None:
        """Register that the other peer cannot use the latest offer or answer of `author`. An open offer is closed.

        Raises ProtocolError wrong_state (no such description) or stale_generation. The state is then unchanged.
        """
        if generation < self.generation:
            raise stale_generation(self.generation)
        if generation > self.generation or (self.offerer or self.answerer or author) != author:
            raise ProtocolError("wrong_state", f"that peer has no offer or answer of generation {generation} to reject")
        self.close_offer()
        self.mark_changed()

    def has_superseded(self, event: NegotiationEvent) -> bool:
        """Return whether an event is an offer that is no longer open, or the rejection of an earlier generation."""
        if isinstance(event, TransportOffer):
            return (event.from_, event.generation) != (self.offerer, self.generation)
        return isinstance(event, TransportRejected) and event.generation != self.generation

    def waiting_peer(self, receiver: str, sender: str, events: Sequence[NegotiationEvent]) -> str | None:
        """Return the peer that may wait for an answer in vain, if `receiver` has lost all messages of `sender` but `events`."""
        current = {type(event) for event in events if event.generation == self.generation}
        if self.is_open:
            return sender if self.offerer == sender and TransportOffer not in current else None
        return None if current & {TransportAnswer, TransportRejected} else receiver

    def admit_candidates(
        self, sender: str, generation: int, candidates: list[Candidate | str], end: bool, now: float, timers: TimerQueue
    ) -> bool:
        """Return True if candidates can be forwarded now, or False if they were buffered until their offer arrives.

        Raises ProtocolError stale_generation, or limit if 64 candidates are buffered.
        """
        if generation == self.generation or (
            self.last_made is not None and self.last_made <= generation < self.generation
        ):
            return True
        if generation < self.generation:
            raise stale_generation(self.generation)
        early = self.early_candidates.get(sender)
        if early is None:
            early = EarlyCandidates(timers)
            self.early_candidates = {**self.early_candidates, sender: early}
            self.has_early = True
        if not early.add(generation, candidates, end, now):
            raise ProtocolError(
                "limit",
                f"at most {MAX_EARLY_CANDIDATES} candidates can be sent before their offer",
                limit=ExceededLimit("earlyCandidates", MAX_EARLY_CANDIDATES),
            )
        self.mark_changed()
        return False

    def take_early_candidates(self, sender: str) -> list[tuple[list[Candidate | str], bool]]:
        """Remove and return the sender's buffered candidates of the current generation."""
        early = self.early_candidates.get(sender)
        return early.take(self.generation) if early is not None else []

    def set_restarts(self, times: list[float]) -> None:
        self.restarts = times
        self.mark_changed()

    def mark_changed(self) -> None:
        """Mark the connection as changed, so that it is replicated again."""
        if self.news is not None:
            self.news.append(self)

    def close(self) -> None:
        """Close the connection because one of the peers has left."""
        self.is_over = True
        self.mark_changed()
        self.news = None  # the list now contains this connection, which would be a reference cycle
        for early in self.early_candidates.values():
            early.clear()


class PeerConnections(dict[Key, PeerConnection]):
    """Peer-to-peer connections of a room, by key. Make changes only through the methods, which update the participants, too.

    `rust/bindings/src/signaling/peer_routes.rs` does the work of `find` and `open` on the fast path.
    """

    __slots__ = ("changed", "data_count")

    def __init__(self) -> None:
        self.changed: list[PeerConnection] | None = None
        self.data_count = 0
        """Number of connections that carry data channels."""

    def track_changes(self, changed: list[PeerConnection] | None) -> None:
        """Append each connection that changes from now on to the list `changed`, for replication. None stops the tracking."""
        self.changed = changed
        for connection in self.values():
            connection.news = changed

    def find(self, transport: str, one: str, other: str) -> PeerConnection | None:
        """Return the connection between two peers with this transport id, or None."""
        return self.get((transport, one, other) if one < other else (transport, other, one))

    def open(self, transport: str, one: Participant, other: Participant) -> PeerConnection:
        """Create a peer-to-peer connection that the participant `one` has initiated, and register it with both participants."""
        smaller, larger = sorted((one.peer, other.peer))
        key = (transport, smaller, larger)
        connection = self[key] = PeerConnection()
        connection.key, connection.opener, connection.news = key, one.peer, self.changed
        connection.mark_changed()
        one.peer_connections[key] = None
        other.peer_connections[key] = None
        one.peer_connections_opened += 1
        return connection

    def set_has_data(self, connection: PeerConnection, has_data: bool) -> None:
        self.data_count += has_data - connection.has_data
        connection.has_data = has_data

    def close_all_of(self, participant: Participant, participants: Mapping[str, Participant]) -> None:
        """Close all peer-to-peer connections of a leaving participant. `participants` are those of the room, by peer id."""
        peer = participant.peer
        for key in participant.peer_connections:
            connection = self.pop(key)
            connection.close()
            self.data_count -= connection.has_data
            other = participants[connection.other_than(peer)]
            del other.peer_connections[key]
            other.peer_connections_opened -= connection.opener == other.peer
        participant.peer_connections.clear()  # a replaced agent keeps its participant
        participant.peer_connections_opened = 0


def _add_entry(backlog: NegotiationBacklog, entry: LogEntry) -> None:
    event = cast(NegotiationEvent, entry.codec.decode_event(entry.kind, entry.body))
    backlog.add(entry.seq, event, len(entry.body))


_UNANNOUNCED: Final[frozenset[Source]] = frozenset({"microphone", "camera"})
"""Track sources whose moderator mutes are sent to the muted peer's peer-to-peer partners even if no producer exists."""


class PeerNegotiation:
    """Relay of offers and answers between the peers of one room, which enforces their media permissions on the SDP."""

    def __init__(self, room: Room) -> None:
        self._room = room
        self.connections = PeerConnections()
        """Peer-to-peer connections of this room. Open them only with `connect`, which decides whether SDP must be filtered."""

    def connect(self, transport: str, one: Participant, other: Participant) -> PeerConnection:
        self._room.list_participant(one)
        self._room.list_participant(other)
        connection = self.connections.open(transport, one, other)
        self._update_slow_path(connection, one, other)
        return connection

    def send_offer(
        self, connection: PeerConnection, sender: Participant, receiver: Participant, sdp: str, glare: bool = False
    ) -> None:
        """Forward a peer's SDP offer to the other peer, without forbidden media. `PeerConnection.offer` must have accepted it.

        `glare` means that the offer has won against a simultaneous offer of the receiver.
        """
        connection.reopening, connection.filtered = "", None
        sdp = self._filter_sdp(connection, sender, receiver, sdp)
        muted = self._room.mutes.muted_sources(sender.identity)
        offer = TransportOffer(sender.peer, connection.key[0], sdp, connection.generation, glare, [*muted])
        receiver.session.send_event(offer)

    def send_answer(self, connection: PeerConnection, sender: Participant, receiver: Participant, sdp: str) -> None:
        """Forward an SDP answer. In a renegotiation by the node, send the first answer on as an offer, and drop the second."""
        sdp = self._filter_sdp(connection, sender, receiver, sdp)
        if connection.reopening == "asked":
            connection.reopening = "returned"
            self._offer_as_node(connection, sender, receiver, as_offer(sdp))
            return
        if connection.reopening != "returned":
            muted = self._room.mutes.muted_sources(sender.identity)
            answer = TransportAnswer(sender.peer, connection.key[0], sdp, connection.generation, [*muted])
            receiver.session.send_event(answer)
        connection.reopening = ""
        self._apply_rights_to(connection)

    def send_rejection(
        self, connection: PeerConnection, sender: Participant, receiver: Participant, cause: str
    ) -> None:
        """Tell a peer why its description is unusable. `PeerConnection.reject` must have accepted the rejection."""
        receiver.session.send_event(TransportRejected(sender.peer, connection.key[0], connection.generation, cause))
        connection.reopening = ""
        self._apply_rights_to(connection)

    def start_backlog(self, session: SignalingSession) -> NegotiationBacklog:
        """Return a backlog with the negotiation events of the log that a session's client has not acknowledged."""
        log = self._room.log
        count = min(len(log), max(log.count_after(session.seq_done), 0))
        # Redelivered events wait in the log until the reply is sent, and other events need room there, too.
        backlog = NegotiationBacklog(log.number_at(log.seq - count), log.max_events // 4, log.max_bytes // 2)
        for entry in log.negotiation_for(session.peer_id or "", count):
            _add_entry(backlog, entry)
        return backlog

    def keep(self, session: SignalingSession, entry: LogEntry) -> None:
        """Keep a negotiation event for a session that has no socket."""
        if session.backlog is None:
            session.backlog = self.start_backlog(session)
        _add_entry(session.backlog, entry)

    def redeliver(self, session: SignalingSession, backlog: NegotiationBacklog | None, last_seq: int | None) -> None:
        """Send the offers, answers and candidates that a client has missed, because it resumes with a snapshot.

        Where an offer or answer may be lost, ask the offerer to repeat an unanswered offer. `last_seq` is the client's last
        event, or None if that number belongs to another copy of the room.
        """
        room, receiver = self._room, session.participant
        assert receiver is not None, "only a joined session can resume"
        backlog = backlog or self.start_backlog(session)
        seen = session.common_seq if last_seq is None else session.first_missed(last_seq)
        has_gap = last_seq is None or seen < backlog.complete_after
        unseen = room.log.count_after(renumber(room.term_history, seen))
        requests = room.log.max_events // 4
        for key in receiver.peer_connections:
            connection = self.connections[key]
            sender = connection.other_than(receiver.peer)
            kept = backlog.events.get((key[0], sender), ())
            missed = [event for seq, event, _ in kept if room.log.count_after(seq) < unseen]
            missed = [event for event in missed if not connection.has_superseded(event)]
            for event in missed:
                session.send_event(self._with_current_mutes(event))
            if has_gap and requests and (offerer := connection.waiting_peer(receiver.peer, sender, missed)):
                requests -= 1  # the log must hold these events until the reply is sent
                self._ask_to_repeat(connection, offerer)

    def ask_to_repeat(self, connection: PeerConnection) -> None:
        """Ask for a new offer, because the latest offer or answer of a connection may be lost."""
        if connection.offerer is not None:
            self._ask_to_repeat(connection, connection.offerer)
        elif connection.answerer is not None:
            self._ask_to_repeat(connection, connection.other_than(connection.answerer))

    def _ask_to_repeat(self, connection: PeerConnection, offerer: str) -> None:
        connection.asked_to_repeat = connection.generation
        reason = "grants" if connection.reopening else "lost"  # a peer knows nothing of the node's offer on its behalf
        request = TransportRestart(connection.other_than(offerer), connection.key[0], connection.generation + 1, reason)
        self._room.notify(request, to=offerer)

    def _with_current_mutes(self, event: NegotiationEvent) -> NegotiationEvent:
        """Return an event that does not undo the mutes of the snapshot before it."""
        if not isinstance(event, TransportOffer | TransportAnswer):
            return event
        return replace(event, muted=[*self._room.mutes.muted_sources(self._room.participants[event.from_].identity)])

    def _filter_sdp(self, connection: PeerConnection, sender: Participant, receiver: Participant, sdp: str) -> str:
        """Return the SDP without media that the rights forbid, and store the original if anything was removed."""
        if not connection.is_guarded:
            return sdp
        rights = sender.media_rights.limited_by(receiver.media_rights)
        allowed_sdp = filter_sdp(sdp, rights)
        if allowed_sdp != sdp and connection.filtered is None and len(sdp) <= MAX_STORED_SDP_BYTES:
            connection.filtered = FilteredSdp(sender.peer, as_offer(sdp), rights)
        return allowed_sdp

    def apply_rights(self, participant: Participant) -> None:
        """Apply changed media rights of a participant to all of their connections."""
        for key in participant.peer_connections:
            self._apply_rights_to(self.connections[key])

    def _apply_rights_to(self, connection: PeerConnection) -> None:
        """Renegotiate a connection if changed permissions allow more or less of the originally offered media.

        The node sends each peer in turn an offer on behalf of the other peer (third-party call control, RFC 3725 § 4.1). That
        works because clients accept an offer at any time.
        """
        one, other = (self._room.participants[peer] for peer in connection.key[1:])
        self._update_slow_path(connection, one, other)
        original = connection.filtered
        if original is None or connection.is_open:
            return
        sender, receiver = (one, other) if original.by == one.peer else (other, one)
        rights = sender.media_rights.limited_by(receiver.media_rights)
        sdp = filter_sdp(original.sdp, rights)
        if sdp == filter_sdp(original.sdp, original.rights):
            return
        connection.filtered = None if sdp == original.sdp else FilteredSdp(original.by, original.sdp, rights)
        connection.reopening, connection.is_guarded = "asked", True
        self._offer_as_node(connection, sender, receiver, sdp)

    def _offer_as_node(self, connection: PeerConnection, sender: Participant, receiver: Participant, sdp: str) -> None:
        connection.offer_as_node(sender.peer, receiver.peer)
        muted = self._room.mutes.muted_sources(sender.identity)
        offer = TransportOffer(sender.peer, connection.key[0], sdp, connection.generation, muted=[*muted])
        receiver.session.send_event(offer)

    def _update_slow_path(self, connection: PeerConnection, one: Participant, other: Participant) -> None:
        """Decide whether the SDPs of a connection must bypass the native fast path and go through Python.

        Python is needed to remove or restore forbidden media, to attach moderator mutes to an offer, and after an offer that the
        node generated, until one of the peers has made its own offer.
        """
        connection.is_guarded = (
            one.media_rights.limited_by(other.media_rights) != UNRESTRICTED
            or connection.filtered is not None
            or connection.last_made is not None
            or any(self._room.mutes.muted_sources(participant.identity) for participant in (one, other))
        )

    @contextmanager
    def muting(self, by: str) -> Iterator[None]:
        """Wrap changes to moderator mutes, and apply them to peer-to-peer connections at the end of the `with` block.

        The partners of a muted peer are notified, unless producer events inform them already. `by` is the moderator's peer id.
        """
        room = self._room
        connected = [participant for participant in room.dispatcher.outside_audience() if participant.peer_connections]
        before = [frozenset(room.mutes.muted_sources(participant.identity)) for participant in connected]
        yield
        for owner, old in zip(connected, before, strict=True):
            new = frozenset(room.mutes.muted_sources(owner.identity))
            if new == old:
                continue
            self.apply_rights(owner)
            for peer in sorted({peer for key in owner.peer_connections for peer in key[1:]} - {owner.peer, by}):
                without_events = _UNANNOUNCED - self._announced(owner, room.participants[peer])
                for kind, sources in (MediaMuted, new - old), (MediaUnmuted, old - new):
                    if unannounced := sorted(sources & without_events):
                        room.notify(kind(owner.peer, [], room.dispatcher.visible_actor(by), unannounced), to=peer)

    def _announced(self, owner: Participant, to: Participant) -> frozenset[Source]:
        """Return the track sources of `owner` whose mutes the participant `to` already learns of through producer events."""
        if to.subscribe == "none":
            return frozenset()
        visible = (producer for producer in owner.producers.values() if producer.is_visible_to(to.identity))
        return frozenset(producer.source for producer in visible)
