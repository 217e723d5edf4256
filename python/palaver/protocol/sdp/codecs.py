"""Formats of a media section: selection of those that an engine supports, and changes to their order and parameters.

The offer passed to the engine has the engine's own format parameters, because the engine can decode more H.264 profiles than it
declares. The answer to the client has the client's parameters again (RFC 6184 § 8.2.2).

Opus is stereo if the offer requests this for a section (RFC 7587 § 6.1), as clients do for the audio of a shared screen. A
microphone stays mono, which takes half of the bitrate.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from msgspec import Struct

from palaver.protocol.sdp.text import Capabilities, cached_by_capabilities, join_lines

_STATIC_PAYLOAD_TYPES = {"0": "PCMU/8000", "8": "PCMA/8000", "9": "G722/8000"}
"""Static payload types, which need no a=rtpmap (RFC 3551 § 6), for the codecs that a media engine supports."""
_MAX_PARAMETERS = 64
"""Number of format parameters (a=fmtp) of one payload type that are read. No codec defines half as many."""
_ECHOED_PARAMETERS = {
    "AV1": ("profile", "level-idx", "tier"),
    "H264": ("level-asymmetry-allowed", "packetization-mode", "profile-level-id"),
    "H265": ("profile-id", "tier-flag", "level-id", "tx-mode"),
    "VP9": ("profile-id",),
}
"""Format parameters (a=fmtp) that the answer copies from the offer, by codec."""
_DEFAULT_PROFILES = {"AV1": ("profile", "0"), "H265": ("profile-id", "1"), "VP9": ("profile-id", "0")}
"""Parameter and value of the default profile of each codec, which every decoder supports. Other profiles are not negotiated,
because the node cannot know which subscribers support them."""


class Codec(Struct, frozen=True, cache_hash=True):
    """Codec that an engine supports."""

    kind: str
    name: str
    clock_rate: int
    channels: int = 1
    parameters: str = ""
    """Format parameters (a=fmtp) that the media engine declares for the codec."""
    accepts_redundancy: bool = False
    """Whether the engine also accepts redundant audio (RED, RFC 2198)."""
    is_fallback: bool = False
    """Whether answers list the codec last, even if the offer prefers it. Clients send the first codec of an answer."""
    profile_parameters: tuple[tuple[str, str], ...] = ()
    """Format parameters that replace `parameters` for some H.264 profiles, each after the start of its `profile-level-id`.

    The native engine has one payload type per format and connection, so profiles in different sections need different formats.
    """

    def is_named(self, rtpmap: str) -> bool:
        name, _, rest = rtpmap.partition("/")
        return (name.lower(), rest.partition("/")[0]) == (self.name.lower(), str(self.clock_rate))


_H264: Final = "level-asymmetry-allowed=1;packetization-mode=1;profile-level-id="
NATIVE_CODECS: Final = (
    Codec("audio", "opus", 48000, 2, "minptime=10;useinbandfec=1", accepts_redundancy=True),
    Codec("video", "VP8", 90000),
    Codec(
        "video",
        "H264",
        90000,
        parameters=f"{_H264}42e01f",
        profile_parameters=(("4200", f"{_H264}42001f"), ("4d", f"{_H264}4d001f"), ("64", f"{_H264}64001f")),
    ),
    Codec("video", "VP9", 90000, parameters="profile-id=0"),
    Codec("video", "AV1", 90000, parameters="level-idx=5;profile=0;tier=0"),
    Codec("video", "H265", 90000, parameters="level-id=180;profile-id=1;tier-flag=0;tx-mode=SRST"),
    Codec("audio", "PCMU", 8000, is_fallback=True),
    Codec("audio", "PCMA", 8000, is_fallback=True),
    Codec("audio", "G722", 8000, is_fallback=True),
)
"""Codecs that the native engine forwards, in order of preference. A client sends the first one that it supports, and all
browsers support Opus and VP8. The others are for clients without a choice, such as telephone gateways, or with special
requirements. `rust/sfu/src/capabilities.rs` describes how each codec is handled."""


class PayloadFormat(Struct, frozen=True, cache_hash=True):
    """Payload type of an offer that an engine supports."""

    payload_type: str
    lines: tuple[str, ...]
    """The a=rtpmap and a=fmtp lines that describe the payload type to the media engine."""
    answer_parameters: str | None = None
    """Format parameters (a=fmtp) for the answer to the client. None keeps the engine's; empty omits the line."""
    is_fallback: bool = False


@cached_by_capabilities
def usable_formats(section: Capabilities, codecs: tuple[Codec, ...]) -> tuple[PayloadFormat, ...]:
    """Return the supported formats of a section in the order of the offer, with their RTX and RED formats."""
    rtpmaps = _STATIC_PAYLOAD_TYPES | dict(_split_payload_types(section.values("rtpmap")))
    parameters = dict(_split_payload_types(section.values("fmtp")))
    types = [type for type in dict.fromkeys(section.formats) if _is_payload_type(type)]
    supported = {
        type: codec
        for type in types
        for codec in codecs
        if codec.kind == section.kind and codec.is_named(rtpmaps.get(type, ""))
    }
    fields = {type: _parse_fmtp(parameters.get(type, "")) for type in supported}
    h264 = {type: fields[type] for type, codec in supported.items() if codec.name == "H264"}
    for type in h264.keys() - _best_h264(h264):
        del supported[type]
    for type, codec in [*supported.items()]:
        name, profile = _DEFAULT_PROFILES.get(codec.name, ("", ""))
        if fields[type].get(name, profile) != profile:
            del supported[type]
    formats = []
    for type in types:
        repaired_type = _parse_fmtp(parameters.get(type, "")).get("apt", "")
        if type in supported:
            formats.append(_payload_format(type, supported[type], fields[type]))
        elif rtpmaps.get(type, "").lower() == "rtx/90000" and repaired_type in supported:
            formats.append(PayloadFormat(type, (f"a=rtpmap:{type} rtx/90000", f"a=fmtp:{type} apt={repaired_type}")))
        elif rtpmaps.get(type, "").lower().startswith("red/"):
            copied = parameters.get(type, "")
            primary = supported.get(copied.partition("/")[0])
            if primary is not None and primary.accepts_redundancy:
                formats.append(PayloadFormat(type, (f"a=rtpmap:{type} {rtpmaps[type]}", f"a=fmtp:{type} {copied}")))
    return tuple(formats)


@cached_by_capabilities
def codec_names(section: Capabilities) -> Mapping[str, str]:
    """Return the codec name of each payload type of a section, in the order of its m= line."""
    rtpmaps = _STATIC_PAYLOAD_TYPES | dict(_split_payload_types(section.values("rtpmap")))
    return {type: rtpmaps[type].partition("/")[0] for type in section.formats if type in rtpmaps}


def prefer_codec(section: Capabilities, codec: str) -> Capabilities:
    """Return a section's capabilities with the payload types of a codec first."""
    preferred = [type for type, name in codec_names(section).items() if name == codec]
    return Capabilities(section.kind, " ".join(dict.fromkeys([*preferred, *section.formats])), section.text)


def without_codecs(section: Capabilities, codecs: Collection[str]) -> Capabilities:
    """Return a section's capabilities without some codecs and their RTX formats."""
    return without_formats(section, {type for type, name in codec_names(section).items() if name in codecs})


def without_formats(section: Capabilities, types: Collection[str]) -> Capabilities:
    """Return a section's capabilities without some payload types and their RTX formats."""
    parameters = _split_payload_types(section.values("fmtp"))
    removed = {*types, *(type for type, text in parameters if _parse_fmtp(text).get("apt") in types)}
    heads = {f"a={name}:{type}" for type in removed for name in ("rtpmap", "fmtp", "rtcp-fb")}
    lines = (line for line in section.lines if line.partition(" ")[0] not in heads)
    return Capabilities(
        section.kind, " ".join(type for type in section.formats if type not in removed), join_lines(lines)
    )


def add_parameter(section: Capabilities, codec: str, parameter: str) -> Capabilities:
    """Return a section's capabilities with one more format parameter, such as "stereo=1", in the a=fmtp lines of a codec."""
    heads = {f"a=fmtp:{type}" for type, name in codec_names(section).items() if name == codec}
    lines = []
    for line in section.lines:
        head, _, parameters = line.partition(" ")
        lines.append(f"{line};{parameter}" if head in heads and parameter not in parameters.split(";") else line)
    return Capabilities(section.kind, section.format_list, join_lines(lines))


def _payload_format(type: str, codec: Codec, offered: dict[str, str]) -> PayloadFormat:
    channels = f"/{codec.channels}" if codec.channels > 1 else ""
    lines = [f"a=rtpmap:{type} {codec.name}/{codec.clock_rate}{channels}"]
    profile = offered.get("profile-level-id", "").lower()
    declared = next((text for start, text in codec.profile_parameters if profile.startswith(start)), codec.parameters)
    if declared:
        lines.append(f"a=fmtp:{type} {declared}")
    answered = None
    if codec.name in _ECHOED_PARAMETERS:
        answered = ";".join(f"{name}={offered[name]}" for name in _ECHOED_PARAMETERS[codec.name] if name in offered)
    elif codec.name == "opus" and "1" in (offered.get("stereo"), offered.get("sprop-stereo")):
        answered = ";".join(filter(None, [codec.parameters, "stereo=1"]))
    return PayloadFormat(type, tuple(lines), answered, codec.is_fallback)


def _best_h264(offered: dict[str, dict[str, str]]) -> set[str]:
    """Return the H.264 payload types that all decoders support (Constrained Baseline, mode 1), or the best available."""
    fragmented = {type for type, fields in offered.items() if fields.get("packetization-mode") == "1"}
    baseline = {t for t in fragmented if offered[t].get("profile-level-id", "42").startswith("42")}
    constrained = {t for t in baseline if not offered[t].get("profile-level-id", "").startswith("4200")}
    return constrained or baseline or fragmented or set(offered)


def _is_payload_type(text: str) -> bool:
    """Return whether the payload type is allowed if RTP and RTCP share a port. 64 to 95 look like RTCP (RFC 5761 § 4)."""
    return (
        text in _STATIC_PAYLOAD_TYPES or re.fullmatch(r"3[5-9]|[45]\d|6[0-3]|9[6-9]|1[01]\d|12[0-7]", text) is not None
    )


def _split_payload_types(attributes: Iterable[str]) -> list[tuple[str, str]]:
    """Split each value of a=rtpmap or a=fmtp into its payload type and the remaining text."""
    return [(type, rest.strip()) for type, _, rest in (value.partition(" ") for value in attributes)]


def _parse_fmtp(parameters: str) -> dict[str, str]:
    pairs = (parameter.partition("=") for parameter in parameters.split(";", _MAX_PARAMETERS)[:_MAX_PARAMETERS])
    return {name.strip().lower(): value.strip() for name, _, value in pairs}
