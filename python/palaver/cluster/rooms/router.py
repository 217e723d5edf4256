"""Routing of clients to the owners of their rooms, from any node.

    forwarding = DeferredRoomRouter()                   # for the SignalingPlane; clients wait until `start`
    router = RoomRouter(plane=plane, links=links, …)   # once the node has links
    forwarding.start(router, plane.messages)
    router.roster.expect(nodes)                        # after every change of the membership

The caller must call `tick` about twenty times a second, handle client messages only while `may_read` returns True, and write to
clients only while `may_write` does.

After a stall of this process, other nodes may own its rooms. All messages from and to clients then
wait until all members have answered.
"""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any, Final, get_args

from palaver.cluster.links.indirect import IndirectLinks
from palaver.cluster.links.port import CallLater, CallSoon, Links, NodeIncarnation
from palaver.cluster.links.tickets import TicketGate
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.client_links import ClientTrafficLinks
from palaver.cluster.rooms.clients.proxies import (
    HEARTBEAT_FORWARD_SECONDS,
    MIN_HEARTBEAT_SECONDS,
    BufferedMessages,
    ClientProxies,
    ProcessHandoff,
)
from palaver.cluster.rooms.clients.remote_clients import RemoteClient, RemoteClients
from palaver.cluster.rooms.local_rooms import LocalRooms
from palaver.cluster.rooms.media.hosted_media import MediaRpcServer
from palaver.cluster.rooms.media.media_nodes import MediaNodes, engine_status
from palaver.cluster.rooms.media.media_placement import MediaPlacement
from palaver.cluster.rooms.media.remote_media_node import FutureLike
from palaver.cluster.rooms.names.relay import NameRelay
from palaver.cluster.rooms.owner_requests import OwnerRequestForwarder, RequestHandler
from palaver.cluster.rooms.ownership import Ownership
from palaver.cluster.rooms.records import BanReplication, RoomSetupReplication
from palaver.cluster.rooms.replica.replica_sender import ReplicaSender
from palaver.cluster.rooms.replica.replica_store import ReplicaStore
from palaver.cluster.rooms.roster import PROBE_NUMBER, STALL_SECONDS, NodeRoster
from palaver.cluster.rooms.voting.majority import Majority
from palaver.cluster.rooms.voting.voter_store import Voter
from palaver.features.leases.feature import Leases
from palaver.features.leases.reservations import LeaseRequest, VoteCallback
from palaver.native import HeartbeatReplyContext, ProcessStallDetector
from palaver.signaling.message_handler import SignalingMessageHandler
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import SOCKET_LOST, SOCKET_NODE_LOST, Connection, ForwardedClient, MediaNode

log = logging.getLogger(__name__)

MERGE_SECONDS: Final = 5.0
"""Time that the owners of a room get to find each other and merge after a partition, in seconds."""
MAX_BLOCKED_SECONDS: Final = 0.1
"""Time for which writes to clients may wait for replication before the rooms stop making further changes, in seconds."""
RELIEVING_WORKERS: Final = 3
"""Number of other workers from which they take all new rooms while the first one is busy with media. A call costs its room's
owner several times as much as its media node, so fewer workers would become the bottleneck themselves."""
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
        is_running: Callable[[NodeIncarnation], bool] = lambda member: False,
        is_routed: Callable[[Connection], bool] = lambda connection: False,
        has_time_for_sdp: Callable[[], bool] = lambda: True,
        client_url: str = "",
        name: str = "",
        voter: Voter,
        names: NameRelay | None = None,
        tickets: TicketGate | None = None,
        on_link_change: Callable[[], None] = lambda: None,
        on_status_change: Callable[[], None] = lambda: None,
        on_members: Callable[[frozenset[NodeIncarnation]], None] = lambda members: None,
    ) -> None:
        """Create a router, which `DeferredRoomRouter.start` connects to the links.

        The router keeps `media_nodes` up to date for signaling. `next_id` numbers connections. `read` handles client messages
        that waited while `may_read` returned False, and `write` sends data that waited while `may_write` did. `answer` handles
        admin requests from other nodes. `hand_off` passes clients to other processes on this machine. `is_sibling` tells
        whether a member is a worker of the same supervisor, and `is_running` whether the process of a member without a link still
        runs. `is_routed` tells whether a load balancer may have chosen this node by a client's room. `client_url` is the
        WebSocket URL that other nodes announce for this one. `names` gets the links, the members, and its own messages.
        `tickets` is the gate of the direct links.

        `on_link_change` is called when a link begins or ends, or after a stall; what follows advances with each `tick`.
        `on_status_change` is called after the members or their statuses have changed, before the next message of a member is
        handled, and then `on_members` with the linked members.
        """
        self._plane = plane
        self._is_sibling = is_sibling
        self._soon = soon
        self._clock = clock
        self.started_at = clock()
        self._read = read
        self._write = write
        self._stall_detector = ProcessStallDetector(clock, STALL_SECONDS)
        self.native_may_read: Callable[[], bool] = partial(self._stall_detector.guard, self.may_read)
        """Equivalent of `may_read` that runs Python code only after a stall."""
        self._buffered: list[tuple[NodeIncarnation, wire.Message]] | None = None
        """Messages about clients received since a stall. None while this node knows which rooms it owns."""
        self.has_stall_ended_links = False
        """Whether a link has ended during this node's latest stall, or before the node had recovered from it."""
        self._merged_by = float("-inf")
        """Time until which event logs keep acknowledged events for a merge."""
        self._blocked_since: float | None = None
        """Time since which `may_write` has returned False because of replication, or None."""
        self._pieces: dict[NodeIncarnation, bytearray] = {}
        """Received parts of messages that are too long for a link, by sender."""

        self._on_link_change, self._on_status_change, self._on_members = on_link_change, on_status_change, on_members
        self.has_news = False
        """Whether a member has sent a message since the last `tick`, which may have to send the answer."""

        links = self.links = IndirectLinks(links, later, clock, tickets)
        self._names, self._has_settled = names, False
        if names is not None:
            names.attach(links)
        self.replicas = ReplicaStore(links, lambda: plane.sessions.settings.limits, clock, plane.sessions.event_ids)
        self.roster = NodeRoster(
            links=links,
            later=later,
            clock=clock,
            on_change=self._membership_changed,
            is_in_sync=lambda: self.bans.is_in_sync and self.room_setup.is_in_sync,
            try_to_join=lambda: self.majority.try_to_join(),
            features=wire.FEATURES if voter.uses_consensus else wire.FEATURES - {wire.CONSENSUS},
            client_url=client_url,
            name=name,
        )
        self.majority: Majority = Majority(
            links=links,
            roster=self.roster,
            reservations=plane.sessions.features.get(Leases).reservations,
            voter=voter,
            writes=plane.writes,
            later=later,
            soon=soon,
            clock=clock,
            wall=plane.wall,
            random=random,
            on_change=self.roster.report_change,
            give_up_leases=lambda: self.rooms.give_up_leases(),
        )
        links.is_stopping = self.majority.is_stopping
        self.ownership = Ownership(links, plane.sessions, self.replicas, later, clock, self.roster, is_sibling)
        self.client_links = ClientTrafficLinks(links, self.replicas)
        self.replica_sender = ReplicaSender(
            links=links,
            client_links=self.client_links,
            sessions=plane.sessions,
            clock=clock,
            soon=soon,
            later=later,
            term_of=self.ownership.term,
            is_sibling=is_sibling,
        )
        self.remote_clients = RemoteClients(
            links=links,
            client_links=self.client_links,
            signaling=plane.messages,
            soon=soon,
            next_id=next_id,
            write=self.may_write,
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
            is_routed=is_routed,
        )
        self.owner_requests = OwnerRequestForwarder(self.ownership, answer, plane.room_queries.answer)
        self.bans = BanReplication(links, plane, clock, is_sibling, lambda: self.rooms.media.placement.machines)
        self.room_setup = RoomSetupReplication(links, plane.register, clock, is_sibling)
        self.bans.on_clock_step = self.room_setup.retry_declined
        self.hosted_media = hosted_media
        hosted_media.begin(links, plane)
        self.media = MediaNodes(
            by_node=media_nodes,
            ownership=self.ownership,
            plane=plane,
            hosted_media=hosted_media,
            placement=MediaPlacement(lambda: self.roster.statuses, clock, random),
            new_future=promise,
            is_running=is_running,
            has_time_for_sdp=has_time_for_sdp,
        )
        self.rooms = self.ownership.rooms = LocalRooms(
            plane=plane,
            ownership=self.ownership,
            replica_sender=self.replica_sender,
            remote_clients=self.remote_clients,
            owner_requests=self.owner_requests,
            media=self.media,
            majority=self.majority,
            soon=soon,
            is_sibling=is_sibling,
        )
        self._handlers = self._message_handlers()
        if hosted_media.engine is not None:
            self.roster.set_status(**engine_status(hosted_media.engine))
        self.rooms.announce_space()

    def _keep_logs_for_merge(self) -> None:
        """Keep acknowledged events while rooms may be open on two sides, and until these have merged.

        A node that has started during the partition has lost no member, and knows of the other side only from the list of voters.
        """
        now = self._clock()
        if not self.rooms.needs_majority and (self.has_recent_loss or self.majority.has_unreachable_voter):
            self._merged_by = now + MERGE_SECONDS
        self._plane.sessions.delivery.keeps_acknowledged = now < self._merged_by

    def tick(self) -> None:
        self.has_news = False
        self.check_stall()
        self.roster.settle_if_complete()
        self.majority.tick()
        self._keep_logs_for_merge()
        if self.majority.is_minority and self.roster.is_settled:
            self.rooms.give_up_leases()
        if self.roster.lacks_app and self.roster.is_settled:
            self.rooms.give_up_rooms()
        self.proxies.update_slow_clients()
        self.proxies.send_keepalives(self._clock())
        self.proxies.caches.set_behind(self._plane.is_behind)
        self.ownership.release_unopened()
        self.ownership.census.tick()
        self.rooms.announce_space(is_exact=not all(node.spare_sessions for node in self.roster.eligible.values()))
        self._announce_media_load()
        self.replica_sender.tick()
        if self._blocked_since is not None:
            self._resume_writing()
        self.bans.tick()
        self.room_setup.tick()
        self.rooms.partition_merger.merge_waiting()
        self.links.search_relays(self.roster.missing)

    def _announce_media_load(self) -> None:
        is_busy = self.hosted_media.is_busy and sum(map(self._is_sibling, self.roster.members)) >= RELIEVING_WORKERS
        if is_busy != self.roster.own_status.is_busy_with_media:
            self.roster.set_status(is_busy_with_media=is_busy)

    def check_stall(self) -> None:
        if self._stall_detector.check():
            self._recover()

    def _recover(self) -> None:
        """Start to buffer all messages about clients after a stall, because other nodes may own this node's rooms now."""
        if self.roster.recover():
            self._on_link_change()
            self.remote_clients.close_fast_paths()
            self.has_stall_ended_links &= self._buffered is not None
            self._buffered = self._buffered or []

    def _membership_changed(
        self, members: frozenset[NodeIncarnation], weights: dict[str, int], is_settled: bool
    ) -> None:
        self._on_status_change()
        self._on_members(members)
        if members:
            self._plane.sessions.event_ids.slot = self.roster.own_status.id_slot
        self.majority.refresh()
        self.rooms.set_members(members, weights, is_settled)
        self._has_settled |= is_settled
        if self._names is not None:
            self._update_names(self._names)
        if is_settled and self._buffered is not None:
            self._soon(self._resume_after_stall)

    def _update_names(self, names: NameRelay) -> None:
        """Pass the members to the relay of names. A stall changes nothing there, because the members still count on this node."""
        roster, statuses = self.roster, self.roster.statuses
        members = {m for m in roster.members if roster.has_feature(m, wire.NAMES) or not roster.has_status(m)}
        announced = (members | {self.links.me}) if self._has_settled else members
        names.set_members(members, {m for m in announced if statuses[m.node].weight}, self._has_settled)

    def _handle_name_message(self, member: NodeIncarnation, message: wire.NameMessage) -> None:
        if self._names is not None:
            self._names.handle(member, message)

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

    def replace_engine(self, engine: MediaNode) -> None:
        """Use another media engine. The owners of all rooms handle the previous engine as a lost media node."""
        self.roster.announce_new_engine(**engine_status(engine))
        self.media.replace_own_engine(engine)

    @property
    def has_recent_loss(self) -> bool:
        """Whether another node became unreachable within the resume grace period, so a client's session may still be there.

        A node that is added during a partition has seen no loss, and counts from its start. A restarted node does not, because
        the clients of a cluster that starts machine by machine would wait for sessions that no longer exist.
        """
        since = self._clock() - self._plane.sessions.settings.rooms.grace_ms / 1000
        is_new = self.started_at > since and not self.majority.voter.record.has_joined
        if is_new and self.majority.has_unreachable_voter:
            return True
        return any(lost_at > since for lost_at in (self.roster.lost_at | self.roster.returning).values())

    @property
    def is_recovering(self) -> bool:
        return self._buffered is not None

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
        if not may_write or self._blocked_since is not None:
            self._track_blocked_writes(may_write)
        return may_write

    def _track_blocked_writes(self, may_write: bool) -> None:
        """Pause the rooms while writes to clients have waited long for replication.

        Over NATS, every change blocks the writes for a round trip. Without a pause, steady changes would block them for good.
        """
        turns = self._plane.sessions.turns
        if may_write:
            self._blocked_since = None
            if turns.is_paused:
                turns.resume()
        elif self._blocked_since is None:
            self._blocked_since = self._clock()
        elif self._clock() - self._blocked_since > MAX_BLOCKED_SECONDS:
            turns.pause()

    # --- interface for the links ---

    def linked(self, member: NodeIncarnation) -> None:
        self.check_stall()
        self._on_link_change()
        self.client_links.add(member)
        self.majority.linked(member)
        self.roster.linked(member)
        self.media.linked(
            member
        )  # after the list of this node's rooms, which may make the member give up its own copies
        self.bans.linked(member)
        self.room_setup.linked(member)
        self.rooms.orphans.member_returned(member)
        self.rooms.partition_merger.member_returned()

    def unlinked(self, member: NodeIncarnation, is_complete: bool) -> None:
        self.check_stall()
        self._on_link_change()
        self._pieces.pop(member, None)
        self.has_stall_ended_links |= self._buffered is not None
        if self._buffered:  # The member sends its requests to the new owners again.
            self._buffered = [entry for entry in self._buffered if entry[0] != member]
        self.remote_clients.home_lost(member, SOCKET_LOST if is_complete else SOCKET_NODE_LOST)
        # While this node was stalled, the member may have continued alone.
        has_ended = is_complete and not self._stall_detector.has_recently_stalled
        self.replicas.unlinked(member, has_ended, self.roster.region_of(member))
        self.hosted_media.unlinked(member)
        self.media.unlinked(member, has_ended, self._stall_detector.has_recently_stalled)
        self.majority.unlinked(member, has_ended)
        self.roster.unlinked(member, has_ended)
        self.rooms.link_lost(member)
        self.bans.unlinked(member)
        self.room_setup.unlinked(member)
        self.proxies.link_lost(member)
        self.owner_requests.link_lost(member)
        self.rooms.partition_merger.link_lost(member)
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
        if member.node in self.roster.refused:  # the rest of what arrived together with its status
            return
        self.has_news = True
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
            wire.CensusSummary: ownership.census.handle_summary,
            wire.CensusTally: ownership.census.handle_tally,
            wire.OwnedRooms: ownership.resolve_conflicts,
            wire.ReplicaRequest: lambda member, message: ownership.send_replica(member, message.room),
            wire.ReplicaTransferEnd: lambda member, message: ownership.replica_received(member, message.room),
            wire.Handover: lambda member, message: ownership.accept_handover(message.room, member),
            wire.PlacesRequest: self.rooms.handle_places_request,
            wire.PlacesReply: self.rooms.handle_places_reply,
            wire.MergeOffer: self.rooms.partition_merger.receive,
            wire.MergeDone: self.rooms.partition_merger.confirmed,
            wire.ReplicaBatch: self.replicas.apply_batch,
            wire.ReplicaSlice: self.replicas.add_slice,
            wire.ReplicaConflict: self._handle_replica_conflict,
            wire.ReplicationAckRequest: lambda member, message: wire.send(
                self.links, member, wire.ReplicationAck(message.number)
            ),
            wire.ReplicationAck: self._handle_confirmation,
            wire.NodeStatus: self._update_status,
            **self.majority.handlers,
            wire.MediaRpcRequest: self.hosted_media.handle_call,
            wire.MediaRpcReply: self.media.handle_result,
            wire.MediaEvent: self.media.handle_event,
            wire.MediaReleased: lambda member, message: self.hosted_media.owner_left(member, message.room),
            wire.ForwardedApiRequest: self.owner_requests.handle_request,
            wire.ForwardedApiReply: self.owner_requests.handle_reply,
            wire.BanChecksums: self.bans.handle_sums,
            wire.BanRecordsRequest: self.bans.send_missing,
            wire.BanRecords: partial(self._handle_records, self.bans.handle_records),
            wire.RoomSetupChecksums: self.room_setup.compare_sums,
            wire.RoomSetupRecordsRequest: self.room_setup.send_missing,
            wire.RoomSetupRecords: partial(self._handle_records, self.room_setup.handle_records),
            **dict.fromkeys(get_args(wire.ReplicaUpdate), self.replicas.apply),
            **dict.fromkeys(get_args(wire.NameMessage), self._handle_name_message),
        }

    def _handle_records(
        self, handle: Callable[[NodeIncarnation, Any], None], member: NodeIncarnation, records: wire.Message
    ) -> None:
        handle(member, records)
        self.rooms.partition_merger.merge_waiting()

    def _attach_client(self, member: NodeIncarnation, message: wire.ClientAttached) -> None:
        if not self.ownership.owns(message.room):
            # The sender's cached owner is outdated. A new client is still attached, and forwarded from here.
            wire.send(self.links, member, wire.NotOwner(message.room))
            if message.last_seq is not None:  # the participant has moved with the room
                wire.send(self.links, member, wire.ClientRedirected(message.client))
                return
        self.remote_clients.attach(member, message)

    def _update_status(self, member: NodeIncarnation, status: wire.NodeStatus) -> None:
        if status.features >= wire.REQUIRED_FEATURES:
            self.media.update_status(member, status)
            self.roster.update_status(member, status)
        else:
            self._refuse(member)

    def _refuse(self, member: NodeIncarnation) -> None:
        """End all exchange with a process of a release before `wire.OLDEST_RELEASE`.

        Only the status reveals the release. Without an accepted status the member has no weight and no media engine, so this node
        has chosen it for nothing.
        """
        self.roster.refused.add(member.node)
        for room in self.replicas.rooms_of(member):  # the member continues these rooms, so they must not be taken over
            del self.replicas[room]
        self.links.refuse(member, f"the other node runs a release before {wire.OLDEST_RELEASE}")

    def _handle_replica_conflict(self, member: NodeIncarnation, message: wire.ReplicaConflict) -> None:
        self.replica_sender.mark_rejected(member, message.room)
        if self.ownership.owns(message.room):  # replies wait until the other owner has noticed this one
            self.ownership.announce(message.room)

    def _handle_confirmation(self, member: NodeIncarnation, message: wire.ReplicationAck) -> None:
        if message.number == PROBE_NUMBER:
            self.roster.probe_answered(member)
        else:
            self.replica_sender.confirmations.handle_confirmation(member, message.number)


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

    def has(self, connection: Connection) -> bool:
        return connection.id in (self._pending if self.router is None else self.router.proxies)

    def connections(self) -> list[Connection]:
        return [] if self.router is None else self.router.proxies.connections()

    def received_together(self, connection: Connection, messages: list[bytes]) -> None:
        if self.router is not None:
            self.router.proxies.received_together(connection, messages)
        else:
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
            self.router.owner_requests.ask(room, question, on_reply)

    def confirm(self, room: str, confirmed: Callable[[], None], is_join: bool = False) -> None:
        if self.router is None:
            confirmed()
            return
        if (
            self.router.rooms.needs_majority
        ):  # afterwards, because the successor may be replaced by one on the smaller side
            confirmed = partial(self.router.majority.confirm, confirmed)
        self.router.replica_sender.confirm(room, confirmed, is_join)

    def check_former_home(self, room: str, client: object) -> None:
        if self.router is not None and isinstance(client, RemoteClient):
            self.router.replica_sender.replace_if_silent(room, client.home)

    def is_closed_to(self, room: str, identity: str) -> bool:
        return self.router is not None and self.router.rooms.minority_gate.refuses(room, identity)

    def awaits_merge(self, room: str) -> bool:
        return self.router is not None and room in self.router.rooms.partition_merger.waiting

    def has_successor(self, room: str) -> bool:
        router = self.router
        return router is not None and any(node != router.links.me.node for node in router.roster.eligible)

    def claim_locally(self, room: str) -> bool:
        return self.router is not None and self.router.ownership.claim_locally(room)

    def can_relocate(self, room: str) -> bool:
        return self.router is not None and self.router.rooms.find_space(room) is not None

    def relocate(self, room: str) -> bool:
        return self.router is not None and self.router.rooms.relocate(room)

    def failover_urls(self) -> tuple[str, ...]:
        return () if self.router is None else self.router.roster.failover_urls

    def sort_by_distance(self, client: Connection, urls: Sequence[str]) -> Sequence[str]:
        """Move the URLs of nodes outside a client's region to the end, followed only by those of lost nodes."""
        if self.router is None or not (self.router.roster.spans_regions or self.router.roster.cut_off_urls):
            return urls
        home = client.home if isinstance(client, RemoteClient) else self.router.links.me
        distant = {url.replace("{host}", client.host) for url in self.router.roster.distant_urls(home)}
        lost = {url.replace("{host}", client.host) for url in self.router.roster.cut_off_urls}
        return sorted(urls, key=lambda url: (url in lost, url in distant))

    def why_no_majority(self) -> str:
        return "" if self.router is None else self.router.majority.why_no_majority()

    def why_no_grants(self) -> str:
        return "" if self.router is None else self.router.majority.why_no_grants()

    def vote(self, request: LeaseRequest, on_result: VoteCallback | None) -> None:
        assert self.router is not None, "rooms are only opened after `start`"
        if on_result is None:
            self.router.majority.notify(request)
        else:
            self.router.majority.vote(request, on_result)

    def has_lost_node(self, since: float, *, counts_closed_links: bool) -> bool:
        if (router := self.router) is None:
            return False
        is_cut_off_since_start = router.started_at > since and (
            router.majority.is_minority or bool(router.roster.missing)
        )
        lost = (
            router.roster.lost_at | router.roster.returning | (router.roster.closed_at if counts_closed_links else {})
        )
        return is_cut_off_since_start or any(lost_at >= since for lost_at in lost.values())

    def may_have_cut_off_clients(self, since: float) -> bool:
        router = self.router
        return router is not None and (router.majority.is_minority or router.roster.disconnects_until >= since)

    @property
    def is_recovering(self) -> bool:
        return self.router is not None and self.router.is_recovering

    @property
    def clock_lag(self) -> float:
        return 0.0 if self.router is None else self.router.bans.clock_lag

    def place_media(self, client: object, candidates: Collection[str], used: Mapping[str, int]) -> str:
        assert self.router is not None, "rooms are only opened after `start`"
        return self.router.media.choose_node(client, candidates, used)

    def owns(self, room: str) -> bool:
        return self.router is not None and self.router.ownership.owns(room)

    def may_read(self) -> bool:
        return self.router is None or self.router.may_read()

    def may_write(self) -> bool:
        return self.router is None or self.router.may_write()
