"""Lifecycle of the sessions and rooms of a node: join, suspension, resume, and closing."""

import math
import weakref
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, Literal, Protocol, overload
from zlib import crc32

from msgspec import Struct
from msgspec.structs import replace

from palaver.base.construction import part_of_node
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.protocol.types import LIVEKIT_METADATA, CallKind, Role
from palaver.rooms.audience import DeliveryContext
from palaver.rooms.capacity import Capacity
from palaver.rooms.entry import decide_entry, decide_renewal
from palaver.rooms.event_dispatcher import EventDispatcher
from palaver.rooms.event_ids import EventIdAllocator
from palaver.rooms.fault_injection import FaultInjector
from palaver.rooms.observer import LeaveReason, Observer, RemovalCause, RoomChangeEvent
from palaver.rooms.participant import Participant
from palaver.rooms.parts import Features, RoomPart
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import ClaimOverrides, Claims, RoomConfigClaim, is_anonymous, is_moderator
from palaver.rooms.room import Room
from palaver.rooms.room_index import RoomIndex
from palaver.rooms.room_timers import ParticipantUpdateThrottle, RoomTimers
from palaver.rooms.rule_effects import RuleEnforcer
from palaver.rooms.rule_values import PLAN, PreparedRoomSettings
from palaver.rooms.rules.room_rules import NO_RULES, RuleChanges, RuleViews
from palaver.rooms.session import REJOINED, MessageSink, RoomLog, SignalingSession
from palaver.rooms.speakers import HOLD_SECONDS
from palaver.rooms.term_history import is_unreplicated
from palaver.rooms.timers import Timer, TimerQueue
from palaver.rooms.turns import Steps, TurnScheduler, in_steps
from palaver.settings import LiveSettings

JOINED_AGAIN: Final = "the same identity joined again"
MAX_GRACE_EXTENSION_SECONDS: Final = 60.0
"""Maximum time by which overload prolongs a grace period, in seconds, so that a lasting overload does not keep the seats of
everybody who has gone."""


class JoinRequest(Struct, frozen=True):
    """Validated join request of an authenticated session."""

    session: SignalingSession
    claims: Claims
    """Claims of the token, which are assigned to the session only after the join."""
    room: str
    peer: str
    """Peer id for the participant, generated early so that media can be set up before the join."""
    name: str | None = None
    attributes: dict[str, str] | None = None
    subscribe: Literal["auto", "none"] = "auto"
    on_duplicate: Literal["replace", "reject"] = "replace"
    call: CallKind = "node"
    """Topology of the call (SFU or peer to peer) if this request creates the room."""
    decision: ClaimOverrides | None = None
    """Overrides of role and grants by the application's server, already applied to `claims`."""
    publishes: bool = False
    """Whether the join creates producers."""
    joined_at: int = 0
    """Time of the request, in milliseconds since the Unix epoch."""
    traits: dict[str, str] | None = None
    previous_ticket: str = ""
    """Ticket of the lost session that the client replaces by itself, if any."""
    needs_departure_timeout: bool = False
    """Whether the client expects an empty room to outlast a reload, as LiveKit's clients do."""

    @property
    def token_claims(self) -> Claims:
        """Claims as the token states them, without the overrides in `decision`."""
        return self.claims if self.decision is None else self.decision.token

    @property
    def all_attributes(self) -> dict[str, str]:
        """Attributes of the token, overridden by those of the join request."""
        return {**self.claims.attributes, **(self.attributes or {})}


class JoinMessage(Protocol):
    """Client's `join` whose token and limits have not been checked yet: a `palaver.signaling.Message`."""

    @property
    def method(self) -> str: ...


def _preset_of(config: RoomConfigClaim | None) -> PreparedRoomSettings | None:
    if config is None:
        return None
    attributes = {LIVEKIT_METADATA: config.metadata} if config.metadata else {}
    return PreparedRoomSettings(
        attributes, max_peers=config.max_participants or None, empty_seconds=config.departure_timeout or None
    )


@part_of_node("node.sessions")
class SessionManager:
    """Owner of all rooms and sessions of a node.

    `entropy(n)` returns n random bytes. The caller must call `deliver_all()` after it has sent the reply to a request,
    and `advance(now)` regularly.
    """

    def __init__(
        self,
        *,
        settings: LiveSettings,
        entropy: Callable[[int], bytes],
        owner: Callable[[str], tuple[str, int]],
        clock: Callable[[], float],
        observer: Observer | None = None,
        closed: Callable[[str], None] = lambda room: None,
        has_successor: Callable[[str], bool] = lambda room: False,
        apply_plan: Callable[[Room], None] = lambda room: None,
        closed_rules: Callable[[str], RuleViews] = lambda room: NO_RULES,
        failure_detection_seconds: Callable[[], float] = lambda: 0.0,
        turns: TurnScheduler | None = None,
        wall: Callable[[], float] | None = None,
    ) -> None:
        """Create the manager of a node without rooms.

        `owner(room)` returns the owning node and the epoch for a new room, and `closed(room)` is called when a room has closed.
        `has_successor` is described in `Capacity`.
        `apply_plan` applies prepared and saved settings to a new room, and `closed_rules(room)` returns those of them that
        decide about a join. `failure_detection_seconds()` is the time that a client may need to detect that its node
        no longer responds. `wall()` returns seconds since the Unix epoch; a manager whose rooms never leave it can do without.
        """
        self.settings = settings
        self.rooms: dict[str, Room] = {}
        self.features = Features()
        self.index = RoomIndex(self.features.rooms_with)
        self.sessions = self.index.sessions
        self.resumes = {"replayed": 0, "snapshot": 0}
        self.rated_calls = {"good": 0, "poor": 0}
        self.resumes_delayed_at = -math.inf
        """Latest time at which this node or a member was too busy to accept resumes promptly. Grace periods restart then."""
        self._observer = observer
        self.now = clock
        self.wall = wall or clock
        self.entropy = entropy
        self._owner = owner
        self._on_closed = closed
        self.record_end: Callable[[SignalingSession, int, str], None] = lambda session, code, text: None
        """Called with close code and close reason before a decision ends a session."""
        self.record_closed: Callable[[Room, str], None] = lambda room, text: None
        self.on_opened: Callable[[Room], None] = lambda room: None
        self.on_handed_over: Callable[[Room], None] = lambda room: None
        self.on_reload: Callable[[Room, Participant], None] = lambda room, participant: None
        """Called before a participant leaves whose client may return at once."""
        self.on_meeting_ended: Callable[[Room], None] = lambda room: None
        """Called before a room is closed on purpose."""
        self.epoch = 0
        """Highest epoch (incarnation number) used or seen. All rooms share it, so closed rooms need not be remembered."""
        self.event_ids = EventIdAllocator(self.wall)
        self._version = 0
        """Highest version that any closed room had. New rooms start above it, so that a reopened room never repeats a version."""
        self.handle_join: Callable[[Any], Any] | None = None
        """Function that checks a JoinMessage and then calls `create_or_join` with a JoinRequest. Set by the message handler."""
        self.leave_listeners: list[Callable[[Room, Participant, LeaveReason], None]] = []
        self.close_listeners: list[Callable[[Room], None]] = []
        self.ban_listeners: list[Callable[[str, str], None]] = []
        """Functions (identity, room or "" for all) that are called after a ban or a token revocation has ended its sessions."""
        self.suspension_listeners: list[Callable[[SignalingSession], None]] = []
        """Functions that are called when the grace period of a session starts, also in a room that this node takes over."""
        self.undelivered: list[EventDispatcher] = []
        """Event dispatchers of the rooms that have queued events for `deliver_all`."""
        self.timers = TimerQueue()
        self.delivery = DeliveryContext(self.timers, clock, settings)
        self.turns = turns or TurnScheduler()
        self.faults = FaultInjector(self.timers, clock, entropy)
        self.updates = ParticipantUpdateThrottle(self.delivery, self.rooms)
        self.room_timers = RoomTimers(
            self.delivery, self.close_room, partial(self.close_room, ends_meeting=False), self._discard_room
        )
        self.rules = RuleEnforcer(self, self.index.note_standings)
        self.capacity = Capacity(
            rooms=self.rooms,
            sessions=self.sessions,
            settings=settings,
            faults=self.faults,
            has_successor=has_successor,
            wall=self.wall,
        )
        self._apply_plan = apply_plan
        self._closed_rules = closed_rules
        self._failure_detection_seconds = failure_detection_seconds

    def get_active_sessions(self) -> list[SignalingSession]:
        """Return the sessions that have joined a room, including suspended ones."""
        return list(self.sessions.values())

    def find_room(self, id: str) -> Room | None:
        """Return an open room or None, after completing any restoration, merge or closing of the room."""
        self.turns.finish_operation(id)
        return self.rooms.get(id)

    def new_id(self, prefix: str) -> str:
        return f"{prefix}_{self.entropy(9).hex()}"

    def new_session(self, sink: MessageSink, id: str | None = None) -> SignalingSession:
        """Create a session for a new socket, with a new id or the client's previous one. Joining a room registers the session."""
        return SignalingSession(id or self.new_id("s"), sink)

    def create_part[Part: RoomPart](self, room: Room, kind: type[Part]) -> Part:
        """Create a part for `Room.part`."""
        if self.rooms.get(room.id) is room:
            self.features.rooms_with[kind][room.id] = room
        return kind(weakref.proxy(room), self.features.feature_of[kind])

    def enforce(self, room: Room, changes: RuleChanges, by: str | None, participant: Participant | None) -> None:
        """Apply the changes of `Room.decide`."""
        self.rules.enforce(room, changes, by, participant)

    # --- participants ---

    def rules_at(self, room: str) -> RuleViews:
        return self.rooms[room].rules if room in self.rooms else self._closed_rules(room)

    def role_at(self, room: str, claims: Claims) -> Role:
        """Return the role that the holder of a token would get in a room."""
        present = self.rooms[room].find_participant(claims.identity) if room in self.rooms else None
        return decide_entry(claims, self.rules_at(room), present, self.wall()).role

    def check_renewal(self, name: str, token: Claims) -> None:
        """Raise ProtocolError limit if a token would make a moderator of a viewer whom the room cannot list."""
        room = self.rooms.get(name)
        present = room and room.find_participant(token.identity)
        if room and present and is_moderator(decide_renewal(token, room.rules, present, self.wall())[0]):
            self.capacity.check_listing(room, present, by_moderator=True)

    def check_join(self, request: JoinRequest) -> None:
        """Raise ProtocolError (node_draining, room_full, limit or conflict) if a join would be rejected. Changes nothing."""
        self.capacity.check_place(request.claims, request.room, publishes=request.publishes)
        if request.on_duplicate == "reject" and self._session_of(request.room, request.claims.identity) is not None:
            raise ProtocolError("conflict", "this identity is already in the room", path="$.onDuplicate")

    def open_room(self, id: str, call: CallKind, plan: PreparedRoomSettings | None, wait_seconds: float) -> Room:
        """Open a room without participants, which closes unless somebody joins within `wait_seconds`.

        Raise ProtocolError node_draining or limit.
        """
        self.capacity.check_not_draining(id)
        self.capacity.check_room_limit()
        room = self._open(id, call, plan)
        self.room_timers.set(room, "empty", self.now() + wait_seconds)
        return room

    @overload
    def create_or_join(self, message: JoinRequest, *, is_checked: bool = False) -> Participant: ...

    @overload
    def create_or_join(self, message: JoinMessage | Mapping[str, Any]) -> Any: ...

    def create_or_join(
        self, message: JoinRequest | JoinMessage | Mapping[str, Any], *, is_checked: bool = False
    ) -> Any:
        """Add the session to a room, which is created if necessary.

        An earlier session of the same identity is replaced. Raises the errors of `check_join`, and then changes nothing.
        `is_checked` means that the request has just passed `check_join`.

        A JoinMessage or a dict first passes admission and the checks of its token, and the result is that of
        `SignalingMessageHandler.handle_join`.
        """
        if not isinstance(message, JoinRequest):
            assert self.handle_join is not None, "only a message handler makes messages"
            return self.handle_join(message)
        request = message
        if not is_checked:
            self.check_join(request)
        session, claims = request.session, request.claims
        room = self._room_for(request)
        is_unlisted = self.capacity.joins_audience(room, claims, request.publishes)
        if (duplicate := room.find_participant(claims.identity)) is not None:
            self.replace_session(duplicate, is_own=duplicate.session.has_holder(request.previous_ticket))
        if not (room.parts and room.is_owned(claims.identity)):
            room.cancel_timer("empty")
        participant = Participant(
            request.peer,
            session,
            identity=claims.identity,
            name=claims.name if request.name is None else request.name,
            attributes=request.all_attributes,
            role=decide_entry(claims, room.rules, None, self.wall()).role,
            grants=claims.grants,
            subscribe=request.subscribe,
            is_unlisted=is_unlisted,
            joined_at=request.joined_at,
            traits=request.traits or {},
        )
        session.transition("join")
        session.room, session.participant = room, participant
        session.ticket, session.connected_at = self._new_ticket(), self.now()
        session.previous_ticket = request.previous_ticket and REJOINED + request.previous_ticket
        room.rules.record_join(participant, claims, self.wall)
        if room.role_revocations.token_roles or room.role_revocations.grant_origins:
            room.end_restrictions(request.token_claims, claims.role)
        for notify in self.features.before_join:
            notify(room, participant, claims)
        room.add(participant)
        self.index.add_session(session)
        session.last_seq = session.joined_seq = session.seq_seen = session.seq_done = room.log.seq
        session.cork(session.last_seq)
        session.awaits_join_reply = True
        return participant

    def _room_for(self, request: JoinRequest) -> Room:
        """Return the room of a join, and open it if necessary. The first client decides about the departure timeout."""
        room = self.rooms.get(request.room)
        if request.room.startswith(REGISTRY):
            return room or self._open(request.room, request.call)
        if room is None:
            plan = _preset_of(request.claims.room_config)
            plan = self.with_departure(plan) if request.needs_departure_timeout else plan
            room = self._open(request.room, request.call, plan, by_anonymous=request.claims.is_anonymous)
        if (
            request.needs_departure_timeout
            and not request.claims.has_own_entry
            and all(map(room.is_owned, room.peer_of))
        ):
            plan = self.with_departure(room.plan)  # the room may be prepared, or opened in advance
            if plan != room.plan:
                room.decide({PLAN: plan}, "", None)
        return room

    def with_departure(self, plan: PreparedRoomSettings | None) -> PreparedRoomSettings:
        """Return the settings of a room with the node's departure timeout."""
        rooms = self.settings.rooms
        return replace(plan or PreparedRoomSettings(), departure_seconds=rooms.empty_seconds or rooms.departure_seconds)

    def resume(
        self,
        new_session: SignalingSession,
        identity: str,
        room: str,
        ticket: str,
        last_seq: int,
        epoch: int | None = None,
    ) -> tuple[SignalingSession, list[bytes] | None]:
        """Move the session with this resume ticket to the socket of `new_session`, and end `new_session`.

        The current ticket is replaced by a new one. The previous ticket is valid until the client has proved that it received
        the current one, because the reply with the current one may have been lost. The client then gets the current one again.

        Returns the session and the missed events as encoded notifications, or None instead of the events if the log no longer
        has them or `last_seq` belongs to another `epoch`. Raises ProtocolError not_found if the ticket is unknown, expired or
        belongs to another identity.
        """
        session = self._session_of(room, identity)
        if session is None or ticket not in (session.ticket, session.previous_ticket):
            raise ProtocolError("not_found", "there is no such session to resume: join again")
        assert session.room is not None and session.participant is not None, "the session has joined a room"
        is_repeat = ticket != session.ticket
        if not is_repeat:
            session.previous_ticket, session.ticket = ticket, self._new_ticket()
        old_sink, session.sink, session.connected_at = session.sink, new_session.sink, self.now()
        if old_sink is not None and old_sink is not new_session.sink:
            # A repeat may be a delayed older attempt, so the client with the current ticket must still be able to resume.
            old_sink.close(CloseCode.STATE_GAP if is_repeat else CloseCode.REPLACED, "resumed on another socket")
        new_session.sink = None
        new_session.transition("end")
        backlog = session.backlog
        session.on_reconnected()
        can_replay = epoch in (None, session.room.log.epoch) and not session.is_foreign_seq(last_seq)
        missed = session.missed_events(last_seq) if can_replay else None
        if missed is None and is_unreplicated(session.room.term_history, last_seq):
            session.former_seq = last_seq
        session.last_seq = session.room.log.seq
        session.cork(session.last_seq)
        session.awaits_join_reply = True
        if missed is None and session.participant.peer_connections:
            session.room.negotiation.redeliver(session, backlog, last_seq if can_replay else None)
        self.resumes["snapshot" if missed is None else "replayed"] += 1
        return session, missed

    def suspend(self, session: SignalingSession, now: float, max_seconds: float = math.inf) -> float:
        """Suspend a session that has lost its socket. Return the end of its grace period, at most `max_seconds` after `now`."""
        session.sink = None
        session.transition("lose")
        if session.room is not None and session.participant is not None:  # the client cannot report the end
            self.room_timers.limit_speech(session.room, session.participant.peer, HOLD_SECONDS)
            if session.participant.peer_connections:
                session.backlog = session.room.negotiation.start_backlog(session)
        return self.start_grace_period(session, now, max_seconds)

    def failure_noticed_by(self) -> float:
        """Return the latest time at which clients would detect that their node has failed, if it failed now."""
        return self.now() + self._failure_detection_seconds()

    def start_grace_period(self, session: SignalingSession, lost_at: float, max_seconds: float = math.inf) -> float:
        """Start the grace period of a suspended session at `lost_at`, which may be in the future, and return its end."""
        session.cancel_timers()
        session.lost_at = lost_at
        session.mark_changed()
        deadline = lost_at + min(max_seconds, self.settings.rooms.grace_ms / 1000)
        disconnected_at = min(lost_at, self.now())
        call_at = partial(self.timers.call_at, room=session.room_id)
        latest = min(lost_at + max_seconds, deadline + MAX_GRACE_EXTENSION_SECONDS)
        session.timers = [call_at(deadline, partial(self._end_grace_period, session, latest))]
        room, participant = session.room, session.participant
        if room is not None and participant is not None:
            room.dispatcher.disconnected.add(participant.peer)
            for part in room.parts:
                part.on_suspend(participant)
        if not session.suspended_shown:
            announce_at = disconnected_at + self.settings.rooms.flap_ms / 1000
            session.timers.append(call_at(announce_at, partial(self._announce_suspension, session)))
        for listener in self.suspension_listeners:
            listener(session)
        return deadline

    def _end_grace_period(self, session: SignalingSession, latest: float) -> None:
        """End a suspended session, unless the cluster was too busy to accept its resume during the last grace period."""
        deadline = min(latest, self.resumes_delayed_at + self.settings.rooms.grace_ms / 1000)
        if deadline > self.now():
            end = partial(self._end_grace_period, session, latest)
            session.timers.append(self.timers.call_at(deadline, end, session.room_id))
        else:
            self.end(session, "timeout")

    def _announce_suspension(self, session: SignalingSession) -> None:
        room, participant = session.room, session.participant
        assert room is not None and participant is not None, "the timer is cancelled when the participant leaves"
        session.suspended_shown = True
        room.announce_suspension(participant)
        self.room_timers.limit_speech(room, participant.peer, 0.0)  # a takeover has renewed the hold

    def end(
        self, session: SignalingSession, reason: LeaveReason, by: str | None = None, cause: RemovalCause | None = None
    ) -> None:
        """End a session and remove its participant. A room that is now empty closes after a delay."""
        room, participant = session.room, session.participant
        was_dependent = room is not None and participant is not None and participant.peer in room.dispatcher.dependents
        self._remove_participant(session, reason, by, cause)
        if room is not None and not room.participants:
            self.close_if_empty(room)
        elif room is not None and not was_dependent and len(room.dispatcher.dependents) == len(room.participants):
            self._close_abandoned(room)

    def _close_abandoned(self, room: Room) -> None:
        """Schedule the end of a room with only dependents, unless a feature decides how long its own participants stay."""
        if room.plan is None or not room.plan.ignores_dependents or self.rooms.get(room.id) is not room:
            return
        tokens = (participant.session.claims for participant in room.participants.values())
        if not any(claims is not None and room.has_dispatched(claims) for claims in tokens):
            self.room_timers.set(room, "empty", self.now() + (room.plan.closing_delay or 0.0))

    def kick(self, session: SignalingSession, code: int = CloseCode.KICKED, text: str = "kicked") -> None:
        """End a session for good, and close its socket."""
        sink = session.sink
        self.record_end(session, CloseCode.KICKED if code == CloseCode.BAD_TOKEN else code, text)
        self.end(session, "kicked")
        if sink is not None:
            sink.close(code, text)

    def dismiss(self, session: SignalingSession, reason: LeaveReason, text: str) -> None:
        """End a session as if its room had closed. The caller must then call `close_if_empty`."""
        sink = session.sink
        self._remove_participant(session, reason)
        if sink is not None:
            sink.close(CloseCode.ROOM_CLOSED, text)

    def close_if_empty(self, room: Room, waited: float = 0.0) -> None:
        """Close an empty room, now or after its delay. `waited` is the part of the delay that has passed, in seconds."""
        if room.participants or "empty" in room.timers or self.rooms.get(room.id) is not room:
            return
        if room.id in self.turns.operations:  # a merge may still add participants
            self.turns.after_operation(room.id, partial(self.close_if_empty, room))
            return
        seconds = None if room.plan is None else room.plan.closing_delay
        seconds = self.settings.rooms.empty_seconds if seconds is None else seconds
        if seconds > waited and not self.capacity.is_ending(room.id):
            self.room_timers.set(room, "empty", self.now() + seconds - waited)
        else:
            self._discard_room(room)

    def close_room(
        self,
        room: Room,
        reason: str,
        by: str | None = None,
        cause: RemovalCause | None = None,
        is_final: bool = True,
        *,
        ends_meeting: bool = True,
    ) -> int:
        """Disconnect all participants with close code 4506 and close the room. Return the number of participants.

        A large room is closed over several turns of the event loop. Its participants can do nothing from now on.
        Unless `is_final`, their clients may join again by themselves. Unless `ends_meeting`, the room's state stays stored
        for participants who may return.
        """
        if self.find_room(room.id) is not room:
            return 0
        if is_final:
            self.record_closed(room, reason)
        if ends_meeting:
            self.on_meeting_ended(room)
        count = len(room.participants)
        self.turns.begin_operation(room.id, self._close_in_steps(room, reason, by, cause))
        return count

    def _close_in_steps(self, room: Room, reason: str, by: str | None, cause: RemovalCause | None) -> Steps:
        room.deliver()
        room.dispatcher.close_audience()
        sinks = {participant.session: participant.session.sink for participant in room.participants.values()}
        for session in sinks:
            if session.corked and not session.awaits_join_reply:
                session.uncork()
            session.sink = None  # no PeerLeft events, which would be n² for n participants
        # The timer is replicated, so that a successor completes the closing if this node fails first.
        self.room_timers.set(room, "end", self.now())

        def remove(session: SignalingSession) -> None:
            self._remove_participant(session, "closed", by, cause)
            room.dispatcher.discard_pending()
            if (sink := sinks[session]) is not None:
                sink.close(CloseCode.ROOM_CLOSED, reason)

        yield from in_steps(sinks, remove)
        room.last_leave_reason = "closed"
        self._discard_room(room, cause)

    def hand_over(self, id: str) -> None:
        """Drop a room that another node has taken over, and close its clients' sockets so that they resume at the new owner."""
        room = self.rooms.pop(id)
        self.index.close(room)
        room.has_moved = True
        self.on_handed_over(room)
        room.dispatcher.close_audience()
        room.observe("moved_away")
        room.cancel_timers()
        for participant in room.participants.values():
            session = participant.session
            for transport in tuple(participant.transports.values()):
                room.media.close_transport(participant, transport)
            for producer in participant.producers.values():
                producer.consumers.clear()  # producers and their consumers form reference cycles
            sink, session.sink = session.sink, None
            self.index.remove_session(session)
            session.room = session.participant = None
            session.transition("end")
            if sink is not None:
                sink.close(CloseCode.STATE_GAP, "the room continues on another node: resume")

    def _open(
        self, id: str, call: CallKind, plan: PreparedRoomSettings | None = None, *, by_anonymous: bool = False
    ) -> Room:
        """Open a new room with the initial settings `plan`, unless the operator has configured the room in advance.

        `by_anonymous`: an anonymous client opens the room, and must not start the work of features.
        """
        node, epoch = self._owner(id)
        epoch = self.epoch = self.event_ids.next_epoch(max(epoch, self.epoch + 1))
        room = self.create_room(id, epoch)
        self.add_room(room)
        # Must exceed the version of any earlier room of this name. After a restart, the epoch ensures that.
        room.version = max(epoch, self._version + 1)
        room.term_history = {str(epoch): 0}
        room.rules.term, room.call = crc32(f"{node}/{epoch}".encode()), call
        self._apply_plan(room)
        self.index.note_standings(room)
        if plan is not None and room.plan is None:
            room.rules.start_with(plan, epoch)
        room.report_start()
        if self.settings.rooms.max_seconds:
            self.room_timers.set(room, "end", self.now() + self.settings.rooms.max_seconds)
        self.room_timers.trim_log(room)
        self.on_opened(room)
        for notify in () if by_anonymous else self.features.on_open:
            notify(room)
        return room

    def raise_epoch(self, epoch: int) -> None:
        """Make sure that all rooms opened from now on get an epoch (incarnation number) greater than `epoch`."""
        self.epoch = max(self.epoch, epoch)

    def create_room(self, id: str, epoch: int, seq: int = 0) -> Room:
        """Create an empty room whose first event gets the number `seq + 1`. The room is not open until `add_room`."""
        log = RoomLog(epoch, self.settings.limits.log_events, self.settings.limits.log_bytes, seq)
        now = self.now()
        room = Room(
            id=id,
            log=log,
            rules=self.rules.create(now),
            faults=self.faults,
            context=self.delivery,
            on_change=self.undelivered.append,
            observer=self._observer,
            host=self,
        )
        room.opened_at = now
        return room

    def count_peer_connections(self) -> tuple[int, int]:
        """Return the number of peer-to-peer connections in all rooms, and the number of those with data channels."""
        tables = [self.rooms[name].negotiation.connections for name in self.index.with_several_people()]
        return sum(map(len, tables)), sum(table.data_count for table in tables)

    def add_room(self, room: Room) -> None:
        self.rooms[room.id] = room
        self.index.open(room)

    def observe(self, event: RoomChangeEvent) -> None:
        """Report a webhook event that belongs to no open room, such as a ban from all rooms."""
        if self._observer is not None:
            self._observer(event)

    def _discard_room(self, room: Room, cause: RemovalCause | None = None) -> None:
        room.cancel_timers()
        room.dispatcher.close_audience()
        del self.rooms[room.id]
        self.index.close(room)
        for listener in self.close_listeners:
            listener(room)
        self.raise_epoch(max(room.log.epoch, room.issued_number))  # before `_on_closed` sends the epoch to other nodes
        self._on_closed(room.id)
        self._version = max(self._version, room.version)
        actor, note = (None, "") if cause is None else (cause.by, cause.note)
        room.observe("room_finished", reason=room.last_leave_reason, by=actor, note=note)

    def _remove_participant(
        self, session: SignalingSession, reason: LeaveReason, by: str | None = None, cause: RemovalCause | None = None
    ) -> None:
        room, participant = session.room, session.participant
        if room is not None and participant is not None:
            if room.rules.record_leave(participant, reason, now := self.wall()):
                room.trim_standings(now)
            self.index.note_standings(room)
            if (quality := room.remove(participant, reason, by, cause)) is not None:
                self.rated_calls["poor" if quality.poor else "good"] += 1
            self.index.remove_session(session)
            for listener in self.leave_listeners:
                listener(room, participant, reason)
        session.room = session.participant = session.sink = None
        if session.state != "gone":
            session.transition("end")
        if room is not None and participant is not None:
            for part in room.parts:
                part.after_leave(participant, reason)

    def replace_session(self, participant: Participant, *, is_own: bool = False) -> None:
        """End the session of a participant whose identity joins the room again. `is_own`: the same client joins."""
        session = participant.session
        if not (is_own or is_anonymous(participant.identity)):  # anybody could displace the records of kicks
            self.record_end(session, CloseCode.REPLACED, JOINED_AGAIN)
        sink, session.sink = session.sink, None
        self._remove_participant(session, "replaced")
        if sink is not None:
            sink.close(CloseCode.REPLACED, JOINED_AGAIN)

    def _session_of(self, room: str, identity: str) -> SignalingSession | None:
        """Return the session of an identity in a room, or None."""
        open_room = self.rooms.get(room)
        participant = None if open_room is None else open_room.find_participant(identity)
        return None if participant is None else participant.session

    def find_disconnected(self, id: str, identity: str, room: str) -> SignalingSession | None:
        """Return the session with this id if it belongs to the identity's participant in this room and has no socket."""
        session = self.sessions.get(id)
        matches = session is not None and session is self._session_of(room, identity) and session.sink is None
        return session if matches else None

    def _new_ticket(self) -> str:
        return "t_" + self.entropy(20).hex()

    # --- delivery and timers ---

    def deliver_all(self) -> None:
        """Send the queued events of all rooms, in order."""
        for dispatcher in self.undelivered:  # the list may grow during iteration
            dispatcher.deliver()
        self.undelivered.clear()

    def acknowledge(self, session: SignalingSession, seq: int) -> None:
        """Process a client's acknowledgment of all events up to `seq`, and drop events that all clients have acknowledged.

        Most acknowledgments are replicated only with the participant's next change, because a resume repeats them.
        """
        room, participant = session.room, session.participant
        if room is None or participant is None or not session.seq_seen <= seq <= session.last_seq:
            return
        seen_before, session.seq_seen = session.seq_seen, seq
        if self.undelivered:
            room.deliver()
        if participant.is_unlisted:
            room.dispatcher.catch_up(participant)
        if session.is_up_to_date:
            seq = room.log.seq
        for part in room.parts:
            part.on_acknowledge(participant, seen_before, seq)
        if seq > session.seq_done:
            session.seq_done = seq
            # A client tells a successor which events it has received, but not which later ones had other recipients.
            if seq > session.last_seq:
                session.mark_changed()
            room.dispatcher.trim_log()

    def advance(self, now: float) -> None:
        """Run the timers that are due, for example the end of grace periods, and send the resulting events.

        Timers that do not fit into this turn of the event loop run in the following turns.
        """
        self.turns.wake()
        # With a queue, the timers of an earlier call are still running.
        if None not in self.turns.queues and self.timers.has_due(now):
            self.turns.run(None, self._run_timers(now))
        self.deliver_all()

    def _run_timers(self, now: float) -> Steps:
        for timer in self.timers.pop_due(now):
            if timer.room is None:
                self._fire(timer)
            else:
                self.turns.call(timer.room, partial(self._fire, timer))
            yield

    def _fire(self, timer: Timer) -> None:
        timer.fire()
        self.deliver_all()  # here, because the delivery is most of the work in a large room
