"""Creation of all parts of a node, each after the parts that it uses."""

import asyncio
import logging
import math
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from functools import lru_cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, cast

from msgspec.structs import replace

from palaver.admin import AdminApi
from palaver.admin.open_rooms import OpenRoomLister
from palaver.auth.tokens import mint_for_room
from palaver.base.tasks import TaskSet
from palaver.base.ticks import TICK_SECONDS
from palaver.base.version import VERSION
from palaver.cluster.membership.identity import node_name
from palaver.cluster.rooms.names.relay import NameRelay
from palaver.cluster.rooms.router import DeferredRoomRouter
from palaver.doors import ProtocolAdapters
from palaver.doors.relay import RelayAccess, RelayDoors
from palaver.errors import StartError
from palaver.features.catalog import register_features
from palaver.features.leases.feature import Leases
from palaver.features.recording.feature import Recordings
from palaver.gateway import ClientGateway
from palaver.http import KeySets, SidePortHttpServer
from palaver.http.page_server import GatewayPages
from palaver.http.side_port import PROBE_LAG_SECONDS
from palaver.node.address_watcher import AddressWatcher
from palaver.node.admin import create_admin
from palaver.node.admin_nodes import LinkedClusterAdminClient
from palaver.node.agents import AgentDispatcher
from palaver.node.app_calls import AppCalls, RecentCalls
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.disk_watch import DiskWatch
from palaver.node.drain import NodeDrain
from palaver.node.engine_switch import EngineBuild, EngineSwitch
from palaver.node.event_delivery import abandoned_journals, create_webhooks, has_event_readers
from palaver.node.health import HealthReport
from palaver.node.health_checks import find_issues
from palaver.node.join_gate import JoinGate
from palaver.node.machine_drain import MachineDrain
from palaver.node.membership import create_membership
from palaver.node.metrics import metric_sources
from palaver.node.overload import OverloadMonitor
from palaver.node.page_config import page_config
from palaver.node.parts import NodeParts
from palaver.node.port_retries import PortRetries
from palaver.node.reload import SettingsReloader
from palaver.node.report import node_vitals
from palaver.node.state_lock import StateLock
from palaver.node.stored_formats import check_formats
from palaver.node.tick_pacer import TickPacer
from palaver.node.turn import TurnDriver
from palaver.node.worker_handoff import WorkerHandoff
from palaver.observe import BackgroundSpanExporter, LoopLag, MetricsExporter
from palaver.observe.load import LoadMeter
from palaver.recording.finished_recordings import FinishedRecordings
from palaver.recording.mixes import RecordingCluster
from palaver.recording.recorders import RecorderManager, missing_packages
from palaver.recording.upload_scheduler import why_no_upload
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage
from palaver.records.ledger.writer import LedgerWriter
from palaver.rooms.turns import TurnScheduler
from palaver.settings import LiveSettings, Settings, Worker, rulings_file
from palaver.settings.workers import machine_directory
from palaver.signaling.plane import RandomBytePool, SignalingPlane
from palaver.signaling.ports import MediaEventListener, MediaNode
from palaver.webhooks.callbacks import ApplicationCallbacks
from palaver.webhooks.join_authorizer import JoinAuthorizer

if TYPE_CHECKING:
    from palaver.gateway.certificates.manager import CertificateManager
    from palaver.media import EmbeddedMediaNode

log = logging.getLogger(__name__)

EngineName = Literal["auto", "native", "aiortc"]

"""Interval at which the timers of sessions and rooms are processed, in seconds."""

SHUFFLE_ORDERS: Final = 64
"""Number of cached random orders of the nodes' URLs. Shuffling for each heartbeat reply would take a tenth of its processing
time."""


@lru_cache(maxsize=16 * SHUFFLE_ORDERS)
def _shuffled_urls(urls: tuple[str, ...], host: str, _order: int) -> list[str]:
    """Return the gateway URLs of all nodes in random order, for clients that have connected to `host`."""
    return [url.replace("{host}", host) for url in random.sample(urls, len(urls))]


def _create_certificate_manager(
    settings: Settings, worker: Worker | None, gateway: ClientGateway
) -> CertificateManager | None:
    if not settings.acme.domain:
        return None
    from palaver.gateway.certificates.manager import CertificateManager  # imports cryptography's X.509

    return CertificateManager(settings, worker, gateway)


class SingleNodeRoomDirectory:
    """RoomDirectory of a node without a cluster, which owns all rooms.

    The epoch of a room is the Unix time of its creation in microseconds. Epochs therefore increase across restarts and between
    nodes without any stored state. They remain below 2**53 until the year 2255.
    """

    def __init__(self, node: str, wall: Callable[[], float]) -> None:
        """`wall` returns Unix time in seconds."""
        self._node = node
        self._wall = wall

    def owner(self, room: str) -> tuple[str, int]:
        return self._node, int(self._wall() * 1e6)

    def is_here(self, room: str) -> bool:
        return True

    def may_be_elsewhere(self) -> bool:
        return False

    def closed(self, room: str) -> None:
        """Do nothing, because no other node needs to know."""

    def nodes(self, host: str) -> Sequence[str]:
        return ()


class ClusterRoomDirectory(SingleNodeRoomDirectory):
    """RoomDirectory of a node in a cluster. The router determines the owner of a room."""

    def __init__(self, node: str, wall: Callable[[], float], forwarding: DeferredRoomRouter) -> None:
        super().__init__(node, wall)
        self._forwarding = forwarding

    def owner(self, room: str) -> tuple[str, int]:
        if (router := self._forwarding.router) is None:
            return super().owner(room)
        router.rooms.opened(room)
        return self._node, int(router.ownership.sessions.wall() * 1e6)

    def is_here(self, room: str) -> bool:
        return self._forwarding.owns(room)

    def may_be_elsewhere(self) -> bool:
        router = self._forwarding.router
        return router is not None and (router.has_recent_loss or bool(router.rooms.partition_merger.waiting))

    def nodes(self, host: str) -> Sequence[str]:
        urls = self._forwarding.failover_urls()
        order = int(random.random() * SHUFFLE_ORDERS) if len(urls) > 1 else 0
        return _shuffled_urls(urls, host, order) if urls else ()

    def closed(self, room: str) -> None:
        if (router := self._forwarding.router) is not None:
            router.rooms.closed(room)


def log_failure(part: str, error: BaseException) -> None:
    log.error("a part of the node has failed", exc_info=error, extra={"part": part})


class NodeComponents(NodeParts):
    """Parts of a node that SignalingNode starts, runs and closes. Modules that this one imports take `NodeParts` instead."""

    def __init__(  # noqa: PLR0912
        self,
        settings: Settings,
        source: Callable[[], Settings] | None,
        worker: Worker | None,
        engine_build: EngineBuild | None,
        *,
        application: ApplicationCallbacks | None,
        undo: AsyncExitStack,
        retries_ports: bool,
        requires_ports: bool,
    ) -> None:
        """Create the parts and lock the state directory, without serving yet. Raises StartError and SettingsError.

        `undo` receives the calls that free the parts, for the case that a later part raises. Where two parts need each
        other, the later one registers itself with the earlier one.
        """
        if problem := missing_packages(settings.recording):
            raise StartError(problem)
        live = self.live = LiveSettings(settings)
        self.worker = worker
        name = self.name = node_name(settings)
        self.lag, self.pacer = LoopLag(TICK_SECONDS), TickPacer()
        self.load = LoadMeter()
        self.overload = OverloadMonitor()
        tasks = self.tasks = TaskSet(log_failure)
        self.ports = PortRetries(TaskSet(log_failure), is_enabled=retries_ports, fails_start=requires_ports)
        self.app_calls = AppCalls()
        self.join_authorizer = JoinAuthorizer(lambda: live.auth, None if application is None else application.on_join)

        # Persistent state, and the delivery of events.
        state_dir = settings.node.state_dir
        self.lock = StateLock.of(Path(state_dir)) if state_dir else None
        self.disks = DiskWatch(
            machine_directory(settings, worker) if state_dir else None, lambda: live.tree.recording.folder
        )
        self.is_restart = False
        """Whether a node has run with this state directory before."""
        if self.lock is not None:
            self.lock.acquire()
            self.is_restart, self.lock.has_served = self.lock.has_served, True
        self._adopted_journals = (
            abandoned_journals(settings, worker) if has_event_readers(settings, application) else []
        )
        undo.callback(self.release_locks, None)
        if state_dir:
            check_formats(settings, Path(state_dir))
        self.ledger = SqliteBanStorage(rulings_file(settings, worker)) if state_dir else MemoryBanStorage()
        self.ledger_writer = LedgerWriter(self.ledger) if isinstance(self.ledger, SqliteBanStorage) else None
        if self.ledger_writer is not None:
            undo.push_async_callback(self.ledger_writer.close)
        self.spans = BackgroundSpanExporter(settings.tracing, name) if settings.tracing.endpoint else None
        if self.spans is not None:
            undo.push_async_callback(self.spans.close)
        webhooks = self.webhooks = create_webhooks(live, name, self._adopted_journals, application)
        if webhooks is not None:
            undo.push_async_callback(webhooks.close)

        # Rooms, and media for rooms that other nodes own.
        hosts_media, expects_media = settings.media.embedded, False
        if hosts_media and settings.cluster.enabled and worker and not worker.is_first:
            from palaver.media import is_at_first_worker

            expects_media = is_at_first_worker(settings.media)
            hosts_media = not expects_media

        def create_engine(events: MediaEventListener) -> EmbeddedMediaNode | None:
            engine = settings.media.engine if engine_build is None else "aiortc"
            return self._create_first_engine(engine, events) if hosts_media else None

        async def wait_for_media_node[T](answer: Awaitable[T]) -> T:
            async with asyncio.timeout(live.media.answer_seconds):
                return await answer

        rooms: RoomRouterDriver | None = None
        handoff: WorkerHandoff | None = None
        media_nodes: dict[str, MediaNode] = {}
        directory = SingleNodeRoomDirectory(name, time.time)
        if settings.cluster.enabled:
            handoff = WorkerHandoff(worker, settings.gateway) if worker and worker.inboxes else None
            rooms = RoomRouterDriver(create_engine, handoff, settings, worker)
            media_nodes = rooms.media_nodes
            directory = ClusterRoomDirectory(name, time.time, rooms.forwarding)
        plane = self.plane = SignalingPlane(
            settings,
            node=name,
            version=VERSION,
            directory=directory,
            media=media_nodes,
            ledger=self.ledger,
            disk_writer=self.ledger_writer,
            clock=time.monotonic,
            wall=time.time,
            entropy=RandomBytePool().__call__,  # a bound method is faster to call than an object
            spawn=partial(tasks.start, name="request"),
            observer=None if webhooks is None else webhooks.observe,
            tracer=self.spans,
            forwarding=None if rooms is None else rooms.forwarding,
            within=wait_for_media_node,
            join_policy=self.join_authorizer,
            expects_media=expects_media,
            new_future=lambda: asyncio.get_running_loop().create_future(),
            turns=TurnScheduler(
                time.perf_counter,
                lambda call: asyncio.get_running_loop().call_soon(call),
                lambda: rooms is None or rooms.forwarding.may_read(),
            ),
        )
        register_features(
            plane, None if rooms is None else rooms.forwarding, self.app_calls.run, RecentCalls().run_once
        )
        self.key_sets = KeySets(settings.auth, plane.set_published_keys)
        plane.auth.refetch_keys = self.key_sets.refresh_for_unknown_key
        if self.is_restart:
            plane.sessions.features.get(Leases).reservations.mark_restarted()
        if rooms is not None:
            media = cast("EmbeddedMediaNode | None", rooms.hosted_media.engine)
        elif media := create_engine(plane.media_reports):
            media_nodes[name] = media
        plane.streams.expects_media |= "media" in self.ports.errors
        self.rooms, self.media, self._media_nodes = rooms, media, media_nodes
        if media is not None:
            undo.push_async_callback(media.close)
        self.address_watcher = AddressWatcher(self)
        self.engine_switch = EngineSwitch(self, engine_build if hosts_media else None)

        # Clients.
        gateway = self.gateway = ClientGateway(
            settings.gateway,
            plane.messages,
            token_in_query=settings.auth.token_in_query,
            anonymous_origins=settings.anonymous.origins,
            report_refusal=plane.record_gateway_refusal,
            may_read=None if rooms is None else rooms.forwarding.may_read,
            may_write=None if rooms is None else rooms.forwarding.may_write,
            ticket_secrets=-1 if worker is None else worker.ticket_secrets,
        )
        gateway.table.sends_keepalives = lambda: not plane.sessions.faults.active  # they would hide a partition
        gateway.table.may_defer_routine = True
        self.certificates = _create_certificate_manager(settings, worker, gateway)
        drain = self.drain = NodeDrain(live, plane.sessions, gateway, rooms, partial(tasks.start, name="drain"))
        plane.diagnostics.drain = drain.fail_health_checks_for
        self.machine_drain = None
        if handoff is not None:
            self.machine_drain = MachineDrain(live, drain, handoff, lambda: len(plane.sessions.sessions))
            handoff.drain = self.machine_drain

        # Other nodes.
        is_new = bool(worker and worker.invitation)
        self.cluster = self.other_nodes = self.gate = nodes = None
        if rooms is not None:
            self.cluster = create_membership(settings, name, lambda: node_vitals(self), is_new=is_new, worker=worker)
            nodes = self.other_nodes = LinkedClusterAdminClient(rooms, self.cluster, plane.sessions, worker)
            self.gate = JoinGate(settings, worker, self.cluster, rooms)
        self.turn = TurnDriver(self, rooms, lambda: self.media)
        drain.end_allocations = self.turn.drain

        # Parts that call admin operations, and also offer some. `create_admin` adds all operations to `door_api`.
        door_api = self.door_api = AdminApi((), plane.sessions.deliver_all, nodes, wide_names=settings.doors.livekit)
        self.recorders = RecorderManager(live, plane.sessions, gateway, lambda: drain.is_on, door_api.execute)
        mixes = self.recorders.mixes
        mixes.cluster = RecordingCluster(name, nodes.collect_replies if nodes else None, bool(nodes) and not is_new)
        mixes.eraser.follow(plane.register)
        recordings = plane.sessions.features.get(Recordings).controller
        recordings.unavailable_reason = self.recorders.why_no_recording
        recordings.check_capacity = self.recorders.check_capacity
        recordings.on_mix_requested = mixes.begin
        recordings.wait_until_stored = mixes.wait_until_stored
        recordings.why_no_upload = why_no_upload
        mixes.interrupted_id = recordings.interrupted_id
        self.finished_recordings = FinishedRecordings(mixes, plane.invitations)
        self.doors = ProtocolAdapters(
            settings.doors,
            gateway,
            plane,
            node=lambda: "" if self.cluster is None else self.cluster.node_id,
            ask_node=nodes.ask_node if nodes else None,
            administer=door_api.execute,
            open_rooms=OpenRoomLister(door_api.execute, nodes, lambda: door_api.why_unavailable()),
            create_agent_token=lambda identity, room, **grants: mint_for_room(
                live.auth, identity, room, time.time(), agent=True, **grants
            ),
            turn=self.turn,
            engine_refusal=self.engine_switch.refusal,
            ask_owner=nodes.ask_owner if nodes else None,
            open_recording=self.finished_recordings.open_file,
        )
        self.relay_doors = gateway.table.door = RelayDoors(
            gateway=gateway,
            relay=NameRelay(time.monotonic, is_clustered=False) if rooms is None else rooms.names,
            access=RelayAccess(plane, name, self.join_authorizer, lambda: rooms is not None and rooms.lacks_app),
            settings=live,
            others=self.doors.server,
            spawn=partial(tasks.start, name="handshake at a door"),
        )
        self.agents = AgentDispatcher(
            live,
            plane.sessions,
            time.monotonic,
            time.time,
            None
            if rooms is None
            else lambda room, request, on_reply: rooms.router.owner_requests.send_to_owner(room, request, on_reply),
            lambda: -math.inf if rooms is None else rooms.router.roster.disconnects_until,
            plane.verifier.is_key_withdrawn,
        )

        # Operators. Health checks, reports, metrics and reloads read the whole node, and only once it has started.
        self.health = HealthReport(lambda: find_issues(self))
        gateway.table.is_ready = lambda: self.health.why_not_ready() is None
        self.admin = create_admin(self)
        self._install_gate()

        def config_for(host: str | None) -> dict[str, Any]:
            return page_config(live.tree, gateway.address, worker, directory.nodes, host, self.turn.stun_urls)

        gateway.table.pages = GatewayPages(settings.http, config_for, gateway, settings.cluster.enabled).respond
        self.side_port = SidePortHttpServer(
            settings=settings.http,
            ready=self.health.why_not_ready,
            exporter=MetricsExporter(metric_sources(self)),
            page_config=config_for,
            admin=self.admin.api,
            remark=self.health.summary,
            is_late=lambda: self.lag.seconds > PROBE_LAG_SECONDS,
            gateway=gateway,
            worker=worker,
            in_cluster=settings.cluster.enabled,
        )
        self.reloader = SettingsReloader(self, source)

    def _install_gate(self) -> None:
        if self.gate is not None:
            self.gateway.table.why_unavailable = self.gate.reason_for_clients
            for api in filter(None, (self.door_api, self.admin.api)):
                api.why_unavailable = self.gate.reason_for_operators

    def release_locks(self, node: object) -> None:
        """Release the state directory that `node` has reserved, and the directories of former workers."""
        for directory in self._adopted_journals:
            StateLock.of(Path(directory)).release(node)
        self._adopted_journals = []
        if self.lock is not None:
            self.lock.release(node)

    def replace_engine(self, engine: EngineName) -> None:
        """Start another media engine, and report the previous one to its rooms as a lost media node.

        The caller must close the previous engine. Raises StartError, in which case nothing has changed.
        """
        if self.rooms is None:
            self.media = self._media_nodes[self.name] = self._create_engine(engine, self.plane.media_reports)
            self.plane.media_reports.media_node_lost(self.name)
        else:
            self.media = self._create_engine(engine, cast("MediaEventListener", self.rooms.hosted_media))
            self.rooms.router.replace_engine(self.media)

    def _create_first_engine(self, engine: EngineName, events: MediaEventListener) -> EmbeddedMediaNode | None:
        try:
            return self._create_engine(engine, events)
        except StartError as error:
            self.ports.tolerate("media", error)
            return None

    def _create_engine(self, engine: EngineName, events: MediaEventListener) -> EmbeddedMediaNode:
        from palaver.media import media_node, with_free_port  # the import takes a second
        from palaver.media.address_discovery import address_source

        settings = replace(with_free_port(self.live.tree), engine=engine)
        source = address_source(self.live.tree)
        is_explicit = self.ports.is_enabled  # in a web server, media.port is 0 unless the program has set it
        return media_node(
            settings,
            self.name,
            events,
            ipv6_prefix=self.live.gateway.ipv6_prefix,
            source=source,
            is_port_explicit=is_explicit,
        )
