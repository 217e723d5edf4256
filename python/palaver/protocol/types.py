"""Field types of messages, with a limit for every string and number that a client can send."""

import math
import re
from typing import Annotated, Any, Final, Literal

from msgspec import UNSET, Meta, Struct, UnsetType

# No control characters (C0, DEL, C1), line separators or paragraph separators. These patterns are only for the schema:
# protocol.text enforces them, and NFC.
_TEXT = {"pattern": "^[^\\x00-\\x1f\\x7f-\\x9f\\u2028\\u2029]*\\Z"}
_NAME = {"pattern": "^[^\\x00-\\x1f\\x7f-\\x9f\\u2028\\u2029]+\\Z"}

MAX_NAME: Final = 128
"""Maximum length of a name or id, in characters."""
MAX_WIDE_NAME: Final = 256
"""Maximum size of a room name or identity at LiveKit's server, in bytes."""
Name = Annotated[str, Meta(min_length=1, max_length=MAX_NAME, extra_json_schema=_NAME)]
"""Name or id: 1–128 characters, NFC, no control characters."""
WideName = Annotated[str, Meta(min_length=1, max_length=MAX_WIDE_NAME, extra_json_schema=_NAME)]
"""Room name or identity, which may come from a LiveKit application. A new one must also pass `text.name_violation`."""
FREE_TEXT = {"free": True}
"""Annotation for human-written text, which is converted to Unicode NFC instead of being rejected (protocol/text.py)."""
Text = Annotated[str, Meta(max_length=1024, extra_json_schema=_TEXT, extra=FREE_TEXT)]
"""Human-written text without line breaks, such as the reason for a kick."""
Label = Annotated[str, Meta(min_length=1, max_length=128, extra_json_schema=_NAME, extra=FREE_TEXT)]
"""Short human-readable text of 1–128 characters, such as the key of an attribute."""
DisplayName = Annotated[str, Meta(min_length=1, max_length=256, extra_json_schema=_NAME, extra=FREE_TEXT)]
"""Changed name of a participant. LiveKit's server allows 256 bytes."""
TypedName = Annotated[str, Meta(max_length=128, extra_json_schema=_TEXT, extra=FREE_TEXT)]
"""Display name that a participant has typed into a form. An empty name counts as omitted."""
MAX_TOKEN_BYTES: Final = 16 * 1024
Token = Annotated[str, Meta(min_length=1, max_length=MAX_TOKEN_BYTES)]
Sdp = Annotated[str, Meta(min_length=1)]
"""Session description. Its size and syntax are checked later, by `signaling.media_negotiator.check_sdp`."""
CandidateLine = Annotated[str, Meta(max_length=1024, extra_json_schema=_TEXT)]
Mid = Annotated[str, Meta(max_length=128, extra_json_schema=_TEXT)]
LineIndex = Annotated[int, Meta(ge=0, le=65535)]
UsernameFragment = Annotated[str, Meta(max_length=256, extra_json_schema=_TEXT)]
Count = Annotated[int, Meta(ge=0, le=2**53 - 1)]
ListedPeers = Annotated[
    Count | None,
    Meta(description="Number of listed participants from which newcomers join the audience; 0: the node's setting."),
]
Generation = Annotated[int, Meta(ge=0, le=2**31 - 1)]
Millis = Annotated[float, Meta(ge=0, le=1e9)]
Ratio = Annotated[float, Meta(ge=0, le=1)]
StatNumber = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)] | Annotated[float, Meta(ge=-1e300, le=1e300)]
Clock = Annotated[int, Meta(ge=-(2**53), le=2**53)] | Annotated[float, Meta(ge=-(2**53), le=2**53)]
MAX_ATTRIBUTES: Final = 16 * 1024
"""Maximum size of the attributes of one participant or room as JSON, in bytes. Every new participant receives them."""
AttributeValue = Annotated[str, Meta(max_length=MAX_ATTRIBUTES, extra=FREE_TEXT)]
Attributes = Annotated[dict[Label, AttributeValue], Meta(max_length=64)]

ClientTraits = Annotated[
    dict[Name, Name],
    Meta(max_length=4, description="Features of the client program, which the other participants can read."),
]
JoinedAt = Annotated[int, Meta(description="Time of the join, in milliseconds since the Unix epoch.")]
PeerGrants = Annotated[
    dict[str, Any], Meta(description="Grants to publish, subscribe and update oneself that differ from the defaults.")
]

LIVEKIT_PREFIX: Final = "lk."
"""Prefix of LiveKit's own attributes. Their values keep their Unicode form, because they are opaque or contain identities."""
LIVEKIT_METADATA: Final = "lk.metadata"
"""Name of the attribute that stores LiveKit's `metadata` string of a participant or room."""
LIVEKIT_INGRESS: Final = "ingress.ingressID"
"""Name of the attribute with the id of the LiveKit ingress through which a participant publishes."""
LIVEKIT_KIND_DETAILS: Final = "lk.kind_details"
"""Name of the attribute with the entries of a token's claim `kindDetails`, separated by commas."""
LIVEKIT_KIND: Final = "lk.kind"
"""Name of the attribute that stores LiveKit's kind of participant, such as `agent` or `sip`. Missing for people."""

Kind = Literal["audio", "video", "data"]
Source = Literal["camera", "microphone", "screen", "screenAudio", "data"]
LayerReason = Literal["asked", "publisher", "line", "codec"]
"""Reason why a subscriber gets no higher simulcast layer: its own preference ("asked"), the publisher sends none ("publisher"),
too little bandwidth ("line"), or no common codec ("codec")."""
Restart = Literal["ice", "connection"]
"""Scope of a restart of the connection to the media node: new ICE credentials, or a new peer connection."""
MediaLoss = Literal["node", "connection"]
"""Cause of a failed media connection: its media node was lost or drained, or the connection itself broke."""
CallKind = Literal["node", "p2p"]
"""Topology of a call: through the SFU ("node"), or peer to peer."""
ChatMode = Literal["everybody", "participants", "moderators"]
"""Senders of messages in a room: all roles, all except observers, or only moderators and agents."""
ChatSetting = Annotated[
    ChatMode | None, Meta(description="Group that may chat. `participants`, the default, excludes observers.")
]
Role = Literal["owner", "moderator", "presenter", "participant", "observer"]

Fingerprint = Annotated[str, Meta(max_length=256, pattern="^[0-9A-Fa-f:]+\\Z")]


class Params(Struct, rename="camel", omit_defaults=True):
    """Base class of all request params. Unknown fields are ignored (protocol.md § 1)."""


class Result(Struct, rename="camel", omit_defaults=True):
    """Base class of all results. Omits optional fields with their default value."""


class Candidate(Struct, frozen=True, omit_defaults=True):
    """W3C RTCIceCandidateInit (webrtc-pc § 4.8.1.1) with its own field names. An empty `candidate` means end-of-candidates."""

    candidate: CandidateLine
    sdpMid: Mid | None = None
    sdpMLineIndex: LineIndex | None = None
    usernameFragment: UsernameFragment | None = None


class DtlsFingerprint(Params):
    algorithm: Annotated[str, Meta(max_length=32, pattern="^[a-z0-9-]+\\Z")]
    value: Fingerprint


class DtlsParameters(Params):
    role: Literal["auto", "client", "server", "active", "passive", "actpass"]
    fingerprints: Annotated[list[DtlsFingerprint | Fingerprint], Meta(min_length=1, max_length=8)]


class Resolution(Params):
    max_width: Annotated[int, Meta(ge=1, le=16384)]
    max_height: Annotated[int, Meta(ge=1, le=16384)]


class Encoding(Params):
    """Simulcast layer, with the fields of W3C RTCRtpEncodingParameters."""

    rid: Annotated[str, Meta(max_length=32, pattern="^[A-Za-z0-9_-]*\\Z")] | UnsetType = UNSET
    active: bool | UnsetType = UNSET
    max_bitrate: Annotated[int, Meta(ge=0, le=10**9)] | UnsetType = UNSET
    max_framerate: Annotated[float, Meta(ge=0, le=1000)] | UnsetType = UNSET
    scale_resolution_down_by: Annotated[float, Meta(ge=1, le=64)] | UnsetType = UNSET
    scalability_mode: Annotated[str, Meta(max_length=32, extra_json_schema=_TEXT)] | UnsetType = UNSET
    scale_resolution_down_to: Resolution | UnsetType = UNSET


def spatial_layers(encodings: list[Encoding]) -> list[Encoding]:
    """Return one encoding for each layer that a consumer can choose, the smallest first.

    These are the active encodings (simulcast), or the spatial layers of a single encoding with a mode such as "L3T3_KEY" (SVC).
    """
    active = [encoding for encoding in encodings if encoding.active is not False]
    mode = re.match(r"[LS]([23])T\d(h?)", active[0].scalability_mode or "") if len(active) == 1 else None
    if mode is None:
        return active
    (top,), ratio = active, 1.5 if mode[2] else 2.0
    layers = []
    for steps in reversed(range(int(mode[1]))):
        scale, size = ratio**steps, top.scale_resolution_down_to
        if size is not UNSET:
            size = Resolution(math.ceil(size.max_width / scale), math.ceil(size.max_height / scale))
        scale *= top.scale_resolution_down_by or 1
        layers.append(Encoding(scale_resolution_down_by=scale, scale_resolution_down_to=size))
    return layers


def layer_sizes(encodings: list[Encoding]) -> list[Resolution]:
    """Return the sizes of the spatial layers, or an empty list if one of the sizes is unknown."""
    sizes = []
    for layer in spatial_layers(encodings) if encodings else ():
        if layer.scale_resolution_down_to is UNSET:
            return []
        sizes.append(layer.scale_resolution_down_to)
    return sizes


class IceServer(Result):
    urls: list[str]
    username: str | None = None
    credential: str | None = None
