"""Messages between nodes about rooms, as MessagePack arrays.

The native core reads and writes replicated relays itself. Later releases may append fields with default values. Unknown
messages are skipped.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar, Final, Union

import msgspec
from msgspec import Struct

from palaver.links.port import MAX_MESSAGE_BYTES, Links, Member
from palaver.rooms.peer_to_peer import Key

PIECE_BYTES: Final = MAX_MESSAGE_BYTES // 2
"""Size of the pieces of a message that is too long for a link, in bytes."""


class Message(Struct, frozen=True, tag=True, array_like=True):
    """Base class of all messages. docs/internals/rooms-across-nodes.md lists them, with the first sentence of each docstring."""

    route: ClassVar[tuple[str, str]]
    """Roles of the sender and the receiver, in the words of docs/glossary.md. A `member` is any node of the cluster."""


class MessageFragment(Message, frozen=True, tag="Piece"):
    """Part of an encoded message that is too long for a link, such as the join reply for a very large room.

    The next part follows directly.
    """

    route = "member", "member"
    payload: bytes
    is_last: bool


class ClientMessages(Message, frozen=True, tag="Said"):
    """Client messages that were received together."""

    route = "home", "owner"
    client: int
    """Number of the client at the node that has its socket (its home)."""
    messages: list[bytes]


class ClientFrames(Message, frozen=True, tag="Told"):
    """Frames for a client."""

    route = "owner", "home"
    client: int
    frames: bytes
    """Complete WebSocket frames (RFC 6455 § 5.2), concatenated."""


class ClientAttached(Message, frozen=True, tag="Arrived"):
    """A client asks for a room of the receiver, which handles the client's messages from now on."""

    route = "home", "owner"
    client: int
    """Number of the client at the sender, never reused."""
    room: str
    address: str
    host: str
    binary: bool
    session: str
    token: str | None
    """Token that the client has sent. The room's owner verifies it again."""
    last_seq: int | None = None
    """Last event that the client has received, if it is already in the room and the room has moved to the receiver."""


class ClientDetached(Message, frozen=True, tag="Gone"):
    """The client's socket has closed."""

    route = "home", "owner"
    client: int
    code: int


class ClientBackpressure(Message, frozen=True, tag="Pace"):
    """Whether the client reads so slowly that droppable messages are discarded."""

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


class NodeStatus(Message, frozen=True, tag="Standing"):
    """Share of new rooms that the sender accepts, relative to other nodes; 0 while it starts or drains."""

    route = "member", "member"
    weight: int
    client_url: str = ""
    """WebSocket URL at which the sender accepts clients. `{host}` stands for the host by which clients know its machine."""
    media_capacity: int = 0
    """Free capacity of the sender's media engine in thousandths, at least one; 0: no engine, or draining."""
    name: str = ""
    """Display name of the node."""
    reads_answers: bool = False
    """Whether the sender reads `ReplicatedEvents.answers`. Older releases need a `ReplicatedParticipant` instead."""


class MediaCall(Message, frozen=True, tag="MediaOrder"):
    """Call of a MediaNode method."""

    route = "owner", "media node"
    room: str
    term: int
    """Term of the sender as the room's owner. Of two owners, the media node obeys the one with the higher term."""
    method: str
    arguments: bytes
    number: int = 0
    """Number for the answer; 0: no answer is expected."""


class MediaResult(Message, frozen=True, tag="MediaAnswer"):
    """Result of the MediaCall with the same number."""

    route = "media node", "owner"
    number: int
    result: bytes
    """Encoded result; empty after an error."""
    error: str = ""
    """Name of the exception class."""
    error_message: str = ""
    line: int | None = None
    """Line of the SDP that caused the error."""


class MediaEvent(Message, frozen=True):
    """Call of a MediaEvents method."""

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


class OwnerQuery(Message, frozen=True, tag="Where"):
    """Query for a room's owner."""

    route = "member", "first member"
    room: str
    is_wanted: bool = True
    """Whether a member must become the owner if there is none."""


class OwnerReply(Message, frozen=True, tag="There"):
    """Answer to `OwnerQuery`. None: ask again; `NO_OWNER`: the room does not exist."""

    route = "first member", "member"
    room: str
    owner: Member | None


class OwnershipClaim(Message, frozen=True, tag="Claim"):
    """Announcement that the sender will own these rooms unless they have an owner."""

    route = "first member", "member"
    rooms: list[str]


class KnownOwner(Struct, frozen=True, array_like=True):
    """Information of one member about a room that another one claims."""

    owner: Member | None
    """Owner as far as the member knows, possibly itself."""
    term: int
    """Term of the latest replica that the member has; 0: none."""
    seq: int = 0
    """Last event in that replica."""

    @property
    def version(self) -> tuple[int, int]:
        """Term and sequence number of the replica. The greater value is newer."""
        return self.term, self.seq


class ClaimReply(Message, frozen=True, tag="Answer"):
    """Answer to a `OwnershipClaim`, with one entry per room."""

    route = "member", "first member"
    rooms: dict[str, KnownOwner]
    epoch: int
    """Highest epoch that the sender has assigned to a room."""


class ReplicaRequest(Message, frozen=True, tag="Give"):
    """Request for the latest replica of a room that the sender takes over. The replica follows, and then `ReplicaSent`."""

    route = "new owner", "member"
    room: str


class ReplicaSent(Message, frozen=True, tag="Given"):
    """The answer to a `ReplicaRequest` is complete."""

    route = "member", "new owner"
    room: str


class OwnedRooms(Message, frozen=True, tag="Mine"):
    """Rooms that the sender owns, sent over a new link and when a room opens. After a partition, a room may have two owners."""

    route = "owner", "member"
    rooms: dict[str, int]
    """Terms of the sender by room."""
    vacant: frozenset[str] = frozenset()
    """Rooms without connected participants."""


class MergeOffer(Message, frozen=True, tag="Parted"):
    """Part of a room's state from the other side of a partition."""

    route = "former owner", "owner"
    room: str
    now: float
    """Current time on the clock that the records refer to."""
    piece: bytes
    """Part of an encoded Snapshot without events."""
    is_last: bool


class MergeDone(Message, frozen=True, tag="Taken"):
    """Confirmation that all parts of a `MergeOffer` state have arrived."""

    route = "owner", "former owner"
    room: str


class ReplicaChange(Message, frozen=True, tag="Change"):
    """Start of an atomic change of a replica. The successor applies the following `count` messages together, or none of them."""

    route = "owner", "successor"
    count: int


class ReplicatedRoom(Message, frozen=True, tag="RoomCopy"):
    """State of the room itself. Records are encoded structs of rooms/replica.py."""

    route = "owner", "successor"
    room: str
    term: int
    now: float
    """Current time on the owner's clock, which the times in all records of the room refer to."""
    is_new: bool
    """Whether a complete new replica starts with this message."""
    record: bytes


class ReplicatedParticipant(Message, frozen=True, tag="SeatCopy"):
    """State of one participant."""

    route = "owner", "successor"
    room: str
    peer: str
    record: bytes | None
    """Encoded participant; None: the participant has left."""


class ReplicatedMessage(Message, frozen=True, tag="SaidCopy"):
    """Message of the room's conversation."""

    route = "owner", "successor"
    room: str
    number: int
    """Number of the message in the conversation."""
    record: bytes | None
    """Encoded message; None: the message is no longer stored."""


class ReplicatedPeerConnection(Message, frozen=True, tag="LinkCopy"):
    """State of a connection between two peers."""

    route = "owner", "successor"
    room: str
    link: Key
    record: bytes | None
    """Encoded connection between peers; None: the connection has ended."""


class ReplicatedEvents(Message, frozen=True, tag="EventsCopy"):
    """Events that were not replicated as relays by the native core."""

    route = "owner", "successor"
    room: str
    seq: int
    """Number of the last event."""
    old: int
    events: list[bytes]
    undelivered_events: dict[int, bytes] = {}
    """Events not yet delivered to observers of the room, by number."""
    delivered: list[int] = []
    """Numbers of events that have been delivered to all observers."""
    answers: list[tuple[str, str, int]] = []
    """Replies to `sendMessage` since the sender's last `ReplicatedParticipant`: peer id, message id, time."""


class ConfirmationRequest(Message, frozen=True, tag="Mark"):
    """Request for a `Confirmation` once all previous changes have been applied.

    After a stall, a node also sends this request to every member, to find out which links still work.
    """

    route = "owner", "successor"
    number: int


class Confirmation(Message, frozen=True, tag="Marked"):
    """Answer to the `ConfirmationRequest` with the same number."""

    route = "successor", "owner"
    number: int


class Handover(Message, frozen=True, tag="Yours"):
    """Transfer of ownership."""

    route = "owner", "successor"
    room: str


class ReplicaDropped(Message, frozen=True, tag="Uncopied"):
    """The replica is no longer needed."""

    route = "owner", "successor"
    room: str


class ReplicaConflict(Message, frozen=True, tag="Unkept"):
    """The successor has the replica of another owner."""

    route = "successor", "owner"
    room: str


class RoomRequest(Message, frozen=True, tag="Request"):
    """Request from an operator, through the sender's admin API, or from a client of the sender."""

    route = "member", "owner"
    number: int
    room: str
    """Room that the receiver is believed to own; empty: all rooms of the receiver."""
    body: bytes
    by_client: bool = False
    """Whether the body is a client's question (see signaling/router.py), not an admin API request."""


class RoomReply(Message, frozen=True, tag="Reply"):
    """Answer to the request with the same number."""

    route = "owner", "member"
    number: int
    status: int
    """HTTP status."""
    body: bytes


class BanDigestSums(Message, frozen=True, tag="RulingSums"):
    """Digest sums of the sender's bans and revocations (see RecordDigests). Nodes with equal sums have the same records."""

    route = "member", "member"
    sums: dict[int, int]
    now: float | None = None
    """Current time on the sender's clock."""


class BanRecordsRequest(Message, frozen=True, tag="RulingsWanted"):
    """Request for bans and revocations that the sender lacks, with the digests of its own records by bucket."""

    route = "member", "member"
    digests: dict[int, list[int]]


class BanRecords(Message, frozen=True, tag="Ruled"):
    """Bans and revocations, including lifted ones: new ones, or the answer to `BanRecordsRequest`."""

    route = "member", "member"
    now: float
    """Current time on the sender's clock, which the expiry times refer to."""
    rulings: list[bytes]
    is_last: bool = False
    """Whether this message completes an answer."""


class RegisterDigestSums(Message, frozen=True, tag="EntrySums"):
    """Digest sums of the sender's prepared rooms and invitations, see `BanDigestSums`."""

    route = "member", "member"
    sums: dict[int, int]


class RegisterEntriesRequest(Message, frozen=True, tag="EntriesWanted"):
    """Request for prepared rooms and invitations that the sender lacks, see `BanRecordsRequest`."""

    route = "member", "member"
    digests: dict[int, list[int]]


class RegisterEntries(Message, frozen=True, tag="Entries"):
    """Prepared rooms and invitations, see `BanRecords`."""

    route = "member", "member"
    entries: list[bytes]
    is_last: bool = False


AnyMessage: Final = Union[tuple(Message.__subclasses__())]  # noqa: UP007 — all of the above

REPLICA_MESSAGES: Final = (
    ReplicaChange,
    ReplicatedRoom,
    ReplicatedParticipant,
    ReplicatedMessage,
    ReplicatedPeerConnection,
    ReplicatedEvents,
    ReplicaDropped,
)
"""Messages from a room's owner to its successor."""

encode = msgspec.msgpack.Encoder().encode
_decode: Final[Callable[[bytes], Message]] = msgspec.msgpack.Decoder(AnyMessage).decode


def send(links: Links, to: Member, message: Message) -> None:
    """Send a message of any length, split into pieces if necessary."""
    whole = encode(message)
    if len(whole) <= MAX_MESSAGE_BYTES:
        links.send(to, whole)
        return
    for end in range(PIECE_BYTES, len(whole) + PIECE_BYTES, PIECE_BYTES):
        links.send(to, encode(MessageFragment(whole[end - PIECE_BYTES : end], end >= len(whole))))


def send_change(links: Links, to: Member, messages: list[Message]) -> None:
    """Send changes of a replica that must be applied together, such as a room's state and the events about it."""
    if len(messages) > 1:
        links.send(to, encode(ReplicaChange(len(messages))))
    for message in messages:
        send(links, to, message)


def decode(message: bytes) -> Message | None:
    """Return the decoded message, or None if this release does not know its type."""
    try:
        return _decode(message)
    except msgspec.ValidationError:
        return None
