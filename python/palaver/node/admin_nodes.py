"""Requests from the admin API to other nodes: to the owner of a room, or to all nodes."""

import asyncio
import time
from collections.abc import Callable

from palaver.admin import AdminResponse, NodeRef, RoomLocation
from palaver.cluster.links.port import NO_OWNER, NodeIncarnation
from palaver.cluster.links.tcp import LINKABLE_STATUSES
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.clients.remote_clients import RemoteClient
from palaver.node.cluster_rooms import POLL_SECONDS, RoomRouterDriver, resolve_future
from palaver.node.membership import Membership, machines_of
from palaver.protocol.errors import ProtocolError
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.settings import Worker


class LinkedClusterAdminClient:
    """Access of the admin API to other nodes. Until the node has joined its cluster, all rooms count as owned by this node."""

    def __init__(
        self, rooms: RoomRouterDriver, membership: Membership, sessions: SessionManager, worker: Worker | None
    ) -> None:
        self._worker = worker
        self._rooms = rooms
        self._membership = membership
        self._sessions = sessions

    def this_node(self) -> NodeRef:
        return NodeRef(self._membership.node_id, self._membership.name)

    def location(self, room: Room) -> RoomLocation:
        router = self._rooms.router
        successor = router.replica_sender.holder(room.id)
        return RoomLocation(
            node=self.this_node(),
            successor=None if successor is None else self._linked_ref(successor),
            term=router.ownership.term(room.id),
            since=round(time.time() - time.monotonic() + room.opened_at),
        )

    def would_own(self, room: str) -> bool:
        return not self._rooms.has_started or self._rooms.router.ownership.is_first(room)

    def connected_node(self, session: SignalingSession) -> NodeRef | None:
        sink = session.sink
        if sink is None:
            return None
        return self._linked_ref(sink.home) if isinstance(sink, RemoteClient) else self.this_node()

    def confirm(self, room: str, confirmed: Callable[[], None]) -> None:
        local_room = self._sessions.rooms.get(room)
        if local_room is not None:
            local_room.log.stir()  # marks the room as changed, so that it is replicated again
        self._rooms.forwarding.confirm(room, confirmed)

    async def wait_after_stall(self) -> bool:
        if self._rooms.forwarding.may_read():
            return False
        while not self._rooms.forwarding.may_read():  # noqa: ASYNC110
            await asyncio.sleep(POLL_SECONDS)
        return self._rooms.router.has_stall_ended_links

    async def ask_owner(self, room: str, request: bytes, is_wanted: bool = False) -> AdminResponse | None:
        if not self._rooms.has_started or (
            self._rooms.router.ownership.owns(room) and room not in self._sessions.turns.operations
        ):
            return None
        future: asyncio.Future[tuple[NodeIncarnation | None, wire.ForwardedApiReply | None]] = asyncio.Future()
        self._rooms.router.owner_requests.send_to_owner(
            room, request, lambda owner, reply: resolve_future(future, (owner, reply)), is_wanted=is_wanted
        )
        owner, reply = await future
        if owner is None:
            raise ProtocolError("unavailable", "the node that owns the room cannot be reached right now")
        if owner == NO_OWNER or owner.node == self._membership.node_id:
            return None
        if reply is None:
            name = self._ref(owner.node).name or owner.node
            raise ProtocolError(
                "unavailable", f"{name} owns the room but has not answered; the request may have been carried out"
            )
        return AdminResponse(reply.status, reply.body)

    def other_nodes(self) -> list[NodeRef]:
        if not self._rooms.has_started:
            return []
        router = self._rooms.router
        # With `serve`, a node takes rooms over without a majority, too, but only after the wait that follows a start or stall.
        serves_anyway = self._sessions.settings.rooms.partition == "serve" and router.roster.is_settled
        has_taken_over = serves_anyway or not router.majority.is_minority
        statuses = LINKABLE_STATUSES - {"unreachable"} if has_taken_over else LINKABLE_STATUSES
        nodes = {member.node_id for member in self._membership.members() if member.status in statuses}
        nodes.update(member.node for member in router.roster.members)
        nodes.update(node.id for node in self.nodes_with_unknown_rooms())
        return [self._ref(node) for node in sorted(nodes) if node != self._membership.node_id]

    def nodes_with_unknown_rooms(self) -> list[NodeRef]:
        # With `refuse`, only the majority has open rooms, and a minority's requests fail anyway.
        if not self._rooms.has_started or self._sessions.settings.rooms.partition != "serve":
            return []
        lost = {member.node_id for member in self._membership.members() if member.status == "unreachable"}
        lost -= {member.node for member in self._rooms.router.roster.members}
        if len(lost) < 2:
            return []
        # A replica is at another node than its room, and on another machine if there is one.
        machines = machines_of(self._membership)
        lost_machines = {machines.get(node, node) for node in lost}
        is_one_other_machine = len(lost_machines) == 1 and machines[self._membership.node_id] not in lost_machines
        return [] if is_one_other_machine else [self._ref(node) for node in sorted(lost)]

    def other_workers(self) -> list[NodeRef]:
        if self._worker is None or not self._rooms.has_started:
            return []
        members = self._rooms.router.roster.members
        if self._worker.in_web_server:  # these workers have no supervisor that introduces them
            machines = machines_of(self._membership)
            nodes = [
                member.node for member in members if machines.get(member.node) == machines[self._membership.node_id]
            ]
        else:
            nodes = [member.node for member in members if self._worker.invitation or self._rooms.is_sibling(member)]
        return [self._ref(node) for node in sorted(nodes) if node != self._membership.node_id]

    def moving_rooms(self) -> list[str]:
        return self._rooms.router.rooms.moving_rooms() if self._rooms.has_started else []

    async def ask_node(self, node: str, request: bytes) -> AdminResponse | None:
        members = self._rooms.router.roster.members if self._rooms.has_started else ()
        return await self._ask(next((member for member in members if member.node == node), None), request)

    async def ask_others(self, request: bytes) -> list[tuple[NodeRef, AdminResponse | None]]:
        if not self._rooms.has_started:
            return []
        linked = {member.node: member for member in self._rooms.router.roster.members}
        others = [
            member.node_id
            for member in self._membership.members()
            if member.status in LINKABLE_STATUSES and member.node_id != self._membership.node_id
        ]
        responses = await asyncio.gather(*(self._ask(linked.get(node), request) for node in others))
        return [(self._ref(node), response) for node, response in zip(others, responses, strict=True)]

    async def collect_replies(self, request: bytes) -> list[AdminResponse | None]:
        return [response for _, response in await self.ask_others(request)]

    async def _ask(self, member: NodeIncarnation | None, request: bytes) -> AdminResponse | None:
        if member is None:  # unreachable or refused
            return None
        future: asyncio.Future[wire.ForwardedApiReply | None] = asyncio.Future()
        self._rooms.router.owner_requests.send(member, request, lambda reply: resolve_future(future, reply))
        reply = await future
        return None if reply is None else AdminResponse(reply.status, reply.body)

    def _linked_ref(self, member: NodeIncarnation) -> NodeRef:
        """Return the id and name of a member for an entry of a list. `_ref` would wait for the gossip thread each time."""
        name = self._rooms.router.roster.name_of(member)
        return NodeRef(member.node, name) if name else self._ref(member.node)

    def _ref(self, node: str) -> NodeRef:
        member = self._membership.member(node)
        return NodeRef(node, "" if member is None else member.name)
