"""Params and results of ProducerHandler: media a participant sends."""

from typing import Annotated, Any, TypedDict

from msgspec import UNSET, Meta, UnsetType

from palaver.protocol.types import (
    Count,
    Encoding,
    Generation,
    Kind,
    Name,
    Params,
    Resolution,
    Result,
    Source,
    Text,
    WideName,
)

LayerSizes = Annotated[
    list[Resolution],
    Meta(description="Sizes of the simulcast layers of a video, the smallest first, if the publisher has named them."),
]
Encrypted = Annotated[
    bool, Meta(description="Whether the media are end-to-end encrypted. Only receivers with the key can decode them.")
]
CodecName = Annotated[
    str,
    Meta(max_length=16, pattern="^[A-Za-z0-9]*\\Z", description="Name of a codec in SDP, such as `VP9` or `opus`."),
]


class CreateProducer(Params):
    transport: Name
    kind: Kind
    source: Source
    id: Name | None = None
    mid: Name | None = None
    encodings: Annotated[list[Encoding], Meta(max_length=8)] = []
    paused: bool = False
    label: Text = ""
    allow: Annotated[list[WideName], Meta(max_length=1000)] | None = None
    encrypted: Encrypted = False
    codec: CodecName = ""
    backup_codec: CodecName = ""
    metadata: Text = ""


class TrackDescription(TypedDict):
    """Fields that a publisher declares about a track. Every struct that describes a track has them by these names."""

    encrypted: bool
    codec: str
    backup_codec: str
    metadata: str


def description_of(track: Any) -> TrackDescription:
    return {
        "encrypted": track.encrypted,
        "codec": track.codec,
        "backup_codec": track.backup_codec,
        "metadata": track.metadata,
    }


class ProducerInfo(Result):
    id: str
    peer: str
    kind: Kind
    source: Source
    paused: Annotated[bool, Meta(description="Whether the owner or a moderator has paused the producer.")]
    label: str = ""
    mid: str | None = None
    sizes: LayerSizes = []
    encrypted: Encrypted = False
    codec: CodecName = ""
    backup_codec: CodecName = ""
    metadata: str = ""


class CreateProducerResult(Result):
    id: str
    paused: bool
    layers: list[Encoding]
    limits: dict[str, int]
    encrypted: Encrypted = False


class ProducerPauseFlags(Result):
    """Independent pause flags of a producer: that of its publisher (`self`), and that of the moderators."""

    self: bool
    moderator: bool


class OwnProducerInfo(CreateProducerResult, kw_only=True):
    """Current state of one of the caller's own producers, in the result of a join."""

    transport: str
    kind: Kind
    source: Source
    paused_by: ProducerPauseFlags
    label: str = ""
    mid: str | None = None
    allow: Annotated[
        list[str] | None, Meta(description="Identities that may receive the track. Missing if everybody may.")
    ] = None
    codec: CodecName = ""
    backup_codec: CodecName = ""
    backup_mid: str | None = None
    metadata: str = ""


class UpdateProducer(Params):
    id: Name
    metadata: Text | UnsetType = UNSET
    backup_mid: (
        Annotated[Name | None, Meta(description="Media section that sends the track in `backupCodec`; null: none.")]
        | UnsetType
    ) = UNSET


class CloseProducer(Params):
    id: Name
    reason: Text = ""


class ProducerIdParams(Params):
    id: Name


class ChangedFlagResult(Result):
    changed: bool


class PauseProducerResult(Result):
    paused: ProducerPauseFlags
    changed: bool


class ReplaceTrack(Params):
    id: Name
    generation: Generation
    mid: Name | None = None
    source: Source | None = None
    label: Text | None = None


class ChangeEncoding(Params):
    id: Name
    encodings: Annotated[list[Encoding], Meta(min_length=1, max_length=8)]
    if_version: Count | None = None


class ChangeEncodingResult(Result):
    applied: list[Encoding]
    version: int
