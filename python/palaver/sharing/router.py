"""Routing of clients to the owners of their rooms, from any node.

Also selects successors for replicas, and hands rooms over when this node drains.

    forwarding = DeferredRoomRouter()                   # for the SignalingPlane; clients wait until `start`
    router = RoomRouter(plane=plane, links=links, …)   # once the node has links
    forwarding.start(router, plane.messages)
    router.roster.expect(nodes)                        # after every change of the membership

The caller must call `tick` about twenty times a second, handle client messages only while `may_read` returns True, and write to
clients only while `may_write` does.

After a stall of this process, other nodes may own its rooms. All messages from and to clients then
wait until all members have answered.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, get_args

from msgspec.structs import replace

from palaver.links.indirect import IndirectLinks
from palaver.links.port import NO_OWNER, CallLater, CallSoon, Links, NodeIncarnation
from palaver.native import HeartbeatReplyContext, ProcessStallDetector
from palaver.rooms.replica import Snapshot, take_snapshot
from palaver.sharing import placement, wire
from palaver.sharing.client_links import ClientTrafficLinks
from palaver.sharing.clients.proxies import (
    HEARTBEAT_FORWARD_SECONDS,
    MIN_HEARTBEAT_SECONDS,
    BufferedMessages,
    ClientProxies,
    ProcessHandoff,
)
from palaver.sharing.clients.remote_clients import RemoteClient, RemoteClients
from palaver.sharing.media.hosted_media import MediaRpcServer
from palaver.sharing.media.media_nodes import MediaNodes
from palaver.sharing.media.media_placement import MediaPlacement
from palaver.sharing.media.remote_media_node import FutureLike
from palaver.sharing.owner_requests import OwnerReplyCallback, OwnerRequestForwarder, RequestHandler
from palaver.sharing.ownership import Ownership
from palaver.sharing.records import BanReplication, RoomSetupReplication
from palaver.sharing.replica.replica_sender import ReplicaSender, is_large
from palaver.sharing.replica.replica_store import Replica, ReplicaStore
from palaver.sharing.roster import PROBE_NUMBER, STALL_SECONDS, NodeRoster
from palaver.sharing.takeover import OrphanedReplicas, PartitionMerger, ReleaseReason, TakeoverLog, TakeoverReason
from palaver.signaling.message_handler import SignalingMessageHandler
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import SOCKET_LOST, SOCKET_NODE_LOST, Connection, ForwardedClient, MediaNode

log = logging.getLogger(__name__)

REPLICATION_DELAY_SECONDS: Final = 0.25
"""Delay before a room that was taken over after a failure is replicated, in seconds, so that its participants get their replies
first."""
CLIENT_MESSAGES: Final = (
    wire.MessagesFromClient,
    wire.ClientAttached,
    wire.ClientDetached,
    wire.ClientBackpressure,
    wire.ForwardedApiRequest,
)
"""Messages that other nodes send on behalf of clients and operators. They are buffered after a stall, until the owners are
known."""


class RoomRouter:
    """This node's part in all rooms of the cluster. Receives every message from other nodes and dispatches it."""

    def __init__(
        self,
        *,
        plane: SignalingPlane,
        links: Links,
        media_nodes: dict[str, MediaNode],
        hosted_media: MediaRpcServer,
        later: CallLater,
        soon: CallSoon,
        clock: Callable[[], float],
        random: Callable[[], float],
        next_id: Callable[[], int],
        promise: Callable[[], FutureLike],
        read: Callable[[], object],
        write: Callable[[], object],
        answer: RequestHandler,
        hand_off: ProcessHandoff | None,
        is_sibling: Callable[[NodeIncarnation], bool] = lambda member: False,
        client_url: str = "",
        name: str = "",
    ) -> None:
        """Create a router, which `DeferredRoomRouter.start` connects to the links.

        The router keeps `media_nodes` up to date for signaling. `next_id` numbers connections. `read` handles client messages
        that waited while `may_read` returned False, and `write` sends data that waited while `may_write` did. `answer` handles
        admin requests from other nodes. `hand_off` passes clients to other processes on this machine. `is_sibling` tells
        whether a member is a worker of the same supervisor. `client_url` is the WebSocket URL that other nodes announce for this
        one.
        """
        self._plane = plane
        self._later = later
        self._soon = soon
        self._clock = clock
        self._read = read
        self._write = write
        self._is_sibling = is_sibling
        self.replicates_to_siblings = True
        """Whether workers of the same supervisor may be successors. Applies from the next change of members or weights."""
        self._remote_nodes: frozenset[str] = frozenset()
        """Ids of the nodes that are known to run on other machines, which are preferred for replicas. A link can open before
        gossip reports the machine of a node."""
        self._stall_detector = ProcessStallDetector(clock, STALL_SECONDS)
        self.native_may_read: Callable[[], bool] = partial(self._stall_detector.guard, self.may_read)
        """Equivalent of `may_read` that runs Python code only after a stall."""
        self._buffered: list[tuple[NodeIncarnation, wire.Message]] | None = None
        """Messages about clients received since a stall. None while this node knows which rooms it owns."""
        self._pieces: dict[NodeIncarnation, bytearray] = {}
        """Received parts of messages that are too long for a link, by sender."""

        links = self.links = IndirectLinks(links, later, clock)
        self.replicas = ReplicaStore(links, lambda: plane.sessions.limits, clock)
        self.roster = NodeRoster(
            links=links,
            later=later,
            clock=clock,
            on_change=self._membership_changed,
            is_in_sync=self._is_in_sync,
            client_url=client_url,
            name=name,
        )
        self.ownership = Ownership(links, self, self.replicas, later, clock, self.roster)
        self.client_links = ClientTrafficLinks(links, self.replicas)
        self.replica_sender = ReplicaSender(
            links=links,
            client_links=self.client_links,
            sessions=plane.sessions,
            clock=clock,
            soon=soon,
            term_of=self.ownership.term,
            supports=self.roster.supports,
            is_sibling=is_sibling,
        )
        self.remote_clients = RemoteClients(
            links=links,
            client_links=self.client_links,
            signaling=plane.messages,
            soon=soon,
            next_id=next_id,
            write=self.may_write,
            reads_shared_frames=lambda home: self.roster.supports(home, wire.SHARED_FRAMES),
        )
        caches = HeartbeatReplyContext(
            lambda: self.roster.client_urls,
            clock,
            plane.wall,
            plane.router.calls,
            HEARTBEAT_FORWARD_SECONDS,
            MIN_HEARTBEAT_SECONDS,
        )
        self.proxies = ClientProxies(
            links=links,
            client_links=self.client_links,
            ownership=self.ownership,
            signaling=plane.messages,
            soon=soon,
            caches=caches,
            hand_off=hand_off,
        )
        self.owner_requests = OwnerRequestForwarder(
            links, self.ownership, later, answer, self._answer_client, plane.sessions.turns
        )
        self.orphans = OrphanedReplicas(links.me, self.replicas, self.owner_requests, later, self.return_suspended)
        self.partition_merger = PartitionMerger(links, self.ownership, self._merge, clock)
        self.takeovers = TakeoverLog(later)
        self.bans = BanReplication(links, plane.administration, plane.rulings, clock)
        self.room_setup = RoomSetupReplication(links, plane.register, clock)
        self.hosted_media = hosted_media
        hosted_media.begin(links, plane)
        self.media = MediaNodes(
            by_node=media_nodes,
            links=links,
            ownership=self.ownership,
            plane=plane,
            hosted_media=hosted_media,
            placement=MediaPlacement(lambda: self.roster.statuses, clock, random),
            later=later,
            new_future=promise,
        )
        self._handlers = self._message_handlers()
        if hosted_media.engine is not None:
            self.roster.set_status(pipe_addresses=hosted_media.engine.pipe_addresses)
        self.announce_space()

    def tick(self) -> None:
        self.check_stall()
        self.roster.settle_if_complete()
        self.proxies.update_slow_clients()
        self.ownership.release_unopened()
        self.ownership.census.tick()
        self.announce_space()
        self.replica_sender.send_changes()
        self.bans.tick()
        self.room_setup.tick()
        self.links.search_relays(self.roster.missing)

    def check_stall(self) -> None:
        if self._stall_detector.check():
            self._recover()

    def _recover(self) -> None:
        """Start to buffer all messages about clients after a stall, because other nodes may own this node's rooms now."""
        if self.roster.recover():
            self.remote_clients.close_fast_paths()
            self._buffered = self._buffered or []

    def _is_in_sync(self) -> bool:
        return self.bans.is_in_sync and self.room_setup.is_in_sync

    def _resume_after_stall(self) -> None:
        """Handle the messages that were buffered since a stall, now that the owners of all rooms are known."""
        if self._buffered is None or not self.roster.is_settled:
            return
        buffered, self._buffered = self._buffered, None
        for member, message in buffered:
            self._dispatch(member, message)
        self._plane.sessions.turns.wake()
        self._read()
        self._resume_writing()

    def set_capacity(self, weight: int, media: int) -> None:
        """Set this node's share of rooms and the free capacity of its media engine; see `wire.NodeStatus`."""
        self.roster.set_capacity(weight, media)

    def replace_engine(self, engine: MediaNode) -> None:
        """Use another media engine. The owners of all rooms handle the previous engine as a lost media node."""
        self.roster.announce_new_engine(engine.pipe_addresses)
        self.media.replace_own_engine(engine)

    def set_machines(self, machines: Mapping[str, str], own: str) -> None:
        """Record on which machine each node runs, by node id. `own` is this node's machine."""
        self.media.placement.machines = machines
        self._remote_nodes = frozenset(node for node, machine in machines.items() if machine != own)

    def ask_owner(self, room: str, request: bytes, on_reply: OwnerReplyCallback) -> None:
        """Send an admin request to the owner of a room; see `OwnerRequestForwarder.send_to_owner`."""
        self.owner_requests.send_to_owner(room, request, on_reply)

    def owns(self, room: str) -> bool:
        return self.ownership.owns(room)

    @property
    def has_recent_loss(self) -> bool:
        """Whether another node became unreachable within the resume grace period, so a client's session may still be there."""
        since = self._clock() - self._plane.sessions.settings.grace_ms / 1000
        return any(lost_at > since for lost_at in self.roster.lost_at.values())

    @property
    def clock_skew(self) -> float:
        """Offset of this node's clock from most other nodes, in seconds; 0.0 if below MAX_CLOCK_SKEW_SECONDS.

        With two nodes, both report a difference.
        """
        skews = self.bans.clock_skews.values()
        return -max(skews, key=abs) if 2 * len(skews) > len(self.roster.members) else 0.0

    def may_read(self) -> bool:
        """Return whether this node may handle client messages and room timers, which it must not directly after a stall.

        After a result of False, the router calls `read` when they may be handled again.
        """
        if self._stall_detector.check():
            self._recover()
        return self._buffered is None

    def may_write(self) -> bool:
        """Send pending changes to the successors, and return whether queued data may now be written to clients.

        After a result of False, the router calls `write` when writing is possible again. Frames for clients of other nodes are
        also sent here: after the replicated changes, and in the same packet if there is only one other node.
        """
        if not self.may_read():
            return False
        if not self.replica_sender.blocked:
            self.replica_sender.queue_changes()
            if len(self.client_links) == 1:
                self.remote_clients.flush()
        if may_write := self.replica_sender.flush():
            self.remote_clients.flush()
        return may_write

    # --- interface for the room directory ---

    def opened(self, room: str) -> None:
        self.hosted_media.close_room(room)
        self.ownership.opened(room)
        self.replica_sender.opened(room)

    def closed(self, room: str) -> None:
        self.ownership.closed(room, self.replica_sender.successor(room))
        self.replica_sender.drop_replicas(room)

    # --- interface for Ownership ---

    @property
    def epoch(self) -> int:
        return self._plane.sessions.epoch

    def raise_epoch(self, epoch: int) -> None:
        self._plane.sessions.raise_epoch(epoch)

    def announce_space(self) -> None:
        # Each room that this node has won has a place reserved for the client that asked for it.
        sessions, reserved = self._plane.sessions, self.ownership.unopened_count
        has_room = len(sessions.rooms) + reserved < sessions.limits.rooms
        spare = sessions.limits.sessions - len(sessions.sessions) - reserved
        self.roster.set_spare_sessions(max(spare, 0) if has_room else 0)

    def open_replica(self, replica: Replica) -> None:
        snapshot, reason = replica.snapshot(with_participants=False), self._takeover_reason(replica.owner)
        room = snapshot.room.id
        if reason != "lost":  # The old owner is still running and delivers its events to observers itself.
            snapshot = replace(snapshot, undelivered_events={})
        self._plane.continue_room(
            snapshot,
            replica.clock_offset,
            fell_silent=replica.is_owner_unreachable,
            participants=replica.participant_records(),
            on_open=partial(self.hosted_media.release, room),
        )
        self.ownership.opened(room)
        self._plane.sessions.turns.after_operation(room, partial(self._replicate_restored, room, reason))
        self.takeovers.record_takeover(room, len(replica.participants), replica.owner, reason)

    def _replicate_restored(self, room: str, reason: TakeoverReason) -> None:
        if reason == "drain":  # The only replica has just become the room, and a drain must not put rooms at risk.
            self.replica_sender.opened(room)
            self._soon(self.replica_sender.send_changes)
        else:
            self._later(REPLICATION_DELAY_SECONDS, partial(self.replica_sender.opened, room))

    def merge_replica(self, replica: Replica) -> None:
        self._merge(replica.snapshot(), replica.clock_offset)

    def _takeover_reason(self, owner: NodeIncarnation) -> TakeoverReason:
        if owner == self.links.me:
            return "cut"
        return "drain" if owner in self.roster.members else "lost"

    def is_vacant(self, room: str) -> bool:
        local_room = self._plane.sessions.rooms.get(room)  # None: the room is about to be opened.
        return local_room is not None and all(
            participant.session.sink is None for participant in local_room.participants.values()
        )

    def surrender(self, room: str, owner: NodeIncarnation) -> None:
        local_room = self._plane.sessions.find_room(room)
        if local_room is None:  # the room was being closed
            return
        self._plane.sessions.deliver_all()
        self.partition_merger.send(owner, take_snapshot(local_room))
        self._release_room(owner, room, "parted")
        self.replica_sender.drop_replicas(room)

    def replicate_again(self, room: str) -> None:
        local_room = self._plane.sessions.rooms.get(room)
        if local_room is not None:
            self.replica_sender.send_complete(local_room)
            self._plane.streams.take_control(local_room)  # the other owner may have controlled the room's media

    def return_suspended(self, room: str, owner: NodeIncarnation) -> None:
        replica = self.replicas.pop(room, None)
        if replica is not None:
            self.partition_merger.send(owner, replica.snapshot(), replica.clock_offset)

    def _merge(self, snapshot: Snapshot, clock_offset: float) -> None:
        """Merge state from the other side of a partition into a room of this node."""
        room, sessions = snapshot.room.id, self._plane.sessions
        if sessions.find_room(room) is not None:
            self._plane.merge_rooms(snapshot, clock_offset)
        else:  # The room has no other owner any more.
            release = partial(self.hosted_media.release, room)
            self._plane.continue_room(snapshot, clock_offset, on_open=release)
            self.ownership.opened(room)
            sessions.turns.after_operation(room, partial(self.replica_sender.opened, room))

    @property
    def open_rooms(self) -> Iterable[str]:
        """Rooms that this node owns and has opened or is restoring."""
        sessions = self._plane.sessions
        return sessions.rooms | sessions.turns.operations

    def hand_over(self, room: str, target: NodeIncarnation | None = None, reason: ReleaseReason = "drain") -> bool:
        """Transfer a room to `target`, by default its successor, and redirect its participants. Return False if there is none.

        Clients connected to other nodes notice nothing, because these nodes forward them to the new owner.
        """
        local_room = self._plane.sessions.find_room(room)
        if local_room is None or not self.owns(room):
            return False
        self.replica_sender.begin(local_room, target)
        self.replica_sender.finish_transfer(room)
        successor = self.replica_sender.successor(room)
        if successor is None:
            return False
        self._plane.sessions.deliver_all()
        self.replica_sender.send_changes()
        term = self.ownership.term(room)
        self.ownership.hand_over(room, successor)
        if not self.replica_sender.is_accepted(room):
            self.surrender(room, successor)
            return True
        self.replica_sender.stop(room)
        if not is_large(local_room):  # the snapshot of a large room would block this node
            drop_replica = self.orphans.keep_for_handover(local_room, successor, term)
            self.replica_sender.confirmations.request(successor, [(room, drop_replica)])
        self.remote_clients.redirect(local_room)
        self._release_room(successor, room, reason)
        return True

    def find_space(self, room: str) -> NodeIncarnation | None:
        """Return a member that has places for all participants of a room and one more, or None. The room need not be open."""
        local_room, successor = self._plane.sessions.rooms.get(room), self.replica_sender.holder(room)
        others = self._eligible_members()
        if local_room is not None and is_large(local_room):  # a complete replica for another node would block this one
            others = {node: status for node, status in others.items() if successor and node == successor.node}
        needed = 1 if local_room is None else len(local_room.participants) + 1
        candidates = placement.relocation_candidates(others, self.roster.own_status.region, needed)
        node = placement.choose(room, candidates, "" if successor is None else successor.node)
        return next((member for member in self.roster.members if member.node == node), None)

    def relocate(self, room: str) -> bool:
        """Give up a room for whose next participant this node has no place. Return False if no other node has enough places."""
        target = self.find_space(room)
        if target is None:
            return False
        self.announce_space()
        if room in self._plane.sessions.rooms:
            return self.hand_over(room, target, "full")
        self.ownership.closed(room)
        return True

    def _eligible_members(self) -> placement.Statuses:
        return {node: status for node, status in self.roster.eligible.items() if node != self.links.me.node}

    def _successor_candidates(self) -> placement.Candidates:
        others, own = self._eligible_members(), self.roster.own_status
        siblings = {member.node for member in self.roster.members if self._is_sibling(member)}
        if not self.replicates_to_siblings:
            others = {node: status for node, status in others.items() if node not in siblings}
        return placement.successor_candidates(others, own, others.keys() - self._remote_nodes, siblings)

    def _release_room(self, owner: NodeIncarnation, room: str, reason: ReleaseReason) -> None:
        participants = len(self._plane.sessions.rooms[room].participants)
        self.takeovers.record_release(room, participants, owner, reason)
        self.media.release_room(room)
        self._plane.sessions.hand_over(room)

    def _membership_changed(
        self, members: frozenset[NodeIncarnation], weights: dict[str, int], is_settled: bool
    ) -> None:
        refuses = self._plane.sessions.settings.partition == "refuse"
        self.ownership.set_members(members, weights, is_settled, refuses and self.roster.is_minority)
        self.replica_sender.set_members(members, self._successor_candidates(), self.roster.legacy_members)
        if self.ownership.is_cut_off:
            for room in [*self.open_rooms]:
                self._suspend(room)
        else:
            self.orphans.set_members(members)
        if is_settled and self._buffered is not None:
            self._soon(self._resume_after_stall)

    def _suspend(self, room: str) -> None:
        """Close a room on the smaller side of a partition and keep its state as a replica. The other side may continue it."""
        sessions = self._plane.sessions
        local_room = sessions.find_room(room)
        if local_room is None:  # the room was being closed
            return
        sessions.deliver_all()
        region = self.roster.own_status.region
        self.replicas.store(self.links.me, take_snapshot(local_room), self.ownership.term(room), region)
        self.ownership.release(room)
        self.replica_sender.drop_replicas(room)
        self._release_room(self.links.me, room, "cut")

    # --- interface for signaling ---

    def ask(self, room: str, question: bytes, on_reply: Callable[[bytes | None], None]) -> None:
        """Send a client's query to the owner of a room. `on_reply` receives the answer, or None after a timeout."""

        def handle_reply(owner: NodeIncarnation | None, reply: wire.ForwardedApiReply | None) -> None:
            if owner in (NO_OWNER, self.links.me):
                on_reply(self._answer_client(question))
            else:
                on_reply(None if reply is None else reply.body)

        self.owner_requests.send_to_owner(room, question, handle_reply, by_client=True)

    def sort_by_distance(self, client: Connection, urls: Sequence[str]) -> Sequence[str]:
        """Move the URLs of nodes outside a client's region to the end."""
        if not self.roster.spans_regions:
            return urls
        home = client.home if isinstance(client, RemoteClient) else self.links.me
        distant = {url.replace("{host}", client.host) for url in self.roster.distant_urls(home)}
        return sorted(urls, key=distant.__contains__)

    def _answer_client(self, question: bytes) -> bytes:
        return self._plane.room_queries.answer(question, self._clock())

    # --- interface for the links ---

    def linked(self, member: NodeIncarnation) -> None:
        self.check_stall()
        self.client_links.add(member)
        self.media.linked(member)
        self.roster.linked(member)
        self.bans.linked(member)
        self.room_setup.linked(member)
        self.orphans.member_returned(member)

    def unlinked(self, member: NodeIncarnation, is_complete: bool) -> None:
        self.check_stall()
        self._pieces.pop(member, None)
        if self._buffered:  # The member sends its requests to the new owners again.
            self._buffered = [entry for entry in self._buffered if entry[0] != member]
        self.remote_clients.home_lost(member, SOCKET_LOST if is_complete else SOCKET_NODE_LOST)
        # While this node was stalled, the member may have continued alone.
        has_ended = is_complete and not self._stall_detector.has_recently_stalled
        self.replicas.unlinked(member, has_ended, self.roster.region_of(member))
        self.hosted_media.unlinked(member)
        self.media.unlinked(member, has_ended, self._stall_detector.has_recently_stalled)
        self.roster.unlinked(member, has_ended)
        self.bans.unlinked(member)
        self.room_setup.unlinked(member)
        self.proxies.link_lost(member)
        self.owner_requests.link_lost(member)
        self.partition_merger.link_lost(member)
        del self.client_links[member]
        self._resume_writing()

    def drained(self, member: NodeIncarnation) -> None:
        self.replica_sender.drained(member)
        self._resume_writing()

    def _resume_writing(self) -> None:
        if self.may_write():
            self._write()

    def received(self, member: NodeIncarnation, messages: list[bytes]) -> None:
        self.check_stall()
        link = self.client_links[member]
        for message in messages:
            if not link.take(message):
                self._dispatch(member, wire.decode(message))

    def _dispatch(self, member: NodeIncarnation, message: wire.Message | None) -> None:
        if message is None:
            log.debug("a message from a newer release was ignored", extra={"member": member.node})
        elif self._buffered is not None and isinstance(message, CLIENT_MESSAGES):
            self._buffered.append((member, message))
        else:
            self._handlers[type(message)](member, message)

    def _handle_piece(self, member: NodeIncarnation, piece: wire.MessageFragment) -> None:
        pieces = self._pieces.setdefault(member, bytearray())
        pieces += piece.payload
        if piece.is_last:
            self._dispatch(member, wire.decode(bytes(self._pieces.pop(member))))

    def _message_handlers(self) -> dict[type[wire.Message], Callable[[NodeIncarnation, Any], object]]:
        """Return the handlers by message type. A table is faster than a `match` statement, which takes up to 16 µs."""
        remote_clients, proxies, ownership = self.remote_clients, self.proxies, self.ownership
        return {
            wire.MessageFragment: self._handle_piece,
            wire.MessagesFromClient: remote_clients.received,
            wire.FramesToClient: proxies.send_frames,
            wire.FramesToClients: proxies.send_shared_frames,
            wire.ClientAttached: self._attach_client,
            wire.ClientDetached: remote_clients.detach,
            wire.ClientBackpressure: remote_clients.set_slow,
            wire.CloseClient: proxies.close,
            wire.ClientRedirected: proxies.redirect,
            wire.OwnerQuery: ownership.handle_query,
            wire.OwnerReply: ownership.handle_reply,
            wire.OwnershipClaim: ownership.handle_claim,
            wire.ClaimReply: ownership.handle_claim_reply,
            wire.NotOwner: ownership.handle_not_owner,
            wire.CensusMarker: ownership.census.handle_marker,
            wire.CensusReport: ownership.census.handle_report,
            wire.OwnedRooms: ownership.resolve_conflicts,
            wire.ReplicaRequest: lambda member, message: ownership.send_replica(member, message.room),
            wire.ReplicaTransferEnd: lambda member, message: ownership.replica_received(member, message.room),
            wire.Handover: lambda member, message: ownership.accept_handover(message.room, member),
            wire.MergeOffer: self.partition_merger.receive,
            wire.MergeDone: self.partition_merger.confirmed,
            wire.ReplicaBatch: self.replicas.apply_batch,
            wire.ReplicaSlice: self.replicas.add_slice,
            wire.ReplicaConflict: lambda member, message: self.replica_sender.mark_rejected(member, message.room),
            wire.ReplicationAckRequest: lambda member, message: self._reply(
                member, wire.ReplicationAck(message.number)
            ),
            wire.ReplicationAck: self._handle_confirmation,
            wire.NodeStatus: self._update_status,
            wire.MediaRpcRequest: self.hosted_media.handle_call,
            wire.MediaRpcReply: self.media.handle_result,
            wire.MediaEvent: self.media.handle_event,
            wire.MediaReleased: lambda member, message: self.hosted_media.owner_left(member, message.room),
            wire.ForwardedApiRequest: self.owner_requests.handle_request,
            wire.ForwardedApiReply: self.owner_requests.handle_reply,
            **dict.fromkeys((wire.BanChecksums, wire.BanRecordsRequest, wire.BanRecords), self.bans.handle_message),
            **dict.fromkeys(
                (wire.RoomSetupChecksums, wire.RoomSetupRecordsRequest, wire.RoomSetupRecords),
                self.room_setup.handle_message,
            ),
            **dict.fromkeys((wire.ReplicaChange, *get_args(wire.ReplicaUpdate)), self.replicas.apply),
        }

    def _attach_client(self, member: NodeIncarnation, message: wire.ClientAttached) -> None:
        if not self.owns(message.room):
            # The sender's cached owner is outdated. A new client is still attached, and forwarded from here.
            self._reply(member, wire.NotOwner(message.room))
            if message.last_seq is not None:  # the participant has moved with the room
                self._reply(member, wire.ClientRedirected(message.client))
                return
        self.remote_clients.attach(member, message)

    def _update_status(self, member: NodeIncarnation, status: wire.NodeStatus) -> None:
        self.media.update_status(member, status)
        self.roster.update_status(member, status)

    def _handle_confirmation(self, member: NodeIncarnation, message: wire.ReplicationAck) -> None:
        if message.number == PROBE_NUMBER:
            self.roster.probe_answered(member)
        else:
            self.replica_sender.confirmations.handle_confirmation(member, message.number)

    def _reply(self, member: NodeIncarnation, message: wire.Message) -> None:
        self.links.send(member, wire.encode(message))


class DeferredRoomRouter:
    """Facade through which signaling and the gateway use the RoomRouter, which exists only once the node has joined its cluster.

    Until `start`, this node owns no rooms, and clients that ask for one wait in a queue.
    """

    def __init__(self) -> None:
        self.router: RoomRouter | None = None
        self._pending: dict[int, tuple[ForwardedClient, BufferedMessages]] = {}
        """Clients that wait for the router, with the messages that they have sent since, by connection id."""

    def start(self, router: RoomRouter, signaling: SignalingMessageHandler) -> None:
        """Open the router's links, and forward the waiting clients."""
        self.router = router
        router.links.listen(router)
        pending, self._pending = self._pending, {}
        for client, buffered in pending.values():
            router.proxies.forward(client)
            if buffered:  # through signaling, because the client may have joined its room already
                signaling.received_together(client.connection, buffered)

    def forward(self, client: ForwardedClient) -> None:
        if self.router is None:
            self._pending[client.connection.id] = client, BufferedMessages()
        else:
            self.router.proxies.forward(client)

    def received_together(self, connection: Connection, messages: list[bytes]) -> None:
        if self.router is not None:
            self.router.proxies.received_together(connection, messages)
        elif connection.id in self._pending:
            _, buffered = self._pending[connection.id]
            buffered.add(connection, messages)

    def disconnected(self, connection: Connection, code: int) -> None:
        if self.router is None:
            self._pending.pop(connection.id, None)
        else:
            self.router.proxies.disconnected(connection, code)

    def ask(self, room: str, question: bytes, on_reply: Callable[[bytes | None], None]) -> None:
        if self.router is None:
            on_reply(None)
        else:
            self.router.ask(room, question, on_reply)

    def confirm(self, room: str, confirmed: Callable[[], None]) -> None:
        if self.router is None:
            confirmed()
        else:
            self.router.replica_sender.confirm(room, confirmed)

    def confirm_join(self, room: str, confirmed: Callable[[], None]) -> None:
        if self.router is None:
            confirmed()
        else:
            self.router.replica_sender.confirm_join(room, confirmed)

    def has_successor(self, room: str) -> bool:
        router = self.router
        return router is not None and any(node != router.links.me.node for node in router.roster.eligible)

    def claim_locally(self, room: str) -> bool:
        return self.router is not None and self.router.ownership.claim_locally(room)

    def can_relocate(self, room: str) -> bool:
        return self.router is not None and self.router.find_space(room) is not None

    def relocate(self, room: str) -> bool:
        return self.router is not None and self.router.relocate(room)

    def sort_by_distance(self, client: Connection, urls: Sequence[str]) -> Sequence[str]:
        return urls if self.router is None else self.router.sort_by_distance(client, urls)

    def may_unlist(self, room: str) -> bool:
        successor = None if self.router is None else self.router.replica_sender.successor(room)
        return self.router is None or successor is None or self.router.roster.supports(successor, wire.AUDIENCE)

    @property
    def is_minority(self) -> bool:
        return self.router is not None and self.router.roster.is_minority

    def place_media(self, client: object, candidates: Collection[str], used: Mapping[str, int]) -> str:
        assert self.router is not None, "rooms are only opened after `start`"
        return self.router.media.choose_node(client, candidates, used)

    def owns(self, room: str) -> bool:
        return self.router is not None and self.router.ownership.owns(room)

    def may_read(self) -> bool:
        return self.router is None or self.router.may_read()

    def may_write(self) -> bool:
        return self.router is None or self.router.may_write()
