"""Common requests and responses of the admin API. Request bodies with unknown fields are rejected."""

from typing import Annotated, Any, Literal

from msgspec import UNSET, Meta, Struct, UnsetType

from palaver.protocol.errors import ExceededLimit
from palaver.protocol.methods.conversation import SendMessage, SendMessageResult, UpdatePeer
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.methods.media_control import MuteTarget
from palaver.protocol.methods.prepared import ChangeRoomSettings, EmptyS, PrepareRoom
from palaver.protocol.methods.producer import ProducerInfo
from palaver.protocol.methods.room_admin import Ban, KickUser, LockRoom, UnlockRoom
from palaver.protocol.types import (
    MAX_WIDE_NAME,
    Attributes,
    CallKind,
    ChatSetting,
    ClientTraits,
    Count,
    JoinedAt,
    ListedPeers,
    Params,
    Result,
    Role,
    Source,
    Text,
    WideName,
)
from palaver.rooms.room_index import RoomOrder

PAGE: int = 100
"""Default number of items per page."""
MAX_PAGE: int = 1000


class QueryParams(Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    """Base class for the query parameters of admin operations. Unknown parameters are rejected."""


class PageQuery(QueryParams, frozen=True):
    limit: Annotated[int, Meta(ge=1, le=MAX_PAGE, description="Maximum number of items.")] = PAGE
    cursor: Annotated[str, Meta(max_length=MAX_WIDE_NAME, description="`cursor` of the previous page.")] = ""


class ParticipantQuery(PageQuery, frozen=True):
    identity: Annotated[str, Meta(max_length=MAX_WIDE_NAME, description="Only the participant with this identity.")] = (
        ""
    )


class ListQuery(PageQuery, frozen=True):
    cluster: Annotated[bool, Meta(description="true: all nodes. false: one process. Omitted: this node's workers.")] = (
        False
    )


Order = RoomOrder


class RoomQuery(ListQuery, frozen=True):
    search: Annotated[str, Meta(max_length=MAX_WIDE_NAME, description="Part of the name, ignoring case.")] = ""
    order: Annotated[Order, Meta(description="Sort order. Only `name` supports `cursor`.")] = "name"


class CloseRoomQuery(QueryParams, frozen=True):
    reason: Annotated[Text, Meta(description="Reason shown to the participants.")] = ""


class EmptyBody(Params, forbid_unknown_fields=True):
    """Body of an operation without parameters."""


class DrainBody(Params, forbid_unknown_fields=True):
    deadline_s: Annotated[
        Annotated[float, Meta(ge=0, le=86_400)] | None,
        Meta(description="Time over which connected clients are moved, in seconds. Default: gateway.drain_seconds."),
    ] = None


class GrantsBody(Params, forbid_unknown_fields=True):
    """Changes to the grants of a participant. Omitted grants stay unchanged."""

    can_publish: bool | None = None
    can_publish_data: bool | None = None
    can_publish_sources: Annotated[tuple[Source, ...] | None, Meta(description="An empty list allows all sources.")] = (
        None
    )
    can_subscribe: bool | None = None
    can_update_own_metadata: bool | None = None


class ParticipantBody(UpdatePeer, forbid_unknown_fields=True):
    peer: None = None
    """Unused field of the base class: the admin API takes the peer id from the path."""
    grants: Annotated[
        GrantsBody | None,
        Meta(description="Changes that last until the application issues a newer token for the participant."),
    ] = None


class MessageBody(SendMessage, forbid_unknown_fields=True):
    identities: Annotated[
        Annotated[list[WideName], Meta(min_length=1, max_length=1000)] | None,
        Meta(description="Identities of the recipients, in addition to the peer ids in `to`."),
    ] = None
    id: None = None
    """Unused field of the base class: the node does not deduplicate the messages of operators."""


class LockBody(LockRoom, forbid_unknown_fields=True):
    """Mode and message of a room's lock, and the identities that may still join."""


class InvitationBody(CreateInvitation, forbid_unknown_fields=True):
    pass


class PrepareRoomBody(PrepareRoom, forbid_unknown_fields=True):
    lock: LockBody | None = None


class RoomBody(ChangeRoomSettings, forbid_unknown_fields=True):
    lock: LockBody | UnsetType | None = UNSET


class OpenRoomBody(Params, forbid_unknown_fields=True):
    attributes: Attributes = {}
    max_peers: Annotated[Count | None, Meta(description="Maximum number of participants; 0: the node's limit.")] = None
    wait_s: Annotated[
        Annotated[float, Meta(ge=0, le=30 * 86_400)],
        Meta(description="Time that the room waits for the first participant, in seconds."),
    ] = 300
    empty_s: EmptyS = None
    listed_peers: ListedPeers = None


class UnlockBody(UnlockRoom, forbid_unknown_fields=True):
    pass


class MuteTargetBody(MuteTarget, forbid_unknown_fields=True):
    """Target of a mute or unmute: one participant, one producer, or everybody."""


class UnmuteBody(Params, forbid_unknown_fields=True):
    target: MuteTargetBody


class MuteBody(UnmuteBody, forbid_unknown_fields=True):
    lasting: Annotated[
        bool, Meta(description="Whether participants cannot unmute themselves, now and after joining again.")
    ] = True


class KickBanOptions(Ban, forbid_unknown_fields=True):
    """Ban that is imposed together with a kick."""


class KickBody(KickUser, forbid_unknown_fields=True):
    ban: KickBanOptions | None = None


class BanBody(Params, forbid_unknown_fields=True):
    identity: WideName
    room: Annotated[WideName | None, Meta(description="Name of the room. Omitted: all rooms.")] = None
    ttl_s: Annotated[int, Meta(ge=1, le=10 * 365 * 86_400)] | None = None
    reason: Text = ""


class NodeRef(Result):
    """Id and name of a node of the cluster."""

    id: str
    name: str


Address = Annotated[
    str, Meta(description="IP address of the client. Behind a proxy, it requires `gateway.trusted_proxies`.")
]


class NodeItemCount(NodeRef):
    total: Annotated[int, Meta(description="Total number of items of the node, on all pages.")]


class ListPage(Result, kw_only=True):
    """Base class for pages of lists that can span the cluster. The first field of each subclass holds the items."""

    cursor: str | None = None
    total: Annotated[int, Meta(description="Total on all pages, without unopened prepared rooms. Omitted if 0.")] = 0
    nodes: Annotated[
        list[NodeItemCount], Meta(description="Nodes or workers that have responded, if several were asked.")
    ] = []
    silent: Annotated[list[NodeRef], Meta(description="Nodes or workers that have not responded.")] = []
    taken_over: Annotated[bool, Meta(description="Whether other nodes have all items of the `silent` ones.")] = False


class LockView(Result):
    mode: Literal["closed", "knock"]
    message: str = ""
    admit: list[str] = []


class PreparedRoomView(Result):
    """Settings of a room that an operator has configured in advance. Times are seconds since the Unix epoch."""

    id: str
    version: int
    attributes: dict[str, str] = {}
    max_peers: int | None = None
    lock: LockView | None = None
    call: CallKind | None = None
    opens_at: float | None = None
    ends_at: float | None = None
    empty_s: float | None = None
    listed_peers: int | None = None
    chat: ChatSetting = None


class JobView(Result):
    """Job of an agent in a room."""

    id: Annotated[str, Meta(description="Id of the job, and the identity of the agent unless `identity` is set.")]
    agent: str
    metadata: str
    restart: Literal["always", "never"]
    attempts: Annotated[int, Meta(description="Number of workers that have had the job.")]
    peer: Annotated[str | None, Meta(description="Participant, once an agent has joined.")] = None
    connected: Annotated[bool, Meta(description="Whether a worker has the job right now.")] = False
    state: Annotated[
        Literal["waiting", "running", "failed"] | None,
        Meta(description="A failed job gets no agent until it is retried."),
    ] = None
    error: Annotated[str, Meta(description="Reason why the last attempt of a failed job has failed.")] = ""
    identity: Annotated[str, Meta(description="Identity that a LiveKit worker has chosen for the agent.")] = ""


class MediaNodeView(Result):
    """One of the media nodes of a room."""

    id: str
    name: str
    participants: Annotated[int, Meta(description="Number of the room's participants who use the node.")]
    pipes: Annotated[int, Meta(description="Number of tracks that the node receives from other media nodes.")] = 0


class RoomView(Result):
    id: str
    epoch: int
    version: int
    locked: bool
    participants: int
    producers: int
    lock: LockView | None = None
    attributes: dict[str, str] = {}
    max_peers: Annotated[int | None, Meta(description="Maximum number of participants. Omitted: the node's limit.")] = (
        None
    )
    media_node: Annotated[str, Meta(description="Name of the media node with the most participants.")] = ""
    suspended: Annotated[int, Meta(description="Number of participants without a connection.")] = 0
    node: Annotated[NodeRef | None, Meta(description="Owner of the room. Omitted without a cluster.")] = None
    successor: Annotated[NodeRef | None, Meta(description="Node that takes over if the owner fails.")] = None
    term: Annotated[int, Meta(description="Increases whenever another node takes over the room.")] = 0
    since: Annotated[int | None, Meta(description="Unix time when `node` opened or took over the room.")] = None
    muted: Annotated[list[Source], Meta(description="Sources muted for everybody, even later.")] = []
    call: Annotated[CallKind | None, Meta(description="Kind of call: media node or peer to peer.")] = None
    prepared: Annotated[
        PreparedRoomView | None, Meta(description="Settings of a prepared room. `epoch` is 0 before it opens.")
    ] = None
    recorded: Annotated[bool, Meta(description="Whether the call is being recorded.")] = False
    recording: Annotated[str, Meta(description="Folder of the recording, below `recording.folder`.")] = ""
    recording_problem: Annotated[str, Meta(description="Reason why media do not reach the disk or store now.")] = ""
    agents: Annotated[list[JobView], Meta(description="Requested agents.")] = []
    listed_peers: Annotated[int | None, Meta(description="Size of the list. Omitted: the node's setting.")] = None
    chat: ChatSetting = None
    audience: Annotated[int, Meta(description="Number of unlisted participants, who are among `participants`.")] = 0
    publishers: Annotated[int, Meta(description="Number of participants who publish audio or video.")] = 0
    wait_s: Annotated[float | None, Meta(description="`waitS` of the request that has opened the room.")] = None
    empty_s: Annotated[
        float | None, Meta(description="Time that the empty room stays open, in seconds. Omitted: the node's setting.")
    ] = None
    media_nodes: Annotated[list[MediaNodeView], Meta(description="Media nodes, most participants first.")] = []
    recorders: Annotated[int, Meta(description="Number of recorders, which are among `participants`.")] = 0
    dependents: Annotated[int, Meta(description="Number of agents and recorders, which are among `participants`.")] = 0
    anonymous: Annotated[int, Meta(description="Number of anonymous participants, who are among `participants`.")] = 0
    links: Annotated[int, Meta(description="Number of direct connections between participants.")] = 0
    data_links: Annotated[int, Meta(description="Number of `links` that carry data channels.")] = 0


class RoomPage(ListPage):
    rooms: list[RoomView]


class MediaTransportView(Result):
    """A transport between a participant and the media node."""

    id: str
    state: Literal["new", "connecting", "connected", "failed", "closed"]
    direction: Literal["send", "recv"] | None = None


class AgentWorkerView(Result):
    jobs: Annotated[int, Meta(description="Number of agents that the worker runs.")]
    free: Annotated[int, Meta(description="Number of further agents that it can run.")]


class ParticipantView(Result):
    peer: str
    identity: str
    role: Role
    state: Literal["joined", "suspended"]
    session: str
    consumers: int
    producers: list[ProducerInfo]
    name: str = ""
    attributes: dict[str, str] = {}
    hidden: bool = False
    node: Annotated[NodeRef | None, Meta(description="Node of the client. Omitted without a cluster.")] = None
    address: Address = ""
    muted: Annotated[list[Source], Meta(description="Sources muted by a moderator or the operator.")] = []
    quality: Annotated[
        float | None, Meta(description="Reported network quality, from 0 (unusable) to 5 (excellent).")
    ] = None
    lines: Annotated[list[MediaTransportView], Meta(description="Connections to the media node.")] = []
    links: Annotated[int, Meta(description="Number of direct connections to other participants.")] = 0
    grants: Annotated[dict[str, Any], Meta(description="Current permissions of the participant, as in `youRole`.")] = {}
    worker: Annotated[
        AgentWorkerView | None, Meta(description="Load of a worker for agents, in the room where it is registered.")
    ] = None
    unlisted: Annotated[bool, Meta(description="Whether the participant is in the room's audience.")] = False
    joined_at: JoinedAt = 0
    traits: ClientTraits = {}
    media_node: Annotated[str, Meta(description="Name of the participant's media node. Omitted: none yet.")] = ""
    vacant: Annotated[bool, Meta(description="Whether this agent with a chosen identity awaits its replacement.")] = (
        False
    )
    version: Annotated[int, Meta(description="Number of the room's changes. Only in answers for LiveKit's API.")] = 0
    data_links: Annotated[int, Meta(description="Number of `links` that carry data channels.")] = 0
    anonymous: Annotated[bool, Meta(description="Whether the participant has neither a token nor an invitation.")] = (
        False
    )


class MessageResult(SendMessageResult):
    recipients: Annotated[int, Meta(description="Number of participants who receive the message.")] = 0


class ParticipantPage(Result):
    participants: list[ParticipantView]
    cursor: str | None = None


class SessionView(Result):
    id: str
    identity: str
    room: str
    peer: str
    state: Literal["joined", "suspended"]
    token_expires_at: int
    node: Annotated[NodeRef | None, Meta(description="Node of the client. Omitted without a cluster.")] = None
    address: Address = ""


class SessionPage(ListPage):
    sessions: list[SessionView]


class BanView(Result):
    id: str
    identity: str
    made_at: Annotated[int, Meta(description="Seconds since the Unix epoch.")]
    by: str
    room: Annotated[str, Meta(description="Name of the room. Omitted: all rooms.")] = ""
    until: Annotated[int | None, Meta(description="Unix time of the expiry. Omitted if permanent.")] = None
    reason: str = ""


class BanPage(Result):
    bans: list[BanView]
    cursor: str | None = None


class BanResult(Result):
    ban: BanView
    ended: Annotated[int, Meta(description="Number of ended sessions, at the nodes that have answered.")]


class LiftBanResult(Result):
    lifted: str


class CloseRoomResult(Result):
    closed: Annotated[int, Meta(description="Number of ended sessions.")]


class DrainState(Result):
    draining: bool
    sessions: int


class ErrorData(Struct, rename="camel"):
    reason: str
    retry: Literal["never", "same", "reconnect", "elsewhere"]
    after_ms: int | None
    path: str | None = None
    limit: ExceededLimit | None = None


class ErrorBody(Struct):
    code: int
    message: str
    data: ErrorData


class ErrorReply(Struct):
    """Body of an error response, in the format of a JSON-RPC error. `data` may have further fields."""

    error: ErrorBody


OpenApi = dict[str, Any]
