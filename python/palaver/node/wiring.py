"""Creation of all parts of a node, with their dependencies.

Lambdas can refer to parts that are created later, because they are only called afterwards.
"""

from __future__ import annotations

import random
import socket
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from palaver.doors import Doors
from palaver.gateway import ClientGateway
from palaver.http import KeySets, SidePort
from palaver.ledger import MemoryLedger, SqliteLedger
from palaver.node.admin import Admin, create_admin
from palaver.node.agents import AgentDispatcher
from palaver.node.cluster_rooms import ClusterRooms
from palaver.node.drain import NodeDrain
from palaver.node.event_delivery import create_webhooks
from palaver.node.health import HealthReport
from palaver.node.health_checks import find_issues
from palaver.node.membership import Membership, create_membership
from palaver.node.metrics import metric_sources
from palaver.node.page_config import page_config
from palaver.node.recorders import RecorderManager
from palaver.node.reload import SettingsReloader
from palaver.node.report import create_node_api, node_vitals
from palaver.node.state_lock import StateLock
from palaver.node.tasks import Tasks
from palaver.node.worker_handoff import WorkerHandoff
from palaver.observe import LoopLag, MetricsExporter, SpanExport
from palaver.rooms.session_manager import RandomBytePool
from palaver.settings import LiveSettings, Settings, Worker, rulings_file
from palaver.sharing.router import RoomRouter
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import MediaEvents, MediaNode
from palaver.signaling.tokens import mint_for_room
from palaver.version import VERSION
from palaver.webhooks import Webhooks
from palaver.webhooks.join_authorizer import JoinAuthorizer

if TYPE_CHECKING:
    from palaver.media import EmbeddedMediaNode


SHUFFLE_ORDERS: Final = 64
"""Number of different random orders of the nodes. A new order for each keepalive would cost a tenth of its processing time."""


@lru_cache(maxsize=16 * SHUFFLE_ORDERS)
def _shuffled_urls(doors: tuple[str, ...], host: str, _turn: int) -> list[str]:
    """Return the gateway URLs of all nodes in random order, for clients that have connected to `host`."""
    return [door.replace("{host}", host) for door in random.sample(doors, len(doors))]


class SingleNodeDirectory:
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


class ClusterDirectory(SingleNodeDirectory):
    """RoomDirectory of a node in a cluster. The router determines the owner of a room."""

    def __init__(self, node: str, wall: Callable[[], float], router: RoomRouter) -> None:
        super().__init__(node, wall)
        self._router = router

    def owner(self, room: str) -> tuple[str, int]:
        self._router.opened(room)
        return super().owner(room)

    def is_here(self, room: str) -> bool:
        return self._router.owns(room)

    def may_be_elsewhere(self) -> bool:
        return self._router.has_recent_loss

    def nodes(self, host: str) -> Sequence[str]:
        doors = self._router.client_urls
        return _shuffled_urls(doors, host, random.randrange(SHUFFLE_ORDERS)) if len(doors) > 1 else ()

    def closed(self, room: str) -> None:
        self._router.closed(room)


TICK_SECONDS: Final = 0.05
"""Interval for processing expired session timers, in seconds: a twentieth of the shortest time that users notice."""


@dataclass(frozen=True, slots=True)
class Parts:
    """All parts of a node. Metrics, health checks and reports read from here."""

    live: LiveSettings
    name: str
    worker: Worker | None
    lock: StateLock | None
    lag: LoopLag
    tasks: Tasks
    ledger: SqliteLedger | MemoryLedger
    spans: SpanExport | None
    webhooks: Webhooks | None
    doorman: JoinAuthorizer
    rooms: ClusterRooms | None
    directory: SingleNodeDirectory
    plane: SignalingPlane
    media: EmbeddedMediaNode | None
    gateway: ClientGateway
    doors: Doors
    drain: NodeDrain
    recorders: RecorderManager
    agents: AgentDispatcher
    cluster: Membership | None
    key_sets: KeySets
    health: HealthReport
    admin: Admin
    side_port: SidePort
    reloader: SettingsReloader

    @property
    def settings(self) -> Settings:
        return self.live.tree


def create_parts(settings: Settings, source: Callable[[], Settings] | None, worker: Worker | None) -> Parts:
    """Create a node, which locks its state directory but does not serve yet. Raises StartError and SettingsError."""
    live = LiveSettings(settings)
    name = settings.node.name or socket.gethostname()
    lag, tasks = LoopLag(TICK_SECONDS), Tasks()

    # Persistent state, and the delivery of events.
    directory_of_state = settings.node.state_dir
    lock = StateLock.of(Path(directory_of_state)) if directory_of_state else None
    if lock is not None:
        lock.acquire()
    ledger = SqliteLedger(rulings_file(settings, worker)) if directory_of_state else MemoryLedger()
    spans = SpanExport(settings.tracing, name) if settings.tracing.endpoint else None
    webhooks = create_webhooks(live, name, worker)
    doorman = JoinAuthorizer(lambda: live.auth)

    # Rooms, and media for rooms that other nodes own.
    is_first = worker is None or worker.number == 1
    carries_media, expects_media = settings.media.embedded, False
    if carries_media and settings.cluster.enabled and not is_first:
        from palaver.media import is_at_first_worker

        expects_media = is_at_first_worker(settings.media)
        carries_media = not expects_media

    def engine(events: MediaEvents) -> EmbeddedMediaNode | None:
        if not carries_media:
            return None
        from palaver.media import (  # only needed for media, and the import takes a second
            media_node,
            with_free_port,
        )

        return media_node(with_free_port(settings), name, events)

    rooms: ClusterRooms | None = None
    media_nodes: dict[str, MediaNode] = {}
    directory = SingleNodeDirectory(name, time.time)
    if settings.cluster.enabled:
        rooms = ClusterRooms(
            next_id=lambda: gateway.table.next_id(),
            read=lambda: gateway.table.read_deferred(),
            write=lambda: gateway.table.flush(),
            answer=lambda request, reply: admin.answer(request, reply),
            engine=engine,
            siblings=WorkerHandoff(worker, settings.gateway) if worker and worker.inboxes else None,
            weight=settings.cluster.weight,
        )
        media_nodes = rooms.router.media.by_node
        directory = ClusterDirectory(name, time.time, rooms.router)
    plane = SignalingPlane(
        settings,
        node=name,
        version=VERSION,
        directory=directory,
        media=media_nodes,
        ledger=ledger,
        clock=time.monotonic,
        wall=time.time,
        entropy=RandomBytePool(),
        spawn=tasks.spawn,
        drain=lambda seconds: drain.fail_health_checks_for(seconds),
        observer=None if webhooks is None else webhooks.observe,
        tracer=spans,
        forwarding=None if rooms is None else rooms.router,
        within=tasks.within(lambda: live.media.answer_seconds),
        join_policy=doorman,
        expects_media=expects_media,
        refetch_keys=lambda: key_sets.refresh_for_unknown_key(),
        why_no_recording=lambda: recorders.storage_problem,
    )
    if rooms is not None:
        media = cast("EmbeddedMediaNode | None", rooms.router.hosted_media.engine)
    elif media := engine(plane.media_reports):
        media_nodes[name] = media

    # Clients.
    gateway = ClientGateway(
        settings.gateway,
        plane.messages,
        token_in_query=settings.auth.token_in_query,
        is_ready=lambda: attention.why_not_ready() is None,
        report_refusal=plane.record_gateway_refusal,
        may_read=None if rooms is None else rooms.router.may_read,
        may_write=None if rooms is None else rooms.router.may_write,
    )
    doors = Doors(
        settings.doors,
        gateway,
        plane,
        node=lambda: cluster.node_id if cluster is not None else "",
        ask_node=lambda node, request: admin.ask_node(node, request),
        administer=lambda request: admin.rooms.execute(request),
        create_agent_token=lambda identity, room, **grants: mint_for_room(
            live.auth, identity, room, time.time(), agent=True, **grants
        ),
    )
    drain = NodeDrain(live, plane.sessions, gateway, rooms, tasks.spawn)
    recorders = RecorderManager(live, plane.sessions, gateway, drain)
    agents = AgentDispatcher(
        live,
        plane.sessions,
        time.monotonic,
        time.time,
        None if rooms is None else rooms.router.ask_owner,
    )
    key_sets = KeySets(settings.auth, plane.verifier.set_published_keys)

    # Other nodes, and operators.
    cluster: Membership | None = None
    if settings.cluster.enabled:
        is_new = bool(worker and worker.invitation)
        cluster = create_membership(
            settings,
            name,
            lambda: node_vitals(gateway, lag, len(plane.sessions.sessions), drain.is_on),
            is_new=is_new,
        )
    attention = HealthReport(lambda: find_issues(parts))
    admin = create_admin(
        plane,
        webhooks,
        drain,
        create_node_api(lambda: parts),
        cluster,
        rooms,
        (*doors.operations, *agents.operations),
    )
    side_port = SidePort(
        settings=settings.http,
        ready=attention.why_not_ready,
        exporter=MetricsExporter(metric_sources(lambda: parts, spans, cluster, rooms, webhooks)),
        page_config=lambda host: page_config(live.tree, gateway.address, worker, directory.nodes, host),
        admin=admin.api,
        remark=attention.summary,
        gateway=gateway,
    )
    reloading = SettingsReloader(
        live=live,
        source=source,
        plane=plane,
        gateway=gateway,
        side_port=side_port,
        key_sets=key_sets,
        cluster=cluster,
        attention=attention,
    )
    parts = Parts(
        live=live,
        name=name,
        worker=worker,
        lock=lock,
        lag=lag,
        tasks=tasks,
        ledger=ledger,
        spans=spans,
        webhooks=webhooks,
        doorman=doorman,
        rooms=rooms,
        directory=directory,
        plane=plane,
        media=media,
        gateway=gateway,
        doors=doors,
        drain=drain,
        recorders=recorders,
        agents=agents,
        cluster=cluster,
        key_sets=key_sets,
        health=attention,
        admin=admin,
        side_port=side_port,
        reloader=reloading,
    )
    return parts
