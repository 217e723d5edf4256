"""Audio or video track, and its descriptions in LiveKit's messages."""

from collections.abc import Iterable
from hashlib import blake2b
from typing import Annotated, Final, cast

import msgspec
from livekit.protocol.models import (
    AudioTrackFeature,
    BackupCodecPolicy,
    Encryption,
    PacketTrailerFeature,
    SimulcastCodecInfo,
    TrackInfo,
    TrackSource,
    TrackType,
    VideoLayer,
    VideoQuality,
)
from livekit.protocol.rtc import (
    AddTrackRequest,
    SignalResponse,
    SubscribedAudioCodecUpdate,
    SubscribedCodec,
    SubscribedQuality,
    SubscribedQualityUpdate,
)
from msgspec import Meta, Struct

from palaver.doors.livekit.ids import track_sid
from palaver.protocol import events
from palaver.protocol.methods.producer import CreateProducer, OwnProducerInfo, ProducerInfo
from palaver.protocol.types import Encoding, Kind, Resolution, Source, layer_sizes

CODECS: Final[dict[Kind, tuple[str, ...]]] = {
    "video": ("VP8", "H264", "VP9", "AV1", "H265"),
    "audio": ("opus", "PCMU", "PCMA", "G722"),
}
"""Codecs that LiveKit clients may publish with. The first of each kind is the default, which every client decodes."""
MIME_TYPES: Final = tuple(f"{kind}/{codec}" for kind, codecs in CODECS.items() for codec in codecs)
"""MIME types of `CODECS`. Video comes first, because the Flutter SDK falls back to the first entry for its camera."""
SVC_CODECS: Final = ("VP9", "AV1")
"""Codecs that send all spatial layers in one RTP stream, unless the publisher declares another mode."""
RIDS: Final = "qhf"
"""LiveKit's rids of simulcast layers, the smallest first: quarter, half and full."""
QUALITIES: Final = (VideoQuality.LOW, VideoQuality.MEDIUM, VideoQuality.HIGH)
"""LiveKit's names for simulcast layers, the smallest first."""
LIVEKIT_SOURCES: Final[dict[Source, TrackSource]] = {
    "camera": TrackSource.CAMERA,
    "microphone": TrackSource.MICROPHONE,
    "screen": TrackSource.SCREEN_SHARE,
    "screenAudio": TrackSource.SCREEN_SHARE_AUDIO,
    "data": TrackSource.UNKNOWN,
}
SOURCES: Final = {source: name for name, source in LIVEKIT_SOURCES.items() if name != "data"}
"""Track source of the signaling protocol for each of LiveKit's."""


EnumValue = Annotated[int, Meta(ge=0, le=255)]
EnumValues = Annotated[list[EnumValue], Meta(max_length=32)]
UInt32 = Annotated[int, Meta(ge=0, lt=2**32)]


class TrackDetails(Struct, rename="camel", omit_defaults=True):
    """Properties of a track that only LiveKit's clients use. A producer carries them as JSON in its `metadata`."""

    stream: Annotated[str, Meta(max_length=256)] = ""
    has_source: bool = True
    """Whether the publisher has named a source. If not, the producer counts as a camera or a microphone."""
    has_custom_encryption: bool = False
    disable_red: bool = False
    audio_features: EnumValues = []
    packet_trailer_features: EnumValues = []
    backup_codec_policy: EnumValue = 0
    layer_mode: EnumValue = 0
    layers: Annotated[list[tuple[EnumValue, UInt32]], Meta(max_length=8)] = []
    """Quality and bitrate (in bit/s) of each video layer, the smallest first."""
    size: tuple[UInt32, UInt32] | None = None
    """Width and height of the video in pixels, if they differ from those of the largest layer."""

    @classmethod
    def of(cls, metadata: str) -> TrackDetails:
        """Decode a producer's metadata. Return the defaults for other text, which clients of other protocols may send."""
        try:
            return msgspec.json.decode(metadata, type=cls) if metadata else cls()
        except msgspec.DecodeError, RecursionError:
            return cls()

    @property
    def metadata(self) -> str:
        return "" if self == TrackDetails() else msgspec.json.encode(self).decode()


class Track(Struct):
    """Audio or video track of a participant."""

    id: str
    peer: str
    kind: Kind
    source: Source
    is_muted: bool
    label: str = ""
    mid: str | None = None
    sizes: list[Resolution] = []
    """Resolutions of a video's simulcast layers, the smallest first. Empty if the publisher has not declared any."""
    encodings: list[Encoding] = []
    """Simulcast layers of the client's own video, the smallest first."""
    allow: frozenset[str] | None = None
    """Identities that may receive the client's own track. None: everybody."""
    was_subscribed: bool = False
    """Whether this connection has told the client that its own track has a subscriber."""
    is_encrypted: bool = False
    codec: str = ""
    """Name of the codec in SDP. Empty for an announced video whose codec only the SDP offer will show."""
    is_codec_assumed: bool = False
    """Whether the publisher has declared no codec, as over WHIP, and may send another one than `codec`."""
    backup_codec: str = ""
    backup_mid: str | None = None
    """Media section in which the client sends the backup codec of its own track."""
    cid: str = ""
    """Client's id of its own track. Empty after a resume."""
    details: TrackDetails = msgspec.field(default_factory=TrackDetails)

    @classmethod
    def of(cls, producer: ProducerInfo | events.ProducerAdded) -> Track:
        track = cls._declared(producer, producer.peer)
        track.sizes = producer.sizes
        return track

    @classmethod
    def own(cls, peer: str, producer: OwnProducerInfo) -> Track:
        track = cls._declared(producer, peer)
        track.is_muted, track.mid, track.backup_mid = producer.paused_by.self, producer.mid, producer.backup_mid
        track.sizes, track.encodings = layer_sizes(producer.layers), producer.layers
        track.allow = None if producer.allow is None else frozenset(producer.allow)
        return track

    @classmethod
    def _declared(cls, producer: ProducerInfo | events.ProducerAdded | OwnProducerInfo, peer: str) -> Track:
        return cls(
            producer.id,
            peer,
            producer.kind,
            producer.source,
            producer.paused,
            producer.label,
            is_encrypted=producer.encrypted,
            codec=producer.codec or CODECS[producer.kind][0],
            is_codec_assumed=not producer.codec,
            backup_codec=producer.backup_codec,
            details=TrackDetails.of(producer.metadata),
        )

    @classmethod
    def announced(cls, id: str, peer: str, request: AddTrackRequest) -> Track:
        """Return the track that an `add_track` request describes. An unsupported codec is replaced by the default."""
        kind: Kind = "video" if request.type == TrackType.VIDEO else "audio"
        default_source: Source = "camera" if kind == "video" else "microphone"
        track = cls(id, peer, kind, SOURCES.get(request.source, default_source), request.muted, request.name)
        track.cid, track.is_encrypted = request.cid, request.encryption != Encryption.NONE
        details = track.details = TrackDetails(
            stream=request.stream,
            has_source=request.source in SOURCES,
            has_custom_encryption=request.encryption == Encryption.CUSTOM,
            disable_red=request.disable_red,
            packet_trailer_features=sorted({*request.packet_trailer_features}),
            backup_codec_policy=request.backup_codec_policy,
        )
        features = {*request.audio_features}
        features |= {AudioTrackFeature.TF_STEREO} if request.stereo else set()
        features |= {AudioTrackFeature.TF_NO_DTX} if request.disable_dtx else set()
        details.audio_features = sorted(features)
        codecs = [codec_named(kind, codec.codec) for codec in request.simulcast_codecs if codec.codec]
        if codecs or kind == "audio":
            track.codec = next(iter(codecs), "") or CODECS[kind][0]
        # SDKs do not encrypt a backup codec.
        backups = [] if track.is_encrypted else [codec for codec in codecs if codec and codec != track.codec]
        track.backup_codec = next(iter(backups), "")
        if kind == "video":
            track._declare_layers(request)
        return track

    def _declare_layers(self, request: AddTrackRequest) -> None:
        """Adopt the layers of a video. The spatial layers of SVC become encodings, too, so that viewers choose them by size."""
        layers: Iterable[VideoLayer] = request.layers
        if request.simulcast_codecs:
            layers = request.simulcast_codecs[0].layers or layers
            self.details.layer_mode = request.simulcast_codecs[0].video_layer_mode
        layers = layers or [VideoLayer(quality=VideoQuality.HIGH, width=request.width, height=request.height)]
        layers = sorted((layer for layer in layers if layer.height), key=lambda layer: (layer.height, layer.quality))
        self.sizes = [Resolution(max(1, layer.width), layer.height) for layer in layers]
        self.encodings = [
            Encoding(max_bitrate=layer.bitrate, scale_resolution_down_to=size)
            for layer, size in zip(layers, self.sizes, strict=True)
        ]
        self.details.layers = [(layer.quality, layer.bitrate) for layer in layers]
        if request.height and self.sizes[-1:] != [Resolution(request.width, request.height)]:
            self.details.size = request.width, request.height

    def producer(self, transport: str) -> CreateProducer:
        """Return the request that publishes the client's own track."""
        return CreateProducer(
            transport,
            kind=self.kind,
            source=self.source,
            id=self.id,
            mid=self.mid,
            encodings=self.encodings,
            paused=self.is_muted,
            label=self.label,
            allow=None if self.allow is None else sorted(self.allow),
            encrypted=self.is_encrypted,
            codec=self.codec,
            backup_codec=self.backup_codec,
            metadata=self.details.metadata,
        )

    @property
    def is_stereo(self) -> bool:
        return AudioTrackFeature.TF_STEREO in self.details.audio_features

    @property
    def wants_redundancy(self) -> bool:
        """Whether the publisher should send redundant audio (RED). LiveKit's SDKs leave this choice to the answer.

        End-to-end encryption can cover the RED headers, which the engine needs to serve listeners without RED.
        """
        return self.codec == "opus" and not (self.details.disable_red or self.is_encrypted)

    @property
    def sync_group(self) -> str:
        """Name of the track's lip-sync group. Without a stream name, the group is "camera", or "screen" for a shared screen."""
        if self.details.stream:  # the name may have characters that SDP forbids
            return blake2b(self.details.stream.encode(), digest_size=8).hexdigest()
        return "screen" if self.source.startswith("screen") else "camera"

    @property
    def info(self) -> TrackInfo:
        details, mode, layers = self.details, self._layer_mode, self._layers()
        encryption = Encryption.CUSTOM if details.has_custom_encryption else Encryption.GCM
        info = TrackInfo(
            sid=track_sid(self.id),
            type=TrackType.VIDEO if self.kind == "video" else TrackType.AUDIO,
            name=self.label,
            source=LIVEKIT_SOURCES[self.source] if details.has_source else TrackSource.UNKNOWN,
            muted=self.is_muted,
            stream=details.stream or self.sync_group,
            mime_type=self.codec and f"{self.kind}/{self.codec}",
            mid=self.mid or "",
            layers=layers,
            simulcast=len(layers) > 1 and mode != VideoLayer.MULTIPLE_SPATIAL_LAYERS_PER_STREAM,
            encryption=encryption if self.is_encrypted else Encryption.NONE,
            stereo=self.is_stereo,
            disable_dtx=AudioTrackFeature.TF_NO_DTX in details.audio_features,
            disable_red=details.disable_red,
            audio_features=cast("list[AudioTrackFeature]", details.audio_features),
            packet_trailer_features=cast("list[PacketTrailerFeature]", details.packet_trailer_features),
            backup_codec_policy=cast("BackupCodecPolicy", details.backup_codec_policy),
        )
        info.width, info.height = details.size or ((layers[-1].width, layers[-1].height) if layers else (0, 0))
        info.codecs.append(
            SimulcastCodecInfo(
                mime_type=info.mime_type, mid=info.mid, cid=self.cid, layers=layers, video_layer_mode=mode
            )
        )
        if self.backup_codec:
            info.codecs.add(mime_type=f"{self.kind}/{self.backup_codec}", mid=self.backup_mid or "", layers=layers)
        return info

    @property
    def _layer_mode(self) -> VideoLayer.Mode:
        if self.details.layer_mode or self.kind != "video":
            return cast("VideoLayer.Mode", self.details.layer_mode)
        is_svc = self.codec in SVC_CODECS
        return VideoLayer.MULTIPLE_SPATIAL_LAYERS_PER_STREAM if is_svc else VideoLayer.ONE_SPATIAL_LAYER_PER_STREAM

    def _layers(self) -> list[VideoLayer]:
        """Return up to three video layers, the smallest first."""
        sizes = [*self.sizes[:-1][:2], *self.sizes[-1:]]
        declared = self.details.layers
        if len(declared) != len(sizes):
            declared = [(quality, 0) for quality in (QUALITIES if len(sizes) > 1 else [VideoQuality.HIGH])]
        has_rids = len(sizes) > 1 and self._layer_mode != VideoLayer.MULTIPLE_SPATIAL_LAYERS_PER_STREAM
        return [
            VideoLayer(
                quality=cast("VideoQuality", quality),
                width=size.max_width,
                height=size.max_height,
                bitrate=bitrate,
                spatial_layer=index,
                rid=RIDS[index] if has_rids else "",
            )
            for index, (size, (quality, bitrate)) in enumerate(zip(sizes, declared, strict=False))
        ]

    def audio_codec_update(self, wanted: events.ProducerWanted) -> SignalResponse:
        """Return the message that says whether the client must send its own audio in the backup codec, too."""
        update = SubscribedAudioCodecUpdate(track_sid=track_sid(self.id))
        update.subscribed_audio_codecs.add(codec=self.codec.lower(), enabled=True)
        update.subscribed_audio_codecs.add(codec=self.backup_codec.lower(), enabled=wanted.backup)
        return SignalResponse(subscribed_audio_codec_update=update)

    def dynacast_update(self, wanted: events.ProducerWanted) -> SignalResponse:
        """Return the message that lists the codecs and layers in which the client must send its own video (dynacast).

        Layers below the highest requested one stay enabled, for subscribers whose bandwidth drops. The largest layer stands for
        all higher qualities, because SDKs name a single layer HIGH, and a backup codec may have more layers.
        """
        highest = max(wanted.layers, default=-1)
        if self.sizes and highest >= len(self.sizes) - 1:
            highest = VideoQuality.HIGH
        codecs = [_subscribed_codec(self.codec, highest)]
        if self.backup_codec:
            codecs.append(_subscribed_codec(self.backup_codec, highest if wanted.backup else -1))
        update = SubscribedQualityUpdate(
            track_sid=track_sid(self.id),
            subscribed_qualities=codecs[0].qualities,  # for older clients
            subscribed_codecs=codecs,
        )
        return SignalResponse(subscribed_quality_update=update)


def codec_named(kind: Kind, name: str) -> str:
    """Return the entry of `CODECS` for a name such as "h264" or "video/H264", or an empty string if there is none."""
    name = name.lower().removeprefix(f"{kind}/")
    return next((codec for codec in CODECS[kind] if codec.lower() == name), "")


def _subscribed_codec(codec: str, highest: int) -> SubscribedCodec:
    qualities = [SubscribedQuality(quality=quality, enabled=quality <= highest) for quality in QUALITIES]
    return SubscribedCodec(codec=codec.lower(), qualities=qualities)
