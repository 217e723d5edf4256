"""Types of the dicts that application servers exchange with nodes. Do not edit: `make docs` generates this file."""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Literal, NotRequired, TypedDict
from uuid import UUID


class VideoGrants(TypedDict):
    """Room and grants of a token."""

    room: NotRequired[str]
    roomJoin: NotRequired[bool]
    roomAdmin: NotRequired[bool]
    roomList: NotRequired[bool]
    roomCreate: NotRequired[bool]
    roomRecord: NotRequired[bool]
    canPublish: NotRequired[bool]
    canPublishSources: NotRequired[
        list[Literal["camera", "data", "microphone", "screen", "screenAudio", "screen_share", "screen_share_audio"]]
    ]
    canPublishData: NotRequired[bool]
    canSubscribe: NotRequired[bool]
    canUpdateOwnMetadata: NotRequired[bool]
    hidden: NotRequired[bool]
    recorder: NotRequired[bool]
    agent: NotRequired[bool]
    ingressAdmin: NotRequired[bool]
    destinationRoom: NotRequired[str]


class TokenClaims(TypedDict):
    """Claims of a token, as docs/tokens.md describes them."""

    iss: str
    """Id of the signing key."""
    exp: float
    sub: NotRequired[str]
    """Identity of the participant."""
    aud: NotRequired[str | list[str]]
    nbf: NotRequired[float]
    iat: NotRequired[float]
    orig_iat: NotRequired[float]
    orig_exp: NotRequired[float]
    jti: NotRequired[str]
    name: NotRequired[str]
    role: NotRequired[Literal["moderator", "observer", "owner", "participant", "presenter"]]
    attributes: NotRequired[dict[str, str]]
    metadata: NotRequired[str]
    kind: NotRequired[str]
    kindDetails: NotRequired[list[str]]
    call: NotRequired[Literal["node", "p2p"]]
    roomConfig: NotRequired[dict[str, Any]]
    chaos: NotRequired[bool]
    diag: NotRequired[bool]
    sha256: NotRequired[str]
    video: NotRequired[VideoGrants]
    claims: NotRequired[dict[str, Any]]
    """Private claims of the application."""


class WebhookRoom(TypedDict):
    sid: str
    """Id of the room from its opening to its closing."""
    name: str
    epoch: int
    attributes: NotRequired[dict[str, str]]
    """All current attributes. Only in `room_updated`."""
    maxPeers: NotRequired[int | None]
    """Maximum number of participants; null: the node's limit. Only in `room_updated`."""
    metadata: NotRequired[str]
    """The attribute `lk.metadata`. Only if `webhooks.format` is `livekit`."""
    listedPeers: NotRequired[int]
    """Number of listed participants, if the room sets it. Only in `room_updated`."""
    chat: NotRequired[Literal["everybody", "moderators", "participants"]]
    """Group that may chat, unless `participants`. Only in `room_updated`."""


class WebhookParticipant(TypedDict):
    sid: str
    """Peer id."""
    identity: str
    role: Literal["moderator", "observer", "owner", "participant", "presenter"]
    name: NotRequired[str]
    attributes: NotRequired[dict[str, str]]
    joinedAt: NotRequired[int]
    """Time of the join, in milliseconds since the Unix epoch."""


class Resolution(TypedDict):
    maxWidth: int
    maxHeight: int


class WebhookTrack(TypedDict):
    sid: str
    """Producer id."""
    type: Literal["AUDIO", "DATA", "VIDEO"]
    source: Literal["CAMERA", "MICROPHONE", "SCREEN_SHARE", "SCREEN_SHARE_AUDIO", "UNKNOWN"]
    name: NotRequired[str]
    muted: NotRequired[bool]
    sizes: NotRequired[list[Resolution]]
    """Sizes of the simulcast layers of a video, the smallest first, if the publisher has named them."""
    encrypted: NotRequired[bool]
    """Whether the media are end-to-end encrypted. Only receivers with the key can decode them."""
    codec: NotRequired[str]
    """Name of a codec in SDP, such as `VP9` or `opus`."""
    backupCodec: NotRequired[str]
    """Name of a codec in SDP, such as `VP9` or `opus`."""
    metadata: NotRequired[str]


class WebhookActor(TypedDict):
    """Participant who caused an event. For the admin API, `identity` and `sid` are both `operator`."""

    identity: str
    sid: NotRequired[str]
    """Peer id. Omitted if the actor is not in the room."""


class WebhookLock(TypedDict):
    mode: Literal["closed", "knock"]
    message: NotRequired[str]
    admit: NotRequired[list[str]]
    """Identities that may join despite the lock."""


class WebhookMute(TypedDict):
    """Track sources and participants that a moderator has muted or unmuted. Also applies to tracks published later."""

    sources: list[Literal["CAMERA", "MICROPHONE", "SCREEN_SHARE", "SCREEN_SHARE_AUDIO", "UNKNOWN"]]
    identities: NotRequired[list[str]]
    """Muted identities. Omitted: everybody, even later."""
    allExcept: NotRequired[list[str]]
    """Identities excluded from a mute of everybody."""


class WebhookBanOrRevocation(TypedDict):
    """Ban of a participant, or revocation of their tokens."""

    id: str
    identity: str
    room: NotRequired[str]
    """Name of the room. Omitted if it applies to all rooms."""
    until: NotRequired[float]
    """Unix time when a ban expires. Omitted if permanent."""
    before: NotRequired[float]
    """Unix time. Tokens issued before are revoked."""
    reason: NotRequired[str]


class WebhookMessage(TypedDict):
    """Message of a participant. Only reported if the setting `events.messages` lists the message's topic."""

    id: str
    topic: str
    data: NotRequired[Any]
    """Omitted if larger than `events.message_bytes`."""
    bytes: NotRequired[int]
    """Size of `data` as JSON, in bytes."""
    to: NotRequired[list[str]]
    """Peer ids of the recipients. Omitted: everybody."""


class WebhookInvitation(TypedDict):
    """Invitation link for guests, without its secret code. The guests' identities begin with `guest-` and the invitation's id."""

    id: str
    role: Literal["moderator", "observer", "owner", "participant", "presenter"]
    until: NotRequired[int]
    """Unix time of the expiry. Omitted if unlimited."""
    uses: NotRequired[int]
    """Maximum number of guests. Omitted if unlimited."""
    knock: NotRequired[bool]
    """Whether a moderator has to admit each guest."""
    name: NotRequired[str]
    guest: NotRequired[str]
    """Identity of the admitted guest, in `guest_admitted`."""


class Mp4Options(TypedDict):
    """Name and encoding of the mix of a recording."""

    file: NotRequired[str]
    """Path below `recording.folder`, ending in `.mp4`, `.ogg` or `.mp3`. If the file exists, the new one gets a number.
    Default: `room.mp4` in the folder of the recording.
    """
    width: NotRequired[int]
    height: NotRequired[int]
    fps: NotRequired[int]
    profile: NotRequired[Literal["baseline", "high", "main"]]
    """H.264 profile."""
    videoKbps: NotRequired[int]
    """Video bitrate; 0: constant quality."""
    keyFrameS: NotRequired[float]
    """Maximum interval of key frames, in seconds."""
    audio: NotRequired[bool]
    """Whether the file has audio."""
    audioKbps: NotRequired[int]
    sampleRate: NotRequired[Literal[16000, 24000, 32000, 44100, 48000]]


class Period(TypedDict):
    """Period of time, in seconds since the Unix epoch."""

    start: float
    end: float


class RecordedObject(TypedDict):
    """File that an object store has confirmed."""

    key: str
    url: str
    bytes: int


class ImageSeries(TypedDict):
    """Images of one output in one part of a recording."""

    count: int
    prefix: NotRequired[str]
    """Prefix of the keys in a store, or of the absolute paths."""


class RecordingPart(TypedDict):
    """Share of a recording that is on one disk. Times are seconds since the Unix epoch."""

    id: str
    number: int
    """Position among the parts, from 1."""
    node: str
    """Name of the node that has the files."""
    state: Literal["aborted", "complete", "failed", "pending"]
    """`aborted`: without media."""
    started: float
    updated: float
    error: NotRequired[str]
    missing: NotRequired[list[str]]
    path: NotRequired[str]
    """Absolute path of the mixed file, or of the folder if there is no mix."""
    bytes: NotRequired[int]
    firstMedia: NotRequired[float]
    """Time that the beginning of the file shows."""
    seconds: NotRequired[float]
    spans: NotRequired[list[Period]]
    """Periods that the part covers."""
    objects: NotRequired[list[RecordedObject]]
    """Uploaded files, beginning with the mixed one."""
    images: NotRequired[list[ImageSeries]]
    """Images of an egress, which `objects` omits."""


class ImageOutput(TypedDict):
    """Request for JPEG images of a mix at a fixed interval."""

    key: str
    """Prefix of the keys in a store, without `recording.s3_prefix`."""
    file: str
    """Prefix of the paths below `recording.folder`, if there is no store."""
    suffix: Literal["index", "none", "timestamp"]
    intervalS: int
    width: int
    height: int


class EgressWebhook(TypedDict):
    """Receiver of the events of one egress, in LiveKit's format."""

    url: str
    signingKey: NotRequired[str]
    """Id of a secret in `auth.keys`. Default: `webhooks.key`."""
    skippedStates: NotRequired[list[Literal["aborted", "complete", "failed", "mixing", "recording", "starting"]]]


class EgressOptions(TypedDict):
    """Options of a recording that only LiveKit's Egress service sets."""

    light: NotRequired[bool]
    """Whether the background is white."""
    singleTile: NotRequired[bool]
    """Whether the largest tile fills the frame."""
    images: NotRequired[list[ImageOutput]]
    webhooks: NotRequired[list[EgressWebhook]]
    request: NotRequired[dict[str, Any]]
    """LiveKit's request, without paths and credentials."""


class Mix(TypedDict):
    """Status of a recording. Times are seconds since the Unix epoch."""

    id: str
    """Id of the recording, and name of its folder."""
    room: str
    epoch: int
    """Epoch of the room."""
    layout: Literal["audio", "grid", "none", "speaker"]
    mp4: Mp4Options
    state: Literal["aborted", "complete", "failed", "mixing", "recording", "starting"]
    """`aborted`: the recording has ended before anybody sent media."""
    started: float
    updated: float
    ended: NotRequired[float]
    """Time at which the state became final."""
    progress: NotRequired[float]
    """Part of the recording that has been mixed, from 0 to 1."""
    error: NotRequired[str]
    """Cause of the state `failed` or `aborted`."""
    missing: NotRequired[list[str]]
    """Media that the file lacks, with the reasons."""
    path: NotRequired[str]
    """Absolute path of the file of the first part, at its node."""
    bytes: NotRequired[int]
    firstMedia: NotRequired[float]
    """Time that the beginning of the file shows."""
    seconds: NotRequired[float]
    """Duration of the file."""
    channels: NotRequired[Literal["agent", "alternate", "mixed"]]
    """`agent`: agents left, all others right. `alternate`: participants left and right in turn."""
    labels: NotRequired[bool]
    """Whether the tiles show names."""
    problem: NotRequired[str]
    """Current obstacle of an unfinished recording, if any."""
    stopped: NotRequired[float]
    """Time at which the room stopped being recorded."""
    parts: NotRequired[list[RecordingPart]]
    """One part for each disk on which a recorder has run."""
    gaps: NotRequired[list[Period]]
    """Periods that no part of a finished recording covers."""
    key: NotRequired[str]
    """Key of the mix of an egress in a store, without `recording.s3_prefix`."""
    hasStore: NotRequired[bool]
    """Whether the recording had a store for its upload when it began."""
    retries: NotRequired[int]
    """Number of admin requests that have repeated failed steps."""
    egress: NotRequired[EgressOptions]


class WebhookJob(TypedDict):
    """Job of an agent that the node has given up."""

    id: str
    agent: str
    attempts: int
    error: str
    """Reason why the last attempt has failed."""


class ProducerInfo(TypedDict):
    id: str
    peer: str
    kind: Literal["audio", "data", "video"]
    source: Literal["camera", "data", "microphone", "screen", "screenAudio"]
    paused: bool
    """Whether the owner or a moderator has paused the producer."""
    label: NotRequired[str]
    mid: NotRequired[str]
    sizes: NotRequired[list[Resolution]]
    """Sizes of the simulcast layers of a video, the smallest first, if the publisher has named them."""
    encrypted: NotRequired[bool]
    """Whether the media are end-to-end encrypted. Only receivers with the key can decode them."""
    codec: NotRequired[str]
    """Name of a codec in SDP, such as `VP9` or `opus`."""
    backupCodec: NotRequired[str]
    """Name of a codec in SDP, such as `VP9` or `opus`."""
    metadata: NotRequired[str]


class WebhookState(TypedDict):
    """State of the room and of the event's participant after an event. The fields are those of the admin API."""

    participants: NotRequired[int]
    publishers: NotRequired[int]
    recorded: NotRequired[bool]
    maxPeers: NotRequired[int]
    waitS: NotRequired[float]
    emptyS: NotRequired[float]
    grants: NotRequired[dict[str, Any]]
    traits: NotRequired[dict[str, str]]
    producers: NotRequired[list[ProducerInfo]]
    dependents: NotRequired[int]
    version: NotRequired[int]


class WebhookDecision(TypedDict):
    """Acknowledged decision that has lost against a conflicting one from the other side of a network partition."""

    kind: str
    """What was decided, such as `lock`, `role` or `attribute`."""
    value: Any
    """Value that was decided. null for a removal, such as an unlock."""
    kept: Any
    """Value that applies instead."""
    identity: NotRequired[str]
    """Participant whom the decision concerns, if any."""
    key: NotRequired[str]
    """Name of the attribute, option, grant or track source, if any."""


class WebhookQuality(TypedDict):
    """Quality of a call: the mean score of each of up to 24 intervals, and the highest mean losses and delay among them."""

    poor: bool
    scores: list[float]
    seconds: int
    loss: float
    lossUp: float
    lossDown: float
    rttMs: int
    path: NotRequired[str]
    relay: NotRequired[str]
    browser: NotRequired[str]


class WebhookEvent(TypedDict):
    event: Literal[
        "ban_lifted",
        "decision_overruled",
        "guest_admitted",
        "invitation_created",
        "invitation_revoked",
        "job_failed",
        "message_sent",
        "mix_updated",
        "participant_banned",
        "participant_joined",
        "participant_left",
        "participant_muted",
        "participant_unmuted",
        "participant_updated",
        "recording_ended",
        "recording_finished",
        "recording_problem",
        "recording_started",
        "role_changed",
        "room_finished",
        "room_locked",
        "room_muted",
        "room_started",
        "room_unlocked",
        "room_unmuted",
        "room_updated",
        "tokens_revoked",
        "track_published",
        "track_unpublished",
    ]
    id: str
    """Event id, unchanged in repeated deliveries."""
    createdAt: int
    """Seconds since the Unix epoch."""
    number: int
    """Number among all events of this node, for `after`."""
    seq: int
    """Number within this incarnation of the room, from 1 without gaps."""
    node: str
    room: WebhookRoom
    participant: NotRequired[WebhookParticipant]
    track: NotRequired[WebhookTrack]
    reason: NotRequired[str]
    """Reason why a participant left, or why a room, track or recording ended."""
    by: NotRequired[WebhookActor]
    """Participant who caused the event, if any."""
    note: NotRequired[str]
    """Reason given by the participant who caused the event."""
    changes: NotRequired[int]
    """Number of changes that this `participant_updated` summarizes."""
    lock: NotRequired[WebhookLock]
    mute: NotRequired[WebhookMute]
    ruling: NotRequired[WebhookBanOrRevocation]
    message: NotRequired[WebhookMessage]
    invitation: NotRequired[WebhookInvitation]
    mix: NotRequired[Mix]
    job: NotRequired[WebhookJob]
    mediaLoss: NotRequired[Literal["connection", "node"]]
    """Reason why the participant of `participant_left` had lost its media."""
    state: NotRequired[WebhookState]
    """Only if `webhooks.format` is `livekit`."""
    decision: NotRequired[WebhookDecision]
    quality: NotRequired[WebhookQuality]


class JoinAuthorizationRequest(TypedDict):
    """Request in which a node asks the application's server to authorize a join."""

    id: str
    """Id of the request, unchanged when the node retries."""
    node: str
    """Node that owns the room and sends the request."""
    room: str
    identity: str
    address: str
    """IP address of the client."""
    role: Literal["moderator", "observer", "owner", "participant", "presenter"]
    grants: dict[str, Any]
    """All grants, in the format of a token's `video`."""
    name: NotRequired[str]
    attributes: NotRequired[dict[str, str]]
    invitation: NotRequired[str]
    """Invitation id of a guest. Omitted for others."""
    private: NotRequired[dict[str, str]]
    """Private data from `authenticate`. Only for `on_join`."""


class LockView(TypedDict):
    mode: Literal["closed", "knock"]
    message: NotRequired[str]
    admit: NotRequired[list[str]]


class NodeRef(TypedDict):
    """Id and name of a node of the cluster."""

    id: str
    name: str


class PreparedRoomView(TypedDict):
    """Settings of a room that an operator has configured in advance. Times are seconds since the Unix epoch."""

    id: str
    version: int
    attributes: NotRequired[dict[str, str]]
    maxPeers: NotRequired[int]
    lock: NotRequired[LockView]
    call: NotRequired[Literal["node", "p2p"]]
    opensAt: NotRequired[float]
    endsAt: NotRequired[float]
    emptyS: NotRequired[float]
    listedPeers: NotRequired[int]
    chat: NotRequired[Literal["everybody", "moderators", "participants"]]
    """Group that may chat. `participants`, the default, excludes observers."""


class JobView(TypedDict):
    """Job of an agent in a room."""

    id: str
    """Id of the job, and the identity of the agent unless `identity` is set."""
    agent: str
    metadata: str
    restart: Literal["always", "never"]
    attempts: int
    """Number of workers that have had the job."""
    peer: NotRequired[str]
    """Participant, once an agent has joined."""
    connected: NotRequired[bool]
    """Whether a worker has the job right now."""
    state: NotRequired[Literal["failed", "running", "waiting"]]
    """A failed job gets no agent until it is retried."""
    error: NotRequired[str]
    """Reason why the last attempt of a failed job has failed."""
    identity: NotRequired[str]
    """Identity that a LiveKit worker has chosen for the agent."""


class MediaNodeView(TypedDict):
    """One of the media nodes of a room."""

    id: str
    name: str
    participants: int
    """Number of the room's participants who use the node."""
    pipes: NotRequired[int]
    """Number of tracks that the node receives from other media nodes."""


class RoomView(TypedDict):
    id: str
    epoch: int
    version: int
    locked: bool
    participants: int
    producers: int
    lock: NotRequired[LockView]
    attributes: NotRequired[dict[str, str]]
    maxPeers: NotRequired[int]
    """Maximum number of participants. Omitted: the node's limit."""
    mediaNode: NotRequired[str]
    """Name of the media node with the most participants."""
    suspended: NotRequired[int]
    """Number of participants without a connection."""
    node: NotRequired[NodeRef]
    """Owner of the room. Omitted without a cluster."""
    successor: NotRequired[NodeRef]
    """Node that takes over if the owner fails."""
    term: NotRequired[int]
    """Increases whenever another node takes over the room."""
    since: NotRequired[int]
    """Unix time when `node` opened or took over the room."""
    muted: NotRequired[list[Literal["camera", "data", "microphone", "screen", "screenAudio"]]]
    """Sources muted for everybody, even later."""
    call: NotRequired[Literal["node", "p2p"]]
    """Kind of call: media node or peer to peer."""
    prepared: NotRequired[PreparedRoomView]
    """Settings of a prepared room. `epoch` is 0 before it opens."""
    recorded: NotRequired[bool]
    """Whether the call is being recorded."""
    recording: NotRequired[str]
    """Folder of the recording, below `recording.folder`."""
    recordingProblem: NotRequired[str]
    """Reason why media do not reach the disk or store now."""
    agents: NotRequired[list[JobView]]
    """Requested agents."""
    listedPeers: NotRequired[int]
    """Size of the list. Omitted: the node's setting."""
    chat: NotRequired[Literal["everybody", "moderators", "participants"]]
    """Group that may chat. `participants`, the default, excludes observers."""
    audience: NotRequired[int]
    """Number of unlisted participants, who are among `participants`."""
    publishers: NotRequired[int]
    """Number of participants who publish audio or video."""
    waitS: NotRequired[float]
    """`waitS` of the request that has opened the room."""
    emptyS: NotRequired[float]
    """Time that the empty room stays open, in seconds. Omitted: the node's setting."""
    mediaNodes: NotRequired[list[MediaNodeView]]
    """Media nodes, most participants first."""
    recorders: NotRequired[int]
    """Number of recorders, which are among `participants`."""
    dependents: NotRequired[int]
    """Number of agents and recorders, which are among `participants`."""
    anonymous: NotRequired[int]
    """Number of anonymous participants, who are among `participants`."""
    links: NotRequired[int]
    """Number of direct connections between participants."""
    dataLinks: NotRequired[int]
    """Number of `links` that carry data channels."""


class MediaTransportView(TypedDict):
    """A transport between a participant and the media node."""

    id: str
    state: Literal["closed", "connected", "connecting", "failed", "new"]
    direction: NotRequired[Literal["recv", "send"]]


class AgentWorkerView(TypedDict):
    jobs: int
    """Number of agents that the worker runs."""
    free: int
    """Number of further agents that it can run."""


class ParticipantView(TypedDict):
    peer: str
    identity: str
    role: Literal["moderator", "observer", "owner", "participant", "presenter"]
    state: Literal["joined", "suspended"]
    session: str
    consumers: int
    producers: list[ProducerInfo]
    name: NotRequired[str]
    attributes: NotRequired[dict[str, str]]
    hidden: NotRequired[bool]
    node: NotRequired[NodeRef]
    """Node of the client. Omitted without a cluster."""
    address: NotRequired[str]
    """IP address of the client. Behind a proxy, it requires `gateway.trusted_proxies`."""
    muted: NotRequired[list[Literal["camera", "data", "microphone", "screen", "screenAudio"]]]
    """Sources muted by a moderator or the operator."""
    quality: NotRequired[float]
    """Reported network quality, from 0 (unusable) to 5 (excellent)."""
    lines: NotRequired[list[MediaTransportView]]
    """Connections to the media node."""
    links: NotRequired[int]
    """Number of direct connections to other participants."""
    grants: NotRequired[dict[str, Any]]
    """Current permissions of the participant, as in `youRole`."""
    worker: NotRequired[AgentWorkerView]
    """Load of a worker for agents, in the room where it is registered."""
    unlisted: NotRequired[bool]
    """Whether the participant is in the room's audience."""
    joinedAt: NotRequired[int]
    """Time of the join, in milliseconds since the Unix epoch."""
    traits: NotRequired[dict[str, str]]
    """Features of the client program, which the other participants can read."""
    mediaNode: NotRequired[str]
    """Name of the participant's media node. Omitted: none yet."""
    vacant: NotRequired[bool]
    """Whether this agent with a chosen identity awaits its replacement."""
    version: NotRequired[int]
    """Number of the room's changes. Only in answers for LiveKit's API."""
    dataLinks: NotRequired[int]
    """Number of `links` that carry data channels."""
    anonymous: NotRequired[bool]
    """Whether the participant has neither a token nor an invitation."""


class BanView(TypedDict):
    id: str
    identity: str
    madeAt: int
    """Seconds since the Unix epoch."""
    by: str
    room: NotRequired[str]
    """Name of the room. Omitted: all rooms."""
    until: NotRequired[int]
    """Unix time of the expiry. Omitted if permanent."""
    reason: NotRequired[str]


class BanResult(TypedDict):
    ban: BanView
    ended: int
    """Number of ended sessions, at the nodes that have answered."""


class CloseRoomResult(TypedDict):
    closed: int
    """Number of ended sessions."""


class MoveResult(TypedDict):
    room: str
    epoch: int
    """Epoch of the destination."""


class StartRecordingResult(TypedDict):
    changed: bool
    mix: NotRequired[Mix]
    """Status of the mix, if this request has started one."""


class RetryRecordingResult(TypedDict):
    mix: Mix
    """Status in which the repeated parts are `pending`."""


class RemainingObject(TypedDict):
    url: str
    """URL of the object. `*` stands for the rest of the names of several images."""
    why: str


class DeleteRecordingResult(TypedDict):
    deleted: str
    """Id of the recording."""
    unreached: list[str]
    """Nodes whose parts no answering node has. They delete their files when they return."""
    remaining: NotRequired[list[RemainingObject]]
    """Uploaded objects that may still exist."""


class RelayClientView(TypedDict):
    """WebSocket of a PeerJS or y-webrtc client."""

    id: str
    """Position in the list."""
    door: str
    """`peerjs` or `y-webrtc`."""
    application: str
    """Room of the token, or else PeerJS's `key` or y-webrtc's path."""
    names: list[str]
    """PeerJS id, or up to 20 topics with matches of `search` first."""
    nameCount: int
    """Number of all ids or topics of the client."""
    address: str
    """IP address of the client. Behind a proxy, it requires `gateway.trusted_proxies`."""
    connectedAt: int
    """Seconds since the Unix epoch."""
    identity: NotRequired[str]
    """Identity of the token. Omitted for an anonymous client."""
    node: NotRequired[NodeRef]
    """Node of the client. Omitted without a cluster."""


class ChangedFlagResult(TypedDict):
    changed: bool


class Empty(TypedDict):
    pass


class Invitation(TypedDict):
    id: str
    room: str
    role: Literal["moderator", "observer", "owner", "participant", "presenter"]
    by: str
    """Identity of the creator."""
    code: NotRequired[str]
    """Code with which guests join. Omitted if you could not create this invitation yourself."""
    until: NotRequired[int]
    """Unix time of the expiry. Omitted if unlimited."""
    uses: NotRequired[int]
    used: NotRequired[int]
    """Number of guests. Only counted with `uses` or `knock`."""
    knock: NotRequired[bool]
    name: NotRequired[str]


class KickUserResult(TypedDict):
    kicked: bool
    converged: bool
    """Whether the ban or revocation already applies on all nodes."""
    banId: NotRequired[str]


class MuteResult(TypedDict):
    affected: int
    """Number of producers whose effective state changed."""
    asked: int
    """Number of participants who were asked to unmute themselves."""


class RevokeInvitationResult(TypedDict):
    changed: bool
    """False if the invitation was already revoked, or had no effect left."""


class RoomVersionResult(TypedDict):
    version: int
    changed: bool


class JoinGrants(TypedDict):
    """Permissions of a participant that the application's server can override. null keeps the value from the token."""

    canPublish: NotRequired[bool | None]
    canPublishData: NotRequired[bool | None]
    canPublishSources: NotRequired[
        list[Literal["camera", "data", "microphone", "screen", "screenAudio"]]
        | tuple[Literal["camera", "data", "microphone", "screen", "screenAudio"], ...]
        | None
    ]
    canSubscribe: NotRequired[bool | None]
    canUpdateOwnMetadata: NotRequired[bool | None]
    hidden: NotRequired[bool | None]
    roomList: NotRequired[bool | None]


class JoinAuthorizationResponse(TypedDict):
    """Decision of the application's server about a join. Omitted fields keep the values from the token or the join request."""

    admit: bool
    reason: NotRequired[str]
    """Reason for a refusal, shown to the client."""
    role: NotRequired[Literal["moderator", "observer", "owner", "participant", "presenter"] | None]
    grants: NotRequired[JoinGrants | None]
    name: NotRequired[str | None]
    attributes: NotRequired[Mapping[str, str]]
    """Attributes to add or replace."""


class AssignOptions(TypedDict):
    subscribe: NotRequired[list[str] | tuple[str, ...]]
    """Ids of producers that the participant will receive."""
    unsubscribe: NotRequired[list[str] | tuple[str, ...]]
    """Ids of producers that it will no longer receive."""


class BanOptions(TypedDict):
    room: NotRequired[str | int | UUID | None]
    """Name of the room. Omitted: all rooms."""
    ttl_s: NotRequired[int | timedelta | None]
    ttlS: NotRequired[int | timedelta | None]
    reason: NotRequired[str]


class InviteOptions(TypedDict):
    role: NotRequired[Literal["moderator", "observer", "owner", "participant", "presenter"]]
    """Role of the guests, at most the creator's."""
    ttl_s: NotRequired[int | timedelta | None]
    """Lifetime in seconds. Default: one week; null: unlimited."""
    ttlS: NotRequired[int | timedelta | None]
    """Lifetime in seconds. Default: one week; null: unlimited."""
    uses: NotRequired[int | None]
    """Maximum number of guests. Omitted: unlimited."""
    knock: NotRequired[bool]
    """Whether a moderator has to admit each guest (`admit`)."""
    name: NotRequired[str]
    """Label, and default name of the guests."""
    key: NotRequired[str | None]
    """Idempotency key. Requests with the same key return the same invitation."""


class KickBanOptions(TypedDict):
    """Ban that is imposed together with a kick."""

    scope: NotRequired[Literal["all", "room"]]
    ttl_s: NotRequired[int | timedelta | None]
    ttlS: NotRequired[int | timedelta | None]


class KickOptions(TypedDict):
    peer: NotRequired[str | None]
    identity: NotRequired[str | int | UUID | None]
    reason: NotRequired[str]
    ban: NotRequired[KickBanOptions | None]
    revoke_before: NotRequired[float | datetime | None]
    """Revoke tokens of this identity issued before this time, in seconds since the Unix epoch."""
    revokeBefore: NotRequired[float | datetime | None]
    """Revoke tokens of this identity issued before this time, in seconds since the Unix epoch."""
    delete_messages: NotRequired[bool]
    """Whether to delete the identity's messages in this room."""
    deleteMessages: NotRequired[bool]
    """Whether to delete the identity's messages in this room."""


class LockOptions(TypedDict):
    """Mode and message of a room's lock, and the identities that may still join."""

    mode: NotRequired[Literal["closed", "knock"]]
    message: NotRequired[str]
    admit: NotRequired[Sequence[str | int | UUID]]
    """Identities that may join despite the lock."""
    if_version: NotRequired[int | None]
    ifVersion: NotRequired[int | None]
    keep_admitted: NotRequired[bool]
    """Whether to keep the exceptions (`admit`) of the previous lock."""
    keepAdmitted: NotRequired[bool]
    """Whether to keep the exceptions (`admit`) of the previous lock."""


class MixFilters(TypedDict):
    limit: NotRequired[int]
    """Maximum number of items."""
    room: NotRequired[str | int | UUID]
    """Only mixes of this room."""
    id: NotRequired[str]
    """Only the mix of this recording."""
    unmixed: NotRequired[bool]
    """Also list the recordings without a mixed file."""


class MuteOptions(TypedDict):
    """Target of a mute or unmute: one participant, one producer, or everybody."""

    peer: NotRequired[str | None]
    producer: NotRequired[str | None]
    all_except: NotRequired[list[str] | tuple[str, ...] | None]
    allExcept: NotRequired[list[str] | tuple[str, ...] | None]
    source: NotRequired[Literal["camera", "data", "microphone", "screen", "screenAudio"] | None]


class LockBody(TypedDict):
    """Mode and message of a room's lock, and the identities that may still join."""

    mode: NotRequired[Literal["closed", "knock"]]
    message: NotRequired[str]
    admit: NotRequired[Sequence[str | int | UUID]]
    """Identities that may join despite the lock."""
    if_version: NotRequired[int | None]
    ifVersion: NotRequired[int | None]
    keep_admitted: NotRequired[bool]
    """Whether to keep the exceptions (`admit`) of the previous lock."""
    keepAdmitted: NotRequired[bool]
    """Whether to keep the exceptions (`admit`) of the previous lock."""


class PrepareOptions(TypedDict):
    attributes: NotRequired[Mapping[str, str]]
    max_peers: NotRequired[int | None]
    """Maximum number of participants; 0: the node's limit."""
    maxPeers: NotRequired[int | None]
    """Maximum number of participants; 0: the node's limit."""
    lock: NotRequired[LockBody | None]
    call: NotRequired[Literal["node", "p2p"] | None]
    """Omitted: the first participant chooses."""
    opens_at: NotRequired[float | datetime | None]
    """Opening time in seconds since the Unix epoch. Earlier joins are refused (`room_not_open`)."""
    opensAt: NotRequired[float | datetime | None]
    """Opening time in seconds since the Unix epoch. Earlier joins are refused (`room_not_open`)."""
    ends_at: NotRequired[float | datetime | None]
    """Closing time in seconds since the Unix epoch. The room then stays closed (`room_over`)."""
    endsAt: NotRequired[float | datetime | None]
    """Closing time in seconds since the Unix epoch. The room then stays closed (`room_over`)."""
    empty_s: NotRequired[float | timedelta | None]
    """Time that the empty room stays open, in seconds. Default: `rooms.empty_seconds`."""
    emptyS: NotRequired[float | timedelta | None]
    """Time that the empty room stays open, in seconds. Default: `rooms.empty_seconds`."""
    listed_peers: NotRequired[int | None]
    """Number of listed participants from which newcomers join the audience; 0: the node's setting."""
    listedPeers: NotRequired[int | None]
    """Number of listed participants from which newcomers join the audience; 0: the node's setting."""
    chat: NotRequired[Literal["everybody", "moderators", "participants"] | None]
    """Group that may chat. `participants`, the default, excludes observers."""


class Mp4OptionsArgument(TypedDict):
    """Name and encoding of the mix of a recording."""

    file: NotRequired[str]
    """Path below `recording.folder`, ending in `.mp4`, `.ogg` or `.mp3`. If the file exists, the new one gets a number.
    Default: `room.mp4` in the folder of the recording.
    """
    width: NotRequired[int]
    height: NotRequired[int]
    fps: NotRequired[int]
    profile: NotRequired[Literal["baseline", "high", "main"]]
    """H.264 profile."""
    video_kbps: NotRequired[int]
    """Video bitrate; 0: constant quality."""
    videoKbps: NotRequired[int]
    """Video bitrate; 0: constant quality."""
    key_frame_s: NotRequired[float | timedelta]
    """Maximum interval of key frames, in seconds."""
    keyFrameS: NotRequired[float | timedelta]
    """Maximum interval of key frames, in seconds."""
    audio: NotRequired[bool]
    """Whether the file has audio."""
    audio_kbps: NotRequired[int]
    audioKbps: NotRequired[int]
    sample_rate: NotRequired[Literal[16000, 24000, 32000, 44100, 48000]]
    sampleRate: NotRequired[Literal[16000, 24000, 32000, 44100, 48000]]


class S3Store(TypedDict):
    """Bucket and credentials for the upload of a recording. No reply, event or log contains the credentials."""

    bucket: str
    endpoint: NotRequired[str]
    """URL of the store. Empty: Amazon S3."""
    region: NotRequired[str]
    access_key: NotRequired[str]
    accessKey: NotRequired[str]
    secret: NotRequired[str]
    session_token: NotRequired[str]
    sessionToken: NotRequired[str]
    force_path_style: NotRequired[bool]
    """Put the bucket into the path instead of the host name."""
    forcePathStyle: NotRequired[bool]
    """Put the bucket into the path instead of the host name."""
    metadata: NotRequired[Mapping[str, str]]
    tagging: NotRequired[str]
    """Tags of the objects, encoded like the query of a URL."""
    content_disposition: NotRequired[str]
    contentDisposition: NotRequired[str]


class RecordingOptions(TypedDict):
    mix: NotRequired[Literal["audio", "grid", "none", "speaker"] | None]
    """Layout of one MP4 file that is made after the recording. Default: `recording.mix`."""
    mp4: NotRequired[Mp4OptionsArgument | None]
    s3: NotRequired[S3Store | None]
    """Store for the result. Default: `recording.s3_bucket`."""
    format: NotRequired[Literal["mp3", "mp4", "ogg"] | None]
    """Default: the suffix of `mp4.file`, or `mp4`."""
    channels: NotRequired[Literal["agent", "alternate", "mixed"]]
    """`agent`: agents left, all others right. `alternate`: participants left and right in turn."""
    labels: NotRequired[bool]
    """Whether the tiles show names."""


class RelayClientFilters(TypedDict):
    limit: NotRequired[int]
    """Maximum number of items."""
    door: NotRequired[Literal["peerjs", "y-webrtc"] | None]
    """Only the clients of this door."""
    search: NotRequired[str]
    """Part of an id, topic, application, identity or address, ignoring case."""


class RetryRecordingOptions(TypedDict):
    s3: NotRequired[S3Store | None]
    """Store with new credentials. Default: the recording's store."""


class UpdateOptions(TypedDict):
    attributes: NotRequired[Mapping[str, str | None]]
    """Attributes to set, or to remove with null. Others stay unchanged."""
    max_peers: NotRequired[int | None]
    """Maximum number of participants; 0: the node's limit."""
    maxPeers: NotRequired[int | None]
    """Maximum number of participants; 0: the node's limit."""
    if_version: NotRequired[int | None]
    ifVersion: NotRequired[int | None]
    listed_peers: NotRequired[int | None]
    """Number of listed participants from which newcomers join the audience; 0: the node's setting."""
    listedPeers: NotRequired[int | None]
    """Number of listed participants from which newcomers join the audience; 0: the node's setting."""
    chat: NotRequired[Literal["everybody", "moderators", "participants"] | None]
    """Group that may chat. `participants`, the default, excludes observers."""
    lock: NotRequired[LockBody | None]
    call: NotRequired[Literal["node", "p2p"] | None]
    opens_at: NotRequired[float | datetime | None]
    """Opening time in seconds since the Unix epoch. Earlier joins are refused (`room_not_open`)."""
    opensAt: NotRequired[float | datetime | None]
    """Opening time in seconds since the Unix epoch. Earlier joins are refused (`room_not_open`)."""
    ends_at: NotRequired[float | datetime | None]
    """Closing time in seconds since the Unix epoch. The room then stays closed (`room_over`)."""
    endsAt: NotRequired[float | datetime | None]
    """Closing time in seconds since the Unix epoch. The room then stays closed (`room_over`)."""
    empty_s: NotRequired[float | timedelta | None]
    """Time that the empty room stays open, in seconds. Default: `rooms.empty_seconds`."""
    emptyS: NotRequired[float | timedelta | None]
    """Time that the empty room stays open, in seconds. Default: `rooms.empty_seconds`."""
