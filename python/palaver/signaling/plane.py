"""Assembly of a node's signaling layer: creates sessions, request handlers and router, and wires them together."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from functools import partial
from typing import Any, Final

from msgspec import Struct

from palaver.observe.connection_outcomes import ConnectionOutcomes
from palaver.protocol.errors import ProtocolError
from palaver.rooms.merge import merge_decisions, merge_rooms
from palaver.rooms.observer import Observer
from palaver.rooms.participant import Participant
from palaver.rooms.replica import ParticipantRecord, Snapshot, restore_in_steps
from palaver.rooms.reservations import LeaseReservations
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.turns import Steps, TurnScheduler, in_steps
from palaver.settings import LiveSettings, Settings
from palaver.settings.groups import SILENT_PINGS
from palaver.signaling.administration import ModerationService, RecordingController
from palaver.signaling.admission import AdmissionController, OverloadCause, RefusedJoins
from palaver.signaling.app_methods import AppCallRunner, run_without_limits
from palaver.signaling.bans import BanStore
from palaver.signaling.handlers.agent import AgentHandler
from palaver.signaling.handlers.auth import AuthHandler
from palaver.signaling.handlers.consumer import ConsumerHandler
from palaver.signaling.handlers.conversation import ConversationHandler
from palaver.signaling.handlers.diagnostics import DiagnosticsHandler
from palaver.signaling.handlers.invitation import InvitationHandler
from palaver.signaling.handlers.lease import LeaseHandler
from palaver.signaling.handlers.media_control import MediaControlHandler
from palaver.signaling.handlers.producer import ProducerHandler
from palaver.signaling.handlers.recording import RecordingHandler
from palaver.signaling.handlers.room_admin import RoomAdminHandler
from palaver.signaling.handlers.session import SessionHandler
from palaver.signaling.handlers.transport import TransportHandler
from palaver.signaling.invitations import Invitations
from palaver.signaling.keys import load_keys
from palaver.signaling.media import (
    MediaEventHandler,
    MediaNegotiator,
    ProducerManager,
    StreamRouter,
    T,
    TimeLimitedAwait,
    mark_transports_failed,
)
from palaver.signaling.message_handler import SignalingMessageHandler
from palaver.signaling.moves import ParticipantMoves
from palaver.signaling.ports import (
    BanStorage,
    ClientForwarder,
    JoinPolicy,
    MediaNode,
    RoomDirectory,
    Tracer,
)
from palaver.signaling.prepared_rooms import PreparedRooms
from palaver.signaling.replicated_store import ReplicatedEntryStore
from palaver.signaling.router import RoomQueryHandler, SignalingRouter
from palaver.signaling.rule_store import RuleStore
from palaver.signaling.session_ends import SessionEnds
from palaver.signaling.tokens import TokenVerifier
from palaver.signaling.write_queue import DiskWriter, ResultFuture, WriteQueue

RESUME_DELAY_SECONDS: Final = 1.0
"""Time for which a node must be behind without a break before grace periods are prolonged, in seconds."""


class NodePressure(Struct, frozen=True, kw_only=True):
    """Measurements from outside signaling that decide about admission and grace periods."""

    is_saturated: bool = False
    """Whether the event loop has had no time to spare since its previous tick."""
    is_late: bool = False
    """Whether the latest turn of the event loop was long."""
    has_waiting_connections: bool = False
    """Whether new connections wait because the gateway accepts them more slowly than they arrive."""
    has_lost_node: bool = False
    """Whether a member has recently failed or begun to drain, so that waiting connections are probably resumes."""
    does_member_delay_resumes: bool = False
    is_media_overloaded: bool = False
    """Whether every media node that could serve a new room is overloaded."""
    memory: float = 0.0
    """Used fraction of the node's memory."""


async def _without_timeout(work: Awaitable[T]) -> T:
    return await work


class SignalingPlane:
    """Signaling layer of one node: creates and connects its sessions, request handlers, router and message handler.

    Media nodes send their events to `media_reports`. `clock` returns monotonic seconds, `wall` seconds since the Unix epoch,
    `entropy(n)` n random bytes, and `spawn` runs a coroutine. The caller must call `sessions.advance(now)` at least every 100 ms.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        node: str,
        version: str,
        directory: RoomDirectory,
        media: Mapping[str, MediaNode],
        ledger: BanStorage,
        clock: Callable[[], float],
        wall: Callable[[], float],
        entropy: Callable[[int], bytes],
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        new_future: Callable[[], ResultFuture],
        observer: Observer | None = None,
        tracer: Tracer | None = None,
        forwarding: ClientForwarder | None = None,
        within: TimeLimitedAwait = _without_timeout,
        join_policy: JoinPolicy | None = None,
        expects_media: bool = False,
        turns: TurnScheduler | None = None,
        disk_writer: DiskWriter | None = None,
        run_app: AppCallRunner = run_without_limits,
    ) -> None:
        """Create the components that handle client messages, and connect them.

        `expects_media`: a media node will connect soon, even if there is none yet. Without `turns`, all work runs at once,
        however long it takes. Without `disk_writer`, so do the writes to the ledger.
        """
        self.is_behind = False
        """Whether work waits at this node or at a member, so that heartbeats should cause none."""
        self.delays_resumes = False
        """Whether this node has been behind for so long that clients may not get through to resume."""
        self._recovered_at = self._kept_up_at = clock()
        """Latest times at which no takeover waited, and at which no work at all waited."""
        self.wall = wall
        self.spawn = spawn
        self.within = within
        live = self._settings = LiveSettings(settings)
        self.sessions = SessionManager(
            settings=live,
            entropy=entropy,
            owner=directory.owner,
            clock=clock,
            observer=observer,
            closed=directory.closed,
            has_successor=(lambda room: False) if forwarding is None else forwarding.has_successor,
            apply_plan=lambda room: self.prepared.apply_to_new_room(room),
            closed_rules=lambda room: self.prepared.entry_rules(room),
            failure_detection_seconds=lambda: SILENT_PINGS * live.gateway.ping_ms / 1000,
            turns=turns,
            wall=wall,
        )
        place = None if forwarding is None else forwarding.place_media
        self.streams = StreamRouter(self.sessions, media, live, wall, place, expects_media=expects_media)
        self.verifier = TokenVerifier(settings.auth, wall)
        publishing = ProducerManager(self.sessions, self.streams, live)
        negotiation = self._negotiation = MediaNegotiator(self.streams, live, within)
        server = self.server = {"node": node, "region": settings.node.region, "version": version}
        self.admission = AdmissionController(live)
        self.writes = WriteQueue(disk_writer)
        self.rulings = BanStore(ledger, live, self.writes)
        self.register = ReplicatedEntryStore(getattr(ledger, "entries", None), live, wall, self.writes)
        self.ends = SessionEnds(self.register, wall)
        self.sessions.record_end, self.sessions.record_closed = self.ends.record, self.ends.record_closed
        self.invitations = Invitations(self.register, node, wall, entropy, live)
        self.administration = ModerationService(self.sessions, self.rulings, wall, self.invitations)
        self.rule_store = RuleStore(self.register, self.sessions, forwarding, wall)
        self.prepared: PreparedRooms = PreparedRooms(
            self.register, self.sessions, self.streams, self.administration, self.rule_store, wall
        )
        self.administration.prepared = self.prepared
        self.recordings = RecordingController(self.administration, live, wall, self.sessions)

        self.room_queries = RoomQueryHandler(lambda: self.router, self.sessions, self.admission, directory)
        self.refused_joins = RefusedJoins(
            wall, lambda token: self.auth.known_claims(token), settings.gateway.ipv6_prefix
        )
        self.auth = auth = AuthHandler(
            verifier=self.verifier,
            ban_store=self.rulings,
            sessions=self.sessions,
            streams=self.streams,
            settings=live,
            server=server,
            clock=clock,
            wall=wall,
            spawn=spawn,
            is_here=self.room_queries.is_here,
            invitations=self.invitations,
            refused_joins=self.refused_joins,
        )
        joins = SessionHandler(
            sessions=self.sessions,
            streams=self.streams,
            publishing=publishing,
            negotiation=negotiation,
            settings=live,
            wall=wall,
            auth=auth,
            admission=self.admission,
            directory=directory,
            is_here=self.room_queries.is_here,
            join_policy=join_policy,
            node=node,
            check_opening_hours=self.prepared.check_opening_hours,
            ends=self.ends,
            forwarding=forwarding,
        )
        auth.check_entry = joins.check_entry
        self.administration.send_token = auth.token_expiry.send_changed_token
        self.moves = ParticipantMoves(
            administration=self.administration,
            ends=self.ends,
            verifier=self.verifier,
            streams=self.streams,
            settings=live,
            wall=wall,
            check_bans=auth.check_bans,
            check_entry=joins.check_entry,
        )
        self.peer_outcomes = ConnectionOutcomes()
        self.reservations = LeaseReservations(clock)
        conversation = ConversationHandler(self.sessions, self.administration, wall, live)
        self.diagnostics = DiagnosticsHandler(
            sessions=self.sessions,
            streams=self.streams,
            directory=directory,
            settings=live,
            node=node,
            clock=clock,
            wall=wall,
        )
        media_control = MediaControlHandler(self.sessions, self.streams, live, self.peer_outcomes)
        handlers = (
            auth,
            joins,
            ProducerHandler(publishing),
            ConsumerHandler(self.sessions, self.streams, publishing, live),
            TransportHandler(self.streams, publishing, negotiation, live),
            media_control,
            conversation,
            LeaseHandler(self.sessions, self.reservations, forwarding),
            AgentHandler(self.sessions),
            RoomAdminHandler(self.administration),
            RecordingHandler(self.recordings),
            InvitationHandler(self.administration),
            self.diagnostics,
        )
        self.router = SignalingRouter(handlers, self.admission, run_app)
        self.messages = SignalingMessageHandler(
            router=self.router,
            admission=self.admission,
            sessions=self.sessions,
            auth=auth,
            settings=live,
            clock=clock,
            wall=wall,
            spawn=spawn,
            new_future=new_future,
            tracer=tracer,
            forwarding=forwarding,
            directory=directory,
            refused_joins=self.refused_joins,
        )
        self.messages.fast_paths.send_messages(conversation.accept_ordinary)
        self.messages.fast_paths.take_audio_levels(media_control.accept_steady_level)
        self.media_reports = MediaEventHandler(self.sessions, self.streams, self.messages.received_lossy)
        auth.token_expiry.set_media_blocked = self.media_reports.set_blocked

    @property
    def offer_delay_seconds(self) -> float:
        """Time for which offers wait for media nodes."""
        return self._negotiation.delay_seconds(self.sessions.now())

    def update_pressure(self, pressure: NodePressure) -> None:
        """Decide from the waiting work whom to admit, and whether grace periods go on. Must precede each `sessions.advance`."""
        sessions, now = self.sessions, self.sessions.now()
        turns = sessions.turns
        has_backlog = pressure.has_waiting_connections
        if not (turns.background_rooms > 1 or (has_backlog and pressure.has_lost_node)):
            self._recovered_at = now
        if not (turns.background_rooms > 1 or has_backlog or turns.delay_seconds or pressure.is_late):
            self._kept_up_at = now
        self.is_behind = self._kept_up_at < now or pressure.does_member_delay_resumes
        self.messages.fast_paths.set_behind(self.is_behind)
        self.messages.send_keepalives()
        self.delays_resumes = now - self._kept_up_at >= RESUME_DELAY_SECONDS
        if self.delays_resumes or pressure.does_member_delay_resumes:
            sessions.resumes_delayed_at = now
        measured: dict[OverloadCause, float] = {
            "memory": pressure.memory,
            "requests": turns.delay_seconds,
            "offers": self.offer_delay_seconds,
            "takeover": now - self._recovered_at,
            "media_threads": float(pressure.is_media_overloaded),
        }
        self.admission.update_pressure(now, measured, is_saturated=pressure.is_saturated)

    def record_gateway_refusal(self, address: str, reason: str, message: str) -> None:
        """Record a client that the gateway has refused before its first request."""
        self.refused_joins.record(address, reason, message)
        if reason == "too_large":  # The oversized first message contains the token.
            self.auth.tokens.count(reason, message)

    def prepare(self, settings: Settings) -> Callable[[], None]:
        """Return a function that applies new settings and cannot fail. Raise SettingsError for an unusable key."""
        keys = load_keys(settings.auth)

        def apply() -> None:
            has_other_keys = settings.auth.keys != self._settings.auth.keys
            self._settings.replace(settings)
            self.verifier.configure(settings.auth, keys)
            if has_other_keys:
                self.auth.token_expiry.renew_dispatched()
            self.admission.configure()
            self.messages.fast_paths.configure()

        return apply

    def catch_up(self) -> None:
        """Apply the bans, revocations, invitations and room presets that the node's other worker processes have stored."""
        self.administration.catch_up()
        self.register.catch_up()

    async def flush_ledger(self) -> int:
        """Wait until all changes are on disk. Return the number of records that are in force, but could not be written."""
        self.rulings.write_pending()
        self.register.write_pending()
        await self.writes.flush()
        return self.rulings.unwritten + self.register.unwritten

    def continue_room(
        self,
        snapshot: Snapshot,
        clock_offset: float,
        *,
        fell_silent: bool = False,
        participants: Iterable[ParticipantRecord] | None = None,
        on_open: Callable[[], None] = lambda: None,
        is_urgent: bool = True,
    ) -> None:
        """Take over a room from its replicated snapshot. For `clock_offset` and `fell_silent`, see `restore_in_steps`.

        A large room is restored over several turns of the event loop. `participants` replaces the snapshot's list, so that the
        records can be decoded in these turns, too. `on_open` is called when the room is open, before its media are resumed.
        Unless `is_urgent`, the restoration is background work until somebody waits for the room.

        If one of the room's media nodes is gone, too, its transports count as failed. Clients learn this when they
        resume, and negotiate new ones.
        """
        records = snapshot.participants if participants is None else participants

        def steps() -> Steps:
            room = yield from restore_in_steps(snapshot, records, self.sessions, clock_offset, fell_silent=fell_silent)
            self.rule_store.follow(room)
            on_open()
            yield from self._resume_room(room)

        self.sessions.turns.begin_operation(snapshot.room.id, steps(), is_urgent=is_urgent)

    def _resume_room(self, room: Room) -> Steps:
        """Resume the media of a restored room, start the timers of its sessions, and apply the rules that this node knows."""

        def start_timers(participant: Participant) -> None:
            session = participant.session
            if session.room is room:  # a ban can remove a participant between two steps
                self.sessions.start_grace_period(session, session.lost_at)
                self.auth.token_expiry.schedule(session)
                self.moves.schedule(session)

        for node in [node for node in room.media.nodes() if node not in self.streams.nodes]:
            self.streams.evacuate(room, node, notify=False)
        yield from self.streams.take_control_in_steps(room)
        yield from in_steps([*room.participants.values()], start_timers)
        self.sessions.room_timers.expire_leases(room)
        self.prepared.apply_to_open_room(room)
        if len(self.rulings):  # deferred, because the room may close, and the caller still needs the room
            self.sessions.timers.call_at(self.sessions.now(), partial(self.administration.enforce_in, room.id))

    def merge_rooms(self, remote: Snapshot, clock_offset: float) -> None:
        """Merge state from the other side of a network partition into a room of this node, over several turns if it is large."""
        room = self.sessions.rooms[remote.room.id]
        may_stay = partial(self._may_stay, room.id)

        def on_adopted(participant: Participant) -> None:
            self.auth.token_expiry.schedule(participant.session)
            self.moves.schedule(participant.session)

        def lose_media(participant: Participant) -> None:
            mark_transports_failed([participant])
            if participant.session.sink is not None:  # has resumed during the merge
                room.media.announce_failed_transports(participant)

        def steps() -> Steps:
            if not remote.last_epoch:
                for _ in merge_rooms(room, remote, self.sessions, clock_offset, may_stay, on_adopted, lose_media):
                    self.sessions.deliver_all()
                    yield
            elif room.log.epoch <= remote.last_epoch:
                merge_decisions(room, remote, self.sessions)
            self.rule_store.follow(room)
            self.sessions.deliver_all()

        self.sessions.turns.begin_operation(room.id, steps())

    def _may_stay(self, room: str, record: ParticipantRecord) -> bool:
        """Return whether the bans and revocations known here allow a participant from the other side of a partition."""
        assert record.session.claims is not None, "every participant has a token"
        try:
            self.auth.check_bans(record.session.claims, room)
        except ProtocolError:
            return False
        return True
