"""Receivers that return encoded frames instead of decoding them.

The tracks return `av.Packet` objects with complete frames in order. `opaque` contains the name of the codec ("VP8",
"H264", "VP9", "AV1", "opus").
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import replace
from fractions import Fraction
from typing import Any, Final

from aiortc import RTCRtpCodecParameters, RTCRtpReceiver, codecs
from aiortc.codecs.base import Decoder
from aiortc.jitterbuffer import JitterFrame
from aiortc.rtcrtpparameters import RTCRtcpFeedback, RTCRtpHeaderExtensionParameters, RTCRtpReceiveParameters
from av import Packet
from av.frame import Frame

from palaver.rtc import payloads

SLICE: Final = 1
KEY_FRAME_SLICE: Final = 5
SEQUENCE_PARAMETERS: Final = 7
"""NAL unit types: slice of a normal frame, slice of a key frame, and sequence parameters (H.264 § 7.4.1)."""

ENCODED_ONLY: Final = {"VP9": (103, "profile-id"), "AV1": (105, "profile")}
"""Video codecs that aiortc cannot decode, with a free payload type and the name of their parameter for the profile."""
DEPENDENCY_DESCRIPTOR: Final = RTCRtpHeaderExtensionParameters(
    12, "https://aomediacodec.github.io/av1-rtp-spec/#dependency-descriptor-rtp-header-extension"
)
"""RTP header extension without which a media node forwards only the lowest spatial layer of AV1."""

_receives_encoded: ContextVar[bool] = ContextVar("palaver_receives_encoded", default=False)


class NegotiableCodecs(dict[str, list[RTCRtpCodecParameters]]):
    """Replacement for aiortc's table of codecs by kind, which includes ENCODED_ONLY inside `with_encoded_only_codecs`."""

    def __getitem__(self, kind: str) -> list[RTCRtpCodecParameters]:
        known = super().__getitem__(kind)
        return [*known, *_encoded_only_codecs()] if kind == "video" and _receives_encoded.get() else known


class NegotiableExtensions(dict[str, list[RTCRtpHeaderExtensionParameters]]):
    """Replacement for aiortc's table of header extensions by kind, which includes AV1's inside `with_encoded_only_codecs`."""

    def __getitem__(self, kind: str) -> list[RTCRtpHeaderExtensionParameters]:
        known = super().__getitem__(kind)
        return [*known, DEPENDENCY_DESCRIPTOR] if kind == "video" and _receives_encoded.get() else known


@contextmanager
def with_encoded_only_codecs(is_enabled: bool) -> Iterator[None]:
    """Let the current task offer and accept the codecs of ENCODED_ONLY during the block, if `is_enabled`."""
    token = _receives_encoded.set(is_enabled)
    try:
        yield
    finally:
        _receives_encoded.reset(token)


def _encoded_only_codecs() -> Iterator[RTCRtpCodecParameters]:
    for name, (payload_type, profile) in ENCODED_ONLY.items():
        feedback = [RTCRtcpFeedback("nack"), RTCRtcpFeedback("nack", "pli"), RTCRtcpFeedback("goog-remb")]
        yield RTCRtpCodecParameters(
            f"video/{name}", 90_000, payloadType=payload_type, rtcpFeedback=feedback, parameters={profile: "0"}
        )
        yield RTCRtpCodecParameters("video/rtx", 90_000, payloadType=payload_type + 1, parameters={"apt": payload_type})


def depayload(codec: RTCRtpCodecParameters, payload: bytes) -> bytes:
    """Return the part of a frame that an RTP payload contributes. KeyFrameGate assembles the codecs of ENCODED_ONLY."""
    return payloads.delimit(payload) if codec.name in ENCODED_ONLY else codecs.depayload(codec, payload)


class PassthroughCodec(RTCRtpCodecParameters):
    """Marker for a negotiated codec whose frames the receiver returns without decoding them."""


def keep_encoded(receiver: RTCRtpReceiver) -> None:
    """Make a receiver return encoded frames. Must be called before the connection has an answer."""
    receive = receiver.receive

    async def receive_encoded(parameters: RTCRtpReceiveParameters) -> None:
        marked: list[RTCRtpCodecParameters] = [PassthroughCodec(**vars(codec)) for codec in parameters.codecs]
        await receive(replace(parameters, codecs=marked))

    receiver.receive = receive_encoded  # type: ignore[method-assign]  # patches only this receiver


class PassthroughDecoder(Decoder):
    """Decoder that returns frames still encoded."""

    def __init__(self, codec: RTCRtpCodecParameters) -> None:
        self._name = codec.name
        self._time_base = Fraction(1, codec.clockRate)

    def decode(self, encoded_frame: JitterFrame) -> list[Frame]:
        packet: Any = Packet(encoded_frame.data)
        packet.pts = packet.dts = encoded_frame.timestamp
        packet.time_base = self._time_base
        packet.is_keyframe = is_key_frame(self._name, encoded_frame.data)
        packet.opaque = self._name
        return [packet]


def is_key_frame(codec: str, data: bytes) -> bool:
    """Return whether decoding can start with this frame. Always true for audio."""
    if codec == "VP8":
        return not data[0] & 1  # RFC 6386 § 9.1
    if codec == "H264":
        return {SEQUENCE_PARAMETERS, KEY_FRAME_SLICE} <= _nal_unit_types(data)
    if codec == "VP9":
        return payloads.is_vp9_key_frame(data)
    if codec == "AV1":
        return payloads.is_av1_key_frame(data)
    return True


def _nal_unit_types(data: bytes) -> set[int]:
    """Return the NAL unit types up to and including the first slice."""
    types: set[int] = set()
    start = data.find(b"\0\0\1")
    while 0 <= start < len(data) - 3 and not types & {SLICE, KEY_FRAME_SLICE}:
        types.add(data[start + 3] & 31)
        start = data.find(b"\0\0\1", start + 3)
    return types
