"""Events of a room: the fields of each event, and whether it may be dropped for slow clients.

The protocol uses the class name with a lower-case first letter. `epoch`, `seq` and `prev` are no fields here: the codec adds them
for each receiver (docs/protocol.md § 1).
"""

from typing import Any, ClassVar, Literal

from msgspec import Struct

from palaver.protocol.types import (
    Candidate,
    ChatMode,
    ClientTraits,
    Encoding,
    JoinedAt,
    Kind,
    LayerReason,
    MediaLoss,
    PeerGrants,
    Resolution,
    Role,
    Source,
)

LeaseEnd = Literal["released", "expired", "disconnected", "left", "forbidden"]
"""Reason why a lease (named lock) ended. "forbidden" means that its holder has lost the right to send data."""


class Event(Struct, rename="camel", omit_defaults=True):
    """Base class of all events. A subclass of another event keeps the method name of its parent.

    `droppable` events are discarded for slow clients. `of_producers` events are not sent to clients with `subscribe: "none"`.
    `for_others` events are not sent to the peer that they are about, because it receives a different event.
    """

    method: ClassVar[str] = ""
    droppable: ClassVar[bool] = False
    of_producers: ClassVar[bool] = False
    for_others: ClassVar[bool] = False

    def __init_subclass__(cls, **_: object) -> None:
        if not cls.method:
            cls.method = cls.__name__[0].lower() + cls.__name__[1:]


class PeerJoined(Event):
    peer: str
    identity: str
    role: Role
    name: str = ""
    attributes: dict[str, str] = {}
    joined_at: JoinedAt = 0
    grants: PeerGrants = {}
    traits: ClientTraits = {}


class PeerUpdated(Event):
    """Event with the changed name, attributes and traits of a participant. Empty fields are omitted."""

    peer: str
    by: str
    name: str = ""
    attributes: dict[str, str] = {}
    traits: ClientTraits = {}


class PeerLeft(Event):
    peer: str
    reason: Literal["left", "timeout", "kicked", "replaced", "closed"]
    by: str | None = None
    identity: str = ""
    media_loss: MediaLoss | None = None
    unlisted: bool = False
    """Whether the participant has only gone back to the audience, and may be announced again under the same peer id."""


class PeerSuspended(Event):
    """Event for a participant who has lost the connection and may still resume the session."""

    peer: str


class PeerResumed(Event):
    peer: str


class AudienceSize(Event):
    """Event with the number of participants who are counted and not listed. Sent at most every two seconds."""

    droppable: ClassVar[bool] = True

    size: int
    listed: int
    """Number of listed participants at the same moment."""


class ProducerAdded(Event):
    of_producers: ClassVar[bool] = True

    id: str
    peer: str
    kind: Kind
    source: Source
    paused: bool
    label: str = ""
    sizes: list[Resolution] = []
    """Sizes of the simulcast layers of a video, the smallest first, if the publisher has named them."""
    encrypted: bool = False
    """Whether the media are end-to-end encrypted. Only receivers with the key can decode them."""
    codec: str = ""
    backup_codec: str = ""
    metadata: str = ""


class ProducerUpdated(Event):
    """Event for a change of the metadata that a publisher has attached to a track."""

    of_producers: ClassVar[bool] = True

    id: str
    peer: str
    metadata: str = ""


class ProducerClosed(Event):
    of_producers: ClassVar[bool] = True

    id: str
    peer: str
    reason: str = ""


class ProducerPaused(Event):
    of_producers: ClassVar[bool] = True

    id: str
    peer: str


class ProducerResumed(Event):
    of_producers: ClassVar[bool] = True

    id: str
    peer: str


class ConsumerClosed(Event):
    id: str
    producer: str
    reason: str = ""


class TransportOffer(Event):
    from_: str
    transport: str
    sdp: str
    generation: int
    glare: bool = False
    muted: list[Source] = []
    """Track sources (camera, microphone, …) of the offering peer that a moderator has muted."""


class TransportAnswer(Event):
    from_: str
    transport: str
    sdp: str
    generation: int
    muted: list[Source] = []


class TransportIce(Event):
    from_: str
    transport: str
    generation: int
    candidates: list[Candidate | str]
    end: bool = False


class TransportState(Event):
    transport: str
    state: Literal["new", "connecting", "connected", "failed", "closed"]


class MediaMuted(Event):
    of_producers: ClassVar[bool] = True
    for_others: ClassVar[bool] = True

    peer: str
    producers: list[str]
    by: str
    sources: list[Source] = []
    """Muted track sources for which no producer exists. Only sent to peers with a peer-to-peer connection to the muted peer."""


class MediaUnmuted(Event):
    of_producers: ClassVar[bool] = True
    for_others: ClassVar[bool] = True

    peer: str
    producers: list[str]
    by: str
    sources: list[Source] = []


class YouMuted(Event):
    """Event for a participant whom a moderator has muted."""

    by: str
    producers: list[str]


class YouUnmuteRequested(Event):
    """Event for a participant whom a moderator asks to turn on the microphone or camera again."""

    by: str
    producers: list[str]


class ProducerReplaced(Event):
    of_producers: ClassVar[bool] = True

    id: str
    peer: str
    source: Source
    generation: int
    label: str = ""
    mid: str | None = None


class ProducerLayers(Event):
    """Event for subscribers when a publisher has changed the simulcast layers of a track."""

    id: str
    layers: list[Encoding]
    version: int


class ProducerWanted(Event):
    """Event that tells a publisher which spatial layers have subscribers. The publisher can stop encoding the others."""

    id: str
    layers: list[int]
    backup: bool = False
    """Whether a subscriber cannot decode the producer's `codec`, and needs the track in its `backupCodec`."""


class ConsumerLayers(Event):
    """Event with the simulcast layer that a subscriber now receives, or the reason why the subscriber receives none."""

    id: str
    spatial: int
    """Spatial layer, or -1 if nothing is sent because the connection is too slow or the receiver lacks the codec."""
    temporal: int
    reason: LayerReason = "asked"
    overloaded: bool = False
    """Whether the reason "line" stands for an overloaded media node instead of the subscriber's connection."""


class TransportRejected(Event):
    """Event for a peer whose offer or answer the remote peer cannot use."""

    from_: str
    transport: str
    generation: int
    message: str


class TransportRestart(Event):
    """Event for a peer whose remote peer is about to restart ICE."""

    from_: str
    transport: str
    generation: int
    reason: str = ""


class ActiveSpeakers(Event):
    """Event with the ids of the peers that currently speak, loudest first. Repeated when their audio levels change."""

    droppable: ClassVar[bool] = True

    peers: list[str]
    levels: list[float] = []
    """Audio level of each of `peers`, from 0 to 1 (full scale). Omitted if the room's media node does not measure levels."""


class PeerQuality(Event):
    droppable: ClassVar[bool] = True

    peer: str
    score: float
    trend: Literal["up", "steady", "down"]


class Message(Event):
    """Chat or application message of a participant: text or any other JSON value."""

    from_: str
    identity: str
    """Identity of the sender. Unlike the peer id in `from`, the identity still names the sender after they have left."""
    topic: str
    data: Any
    id: str
    at: int
    """Time when the node accepted the message, in milliseconds since the Unix epoch."""
    name: str = ""
    """Display name of the sender. Only set if the message is retained for later participants, or the sender is unlisted."""
    first_at: int = 0
    """Time that places a message among its sender's, if a network fault has delayed it. The sender of a repetition chooses it."""


class LossyMessage(Message):
    """Message that may be dropped for slow recipients."""

    droppable: ClassVar[bool] = True


class Deletion(Struct, frozen=True, omit_defaults=True):
    """Messages of one sender that a moderator has deleted."""

    identity: str
    until: int
    """Latest `at` of the deleted messages, in milliseconds since the Unix epoch."""
    id: str = ""
    """Id of the deleted message. Omitted: all messages of the sender."""

    def covers(self, message: Message) -> bool:
        return message.identity == self.identity and message.at <= self.until and self.id in ("", message.id)


class MessagesDeleted(Event):
    """Event that tells all clients, including the moderator's, to remove messages. The fields are those of `Deletion`."""

    by: str
    identity: str
    until: int
    id: str = ""


class RoomUpdated(Event):
    """Event with the changed attributes and participant limits of the room. Empty fields are omitted."""

    by: str
    attributes: dict[str, str] = {}
    max_peers: int | None = None
    listed_peers: int | None = None
    chat: ChatMode = "participants"


class RoomLocked(Event):
    by: str
    mode: Literal["closed", "knock"]
    message: str = ""


class RoomUnlocked(Event):
    by: str


class RecordingStarted(Event):
    """Event for the start of a recording of the room."""


class RecordingProblem(Event):
    """Event for moderators when media do not reach the disk or the store. Has no `seq`, and is repeated after a resume."""

    problem: str = ""
    """Description of the problem; empty when the problem is over."""


class RecordingEnded(Event):
    reason: str = ""
    """Cause of an unexpected end of the recording; empty after a normal stop."""


class LeaseTaken(Event):
    """Event for a participant who has acquired a lease, a named lock of the room. `number` is the fencing token."""

    name: str
    peer: str
    number: int


class LeaseEnded(Event):
    name: str
    peer: str
    """Peer that held the lease."""
    number: int
    reason: LeaseEnd
    by: str | None = None


class JobOffered(Event):
    """Offer of a job, which only one agent worker receives. To accept the offer, join the room with the token."""

    opaque_fields = ("metadata",)
    job: str
    """Id of the offered job, which is also the identity under which the agent joins the room."""
    room: str
    token: str
    attempt: int
    """Number of this attempt at the job, starting from 1. Increases each time a lost agent is replaced."""
    metadata: str = ""
    state: str = ""
    """Checkpoint that the previous agent of this job has stored, from which the new agent continues."""
    number: int = 0
    """Serial number of the offer, used as a fencing token: once an agent has joined, older offers of the job are void."""
    messages: list[Message] = []
    """Conversation so far, oldest first."""
    participant: str = ""
    """Identity of the participant whom the job serves. Empty for a job that serves the whole room."""


class PeerKnocking(Event):
    """Event for moderators about a person who waits for admission to the room."""

    identity: str
    name: str = ""


class YouKicked(Event):
    """Event for a participant whom a moderator removes from the room."""

    by: str
    reason: str = ""
    ban_id: str | None = None


class YouMoved(Event):
    """Event for a participant who must leave the room and join another one. A participant who stays is removed."""

    by: str
    room: str
    room_epoch: int
    """Epoch of the destination."""
    token: str | None = None
    """Token for the destination. Omitted if the participant's current token is valid there."""


class YouSubscriptions(Event):
    """Event that tells a client to start or stop receiving producers, whether or not the client subscribes automatically."""

    by: str
    subscribe: list[str] = []
    unsubscribe: list[str] = []


class PeerRole(Event):
    """Event for a change of another participant's role or grants."""

    for_others: ClassVar[bool] = True

    peer: str
    role: Role
    by: str
    grants: PeerGrants = {}


class YouRole(Event):
    """Event for a participant whose own role or grants have changed."""

    role: Role
    grants: dict[str, Any]
    by: str


class YouToken(Event):
    """Event at half of the token's lifetime, with a renewed token. If `token` is missing, the client must call refreshToken."""

    expires_at: int
    token: str | None = None


class Trace(Event):
    """Event with a named debugging marker that a participant has published with the request `traceEvent`."""

    droppable: ClassVar[bool] = True

    peer: str
    name: str
    t: int | float | None = None
    attributes: dict[str, Any] = {}
    traceparent: str | None = None
