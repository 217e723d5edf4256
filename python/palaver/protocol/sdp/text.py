"""Model of an SDP: the lines and attributes of the session and each media section (RFC 8866 § 5).

This module does not know the rules of WebRTC. Lines may end with CR LF or LF, the last line end may be missing, and trailing
spaces are ignored.

In a meeting, each offer repeats all sections, and most of their lines describe the same codecs. So a section keeps its lines as
two texts, `capabilities` and `body`, and results that depend only on the capabilities are cached. In these texts, CR LF
*precedes* each line.
"""

import re
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from functools import lru_cache, wraps
from typing import Final, cast

from msgspec import Struct
from msgspec.structs import replace

from palaver.native import split_sdp
from palaver.protocol.errors import ExceededLimit

MAX_SECTIONS = 64
"""Default maximum number of media sections in one SDP. With aiortc, each incoming section needs a decoder thread."""
MAX_NATIVE_SECTIONS: Final = 320
"""Maximum number of media sections in one SDP for the native engine. The engine's time for an offer grows with their square."""
LINES_PER_SECTION = 160
"""Maximum average number of lines of the media sections, in an SDP of at least MAX_SECTIONS. A browser's video section has about
130 lines. The time for an SDP depends on its lines, which may be as short as four bytes."""
DIRECTIONS = ("sendrecv", "sendonly", "recvonly", "inactive")

PLAIN_SESSION = ("v=0", "o=- 0 0 IN IP4 0.0.0.0", "s=-", "t=0 0")
"""Minimal session-level lines with which an SDP begins (RFC 8866 § 5)."""

CACHED_RESULTS: Final = 256
"""Number of results that each `cached_by_capabilities` function keeps. A release of a browser needs about ten."""
MAX_CACHED_CHARACTERS: Final = 12_000
"""Length of the capabilities above which results are not cached. Those of a browser's video section have about 4,000."""

Attributes = Mapping[str, Sequence[str]]
"""Attribute values by name. Flags such as a=rtcp-mux have an empty value."""

_M_LINE = re.compile(r"m=(\S+) (\d{1,5})(?:/\d+)? (\S+) (\S.*)")


class SdpError(ValueError):
    """Error in an SDP. `line` is the number of the line, starting from 1, or None if no single line is wrong."""

    def __init__(self, message: str, line: int | None = None, limit: ExceededLimit | None = None) -> None:
        super().__init__(message)
        self.line = line
        self.limit = limit


class Capabilities(Struct, frozen=True, cache_hash=True):
    """Codecs and RTP header extensions of a media section."""

    kind: str
    format_list: str
    """Formats of the m= line, separated by spaces."""
    text: str
    """The a=rtpmap, a=fmtp, a=rtcp-fb and a=extmap lines."""

    @property
    def formats(self) -> list[str]:
        return self.format_list.split()

    @property
    def lines(self) -> list[str]:
        return split_lines(self.text)

    @property
    def is_cached(self) -> bool:
        return len(self.text) + len(self.format_list) <= MAX_CACHED_CHARACTERS

    def values(self, name: str) -> list[str]:
        """Return the non-empty values of an attribute."""
        return _values(self.text, name)


def cached_by_capabilities[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Cache the results of a pure function with positional arguments, unless one of them is unusually large Capabilities."""
    cached = lru_cache(CACHED_RESULTS)(function)

    @wraps(function)
    def call(*arguments: P.args, **keywords: P.kwargs) -> T:
        for argument in arguments:
            if type(argument) is Capabilities and not argument.is_cached:
                return function(*arguments, **keywords)
        return cached(*cast("tuple[Hashable, ...]", arguments))

    return call


class ParsedMediaSection(Struct, frozen=True):
    line: int
    """Number of the section's m= line, starting from 1."""
    kind: str
    port: int
    protocol: str
    mid: str | None
    stated_direction: str | None
    body: str
    """Lines after the m= line, except for those of the capabilities."""
    capabilities: Capabilities

    @property
    def formats(self) -> tuple[str, ...]:
        return tuple(self.capabilities.formats)

    @property
    def lines(self) -> tuple[str, ...]:
        """Lines after the m= line. The capabilities come last."""
        return tuple(split_lines(self.body + self.capabilities.text))

    @property
    def attributes(self) -> Attributes:
        """All attributes. `has` and `values` are much faster for one of them."""
        return _parse_attributes(self.lines)

    @property
    def text(self) -> str:
        capabilities = self.capabilities
        return f"\r\nm={self.kind} {self.port} {self.protocol} {capabilities.format_list}{self.body}{capabilities.text}"

    @property
    def is_stopped(self) -> bool:
        """Whether the section was rejected or has ended: port 0 without a=bundle-only (RFC 9143 § 6)."""
        return self.port == 0 and not self.has("bundle-only")

    def direction(self, session: Attributes) -> str:
        """Return the direction of the section or, if missing, of the session. The default is "sendrecv" (RFC 8866 § 6.7)."""
        return self.stated_direction or next((stated for stated in DIRECTIONS if stated in session), "sendrecv")

    def has(self, name: str) -> bool:
        """Return whether the body has an attribute, with or without a value."""
        body, start = self.body, f"\na={name}"
        return start in body and (f"{start}\r" in body or f"{start}:" in body or body.endswith(start))

    def values(self, name: str) -> list[str]:
        """Return the non-empty values of an attribute of the body."""
        return _values(self.body, name)

    def with_body(self, lines: Iterable[str]) -> ParsedMediaSection:
        """Return the section with other lines in its body, which must state the same mid and direction."""
        return replace(self, body=join_lines(lines))

    def with_direction(self, direction: str) -> ParsedMediaSection:
        lines = [line for line in split_lines(self.body) if line[2:] not in DIRECTIONS]
        return replace(self, stated_direction=direction, body=join_lines([*lines, f"a={direction}"]))


class ParsedSdp(Struct, frozen=True):
    session: tuple[str, ...]
    attributes: Attributes
    """Session-level attributes, which precede the first media section."""
    media: tuple[ParsedMediaSection, ...]

    @staticmethod
    def parse(sdp: str, max_sections: int = MAX_SECTIONS) -> ParsedSdp:
        """Parse an SDP with at most `max_sections` media sections. Raise SdpError."""
        max_lines = MAX_SECTIONS * LINES_PER_SECTION
        if len(sdp) > max_lines and (lines := sdp.count("\n")) > max_lines:
            max_lines = max(MAX_SECTIONS, min(sdp.count("\nm="), max_sections)) * LINES_PER_SECTION
            if lines > max_lines:
                raise SdpError(
                    f"more than {max_lines} lines", max_lines + 1, limit=ExceededLimit("sdpLines", max_lines)
                )
        if not sdp.startswith("v=0"):
            raise SdpError("an SDP starts with v=0", 1)
        session_text, sections = split_sdp(sdp)
        if not sections:
            raise SdpError("there is no media section (m= line)")
        if len(sections) > max_sections:
            raise SdpError(
                f"more than {max_sections} media sections",
                sections[max_sections][0],
                limit=ExceededLimit("sdpSections", max_sections),
            )
        media = []
        heads: dict[tuple[str, str], tuple[str, int, str, Capabilities]] = {}
        for line, media_line, mid, direction, text, body in sections:
            if (head := heads.get((media_line, text))) is None:
                head = heads[media_line, text] = _parse_head(media_line, text, line)
            kind, port, protocol, capabilities = head
            media.append(ParsedMediaSection(line, kind, port, protocol, mid, direction, body, capabilities))
        if len(media) > MAX_SECTIONS:
            _check_repetition(media)
        session = tuple(split_lines(session_text))
        return ParsedSdp(session, _parse_attributes(session), tuple(media))

    @property
    def text(self) -> str:
        return sdp_text(self.session, [section.text for section in self.media])

    def with_media(self, media: Iterable[ParsedMediaSection]) -> ParsedSdp:
        return ParsedSdp(self.session, self.attributes, tuple(media))


def _parse_head(media_line: str, capabilities: str, line: int) -> tuple[str, int, str, Capabilities]:
    """Return the kind, port, protocol and capabilities of a section. Raise SdpError."""
    if (match := _M_LINE.fullmatch(media_line)) is None:
        raise SdpError("not a media section (m=<kind> <port> <protocol> <formats>)", line)
    kind, port, protocol, formats = match.groups()
    return kind, int(port), protocol, Capabilities(kind, formats, capabilities)


def _check_repetition(media: Iterable[ParsedMediaSection]) -> None:
    """Raise SdpError unless the capabilities of a long SDP repeat, so that they take no longer than those of MAX_SECTIONS."""
    repeats = Counter(section.capabilities for section in media)
    uncached = [each for each, count in repeats.items() for _ in range(1 if each.is_cached else count)]
    lines = sum(capabilities.text.count("\n") for capabilities in uncached)
    if len(uncached) > MAX_SECTIONS or lines > MAX_SECTIONS * LINES_PER_SECTION:
        raise SdpError(
            f"more than {MAX_SECTIONS} media sections with different or very long lists of codecs",
            limit=ExceededLimit("sdpSections", MAX_SECTIONS),
        )


def sdp_text(session: Iterable[str], sections: Iterable[str]) -> str:
    """Return the SDP with these session-level lines and texts of media sections."""
    return "".join(["\r\n".join(session), *sections, "\r\n"])


def split_lines(text: str) -> list[str]:
    return text.split("\r\n")[1:]


def join_lines(lines: Iterable[str]) -> str:
    return "\r\n".join(["", *lines])


def values(attributes: Attributes, name: str) -> list[str]:
    """Return the non-empty values of an attribute."""
    return [value for value in attributes.get(name, ()) if value]


def _values(text: str, name: str) -> list[str]:
    start = f"\na={name}:"
    if start not in text:
        return []
    return [value for rest in text.split(start)[1:] if (value := rest.partition("\r")[0].strip())]


def _parse_attributes(lines: Iterable[str]) -> Attributes:
    found: dict[str, list[str]] = {}
    for line in lines:
        if line.startswith("a="):
            name, _, value = line[2:].partition(":")
            found.setdefault(name, []).append(value.strip())
    return found
