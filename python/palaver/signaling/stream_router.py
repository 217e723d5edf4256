"""Placement of participants on media nodes, their moves after failures, and registration of their tracks at those nodes."""

import logging
import math
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import chain
from typing import Any, Final

from palaver.base.construction import part_of_node
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.session import RoomInfoResult, RoomProperties
from palaver.protocol.types import CallKind, IceServer
from palaver.rooms.media_router import RoomMediaRouter
from palaver.rooms.participant import Participant
from palaver.rooms.rights import is_anonymous
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.tracks import BACKUP_SUFFIX, Consumer, Producer, WebRtcTransport
from palaver.rooms.turns import Steps, in_steps
from palaver.settings import LiveSettings
from palaver.signaling.ice_servers import ice_servers
from palaver.signaling.media_reachability import MAX_MOVES, MediaReachability
from palaver.signaling.ports import MediaNode, SfuTransportId

log = logging.getLogger(__name__)

SHARED_TRANSPORTS: Final = ("livekit", "livekit-subscriber")
"""Ids of the transports of LiveKit's clients, which receive all tracks on one connection. Other clients can open several."""
UNREACHABLE_SECONDS: Final = 600.0
"""Time for which no room uses two media nodes together after a pipe between them has failed, in seconds."""
MEDIA_RESTART_SECONDS: Final = 120.0
"""Time after the loss of the last media node in which new rooms wait for one instead of becoming peer to peer, in seconds."""


@part_of_node("node.streams")
@dataclass(eq=False, repr=False)
class StreamRouter:
    """Assignment of participants to media nodes. A participant gets a media node when it first needs one, and keeps it."""

    sessions: SessionManager
    nodes: Mapping[str, MediaNode]
    settings: LiveSettings
    wall: Callable[[], float]
    place: Callable[[object, Collection[str], Mapping[str, int]], str] | None = None
    """Function like `ClientForwarder.place_media`. None: a room uses one media node, the one with the fewest rooms."""
    expects_media: bool = False
    """Whether a media node will connect soon, even if there is none yet."""

    def __post_init__(self) -> None:
        self._unreachable: dict[frozenset[str], float] = {}
        """Pairs of media nodes between which a pipe has failed, with the time until which the pair is avoided."""
        self._expected_until = -math.inf
        self.reachability = MediaReachability(self.sessions.now)
        self.is_stalled: Callable[[str], bool] = lambda node: False
        """Function that returns whether a media node forwards, but takes no commands right now."""
        self._turn_server: Callable[[str, str, object], IceServer | None] | None = None
        """Function (room, identity, connection) that returns a built-in TURN server with fresh credentials, if there is one."""

    def expect_media_node(self) -> None:
        self.expects_media = True

    def use_turn_server(self, find_server: Callable[[str, str, object], IceServer | None] | None) -> None:
        self._turn_server = find_server

    @property
    def _awaits_media(self) -> bool:
        return self.expects_media or self.sessions.now() < self._expected_until

    @property
    def has_media(self) -> bool:
        """Whether a media node is connected or expected."""
        return bool(self.nodes) or self._awaits_media

    def on_last_node_lost(self, node: str = "") -> None:
        """Expect a restart, and record the loss in the rooms of the node with this id, whose clients are notified later.

        A client that notices the closed port by itself, as an encoder does, leaves before that notification.
        """
        self._expected_until = self.sessions.now() + MEDIA_RESTART_SECONDS
        for room in self.sessions.rooms.values():
            if node in room.media.nodes():
                room.media.lost_node = node

    def on_first_node_added(self) -> None:
        """Choose the kind of call again for the empty rooms that were opened in advance, when "p2p" was the default."""
        for room in self.sessions.rooms.values():
            plan = room.plan
            if room.call == "p2p" and not room.participants and plan is not None and plan.wait_seconds is not None:
                room.set_call(self.kind_of_call(plan.call))

    def ice_servers(self, identity: str, session: SignalingSession | None = None) -> list[IceServer]:
        """Return the STUN and TURN servers for a client, with fresh credentials.

        A built-in TURN server needs a `session` in a room. That server comes last, because aiortc uses only the first one.
        """
        servers = ice_servers(self.settings.media, identity, self.wall())
        if self._turn_server is None or session is None or session.room is None:
            return servers
        built_in = self._turn_server(session.room.id, identity, session.sink)
        return servers if built_in is None else [*servers, built_in]

    def kind_of_call(self, requested: CallKind | None) -> CallKind:
        """Return whether a new room uses the SFU ("node") or peer-to-peer media. Without a media node, the default is "p2p"."""
        return requested or (self.settings.rooms.call if self.has_media else "p2p")

    def supports_data_channels(self, room: Room) -> bool:
        """Return whether clients may offer data channels to the room's media nodes."""
        if room.call != "node" or not self.nodes:
            return False
        lacking = {name for name, node in self.nodes.items() if not node.data_channels}
        return not lacking or lacking.isdisjoint(self._used_nodes(room.id) or self.nodes)

    def get_transport_for_session(self, session_id: str) -> list[SfuTransportId]:
        """Return the transports between a session and its media node. Raise KeyError for an unknown session."""
        if (session := self.sessions.sessions.get(session_id)) is None:
            raise KeyError(f"no active session of this node has the session_id {session_id!r}")
        room, participant = session.room, session.participant
        assert room is not None and participant is not None, "a registered session has joined a room"
        return [room.media.handle(participant, transport.id) for transport in participant.transports.values()]

    # --- choice of a media node ---

    def choose_node(self, room: str, client: object = None, identity: str = "") -> MediaNode:
        """Return the media node for a newcomer with this connection. Raise ProtocolError media_unavailable or forbidden."""
        if is_anonymous(identity):
            raise ProtocolError("forbidden", "an anonymous client cannot use the media node", need="token")
        if not self.nodes:
            if self._awaits_media:
                raise ProtocolError("media_unavailable", "the media node is starting", after_ms=500, retry="same")
            raise ProtocolError("media_unavailable", "this node has no media node; use a peer-to-peer call")
        used = self._used_nodes(room)
        if self.place is not None:
            candidates = self.reachability.prefer(room, identity, self._candidates(used))
            return self.nodes[self.place(client, candidates, used)]
        return self.nodes[next(iter(used)) if used else self._least_busy()]

    def _used_nodes(self, room: str) -> dict[str, int]:
        """Return the number of a room's participants at each media node that is available."""
        open_room = self.sessions.rooms.get(room)
        used = {} if open_room is None else open_room.media.nodes()
        return {node: count for node, count in used.items() if node in self.nodes}

    def _candidates(self, used: Collection[str]) -> Collection[str]:
        """Return the media nodes for a further participant of a room: those in use, and those that can have pipes with them."""
        if not used:
            return self.nodes
        if self.place is None or len(used) == len(self.nodes):
            return used
        if not all(self.nodes[node].pipe_addresses for node in used):
            return used
        avoided = {node for pair in self.unreachable_pairs() if not pair.isdisjoint(used) for node in pair}
        return [
            node for node, media in self.nodes.items() if node in used or (media.pipe_addresses and node not in avoided)
        ]

    def _least_busy(self) -> str:
        if len(self.nodes) == 1:
            return next(iter(self.nodes))
        serving = Counter(room.media.media_at for room in self.sessions.rooms.values())
        return min(self.nodes, key=lambda name: (serving[name], name))

    def assign_node(
        self, room_info: Room | RoomInfoResult | Mapping[str, Any] | str, participant: Participant | None = None
    ) -> MediaNode:
        """Return a participant's media node, assigning one if needed. Raise what `choose_node` raises.

        Without a participant, assign a media node to everybody in the room, and return the node with the most participants.

        `room_info` is a room, its name, the result of `roomInfo`, or a dict with the name as `id`, `room_id` or `room`. Raise
        ProtocolError not_found unless the room is open at this node.
        """
        room = room_info if isinstance(room_info, Room) else self._find_room(room_info)
        if participant is None:
            for member in room.participants.values():
                self.assign_node(room, member)
            return self.nodes.get(room.media.media_at) or self.choose_node(room.id)
        sink = participant.session.sink
        node = self.nodes.get(participant.media_at) or self.choose_node(room.id, sink, participant.identity)
        if room.media.commands_for(participant) is not node:
            self.assign(room, participant, node)
        return node

    def _find_room(self, room_info: object) -> Room:
        match room_info:
            case (
                str(name)
                | {"id": str(name)}
                | {"room_id": str(name)}
                | {"room": str(name) | {"id": str(name)}}
                | RoomInfoResult(room=RoomProperties(id=name))
            ):
                if (room := self.sessions.find_room(name)) is None:
                    raise ProtocolError("not_found", f"the room {name!r} is not open at this node")
                return room
        raise TypeError(
            f"room_info must be a room's name, a result of roomInfo or a dict with a room_id, not {room_info!r}"
        )

    def find_node(self, room: Room, participant: Participant) -> MediaNode | None:
        """Return a participant's media node, assigning one if needed, or None if the participant can have none."""
        return self.assign_node(room, participant) if self.nodes and not is_anonymous(participant.identity) else None

    def assign(self, room: Room, participant: Participant, node: MediaNode) -> None:
        id = next(id for id, media in self.nodes.items() if media is node)
        if room.media.router is None:
            room.media.router = RoomMediaRouter(room.id, self.sessions.entropy)
        room.media.router.nodes[id] = node
        if participant.media_at != id:
            room.media.set_node(participant, id)

    def is_connected(self, node: MediaNode) -> bool:
        """Return whether this media node is still among the available ones."""
        return any(media is node for media in self.nodes.values())

    def may_serve(self, room: str, node: MediaNode) -> bool:
        """Return whether a media node is available, and can exchange media with the nodes that the room uses."""
        return any(self.nodes[id] is node for id in self._candidates(self._used_nodes(room)))

    # --- failures ---

    def evacuate(self, room: Room, node: str, *, notify: bool = True, only: Participant | None = None) -> None:
        """Take a room, or `only` one participant, off a media node. The transports fail, and their next offers get another node.

        Without `notify`, the clients learn of the failure when they resume.
        """
        if room.media.router is not None and only is None:
            room.media.router.remove_node(node)
        participants = [only] if only else [peer for peer in room.participants.values() if peer.media_at == node]
        was_speaking = False
        for participant in participants:
            room.media.set_node(participant, "")
            room.media.lose_data_channels(participant.peer)
            was_speaking |= notify and room.speakers.remove(participant.peer)
        for participant, transport in mark_transports_failed(participants):
            if notify:
                room.media.announce_transport_state(participant.peer, transport)
        if was_speaking:
            room.announce_speakers()

    def leave_silent_node(self, room: Room, participant: Participant) -> bool:
        """Give a participant whose client hears nothing a media node on another machine. Return whether it has got one.

        A client that connects nowhere tries each machine once. A room without pipes can only move as a whole.
        """
        origin, identity, reachability = participant.media_at, participant.identity, self.reachability
        old, used, left = (
            self.nodes.get(origin),
            self._used_nodes(room.id),
            reachability.machines_left(room.id, identity),
        )
        address, participant.address = participant.address, client_address(participant.session)
        # A transport that has lost an earlier node says nothing about this one, and a new address only needs an ICE restart.
        negotiated = [transport for transport in participant.transports.values() if transport.generation is not None]
        transports = [
            transport for transport in negotiated if transport.loss != "node" or transport.negotiated_with is old
        ]
        if old is None or not transports or address not in ("", participant.address) or len(left) >= MAX_MOVES:
            return False
        was_connected = any(transport.state == "connected" for transport in transports)
        tried = {reachability.machine_of(origin), *(() if was_connected else left)}
        others = {node for node in self.nodes if reachability.machine_of(node) not in tried}
        has_pipes = not others.isdisjoint(self._candidates([node for node in used if node != origin or used[node] > 1]))
        if not (has_pipes or (others and was_connected and len(used) == 1)):
            return False
        log.info("a client leaves the silent media node %s", old.node, extra={"room": room.id, "identity": identity})
        reachability.record_move(room.id, identity, origin)
        handles = [room.media.handle(participant, transport) for transport in participant.transports]
        for transport in participant.transports.values():
            transport.state = "new"  # a transport that has never connected since its last failure must fail again
            room.media.unroute_transport(participant, transport.id)
        self.evacuate(room, origin, only=participant if has_pipes else None)
        new = self.assign_node(room, participant)
        # Pipes must replace the producers at the old node first, or their consumers there would close with the transport.
        for producer in participant.producers.values():
            declare_producer(room, participant, producer, new)
        for handle in handles:
            old.close_transport(handle)
        if not has_pipes:
            old.keep_only(room.id, [], [], [])
        return True

    def pipe_failed(self, room: Room, pipe: int) -> None:
        """Separate the two media nodes of a pipe that carries nothing: the one with fewer participants loses them.

        A node with a WHIP encoder keeps its participants, because all viewers need the encoder, which may never reconnect.
        """
        router = room.media.router
        if self.sessions.rooms.get(room.id) is not room or router is None or pipe not in router.pipes:
            return
        sender, receiver = router.pipes[pipe].sender, router.pipes[pipe].receiver
        if sender not in self.nodes or receiver not in self.nodes:
            return
        if self.is_stalled(sender) or self.is_stalled(receiver):  # all pipes are replaced when the node returns
            return
        self._unreachable[frozenset((sender, receiver))] = self.sessions.now() + UNREACHABLE_SECONDS
        counts = room.media.nodes()
        with_encoder = {peer.media_at for peer in room.participants.values() if peer.media_session and peer.producers}
        dropped = min(receiver, sender, key=lambda node: (node in with_encoder, counts[node]))
        names = self.nodes[sender].node, self.nodes[receiver].node, self.nodes[dropped].node
        log.warning("no media get from %s to %s; the participants at %s reconnect", *names, extra={"room": room.id})
        self.evacuate(room, dropped)
        self.nodes[dropped].keep_only(room.id, [], [], [])
        self.sessions.deliver_all()

    def unreachable_pairs(self) -> Collection[frozenset[str]]:
        """Return the pairs of media nodes, as node ids, between which a pipe has failed recently."""
        if self._unreachable:
            now = self.sessions.now()
            self._unreachable = {pair: until for pair, until in self._unreachable.items() if until > now}
        return self._unreachable.keys()

    # --- rooms taken over from another process ---

    def take_control(self, room: Room) -> None:
        """Attach a room to those of its media nodes that can be reached, and resynchronize their state."""
        self.sessions.turns.begin_operation(room.id, self.take_control_in_steps(room))

    def take_control_in_steps(self, room: Room) -> Steps:
        nodes = {id: self.nodes[id] for id in self._used_nodes(room.id)}
        if not nodes or self.sessions.rooms.get(room.id) is not room:
            return
        router = room.media.router = RoomMediaRouter(room.id, self.sessions.entropy)
        router.nodes.update(nodes)
        by_node: dict[str, list[Participant]] = {id: [] for id in nodes}
        for participant in room.participants.values():
            if participant.media_at in by_node:
                by_node[participant.media_at].append(participant)
        for id, participants in by_node.items():
            _keep_only(room, participants, nodes[id])

        def declare(participant: Participant) -> None:
            media = nodes.get(participant.media_at)
            if media is None or room.media.router is not router:
                return  # the participant or the media node has gone since the first step
            for transport in participant.transports:
                declare_media(room, participant, transport, media)
            for producer in participant.producers.values():
                router.pause_producer(producer, producer.paused)
                if producer.mid is not None:
                    media.move_producer(room.id, producer.media_id, producer.mid)
            for consumer in participant.consumers.values():
                media.pause_consumer(room.id, consumer.media_id, consumer.paused)

        yield from in_steps([*chain.from_iterable(by_node.values())], declare)


def _keep_only(room: Room, participants: list[Participant], media: MediaNode) -> None:
    """Close everything of a room at a media node, except what these participants send and receive."""
    negotiated = [
        room.media.handle(participant, transport.id)
        for participant in participants
        for transport in participant.transports.values()
        if transport.generation is not None
    ]
    consumers = [consumer for participant in participants for consumer in participant.consumers.values()]
    producers = dict.fromkeys(producer for participant in participants for producer in participant.producers.values())
    producers |= dict.fromkeys(consumer.source for consumer in consumers)
    sources = [source for producer in producers for source in producer.source_ids]
    media.keep_only(room.id, negotiated, sources, [consumer.media_id for consumer in consumers])


def declare_media(room: Room, participant: Participant, transport: str, media: MediaNode) -> None:
    """Register a transport's producers and consumers with the participant's media node, which ignores those that it has."""
    for producer in participant.producers.values():
        if producer.transport == transport:
            declare_producer(room, participant, producer, media)
    for consumer in participant.consumers.values():
        if consumer.transport == transport:
            declare_consumer(room, participant, consumer, media)


def declare_producer(room: Room, owner: Participant, producer: Producer, media: MediaNode) -> None:
    """Register a producer and its backup codec with the publisher's media node, and open the pipes to other nodes."""
    assert room.media.router is not None, "the publisher has a media node"
    handle = room.media.handle(owner, producer.transport)
    media.produce(handle, producer.media_id, producer.kind, producer.mid, producer.paused, producer.is_voice)
    if producer.backup_mid is not None:
        media.produce(handle, producer.media_id + BACKUP_SUFFIX, producer.kind, producer.backup_mid, False, False)
    room.media.router.add_producer(producer, owner.media_at)


def declare_consumer(room: Room, subscriber: Participant, consumer: Consumer, media: MediaNode) -> str | None:
    """Register a consumer with the subscriber's media node, and open a pipe if needed. Return the result of `consume`."""
    assert room.media.router is not None, "the subscriber has a media node"
    handle, source = room.media.handle(subscriber, consumer.transport), consumer.source.media_id
    # LiveKit's door names the streams of a shared transport itself, so any free section will do.
    sync_group = "" if consumer.transport in SHARED_TRANSPORTS else consumer.sync_group
    mid = media.consume(handle, consumer.media_id, source, consumer.kind, consumer.paused, sync_group)
    room.media.apply_layers(consumer)
    room.media.router.add_consumer(consumer, subscriber.media_at)
    return mid


def client_address(session: SignalingSession) -> str:
    """Return the IP address of a session's client, or an empty string while the session has no connection."""
    return "" if session.sink is None else session.sink.address


def mark_transports_failed(participants: Iterable[Participant]) -> list[tuple[Participant, WebRtcTransport]]:
    """Mark the participants' transports to the media node as failed. Return the transports whose state has changed."""
    lost = [(participant, transport) for participant in participants for transport in participant.live_transports]
    for _, transport in lost:
        transport.state, transport.loss, transport.awaits_answer = "failed", "node", False
    return lost
