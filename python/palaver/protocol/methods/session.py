"""Params and results of SessionHandler: presence and room membership."""

from typing import Annotated, Any, Final, Literal

from msgspec import UNSET, Meta, UnsetType

from palaver.protocol.events import Deletion, Message
from palaver.protocol.methods.lease import Lease
from palaver.protocol.methods.producer import CreateProducer, OwnProducerInfo, ProducerInfo
from palaver.protocol.types import (
    Attributes,
    CallKind,
    ChatMode,
    ClientTraits,
    Clock,
    Count,
    Generation,
    IceServer,
    JoinedAt,
    Millis,
    Name,
    Params,
    PeerGrants,
    Result,
    Role,
    Sdp,
    Source,
    Text,
    Token,
    TypedName,
    WideName,
)


class Empty(Result):
    pass


EMPTY: Final = Empty()
MAX_NODES: Final = 8
"""Maximum number of alternative nodes whose URLs a client receives for failover."""
KEEP_WAITING_SECONDS: Final = 60.0
"""Maximum time that a busy node holds a join with `keepWaiting`, in seconds."""


class Resume(Params):
    ticket: Name
    last_seq: Count
    epoch: Annotated[Count | None, Meta(description="Epoch of the room to which `lastSeq` belongs.")] = None
    joined_at: Annotated[Count | None, Meta(description="`you.joinedAt` of the session. A later one stays.")] = None


class JoinOffer(Params):
    transport: Name
    sdp: Sdp
    generation: Generation = 1
    direction: Literal["send", "recv"] = "send"


class Join(Params):
    room: WideName
    token: Token | None = None
    name: TypedName | None = None
    attributes: Attributes | None = None
    subscribe: Literal["auto", "none"] = "auto"
    on_duplicate: Literal["replace", "reject"] = "replace"
    resume: Resume | None = None
    producers: Annotated[list[CreateProducer], Meta(max_length=32)] = []
    offer: JoinOffer | None = None
    call: Annotated[
        CallKind | None,
        Meta(description="Kind of call, if this join creates the room and may choose. The reply has the actual kind."),
    ] = None
    traits: ClientTraits | None = None
    data_packets: Annotated[
        bool,
        Meta(description="Whether the client takes data packets from LiveKit's data channels instead of messages."),
    ] = False
    keep_waiting: Annotated[
        bool, Meta(description="Whether a busy node may hold this join for 60 s, which saves both sides the retries.")
    ] = False
    previous: Annotated[Resume | None, Meta(description="Lost session that the client replaces unasked.")] = None


Nodes = Annotated[
    list[str] | None,
    Meta(description=f"WebSocket URLs of other nodes that could continue the session, best first, up to {MAX_NODES}."),
]


class SessionInfo(Result):
    id: str
    ticket: str
    ping_ms: int
    grace_ms: int
    confirms_ends: Annotated[bool, Meta(description="Whether a resume tells why the session has ended.")] = False
    has_queues: Annotated[bool, Meta(description="Whether a refused request stops its `queue`.")] = False


class OwnPeerInfo(Result):
    """The caller's own participant, in the result of a join."""

    peer: str
    identity: str
    role: Role
    grants: dict[str, Any]
    producers: Annotated[list[OwnProducerInfo], Meta(description="Your own producers, the oldest first.")]
    name: str = ""
    attributes: dict[str, str] = {}
    unlisted: Annotated[bool, Meta(description="Whether you are counted in the room's audience right now.")] = False
    joined_at: JoinedAt = 0
    last_packet: Annotated[int, Meta(description="Sequence number of your last data packet, after a resume.")] = 0
    last_message: Annotated[
        str | None, Meta(description="Id of your last message that the room has, or empty. Only set after a resume.")
    ] = None


class PeerInfo(Result):
    peer: str
    identity: str
    role: Role
    name: str = ""
    attributes: dict[str, str] = {}
    suspended: bool = False
    muted: list[Source] = []
    """Track sources (camera, microphone, …) that a moderator has muted, published or not. Only in the result of a join."""
    joined_at: JoinedAt = 0
    grants: PeerGrants = {}
    traits: ClientTraits = {}
    quality: Annotated[float | None, Meta(description="Quality of the connection, as in `peerQuality`.")] = None


class RoomProperties(Result, omit_defaults=False):
    """Properties of a room, without its participants and tracks."""

    id: str
    epoch: int
    locked: bool
    attributes: dict[str, str]
    version: int
    max_peers: int | UnsetType = UNSET
    lock: Literal["closed", "knock"] | UnsetType = UNSET
    """Kind of lock, if the room is locked. With "knock", clients outside can ask for admission."""
    call: Annotated[
        CallKind,
        Meta(description="Kind of call: media node or peer to peer."),
    ] = "node"
    leases: dict[str, Lease] | UnsetType = UNSET
    """Holders of the room's leases (named locks), by lease name."""
    recorded: Annotated[bool | UnsetType, Meta(description="Whether the call is being recorded.")] = UNSET
    listed_peers: int | UnsetType = UNSET
    audience: Annotated[
        int | UnsetType, Meta(description="Number of unlisted participants, if any. It changes without a new version.")
    ] = UNSET
    chat: Annotated[ChatMode | UnsetType, Meta(description="Group that may chat. Omitted: `participants`.")] = UNSET


class JoinSdpAnswer(Result):
    transport: str
    sdp: str
    generation: int


class JoinResult(Result):
    session: SessionInfo
    you: OwnPeerInfo
    room: RoomProperties
    peers: list[PeerInfo]
    producers: list[ProducerInfo]
    ice_servers: list[IceServer]
    seq: int
    resumed: bool
    missed: list[Any] | Literal["snapshot"] | None = None
    answer: JoinSdpAnswer | None = None
    nodes: Nodes = None
    messages: Annotated[list[Message], Meta(description="Stored messages, the oldest first.")] = []
    data_channels: Annotated[bool, Meta(description="Whether the media node supports data channels.")] = False
    limits: Annotated[
        dict[str, int], Meta(description="Your limits: `consumers`, `mediaTransports`, `messageBytes` and `sdpBytes`.")
    ] = {}
    deletions: Annotated[list[Deletion], Meta(description="Recently deleted messages, which you may still show.")] = []
    message_seqs: Annotated[
        dict[str, int],
        Meta(description="`seq` of the event of each of `messages`, by message id, where the node knows it."),
    ] = {}
    change_seqs: Annotated[
        dict[str, int],
        Meta(description="`seq` of the last change of a property, by event and peer, such as `peerUpdated p1`."),
    ] = {}
    may_lack_messages: Annotated[
        bool | None, Meta(description="Whether the snapshot of a resume may lack messages that you have missed.")
    ] = None


class Leave(Params):
    reason: Text = ""
    may_return: bool = False
    """Whether the client may be back at once, as after the reload of a page. The room then keeps its state for it."""


class Disconnect(Params):
    keep: bool = True


class DisconnectResult(Result):
    grace_until: Annotated[int | None, Meta(description="Milliseconds since the Unix epoch.")] = None


class Heartbeat(Params):
    t: Clock
    rtt_ms: Millis | None = None
    seq_seen: Count | None = None
    may_wait: Annotated[
        bool, Meta(description="Whether the node may answer at its next tick, and add the wait to `t`.")
    ] = False


class HeartbeatResult(Result):
    t: int | float
    server_time: int
    seq: int
    nodes: Nodes = None


class RoomInfo(Params):
    room: WideName | None = None
    fields: Annotated[list[Literal["counts", "peers", "producers"]], Meta(max_length=3)] | None = None
    cursor: Name | None = None
    if_version: Count | None = None
    audience: Annotated[bool, Meta(description="Whether `peers` lists the audience instead. Needs `roomAdmin`.")] = (
        False
    )
    identity: Annotated[WideName | None, Meta(description="Identity to which the list is restricted.")] = None


class RoomInfoResult(Result):
    room: RoomProperties
    version: int
    counts: dict[str, int] | None = None
    peers: list[PeerInfo] | None = None
    producers: list[ProducerInfo] | None = None
    cursor: str | None = None


class NotModifiedResult(Result):
    unchanged: bool
