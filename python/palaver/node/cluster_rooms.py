"""Rooms of a node in a cluster: connection to the other nodes, hand-over in a drain, and the node's URL for clients."""

import asyncio
import ipaddress
import logging
import random
import time
from collections.abc import Callable
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

from palaver.base.net.turn_share import TurnShare
from palaver.base.storage.disk_access import DiskAccess
from palaver.base.storage.disk_threads import on_disk
from palaver.base.storage.private_file import is_stored
from palaver.cluster.links.port import NO_OWNER, NodeIncarnation
from palaver.cluster.links.tcp import ClusterLinks
from palaver.cluster.rooms.media.hosted_media import EngineFactory, MediaRpcServer
from palaver.cluster.rooms.names.relay import NAME_PREFIX, NameRelay
from palaver.cluster.rooms.owner_requests import RequestHandler
from palaver.cluster.rooms.roster import NodeRoster
from palaver.cluster.rooms.router import DeferredRoomRouter, RoomRouter
from palaver.cluster.rooms.voting.majority import Majority
from palaver.cluster.rooms.voting.voter_store import Voter
from palaver.cluster.rooms.wire import USER_TICKETS, NodeStatus
from palaver.core import events
from palaver.errors import SettingsError
from palaver.gateway import ClientGateway
from palaver.node.membership import InterNodeLinks, Membership, host_of, links_of, machines_of
from palaver.node.worker_handoff import SharedDrain, WorkerHandoff
from palaver.observe.load import Load
from palaver.settings import LiveSettings, Settings
from palaver.settings.addresses import url_host
from palaver.settings.workers import Worker
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import MediaNode

log = logging.getLogger(__name__)

APP_FILE: Final = "requires-app"
"""Name of an empty file in the state directory, by which a node remembers that its cluster has an application."""
RETRY_SECONDS: Final = 1.0
"""Delay before a failed search for a room's owner is repeated, in seconds."""
LAST_HANDOVER_SECONDS: Final = 2.0
"""Maximum time that a stopping node waits for another machine to take over its vote, in seconds."""
POLL_SECONDS: Final = 0.005
UPGRADE_POLL_SECONDS: Final = 0.1
TRANSLATION_SHARE_SECONDS: Final = 0.025
"""Time of each turn of the event loop in which this node translates SDP for other media nodes, in seconds."""
HANDOVER_SHARE_SECONDS: Final = 0.025
"""Time of each turn of the event loop in which a drain hands over the rooms that are due, in seconds."""
LIVING: Final = ("alive", "suspect")
"""Statuses of the members with which a node expects a link."""


class LoopTimers:
    """Timers on the running event loop, which `close` cancels. The loop may outlive the node."""

    def __init__(self) -> None:
        self._pending: dict[int, asyncio.TimerHandle] = {}
        self._numbers = count()
        self._is_closed = False

    def call_later(self, seconds: float, call: Callable[[], None]) -> None:
        if not self._is_closed:
            number = next(self._numbers)
            self._pending[number] = asyncio.get_running_loop().call_later(seconds, self._fire, number, call)

    def _fire(self, number: int, call: Callable[[], None]) -> None:
        del self._pending[number]
        call()

    def close(self) -> None:
        self._is_closed = True
        while self._pending:
            self._pending.popitem()[1].cancel()


class RoomRouterDriver:
    """Adapter that runs the RoomRouter in a real node: provides its links and timers, and passes on changes of the membership."""

    def __init__(
        self,
        engine: EngineFactory,
        worker_handoff: WorkerHandoff | None,
        settings: Settings,
        worker: Worker | None,
        app: tuple[str, ...],
    ) -> None:
        """`app` is the value for `NodeStatus.app`."""
        self.forwarding = DeferredRoomRouter()
        self.media_nodes: dict[str, MediaNode] = {}
        """Reachable media nodes by node id, which the router updates."""
        self.timers = LoopTimers()
        self.names = NameRelay(time.monotonic, is_clustered=True)
        self.hosted_media = MediaRpcServer(
            self.timers.call_later, _call_soon, self.forwarding.owns, engine, self.forwarding.may_read
        )
        self.links: InterNodeLinks | None = None
        self._worker_handoff = worker_handoff
        self._settings, self._worker = settings, worker
        self._weight = settings.cluster.weight
        self._location = settings.node.region, settings.cluster.zone
        self._has_worker_replicas = self._replicates_to_siblings = settings.gateway.worker_replicas
        self._app = app
        self._is_draining = False
        self._load = Load()
        self._cluster: Membership
        self._knows_all_members = False
        """Whether the node has joined the cluster or found itself alone. Before that, its list of members may be incomplete."""

    def start(
        self,
        *,
        cluster: Membership,
        plane: SignalingPlane,
        gateway: ClientGateway,
        handler: RequestHandler,
        voter: Voter,
        drain: SharedDrain | None,
        on_link_change: Callable[[], None],
        on_status_change: Callable[[], None],
    ) -> None:
        """Create the router and open the links. `cluster` must be running. `handler` answers other nodes' admin requests.

        `drain` is the drain of all workers of the machine. RoomRouter describes the two callbacks.
        """
        self._cluster = cluster
        self.links = links_of(cluster)
        if self._worker_handoff is not None:
            if isinstance(self.links, ClusterLinks):
                self._worker_handoff.share_memory(self.links)
            self._worker_handoff.start(self.links.me, gateway, plane.messages, drain)
        router = RoomRouter(
            plane=plane,
            links=self.links,
            media_nodes=self.media_nodes,
            hosted_media=self.hosted_media,
            later=self.timers.call_later,
            soon=_call_soon,
            clock=time.monotonic,
            random=random.random,
            next_id=gateway.table.next_id,
            promise=asyncio.get_running_loop().create_future,
            read=gateway.table.read_deferred,
            write=gateway.table.flush,
            answer=handler,
            hand_off=None if self._worker_handoff is None else self._worker_handoff.hand_over,
            is_sibling=self.is_sibling,
            is_routed=gateway.is_routed,
            is_running=self.links.is_running,
            has_time_for_sdp=TurnShare(seconds=TRANSLATION_SHARE_SECONDS).try_enter,
            client_url=client_url(self._settings, gateway.address[1], "" if gateway.is_mounted else cluster.advertised),
            name=cluster.name,
            voter=voter,
            names=self.names,
            tickets=self.links.tickets,
            on_link_change=on_link_change,
            on_status_change=on_status_change,
            on_members=(lambda members: None) if self._worker_handoff is None else self._worker_handoff.set_members,
        )
        router.roster.set_location(*self._location)
        self._announce_app(router.roster)
        self.forwarding.start(router, plane.messages)
        gateway.follow_router(router.native_may_read, router.may_write, router.roster.expects_resumes)
        if self._worker_handoff is not None:
            gateway.intake.steer_to(partial(self._worker_handoff.find_inbox, self._likely_owner))
            self._worker_handoff.set_members(router.roster.members)
            gateway.divert_while_draining(partial(self._worker_handoff.divert, lambda: router.roster.eligible))
        self.announce_capacity()
        cluster.on_event(self._handle_event)
        self._knows_all_members = not cluster.may_know_others
        self._update_members()

    def _likely_owner(self, hint: str) -> NodeIncarnation:
        """Return the member that should get the socket of a request, which names a room or a PeerJS id."""
        return self.names.owner_of(hint) if hint.startswith(NAME_PREFIX) else self.router.ownership.likely_owner(hint)

    def _announce_app(self, roster: NodeRoster) -> None:
        """Announce this node's App, and keep APP_FILE unless the cluster ends with the supervisor of its workers."""
        rule, directory = self._settings.cluster.app, self._settings.node.state_dir
        file = Path(directory, APP_FILE) if directory and not (self._worker and self._worker.invitation) else None
        was_required = False
        if file is not None:
            with DiskAccess(file):
                if rule == "none":
                    file.unlink(missing_ok=True)
                was_required = is_stored(file)
        roster.set_app(
            self._app, rule, was_required=was_required, on_required=lambda: file and on_disk(file, file.touch)
        )

    @property
    def has_started(self) -> bool:
        return self.forwarding.router is not None

    @property
    def lacks_app(self) -> bool:
        return self.has_started and self.router.roster.lacks_app

    @property
    def is_formed(self) -> bool:
        """Whether the living members, the links, the records and the voters all agree, in the view of this node."""
        if not self.has_started:
            return False
        living = {member.node_id for member in self._other_nodes() if member.proven_status in LIVING}
        return self.router.roster.is_complete(living) and self.router.majority.is_agreed

    def why_not_joined(self) -> str | None:
        """Return why this node has never had the records of its cluster, or None once it has joined."""
        return self.router.majority.why_not_joined() if self.has_started else "this node is starting"

    async def require_tickets_after_upgrade(self, settings: LiveSettings) -> None:
        """Admit only the nodes of this user as soon as no running member lacks a ticket because of its release."""
        roster, keeper = self.router.roster, self._cluster.keeper
        while not roster.has_answers or roster.has_member_without(USER_TICKETS):  # noqa: ASYNC110
            await asyncio.sleep(UPGRADE_POLL_SECONDS)
        try:
            await keeper.run_on_thread(keeper.require_tickets, lambda _: None)
        except (SettingsError, OSError) as error:
            log.warning("the end of the upgrade cannot be stored: %s", error)
        self._cluster.reconfigure(settings.tree.cluster)

    def _other_nodes(self) -> list[events.Member]:
        """Return the other members that support links, whatever their status."""
        own_id = self._cluster.node_id
        return [member for member in self._cluster.members() if member.node_id != own_id and may_link(member)]

    @property
    def has_other_nodes(self) -> bool:
        return self.has_started and any(member != self.router.links.me for member in self.router.roster.members)

    @property
    def router(self) -> RoomRouter:
        assert self.forwarding.router is not None, "the router exists only after `start`"
        return self.forwarding.router

    def is_sibling(self, member: NodeIncarnation) -> bool:
        """Return whether a member is another worker of the same supervisor."""
        return self._worker_handoff is not None and self._worker_handoff.is_sibling(member)

    def statuses(self) -> dict[str, NodeStatus]:
        """Return the latest statuses of this node and of the linked members, by node id. Empty before `start`."""
        return self.router.roster.statuses if self.has_started else {}

    def majority(self) -> Majority | None:
        return self.router.majority if self.has_started else None

    def set_draining(self, draining: bool, *, with_siblings: bool = False) -> None:
        """Set whether the node drains, and announce its capacity. A draining node accepts no new rooms and no media.

        `with_siblings`: the other workers drain too, even if they have not announced that yet.
        """
        self._is_draining = draining
        # A worker that drains alone needs replicas to hand its rooms over.
        self._replicates_to_siblings = not with_siblings if draining else self._has_worker_replicas
        self.announce_capacity()

    def tick(self, load: Load) -> None:
        """Tick the router, and announce this node's load if it has changed."""
        self.router.tick()
        if load != self._load:
            self._load = load
            self.announce_capacity()

    def announce_capacity(self) -> None:
        """Announce this node's load, and its capacity for rooms and media."""
        if not self.has_started:
            return
        load, takes_media = self._load, self.hosted_media.engine is not None and not self._is_draining
        self.router.rooms.replicates_to_siblings = self._replicates_to_siblings
        self.router.roster.set_status(
            weight=0 if self._is_draining else self._weight,
            media_capacity=int(takes_media),
            load=load.percent,
            is_full=load.is_full,
            scarcest_resource=load.resource,
        )

    async def hand_over(self, seconds: float) -> bool:
        """Move the rooms of this node to others, spread over `seconds`. Return whether any room was moved.

        Each room is due at a fixed time, so a busy node, whose turns are long, moves several rooms in each turn.
        """
        rooms = [*self.router.rooms.open_rooms] if self.has_started else []
        share, began, moved = TurnShare(time.perf_counter, HANDOVER_SHARE_SECONDS), time.monotonic(), 0
        for number, room in enumerate(rooms, 1):
            await share.wait()
            while self.router.replica_sender.is_transferring(room):  # `hand_over` would send the rest in one turn
                ended: asyncio.Future[None] = asyncio.Future()
                self.router.replica_sender.after_transfer(room, partial(resolve_future, ended, None))
                await ended
            while not self.router.may_read():  # noqa: ASYNC110  # after a stall, links may have ended unnoticed
                await asyncio.sleep(POLL_SECONDS)
            moved += self.router.rooms.hand_over(room)
            if (ahead := began + seconds * number / len(rooms) - time.monotonic()) > 0:
                await asyncio.sleep(ahead)
        return moved > 0

    async def finish_handovers(self) -> None:
        """Wait until the rooms of this node, including those that members have sent meanwhile, are safe at other nodes."""
        for _ in self.router.rooms.finish_handovers(self.router.may_read) if self.has_started else ():
            await asyncio.sleep(POLL_SECONDS)

    @property
    def replicated(self) -> frozenset[str]:
        """Rooms with a replica on another node, which continues them when this node stops."""
        if not self.has_started:
            return frozenset()
        return frozenset(room for room in self.router.rooms.open_rooms if self.router.replica_sender.holder(room))

    async def is_elsewhere(self, room: str) -> bool:
        """Return whether another node owns the room. Waits until the owner is known."""
        while True:
            found: asyncio.Future[NodeIncarnation | None] = asyncio.Future()
            self.router.ownership.find(room, partial(resolve_future, found), is_wanted=False)
            if (owner := await found) is not None:
                return owner not in (NO_OWNER, self.router.links.me)
            await asyncio.sleep(RETRY_SECONDS)

    async def stop(self) -> None:
        if self.links is not None:
            if self.has_started:
                await hand_over_vote(self.router.majority)
                self.router.majority.close()
            if self._worker_handoff is not None:
                self._worker_handoff.stop()
            if self.has_started:
                self.router.replicas.clear()
            await self.links.stop()

    def announce_stop(self) -> None:
        """Tell the leader before the drain that this node stops, or the node with the longest drain would get all votes."""
        if self.has_started:
            self.router.majority.leave()

    def _handle_event(self, event: events.Event) -> None:
        match event:
            case events.ViewChanged():
                self._update_members()
            case events.Joined() | events.Alone():
                self._knows_all_members = True
                self._update_members()
            case events.Stopped():
                self.router.replicas.clear()

    def _update_members(self) -> None:
        """Pass the current members and their machines to the router."""
        machines = machines_of(self._cluster)
        self.router.rooms.set_machines(machines, machines[self._cluster.node_id])
        if not self._knows_all_members:
            return
        others = self._other_nodes()
        # A node that has just started also waits for "unreachable" members before it owns rooms: they may have returned.
        awaited = LIVING if self.router.roster.is_settled else (*LIVING, "unreachable")
        expected = {member.node_id for member in others if member.proven_status in awaited}
        unreachable = sum(member.proven_status == "unreachable" for member in others if member.node_id not in expected)
        self.router.roster.expect(expected, unreachable)


async def hand_over_vote(majority: Majority) -> None:
    """Wait until the machines that stay have taken over this machine's vote and leadership, as far as they can."""
    majority.leave()
    deadline = time.monotonic() + LAST_HANDOVER_SECONDS
    while majority.awaits_handover and time.monotonic() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(POLL_SECONDS)


def resolve_future[T](future: asyncio.Future[T], result: T) -> None:
    if not future.done():  # the waiting task may have been cancelled
        future.set_result(result)


def _call_soon(call: Callable[[], object]) -> None:
    asyncio.get_running_loop().call_soon(call)


def may_link(member: events.Member) -> bool:
    """Return whether a member supports links. Programs with `AsyncCluster` do not."""
    return member.takes_links or member.address is None  # unknown until its record arrives


def client_url(settings: Settings, port: int, gossip: str) -> str:
    """Return the URL at which clients reach a node: gateway.url, or one derived from its gossip address. Empty if unknown.

    On loopback, all nodes are on one machine, and `{host}` is a placeholder for the host that the client uses.
    """
    gateway = settings.gateway
    if gateway.url or not gossip:
        return gateway.url
    host = host_of(gossip)
    if ipaddress.ip_address(host).is_loopback:
        return settings.gateway_url_at(f"{{host}}:{port}")
    if settings.has_gateway_tls or ipaddress.ip_address(gateway.host).is_loopback:
        return ""  # certificates and proxies need a host name, which is unknown here
    return settings.gateway_url_at(f"{url_host(host)}:{port}")
