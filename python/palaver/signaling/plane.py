"""Assembly of a node's signaling layer: creates sessions, request handlers and router, and wires them together."""

from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any, Final

from msgspec import Struct

from palaver.auth.anonymous import AnonymousAccess
from palaver.auth.keys import Keys, load_keys
from palaver.auth.token_verifier import TokenVerifier
from palaver.observe.connection_outcomes import ConnectionOutcomes
from palaver.records.bans import BanStorage, BanStore
from palaver.records.cluster_clock import ClusterClock
from palaver.records.invitations import Invitations
from palaver.records.replicated_store import ReplicatedEntryStore
from palaver.records.rule_store import RuleStore
from palaver.records.session_ends import SessionEnds
from palaver.records.write_queue import DiskWriter, ResultFuture, WriteQueue
from palaver.rooms.observer import Observer
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.turns import Steps, TurnScheduler
from palaver.settings import LiveSettings, Settings
from palaver.settings.groups import SILENT_PINGS
from palaver.signaling.administration import ModerationService
from palaver.signaling.admission import AdmissionController, OverloadCause, RefusedJoins
from palaver.signaling.feature import SignalingFeature
from palaver.signaling.handlers.absent_peer import AbsentPeerHandler
from palaver.signaling.handlers.auth import AuthHandler
from palaver.signaling.handlers.consumer import ConsumerHandler
from palaver.signaling.handlers.conversation import ConversationHandler
from palaver.signaling.handlers.diagnostics import DiagnosticsHandler
from palaver.signaling.handlers.invitation import InvitationHandler
from palaver.signaling.handlers.media_control import MediaControlHandler
from palaver.signaling.handlers.producer import ProducerHandler
from palaver.signaling.handlers.room_admin import RoomAdminHandler
from palaver.signaling.handlers.session import SessionHandler
from palaver.signaling.handlers.transport import TransportHandler
from palaver.signaling.media_event_handler import MediaEventHandler
from palaver.signaling.media_negotiator import MediaNegotiator, TimeLimitedAwait
from palaver.signaling.message_handler import SignalingMessageHandler
from palaver.signaling.moves import ParticipantMoves
from palaver.signaling.ports import ClientForwarder, JoinPolicy, MediaNode, RoomDirectory, Tracer
from palaver.signaling.prepared_rooms import PreparedRooms
from palaver.signaling.producer_manager import ProducerManager
from palaver.signaling.router import RoomQueryHandler, SignalingRouter
from palaver.signaling.stream_router import StreamRouter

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


async def _without_timeout[T](work: Awaitable[T]) -> T:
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
        refetch_keys: Callable[[], Awaitable[None] | None] = lambda: None,
        simulate_drain: Callable[[float], None] = lambda seconds: None,
        expects_media: bool = False,
        turns: TurnScheduler | None = None,
        disk_writer: DiskWriter | None = None,
        why_not_durable: str = "",
    ) -> None:
        """Create the components that handle client messages, and connect them.

        `expects_media`: a media node will connect soon, even if there is none yet. Without `turns`, all work runs at once,
        however long it takes. Without `disk_writer`, so do the writes to the ledger. `refetch_keys` is that of
        AuthHandler, and `simulate_drain` the `drain` of DiagnosticsHandler.
        """
        self.is_behind = False
        """Whether work waits at this node or at a member, so that heartbeats should cause none."""
        self.is_changing_workers = False
        """Whether clients may be waiting at a web server's port until a new worker accepts them."""
        self.delays_resumes = False
        """Whether clients may not get through to resume, because this node is changing workers or has long been behind."""
        self._recovered_at = self._kept_up_at = clock()
        """Latest times at which no takeover waited, and at which no work at all waited."""
        self.cluster_clock = ClusterClock(wall, clock)
        system_time = wall  # other machines must not decide whether a token is valid
        wall = self.wall = system_time if forwarding is None else self.cluster_clock.now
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
        self.verifier = TokenVerifier(settings.auth, system_time, wide_names=settings.doors.livekit)
        publishing = ProducerManager(self.sessions, self.streams, live)
        negotiation = self._negotiation = MediaNegotiator(self.streams, live, within)
        server = self.server = {"node": node, "region": settings.node.region, "version": version}
        self.admission = AdmissionController(live)
        self.anonymous = AnonymousAccess(live)
        self.sessions.leave_listeners.append(self.anonymous.remove_seat)
        self.sessions.close_listeners.append(self.anonymous.remove_room)
        self.sessions.on_handed_over = self.anonymous.remove_room
        self.writes = WriteQueue(disk_writer, why_not_durable)
        self.rulings = BanStore(ledger, live, self.writes, clock)
        self.rulings.retire_expired(wall())
        self.register = ReplicatedEntryStore(getattr(ledger, "entries", None), live, wall, self.writes, clock)
        self.ends = SessionEnds(self.register, wall)
        self.sessions.record_end, self.sessions.record_closed = self.ends.record, self.ends.record_closed
        self.invitations = Invitations(
            self.register,
            node,
            wall,
            entropy,
            live,
            check_lifetime=self.cluster_clock.check_lifetime,
            has_banned_guest=lambda id, room: self.rulings.bans_guest_of(id, room, wall()),
            excluded_at=lambda identity, room, acted_at: self.rulings.excluded_at(identity, room, acted_at, wall()),
            keeps_seat=lambda identity, room: self.rule_store.keeps_seat(identity, room),
        )
        self.administration = ModerationService(self.sessions, self.rulings, wall, self.invitations, self.ends)
        self.rule_store: RuleStore = RuleStore(self.register, self.sessions, forwarding, wall)
        self.prepared: PreparedRooms = PreparedRooms(
            self.register, self.sessions, self.streams, self.administration, self.rule_store, wall
        )
        self.administration.prepared = self.prepared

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
            system_time=system_time,
            spawn=spawn,
            is_here=self.room_queries.is_here,
            invitations=self.invitations,
            anonymous=self.anonymous,
            admission=self.admission,
            refused_joins=self.refused_joins,
            refetch_keys=refetch_keys,
        )
        joins = self._joins = SessionHandler(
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
            check_creation=self.prepared.check_creation,
            ends=self.ends,
            forwarding=forwarding,
            wide_names=settings.doors.livekit,
        )
        auth.check_entry = joins.check_entry
        self.administration.features = joins.features
        self.administration.send_token = auth.token_expiry.send_changed_token
        self.has_on_join = join_policy is not None and join_policy.has_callback
        self.moves = ParticipantMoves(
            administration=self.administration,
            ends=self.ends,
            verifier=self.verifier,
            anonymous=self.anonymous,
            streams=self.streams,
            settings=live,
            wall=wall,
            check_bans=auth.check_bans,
            check_entry=joins.check_entry,
            check_approval=joins.check_approval,
        )
        self.peer_outcomes = ConnectionOutcomes()
        conversation = ConversationHandler(self.sessions, self.administration, wall, live)
        self.diagnostics = DiagnosticsHandler(
            sessions=self.sessions,
            streams=self.streams,
            directory=directory,
            settings=live,
            node=node,
            clock=clock,
            wall=wall,
            drain=simulate_drain,
        )
        media_control = MediaControlHandler(
            self.sessions, self.streams, live, self.peer_outcomes, self.admission.charge_work
        )
        handlers = (
            auth,
            joins,
            AbsentPeerHandler(self.sessions, self.rulings, self.ends, wall),
            ProducerHandler(publishing),
            ConsumerHandler(self.sessions, self.streams, publishing, live),
            TransportHandler(self.streams, publishing, negotiation, live),
            media_control,
            conversation,
            RoomAdminHandler(self.administration),
            InvitationHandler(self.administration),
            self.diagnostics,
        )
        self.router = SignalingRouter(handlers, self.admission, wide_names=settings.doors.livekit)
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
        self.messages.fast_paths.take_audio_levels(media_control.accept_steady_level, media_control.accept_held_level)
        self.media_reports = MediaEventHandler(self.sessions, self.streams, self.messages.received_lossy)
        auth.token_expiry.set_media_blocked = self.media_reports.set_blocked

    def add_feature(self, feature: SignalingFeature) -> None:
        """Register a feature's parts, methods and checks. Must precede the first room."""
        self.sessions.features.add(feature)
        self.router.add(feature)
        self._joins.features.append(feature)
        self._joins.join_options.update(feature.join_options)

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
        self.messages.announce_nodes()
        self.delays_resumes = self.is_changing_workers or now - self._kept_up_at >= RESUME_DELAY_SECONDS
        if self.delays_resumes or pressure.does_member_delay_resumes:
            sessions.resumes_delayed_at = now
        measured: dict[OverloadCause, float] = {
            "memory": pressure.memory,
            "requests": turns.delay_seconds,
            "offers": self.offer_delay_seconds,
            "takeover": now - self._recovered_at,
            "media_threads": float(pressure.is_media_overloaded),
        }
        rate = self.admission.rate_of_broadcasts
        self.admission.update_pressure(now, measured, is_saturated=pressure.is_saturated)
        if rate != self.admission.rate_of_broadcasts:
            self.messages.fast_paths.configure()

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
            has_other_anonymous = settings.anonymous != self._settings.anonymous
            restricts_creation = self._settings.rooms.auto_create and not settings.rooms.auto_create
            self._settings.replace(settings)
            for room in self.sessions.rooms if restricts_creation else ():
                self.prepared.open_rooms.follow(room)
            self.verifier.configure(settings.auth, keys)
            if has_other_keys:
                self.auth.token_expiry.check_keys()
            self.admission.configure()
            if has_other_anonymous:
                self.anonymous.configure()
                self.auth.check_anonymous_sessions()
            self.messages.fast_paths.configure()

        return apply

    def set_published_keys(self, published: Keys) -> None:
        """Replace the keys from the issuers' key sets, and ask the holders of a withdrawn key's tokens for new ones."""
        if self.verifier.set_published_keys(published):
            self.auth.token_expiry.check_keys()

    def forget_departed(self) -> None:
        """Drop what is only cached about departed clients, in the background."""

        def steps() -> Steps:
            self.verifier.clear_cache()
            yield
            self.peer_outcomes.forget_closed_rooms(self.sessions.rooms)
            yield
            self.sessions.timers.compact()
            yield from self.admission.forget_rested(self.sessions.now())

        self.sessions.turns.run("", steps())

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
