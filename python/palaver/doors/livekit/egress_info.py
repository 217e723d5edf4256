"""Conversion of the status of a mix to LiveKit's `EgressInfo`, for the Egress service and for webhooks.

The result is in Protobuf's JSON, so that a node which only sends webhooks need not load LiveKit's Protobuf messages.
"""

from datetime import UTC, datetime
from typing import Any, Final

from palaver.doors.livekit.ids import room_sid
from palaver.protocol.mixes import Channels, Mix, MixState, RecordingPart, format_of

ID_PREFIX: Final = "EG_"
"""Prefix that turns the id of a recording into an egress id."""
STATES: Final[dict[MixState, tuple[str, str]]] = {
    "starting": ("EGRESS_STARTING", "egress_started"),
    "recording": ("EGRESS_ACTIVE", "egress_updated"),
    "mixing": ("EGRESS_ENDING", "egress_updated"),
    "complete": ("EGRESS_COMPLETE", "egress_ended"),
    "failed": ("EGRESS_FAILED", "egress_ended"),
    "aborted": ("EGRESS_ABORTED", "egress_ended"),
}
"""LiveKit's status, and the webhook that announces it, for each state of a mix."""
ERROR_CODES: Final[dict[MixState, int]] = {"failed": 500, "aborted": 412}
"""HTTP status that describes the error of an egress, by the state of its mix."""
AUDIO_MIXING: Final[dict[Channels, str]] = {
    "mixed": "DEFAULT_MIXING",
    "agent": "DUAL_CHANNEL_AGENT",
    "alternate": "DUAL_CHANNEL_ALTERNATE",
}


def egress_info(mix: Mix) -> dict[str, Any]:
    filepath = mix.object_key if mix.has_store else mix.file
    prefixes = [{"filenamePrefix": output.key if mix.has_store else output.file} for output in mix.image_outputs]
    request = _request(mix, filepath, prefixes)
    needs_layout = mix.layout != "audio" or request.get("layout")  # LiveKit then records a web page
    is_running = mix.parts and mix.state in ("recording", "mixing")
    start = {"startedAt": _nanoseconds(mix.parts[0].started)} if is_running else {}
    # As at LiveKit, an output without a result keeps an entry with its name, by which applications find their recording.
    files = (mix.is_final and _finished_files(mix)) or [{"filename": filepath} | start]
    images = (mix.is_final and _finished_images(mix)) or [prefix | start for prefix in prefixes]
    info = {
        "egressId": ID_PREFIX + mix.id,
        "roomId": room_sid(mix.epoch),
        "roomName": mix.room,
        "sourceType": "EGRESS_SOURCE_TYPE_WEB" if needs_layout else "EGRESS_SOURCE_TYPE_SDK",
        "status": STATES[mix.state][0],
        "startedAt": _nanoseconds(mix.started),
        "updatedAt": _nanoseconds(mix.updated),
        "endedAt": _nanoseconds(mix.ended),
        "roomComposite": request,
        "fileResults": files,
        "error": mix.error,
        "errorCode": ERROR_CODES.get(mix.state, 0),
        "details": _details(mix),
    }
    # Older applications read the deprecated `file`, which LiveKit sets if the file is the only output.
    return info | ({"imageResults": images} if images else {"file": files[0]})


def _request(mix: Mix, filepath: str, prefixes: list[dict[str, str]]) -> dict[str, Any]:
    """Return the request of an egress with its expanded paths, or an equivalent request for any other recording."""
    request: dict[str, Any] = {
        "roomName": mix.room,
        "layout": "" if mix.layout == "audio" or mix.egress else mix.layout,
        "audioOnly": mix.layout == "audio",
        "audioMixing": AUDIO_MIXING[mix.channels],
        "videoOnly": not mix.mp4.audio,
        **(mix.egress.request if mix.egress else {}),
    }
    (output,) = request.get("fileOutputs") or [request.get("file", {})]
    request["fileOutputs"] = [output | {"fileType": format_of(filepath).upper(), "filepath": filepath}]
    if "file" in request:
        request["file"] = request["fileOutputs"][0]
    if images := request.get("imageOutputs"):
        request["imageOutputs"] = [fields | prefix for fields, prefix in zip(images, prefixes, strict=True)]
    return request


def _finished_images(mix: Mix) -> list[dict[str, Any]]:
    return [
        {
            "filenamePrefix": series.prefix,
            "imageCount": str(series.count),
            "startedAt": _nanoseconds(part.first_media),
            "endedAt": _nanoseconds(part.first_media + part.seconds),
        }
        for part in mix.parts
        if part.state == "complete"
        for series in part.images
    ]


def _finished_files(mix: Mix) -> list[dict[str, Any]]:
    parts: list[RecordingPart | Mix] = [*mix.parts] or [mix]  # a status of release 0.3.0 has no parts
    files = []
    for part in filter(lambda part: part.path, parts):
        uploaded = part.objects[0] if isinstance(part, RecordingPart) and part.objects else None
        file = {
            "filename": uploaded.key if uploaded else part.path,
            "location": uploaded.url if uploaded else part.path,
            "startedAt": _nanoseconds(part.first_media),
            "endedAt": _nanoseconds(part.first_media + part.seconds),
            "duration": _nanoseconds(part.seconds),
            "size": str(part.bytes),
        }
        files.append(file)
    return files


def _details(mix: Mix) -> str:
    if not mix.is_final:
        return mix.problem or (f"{mix.progress:.0%} mixed" if mix.state == "mixing" else "")
    nodes = [part.node for part in mix.parts if part.path]
    parts = [f"{len(nodes)} parts, from {', '.join(nodes)}"] if len(nodes) > 1 else []
    gaps = [
        f"gap of {gap.end - gap.start:.1f} s at {datetime.fromtimestamp(gap.start, UTC):%H:%M:%S} UTC"
        for gap in mix.gaps
    ]
    return "; ".join([*mix.missing, *parts, *gaps])


def _nanoseconds(seconds: float) -> str:
    return str(round(seconds * 1000) * 1_000_000)
