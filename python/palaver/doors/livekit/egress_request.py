"""Conversion of LiveKit's request for a room composite egress to the arguments of the admin operation `startRecording`.

request_fields.py refuses the fields that are never supported. This module refuses unsupported values.
"""

import re
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple, NoReturn

import msgspec
from google.protobuf import json_format
from livekit.protocol import egress as api
from livekit.protocol import models

from palaver.base.text.file_names import replace_unsafe, shorten
from palaver.doors.livekit.egress_info import AUDIO_MIXING, STATES
from palaver.doors.livekit.twirp import TwirpError
from palaver.protocol.egress_webhooks import MAX_EGRESS_WEBHOOKS, origin_of
from palaver.protocol.mixes import (
    LONGEST_IMAGE_ENDING,
    MAX_PIXELS,
    EgressOptions,
    EgressWebhook,
    Format,
    ImageOutput,
    ImageSuffix,
    Layout,
    Mp4Options,
    encoding_problem,
    file_problem,
    format_of,
)
from palaver.protocol.object_store import S3Store, key_problem

LAYOUTS: Final[dict[str, Layout]] = {
    "": "grid",
    **dict.fromkeys(("grid", "grid-dark", "grid-light"), "grid"),
    **dict.fromkeys(("speaker", "speaker-dark", "speaker-light"), "speaker"),
    **dict.fromkeys(("single-speaker", "single-speaker-dark", "single-speaker-light"), "speaker"),
}
"""Layout of a mix by LiveKit's name."""
FILE_TYPES: Final[dict[int, Format]] = {api.MP4: "mp4", api.OGG: "ogg", api.MP3: "mp3"}
AUDIO_CODECS: Final[dict[int, Format]] = {models.AAC: "mp4", models.OPUS: "ogg", models.AC_MP3: "mp3"}
"""Format of a mix for each audio codec."""
SUFFIX: Final = re.compile(r"\.(mp4|ogg|mp3)\Z")
CHANNELS: Final = {api.AudioMixing.Value(name): channels for channels, name in AUDIO_MIXING.items()}
PROFILES: Final = {
    models.DEFAULT_VC: "main",
    models.H264_BASELINE: "baseline",
    models.H264_MAIN: "main",
    models.H264_HIGH: "high",
}
PRESET: Final = re.compile(r"(PORTRAIT_)?H264_(720|1080)P_(30|60)")
"""Pattern of the names of LiveKit's encoding presets: orientation, lines, and frames per second."""
DEFAULT_NAME: Final = "{room_name}-{time}"
"""Name of the file if `filepath` is empty or ends with a slash, as in LiveKit's egress service."""
PLACEHOLDER: Final = re.compile(r"\{(room_name|room_id|time|utc)\}")
CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_SLASH: Final = r"/|%(?:25)*2F"
_DOT: Final = r"\.|%(?:25)*2E"
_BACKSLASH: Final = r"\\|%(?:25)*5C"
PATH_SYNTAX: Final = re.compile(rf"(?:\A|{_SLASH})(?:{_DOT}){{0,2}}(?:{_SLASH}|\Z)|{_BACKSLASH}")
"""Pattern of a backslash, or of a path segment that is empty, `.` or `..`, also if percent-encoded any number of times."""
PATH_ESCAPES: Final = str.maketrans({"%": "%25", "/": "%2F", ".": "%2E", "\\": "%5C"})
ADVANCED_OPTIONS: Final = {
    "width": "width",
    "height": "height",
    "framerate": "fps",
    "video_bitrate": "videoKbps",
    "key_frame_interval": "keyFrameS",
    "audio_bitrate": "audioKbps",
    "audio_frequency": "sampleRate",
}
"""Option of a mix for each field of `EncodingOptions` that has the same unit."""
FIELDS: Final = {"channels": "audio_mixing"} | {
    f"mp4.{name}": f"advanced.{field}" for field, name in ADVANCED_OPTIONS.items()
}
"""Field of LiveKit's request for each option of `startRecording`, for error messages."""
IMAGE_SUFFIXES: Final[dict[int, ImageSuffix]] = {
    api.IMAGE_SUFFIX_INDEX: "index",
    api.IMAGE_SUFFIX_TIMESTAMP: "timestamp",
    api.IMAGE_SUFFIX_NONE_OVERWRITE: "none",
}
DEFAULT_IMAGE_SECONDS: Final = 10
"""Interval of images without `capture_interval`, in seconds, as in LiveKit's egress service."""
MAX_IMAGE_OUTPUTS: Final = 4
"""Maximum number of image outputs of an egress, each of which can give thousands of files."""
MAX_WEBHOOK_BYTES: Final = 4096
"""Maximum size of a webhook's URL, key and filter, in bytes. Every event of the egress repeats them."""
REDACTED: Final = {"accessKey": "{access_key}", "secret": "{secret}", "sessionToken": "{session_token}"}
"""LiveKit's replacement for each credential of a store in `EgressInfo`."""
PUBLIC_STORE_FIELDS: Final = ("bucket", "endpoint", "region", "forcePathStyle")


class RecordingRequest(NamedTuple):
    """Arguments of the admin operation `startRecording`."""

    body: dict[str, Any]
    key: str
    """Key of the mix in a store."""
    options: EgressOptions


def as_room_composite(request: api.StartEgressRequest) -> api.RoomCompositeEgressRequest:
    """Convert a request of the newer method StartEgress to the equivalent older request. Raise TwirpError."""
    if not request.HasField("template"):
        _refuse("template is required: only a whole room can be recorded")
    source = request.template
    files, images = [], []
    for output in request.outputs:
        store = (output if output.HasField("storage") else request).storage.s3
        if output.HasField("images"):
            images.append(api.ImageOutput(s3=store))
            images[-1].MergeFrom(output.images)
        else:
            files.append(
                api.EncodedFileOutput(file_type=output.file.file_type, filepath=output.file.filepath, s3=store)
            )
    return api.RoomCompositeEgressRequest(
        room_name=request.room_name,
        layout=source.layout,
        audio_only=source.audio_only,
        video_only=source.video_only,
        preset=request.preset if request.HasField("preset") else None,
        advanced=request.advanced if request.HasField("advanced") else None,
        file_outputs=files,
        image_outputs=images,
        webhooks=request.webhooks,
    )


def recording_request(
    request: api.RoomCompositeEgressRequest, room: str, room_id: str, now: datetime
) -> RecordingRequest:
    """Return the arguments of `startRecording` for a room. Raise TwirpError `invalid_argument` for what a node cannot do."""
    if request.layout not in LAYOUTS:
        _refuse(f"the layout {request.layout[:40]!r} is not supported, only grid, speaker and single-speaker")
    if request.audio_only and request.video_only:
        _refuse("audio_only and video_only exclude each other")
    if request.audio_mixing not in CHANNELS:
        _refuse(f"the audio_mixing {request.audio_mixing} is not supported")
    output = _output_of(request)
    format = _format(request, output)
    template = _clean_template(output.filepath, format)
    key = _expand(template, _name_in_key(room), room_id, now)
    if too_long := key_problem(key):
        _refuse(f"filepath is too long: {too_long}")
    file = _expand(template, _name_in_file(room), room_id, now)
    if file_problem(file):  # a store can still take the key, and a node without a store refuses the request
        file = ""
    mp4 = {"file": file, "audio": not request.video_only, **_encoding(request)}
    try:
        options = msgspec.convert(mp4, Mp4Options)
    except msgspec.ValidationError as error:
        message, _, option = str(error).partition(" - at `$.")
        _refuse(f"{FIELDS['mp4.' + option.rstrip('`')]} is not supported: {message}")
    layout: Layout = "audio" if request.audio_only else LAYOUTS[request.layout]
    channels = CHANNELS[request.audio_mixing]
    if problem := encoding_problem(format, layout, options, channels):
        _refuse(f"{FIELDS[problem[0]]} is not supported: {problem[1]}")
    body: dict[str, Any] = {"mix": layout, "mp4": mp4, "channels": channels, **_store(request)}
    if not file:  # otherwise the suffix of the file selects the format
        body["format"] = format
    images = [_image_output(images, options, room, room_id, now) for images in request.image_outputs]
    _check_image_outputs(request, images)
    egress = EgressOptions(
        light=request.layout.endswith("-light"),
        single_tile=request.layout.startswith("single-"),
        images=images,
        webhooks=[*_webhooks(request)],
        request=_redacted(request),
    )
    return RecordingRequest(body, key, egress)


def _image_output(output: api.ImageOutput, video: Mp4Options, room: str, room_id: str, now: datetime) -> ImageOutput:
    if output.image_codec not in (models.IC_DEFAULT, models.IC_JPEG):
        _refuse("image_outputs.image_codec must be JPEG")
    if output.filename_suffix not in IMAGE_SUFFIXES:
        _refuse(f"the image_outputs.filename_suffix {output.filename_suffix} is not supported")
    if not (0 <= output.width <= MAX_PIXELS and 0 <= output.height <= MAX_PIXELS):
        _refuse(f"width and height of image_outputs must be between 0 and {MAX_PIXELS}")
    template = _clean_path(output.filename_prefix, "filename_prefix")
    key = _expand(template, _name_in_key(room), room_id, now)
    if too_long := key_problem(key + LONGEST_IMAGE_ENDING):
        _refuse(f"filename_prefix is too long: {too_long}")
    return ImageOutput(
        key=key,
        file=_expand(template, _name_in_file(room), room_id, now),
        suffix=IMAGE_SUFFIXES[output.filename_suffix],
        interval_s=output.capture_interval or DEFAULT_IMAGE_SECONDS,
        width=output.width or video.width,
        height=output.height or video.height,
    )


def _check_image_outputs(request: api.RoomCompositeEgressRequest, images: list[ImageOutput]) -> None:
    if images and request.audio_only:
        _refuse("audio_only and image_outputs exclude each other")
    if len(images) > MAX_IMAGE_OUTPUTS:
        _refuse(f"an egress can have at most {MAX_IMAGE_OUTPUTS} image_outputs")
    if len({(output.key, output.suffix) for output in images}) < len(images):
        _refuse("image_outputs with the same filename_prefix would overwrite each other")
    if any(output.s3 != _output_of(request).s3 for output in request.image_outputs):
        _refuse("image_outputs must have the same s3 as the file, because a recording has one store")


def _webhooks(request: api.RoomCompositeEgressRequest) -> Iterator[EgressWebhook]:
    if len(request.webhooks) > MAX_EGRESS_WEBHOOKS:
        _refuse(f"an egress can have at most {MAX_EGRESS_WEBHOOKS} webhooks")
    for webhook in request.webhooks:
        if webhook.ByteSize() > MAX_WEBHOOK_BYTES:
            _refuse(f"an entry of webhooks must not have more than {MAX_WEBHOOK_BYTES} bytes")
        if not origin_of(webhook.url):
            _refuse("webhooks.url must be an http:// or https:// URL without credentials, blanks and fragment")
        included, excluded = webhook.filter_params.include_events, webhook.filter_params.exclude_events
        skipped = [
            state for state, (_, event) in STATES.items() if (event not in included if included else event in excluded)
        ]
        yield EgressWebhook(webhook.url, webhook.signing_key, skipped)


def _redacted(request: api.RoomCompositeEgressRequest) -> dict[str, Any]:
    """Return a request in Protobuf's JSON, without credentials, and without paths and headers, which can be long."""
    fields = json_format.MessageToDict(request)
    for output in (fields.get("file", {}), *fields.get("fileOutputs", ()), *fields.get("imageOutputs", ())):
        output.pop("filepath", None)
        output.pop("filenamePrefix", None)
        if store := output.pop("s3", None):
            names = (name for name in (*PUBLIC_STORE_FIELDS, *REDACTED) if name in store)
            output["s3"] = {name: REDACTED.get(name, store[name]) for name in names}
    return fields


def _store(request: api.RoomCompositeEgressRequest) -> dict[str, Any]:
    """Return the member `s3` of the body, if the request names a store. The fields have the same names in both APIs."""
    # LiveKit Meet always sends `s3`, which is empty unless its operator has configured a bucket.
    if not (fields := json_format.MessageToDict(_output_of(request).s3)):
        return {}
    try:
        msgspec.convert(fields, S3Store)
    except msgspec.ValidationError as error:
        _refuse(f"s3 is invalid: {error}")
    return {"s3": fields}


def _output_of(request: api.RoomCompositeEgressRequest) -> api.EncodedFileOutput:
    outputs = [*request.file_outputs]
    # LiveKit's SDKs send the same output in the deprecated field, too.
    if request.HasField("file") and request.file not in outputs:
        outputs.append(request.file)
    if len(outputs) != 1:
        _refuse(
            "file_outputs must have exactly one file" + (", also with image_outputs" if request.image_outputs else "")
        )
    (output,) = outputs
    return output


def _format(request: api.RoomCompositeEgressRequest, output: api.EncodedFileOutput) -> Format:
    """Return the format that the file type selects, or else the suffix of the path, or else the audio codec."""
    codec = request.advanced.audio_codec
    if output.file_type:
        field, format = "file_type", FILE_TYPES.get(output.file_type)
    elif SUFFIX.search(output.filepath):
        field, format = "filepath", format_of(output.filepath)
    else:
        field, format = "advanced.audio_codec", AUDIO_CODECS.get(codec or models.AAC)
    if format is None:
        _refuse(f"{field} must select MP4, OGG or MP3")
    if format != "mp4" and not request.audio_only:
        _refuse(f"{field} selects {format.upper()}, which needs audio_only")
    if codec and AUDIO_CODECS.get(codec) != format:
        _refuse("advanced.audio_codec must be AAC for MP4, OPUS for OGG, and AC_MP3 for MP3")
    return format


def _clean_template(filepath: str, format: Format) -> str:
    """Return `filepath` as a clean path with the suffix of the format."""
    path = _clean_path(filepath, "filepath")
    if path.endswith(".webm"):
        _refuse("filepath must name an MP4, OGG or MP3 file; WebM is not supported")
    return f"{SUFFIX.sub('', path)}.{format}"


def _clean_path(path: str, field: str) -> str:
    """Return the value of a field as a relative path without empty and `.` segments, and with a file name."""
    segments = [segment for segment in path.split("/") if segment not in ("", ".")]
    if ".." in re.split(r"[/\\]", path):
        _refuse(f"{field} must not contain the segment ..")
    if CONTROL_CHARACTER.search(path):
        _refuse(f"{field} must not contain control characters")
    if not segments or path.endswith("/"):
        segments.append(DEFAULT_NAME)
    return "/".join(segments)


def _expand(template: str, room_name: str, room_id: str, now: datetime) -> str:
    """Fill in LiveKit's placeholders."""
    now = now.astimezone(UTC)
    values = {
        "room_name": room_name,
        "room_id": room_id,
        "time": f"{now:%Y-%m-%dT%H%M%S}",
        "utc": f"{now:%Y%m%d%H%M%S}{now.microsecond // 1000:03}",
    }
    return PLACEHOLDER.sub(lambda match: values[match[1]], template)


def _name_in_key(room: str) -> str:
    """Return a room's name for an object key. No two rooms get the same result.

    Stores such as SeaweedFS resolve `..` and take a backslash for a slash, which would lead to the objects of other rooms. A name
    with such syntax is therefore percent-encoded, and so is a name that equals such an encoding. All other names are unchanged.
    """
    return room.translate(PATH_ESCAPES) if PATH_SYNTAX.search(room) else room


def _name_in_file(room: str) -> str:
    """Return a room's name for a local path. Rooms can share a result, because the mixer numbers a file whose name is taken."""
    return shorten(replace_unsafe(room).lstrip(".")) or "room"


def _encoding(request: api.RoomCompositeEgressRequest) -> dict[str, Any]:
    if request.HasField("preset"):
        names = {number: name for name, number in api.EncodingOptionsPreset.items()}
        preset = PRESET.fullmatch(name := names.get(request.preset, str(request.preset)))
        if preset is None:
            _refuse(f"the preset {name} is not supported")
        short_side, long_side = int(preset[2]), int(preset[2]) * 16 // 9
        width, height = (short_side, long_side) if preset[1] else (long_side, short_side)
        return {"width": width, "height": height, "fps": int(preset[3])}
    advanced = request.advanced
    if advanced.video_codec not in PROFILES:
        _refuse("advanced.video_codec must be H.264")
    if advanced.depth not in (0, 24):
        _refuse("advanced.depth must be 24")
    options = {name: value for field, name in ADVANCED_OPTIONS.items() if (value := getattr(advanced, field))}
    return options | {"profile": PROFILES[advanced.video_codec]}


def _refuse(message: str) -> NoReturn:
    raise TwirpError("invalid_argument", message)
