"""Encoding of single frames with the encoders of aiortc."""

from aiortc.codecs import base
from av.frame import Frame

MAX_PAYLOAD_BYTES = 1_300


def encode_frame(encoder: base.Encoder, frame: Frame, *, force_keyframe: bool = False) -> tuple[list[bytes], int]:
    """Return the RTP payloads and the timestamp of a frame."""
    config = base.EncoderConfig(max_payload_size=MAX_PAYLOAD_BYTES)
    return encoder.encode(frame, config=config, force_keyframe=force_keyframe)
