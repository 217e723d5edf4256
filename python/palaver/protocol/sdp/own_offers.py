"""Offers of the Python client on an existing peer-to-peer connection, and their answers.

The peer's SDP may have sections that the engine has never seen, because the client has rejected them, and may have recycled
others (see `palaver.protocol.sdp.agreement`). A further offer must keep the peer's sections in their places (RFC 8829 § 5.2.2).
"""

import re
from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from palaver.protocol.sdp.agreement import MediaEngineSection, NegotiatedSections, stopped_section
from palaver.protocol.sdp.description import Description
from palaver.protocol.sdp.text import MAX_NATIVE_SECTIONS, ParsedSdp, SdpError, sdp_text

_MID_OF_MEDIA: Final = re.compile(r"^m=.*\n(?:(?!m=).*\n)*?a=mid:(\S+)", re.MULTILINE)


def complete_offer(engine: str, previous: str, negotiated: NegotiatedSections, *, is_bundled: bool) -> str:
    """Return the engine's offer with the sections of `previous`, the last SDP for the peer, followed by the new ones."""
    text = ParsedSdp.parse(engine, MAX_NATIVE_SECTIONS)
    sections = dict(zip(negotiated.client_mids, ParsedSdp.parse(previous).media, strict=True))
    sections |= {s.mid: s for s in text.media if s.mid and (s.mid in sections or not s.is_stopped)}
    session = [line for line in text.session if not line.startswith("a=group:")]
    if is_bundled:
        mids = dict.fromkeys([negotiated.tag, *(mid for mid, section in sections.items() if not section.is_stopped)])
        session.append(f"a=group:BUNDLE {' '.join(mids)}")
    return sdp_text(session, [section.text for section in sections.values()])


def without_last_section(engine: str) -> str:
    """Return the engine's offer without its last section, which must be new and is therefore last in the BUNDLE group."""
    return re.sub(r"(?m)^(a=group:BUNDLE.*) \S+", r"\1", engine[: engine.rindex("\nm=") + 1])


def with_stopped_data(sdp: str) -> str:
    """Return a local description in which the section for data is rejected."""
    return re.sub(r"(?m)^m=application \d+", "m=application 0", sdp)


def with_content_labels(sdp: str, screen_mids: Collection[str]) -> str:
    """Return a local description with `a=content` (RFC 4796), without which a page sends its screen in place of its camera."""

    def add_label(match: re.Match[str]) -> str:
        return f"{match[0]}\r\na=content:{'slides' if match[1] in screen_mids else 'main'}"

    return _MID_OF_MEDIA.sub(add_label, sdp)


def translate_answer(answer: str, offer: str, engine: str) -> tuple[Description, NegotiatedSections]:
    """Return the peer's answer to `offer` with the sections of the engine's offer, and the result of the negotiation.

    Raise SdpError.
    """
    offered = [(section.mid or "", section.kind) for section in ParsedSdp.parse(offer).media]
    description = Description.parse(answer, [mid for mid, _ in offered], unbundled=True)
    if [(section.mid, section.kind) for section in description.sections] != offered:
        raise SdpError("the media sections are not those of the offer (RFC 3264 § 6)")
    if not description.tag:
        raise SdpError("all media sections are rejected")
    text = ParsedSdp.parse(description.text)
    answered = {section.mid: section.text for section in text.media}
    peer_sections = NegotiatedSections.from_description(description).client_sections
    live = {section.mid for section in peer_sections if section.is_live}
    sections = tuple(
        MediaEngineSection(section.mid or "", section.kind, section.mid in live)
        for section in ParsedSdp.parse(engine, MAX_NATIVE_SECTIONS).media
    )
    texts = [answered.get(section.mid) or stopped_section(section.kind, section.mid) for section in sections]
    negotiated = NegotiatedSections(peer_sections, sections, description.tag)
    return replace(description, text=sdp_text(text.session, texts)), negotiated
