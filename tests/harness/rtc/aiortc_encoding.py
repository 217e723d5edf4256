"""Encoding of single frames with every supported release of aiortc."""

from __future__ import annotations

from typing import Any

from aiortc.codecs import base
from av.frame import Frame

MAX_PAYLOAD_BYTES = 1_300


def encode_frame(encoder: base.Encoder, frame: Frame, *, force_keyframe: bool = False) -> tuple[list[bytes], int]:
    """Return the RTP payloads and the timestamp of a frame. From aiortc 1.18 on, encoders need a configuration."""
    config_class = getattr(base, "EncoderConfig", None)
    options: dict[str, Any] = {"config": config_class(max_payload_size=MAX_PAYLOAD_BYTES)} if config_class else {}
    return encoder.encode(frame, force_keyframe=force_keyframe, **options)
