"""State of a room, with its participants, waiting room, leases, recording and history of takeovers."""

from __future__ import annotations

import re
import weakref
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final, Literal

from msgspec import UNSET, Struct
from msgspec.structs import asdict, replace

from palaver.protocol import events
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.protocol.methods.lease import Lease
from palaver.protocol.methods.session import PeerInfo, RoomProperties
from palaver.protocol.mixes import Mix, RecordingPart
from palaver.protocol.object_store import S3Store
from palaver.protocol.types import CallKind, ChatMode, MediaLoss, Role
from palaver.protocol.webhooks import WebhookActor, WebhookQuality, WebhookState
from palaver.rooms.audience import DeliveryContext
from palaver.rooms.chat_rules import ChatRules
from palaver.rooms.decisions import Key, Table
from palaver.rooms.event_dispatcher import EventDispatcher, MessageListener, RoomChat
from palaver.rooms.event_ids import fencing_floor
from palaver.rooms.fault_injection import FaultInjector
from palaver.rooms.jobs import Job, keep_messages
from palaver.rooms.observer import (
    API_CALLER,
    EXTERNAL_ACTOR,
    OPERATOR,
    EventDetails,
    ObservedEventName,
    Observer,
    RemovalCause,
    RoomChangeEvent,
    RoomIncarnation,
    UndeliveredEvents,
)
from palaver.rooms.participant import MIN_QUALITY_INTERVAL_SECONDS, DataClient, Participant, Producer, ReplyCache
from palaver.rooms.peer_to_peer import PeerConnection, PeerNegotiation
from palaver.rooms.rights import (
    RANK,
    ClaimOverrides,
    Claims,
    Grants,
    ModeratorMutes,
    RoleDemotions,
    TokenCutoff,
    combine_grants,
    is_moderator,
)
from palaver.rooms.room_media import RoomMedia
from palaver.rooms.rule_values import DEFAULT_OPTIONS, PreparedRoomSettings, RoomLock, RoomOptions
from palaver.rooms.session import RoomLog
from palaver.rooms.speakers import SpeakerTracker
from palaver.rooms.standings import Standings
from palaver.rooms.term_history import TermHistory
from palaver.rooms.timers import RoomUpdateTokenBucket, Timer

if TYPE_CHECKING:
    from palaver.rooms.rules.room_rules import RoomRules


def make_recording_id(room: str, now: float, random_hex: str) -> str:
    """Return the id of a room's new recording. `now` is in seconds since the Unix epoch; `random_hex` has six digits."""
    return f"{datetime.fromtimestamp(now, UTC):%Y-%m-%d-%H%M%S}-{_name_in_recording_id(room)}-{random_hex}"


def is_node_recorder(claims: Claims, room: str) -> bool:
    """Return whether a token belongs to a recorder that a node has started for a room, as opposed to an application's recorder.

    The identity tells them apart. A claim would be missing from tokens that a node of an earlier release has issued or renewed.
    """
    if not claims.grants.recorder:
        return False
    match = re.fullmatch(r"\d{4}-\d\d-\d\d-\d{6}-(.+)-[0-9a-f]{6}", claims.identity)
    return match is not None and match[1] == _name_in_recording_id(room)


def _name_in_recording_id(room: str) -> str:
    return re.sub(r"[^\w.@-]+", "_", room)[:60]


class RecordingState:
    """Recording state of one room. The node starts a recorder, which joins as a participant, while `requested_id` is set."""

    def __init__(self, room: Room) -> None:
        self._room = room
        self.requested_id = ""
        """Id of the requested recording, which is also the identity of its recorder. Empty: none."""
        self.status: Mix | None = None
        """Status of the requested recording. The node updates this object in place."""
        self.store: S3Store | None = None
        """Store that the request has named, with its credentials."""
        self.problem = ""
        """Reason why media do not reach the disk or the store at present, as last announced."""
        self.reports: dict[str, tuple[str, float]] = {}
        """Problem and time of each recorder's latest report, by peer id. Not replicated, because reports are repeated."""
        self._end_reason = ""
        """Cause of an unexpected end that the recorder has reported, kept until the recorder leaves."""
        self._replaced: Participant | None = None
        """Recorder that is being replaced by a new session of its identity, remembered so that the recording does not end."""

    @property
    def mix(self) -> Mix | None:
        """Status of the requested recording if it gives a mixed file."""
        return None if self.status is None or self.status.layout == "none" else self.status

    def request(self, id: str, status: Mix | None = None, store: S3Store | None = None) -> None:
        """Set the id of the recording that the node must start. An empty id withdraws the request."""
        self.requested_id, self.status, self.store = id, status, store
        self._room.mark_changed("")

    def set_problem(self, problem: str) -> None:
        self.problem = problem
        self._room.mark_changed("")

    def merge_parts(self, status: Mix, parts: list[RecordingPart]) -> None:
        status.merge_parts(parts)
        self._room.mark_changed("")

    def refresh(self, status: Mix) -> bool:
        """Update the recording's status with the recorder's presence and problem. Return whether the status has changed."""
        state = "recording" if status.id in self._room.peer_of else status.state
        if has_changed := (state, self.problem) != (status.state, status.problem):
            status.state, status.problem = state, self.problem
            self._room.mark_changed("")
        return has_changed

    def is_requested_recorder(self, claims: Claims) -> bool:
        """Return whether a token belongs to the recorder that the node has started for this room.

        That recorder bypasses the room's lock and opening hours, and the application's join authorization.
        """
        return claims.grants.recorder and claims.identity == self.requested_id

    def note_end_reason(self, recorder: Participant, reason: str) -> None:
        """Store why a recorder is about to stop, and withdraw the request so that no new recorder is started."""
        if self._room.recorders == {recorder.peer}:  # otherwise the recording continues, and ends for another reason
            self._end_reason = reason
        if self.requested_id == recorder.identity:
            self._withdraw(reason)

    def fail(self, reason: str) -> None:
        """End a requested recording because no recorder has joined."""
        self._withdraw(reason)
        self._room.notify(events.RecordingEnded(reason))

    def _withdraw(self, error: str) -> None:
        if self.status is not None:
            self.status.error = error
        self.request("")

    def on_join(self, participant: Participant) -> None:
        """Announce a recording when its first recorder joins. A recorder that replaces the previous one is not announced."""
        room = self._room
        replaced, self._replaced = self._replaced, None
        if participant.grants.recorder:
            if room.recorders == {participant.peer} and replaced is None:
                room.version += 1
                room.notify(events.RecordingStarted())
                room.observe("recording_started", participant)
        elif replaced is not None:
            self._end(replaced)

    def on_leave(self, participant: Participant, reason: LeaveReason) -> None:
        """Announce the end of a recording when its last recorder leaves."""
        self.reports.pop(participant.peer, None)
        if self._room.recorders != {participant.peer}:
            return
        if reason == "replaced":
            self._replaced = participant
        else:
            self._end(participant, "the recorder is lost" if reason == "timeout" else "")

    def _end(self, recorder: Participant, reason: str = "") -> None:
        reason, self._end_reason = self._end_reason or reason, ""
        self._room.version += 1
        self._room.notify(events.RecordingEnded(reason))
        self._room.observe("recording_ended", recorder, reason=reason)


SEQUENCE_DELAY_SECONDS: Final = 0.1
"""Delay with which the sequence numbers of senders are replicated, in seconds, so that not every packet causes a replication."""


class DirtyRecords(Struct):
    """Parts of a room that have changed since the last replication."""

    participants: dict[str, None] = {}
    """Peer ids of participants that changed or left, in the order of their first change."""
    connections: list[PeerConnection] = []
    """Peer-to-peer connections that changed or closed. May contain duplicates."""
    messages: dict[int, None] = {}
    """Serial numbers of the retained chat messages that were added or dropped."""
    replies: list[tuple[str, str, int]] = []
    """New entries of the reply cache for `sendMessage`: peer id, message id, time in ms since the Unix epoch."""
    senders: dict[str, None] = {}
    """Peer ids of the data clients whose sequence number has changed within SEQUENCE_DELAY_SECONDS."""
    rules: dict[Key, None] | None = None
    """Keys of the rules that were changed or dropped."""

    def take(self) -> tuple[list[str], list[PeerConnection], list[int], list[tuple[str, str, int]]]:
        """Return the changed peers, connections and message numbers, and the new replies, since the previous call."""
        peers, self.participants = list(self.participants), {}
        connections = list(dict.fromkeys(self.connections))
        self.connections.clear()  # every PeerConnection holds a reference to this list
        messages, self.messages = list(self.messages), {}
        replies, self.replies = self.replies, []
        return peers, connections, messages, replies


MAX_DEPARTED_PEERS: Final = 1000
"""Maximum number of departed participants that a room remembers. The oldest are dropped first."""

MAX_TIMED_OUT: Final = 100
"""Maximum number of participants whose decisions a room keeps after their timeout. Each may have 16 KiB of attributes."""


class DepartedPeers(Struct):
    """Tombstones of participants who have left, so that a merge after a partition does not bring them back."""

    reasons: dict[str, str] = {}
    """Reason of departure by peer id. Peers that timed out are omitted, because they may be on the other side of a partition."""

    decisions: dict[str, Table] = {}
    """Decisions about the participants who timed out, by peer id."""

    def add(self, peer: str, reason: str, decisions: Table | None = None) -> None:
        if reason == "timeout":
            if decisions:
                self.decisions[peer] = decisions
                if len(self.decisions) > MAX_TIMED_OUT:
                    del self.decisions[next(iter(self.decisions))]
            return
        self.reasons[peer] = reason
        if len(self.reasons) > MAX_DEPARTED_PEERS:
            del self.reasons[next(iter(self.reasons))]


KNOCK_SECONDS: Final = 10.0
"""Minimum interval between two `peerKnocking` events for one identity, in seconds. Waiting clients retry often."""
MAX_KNOCKS: Final = 100
"""Maximum number of `peerKnocking` events per room within KNOCK_SECONDS."""


class KnockThrottle(Struct, rename={"announced_at": "told"}):
    """Rate limit for the events that tell moderators about people in the waiting room."""

    announced_at: dict[str, float] = {}
    """Time of the last `peerKnocking` event, by identity."""

    def should_announce(self, identity: str, now: float) -> bool:
        """Return whether moderators may be notified now that this identity waits for admission, and record it if so."""
        self.announced_at = {knocker: when for knocker, when in self.announced_at.items() if when > now - KNOCK_SECONDS}
        if identity in self.announced_at or len(self.announced_at) >= MAX_KNOCKS:
            return False
        self.announced_at[identity] = now
        return True


DISCONNECTED_LEASE_SECONDS: Final = 0.8
"""Time that a disconnected participant keeps a lease, in seconds. Chosen so that the others learn of the loss within a second."""
MAX_LEASES: Final = 100
"""Maximum number of leases per room. Every join result contains the whole list."""


class LeaseTable(Struct, omit_defaults=True):
    """Leases of a room: named locks with a fencing token, which one participant holds at a time."""

    held: dict[str, Lease] = {}
    ends: dict[str, float] = {}
    """Expiry time by lease name, on this node's monotonic clock. Leases without an expiry end with their holder's connection."""
    last: int = 0
    """Highest fencing token issued so far in the room, for a lease or a job offer."""
    ended: dict[str, int] = {}
    """Fencing token of the latest holder of each free lease, so that a merge does not bring a lease back. Has the MAX_LEASES
    leases that have ended last."""

    def record_end(self, name: str, number: int) -> None:
        self.ended[name] = max(number, self.ended.pop(name, 0))
        if len(self.ended) > MAX_LEASES:
            del self.ended[next(iter(self.ended))]

    def held_by(self, peer: str) -> list[str]:
        return [name for name, lease in self.held.items() if lease.peer == peer]

    def end_at(self, name: str, when: float | None) -> None:
        self.ends.pop(name, None)
        if when is not None:
            self.ends[name] = when

    def expired(self, now: float) -> list[str]:
        return [name for name, ends in self.ends.items() if ends <= now]

    @property
    def next_expiry(self) -> float | None:
        return min(self.ends.values(), default=None)

    def shift_clock(self, offset: float) -> LeaseTable:
        """Return a copy with `offset` seconds added to the expiry times, for the clock of another node."""
        return replace(self, ends={name: ends + offset for name, ends in self.ends.items()})


LeaveReason = Literal["left", "timeout", "kicked", "replaced", "closed"]
RoomTimer = Literal["empty", "end", "log", "speakers", "leases"]
"""Timers of a room: "empty" closes the room after the last participant has left, "end" at its maximum duration. "log" drops old
events, "speakers" expires active speakers, and "leases" expires leases."""


def _rule(name: str) -> Any:
    """Return a read-only property for an attribute of `Room.rules`. A getter in Python would slow down every join."""
    return property(attrgetter(f"rules.{name}"))


class Room:
    """State of one room.

    Not thread-safe: a room belongs to one event loop. All changes only queue their events. The caller must call
    `deliver` after it has sent the reply to the request.
    """

    __slots__ = (
        "__weakref__",
        "_context",
        "_listed_info",
        "_observer",
        "call",
        "deliver",
        "departed",
        "dirty_records",
        "dispatcher",
        "has_moved",
        "id",
        "incarnation",
        "jobs",
        "knocks",
        "last_leave_reason",
        "leases",
        "log",
        "media",
        "messages",
        "negotiation",
        "notify",
        "opened_at",
        "participants",
        "peer_of",
        "recorders",
        "recording",
        "rules",
        "speakers",
        "term_history",
        "throttle",
        "timers",
        "trace_subscribers",
        "undelivered_events",
        "version",
    )

    attributes: dict[str, str] = _rule("attributes")
    options: RoomOptions = _rule("options")
    max_peers: int | None = _rule("options.max_peers")
    listed_peers: int | None = _rule("options.listed_peers")
    chat: ChatMode | None = _rule("options.chat")
    chat_rules: ChatRules = _rule("chat_rules")
    plan: PreparedRoomSettings | None = _rule("plan")
    lock: RoomLock | None = _rule("lock")
    mutes: ModeratorMutes = _rule("mutes")
    role_revocations: RoleDemotions = _rule("role_revocations")
    standings: Standings = _rule("standings")
    returning: dict[str, float] = _rule("returning")

    def __init__(
        self,
        *,
        id: str,
        log: RoomLog,
        rules: RoomRules,
        faults: FaultInjector,
        context: DeliveryContext,
        on_change: Callable[[EventDispatcher], None],
        observer: Observer | None,
        message_listeners: Sequence[MessageListener] = (),
    ) -> None:
        self._context, timers = context, context.timers
        self.id = id
        self.has_moved = False
        """Whether the room was handed over to another node, so that this object is no longer in use."""
        self.log = log
        self.rules = rules
        # Parts refer to their room weakly. In a reference cycle, a closed room would wait for a full garbage collection.
        room: Room = weakref.proxy(self)
        self.media = RoomMedia(room, timers)
        self.dispatcher = EventDispatcher(log, faults, context, on_change, self.media.send_lossy)
        self.notify, self.deliver = self.dispatcher.notify, self.dispatcher.deliver
        self.participants, self.peer_of = self.dispatcher.participants, self.dispatcher.peer_of
        self.recorders = self.dispatcher.recorders
        self.negotiation = PeerNegotiation(room, timers)
        """Offer/answer state of the peer-to-peer connections between participants."""
        self.messages = RoomChat(room, message_listeners)
        self.recording = RecordingState(room)
        self.jobs: dict[str, Job] = {}
        """Jobs of the agents that were dispatched to the room, by job id."""

        # Public attributes.
        self.version = 1
        """Version of the room's public state, incremented by every change, for conditional requests (`ifVersion`)."""
        self._listed_info: tuple[int, list[PeerInfo]] | None = None
        """Listed participants as a join result shows them, with the version of the room that the list belongs to."""
        self.call: CallKind = "node"
        self.speakers = SpeakerTracker()
        self.knocks = KnockThrottle()
        self.leases = LeaseTable()
        self.trace_subscribers: dict[str, Participant] = {}
        """Participants who subscribed to traces, by peer id."""

        # Lifetime and replication.
        self.timers: dict[RoomTimer, Timer] = {}
        self.departed = DepartedPeers()
        self.last_leave_reason: LeaveReason = "left"
        """Reason why the last participant left, reported in `room_finished` when the empty room closes."""
        self.term_history: TermHistory = {}
        self.opened_at = 0.0
        """Time when this process opened the room or took it over, in monotonic seconds."""
        self.dirty_records: DirtyRecords | None = None
        """Changes since the last replication; None while the room is not replicated. See `track_changes`."""
        self.incarnation = RoomIncarnation("", id, log.epoch)
        self.throttle = RoomUpdateTokenBucket()
        self.undelivered_events = UndeliveredEvents(log.stir)
        self._observer = observer

    def find_participant(self, identity: str) -> Participant | None:
        return self.participants.get(self.peer_of.get(identity, ""))

    def cancel_timer(self, kind: RoomTimer) -> None:
        timer = self.timers.pop(kind, None)
        if timer is not None:
            timer.cancel()

    def cancel_timers(self) -> None:
        for timer in self.timers.values():
            timer.cancel()
        self.timers.clear()

    @property
    def head(self) -> RoomProperties:
        return RoomProperties(
            self.id,
            self.log.epoch,
            self.lock is not None,
            self.attributes,
            self.version,
            UNSET if self.max_peers is None else self.max_peers,
            UNSET if self.lock is None else self.lock.mode,
            self.call,
            dict(self.leases.held) or UNSET,
            bool(self.recorders) or UNSET,
            self.listed_peers or UNSET,
            self.dispatcher.audience_size or UNSET,
            self.chat or UNSET,
        )

    def role_in_chat(self, participant: Participant) -> Role:
        """Return the role whose right to send messages a participant has. The participant's grants still apply."""
        is_admitted = participant.role == "observer" and self.chat_rules.mode == "everybody"
        return "participant" if is_admitted else participant.role

    def is_chat_closed_to(self, participant: Participant) -> bool:
        """Return whether a participant may only send messages to moderators and agents."""
        return self.chat_rules.mode == "moderators" and not participant.is_exempt_from_closed_chat

    def track_changes(self, dirty_rooms: list[str] | None) -> None:
        """Start tracking changes for replication: each change appends the room's id to `dirty_rooms`. None stops the tracking."""
        self.dirty_records = None if dirty_rooms is None else DirtyRecords()
        self.negotiation.connections.track_changes(
            None if self.dirty_records is None else self.dirty_records.connections
        )
        self.log.report(dirty_rooms, self.id)

    def mark_changed(self, peer: str) -> None:
        """Mark a participant's state for replication. An empty peer id marks only the room's own properties."""
        if self.dirty_records is not None:
            self.dirty_records.participants[peer] = None
            self.log.stir()

    def mark_rules_changed(self, keys: Iterable[Key]) -> None:
        if (dirty := self.dirty_records) is not None:
            dirty.rules = dirty.rules or {}
            dirty.rules.update(dict.fromkeys(keys))
            self.mark_changed("")

    def update_job(self, job: Job, **changes: object) -> None:
        """Set and replicate fields of one of the room's jobs. Raise AttributeError for an unknown field."""
        for name, value in changes.items():
            setattr(job, name, value)
        self.mark_changed("")

    def cache_reply(self, participant: Participant, reply: SendMessageResult) -> None:
        """Cache and replicate the reply to a `sendMessage`, so that a repeated request does not send the message twice."""
        participant.reply_cache.add(reply.id, reply)
        if self.dirty_records is not None:
            self.dirty_records.replies.append((participant.peer, reply.id, reply.at))
            self.log.stir()

    # --- webhook events ---

    def observe(
        self,
        event: ObservedEventName,
        participant: Participant | None = None,
        track: Producer | None = None,
        reason: str = "",
        incarnation: RoomIncarnation | None = None,
        by: WebhookActor | str | None = None,
        note: str = "",
        changes: int = 1,
        details: EventDetails | None = None,
        media_loss: MediaLoss | None = None,
    ) -> None:
        """Report an event of this room to webhooks and the event stream.

        `by` is a peer id, or an actor outside the room, and `note` is that actor's free-text reason. `changes` counts the updates
        that the event coalesces. `incarnation` is given if the event belongs to another lifetime of the room than the current
        one.
        """
        if self._observer is None:
            return
        # The successor continues the numbering of events from this record.
        self.mark_changed(participant.peer if participant else "")
        self._observer(
            RoomChangeEvent(
                event,
                self.id,
                self.log.epoch,
                None if participant is None else participant.info,
                None if track is None else track.info,
                reason,
                incarnation or self.incarnation,
                self._actor(by) if isinstance(by, str) else by,
                note,
                changes,
                details,
                self.undelivered_events,
                attributes=self.attributes,
                media_loss=media_loss,
                read_state=partial(self._webhook_state, participant, reason),
            )
        )

    def _webhook_state(self, participant: Participant | None, reason: str) -> WebhookState:
        state = WebhookState(
            len(self.participants), self.media.count_publishers(), bool(self.recorders), self.max_peers
        )
        if self.plan is not None:
            state.wait_s, state.empty_s = self.plan.wait_seconds, self.plan.empty_seconds
        if participant is not None:
            state.grants, state.traits = participant.effective_grants, participant.traits
            state.producers = [producer.info for producer in participant.producers.values()]
            if reason == "replaced" and participant.identity not in self.peer_of:
                state.participants += 1  # the new session follows at once, and applications clean up empty rooms
        return state

    def _actor(self, peer: str) -> WebhookActor | None:
        if peer.startswith(API_CALLER):
            identity = peer.removeprefix(API_CALLER)
            return WebhookActor(identity, self.peer_of.get(identity, ""))
        participant = self.participants.get(peer)
        if participant is not None:
            return WebhookActor(participant.identity, peer)
        return None if peer in ("", EXTERNAL_ACTOR) else WebhookActor(peer, peer)

    # --- public state ---

    def bump_version(self, participant: Participant) -> None:
        """Increment the room's version after a change to a participant, unless the others do not see the participant."""
        if participant.is_listed:
            self.version += 1

    def set_call(self, call: CallKind) -> None:
        self.call = call
        self.version += 1
        self.mark_changed("")

    def announce_settings(self, by: str) -> None:
        self.version += 1
        self.mark_changed(by)
        self.notify(self.settings_event(self.dispatcher.visible_actor(by)), but=by)
        self.observe("room_updated", by=by, details=self.head)

    def settings_event(self, by: str) -> events.Event:
        options = {name: value for name, value in asdict(self.options).items() if value is not None}
        return events.RoomUpdated(by, self.attributes, **options)

    def update_participant(self, participant: Participant, name: str, attributes: dict[str, str], by: str) -> None:
        """Change the name and attributes of a participant, and notify the others."""
        if by == participant.peer and not participant.hidden:
            self.list_participant(participant)
        participant.name, participant.attributes = name, attributes
        self.bump_version(participant)
        self.mark_changed(participant.peer)
        event = events.PeerUpdated(
            participant.peer, self.dispatcher.visible_actor(by), name, attributes, participant.traits
        )
        if participant.is_listed:
            self.notify(event, but=by)
        elif participant.peer != by:
            self.notify(event, to=participant.peer)

    def set_traits(self, participant: Participant, traits: dict[str, str] | None) -> None:
        """Record the traits of another client program that continues a session, as an agent does. None changes nothing."""
        if traits is None or traits == participant.traits:
            return
        peer, participant.traits = participant.peer, traits
        self.bump_version(participant)
        self.mark_changed(peer)
        if participant.is_listed:
            self.notify(events.PeerUpdated(peer, peer, participant.name, participant.attributes, traits), but=peer)

    def knock(self, identity: str, name: str, now: float) -> None:
        """Tell the moderators that somebody waits for admission, unless they were told recently."""
        if self.knocks.should_announce(identity, now):
            self.mark_changed("")
            self.dispatcher.notify_moderators(events.PeerKnocking(identity, name))

    def announce_speakers(self) -> None:
        self.mark_changed("")
        self.notify(self.speakers.announce())

    def rate_connection(self, participant: Participant) -> None:
        participant.rate_connection(self._context.clock())
        self.announce_quality(participant)

    def announce_quality(self, participant: Participant) -> None:
        """Announce a participant's changed quality score, or schedule that if the last event is too recent.

        The participant is always notified, and the others if the participant is listed.
        """
        quality, peer, now = participant.quality, participant.peer, self._context.clock()
        allowed_at = quality.announced_at + MIN_QUALITY_INTERVAL_SECONDS
        quality.is_scheduled = quality.is_scheduled and now < allowed_at
        if participant.session.room is not self or quality.score is None or round(quality.score) == quality.announced:
            return
        if now >= allowed_at:
            quality.announced, quality.announced_at = round(quality.score), now
            self.mark_changed(peer)
            event = events.PeerQuality(peer, quality.score, quality.trend)
            self.notify(event, to=None if participant.is_listed else peer)
        elif not quality.is_scheduled:
            quality.is_scheduled = True
            self._context.timers.call_at(allowed_at, partial(self.announce_quality, participant))

    def peers_for(self, newcomer: Participant) -> list[PeerInfo]:
        """Return the listed participants except `newcomer`, for a join result. The caller must not change the list."""
        if newcomer.is_listed:
            return self._describe_listed(but=newcomer)
        if self._listed_info is None or self._listed_info[0] != self.version:  # such joins keep the version
            self._listed_info = self.version, self._describe_listed()
        return self._listed_info[1]

    def _describe_listed(self, but: Participant | None = None) -> list[PeerInfo]:
        infos = [participant.info for participant in self.dispatcher.listed.values() if participant is not but]
        if self.mutes.for_all or self.mutes.single:
            for info in infos:
                info.muted = self.mutes.muted_sources(info.identity)
        return infos

    # --- administration ---

    def announce_lock(self, by: str) -> None:
        self.knocks = KnockThrottle()
        self.version += 1
        self.mark_changed(by)
        self.notify(self.lock_event(self.dispatcher.visible_actor(by)), but=by)
        self._observe_lock(by)

    def lock_event(self, by: str) -> events.Event:
        lock = self.lock
        return events.RoomUnlocked(by) if lock is None else events.RoomLocked(by, lock.mode, lock.message)

    def _observe_lock(self, by: str) -> None:
        if (lock := self.lock) is None:
            self.observe("room_unlocked", by=by)
        else:
            self.observe("room_locked", by=by, details=lock.as_webhook())

    def report_start(self) -> None:
        """Report the webhook events of a new room: its start, and any attributes and lock that were prepared for it."""
        self.observe("room_started")
        if self.attributes or self.options != DEFAULT_OPTIONS:
            self.observe("room_updated", by=OPERATOR, details=self.head)
        if self.lock is not None:
            self._observe_lock(OPERATOR)

    def announce_mutes(self, before: ModeratorMutes, by: str) -> None:
        self._listed_info = None
        for event, mute in () if self._observer is None else self.mutes.changes_since(before):
            target = self.find_participant(mute.identities[0]) if len(mute.identities) == 1 else None
            self.observe(event, target, by=by, details=mute)

    def set_role(self, participant: Participant, role: Role, by: str, *, lists: bool = True) -> bool:
        """Change a role, and close producers that the new role forbids. Return whether the role has changed.

        `lists`: a promotion takes the participant out of the audience.
        """
        if participant.role == role:
            return False
        is_promotion, participant.role = RANK[role] > participant.rank, role
        if is_promotion and lists:
            self.list_participant(participant)  # with the new role, because the moderator gets no `peerRole`
        self.mark_changed(participant.peer)
        self.bump_version(participant)
        self.observe("role_changed", participant, by=by)
        actor = self.dispatcher.visible_actor(by)
        if participant.is_listed:
            self.notify(events.PeerRole(participant.peer, role, actor, participant.shown_grants), but=by)
        if participant.peer != by:
            self.notify(events.YouRole(role, participant.effective_grants, actor), to=participant.peer)
        if role == "observer":
            for producer in list(participant.producers.values()):
                self.media.close_producer(producer, by=by, reason="role")
            self.end_leases(participant.peer, "forbidden")
        self.negotiation.apply_rights(participant)
        return True

    def remember_standing(self, participant: Participant, reason: LeaveReason, now: float) -> None:
        """Let a participant who is about to leave return with the same role and past the lock, unless kicked or moved."""
        lock, claims = self.lock, participant.session.claims
        if reason == "kicked" or participant.session.moves_by:
            self.withdraw_standing(participant.identity, now)
        elif reason != "closed" and claims is not None and (lock is not None or self.standings.by_identity):
            # Moderators and listed identities get no pass, which would outlast the loss of their role or place on the list.
            is_exempt = (
                lock is None or claims.identity in lock.admit or is_moderator(self.role_revocations.role_of(claims))
            )
            self.standings.record_leave(participant, self.role_revocations, now, needs_pass=not is_exempt)
            self.trim_standings(now)

    def withdraw_standing(self, identity: str, now: float) -> None:
        self.returning.pop(identity, None)
        self.standings.withdraw(identity, now)
        self.trim_standings(now)

    def trim_standings(self, now: float) -> None:
        self.standings.trim(self.peer_of, now)
        self.mark_changed("")

    def set_grants(self, participant: Participant, grants: Grants, by: str = "") -> None:
        """Apply the grants of a newer token, and close producers and consumers that it forbids.

        `hidden` and `recorder` keep their values: other clients expect them to be constant from join to leave. `by` is the
        actor that the others are told, by default the participant.
        """
        previous = participant.grants
        grants = participant.grants = replace(grants, hidden=previous.hidden, recorder=previous.recorder)
        self.mark_changed(participant.peer)
        if (shown := grants.shown_to_others()) != participant.shown_grants:
            participant.shown_grants = shown
            self.bump_version(participant)
            if participant.is_listed:
                changed = events.PeerRole(participant.peer, participant.role, by or participant.peer, shown)
                self.notify(changed, but=participant.peer)
        for producer in list(participant.producers.values()):
            if not grants.may_publish(producer.source):
                self.media.close_producer(producer, by="", reason="grants")
        if not grants.may_publish("data"):
            self.end_leases(participant.peer, "forbidden")
        if not grants.can_subscribe:
            self.dispatcher.work += len(participant.consumers)
            for consumer in list(participant.consumers.values()):
                self.media.close_consumer(participant, consumer)
                closed = events.ConsumerClosed(consumer.id, consumer.producer, "grants")
                self.notify(closed, to=participant.peer)
        self.negotiation.apply_rights(participant)

    def override_grants(self, participant: Participant, grants: JoinGrants, cutoff: TokenCutoff, by: str) -> None:
        """Change grants of a participant's session until it has a token that `cutoff` does not cover."""
        session, could_publish = participant.session, participant.may_publish_media
        assert session.token_claims is not None, "every participant has a token"
        decision = session.decision or ClaimOverrides(cutoff.issued_at, session.token_claims)
        made_at, expiry = cutoff.after(decision.cutoff)
        grants = combine_grants(decision.grants, grants)
        decision = replace(decision, made_at=made_at, covered_expiry=expiry, grants=grants)
        session.decision, session.claims = decision, decision.claims
        self.set_grants(participant, decision.claims.grants, by)
        if could_publish:
            self.return_to_audience(participant)

    # --- leases ---

    @property
    def last_number(self) -> int:
        """Upper bound of the fencing tokens that this or an earlier owner of the room has issued.

        A reopened room has a greater epoch, and a takeover from an outdated replica leaves a gap after `leases.last`.
        """
        return max(self.leases.last, fencing_floor(self.log.epoch, self.log.seq))

    def next_number(self) -> int:
        """Issue a new fencing token."""
        self.leases.last = self.last_number + 1
        return self.leases.last

    def grant_lease(self, name: str, lease: Lease, by: str | None = None) -> None:
        """Give a free lease to the holder for whom a majority has reserved it."""
        self.list_participant(self.participants[lease.peer])
        self.leases.held[name], self.leases.last = lease, max(self.leases.last, lease.number)
        self.leases.ended.pop(name, None)
        self.version += 1
        self.mark_changed(lease.peer)
        self.notify(events.LeaseTaken(name, lease.peer, lease.number), but=by)

    def set_lease_expiry(self, name: str, when: float | None) -> None:
        self.leases.end_at(name, when)
        self.mark_changed(self.leases.held[name].peer)

    def end_lease(self, name: str, reason: events.LeaseEnd, by: str | None = None, *, is_final: bool = True) -> None:
        """End a lease. Unless `is_final`, the lease may continue in the room's copy on the other side of a partition."""
        lease = self.leases.held.pop(name)
        self.leases.record_end(name, lease.number if is_final else lease.number - 1)
        self.leases.end_at(name, None)
        self.version += 1
        self.mark_changed(lease.peer)
        actor = by and self.dispatcher.visible_actor(by)
        self.notify(events.LeaseEnded(name, lease.peer, lease.number, reason, actor), but=by)

    def end_leases(self, peer: str, reason: events.LeaseEnd) -> None:
        for name in self.leases.held_by(peer):
            self.end_lease(name, reason)

    # --- presence ---

    def add(self, participant: Participant) -> None:
        self.dispatcher.add(participant)
        self.mark_changed(participant.peer)
        self.bump_version(participant)
        self.observe("participant_joined", participant)
        self._announce_join(participant)
        self.recording.on_join(participant)

    def _announce_join(self, participant: Participant) -> None:
        if participant.is_listed:
            joined = events.PeerJoined(
                participant.peer,
                participant.identity,
                participant.role,
                participant.name,
                participant.attributes,
                participant.joined_at,
                participant.shown_grants,
                participant.traits,
            )
            self.notify(joined, but=participant.peer)

    def list_participant(self, participant: Participant) -> None:
        """Take a participant out of the audience, if it is there, before an event names the participant.

        The others see an ordinary join. The caller must have checked the room's limit with `Capacity.check_listing`.
        """
        if participant.is_listed_for_chat:
            participant.is_listed_for_chat = False
            self.mark_changed(participant.peer)
        if not participant.is_unlisted:
            return
        self.dispatcher.take_out_of_audience(participant)
        self.mark_changed(participant.peer)
        self.bump_version(participant)
        self._announce_join(participant)
        if participant.session.suspended_shown:
            self.announce_suspension(participant)

    def return_to_audience(self, participant: Participant) -> None:
        """Unlist a participant who may not publish media, if the room has an audience or lists more than `listedPeers`."""
        listed_peers = self.listed_peers or self._context.settings.rooms.listed_peers
        is_large = self.dispatcher.audience_size > 0 or len(self.dispatcher.listed) > listed_peers
        if listed_peers and is_large and not participant.may_publish_media:
            self.unlist_participant(participant)

    def unlist_participant(self, participant: Participant) -> None:
        """Move a listed participant to the audience, unless the others must know the participant. The others see a leave."""
        peer, grants = participant.peer, participant.grants
        is_always_listed = (
            participant.is_moderator or grants.recorder or grants.agent or participant.identity in self.jobs
        )
        is_referenced = participant.producers or participant.peer_connections or self.leases.held_by(peer)
        if not participant.is_listed or is_always_listed or is_referenced:
            return
        self.notify(events.PeerLeft(peer, "left", identity=participant.identity, unlisted=True), but=peer)
        self.bump_version(participant)
        self.speakers.remove(peer)
        self.dispatcher.move_to_audience(participant)
        participant.is_listed_for_chat = False
        self.mark_changed(peer)

    def announce_suspension(self, participant: Participant) -> None:
        """Announce that a participant has lost their connection or has reconnected."""
        self.mark_changed(participant.peer)
        self.bump_version(participant)
        if participant.is_listed:
            kind = events.PeerSuspended if participant.session.suspended_shown else events.PeerResumed
            self.notify(kind(participant.peer), but=participant.peer)

    def _close_all_of(self, participant: Participant, reason: LeaveReason) -> None:
        """Close all media, connections and leases of a participant."""
        self.dispatcher.work += len(participant.consumers) + len(participant.peer_connections)
        for producer in list(participant.producers.values()):
            self.media.close_producer(producer, by=participant.peer, reason=reason)
        for consumer in list(participant.consumers.values()):
            self.media.close_consumer(participant, consumer)
        for transport in list(participant.transports.values()):
            self.media.close_transport(participant, transport)
        if participant.media_at:
            self.media.set_node(participant, "")
        if participant.peer_connections:
            self.negotiation.connections.close_all_of(participant, self.participants)
        if self.leases.held:
            self.end_leases(participant.peer, "left")

    def expect_data_channel(self, participant: Participant) -> None:
        """Record that a participant's client gets reliable data over a data channel, and has neither sent nor missed any."""
        participant.data_client = self.dispatcher.data_clients[participant.peer] = DataClient()
        self.mark_changed(participant.peer)

    def set_data_backlog(self, peer: str, *, is_behind: bool) -> None:
        self.dispatcher.data_clients[peer].is_behind = is_behind
        self.mark_changed(peer)

    def accept_sequence(self, sender: Participant, sequence: int) -> bool:
        """Record the sequence number of a client's packet. Return False if the client has repeated the packet after a resume."""
        client = self.dispatcher.data_clients.get(sender.peer)
        if client is None or not sequence:
            return True
        if sequence <= client.last_sequence:
            return False
        client.last_sequence = sequence
        if (dirty := self.dirty_records) is not None:
            if not dirty.senders:
                when = self._context.clock() + SEQUENCE_DELAY_SECONDS
                self._context.timers.call_at(when, partial(self._mark_senders, dirty.senders))
            dirty.senders[sender.peer] = None
        return True

    def _mark_senders(self, senders: dict[str, None]) -> None:
        for peer in senders:
            if peer in self.participants and not self.has_moved:
                self.mark_changed(peer)
        senders.clear()

    def clear_seat(self, participant: Participant) -> None:
        """Clear the media, leases and cached replies of a lost agent, so that its replacement can reuse the same peer id."""
        self._close_all_of(participant, "replaced")
        self.media.lose_data_channels(participant.peer)
        if participant.data_client is not None:
            self.expect_data_channel(participant)
        participant.closed_ids.clear()
        participant.lost_producers.clear()
        participant.reply_cache = ReplyCache()
        participant.report = None
        self.mark_changed(participant.peer)

    def remove(
        self, participant: Participant, reason: LeaveReason, by: str | None = None, cause: RemovalCause | None = None
    ) -> WebhookQuality | None:
        """Remove a participant and close their media. Return the quality of their call, if it was measured.

        `by` is named in the `peerLeft` event, `cause` in the webhook event.
        """
        peer, is_listed = participant.peer, participant.is_listed
        media_loss = self.media.loss_of(participant) if participant.transports else None
        if self.recorders:
            self.recording.on_leave(participant, reason)
        self._close_all_of(participant, reason)
        if reason not in ("timeout", "replaced") and not (cause is not None and cause.keeps_job):
            self.jobs.pop(participant.identity, None)
        elif (job := self.jobs.get(participant.identity)) is not None:
            keep_messages(self, job, self.log.seq)
        if is_listed:
            visible_by = by and self.dispatcher.visible_actor(by)
            self.notify(events.PeerLeft(peer, reason, visible_by, participant.identity, media_loss), but=peer)
        if reason != "left":  # a participant who leaves voluntarily gets a reply and needs no events
            self.dispatcher.deliver_to(participant)
        self.dispatcher.remove(participant)
        self.media.lose_data_channels(peer)
        self.mark_changed(peer)
        self.last_leave_reason = reason
        self.departed.add(peer, reason, participant.decisions)
        self.speakers.remove(peer)
        self.trace_subscribers.pop(peer, None)
        self.dispatcher.trim_log()
        if is_listed:
            self.version += 1
        actor, note = (by, "") if cause is None else (cause.by, cause.note)
        history = None if participant.grants.recorder else participant.history  # a recording is nobody's call
        quality = None if history is None else history.summarize(self._context.clock())
        self.observe(
            "participant_left", participant, reason=reason, by=actor, note=note, details=quality, media_loss=media_loss
        )
        return quality
