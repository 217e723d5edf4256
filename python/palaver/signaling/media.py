"""Media side of signaling: choice of media nodes, negotiation, ICE servers, publishing, and reports from media nodes."""

import base64
import hashlib
import hmac
import logging
import math
import re
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache, partial
from itertools import chain, islice
from typing import Any, Final, Protocol

from palaver.base.construction import part_of_node
from palaver.native import first_bad_sdp_line
from palaver.protocol.errors import ExceededLimit, NodeBusyError, ProtocolError, optional_data
from palaver.protocol.events import ConsumerLayers
from palaver.protocol.methods.producer import CreateProducer, CreateProducerResult, OwnProducerInfo, description_of
from palaver.protocol.methods.session import JoinOffer, RoomInfoResult, RoomProperties
from palaver.protocol.methods.transport import SdpOfferResult
from palaver.protocol.types import CallKind, IceServer, Kind, Role, Source
from palaver.rooms.media_router import RoomMediaRouter
from palaver.rooms.participant import Participant
from palaver.rooms.peer_to_peer import filter_sdp, requested_rights
from palaver.rooms.rights import NO_MEDIA, SOURCES_OF, UNRESTRICTED, Grants, MediaRights, is_anonymous
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import JoinRequest, SessionManager
from palaver.rooms.tracks import BACKUP_SUFFIX, LOSSY_CHANNEL, Consumer, Producer, WebRtcTransport
from palaver.rooms.turns import Steps, in_steps
from palaver.settings import LiveSettings, MediaSettings
from palaver.signaling.admission import require_publishing
from palaver.signaling.media_reachability import MAX_MOVES, MediaReachability
from palaver.signaling.ports import (
    BadSdp,
    CodecUnsupported,
    DataChannelHandler,
    LayerReason,
    MediaNode,
    MediaUnavailable,
    SdpWithConsumerMids,
    SfuTransportId,
    TransportState,
)

log = logging.getLogger(__name__)

MAX_TURN_NAME: Final = 64
"""Maximum length of an identity in a TURN username, in characters. Longer identities are shortened and end with a hash."""
HASH_DIGITS: Final = 8
SHARED_TRANSPORTS: Final = ("livekit", "livekit-subscriber")
"""Ids of the transports of LiveKit's clients, which receive all tracks on one connection. Other clients can open several."""
SHARED_TRANSPORT_FACTOR: Final = 8
"""Factor by which the SDP of a shared transport, and a message that contains such an SDP, may exceed the configured limits."""
_UNSAFE: Final = re.compile(r"[^A-Za-z0-9._~@:+/=-]")
"""Characters that are replaced in TURN usernames. coturn does not answer at all for blanks, quotes and
backslashes, and logs others inconsistently."""


def ice_servers(settings: MediaSettings, identity: str, now: float) -> list[IceServer]:
    """Return the ICE servers with the fixed TURN user, or with time-limited credentials as coturn's use-auth-secret expects.

    A time-limited username is expiry:name, and the password base64(HMAC-SHA1(secret, username)), see
    draft-uberti-behave-turn-rest-00. `now` is in seconds since the Unix epoch. An anonymous client gets no credentials, because
    a node cannot limit its bytes at an external server.
    """
    servers = list(_servers_without_credentials(settings.ice_servers))
    if is_anonymous(identity):
        return servers
    if settings.turn_servers and settings.turn_secret:
        username = f"{int(now + settings.turn_ttl_seconds)}:{turn_name(identity)}"
        digest = hmac.new(settings.turn_secret.encode(), username.encode(), hashlib.sha1).digest()
        servers.append(IceServer(list(settings.turn_servers), username, base64.b64encode(digest).decode()))
    elif settings.turn_servers and settings.turn_username:
        servers.append(IceServer(list(settings.turn_servers), settings.turn_username, settings.turn_password))
    return servers


@lru_cache(maxsize=4)
def _servers_without_credentials(urls: tuple[str, ...]) -> tuple[IceServer, ...]:
    """Return the ICE server entries for URLs that need no credentials. Cached while the URLs stay the same."""
    return tuple(map(open_server, urls))


def open_server(url: str) -> IceServer:
    """Return the ICE server entry for a URL without credentials. TURN URLs get dummy credentials, which browsers require."""
    return IceServer([url], "none", "none") if url.lower().startswith("turn") else IceServer([url])


def turn_name(identity: str) -> str:
    """Return the identity as part of a TURN username.

    Long or unsafe identities are shortened and end with the first digits of their SHA-256, so that `printf %s IDENTITY
    | sha256sum` identifies the user.
    """
    plain = _UNSAFE.sub("_", identity)
    if plain == identity and len(identity) <= MAX_TURN_NAME:
        return identity
    return f"{plain[: MAX_TURN_NAME - HASH_DIGITS - 1]}-{hashlib.sha256(identity.encode()).hexdigest()[:HASH_DIGITS]}"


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
        self.turn_server: Callable[[str, str, object], IceServer | None] | None = None
        """Function (room, identity, connection) that returns a built-in TURN server with fresh credentials, if there is one."""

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
        if self.turn_server is None or session is None or session.room is None:
            return servers
        built_in = self.turn_server(session.room.id, identity, session.sink)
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
        self,
        room_info: Room | RoomInfoResult | Mapping[str, Any] | str | None = None,
        participant: Participant | None = None,
        *,
        room: Room | None = None,
    ) -> MediaNode:
        """Return a participant's media node, assigning one if needed. Raise what `choose_node` raises.

        Without a participant, assign a media node to everybody in the room, and return the node with the most participants.

        `room_info` is a room, its name, the result of `roomInfo`, or a dict with the name as `id`, `room_id` or `room`. Raise
        ProtocolError not_found unless the room is open at this node. `room` is the keyword of earlier releases.
        """
        room = room_info if isinstance(room_info, Room) else room or self._find_room(room_info)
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


def check_sdp(sdp: str, max_bytes: int) -> None:
    """Raise ProtocolError too_large or bad_sdp for an invalid SDP.

    The error bad_sdp contains the number of the first invalid line, from 1 (RFC 8866 § 5). rust/signaling/src/sdp.rs
    implements the check.
    """
    if len(sdp) > max_bytes or (not sdp.isascii() and len(sdp.encode()) > max_bytes):
        raise ProtocolError(
            "too_large",
            f"an SDP can have at most {max_bytes} bytes",
            path="$.sdp",
            limit=ExceededLimit("sdpBytes", max_bytes),
        )
    line = first_bad_sdp_line(sdp)
    if line is None:
        return
    rule = ": an SDP begins with v=0 and a line end" if line == 1 else " is not <type>=<value>"
    raise ProtocolError("bad_sdp", f"line {line}{rule}", line=line, path="$.sdp")


def require_media(sdp: str, rights: MediaRights) -> None:
    """Raise ProtocolError forbidden if an SDP offers media, but its sender may neither send nor receive any of that media."""
    if rights == UNRESTRICTED:
        return
    wanted = requested_rights(sdp)
    if wanted == NO_MEDIA or requested_rights(filter_sdp(sdp, rights)) != NO_MEDIA:
        return
    sends = wanted.sends - rights.sends
    need = "canPublishData" if sends == {"data"} else "canPublish" if sends else "canSubscribe"
    raise ProtocolError("forbidden", "you are not allowed to send or receive any of the offered media", need=need)


class TimeLimitedAwait(Protocol):
    """Function that awaits a media node's reply, and cancels the request and raises TimeoutError after a time limit."""

    def __call__[T](self, request: Awaitable[T], /) -> Awaitable[T]: ...


SLOW_REQUESTS: Final = 8
"""Number of requests to media nodes that may take long without indicating a queue, for example while they gather candidates."""
BUSY_RETRY_MS: Final = 1000


@dataclass(eq=False, repr=False)
class MediaNegotiator:
    """Validation of SDP, and offer/answer requests to media nodes, with a timeout and errors in the protocol's form."""

    streams: StreamRouter
    settings: LiveSettings
    with_timeout: TimeLimitedAwait

    def __post_init__(self) -> None:
        self._waiting: OrderedDict[object, float] = OrderedDict()
        """Times at which the unanswered requests to media nodes began, oldest first."""
        self._answered = 0

    def delay_seconds(self, now: float) -> float:
        """Return for how long requests wait for media nodes. The oldest few do not count, because they may be slow by nature."""
        return now - next(islice(self._waiting.values(), SLOW_REQUESTS, None), now)

    def check(self, sdp: str, *, for_peer: bool = True, transport: str = "") -> None:
        """Validate an SDP. Raise ProtocolError too_large or bad_sdp.

        Media nodes accept blanks at line ends and blank lines at the end (protocol/sdp/text.py). A browser rejects such SDP
        without the sender's knowledge, so SDP that goes to a peer (`for_peer`) is checked strictly.
        """
        max_bytes = self.settings.limits.sdp_bytes
        if not for_peer:
            max_bytes *= SHARED_TRANSPORT_FACTOR if transport in SHARED_TRANSPORTS else 1
            if len(sdp) > max_bytes or first_bad_sdp_line(sdp) is not None:
                sdp = "\n".join(map(str.rstrip, sdp.rstrip().split("\n"))) + "\n"
            elif sdp.isascii():
                return
        check_sdp(sdp, max_bytes)

    async def ask[T](self, request: Awaitable[T]) -> T:
        """Await a request to a media node.

        Raise ProtocolError bad_sdp, codec_unsupported or media_unavailable. A request that takes too long fails with
        NodeBusyError if it has queued behind others, and otherwise with `timeout`, after which clients reconnect.
        """
        key, answered = object(), self._answered
        self._waiting[key] = self.streams.sessions.now()
        try:
            result = await self.with_timeout(request)
        except TimeoutError:
            if self._answered > answered and len(self._waiting) > SLOW_REQUESTS:
                raise NodeBusyError(BUSY_RETRY_MS) from None
            raise ProtocolError("timeout", "the media node does not answer") from None
        except (BadSdp, MediaUnavailable) as error:
            raise to_protocol_error(error) from None
        finally:
            del self._waiting[key]
        self._answered += 1
        return result

    def store_result(
        self, participant: Participant, transport: WebRtcTransport, generation: int, answer: SdpWithConsumerMids
    ) -> SdpOfferResult:
        """Record a media node's answer or offer in the transport and the consumers, and return the result for the client."""
        mids = {}
        for consumer in participant.consumers.values():
            if consumer.media_id in answer.consumers:
                consumer.mid = mids[consumer.id] = answer.consumers[consumer.media_id]
        servers = self.streams.ice_servers(participant.identity, participant.session)
        machine_of = self.streams.reachability.machine_of
        can_move = any(machine_of(node) != machine_of(participant.media_at) for node in self.streams.nodes)
        result = SdpOfferResult(answer.sdp, generation, servers, mids, answer.max_sections, can_move)
        transport.generation, transport.answer, transport.fingerprints = generation, result, None
        transport.awaits_answer = False
        return result


async def retry_at_media_nodes[T](
    choose_node: Callable[[], MediaNode],
    attempt: Callable[[MediaNode], Awaitable[T | None]],
    *,
    is_current: Callable[[MediaNode], bool],
) -> T:
    """Run `attempt` at the chosen media node until it returns a result other than None.

    A ProtocolError of `attempt` is raised only if the node `is_current`. The error of a node that was lost meanwhile leads to
    another attempt.
    """
    while True:
        media = choose_node()
        try:
            if (result := await attempt(media)) is not None:
                return result
        except ProtocolError:
            if is_current(media):
                raise


def to_protocol_error(error: BadSdp | MediaUnavailable) -> ProtocolError:
    """Convert an error of the media node to a ProtocolError."""
    if isinstance(error, MediaUnavailable):
        return ProtocolError("media_unavailable", str(error))
    if isinstance(error, CodecUnsupported):
        return ProtocolError("codec_unsupported", str(error), path="$.sdp")
    return ProtocolError("bad_sdp", str(error), path="$.sdp", **optional_data(line=error.line, limit=error.limit))


MAX_ALLOWED_IDENTITIES: Final = 2000
"""Maximum number of identities in the allow-lists of all producers of a participant. Each may take half a KiB."""


@dataclass(eq=False, repr=False)
class ProducerManager:
    """Validation and creation of a participant's producers and of the transports that carry them."""

    sessions: SessionManager
    streams: StreamRouter
    settings: LiveSettings

    def check_all(self, request: JoinRequest, producers: list[CreateProducer], offer: JoinOffer | None) -> None:
        """Raise ProtocolError if a producer of a join request could not be created after the join."""
        if not producers and offer is None:
            return
        self._check_limits(len(producers), sum(len(producer.allow or ()) for producer in producers))
        transports = {item.transport for item in (*producers, *([offer] if offer is not None else ()))}
        limit = self.settings.limits.media_transports_per_peer
        if len(transports) > limit:
            raise ProtocolError(
                "limit",
                f"a participant can have at most {limit} transports to the media node",
                limit=ExceededLimit("mediaTransports", limit),
            )
        named = [producer.id for producer in producers if producer.id is not None]
        if len(set(named)) < len(named):
            raise ProtocolError("invalid_params", "two producers have the same id", path="$.producers")
        role = self.sessions.role_at(request.room, request.claims)
        room = self.sessions.rooms.get(request.room)
        replaced = None if room is None else room.find_participant(request.claims.identity)
        own = {} if replaced is None else replaced.producers
        for index, producer in enumerate(producers):
            with ProtocolError.prefix_path(f"producers[{index}]"):
                check_source(request.claims.grants, role, producer.kind, producer.source)
                if producer.id is None or room is None or producer.id in own:
                    continue
                if room.media.producers.is_taken(request.claims.identity, producer.id):
                    raise ProtocolError("conflict", "this id is already in use", path="$.id")

    def _check_limits(self, producers: int, allowed_identities: int) -> None:
        """Raise ProtocolError limit for too many producers of one participant, or too many identities in their allow-lists."""
        limit = self.settings.limits.producers_per_peer
        if producers > limit:
            raise ProtocolError(
                "limit", f"a participant can have at most {limit} producers", limit=ExceededLimit("producers", limit)
            )
        if allowed_identities > MAX_ALLOWED_IDENTITIES:
            rule = f"the allow-lists of a participant can contain at most {MAX_ALLOWED_IDENTITIES} identities"
            raise ProtocolError("limit", rule, limit=ExceededLimit("allowedIdentities", MAX_ALLOWED_IDENTITIES))

    def transport(self, room: Room, participant: Participant, id: str) -> WebRtcTransport:
        """Return the participant's transport with this id, creating it if needed. Raise ProtocolError limit."""
        transport = participant.transports.get(id)
        if transport is None:
            limit = self.settings.limits.media_transports_per_peer
            transport = room.media.add_transport(participant, id, limit)
        return transport

    def create(self, room: Room, owner: Participant, params: CreateProducer) -> CreateProducerResult:
        """Create a producer, or return the first result for a repeated request.

        Raise ProtocolError forbidden, invalid_params, conflict (another participant uses the id), or limit.
        """
        check_source(owner.grants, owner.role, params.kind, params.source)
        if params.id is not None:
            own = owner.producers.get(params.id)
            if own is not None and own.first_result is not None:
                return own.first_result
            if room.media.producers.is_taken(owner.identity, params.id):
                raise ProtocolError("conflict", "this id is already in use", path="$.id")
        allowed_identities = sum(len(published.allow or ()) for published in owner.producers.values())
        self._check_limits(len(owner.producers) + 1, allowed_identities + len(params.allow or ()))
        self.sessions.capacity.check_listing(room, owner)
        self.transport(room, owner, params.transport).is_referenced = True
        producer = Producer(
            id=params.id or self.sessions.new_id("pr"),
            peer=owner.peer,
            identity=owner.identity,
            transport=params.transport,
            kind=params.kind,
            source=params.source,
            label=params.label,
            mid=params.mid,
            encodings=list(params.encodings),
            allow=frozenset(params.allow) if params.allow is not None else None,
            paused_by_self=params.paused,
            **description_of(params),
        )
        room.media.add_producer(owner, producer)
        if len(owner.producers) == 1:
            for notify in self.sessions.features.on_publish:
                notify(room, owner)
        if (media := self.streams.find_node(room, owner)) is not None:
            declare_producer(room, owner, producer, media)
        producer.first_result = CreateProducerResult(
            producer.id, producer.paused, producer.encodings, self._client_limits(), producer.encrypted
        )
        return producer.first_result

    def set_backup_mid(self, room: Room, owner: Participant, producer: Producer, mid: str | None) -> None:
        """Take a producer's backup codec from the media section `mid`, or from none. Raise ProtocolError invalid_params."""
        if mid == producer.backup_mid:
            return
        if mid is not None and not producer.backup_codec:
            raise ProtocolError("invalid_params", "the producer has no backupCodec", path="$.backupMid")
        room.media.set_backup_mid(producer, mid)
        if (media := self.streams.find_node(room, owner)) is not None:
            declare_producer(room, owner, producer, media)

    def own_producers(self, owner: Participant) -> list[OwnProducerInfo]:
        """Return the current state of a participant's producers, oldest first."""
        return [
            OwnProducerInfo(
                producer.id,
                producer.paused,
                producer.encodings,
                self._client_limits(),
                transport=producer.transport,
                kind=producer.kind,
                source=producer.source,
                paused_by=producer.pause_bits,
                label=producer.label,
                mid=producer.mid,
                allow=None if producer.allow is None else sorted(producer.allow),
                backup_mid=producer.backup_mid,
                **description_of(producer),
            )
            for producer in owner.producers.values()
        ]

    def _client_limits(self) -> dict[str, int]:
        return {"producers": self.settings.limits.producers_per_peer}


def check_source(grants: Grants, role: Role, kind: Kind, source: Source) -> None:
    """Raise ProtocolError forbidden or invalid_params for a source that the participant may not publish.

    Can be called before the join.
    """
    if source not in SOURCES_OF[kind]:
        allowed = " or ".join(SOURCES_OF[kind])
        raise ProtocolError("invalid_params", f"{kind} must have the source {allowed}", path="$.source")
    require_publishing(grants, role, source)


@dataclass(eq=False, repr=False)
class MediaEventHandler:
    """Receiver of events from all media nodes (MediaEventListener)."""

    sessions: SessionManager
    streams: StreamRouter
    on_lossy_message: Callable[[SignalingSession, bytes], None]
    """Handler of messages from data channels with the label `lossy`."""
    data_handlers: dict[str, DataChannelHandler] = field(default_factory=dict)
    """Handlers of data channels with other labels than `lossy`, by label."""
    on_custom_data: Callable[[Room, Participant, bytes], None] = lambda room, participant, data: None
    """Handler of the messages from data channels whose label has no handler."""

    def set_blocked(self, session: SignalingSession, is_blocked: bool) -> None:
        """Stop or continue all media and data from and to a participant at the media node. The transports stay connected."""
        room, participant, blocked = session.room, session.participant, session.blocked_channels
        if room is None or participant is None or is_blocked == (blocked is not None):
            return
        media, peer = room.media, participant.peer
        if blocked is None:
            channels = {label: media.data_channels(label) for label in (LOSSY_CHANNEL, *self.data_handlers)}
            session.blocked_channels = {label: handles[peer] for label, handles in channels.items() if peer in handles}
            media.lose_data_channels(peer)
        else:
            session.blocked_channels = None
            for label, handle in blocked.items():
                transport = participant.transports.get(handle.transport)
                if transport is not None and transport.state == "connected":
                    media.set_data_channel(handle, label, True)
        if media.router is not None and (commands := media.commands_for(participant)) is not None:
            for producer in participant.producers.values():
                media.router.pause_producer(producer, is_blocked or producer.paused)
            for consumer in participant.consumers.values():
                commands.pause_consumer(room.id, consumer.media_id, is_blocked or consumer.paused)

    def media_node_lost(self, node: str) -> None:
        """Mark all transports with a lost media node as failed and notify their owners, who then negotiate with another one."""
        for room in [room for room in self.sessions.rooms.values() if node in room.media.nodes()]:
            self.streams.evacuate(room, node)
        self.sessions.deliver_all()

    def pipe_silent(self, room: str, pipe: int) -> None:
        """Move participants away from one end of a silent pipe, unless the pipe is closed within the link timeout.

        If one of the two nodes has failed, its link closes meanwhile, and only its own participants have to move.
        A pipe that recovers meanwhile is replaced by `pipe_lost`, and nobody moves.
        """
        if (open_room := self.sessions.rooms.get(room)) is not None:
            when = self.sessions.now() + self.streams.settings.tree.cluster.link_timeout_seconds
            self.sessions.timers.call_at(when, partial(self.streams.pipe_failed, open_room, pipe))

    def pipe_lost(self, room: str, pipe: int) -> None:
        """Open a pipe again if the room still needs it."""
        open_room = self.sessions.rooms.get(room)
        if open_room is not None and open_room.media.router is not None:
            open_room.media.router.reopen_pipe(pipe)

    def data_backpressure(self, room: str, sender: SfuTransportId, penalty: int) -> None:
        """Pass the backpressure of one media node's receivers on to the sender's media node."""
        if (found := self._find_participant(sender)) is not None:
            open_room, participant = found
            if (commands := open_room.media.commands_for(participant)) is not None:
                commands.throttle_data(room, sender, penalty)

    def _find_participant(self, handle: SfuTransportId) -> tuple[Room, Participant] | None:
        """Return the room and participant of a transport, or None if the participant has left or uses another media node."""
        room = self.sessions.rooms.get(handle.room)
        participant = None if room is None else room.participants.get(handle.peer)
        if room is None or participant is None or room.media.node_name(participant) != handle.node:
            return None
        return room, participant

    def transport_state(self, handle: SfuTransportId, state: TransportState) -> None:
        """Update the state of a transport and notify its owner."""
        if (found := self._find_participant(handle)) is None:
            return
        room, participant = found
        transport = participant.transports.get(handle.transport)
        is_broken = state == "failed"
        if state == "closed":
            state = "failed"  # Clients have no state "closed". After "failed", they create a new offer, too.
        if transport is None or transport.state == state:
            return
        transport.state, transport.loss = state, "connection" if is_broken else None
        if state != "connected":
            room.media.lose_data_channels(handle.peer, handle.transport)
        else:
            participant.address = client_address(participant.session)
            self.streams.reachability.record_connection(room.id, participant.identity, participant.media_at)
        if state == "failed" and room.speakers.remove(handle.peer):
            room.announce_speakers()
        room.media.announce_transport_state(handle.peer, transport)
        self.sessions.deliver_all()

    def speakers(self, room: str, peers: Sequence[str], levels: Sequence[float] = (), *, node: str = "") -> None:
        """Update the active speakers of a room and their audio levels, and notify the participants of changes.

        `node` is the id of the reporting media node, if there may be several.
        """
        open_room = self.sessions.rooms.get(room)
        if open_room is None:
            return
        participants = open_room.participants
        present = [peer for peer in peers if peer in participants and node in ("", participants[peer].media_at)]
        elsewhere = {peer for peer in open_room.speakers.detected if node not in ("", participants[peer].media_at)}
        if open_room.speakers.set_detected(present, dict(zip(peers, levels, strict=False)), elsewhere):
            open_room.announce_speakers()
        else:
            self.sessions.room_timers.announce_audio_levels(open_room)
        self.sessions.deliver_all()

    def consumer_layers(
        self, room: str, consumer: str, spatial: int, temporal: int, reason: LayerReason, overloaded: bool = False
    ) -> None:
        """Notify a subscriber of the simulcast layers that the media node now forwards to one of their consumers."""
        open_room = self.sessions.rooms.get(room)
        peer, _, id = consumer.partition("/")
        participant = open_room.participants.get(peer) if open_room is not None else None
        if open_room is not None and participant is not None and id in participant.consumers:
            open_room.notify(ConsumerLayers(id, spatial, temporal, reason, overloaded), to=peer)
            if reason == "codec":
                open_room.media.report_missing_codec(participant.consumers[id])
            self.sessions.deliver_all()

    def connection_quality(self, handle: SfuTransportId, loss: float, rtt_ms: float) -> None:
        """Record the measurement of a transport, and rate the connection of its participant again."""
        room = self.sessions.rooms.get(handle.room)
        participant = None if room is None else room.participants.get(handle.peer)
        transport = None if participant is None else participant.transports.get(handle.transport)
        if room is None or participant is None or transport is None:
            return
        if transport.measurement is None:  # later measurements are replicated when they change the announced score
            room.mark_changed(participant.peer)
        transport.measurement = loss, rtt_ms
        room.rate_connection(participant)
        self.sessions.deliver_all()

    def connection_path(self, handle: SfuTransportId, path: str) -> None:
        if (found := self._find_participant(handle)) is not None:
            _, participant = found
            participant.ensure_history().path = path

    def data_channel(self, handle: SfuTransportId, label: str, is_open: bool) -> None:
        """Record whether a client has a data channel with this label, and notify the handler of an open one."""
        handler = self.data_handlers.get(label)
        if (found := self._find_participant(handle)) is None or (handler is None and label != LOSSY_CHANNEL):
            return
        room, participant = found
        if (blocked := participant.session.blocked_channels) is not None:
            if is_open and (label == LOSSY_CHANNEL or label not in blocked):
                blocked[label] = handle
            elif not is_open and blocked.get(label) == handle:
                del blocked[label]
            return
        room.media.set_data_channel(handle, label, is_open)
        if handler is not None and is_open:
            handler.opened(room, participant, label)
            self.sessions.deliver_all()

    def data(self, handle: SfuTransportId, label: str, data: bytes, is_text: bool) -> None:
        """Pass a data channel message to the handler of its label. A lossy message is handled as if received by WebSocket."""
        room = self.sessions.rooms.get(handle.room)
        participant = room.participants.get(handle.peer) if room is not None else None
        if room is None or participant is None or participant.session.blocked_channels is not None:
            return
        if label == LOSSY_CHANNEL:
            if is_text:
                self.on_lossy_message(participant.session, data)
            return
        role = room.role_in_chat(participant)
        rights = participant.transport_rights if participant.hidden else MediaRights.of(participant.grants, role)
        if "data" in rights.sends:
            room.media.data_sources[handle.peer] = handle
            if handler := self.data_handlers.get(label):
                handler.received(room, participant, label, data, is_text)
            else:
                self.on_custom_data(room, participant, data)
            self.sessions.deliver_all()


def mark_transports_failed(participants: Iterable[Participant]) -> list[tuple[Participant, WebRtcTransport]]:
    """Mark the participants' transports to the media node as failed. Return the transports whose state has changed."""
    lost = [(participant, transport) for participant in participants for transport in participant.live_transports]
    for _, transport in lost:
        transport.state, transport.loss, transport.awaits_answer = "failed", "node", False
    return lost
