"""Connection between a node's parts and the package `palaver.media.turn`, which is imported once some node has a TURN server."""

import ipaddress
import operator
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from palaver.cluster import ClusterMember
from palaver.node.membership import machines_of
from palaver.protocol.types import IceServer
from palaver.settings.addresses import can_bind

if TYPE_CHECKING:
    from palaver.core._native import TurnStats
    from palaver.gateway import ClientGateway
    from palaver.media import EmbeddedMediaNode
    from palaver.media.turn import ClusterNode, TurnService
    from palaver.node.cluster_rooms import RoomRouterDriver
    from palaver.node.membership import Membership
    from palaver.settings import LiveSettings, Worker
    from palaver.signaling.plane import SignalingPlane

TICK_SECONDS: Final = 1.0
"""Interval at which the counters of the TURN server are read, in seconds."""


class TurnDriver:
    """Adapter that keeps the TurnService and the other members up to date. `tick` must be called many times a second."""

    def __init__(
        self,
        *,
        live: LiveSettings,
        worker: Worker | None,
        plane: SignalingPlane,
        gateway: ClientGateway,
        cluster: Membership | None,
        rooms: RoomRouterDriver | None,
        media: Callable[[], EmbeddedMediaNode | None],
    ) -> None:
        self._live, self._worker, self._plane, self._gateway, self._cluster = live, worker, plane, gateway, cluster
        self._rooms = rooms
        self._service: TurnService | None = None
        self._media = media
        self._inputs: tuple[object, ...] = (None,)
        """Objects that the service was last updated from. Each is replaced when its content changes."""
        self._ticked_at = 0.0
        self._is_closed = False

    async def start(self, *, has_port: bool) -> None:
        """Start the server if turn.enabled is set. The gateway must listen already. Raises StartError."""
        if self._live.turn.enabled:
            await self._require_service().start_server(has_port=has_port)
            self._plane.streams.use_turn_server(self._find_ice_server)
            self._update()

    def join_cluster(self) -> None:
        """Offer the servers of other nodes. Must be called in the turn in which the rooms' router starts."""
        self._plane.streams.use_turn_server(self._find_ice_server)
        self._update()

    def _find_ice_server(self, room: str, identity: str, client: object) -> IceServer | None:
        service = self._current_service()
        return None if service is None else service.ice_server(room, identity, client)

    def ice_servers_without_room(self, identity: str, token_room: str, host: str, address: str) -> list[IceServer]:
        """Return the STUN and the TURN server for a client outside rooms, if there are any."""
        service = self._current_service()
        if service is None or (server := service.ice_server_without_room(identity, token_room, host, address)) is None:
            return []
        return [IceServer(urls), server] if (urls := _stun_urls(server.urls)) else [server]

    def seconds_without_relay(self, address: str) -> float | None:
        server = None if self._service is None else self._service.server
        return None if server is None else server.seconds_without_relay(address)

    def _current_service(self) -> TurnService | None:
        if self._is_closed:
            return None
        if (
            self._rooms is not None
            and self._rooms.has_started
            and self._rooms.router.roster.eligible is not self._inputs[-1]
        ):
            self._update_service()  # a member has come or gone since the last tick
        return self._service

    def accept_keys(self) -> None:
        """Accept the members' keys without waiting for a tick, because a client may already have credentials of a member."""
        if self._service is not None and self._rooms is not None and not self._is_closed:
            self._service.add_keys(self._rooms.statuses().values())

    def _require_service(self) -> TurnService:
        if self._service is None:
            from palaver.media.turn import TurnService

            self._service = TurnService(self._live, self._plane.sessions, self._gateway, store=self._plane.register)
        return self._service

    @property
    def _engine(self) -> tuple[str, ...]:
        return () if (media := self._media()) is None else media.all_addresses

    @property
    def _discovered(self) -> tuple[str, ...]:
        return () if (media := self._media()) is None else media.discovered_addresses

    def tick(self) -> None:
        if self._service is not None and (now := time.monotonic()) - self._ticked_at >= TICK_SECONDS:
            self._ticked_at = now
            self._service.tick()
            self._update()
        elif not all(map(operator.is_, self._read_inputs(), self._inputs, strict=False)):
            self._update()

    def _read_inputs(self) -> tuple[object, ...]:
        rooms = self._rooms
        statuses = rooms.router.roster.eligible if rooms is not None and rooms.has_started else None
        return self._live.tree, self._gateway.table.draining, self._engine, self._discovered, statuses

    def _update(self) -> None:
        if self._is_closed:
            return
        self._update_service()
        if self._rooms is not None and self._rooms.has_started:
            status = None if self._service is None else self._service.status
            self._rooms.router.roster.set_status(engine_addresses=self._engine, turn=status)
        self._inputs = self._read_inputs()

    def _update_service(self) -> None:
        rooms = self._rooms
        if rooms is not None and any(status.turn is not None for status in rooms.statuses().values()):
            self._require_service()
        if (service := self._service) is not None:
            public = (*self._discovered, *self._live.media.advertise)
            service.update(self._list_members(), self._engine, public, is_draining=self._gateway.table.draining)

    def _list_members(self) -> list[ClusterNode]:
        from palaver.media.turn import ClusterNode

        rooms, cluster = self._rooms, self._cluster
        if rooms is None or cluster is None or not rooms.has_started:
            return []
        hosts, statuses = _gossip_hosts(cluster), rooms.statuses()
        own_host = hosts.get(cluster.node_id, "")
        # Nodes behind one NAT announce the same address without sharing a host.
        has_own_host = bool(own_host) and can_bind(own_host)
        members = []
        for member in sorted(rooms.router.roster.members, key=lambda member: member.node):
            host, is_sibling = hosts.get(member.node, ""), rooms.is_sibling(member)
            is_local = (has_own_host and host == own_host) or (bool(host) and ipaddress.ip_address(host).is_loopback)
            if (worker := self._worker) is not None:  # with an invitation, the cluster consists of the workers
                is_sibling |= bool(worker.invitation) or (worker.in_web_server and is_local)
            members.append(ClusterNode(member, statuses[member.node], host, is_sibling or is_local, is_sibling))
        return members

    def drain(self) -> None:
        """End all allocations, so that their clients restart ICE with another server."""
        if self._service is not None:
            self._service.drain()

    @property
    def stats(self) -> TurnStats | None:
        """Counters of this node's server, at most TICK_SECONDS old. None without a server."""
        server = None if self._service is None else self._service.server
        return None if server is None else server.stats

    def stun_urls(self, host: str) -> list[str]:
        """Return the STUN URLs for a client that has connected to `host`, and has no credentials yet."""
        return [] if self._service is None else _stun_urls(self._service.urls_for(host))

    def own_ice_servers(self, host: str, identity: str) -> list[IceServer]:
        """Return this node's server as a client of `host` gets it, with credentials that belong to no room. Empty without one."""
        service = self._service
        if service is None or service.status is None or service.is_drained:
            return []
        urls = service.own_urls(host)
        return [service.sign(urls, "", identity)] if urls else []

    async def close(self) -> None:
        self._is_closed = True
        self._plane.streams.use_turn_server(None)
        if self._service is not None:
            await self._service.close()


def _stun_urls(turn_urls: list[str]) -> list[str]:
    return [f"stun:{url.removeprefix('turn:').partition('?')[0]}" for url in turn_urls if url.startswith("turn:")]


def _gossip_hosts(cluster: Membership) -> dict[str, str]:
    """Return the IP address at which each node gossips, by node id. Empty over NATS."""
    return machines_of(cluster) if isinstance(cluster, ClusterMember) else {}
