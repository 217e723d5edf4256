"""Media nodes of a cluster: placement of rooms, and handling of lost nodes."""

import math
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, cast

from palaver.cluster.links.port import HEARTBEAT_SECONDS, MAX_STALL_SECONDS, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.clients.remote_clients import RemoteClient
from palaver.cluster.rooms.media.hosted_media import MediaRpcServer, deliver_event
from palaver.cluster.rooms.media.media_placement import MediaPlacement
from palaver.cluster.rooms.media.remote_media_node import FutureLike, RemoteMediaNode
from palaver.cluster.rooms.media.rpc import EVENTS
from palaver.cluster.rooms.ownership import Ownership
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import MediaNode

REMOVAL_DELAY_AFTER_STALL_SECONDS: Final = 1.0
"""Time that a disconnected media node gets to reconnect if this process has just stalled, in seconds. The stall has probably
closed the link, and the media node still works."""

RELINK_SECONDS: Final = 2.0
"""Time after a media node's return in which the end of its link does not mean the end of its process, in seconds. Direct and
indirect links compete then, and one side closes the loser."""

RESTART_GRACE_SECONDS: Final = 5.0
"""Delay before clients are notified of a lost media node if there is no other, in seconds. The node may be restarting."""


def engine_status(engine: MediaNode) -> dict[str, object]:
    """Return the fields of `wire.NodeStatus` that depend on the node's media engine."""
    features = wire.FEATURES | {wire.TRANSLATED_SDP} if getattr(engine, "is_native", False) else wire.FEATURES
    return {"pipe_addresses": engine.pipe_addresses, "features": features}


@dataclass(eq=False, repr=False, kw_only=True)
class MediaNodes:
    """Registry of the cluster's media nodes. Places participants, and notifies the rooms when a node is lost.

    A media engine forwards without Python. So a media node without a link is lost only when its process gives no sign of life
    (`is_running`), or after MAX_STALL_SECONDS.
    """

    by_node: dict[str, MediaNode]
    ownership: Ownership
    plane: SignalingPlane
    hosted_media: MediaRpcServer
    placement: MediaPlacement
    new_future: Callable[[], FutureLike]
    is_running: Callable[[NodeIncarnation], bool]
    has_time_for_sdp: Callable[[], bool]
    """Function that returns whether this turn of the event loop has time to translate an SDP. Otherwise the media node, which
    queues negotiations, translates the SDP."""

    def __post_init__(self) -> None:
        self.links, self.later = self.ownership.links, self.ownership.later
        if self.hosted_media.engine is not None:
            self.by_node[self.links.me.node] = self.hosted_media.engine
        self._remote_nodes: dict[NodeIncarnation, RemoteMediaNode] = {}
        self._engine_generations: dict[str, int] = {}
        """Last announced `NodeStatus.engine_generation` by node id."""
        self._unreachable: dict[NodeIncarnation, float] = {}
        """Time at which the link has ended, by media node that is still in use."""
        self._returned_at: dict[NodeIncarnation, float] = {}
        self.plane.streams.is_stalled = lambda node: any(member.node == node for member in self._unreachable)
        self.plane.streams.reachability.machine_of = lambda node: self.placement.machines.get(node, node)
        self._unreported_losses: set[str] = set()
        """Lost nodes whose clients have not been notified, because there is no other media node yet."""

    def choose_node(self, client: object, candidates: Collection[str], used: Mapping[str, int]) -> str:
        """Return the id of the media node for a participant. See `ClientForwarder.place_media` for the arguments.

        A call without a client is only a question, and does not count as a placement.
        """
        home = client.home.node if isinstance(client, RemoteClient) else self.links.me.node
        choose = self.placement.choose if client is None else self.placement.place
        return choose(home, candidates, used)

    def replace_own_engine(self, engine: MediaNode) -> None:
        """Use another engine in this process, and notify the rooms that the previous one has served."""
        self.hosted_media.replace_engine(engine)
        self.by_node[self.links.me.node] = engine
        self.plane.media_reports.media_node_lost(self.links.me.node)

    # --- membership ---

    def update_status(self, member: NodeIncarnation, status: wire.NodeStatus) -> None:
        """Add a member that announces a media engine. Stop using a draining member at once if there is another media node.

        A member that has replaced its engine counts as a lost media node and a new one.
        """
        if status.engine_generation != self._engine_generations.get(member.node, 0):
            self._engine_generations[member.node] = status.engine_generation
            self._remove(member)
        if not status.media_capacity:
            if len(self.by_node) > 1:
                self._remove(member)
        elif member in self._remote_nodes:
            self._remote_nodes[member].pipe_addresses = status.pipe_addresses
        else:
            for former_process in [former for former in self._remote_nodes if former.node == member.node]:
                self._remove(former_process)
            remote_node = RemoteMediaNode(
                self.links, member, status.name, self.ownership.term, self.new_future, status.pipe_addresses
            )
            if wire.TRANSLATED_SDP in status.features:
                remote_node.may_translate = self.has_time_for_sdp
            self._remote_nodes[member] = remote_node
            self.by_node[member.node] = cast("MediaNode", remote_node)
            if len(self.by_node) == 1:
                self.plane.streams.on_first_node_added()
            for node in [*self._unreported_losses]:
                self._report_loss(node)

    def linked(self, member: NodeIncarnation) -> None:
        """Restore control of the rooms' media at a reconnected media node, and repeat its unanswered commands."""
        if self._unreachable.pop(member, None) is not None:
            remote_node = self._remote_nodes[member]
            remote_node.is_reachable, self._returned_at[member] = True, self.ownership.clock()
            rooms = self.resynchronize(member, self.plane.sessions.rooms)
            remote_node.retry_pending(lambda room: room not in rooms)

    def resynchronize(self, member: NodeIncarnation, names: Iterable[str]) -> Collection[str]:
        """Take control of the media of those rooms that use a member's engine, and return the names of these rooms."""
        remote_node, sessions = self._remote_nodes.get(member), self.plane.sessions
        if remote_node is None:
            return ()
        rooms = {
            name: room
            for name in names
            if (room := sessions.rooms.get(name)) is not None and member.node in room.media.nodes()
        }
        for name in rooms:
            remote_node.hold(name)
        for name, room in rooms.items():
            self.plane.streams.take_control(room)
            sessions.turns.after_operation(name, partial(remote_node.release_hold, name))
        return rooms

    def unlinked(self, member: NodeIncarnation, has_ended: bool, has_stalled: bool) -> None:
        """Remove a media node whose link has closed, unless only its event loop stalls.

        `has_ended`: its process has exited. `has_stalled`: this process has just stalled.
        """
        is_relinking = self.ownership.clock() < self._returned_at.pop(member, -math.inf) + RELINK_SECONDS
        if has_ended and not is_relinking:
            self._remove(member)
        elif member in self._remote_nodes:
            self._remote_nodes[member].link_lost()
            lost_at = self._unreachable[member] = self.ownership.clock()
            delay = REMOVAL_DELAY_AFTER_STALL_SECONDS if has_stalled or is_relinking else 0.0
            self.later(delay, partial(self._check_unreachable, member, lost_at, math.inf))

    def _check_unreachable(self, member: NodeIncarnation, lost_at: float, due: float) -> None:
        """Remove a media node without a link, or check it again later. `due` is the planned time of a repeated check."""
        if self._unreachable.get(member) != lost_at:
            return
        now = self.ownership.clock()
        is_late = now > due + 2 * HEARTBEAT_SECONDS  # this process has stalled, and has asked for no sign of life
        if now >= lost_at + MAX_STALL_SECONDS or not (is_late or self.is_running(member)):
            self._remove(member)
        else:
            delay = REMOVAL_DELAY_AFTER_STALL_SECONDS if is_late else HEARTBEAT_SECONDS
            self.later(delay, partial(self._check_unreachable, member, lost_at, now + delay))

    def _remove(self, member: NodeIncarnation) -> None:
        self._unreachable.pop(member, None)
        remote_node = self._remote_nodes.pop(member, None)
        if remote_node is None:
            return
        del self.by_node[member.node]
        for room in self.plane.sessions.rooms.values():
            if member.node in room.media.nodes():
                remote_node.release_room(room.id)
        remote_node.fail_pending()
        self._unreported_losses.add(member.node)
        if self.by_node:
            self._report_loss(member.node)
        else:
            self.plane.streams.on_last_node_lost(member.node)
            self.later(RESTART_GRACE_SECONDS, lambda: self._report_loss(member.node))

    def _report_loss(self, node: str) -> None:
        if node in self._unreported_losses:
            self._unreported_losses.remove(node)
            self.plane.media_reports.media_node_lost(node)

    def release_room(self, id: str) -> None:
        """Stop controlling a room's media. The next owner may continue with the same media nodes."""
        room = self.plane.sessions.rooms[id]
        for node in room.media.nodes():
            media_node = self.by_node.get(node)
            if isinstance(media_node, RemoteMediaNode):
                media_node.release_room(id)
            elif media_node is not None:
                handles = [
                    room.media.handle(participant, transport)
                    for participant in room.participants.values()
                    if participant.media_at == node
                    for transport in participant.transports
                ]
                self.hosted_media.keep_room(id, handles)
        room.media.router = None

    # --- messages from media nodes ---

    def handle_result(self, member: NodeIncarnation, message: wire.MediaRpcReply) -> None:
        if member in self._remote_nodes:
            self._remote_nodes[member].handle_result(message)

    def handle_event(self, member: NodeIncarnation, message: wire.MediaEvent) -> None:
        event = EVENTS.get(message.event)
        call = None if event is None else event.decode(message.arguments)
        if call is not None:
            deliver_event(self.plane, member.node, message.event, call)
