"""Interfaces that signaling expects from its environment: sockets, media nodes, room ownership.

The gateway, the media package and the cluster implement them. Tests use these implementations or doubles that pass the
same test suite.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final, Literal, Protocol, TypeGuard

from msgspec import Struct

from palaver.auth.anonymous import AddressBudget, AnonymousHandshake
from palaver.errors import PalaverError
from palaver.native import ClientProxy, FastPath
from palaver.protocol.errors import ExceededLimit
from palaver.protocol.joins import JoinAuthorizationRequest, JoinAuthorizationResponse
from palaver.protocol.types import Candidate as Candidate
from palaver.protocol.types import Kind as Kind
from palaver.protocol.types import LayerReason as LayerReason
from palaver.protocol.types import Restart as Restart
from palaver.records.rule_store import ClusterLosses
from palaver.rooms.media_router import PipeEnd as PipeEnd
from palaver.rooms.media_router import RoutedSfu
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.tracks import DataChannels
from palaver.rooms.tracks import SfuTransportId as SfuTransportId

Direction = Literal["send", "recv"]
TransportState = Literal["new", "connecting", "connected", "failed", "closed"]


class MeteredFastPath(Struct):
    """Fast path of an anonymous client, whose messages must pass the budget of its address first."""

    native: FastPath
    budget: AddressBudget
    clock: Callable[[], float]

    def take(self, buffer: object, size: int, max_payload: int) -> tuple[int, int, int]:
        """Leave all frames of a read to the parser, whose messages arrive at `pass_on`."""
        return 0, 0, 0

    def pass_on(self, message: bytes) -> bool:
        """Handle and charge a message. Return False, with nothing charged, if the slow path must handle or refuse it."""
        if self.budget.charge(len(message), self.clock()) is not None:
            return False
        if not (is_handled := self.native.pass_on(message)):
            self.budget.refund(len(message))
        return is_handled


FastPathHandler = FastPath | MeteredFastPath | ClientProxy
"""Handler that gets a client's messages before the router: a fast path for a local room, ClientProxy for a remote one."""


class BadSdp(PalaverError):
    """SDP that cannot be parsed or applied. `line` counts from 1; None if unknown."""

    def __init__(self, message: str, line: int | None = None, limit: ExceededLimit | None = None) -> None:
        super().__init__(message)
        self.line = line
        self.limit = limit


class CodecUnsupported(BadSdp):
    """Offer without any media that the media node could send or receive."""


class MediaUnavailable(PalaverError):
    """Error for a request that the media node cannot serve now. Another media node may be able to."""


SOCKET_LOST: Final = 1006
"""Close code of a connection lost without a CLOSE frame (RFC 6455 § 7.1.5)."""
GOING_AWAY: Final = 1001
"""Close code with which a door reports a client that will not return (RFC 6455 § 7.4.1). From a socket of Palaver's protocol, the
code counts as SOCKET_LOST, because a proxy that restarts sends it, too."""
GOING_AWAY_SECONDS: Final = 3.0
"""Maximum grace period after GOING_AWAY, in seconds."""
SOCKET_NODE_LOST: Final = 0
"""Pseudo close code for clients whose WebSocket is at another node that has stopped responding."""


class Connection(Protocol):
    """WebSocket of one client, as signaling sees it. All calls are synchronous, never raise and never block."""

    id: int
    """Unique number within the process, never reused."""
    address: str
    """IP address of the client, taken from the proxy's header if the proxy is trusted."""
    bearer: str | None
    """Token from the subprotocol `bearer.<jwt>`, or from the query if the operator allows that."""
    host: str
    """Host that the client connected to, without port: a name, an IPv4 address, or an IPv6 address in brackets."""
    binary: bool
    """Whether the session uses MessagePack in binary frames (True) or JSON in text frames. The first frame decides."""
    authenticated: bool
    """Whether the client is authenticated; set by signaling. Before that, a small message limit and a deadline apply."""
    fast_path: FastPathHandler | None
    """Native handler that gets each message first; set by signaling. None once the connection is closing."""

    @property
    def is_open(self) -> bool:
        """Whether neither side has begun to close. Messages received later are ignored."""

    @property
    def is_slow(self) -> bool:
        """Whether the client reads so slowly that droppable messages are discarded."""

    def send(self, message: bytes, droppable: bool = False) -> bool:
        """Queue one message. Return False if the connection is closing, or if the message is droppable and the queue is long."""

    def send_frame(self, frame: bytes, droppable: bool = False) -> bool:
        """Queue a complete WebSocket frame (RFC 6455 § 5.2). Return False if the frame was dropped."""

    def close(self, code: int, reason: str = "") -> None:
        """Send the queued messages, then a CLOSE frame. `code` is from RFC 6455 or CloseCode. Later sends are ignored."""


class PausableConnection(Connection, Protocol):
    """Connection with a socket at this node, from which the node can stop reading."""

    @property
    def queued_bytes(self) -> int: ...

    def pause_reading(self) -> None: ...

    def resume_reading(self) -> None: ...


def check_connection(value: object, rule: str) -> None:
    """Raise TypeError if a program has passed something else for a Connection, such as the WebSocket of another library."""
    if not hasattr(value, "is_open"):
        kind = f"{type(value).__module__}.{type(value).__name__}"
        raise TypeError(f"{rule} a WebSocketConnection that a ClientGateway has accepted, not {kind}")


def is_pausable(connection: Connection) -> TypeGuard[PausableConnection]:
    return hasattr(connection, "pause_reading")


def accepts_keepalives(connection: Connection) -> bool:
    """Return whether the connection is a socket at this node whose client expects keepalive notifications."""
    return getattr(connection, "accepts_keepalives", False)


def anonymous_handshake(connection: object) -> AnonymousHandshake | None:
    """Return the record of a handshake that `anonymous.origins` has allowed. Clients of other protocols have none."""
    return getattr(connection, "anonymous", None)


class Span(Protocol):
    @property
    def traceparent(self) -> str:
        """W3C Trace Context header that makes further requests children of this span."""

    def end(self, session: str, room: str | None, code: int = 0, reason: str = "") -> None:
        """End the span. `session` and `room` identify the caller after the request; `code` and `reason` describe an error."""


class Tracer(Protocol):
    """Trace collector. Never raises and never blocks."""

    def begin(self, method: str, traceparent: str | None, room: str | None) -> Span:
        """Start the span of a request. `room` is the caller's room before the request, so that a `leave` has one, too."""


class SdpWithConsumerMids(Struct, frozen=True):
    """SDP of a media node, answer or offer, with the assignment of consumers to its media sections."""

    sdp: str
    consumers: dict[str, str]
    """Mid of the media section by consumer id, for all consumers that have a section."""
    sections: dict[str, Kind] = {}
    """Kind of media by mid, for all sections on which the client receives, in the order in which new consumers are assigned."""
    streams: dict[str, str] = {}
    """MediaStream id (a=msid) of each section on which the client receives, by mid."""
    max_sections: int = 64
    """Number of media sections that the media node accepts in one SDP."""


class MediaEventListener(Protocol):
    """Receiver of a media node's reports. Called on the event loop, in order, never from within a call of MediaNode."""

    def transport_state(self, handle: SfuTransportId, state: TransportState) -> None: ...

    def speakers(self, room: str, peers: Sequence[str], levels: Sequence[float] = ()) -> None:
        """Report the active speakers among the node's own publishers, loudest first, and their audio levels from 0 to 1.

        Repeated while somebody speaks.
        """

    def consumer_layers(
        self, room: str, consumer: str, spatial: int, temporal: int, reason: LayerReason, overloaded: bool = False
    ) -> None:
        """Report the simulcast layers that a consumer now receives. `spatial` is -1 if the bandwidth suffices for none.

        `overloaded`: the reason "line" stands for the capacity of a media node.
        """

    def connection_quality(self, handle: SfuTransportId, loss: float, rtt_ms: float) -> None:
        """Report a change of a transport's packet loss, from 0 to 1, or of its round-trip time."""

    def connection_path(self, handle: SfuTransportId, path: str) -> None:
        """Report the way of a transport's packets, at first and after each change: "udp", "tcp" or "relay"."""

    def data_channel(self, handle: SfuTransportId, label: str, is_open: bool) -> None:
        """Report that a client has opened or closed a data channel. A closed transport closes its data channels, too."""

    def data(self, handle: SfuTransportId, label: str, data: bytes, is_text: bool) -> None:
        """Report a message from a client's data channel with this label."""

    def pipe_silent(self, room: str, pipe: int) -> None:
        """Report that the receiving end of a pipe gets no datagrams from the sending end, not even keepalives."""

    def pipe_lost(self, room: str, pipe: int) -> None:
        """Report a pipe that the owner must replace if the room still needs it.

        Either the node has closed its end, or the pipe works again after `pipe_silent` and carries media until its replacement.
        """

    def data_backpressure(self, room: str, sender: SfuTransportId, penalty: int) -> None:
        """Report that the receivers of a message from a client of another node are slow or many. See `throttle_data`."""


class DataChannelHandler(Protocol):
    """Handler of the data channels with a certain label, for clients that use a protocol of their own on these channels.

    `plane.media_reports.data_handlers[label] = handler` registers a handler. Every node must do this before its first room.
    The node that owns the room calls the handler, on the event loop and in order, no matter which nodes have the client's
    WebSocket and media. `room.media.send_data(label, peers, data, sender=peer)` sends a message to participants of the room,
    and `room.media.data_channels(label)` contains the participants with an open data channel.

    An open reliable data channel loses no messages, except for those on their way while another node takes over the room.
    `sender` slows a participant down while others read too slowly. The media node closes the channel of a client that reads
    next to nothing.
    """

    def opened(self, room: Room, participant: Participant, label: str) -> None:
        """Handle a new data channel. Called again for each open data channel after this node has taken over the room."""

    def received(self, room: Room, participant: Participant, label: str, data: bytes, is_text: bool) -> None:
        """Handle a message of a participant with the right to send data. `is_text` is False for a binary message.

        The events that the handler adds to the room are sent afterwards.
        """


class MediaNode(RoutedSfu, Protocol):
    """SFU that signaling controls.

    The synchronous methods only queue a command and ignore unknown ids. Commands for one transport are executed in order.

    Each `async` method raises BadSdp for SDP that cannot be applied and MediaUnavailable if the node cannot serve at all;
    the transport is then unchanged.
    """

    data_channels: bool
    """Whether the media node supports data channels. If not, it rejects the data section of an offer."""

    def describe_client(self, handle: SfuTransportId, identity: str, address: str) -> None:
        """Name the client of a transport, for reports of failed connections. A negotiation follows.

        `identity` is that of the token, so that several players with one token count once. `address` is an IP address.
        """

    async def accept_offer(self, handle: SfuTransportId, direction: Direction, sdp: str) -> SdpWithConsumerMids:
        """Apply a client's offer, creating the transport if needed. Return the complete answer with all candidates."""

    async def make_offer(
        self, handle: SfuTransportId, restart: Restart | None = None, channels: DataChannels = ()
    ) -> SdpWithConsumerMids:
        """Create an offer with a section for each consumer, creating the transport if needed. The result's `sdp` is the offer.

        Without consumers, the first offer only lets the client connect in advance. An offer that the client has not answered
        yet is returned again. `restart` requests new ICE credentials, or a new connection for a client with a new
        RTCPeerConnection. An engine with data channels opens `channels` on a new connection.
        """

    async def accept_answer(self, handle: SfuTransportId, sdp: str) -> None:
        """Apply the client's answer to the last offer from `make_offer`."""

    def add_candidates(self, handle: SfuTransportId, candidates: Sequence[Candidate]) -> None: ...

    def produce(
        self, handle: SfuTransportId, producer: str, kind: Kind, mid: str | None, paused: bool, is_voice: bool = False
    ) -> None:
        """Register a track that the client sends on this transport as a producer, so that others can consume it.

        The track is the one with this mid, or else the first unassigned one of that kind.

        `is_voice` marks a microphone that the whole room may hear. Of many such tracks, the node may
        forward only the active speakers.
        """

    def consume(
        self, handle: SfuTransportId, consumer: str, producer: str, kind: Kind, paused: bool, sync_group: str = ""
    ) -> str | None:
        """Let the transport receive a producer of the same room. Tracks of one sync group are played in sync.

        Return the mid of the media section that carries it, or None if the client has to offer another section first.
        """

    def pad_consumer(self, room: str, consumer: str, codec: str) -> None:
        """Send some padding packets of a codec to the consumer of a paused producer, so that its client notices the track."""

    def keep_only(
        self, room: str, transports: Sequence[SfuTransportId], producers: Sequence[str], consumers: Sequence[str]
    ) -> None:
        """Resynchronize a room at the media node after another signaling node has taken the room over.

        Close everything except the given objects, and report the state of each given transport and its open data channels. A
        transport that does not exist is reported as failed.
        """

    def stats(self) -> dict[str, int]:
        """Return the numbers of transports, producers, consumers and framesForwarded, for metrics."""


class JoinPolicy(Protocol):
    """Client of the webhook by which the application's server authorizes joins."""

    @property
    def is_configured(self) -> bool:
        """Whether the settings name an application that must authorize joins."""

    @property
    def has_callback(self) -> bool:
        """Whether the `on_join` of an App decides, which other nodes of the cluster may lack."""
        return False

    async def ask(self, request: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
        """Return the application's decision on a join, or the configured fallback. Raise ProtocolError unavailable."""


class RoomDirectory(Protocol):
    """Directory of room owners. A single node always owns all rooms."""

    def owner(self, room: str) -> tuple[str, int]:
        """Return the node that owns a room, and the lowest epoch (incarnation number) that the room gets if it is opened now.

        The epoch must be higher than that of any earlier room with this name, because (room, epoch) identifies one incarnation of
        a room.
        """

    def is_here(self, room: str) -> bool:
        """Return whether this process owns the room, or would own it once opened."""

    def may_be_elsewhere(self) -> bool:
        """Return whether rooms may exist on nodes that this node has lost contact with, but that clients can still reach."""

    def closed(self, room: str) -> None:
        """Record that a room of this node has closed, so that its ownership is released."""

    def nodes(self, host: str) -> Sequence[str]:
        """Return the WebSocket URLs of other nodes for clients that connected to `host`, best first.

        Clients reconnect there if this node fails. The order of equally good nodes should vary between calls, so that not all
        clients choose the same node. Called for each join and heartbeat, so it must be fast.
        """


class ForwardedClient(Struct, frozen=True):
    """Client connection to be forwarded to the node that owns its room."""

    connection: Connection
    room: str
    session: str
    """Id of the client's session, which the room's owner continues to use."""
    token: str | None
    """Access token with which the client authenticated before its join request, for the room's owner to verify; or None."""
    messages: list[bytes]
    """Message that contains the join, and those received after it."""
    span: Span | None = None
    """Trace span of the join, ended once its outcome is known."""
    shown: str | None = None
    """Access token in the join request, if any. Authenticates the client at the room's owner while it awaits admission."""


class ClientForwarder(ClusterLosses, Protocol):
    """Cluster services for signaling: forwarding of clients and queries to the owners of their rooms, and replication.

    If forwarding ends, the implementation passes the connection to `SignalingMessageHandler.connected` again.
    """

    def forward(self, client: ForwardedClient) -> None: ...

    def has(self, connection: Connection) -> bool:
        """Return whether a connection is being forwarded."""

    def connections(self) -> list[Connection]:
        """Return the connections that are being forwarded."""

    def received_together(self, connection: Connection, messages: list[bytes]) -> None: ...

    def disconnected(self, connection: Connection, code: int) -> None: ...

    def ask(self, room: str, question: bytes, on_reply: Callable[[bytes | None], None]) -> None:
        """Send an encoded read-only request to the node that owns a room. `on_reply` gets the reply, or None after a timeout."""

    def confirm(self, room: str, confirmed: Callable[[], None], is_join: bool = False) -> None:
        """Call `confirmed` once all changes of a room are replicated to its standby node, or at once if there is none.

        A join is confirmed earlier if the standby node is a worker of the same machine.
        """

    def check_former_home(self, room: str, client: object) -> None:
        """Give a room another standby node if a resumed client's former connection was there, and that node is silent."""

    def is_closed_to(self, room: str, identity: str) -> bool:
        """Return whether an identity without a seat must stay out of a call, because this node is part of a minority."""

    def awaits_merge(self, room: str) -> bool:
        """Return whether a room's copy from the other side of a partition has arrived, and is not merged yet."""

    def has_successor(self, room: str) -> bool:
        """Return whether another node could take over a room of this node, including one that is about to be opened."""

    def failover_urls(self) -> tuple[str, ...]:
        """Return the URLs from which `RoomDirectory.nodes` chooses. The result is the same object until they may have changed."""

    @property
    def is_recovering(self) -> bool:
        """Whether this node has stalled, and buffers the messages of clients until it knows which rooms it still owns."""

    def claim_locally(self, room: str) -> bool:
        """Become the owner of a new room if that needs no message to another node. Return whether this node got the room."""

    def can_relocate(self, room: str) -> bool:
        """Return whether another node may have places for all participants of a room and one more. The room need not be open."""

    def relocate(self, room: str) -> bool:
        """Begin to give up a room if `can_relocate`, and return that. A forwarded join waits, and returns if the room stays."""

    def sort_by_distance(self, client: Connection, urls: Sequence[str]) -> Sequence[str]:
        """Return the result of `RoomDirectory.nodes` with the nodes of the client's own region first."""

    def place_media(self, client: object, candidates: Collection[str], used: Mapping[str, int]) -> str:
        """Return the id of the media node, one of `candidates`, for the participant with this connection.

        `used` has the number of the room's other participants at each media node.
        """


class RoomOwnedByOtherNode(PalaverError):
    """Raised to a program for a join to a room of another node, and within a join whose room has moved. Nothing has changed."""

    def __init__(self, room: str) -> None:
        super().__init__(f"the room {room} is owned by another node")
        self.room = room


class QueryNeedsOwnerError(RoomOwnedByOtherNode):
    """Raised to a program for a request about a room that another node owns, from a client outside the room."""


class KeyRefreshPending(PalaverError):
    """Raised for a token signed with an unknown key that its issuer may have published recently.

    `fetched` completes when the key sets have been fetched again. Nothing has been changed, and the same request
    should then be repeated.
    """

    def __init__(self, fetched: Awaitable[None]) -> None:
        super().__init__("the key sets of the issuers are being fetched")
        self.fetched = fetched
