"""Mapping between the track sources of LiveKit and of the signaling protocol."""

from __future__ import annotations

from typing import Final

from livekit.protocol.models import TrackSource

from palaver.protocol.types import Source

TO_LIVEKIT: Final[dict[Source, TrackSource]] = {
    "camera": TrackSource.CAMERA,
    "microphone": TrackSource.MICROPHONE,
    "screen": TrackSource.SCREEN_SHARE,
    "screenAudio": TrackSource.SCREEN_SHARE_AUDIO,
    "data": TrackSource.UNKNOWN,
}
FROM_LIVEKIT: Final[dict[TrackSource, Source]] = {source: name for name, source in TO_LIVEKIT.items() if name != "data"}
