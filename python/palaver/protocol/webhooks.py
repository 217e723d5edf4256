"""Events in webhooks and in GET /v1/events, with the names of LiveKit's webhooks."""

from typing import Annotated, Any, Final, Literal

from msgspec import UNSET, Meta, UnsetType

from palaver.protocol.methods.producer import CodecName, Encrypted, LayerSizes, ProducerInfo
from palaver.protocol.mixes import Mix
from palaver.protocol.types import ChatMode, JoinedAt, MediaLoss, Result, Role, Source

EventName = Literal[
    "room_started",
    "room_finished",
    "participant_joined",
    "participant_left",
    "track_published",
    "track_unpublished",
    "room_updated",
    "room_locked",
    "room_unlocked",
    "room_muted",
    "room_unmuted",
    "participant_updated",
    "participant_muted",
    "participant_unmuted",
    "role_changed",
    "participant_banned",
    "ban_lifted",
    "tokens_revoked",
    "message_sent",
    "invitation_created",
    "invitation_revoked",
    "guest_admitted",
    "recording_started",
    "recording_ended",
    "recording_problem",
    "recording_finished",
    "mix_updated",
    "job_failed",
    "decision_overruled",
]
LIVEKIT_EVENTS: Final = frozenset[EventName](
    {"room_started", "room_finished", "participant_joined", "participant_left", "track_published", "track_unpublished"}
)
"""Names of the events that LiveKit also has."""
TrackType = Literal["AUDIO", "VIDEO", "DATA"]
TrackSource = Literal["UNKNOWN", "CAMERA", "MICROPHONE", "SCREEN_SHARE", "SCREEN_SHARE_AUDIO"]

SOURCES: Final[dict[Source, TrackSource]] = {
    "camera": "CAMERA",
    "microphone": "MICROPHONE",
    "screen": "SCREEN_SHARE",
    "screenAudio": "SCREEN_SHARE_AUDIO",
    "data": "UNKNOWN",
}


class WebhookJob(Result):
    """Job of an agent that the node has given up."""

    id: str
    agent: str
    attempts: int
    error: Annotated[str, Meta(description="Reason why the last attempt has failed.")]


class WebhookRoom(Result):
    sid: Annotated[str, Meta(description="Id of the room from its opening to its closing.")]
    name: str
    epoch: int
    attributes: Annotated[
        dict[str, str] | UnsetType, Meta(description="All current attributes. Only in `room_updated`.")
    ] = UNSET
    max_peers: Annotated[
        int | UnsetType | None,
        Meta(description="Maximum number of participants; null: the node's limit. Only in `room_updated`."),
    ] = UNSET
    metadata: Annotated[
        str, Meta(description="The attribute `lk.metadata`. Only if `webhooks.format` is `livekit`.")
    ] = ""
    listed_peers: Annotated[
        int | UnsetType, Meta(description="Number of listed participants, if the room sets it. Only in `room_updated`.")
    ] = UNSET
    chat: Annotated[
        ChatMode | UnsetType, Meta(description="Group that may chat, unless `participants`. Only in `room_updated`.")
    ] = UNSET


class WebhookParticipant(Result):
    sid: Annotated[str, Meta(description="Peer id.")]
    identity: str
    role: Role
    name: str = ""
    attributes: dict[str, str] = {}
    joined_at: JoinedAt = 0


class WebhookTrack(Result):
    sid: Annotated[str, Meta(description="Producer id.")]
    type: TrackType
    source: TrackSource
    name: str = ""
    muted: bool = False
    sizes: LayerSizes = []
    encrypted: Encrypted = False
    codec: CodecName = ""
    backup_codec: CodecName = ""
    metadata: str = ""


class WebhookActor(Result):
    """Participant who caused an event. For the admin API, `identity` and `sid` are both `operator`."""

    identity: str
    sid: Annotated[str, Meta(description="Peer id. Omitted if the actor is not in the room.")] = ""


class WebhookLock(Result):
    mode: Literal["closed", "knock"]
    message: str = ""
    admit: Annotated[list[str], Meta(description="Identities that may join despite the lock.")] = []


class WebhookMute(Result):
    """Track sources and participants that a moderator has muted or unmuted. Also applies to tracks published later."""

    sources: list[TrackSource]
    identities: Annotated[list[str], Meta(description="Muted identities. Omitted: everybody, even later.")] = []
    all_except: Annotated[list[str], Meta(description="Identities excluded from a mute of everybody.")] = []


class WebhookBanOrRevocation(Result):
    """Ban of a participant, or revocation of their tokens."""

    id: str
    identity: str
    room: Annotated[str, Meta(description="Name of the room. Omitted if it applies to all rooms.")] = ""
    until: Annotated[float | None, Meta(description="Unix time when a ban expires. Omitted if permanent.")] = None
    before: Annotated[float | None, Meta(description="Unix time. Tokens issued before are revoked.")] = None
    reason: str = ""


class WebhookInvitation(Result):
    """Invitation link for guests, without its secret code. The guests' identities begin with `guest-` and the invitation's id."""

    id: str
    role: Role
    until: Annotated[int | None, Meta(description="Unix time of the expiry. Omitted if unlimited.")] = None
    uses: Annotated[int | None, Meta(description="Maximum number of guests. Omitted if unlimited.")] = None
    knock: Annotated[bool, Meta(description="Whether a moderator has to admit each guest.")] = False
    name: str = ""
    guest: Annotated[str, Meta(description="Identity of the admitted guest, in `guest_admitted`.")] = ""


class WebhookMessage(Result):
    """Message of a participant. Only reported if the setting `events.messages` lists the message's topic."""

    id: str
    topic: str
    data: Annotated[Any, Meta(description="Omitted if larger than `events.message_bytes`.")] = None
    bytes: Annotated[int, Meta(description="Size of `data` as JSON, in bytes.")] = 0
    to: Annotated[list[str], Meta(description="Peer ids of the recipients. Omitted: everybody.")] = []


class WebhookDecision(Result):
    """Acknowledged decision that has lost against a conflicting one from the other side of a network partition."""

    kind: Annotated[str, Meta(description="What was decided, such as `lock`, `role` or `attribute`.")]
    value: Annotated[Any, Meta(description="Value that was decided. null for a removal, such as an unlock.")]
    kept: Annotated[Any, Meta(description="Value that applies instead.")]
    identity: Annotated[str, Meta(description="Participant whom the decision concerns, if any.")] = ""
    key: Annotated[str, Meta(description="Name of the attribute, option, grant or track source, if any.")] = ""


class WebhookQuality(Result):
    """Quality of a call: the mean score of each of up to 24 intervals, and the highest mean losses and delay among them."""

    poor: bool
    scores: list[float]
    seconds: int
    loss: float
    loss_up: float
    loss_down: float
    rtt_ms: int
    path: str = ""
    relay: str = ""
    browser: str = ""


class WebhookState(Result):
    """State of the room and of the event's participant after an event. The fields are those of the admin API."""

    participants: int = 0
    publishers: int = 0
    recorded: bool = False
    max_peers: int | None = None
    wait_s: float | None = None
    empty_s: float | None = None
    grants: dict[str, Any] = {}
    traits: dict[str, str] = {}
    producers: list[ProducerInfo] = []
    dependents: int = 0
    version: int = 0


class WebhookEvent(Result):
    event: EventName
    id: Annotated[str, Meta(description="Event id, unchanged in repeated deliveries.")]
    created_at: Annotated[int, Meta(description="Seconds since the Unix epoch.")]
    number: Annotated[int, Meta(description="Number among all events of this node, for `after`.")]
    seq: Annotated[int, Meta(description="Number within this incarnation of the room, from 1 without gaps.")]
    node: str
    room: WebhookRoom
    participant: WebhookParticipant | None = None
    track: WebhookTrack | None = None
    reason: Annotated[
        str, Meta(description="Reason why a participant left, or why a room, track or recording ended.")
    ] = ""
    by: Annotated[WebhookActor | None, Meta(description="Participant who caused the event, if any.")] = None
    note: Annotated[str, Meta(description="Reason given by the participant who caused the event.")] = ""
    changes: Annotated[int, Meta(description="Number of changes that this `participant_updated` summarizes.")] = 1
    lock: WebhookLock | None = None
    mute: WebhookMute | None = None
    ruling: WebhookBanOrRevocation | None = None
    message: WebhookMessage | None = None
    invitation: WebhookInvitation | None = None
    mix: Mix | None = None
    job: WebhookJob | None = None
    media_loss: Annotated[
        MediaLoss | None, Meta(description="Reason why the participant of `participant_left` had lost its media.")
    ] = None
    state: Annotated[WebhookState | None, Meta(description="Only if `webhooks.format` is `livekit`.")] = None
    decision: WebhookDecision | None = None
    quality: WebhookQuality | None = None
