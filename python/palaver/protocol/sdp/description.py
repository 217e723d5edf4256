"""Validation of an SDP before an engine receives it.

aiortc may fail with any exception after it has already changed the peer connection. Therefore the rules for WebRTC (RFC
8829 § 5, RFC 9143) are checked first, and errors contain the line number.
"""

from collections.abc import Mapping, Sequence
from itertools import zip_longest

from msgspec import Struct

from palaver.protocol.sdp.bundle import TransportAttributes, groups, transport
from palaver.protocol.sdp.text import MAX_SECTIONS, ParsedMediaSection, ParsedSdp, SdpError, sdp_text, split_lines

_CANDIDATE_LINES = ("a=candidate:", "a=end-of-candidates")


class Section(Struct, frozen=True):
    mid: str
    kind: str
    """"audio", "video" or "application"."""
    direction: str
    line: int
    is_stopped: bool = False
    """Whether the section was rejected or has ended (port 0)."""


class Description(Struct, frozen=True):
    """Remote SDP that has passed the checks for WebRTC, with its media sections, ICE candidates and ICE and DTLS identity."""

    text: str
    """SDP for aiortc: without candidates, and with an explicit direction in each section."""
    sections: tuple[Section, ...]
    candidates: tuple[str, ...]
    """ICE candidates of the first section that has any, as SDP lines."""
    identity: tuple[str, ...]
    """ICE credentials and certificate fingerprints. If they change, the peer has created a new connection."""
    tag: str = ""
    """Mid of the section that `candidates` belong to. Empty if all sections of the connection always share one transport."""
    unbundled: Mapping[str, TransportAttributes] = {}
    """Transports of the sections other than `tag`, by mid, if there is no BUNDLE group."""

    @staticmethod
    def parse(
        sdp: str, offered: Sequence[str] = (), *, unbundled: bool = False, max_sections: int = MAX_SECTIONS
    ) -> Description:
        """Parse and validate an SDP.

        Raise SdpError. `offered` contains the mids of the offer if this is an answer. An answer may omit the mids and
        the DTLS role, which is then "passive" (RFC 4145 § 4.1). `unbundled` allows several transports without BUNDLE.
        """
        text = ParsedSdp.parse(sdp, max_sections)
        session = [*text.session]
        texts: dict[str, str] = {}
        sections: list[Section] = []
        for media, offered_mid in zip_longest(text.media, offered[: len(text.media)]):
            section = _check_section(text, media, media.mid or offered_mid)
            if section.mid in texts:
                raise SdpError(f"mid {section.mid!r} is used twice", section.line)
            if not section.is_stopped:
                _check_candidates(sdp, media)
            sections.append(section)
            texts[section.mid] = _engine_text(media, section)
        transports = _transports(text, sections, "passive" if offered else "", allows_several=unbundled)
        tag = next(iter(transports), "")
        shared = transports.pop(tag, TransportAttributes())
        if offered and shared.setup:  # for sections without a DTLS role
            session.append(shared.setup)
        return Description(
            text=sdp_text(session, texts.values()),
            sections=tuple(sections),
            candidates=shared.candidates,
            identity=shared.identity,
            tag=tag if unbundled else "",
            unbundled=transports,
        )


def _check_section(text: ParsedSdp, media: ParsedMediaSection, mid: str | None) -> Section:
    if media.kind not in ("audio", "video", "application"):
        raise SdpError(f"unknown media kind {media.kind!r}", media.line)
    if not mid:
        raise SdpError("the media section has no a=mid", media.line)
    if media.is_stopped:
        return Section(mid, media.kind, "inactive", media.line, is_stopped=True)
    if media.kind != "application" and not media.has("rtcp-mux"):
        raise SdpError("the media section has no a=rtcp-mux", media.line)
    return Section(mid, media.kind, media.direction(text.attributes), media.line)


def _check_candidates(sdp: str, media: ParsedMediaSection) -> None:
    for line in split_lines(media.body) if media.has("candidate") else ():
        if line.startswith("a=candidate:") and len(line.split()) < 8:  # RFC 8839 § 5.1
            following = enumerate(sdp.split("\n")[media.line :], media.line + 1)
            raise SdpError("not a candidate", next((n for n, text in following if text.split() == line.split()), None))


def _engine_text(media: ParsedMediaSection, section: Section) -> str:
    """Return the text of a media section without candidates, and with its direction and mid."""
    if media.has("candidate") or media.has("end-of-candidates"):
        media = media.with_body(x for x in split_lines(media.body) if not x.startswith(_CANDIDATE_LINES))
    if media.kind != "application" and media.stated_direction != section.direction:
        media = media.with_direction(section.direction)
    return media.text + ("" if media.mid else f"\r\na=mid:{section.mid}")


def _transports(
    text: ParsedSdp, sections: list[Section], role: str, *, allows_several: bool
) -> dict[str, TransportAttributes]:
    """Return the transports of the media sections that are not stopped, by the mid of their first section.

    `role` is the default DTLS role. Raise SdpError if a transport is incomplete, or if there are too many.
    """
    live = {s.mid: m for s, m in zip(sections, text.media, strict=True) if not m.is_stopped}
    found = groups(text.attributes, live)
    if len(found) > 1 and found[0].is_bundle:
        line = next(n for n, line in enumerate(text.session, 1) if line.startswith("a=group:BUNDLE"))
        raise SdpError(f"section {found[1].mids[0]!r} is not in the BUNDLE group", line)
    if len(found) > 1 and not allows_several:
        raise SdpError("several media sections need a=group:BUNDLE (RFC 9143)")
    transports = {}
    for group in found:
        members = [media for mid, media in live.items() if mid in group.mids]
        transports[group.mids[0]] = attributes = transport(text.attributes, members, setup=role)
        if attributes.missing_attribute is not None:
            raise SdpError(f"the media section has no a={attributes.missing_attribute}", members[0].line)
    return transports
