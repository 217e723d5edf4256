"""Conversion of the status of a mix to LiveKit's `EgressInfo`, for the Egress service and for webhooks.

The result is in Protobuf's JSON, so that a node which only sends webhooks need not load LiveKit's Protobuf messages.
"""

from __future__ import annotations

from typing import Any, Final

from palaver.doors.livekit.ids import room_sid
from palaver.protocol.mixes import DEFAULT_FILE, Channels, Mix, MixState, format_of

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
    filepath = mix.mp4.file or f"{mix.id}/{DEFAULT_FILE}"
    file: dict[str, Any] = {"filename": filepath}
    if mix.path:
        file = {
            "filename": mix.path,
            "location": mix.path,
            "startedAt": _nanoseconds(mix.first_media),
            "endedAt": _nanoseconds(mix.first_media + mix.seconds),
            "duration": _nanoseconds(mix.seconds),
            "size": str(mix.bytes),
        }
    info = {
        "egressId": ID_PREFIX + mix.id,
        "roomId": room_sid(mix.epoch),
        "roomName": mix.room,
        "sourceType": "EGRESS_SOURCE_TYPE_SDK",
        "status": STATES[mix.state][0],
        "startedAt": _nanoseconds(mix.started),
        "updatedAt": _nanoseconds(mix.updated),
        "endedAt": _nanoseconds(mix.ended),
        "roomComposite": {
            "roomName": mix.room,
            "layout": "" if mix.layout == "audio" else mix.layout,
            "audioOnly": mix.layout == "audio",
            "audioMixing": AUDIO_MIXING[mix.channels],
            "videoOnly": not mix.mp4.audio,
            "fileOutputs": [{"fileType": format_of(filepath).upper(), "filepath": filepath}],
        },
        "error": mix.error,
        "errorCode": ERROR_CODES.get(mix.state, 0),
        "details": f"{mix.progress:.0%} mixed" if mix.state == "mixing" else "; ".join(mix.missing),
    }
    if mix.path or not mix.is_final:
        info |= {"fileResults": [file], "file": file}  # older applications read the deprecated `file`
    return info


def _nanoseconds(seconds: float) -> str:
    return str(round(seconds * 1000) * 1_000_000)
