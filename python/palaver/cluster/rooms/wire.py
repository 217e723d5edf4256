"""Messages between nodes about rooms, as MessagePack arrays. The native core replicates relayed SDP and candidates itself.

Later releases may append fields with default values. Unknown messages are skipped.
"""

from collections.abc import Callable
from typing import Any, ClassVar, Final, Literal, Union

import msgspec
from msgspec import Struct

from palaver.auth.anonymous import AnonymousHandshake
from palaver.cluster.links.port import MAX_MESSAGE_BYTES, Links, NodeIncarnation
from palaver.cluster.rooms.voters import ClusterId, VoterList
from palaver.features.leases.reservations import LeaseRequest
from palaver.protocol.errors import ExceededLimit
from palaver.rooms.observer import LeaveReason
from palaver.rooms.peer_to_peer import Key

PIECE_BYTES: Final = MAX_MESSAGE_BYTES // 2
"""Size of the pieces of a message that is too long for a link, in bytes."""

OLDEST_RELEASE: Final = "0.8"
"""Earliest release whose nodes share a cluster with this one."""
REQUIRED_FEATURES: Final = frozenset(
    {"audience", "census", "census-tally", "decisions", "placement"}
    | {"replica-batches", "replica-slices", "room-counters", "rules", "shared-frames", "turn-records"}
)
"""Features of OLDEST_RELEASE. A member that lacks one is refused, and that release refuses members in the same way."""
CONSENSUS: Final = "consensus"
"""Feature of a node that asks a leader about leases. Members without the feature vote unanimously."""
USER_TICKETS: Final = "user-tickets"
"""Feature of a node that shows a ticket from its user's secret in a cluster on loopback without other credentials."""
NAMES: Final = "names"
"""Feature of a node that takes part in the relay of names."""
FEATURES: Final = REQUIRED_FEATURES | {CONSENSUS, NAMES, USER_TICKETS}
"""Additions to this protocol that this release understands. A node must use one that is not required only with members that
announce it, because earlier releases skip unknown messages silently."""
TRANSLATED_SDP: Final = "translated-sdp"
"""Feature of a node with the native media engine, which takes the commands of `TranslatedNegotiation`."""

RoundNumber = tuple[int, int]
"""Number of a round of the census: a generation, which increases when any member's view changes, and the number of earlier rounds
in that generation."""
ClaimScope = Literal["all", "reserve", "query"]
"""Receivers and purpose of a claim. "all" goes to all members. The other scopes only ask the room's first member whether the name
is unused; "reserve" also marks the name as used."""


class Message(Struct, frozen=True, tag=True, array_like=True):
    """Base class of all messages. docs/internals/rooms-across-nodes.md lists them, with their routes."""

    route: ClassVar[tuple[str, str]]
    """Roles of the sender and the receiver, in the words of docs/glossary.md. A `member` is any node of the cluster."""


class MessageFragment(Message, frozen=True, tag="Piece"):
    """Part of an encoded message that is too long for a link, such as the join reply for a very large room.

    The next part follows directly.
    """

    route = "member", "member"
    payload: bytes
    is_last: bool


class MessagesFromClient(Message, frozen=True, tag="Said"):
    """Batch of messages from one client, forwarded by the node that has the client's socket to the owner of its room."""

    route = "home", "owner"
    client: int
    """Id of the client's connection at the node that has its socket."""
    messages: list[bytes]


class FramesToClient(Message, frozen=True, tag="Told"):
    """WebSocket frames that the receiver writes to a client's socket."""

    route = "owner", "home"
    client: int
    frames: bytes
    """Complete WebSocket frames (RFC 6455 § 5.2), concatenated."""


class FramesToClients(Message, frozen=True):
    """WebSocket frames that the receiver writes to the sockets of several clients, such as the events of a large room."""

    route = "owner", "home"
    client_gaps: list[int]
    """Ids of the clients in ascending order, each as the difference from the previous one, which mostly takes one byte."""
    frames: bytes


class ClientAttached(Message, frozen=True, tag="Arrived"):
    """Request that the receiver, as a room's owner, handle the messages of a client whose socket is at the sender."""

    route = "home", "owner"
    client: int
    """Id of the client's connection at the sender, never reused."""
    room: str
    address: str
    host: str
    binary: bool
    session: str
    token: str | None
    """Token that the client has sent. The room's owner verifies it again."""
    last_seq: int | None = None
    """Sequence number of the last event that the client has received, if the room has moved to the receiver; None before a
    join."""
    ticket: str = ""
    """Resume ticket of this socket. Empty before a join."""
    anonymous: AnonymousHandshake | None = None
    """Record of the handshake, without which the client cannot be anonymous."""


class ClientDetached(Message, frozen=True, tag="Gone"):
    """Notification to a room's owner that a forwarded client's socket has closed."""

    route = "home", "owner"
    client: int
    code: int


class ClientBackpressure(Message, frozen=True, tag="Pace"):
    """Report that a client has become slow, so that droppable messages must be discarded, or has caught up."""

    route = "home", "owner"
    client: int
    is_slow: bool


class CloseClient(Message, frozen=True, tag="Close"):
    """Request to close a client's socket."""

    route = "owner", "home"
    client: int
    code: int
    reason: str


class ClientRedirected(Message, frozen=True, tag="SentOn"):
    """The client's room has moved, and the client must be forwarded to the new owner."""

    route = "owner", "home"
    client: int


class TurnKey(Struct, frozen=True, array_like=True, order=True):
    """Key that signs TURN credentials and the packets between TURN servers. The oldest key sorts first."""

    created_at: float
    """Unix time in seconds."""
    secret: bytes

    def __repr__(self) -> str:
        return f"TurnKey({self.created_at}, …)"


class TurnStatus(Struct, frozen=True, array_like=True):
    """Description of a node's built-in TURN server."""

    id: str
    key: TurnKey
    urls: tuple[str, ...]
    """URLs for clients, in which `{host}` stands for the host by which a client knows the node."""
    addresses: tuple[str, ...]
    """Public and then bound addresses of the machine's UDP port, as `host:port`."""
    local_address: tuple[str, int]
    """Loopback address at which the TURN servers of the same host reach this one."""
    has_port: bool
    """Whether this process has the UDP port. Otherwise another worker passes packets on."""
    is_draining: bool
    serves_anonymous: bool = False
    """Whether the server accepts the credentials of anonymous clients. One of release 0.8 does not."""


class TurnRevocation(Struct, frozen=True, array_like=True):
    """Revocation of TURN credentials. Room and participant are the digests in the user name."""

    room: str
    participant: str
    """Empty for all participants of the room."""
    until: int
    """Latest expiry of the revoked credentials, as Unix time in seconds."""


class NodeStatus(Message, frozen=True, tag="Standing"):
    """Capacity, name and client URL of the sender."""

    route = "member", "member"
    weight: int
    """Share of new rooms that the sender accepts, relative to other nodes; 0 while it starts or drains."""
    client_url: str = ""
    """WebSocket URL at which the sender accepts clients. `{host}` stands for the host by which clients know its machine."""
    media_capacity: int = 0
    """1 if the sender's media engine accepts participants; 0: no engine, or draining."""
    name: str = ""
    reads_answers: bool = True
    """Unused. The field keeps its place, because fields are encoded by position."""
    engine_generation: int = 0
    """Number of times that the sender has replaced its media engine. All transports of the previous engine are lost."""
    features: frozenset[str] = frozenset()
    """Additions to this protocol that the sender understands: its FEATURES, and those of its media engine."""
    region: str = ""
    """Sender's `node.region`; empty if that has its default."""
    zone: str = ""
    """Sender's `cluster.zone`, which only has a meaning within its region."""
    load: int = 50
    """Use of the sender's scarcest resource, in percent."""
    is_full: bool = False
    """Whether the sender's load is so high that new rooms and calls should go to other nodes."""
    pipe_addresses: tuple[str, ...] = ()
    """`MediaNode.pipe_addresses` of the sender's media engine."""
    scarcest_resource: str = ""
    """Name of the resource that `load` refers to, for operators."""
    spare_sessions: int = 0
    """Lower bound of the sessions that the sender can still accept; 0 only at `limits.sessions` or `limits.rooms`."""
    delays_resumes: bool = False
    """Whether clients may not get through to the sender to resume. All owners then keep their seats."""
    is_media_overloaded: bool = False
    """Whether all threads of the sender's media engine are overloaded."""
    engine_addresses: tuple[str, ...] = ()
    """Announced and then bound addresses of the sender's media engine, as `host:port`, also without pipes."""
    turn: TurnStatus | None = None
    is_busy_with_media: bool = False
    """Whether the sender sets up so many calls for the other workers of its machine that new rooms should go to them."""
    id_slot: int | None = None
    """Sender's `EventIdAllocator.slot`."""
    max_spare_sessions: int = 0
    """Upper bound of the sessions that the sender can still accept."""
    app: tuple[str, ...] = ()
    """Name, version and checksum of the callbacks of the sender's App. Empty without an App."""
    requires_app: bool = False
    """Whether the sender knows that the cluster has an application, even if no node runs it at present."""
    lost_nodes: dict[str, float] = {}
    """Seconds since the sender lost each unreachable node. Only for a new member, which may never have met these nodes."""


class ConsensusStatus(Message, frozen=True):
    """Role of the sender in its cluster's consensus, and the voters that the sender knows."""

    route = "member", "member"
    machine: str
    name: str
    """Name of the sender's machine."""
    zone: str
    voter: int
    """Id under which the sender can vote, or 0 if it cannot."""
    cluster: ClusterId | None
    voters: VoterList
    has_log: bool
    """Whether the sender answers a `RaftMessage`."""
    leader_term: int
    """Term in which the sender leads and has links with a majority, or 0."""
    has_joined: bool
    is_leaving: bool
    doubtful_seconds: float = 0.0
    """Time for which a lease may still run that the log lacks."""
    log_state: str = ""
    """One of "empty", "stored" (its process has seen no leader yet) and "confirmed". Unset without a log."""
    disk_problem: str = ""
    """Reason why the sender cannot store votes in time. The sender still answers heartbeats."""
    write_seconds: float = 0.0
    """Duration of the sender's last write, in whole tenths of a second. Only sent during an election."""
    given_up: tuple[int, ...] = ()
    """Missing voters that need not keep their votes, by the word of the sender's operator."""


class RaftMessage(Message, frozen=True):
    """Call or reply of openraft: a vote, entries of the log, a snapshot, or a transfer of the leadership."""

    route = "voter", "voter"
    receiver: int
    payload: bytes
    version: int = 1
    """LOG_VERSION of the payload."""


class LeaderRequest(Message, frozen=True):
    """Request to reserve or release leases, or only to confirm that the leader has a majority."""

    route = "owner", "leader"
    number: int
    leases: list[LeaseRequest]


class LeaseVerdict(Struct, frozen=True, array_like=True):
    """Decision of the leader about one request. Only a refusal has the other fields."""

    is_accepted: bool
    highest_number: int = 0
    rivals: list[LeaseRequest] = []
    """Reservations of a lease whose renewal was refused."""


class LeaderReply(Message, frozen=True):
    """Answer to the `LeaderRequest` with the same number."""

    route = "leader", "owner"
    number: int
    verdicts: list[LeaseVerdict] | None
    """Verdict on each lease, or None if no majority has confirmed the sender as its leader."""


class VoterStatus(Message, frozen=True):
    """Machine of the sender, with the reservations that unanimous votes need."""

    route = "member", "member"
    machine: str
    name: str
    unused_lists: tuple[Any, ...]
    """Always empty. Release 0.8 requires this field and the next two."""
    unused_list: Any
    unused_flag: bool
    is_leaving: bool
    highest_number: int = 0
    reservations: list[LeaseRequest] = []


class VoteRequest(Message, frozen=True):
    """Request in a unanimous vote to reserve or release a lease, or only to show that the receiver is reachable."""

    route = "owner", "member"
    number: int
    """Number of the vote; 0 if the request needs no reply."""
    lease: LeaseRequest | None


class VoteReply(Message, frozen=True):
    """Answer to the `VoteRequest` with the same number."""

    route = "member", "owner"
    number: int
    is_accepted: bool
    workers: int
    """Number of processes of the sender's machine that must accept before the machine counts; 0 if the sender cannot tell."""
    highest_number: int = 0
    """Highest fencing number of the lease that the sender has seen."""


class MediaRpcRequest(Message, frozen=True, tag="MediaOrder"):
    """Remote call of a media node's method."""

    route = "owner", "media node"
    room: str
    term: int
    """Sender's ownership term, which increases with each new owner of the room. The media node obeys the highest term."""
    method: str
    arguments: bytes
    number: int = 0
    """Request id that the MediaRpcReply repeats; 0 if no result is expected."""


class MediaRpcReply(Message, frozen=True, tag="MediaAnswer"):
    """Result of the MediaRpcRequest with the same number."""

    route = "media node", "owner"
    number: int
    result: bytes
    """Encoded result; empty after an error."""
    error: str = ""
    """Name of the exception class that the media node's method has raised; empty on success."""
    error_message: str = ""
    line: int | None = None
    """Line of the SDP that caused the error."""
    limit: ExceededLimit | None = None
    """Limit that the SDP exceeds."""


class MediaEvent(Message, frozen=True):
    """Event of the media engine, as a remote call of a MediaEventListener method."""

    route = "media node", "owner"
    event: str
    arguments: bytes


class MediaReleased(Message, frozen=True, tag="MediaLeft"):
    """The sender has stopped controlling the media of a room. Another owner may take over soon."""

    route = "owner", "media node"
    room: str


class NotOwner(Message, frozen=True, tag="Over"):
    """The sender does not own the room, or no longer does."""

    route = "member", "member"
    room: str
    epoch: int = 0
    """Sender's highest epoch if the room has closed. The next room of this name needs a higher one, even if the sender fails."""


class OwnerQuery(Message, frozen=True, tag="Where", omit_defaults=True):
    """Query for a room's owner."""

    route = "member", "claimant"
    room: str
    is_wanted: bool = True
    """Whether an owner must be elected if the room has none. False for a query that must not create the room."""
    may_claim: bool = False
    """Whether the receiver must claim the room even if rendezvous hashing ranks another member first."""
    region: str = ""
    """Region in which the room should open if it does not exist."""
    passes: int = 0
    """Number of claimants that have passed the room on or yielded it to a rival; 0 in the query of any other member."""


class OwnerReply(Message, frozen=True, tag="There"):
    """Name of the node that owns a room: the answer to an `OwnerQuery`, or a new owner's notice to the room's first member."""

    route = "claimant", "member"
    room: str
    owner: NodeIncarnation | None
    """Owner of the room; NO_OWNER if the room does not exist; None if the receiver must ask again."""


class OwnershipClaim(Message, frozen=True, tag="Claim"):
    """Announcement that the sender will own these rooms unless they have an owner."""

    route = "claimant", "member"
    rooms: list[str]
    number: int = 0
    """Number that the `ClaimReply` repeats, so that a late answer to a cancelled claim does not count for the next one."""
    scope: ClaimScope = "all"


class RoomOwnershipInfo(Struct, frozen=True, array_like=True, omit_defaults=True):
    """One member's knowledge about the owner and the replica of a room that another member claims."""

    owner: NodeIncarnation | None
    """Owner of the room as far as the answering member knows, possibly that member itself."""
    term: int
    """Ownership term (a counter of the room's successive owners) if the answering member owns the room or has a replica;
    otherwise 0."""
    seq: int = 0
    """Sequence number of the last event in the answering member's replica."""
    region: str = ""
    """Region of the lost owner from which the answering member has its replica."""
    has_handed_over: bool = False
    """Whether the answering member has just handed the room over, perhaps to a node that had already answered the same claim."""

    @property
    def version(self) -> tuple[int, int]:
        """Ownership term and last event number of the answering member's replica. The greater value is newer."""
        return self.term, self.seq


class ClaimReply(Message, frozen=True, tag="Answer"):
    """Answer to an `OwnershipClaim`: what the sender knows about the owner and the replica of each claimed room."""

    route = "member", "claimant"
    rooms: dict[str, RoomOwnershipInfo]
    epoch: int
    """Highest epoch that the sender has assigned to a room. The epoch tells a room from earlier rooms with the same name."""
    number: int = 0
    """`OwnershipClaim.number` of the claim."""
    is_unused: bool = False
    """Whether the sender, as the first member, confirms that no member uses the claimed name."""


class CensusMarker(Message, frozen=True):
    """Start of a round of the census of room names, with the sender's view of the cluster."""

    route = "member", "member"
    round: RoundNumber
    digest: bytes
    """Digest of the members and their weights; empty if the sender cannot complete a round."""


class CensusReport(Message, frozen=True):
    """Names of the sender's rooms, replicas and pending claims for which the receiver is the first member."""

    route = "member", "member"
    round: RoundNumber
    rooms: list[str]
    epoch: int
    """Sender's highest epoch, which covers the closed rooms that the report leaves out."""
    is_last: bool


class CensusSummary(Message, frozen=True):
    """End of the sender's reports in a large cluster, sent to the member with the lowest id."""

    route = "member", "member"
    round: RoundNumber
    omitted: list[int]
    """Members that get no report from the sender, as positions in the sorted view."""
    epoch: int
    """Sender's highest epoch."""


class CensusTally(Message, frozen=True):
    """Sum of the summaries of all members, which replaces their empty reports to the receiver."""

    route = "member", "member"
    round: RoundNumber
    omitted: int
    """Number of members that send the receiver no report."""
    epoch: int
    """Highest epoch of all members."""


class ReplicaRequest(Message, frozen=True, tag="Give"):
    """Request for the latest replica of a room that the sender takes over. The replica follows, and then `ReplicaTransferEnd`."""

    route = "new owner", "member"
    room: str


class ReplicaTransferEnd(Message, frozen=True, tag="Given"):
    """End marker after the replica that a room's new owner has asked for with a `ReplicaRequest`."""

    route = "member", "new owner"
    room: str


class OwnedRooms(Message, frozen=True, tag="Mine"):
    """Rooms that the sender owns, sent over a new link and when a room opens. After a partition, a room may have two owners."""

    route = "owner", "member"
    rooms: dict[str, int]
    """Rooms that the sender owns, each with its ownership term, a counter that increases with every new owner."""
    vacant: frozenset[str] = frozenset()
    """Rooms of the sender without connected participants. If a room has two owners, the side with participants keeps the room."""


class MergeOffer(Message, frozen=True, tag="Parted"):
    """Part of a room's state from the other side of a partition, sent to the surviving owner for merging."""

    route = "former owner", "owner"
    room: str
    now: float
    """Current time on the clock that the snapshot's timestamps refer to, in seconds."""
    piece: bytes
    """Next chunk of the encoded room state (a Snapshot), which the receiver merges into its own room."""
    is_last: bool
    number: int = 0


class MergeDone(Message, frozen=True, tag="Taken"):
    """Confirmation that a room's owner has merged the state of a `MergeOffer`, and that its successor has the result."""

    route = "owner", "former owner"
    room: str
    number: int = 0
    """`MergeOffer.number` of the offer."""


class ReplicaBatch(Message, frozen=True, tag="Batch"):
    """Atomic change of a replica in one message."""

    route = "owner", "successor"
    updates: list[ReplicaUpdate]


class ReplicaSlice(Message, frozen=True, tag="Slice"):
    """Some participants of a large room, which become a replica only with a `ReplicatedRoom` that `follows_slices`."""

    route = "owner", "successor"
    room: str
    is_first: bool
    """Whether the receiver must drop the room's earlier slices. A first slice without participants cancels the transfer."""
    participants: dict[str, bytes | None]
    """Encoded participants by peer id; None: the participant has left since an earlier slice."""


class ReplicatedRoom(Message, frozen=True, tag="RoomCopy"):
    """State of a room without its participants, messages and events, sent to the node that keeps the room's replica."""

    route = "owner", "successor"
    room: str
    term: int
    now: float
    """Current time on the owner's clock, which the times in all records of the room refer to."""
    is_new: bool
    """Whether this message starts a complete new replica of the room, rather than updating the existing replica."""
    record: bytes
    """Encoded state of the room without its participants, messages and events (a RoomRecord)."""
    follows_slices: bool = False
    """Whether the new replica starts with the participants of the preceding `ReplicaSlice` messages."""
    decisions: bytes = b""
    """Encoded RulesRecord, or DecisionsRecord without `rules`. Empty if unchanged."""
    rules: dict[tuple[str, str, str], bytes | None] | None = None
    """Encoded registers of the changed rules, and None for a dropped key. None if the other records have all rules."""


class ReplicatedCounters(Message, frozen=True, tag="Counters"):
    """Fields of a room's record that change with every join and leave. Replaces `ReplicatedRoom` if the rest is unchanged."""

    route = "owner", "successor"
    room: str
    term: int
    now: float
    version: int
    webhook_seq: int
    last_leave_reason: LeaveReason


class ReplicatedParticipant(Message, frozen=True, tag="SeatCopy"):
    """State of one participant, sent to the node that keeps the room's replica."""

    route = "owner", "successor"
    room: str
    peer: str
    record: bytes | None
    """Encoded participant; None: the participant has left."""


class ReplicatedMessage(Message, frozen=True, tag="SaidCopy"):
    """Chat message that the room retains for participants who join later."""

    route = "owner", "successor"
    room: str
    number: int
    """Key of the chat message among the room's retained messages. Later messages have greater numbers."""
    record: bytes | None
    """Encoded message; None: the message is no longer stored."""
    seq: int = 0
    """Sequence number of the message's event; 0: unknown."""


class ReplicatedPeerConnection(Message, frozen=True, tag="LinkCopy"):
    """Negotiation state of a peer-to-peer connection between two participants."""

    route = "owner", "successor"
    room: str
    link: Key
    record: bytes | None
    """Encoded connection between peers; None: the connection has ended."""


class ReplicatedEvents(Message, frozen=True, tag="EventsCopy"):
    """New events of a room's log, except offers, answers and candidates that the native core replicates itself."""

    route = "owner", "successor"
    room: str
    seq: int
    """Sequence number of the last event in this message."""
    old: int
    """Sequence number up to which the room's event log drops events at its next periodic cleanup."""
    events: list[bytes]
    undelivered_events: dict[int, bytes] = {}
    """Webhook events that have not reached all receivers yet, by sequence number."""
    delivered: list[int] = []
    """Sequence numbers of webhook events that have now reached all receivers."""
    answers: list[tuple[str, str, int]] = []
    """Peer id, message id and time of each recent `sendMessage`, by which a new owner recognizes repeated requests."""


class ReplicationAckRequest(Message, frozen=True, tag="Mark"):
    """Request that the receiver acknowledge, with a `ReplicationAck`, once it has applied all previous replica changes.

    After a stall, a node also sends this request to every member, to find out which links still work.
    """

    route = "owner", "successor"
    number: int


class ReplicationAck(Message, frozen=True, tag="Marked"):
    """Acknowledgement that the sender has applied all replica changes before the `ReplicationAckRequest` with this number."""

    route = "successor", "owner"
    number: int


class Handover(Message, frozen=True, tag="Yours"):
    """Transfer of a room's ownership to the receiver, which already has the room's replica."""

    route = "owner", "successor"
    room: str


class PlacesRequest(Message, frozen=True):
    """Request to reserve places for a room that has outgrown its owner, until the handover or the end of the link."""

    route = "owner", "member"
    room: str
    places: int | None
    """Number of sessions. None releases the reservation, and gets no reply."""


class PlacesReply(Message, frozen=True):
    """Answer to a `PlacesRequest`, sent after a status with the exact number of free places."""

    route = "member", "owner"
    room: str
    is_reserved: bool


class ReplicaOutdated(Message, frozen=True):
    """Notice to a former successor that its replica gets no more changes."""

    route = "owner", "successor"
    room: str


class ReplicaDropped(Message, frozen=True, tag="Uncopied"):
    """Request to delete the replica of a room."""

    route = "owner", "successor"
    room: str
    is_backup: bool = False
    """Whether the replica stays until the next such request, unless another owner sends one."""


class ReplicaConflict(Message, frozen=True, tag="Unkept"):
    """Rejection of a replica, because the sender has a replica of the same room from another owner."""

    route = "successor", "owner"
    room: str


class ForwardedApiRequest(Message, frozen=True, tag="Request"):
    """Admin API request or client query that the sender forwards to the owner of a room."""

    route = "member", "owner"
    number: int
    room: str
    """Room that the receiver is believed to own; empty for a request about all rooms of the receiver."""
    body: bytes
    by_client: bool = False
    """Whether the body is a client's query (see signaling/router.py) rather than an admin API request."""


class ForwardedApiReply(Message, frozen=True, tag="Reply"):
    """Answer of a room's owner to the admin request or client query (`ForwardedApiRequest`) with the same number."""

    route = "owner", "member"
    number: int
    status: int
    """HTTP status."""
    body: bytes


class BanChecksums(Message, frozen=True, tag="RulingSums"):
    """Checksums of the sender's bans and revocations by bucket. Nodes with equal sums have the same records."""

    route = "member", "member"
    sums: dict[int, int]
    now: float | None = None
    """Unix time on the sender's clock in seconds, for detecting clock skew."""


class BanRecordsRequest(Message, frozen=True, tag="RulingsWanted"):
    """Request for bans and revocations that the sender lacks, with the digests of its own records by bucket."""

    route = "member", "member"
    digests: dict[int, list[int]]


class BanRecords(Message, frozen=True, tag="Ruled"):
    """Bans and token revocations, including lifted ones: new ones, or those that a `BanRecordsRequest` has asked for."""

    route = "member", "member"
    now: float
    """Current time on the sender's clock, which the expiry times of the bans and revocations refer to."""
    rulings: list[bytes]
    is_last: bool = False
    """Whether this message is the last part of the answer to a `BanRecordsRequest`."""


class RoomSetupChecksums(Message, frozen=True, tag="EntrySums"):
    """Checksums of the sender's pre-configured rooms and guest invitations by hash bucket, for anti-entropy."""

    route = "member", "member"
    sums: dict[int, int]


class RoomSetupRecordsRequest(Message, frozen=True, tag="EntriesWanted"):
    """Request for the pre-configured rooms and guest invitations that the sender lacks.

    Contains the digests of the sender's own records, by hash bucket.
    """

    route = "member", "member"
    digests: dict[int, list[int]]


class RoomSetupRecords(Message, frozen=True, tag="Entries"):
    """Pre-configured rooms and guest invitations: new ones, or those that a `RoomSetupRecordsRequest` has asked for."""

    route = "member", "member"
    entries: list[bytes]
    is_last: bool = False


class NameClaim(Message, frozen=True):
    """Request of a client for a PeerJS id, or the report that a client holds one."""

    route = "home", "owner"
    name: str
    number: int
    secret: bytes
    held_seconds: float | None
    """Time since an owner has granted the claim, in seconds; None for a request."""


class NameVerdict(Message, frozen=True):
    """Decision on a claim. A refusal also ends a claim that was granted."""

    route = "owner", "home"
    number: int
    is_granted: bool


class NameProbe(Message, frozen=True):
    """Question whether the holder of an id is alive, because another client claims the id."""

    route = "owner", "home"
    number: int


class NameProbeReply(Message, frozen=True):
    """Report that the holder of an id has answered a ping."""

    route = "home", "owner"
    name: str
    number: int


class NameSubscription(Message, frozen=True):
    """Report that clients of the sender subscribe to a y-webrtc topic."""

    route = "home", "owner"
    name: str


class NameRelease(Message, frozen=True):
    """End of a claim, or of the sender's subscriptions to a topic."""

    route = "home", "owner"
    name: str
    number: int
    """Number of the claim; 0 for subscriptions."""


class NameSend(Message, frozen=True):
    """WebSocket frame for the listeners of an id or a topic."""

    route = "member", "owner"
    name: str
    frame: bytes
    sender: str
    """Name that is told if the frame finds no holder in time; empty for a frame that does not wait."""


class NameDelivery(Message, frozen=True):
    """WebSocket frame for the receiver's listeners of an id or a topic."""

    route = "owner", "home"
    name: str
    frame: bytes
    sender: str


class NameView(Message, frozen=True):
    """Members that own ids and topics in the sender's view. The sender has announced all its listeners to them."""

    route = "member", "member"
    owners: list[NodeIncarnation]


NameMessage = (
    NameClaim
    | NameVerdict
    | NameProbe
    | NameProbeReply
    | NameSubscription
    | NameRelease
    | NameSend
    | NameDelivery
    | NameView
)
"""Message of the relay of names (`cluster/rooms/names/`). Its owner is that of a name, not of a room."""

AnyMessage: Final = Union[tuple(Message.__subclasses__())]  # noqa: UP007 — all of the above

ReplicaUpdate = (
    ReplicatedRoom
    | ReplicatedCounters
    | ReplicatedParticipant
    | ReplicatedMessage
    | ReplicatedPeerConnection
    | ReplicatedEvents
    | ReplicaOutdated
    | ReplicaDropped
)
"""Message that updates or deletes a room's replica, sent by the owner to the successor."""

encode = msgspec.msgpack.Encoder().encode
_decode: Final[Callable[[bytes], Message]] = msgspec.msgpack.Decoder(AnyMessage).decode


def send(links: Links, to: NodeIncarnation, message: Message) -> None:
    """Send a message of any length, split into pieces if necessary."""
    encoded = encode(message)
    if len(encoded) <= MAX_MESSAGE_BYTES:
        links.send(to, encoded)
        return
    for end in range(PIECE_BYTES, len(encoded) + PIECE_BYTES, PIECE_BYTES):
        links.send(to, encode(MessageFragment(encoded[end - PIECE_BYTES : end], end >= len(encoded))))


def send_change(links: Links, to: NodeIncarnation, messages: list[ReplicaUpdate]) -> None:
    """Send changes of a replica that must be applied together, such as a room's state and the events about it."""
    if messages:
        send(links, to, ReplicaBatch(messages) if len(messages) > 1 else messages[0])


def decode(message: bytes) -> Message | None:
    """Return the decoded message, or None if this release does not know its type."""
    try:
        return _decode(message)
    except msgspec.ValidationError:
        return None
