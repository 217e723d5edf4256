"""State of a room, with its participants, rules, waiting room, history of takeovers and optional parts."""

import weakref
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from operator import attrgetter
from typing import Any, Final, Literal, Protocol

from msgspec import UNSET, Struct
from msgspec.structs import asdict, replace

from palaver.protocol import events
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.protocol.methods.session import PeerInfo, RoomProperties
from palaver.protocol.types import CallKind, ChatMode, MediaLoss, Role
from palaver.protocol.webhooks import WebhookActor, WebhookQuality, WebhookState
from palaver.rooms.audience import DeliveryContext
from palaver.rooms.chat_rules import ChatRules
from palaver.rooms.decisions import Key, Table
from palaver.rooms.event_dispatcher import EventDispatcher, RoomChat
from palaver.rooms.event_ids import fencing_floor
from palaver.rooms.fault_injection import FaultInjector
from palaver.rooms.observer import (
    API_CALLER,
    EXTERNAL_ACTOR,
    OPERATOR,
    EventDetails,
    LeaveReason,
    ObservedEventName,
    Observer,
    RemovalCause,
    RoomChangeEvent,
    RoomIncarnation,
    UndeliveredEvents,
)
from palaver.rooms.participant import MIN_QUALITY_INTERVAL_SECONDS, Participant, ReplyCache
from palaver.rooms.parts import RoomPart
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
    is_dependent,
)
from palaver.rooms.room_media import RoomMedia
from palaver.rooms.rule_values import DEFAULT_OPTIONS, PreparedRoomSettings, RoomLock, RoomOptions, Values
from palaver.rooms.rules.room_rules import RoomRules, RuleChanges
from palaver.rooms.session import RoomLog
from palaver.rooms.speakers import SpeakerTracker
from palaver.rooms.standings import Standings
from palaver.rooms.term_history import TermHistory
from palaver.rooms.timers import RoomUpdateTokenBucket, Timer
from palaver.rooms.tracks import Producer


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
    rules: dict[Key, None] | None = None
    """Keys of the rules that were changed or dropped."""

    def clear(self) -> None:
        self.participants, self.messages, self.replies, self.rules = {}, {}, [], None
        self.connections.clear()  # every PeerConnection holds a reference to this list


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


RoomTimer = Literal["empty", "end", "log", "speakers"]
"""Timers of a room: "empty" closes the room after the last participant has left, "end" at its maximum duration. "log" drops old
events, and "speakers" expires active speakers."""


def _rule(name: str) -> Any:
    """Return a read-only property for an attribute of `Room.rules`. A getter in Python would slow down every join."""
    return property(attrgetter(f"rules.{name}"))


class RoomHost(Protocol):
    """Services of a node that reach beyond one room."""

    def create_part[Part: RoomPart](self, room: Room, kind: type[Part]) -> Part: ...

    def enforce(self, room: Room, changes: RuleChanges, by: str | None, participant: Participant | None) -> None: ...


class Room:
    """State of one room.

    Not thread-safe: a room belongs to one event loop. All changes only queue their events. The caller must call
    `deliver` after it has sent the reply to the request.
    """

    __slots__ = (
        "__weakref__",
        "_context",
        "_host",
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
        "issued_number",
        "knocks",
        "last_leave_reason",
        "log",
        "media",
        "messages",
        "negotiation",
        "notify",
        "opened_at",
        "participants",
        "parts",
        "peer_of",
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
    returning: Mapping[str, float] = _rule("returning")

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
        host: RoomHost,
    ) -> None:
        self._context, self._host, timers = context, host, context.timers
        self.id = id
        self.has_moved = False
        """Whether the room was handed over to another node, so that this object is no longer in use."""
        self.log = log
        self.rules = rules
        # Components refer to their room weakly. In a reference cycle, a closed room would wait for a full garbage collection.
        room: Room = weakref.proxy(self)
        self.media = RoomMedia(room, timers)
        self.dispatcher = EventDispatcher(log, faults, context, on_change, self.media.send_lossy)
        self.notify, self.deliver = self.dispatcher.notify, self.dispatcher.deliver
        self.participants, self.peer_of = self.dispatcher.participants, self.dispatcher.peer_of
        self.negotiation = PeerNegotiation(room)
        """Offer/answer state of the peer-to-peer connections between participants."""
        self.messages = RoomChat(room)
        self.parts: tuple[RoomPart, ...] = ()
        """State of the features that the room has used, in the order of their first use."""

        # Public attributes.
        self.version = 1
        """Version of the room's public state, incremented by every change, for conditional requests (`ifVersion`)."""
        self._listed_info: tuple[int, list[PeerInfo]] | None = None
        """Listed participants as a join result shows them, with the version of the room that the list belongs to."""
        self.call: CallKind = "node"
        self.speakers = SpeakerTracker()
        self.knocks = KnockThrottle()
        self.issued_number = 0
        """Highest fencing token that the room is known to have issued."""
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
        self.undelivered_events = UndeliveredEvents(id, log.stir)
        self._observer = observer

    def find_participant(self, identity: str) -> Participant | None:
        return self.participants.get(self.peer_of.get(identity, ""))

    def find_part[Part: RoomPart](self, kind: type[Part]) -> Part | None:
        for part in self.parts:
            if isinstance(part, kind):
                return part
        return None

    def part[Part: RoomPart](self, kind: type[Part]) -> Part:
        """Return the room's part of a kind, which is created at its first use. The part's feature must be registered."""
        if (part := self.find_part(kind)) is None:
            part = self._host.create_part(self, kind)
            self.parts += (part,)
        return part

    def has_dispatched(self, claims: Claims) -> bool:
        """Return whether one of the room's parts has asked the holder of a token to join."""
        return any(part.has_dispatched(claims) for part in self.parts)

    def is_owned(self, identity: str) -> bool:
        """Return whether an identity belongs to one of the room's parts."""
        return any(part.owns(identity) for part in self.parts)

    def decide(self, values: Values, author: str, by: str | None, participant: Participant | None = None) -> None:
        """Make and enforce decisions. A request must decide even a value that stays the same, which may differ in another copy.

        `author` is an identity, or empty for a value that yields to any rival. `by` is the actor for the events. None skips the
        effect, for a caller that knows more than the value, such as the reason of a kick. `participant` is given for its profile.
        """
        profile = None if participant is None else participant.decisions or {}
        self._host.enforce(self, self.rules.propose(values, author, profile), by, participant)

    def cancel_timer(self, kind: RoomTimer) -> None:
        timer = self.timers.pop(kind, None)
        if timer is not None:
            timer.cancel()

    def cancel_timers(self) -> None:
        """Cancel the timers of the room and of its parts, because the room closes or moves to another node."""
        for timer in self.timers.values():
            timer.cancel()
        self.timers.clear()
        for part in self.parts:
            part.close()

    @property
    def head(self) -> RoomProperties:
        head = RoomProperties(
            self.id,
            self.log.epoch,
            self.lock is not None,
            self.attributes,
            self.version,
            UNSET if self.max_peers is None else self.max_peers,
            UNSET if self.lock is None else self.lock.mode,
            self.call,
            listed_peers=self.listed_peers or UNSET,
            audience=self.dispatcher.audience_size or UNSET,
            chat=self.chat or UNSET,
        )
        for part in self.parts:
            part.describe_room(head)
        return head

    def role_in_chat(self, participant: Participant) -> Role:
        """Return the role whose right to send messages a participant has. The participant's grants still apply."""
        is_admitted = participant.role == "observer" and self.chat_rules.mode == "everybody"
        return "participant" if is_admitted else participant.role

    def is_chat_closed_to(self, participant: Participant) -> bool:
        """Return whether a participant may only send messages to those who are exempt from a closed chat."""
        return self.chat_rules.mode == "moderators" and not participant.is_exempt_from_closed_chat

    def track_changes(self, dirty_rooms: list[str] | None, rooms_with_deliveries: list[str] | None = None) -> None:
        """Start tracking changes for replication: each change appends the room's id to `dirty_rooms`. None stops the tracking."""
        self.undelivered_events.rooms_with_deliveries = rooms_with_deliveries
        self.dirty_records = None if dirty_rooms is None else DirtyRecords()
        self.negotiation.connections.track_changes(
            None if self.dirty_records is None else self.dirty_records.connections
        )
        self.log.report(dirty_rooms, self.id)

    def mark_changed(self, peer: str) -> None:
        """Mark a participant's state for replication. An empty peer id marks the room's own properties instead."""
        if self.dirty_records is not None:
            self.dirty_records.participants[peer] = None
            self.log.stir()

    def mark_rules_changed(self, keys: Iterable[Key]) -> None:
        if (dirty := self.dirty_records) is not None:
            dirty.rules = dirty.rules or {}
            dirty.rules.update(dict.fromkeys(keys))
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
        state = WebhookState(len(self.participants), self.media.count_publishers(), False, self.max_peers)
        state.dependents, state.version = len(self.dispatcher.dependents), self.short_version
        for part in self.parts:
            part.describe_state(state)
        if self.plan is not None:
            state.wait_s, state.empty_s = self.plan.wait_seconds, self.plan.closing_delay
        if participant is not None:
            state.grants, state.traits = participant.effective_grants, participant.traits
            state.producers = [producer.info for producer in participant.producers.values()]
            if reason == "replaced" and participant.identity not in self.peer_of:
                state.participants += 1  # the new session follows at once, and applications clean up empty rooms
                state.dependents += is_dependent(participant.grants, participant.attributes)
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

    @property
    def short_version(self) -> int:
        """Version in 32 bits, which counts from 0 instead of from the room's epoch."""
        return (self.version - self.log.epoch) % 2**32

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
        """Record the traits of another client program that continues a session. None changes nothing."""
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
        is_promotion = RANK[role] > participant.rank
        participant.set_rights(role, participant.grants)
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
            self._forbid_data(participant)
        self.negotiation.apply_rights(participant)
        return True

    def end_restrictions(self, token: Claims, role: Role) -> None:
        """Let a token that the application has changed end its holder's demotion or withdrawals. `role` includes overrides."""
        if values := self.role_revocations.ended_by(token, role):
            self.decide(values, token.identity, by=None)

    def _forbid_data(self, participant: Participant) -> None:
        for part in self.parts:
            part.on_data_forbidden(participant)

    def withdraw_standing(self, identity: str, now: float) -> None:
        self.rules.withdraw(identity, now)
        self.trim_standings(now)

    def trim_standings(self, now: float) -> None:
        self.rules.trim_standings(self.peer_of, now)
        self.mark_changed("")

    def set_grants(self, participant: Participant, grants: Grants, by: str = "") -> None:
        """Apply the grants of a newer token, and close producers and consumers that it forbids.

        `by` is the actor that the others are told, by default the participant.
        """
        grants = participant.grants.renewed_by(grants)
        participant.set_rights(participant.role, grants)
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
            self._forbid_data(participant)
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

    # --- fencing tokens ---

    @property
    def last_number(self) -> int:
        """Upper bound of the fencing tokens that this or an earlier owner of the room has issued.

        A reopened room has a greater epoch, and a takeover from an outdated replica leaves a gap after `issued_number`.
        """
        return max(self.issued_number, fencing_floor(self.log.epoch, self.log.seq))

    def next_number(self) -> int:
        """Issue a new fencing token."""
        self.issued_number = self.last_number + 1
        return self.issued_number

    # --- presence ---

    def add(self, participant: Participant) -> None:
        self.dispatcher.add(participant)
        self.mark_changed(participant.peer)
        self.bump_version(participant)
        self.observe("participant_joined", participant)
        self._announce_join(participant)
        for part in self.parts:
            part.on_join(participant)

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
        peer, is_always_listed = participant.peer, participant.is_moderator or participant.grants.is_service
        is_kept = any(part.keeps_listed(participant) for part in self.parts)
        is_referenced = participant.producers or participant.peer_connections or is_kept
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
        """Close all media and connections of a participant, and whatever it holds in the room's parts."""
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
        for part in self.parts:
            part.on_clear(participant)

    def clear_seat(self, participant: Participant) -> None:
        """Clear the media and cached replies of a lost client, so that its replacement can reuse the same peer id."""
        self._close_all_of(participant, "replaced")
        self.media.lose_data_channels(participant.peer)
        participant.closed_ids.clear()
        participant.lost_producers.clear()
        participant.reply_cache = ReplyCache()
        self.mark_changed(participant.peer)

    def remove(
        self, participant: Participant, reason: LeaveReason, by: str | None = None, cause: RemovalCause | None = None
    ) -> WebhookQuality | None:
        """Remove a participant and close their media. Return the quality of their call, if it was measured.

        `by` is named in the `peerLeft` event, `cause` in the webhook event.
        """
        peer, is_listed = participant.peer, participant.is_listed
        media_loss = self.media.loss_of(participant) if participant.transports else None
        for part in self.parts:
            part.before_leave(participant, reason, cause)
        self._close_all_of(participant, reason)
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
        history = None if participant.grants.takes_no_place else participant.history  # such a participant has no call
        quality = None if history is None else history.summarize(self._context.clock())
        self.observe(
            "participant_left", participant, reason=reason, by=actor, note=note, details=quality, media_loss=media_loss
        )
        return quality
