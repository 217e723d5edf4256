"""Options and status of a mix: the one file that is made from the files of a recording after the recording has ended."""

from collections.abc import Iterable
from typing import Annotated, Any, Final, Literal, get_args

from msgspec import Meta

from palaver.protocol.types import Result

Layout = Literal["grid", "speaker", "audio"]
"""Content of a mix: all cameras in equal tiles, the current speaker large, or only audio."""
LayoutOrNone = Literal["none", "grid", "speaker", "audio"]
MixState = Literal["starting", "recording", "mixing", "complete", "failed", "aborted"]
ImageSuffix = Literal["index", "timestamp", "none"]
H264Profile = Literal["baseline", "main", "high"]
Format = Literal["mp4", "ogg", "mp3"]
"""File format of a mix, which is also the suffix of its name."""
Channels = Annotated[
    Literal["mixed", "agent", "alternate"],
    Meta(description="`agent`: agents left, all others right. `alternate`: participants left and right in turn."),
]
Labels = Annotated[bool, Meta(description="Whether the tiles show names.")]

DEFAULT_FILE: Final = "room.mp4"
"""Name of a mix in the folder of its recording."""
IMAGE_SUFFIX: Final = ".jpeg"
LONGEST_IMAGE_ENDING: Final = f"_20260302140005007{IMAGE_SUFFIX}"
"""Example of the longest text that follows the prefix in the name of an image."""
LOCK_FILE: Final = ".lock"
"""File in the folder of a recording. Recorders hold a shared lock on the file, and a node that mixes an exclusive lock."""
RESERVED_BYTES: Final = 100_000_000
"""Disk space that a recording leaves free for other programs, in bytes."""
MAX_FILE_CHARACTERS: Final = 512
"""Maximum length of the path of a mix below the folder of the recordings."""
MIN_PIXELS: Final = 128
MAX_PIXELS: Final = 3840
"""Maximum width and height of a mix, in pixels."""
MAX_FPS: Final = 60
MIN_GAP_SECONDS: Final = 1.0
"""Shortest time without media that counts as a gap of a recording, in seconds. A silent microphone sends every 0.4 s."""
FORMATS: Final[tuple[Format, ...]] = get_args(Format)
OPUS_RATES: Final = (16000, 24000, 48000)
MIN_SEPARATE_OPUS_KBPS: Final = 64
"""Minimum bitrate of OGG with separate channels. At low bitrates, Opus mixes the channels into each other."""
MP3_KBPS: Final = (32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320)
LOW_RATE_MP3_KBPS: Final = (16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160)
"""Bitrates that MP3 has below 32 kHz."""

Pixels = Annotated[int, Meta(ge=MIN_PIXELS, le=MAX_PIXELS, multiple_of=2)]


class Mp4Options(Result, forbid_unknown_fields=True):
    """Name and encoding of the mix of a recording."""

    # Nodes of the previous release reject a replica with an unknown field here, so further options are fields of `Mix`.

    file: Annotated[
        str,
        Meta(
            max_length=MAX_FILE_CHARACTERS,
            description="Path below `recording.folder`, ending in `.mp4`, `.ogg` or `.mp3`. "
            "If the file exists, the new one gets a number. "
            "Default: `room.mp4` in the folder of the recording.",
        ),
    ] = ""
    width: Pixels = 1280
    height: Pixels = 720
    fps: Annotated[int, Meta(ge=1, le=MAX_FPS)] = 30
    profile: Annotated[H264Profile, Meta(description="H.264 profile.")] = "main"
    video_kbps: Annotated[int, Meta(ge=0, le=100_000, description="Video bitrate; 0: constant quality.")] = 0
    key_frame_s: Annotated[float, Meta(ge=0.1, le=60, description="Maximum interval of key frames, in seconds.")] = 4.0
    audio: Annotated[bool, Meta(description="Whether the file has audio.")] = True
    audio_kbps: Annotated[int, Meta(ge=16, le=512)] = 128
    sample_rate: Literal[16000, 24000, 32000, 44100, 48000] = 48000


class ImageOutput(Result):
    """Request for JPEG images of a mix at a fixed interval."""

    key: Annotated[str, Meta(description="Prefix of the keys in a store, without `recording.s3_prefix`.")]
    file: Annotated[str, Meta(description="Prefix of the paths below `recording.folder`, if there is no store.")]
    suffix: ImageSuffix
    interval_s: int
    width: int
    height: int


class ImageSeries(Result):
    """Images of one output in one part of a recording."""

    count: int
    prefix: Annotated[str, Meta(description="Prefix of the keys in a store, or of the absolute paths.")] = ""


class EgressWebhook(Result):
    """Receiver of the events of one egress, in LiveKit's format."""

    url: str
    signing_key: Annotated[str, Meta(description="Id of a secret in `auth.keys`. Default: `webhooks.key`.")] = ""
    skipped_states: list[MixState] = []


class EgressOptions(Result):
    """Options of a recording that only LiveKit's Egress service sets."""

    light: Annotated[bool, Meta(description="Whether the background is white.")] = False
    single_tile: Annotated[bool, Meta(description="Whether the largest tile fills the frame.")] = False
    images: list[ImageOutput] = []
    webhooks: list[EgressWebhook] = []
    request: Annotated[dict[str, Any], Meta(description="LiveKit's request, without paths and credentials.")] = {}


class Period(Result):
    """Period of time, in seconds since the Unix epoch."""

    start: float
    end: float


class RecordedObject(Result):
    """File that an object store has confirmed."""

    key: str
    url: str
    bytes: int


class RecordingPart(Result):
    """Share of a recording that is on one disk. Times are seconds since the Unix epoch."""

    id: str
    number: Annotated[int, Meta(description="Position among the parts, from 1.")]
    node: Annotated[str, Meta(description="Name of the node that has the files.")]
    state: Annotated[Literal["pending", "complete", "failed", "aborted"], Meta(description="`aborted`: without media.")]
    started: float
    updated: float
    error: str = ""
    missing: list[str] = []
    path: Annotated[str, Meta(description="Absolute path of the mixed file, or of the folder if there is no mix.")] = ""
    bytes: int = 0
    first_media: Annotated[float, Meta(description="Time that the beginning of the file shows.")] = 0.0
    seconds: float = 0.0
    spans: Annotated[list[Period], Meta(description="Periods that the part covers.")] = []
    objects: Annotated[list[RecordedObject], Meta(description="Uploaded files, beginning with the mixed one.")] = []
    images: Annotated[list[ImageSeries], Meta(description="Images of an egress, which `objects` omits.")] = []


class Mix(Result):
    """Status of a recording. Times are seconds since the Unix epoch."""

    id: Annotated[str, Meta(description="Id of the recording, and name of its folder.")]
    room: str
    epoch: Annotated[int, Meta(description="Epoch of the room.")]
    layout: LayoutOrNone
    mp4: Mp4Options
    state: Annotated[MixState, Meta(description="`aborted`: the recording has ended before anybody sent media.")]
    started: float
    updated: float
    ended: Annotated[float, Meta(description="Time at which the state became final.")] = 0.0
    progress: Annotated[float, Meta(description="Part of the recording that has been mixed, from 0 to 1.")] = 0.0
    error: Annotated[str, Meta(description="Cause of the state `failed` or `aborted`.")] = ""
    missing: Annotated[list[str], Meta(description="Media that the file lacks, with the reasons.")] = []
    path: Annotated[str, Meta(description="Absolute path of the file of the first part, at its node.")] = ""
    bytes: int = 0
    first_media: Annotated[float, Meta(description="Time that the beginning of the file shows.")] = 0.0
    seconds: Annotated[float, Meta(description="Duration of the file.")] = 0.0
    channels: Channels = "mixed"
    labels: Labels = True
    problem: Annotated[str, Meta(description="Current obstacle of an unfinished recording, if any.")] = ""
    stopped: Annotated[float, Meta(description="Time at which the room stopped being recorded.")] = 0.0
    parts: Annotated[list[RecordingPart], Meta(description="One part for each disk on which a recorder has run.")] = []
    gaps: Annotated[list[Period], Meta(description="Periods that no part of a finished recording covers.")] = []
    key: Annotated[str, Meta(description="Key of the mix of an egress in a store, without `recording.s3_prefix`.")] = ""
    has_store: Annotated[bool, Meta(description="Whether the recording had a store for its upload when it began.")] = (
        False
    )
    retries: Annotated[int, Meta(description="Number of admin requests that have repeated failed steps.")] = 0
    egress: EgressOptions | None = None

    def merge_parts(self, parts: Iterable[RecordingPart]) -> None:
        """Add unknown parts, and replace known ones by later versions."""
        versions = sorted([*parts, *self.parts], key=lambda part: part.updated)
        latest = {part.id: part for part in versions}
        self.parts = sorted(latest.values(), key=lambda part: (part.number, part.started))

    @property
    def file(self) -> str:
        """Path of the mix below the folder of the recordings. If the path is taken, the mixer adds a number."""
        return self.mp4.file or f"{self.id}/{DEFAULT_FILE}"

    @property
    def object_key(self) -> str:
        """Key of the first part's mix in a store, without the prefix of the settings."""
        return self.key or self.file

    @property
    def image_outputs(self) -> list[ImageOutput]:
        return [] if self.egress is None else self.egress.images

    @property
    def webhooks(self) -> list[EgressWebhook]:
        return [] if self.egress is None else self.egress.webhooks

    @property
    def is_egress(self) -> bool:
        """Whether the mix and its images are the only result. The admin API also promises the participants' files."""
        return bool(self.key)

    @property
    def needs_video(self) -> bool:
        return not (self.is_egress and self.layout == "audio")

    @property
    def is_final(self) -> bool:
        return self.state in ("complete", "failed", "aborted")


def default_file(format: Format) -> str:
    return DEFAULT_FILE.removesuffix("mp4") + format


def format_of(file: str) -> Format:
    """Return the format that the suffix of a file name selects. Any other name gives MP4."""
    return next((format for format in FORMATS if file.lower().endswith(f".{format}")), "mp4")


def encoding_problem(format: Format, layout: Layout, options: Mp4Options, channels: Channels) -> tuple[str, str] | None:
    """Return an option that cannot take effect, by its path in the admin API, and the reason. Return None if all can."""
    if format != "mp4" and layout != "audio":
        return "mix", f"{format.upper()} has no video, and needs the layout audio"
    if layout == "audio" and not options.audio:
        return "mp4.audio", "the layout audio needs audio"
    if channels != "mixed" and not options.audio:
        return "channels", "separate channels need audio"
    if format == "ogg" and options.sample_rate not in OPUS_RATES:
        return "mp4.sampleRate", f"the sample rate of OGG must be one of {OPUS_RATES}"
    if format == "ogg" and channels != "mixed" and options.audio_kbps < MIN_SEPARATE_OPUS_KBPS:
        return "mp4.audioKbps", f"separate channels in OGG need at least {MIN_SEPARATE_OPUS_KBPS} kbit/s"
    bitrates = MP3_KBPS if options.sample_rate >= 32000 else LOW_RATE_MP3_KBPS
    if format == "mp3" and options.audio_kbps not in bitrates:
        return "mp4.audioKbps", f"the bitrate of MP3 at {options.sample_rate} Hz must be one of {bitrates}"
    return None


def file_problem(file: str) -> str:
    """Return why a path cannot name a mix below the folder of the recordings, or an empty string if it can."""
    if not file.endswith(f".{format_of(file)}"):
        return "must end in .mp4, .ogg or .mp3"
    if len(file) > MAX_FILE_CHARACTERS:
        return f"must not have more than {MAX_FILE_CHARACTERS} characters"
    if not file.isprintable():
        return "must not contain control characters"
    for part in file.split("/"):
        if not part or part.startswith("."):
            return "must be a relative path in which no name is empty or begins with a dot"
        if len(part.encode()) > 240:  # file systems allow 255 bytes, and the name may get a number
            return "must not contain a name of more than 240 bytes"
    return ""
