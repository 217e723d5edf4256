"""SDP split into the lines and attributes of the session and each media section (RFC 8866 § 5).

This module does not know the rules of WebRTC. Lines may end with CR LF or LF, the last line end may be missing, and trailing
spaces are ignored. rust/signaling/src/sdp.rs has the same definition of a line.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache

from msgspec import Struct

MAX_SECTIONS = 64
"""Maximum number of media sections in one SDP. With aiortc, each incoming section needs a decoder thread."""
LINES_PER_SECTION = 160
"""Maximum number of lines in an SDP, for each media section that the SDP may have. A browser's video section has about 130 lines.
The time for an SDP depends on its lines, which may be as short as four bytes."""
DIRECTIONS = ("sendrecv", "sendonly", "recvonly", "inactive")

PLAIN_SESSION = ("v=0", "o=- 0 0 IN IP4 0.0.0.0", "s=-", "t=0 0")
"""Minimal session-level lines with which an SDP begins (RFC 8866 § 5)."""

Attributes = Mapping[str, Sequence[str]]
"""Attribute values by name. Flags such as a=rtcp-mux have an empty value."""

_M_LINE = re.compile(r"m=(\S+) (\d{1,5})(?:/\d+)? (\S+) (\S.*)")
_NO_LINE_END = str.maketrans(dict.fromkeys("\r\v\f\x1c\x1d\x1e\x85\u2028\u2029", " "))
"""Translation table that blanks out characters that `str.splitlines` treats as line ends although SDP does not."""


class SdpError(ValueError):
    """Error in an SDP. `line` is the number of the line, starting from 1, or None if no single line is wrong."""

    def __init__(self, message: str, line: int | None = None) -> None:
        super().__init__(message)
        self.line = line


class ParsedMediaSection(Struct, frozen=True):
    line: int
    """Number of the section's m= line, starting from 1."""
    kind: str
    port: int
    protocol: str
    formats: tuple[str, ...]
    lines: tuple[str, ...]
    """Lines after the m= line."""
    attributes: Attributes

    @property
    def is_stopped(self) -> bool:
        """Whether the section was rejected or has ended: port 0 without a=bundle-only (RFC 9143 § 6)."""
        return self.port == 0 and "bundle-only" not in self.attributes

    @property
    def mid(self) -> str | None:
        return next(iter(values(self.attributes, "mid")), None)

    def direction(self, session: Attributes) -> str:
        """Return the direction of the section or, if missing, of the session. The default is "sendrecv" (RFC 8866 § 6.7)."""
        stated = [d for attributes in (self.attributes, session) for d in DIRECTIONS if d in attributes]
        return stated[0] if stated else "sendrecv"


class ParsedSdp(Struct, frozen=True):
    session: tuple[str, ...]
    attributes: Attributes
    """Session-level attributes, which precede the first media section."""
    media: tuple[ParsedMediaSection, ...]

    @staticmethod
    @lru_cache(maxsize=2)  # a WHIP offer is parsed by the door and then by the media node
    def parse(sdp: str, max_sections: int = MAX_SECTIONS) -> ParsedSdp:
        """Parse an SDP with at most `max_sections` media sections. Raise SdpError."""
        max_lines = max(MAX_SECTIONS, max_sections) * LINES_PER_SECTION
        if sdp.count("\n") > max_lines:
            raise SdpError(f"more than {max_lines} lines", max_lines + 1)
        lines = [line.rstrip() for line in sdp.translate(_NO_LINE_END).rstrip().split("\n")]
        if not lines[0].startswith("v=0"):
            raise SdpError("an SDP starts with v=0", 1)
        starts = [i for i, line in enumerate(lines) if line.startswith("m=")]
        if not starts:
            raise SdpError("there is no media section (m= line)")
        if len(starts) > max_sections:
            raise SdpError(f"more than {max_sections} media sections", starts[max_sections] + 1)
        ends = [*starts[1:], len(lines)]
        return ParsedSdp(
            session=tuple(lines[: starts[0]]),
            attributes=_parse_attributes(lines[: starts[0]]),
            media=tuple(_parse_media(start, lines[start:end]) for start, end in zip(starts, ends, strict=True)),
        )


def values(attributes: Attributes, name: str) -> list[str]:
    """Return the non-empty values of an attribute."""
    return [value for value in attributes.get(name, ()) if value]


def _parse_attributes(lines: list[str]) -> Attributes:
    found: dict[str, list[str]] = {}
    for line in lines:
        if line.startswith("a="):
            name, _, value = line[2:].partition(":")
            found.setdefault(name, []).append(value.strip())
    return found


def _parse_media(start: int, lines: list[str]) -> ParsedMediaSection:
    match = _M_LINE.fullmatch(lines[0])
    if match is None:
        raise SdpError("not a media section (m=<kind> <port> <protocol> <formats>)", start + 1)
    kind, port, protocol, formats = match.groups()
    return ParsedMediaSection(
        line=start + 1,
        kind=kind,
        port=int(port),
        protocol=protocol,
        formats=tuple(formats.split()),
        lines=tuple(lines[1:]),
        attributes=_parse_attributes(lines[1:]),
    )
