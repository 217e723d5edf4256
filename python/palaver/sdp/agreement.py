"""Mapping between the media sections (m-lines) that a client has negotiated and those that the media engine sees.

A client may reject or stop sections and reuse their m-lines (RFC 8829 § 5.2.2). The engine has its own list of sections
instead, which only grows and in which stopped sections remain stopped.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.errors import ExceededLimit
from palaver.sdp.codecs import PayloadFormat
from palaver.sdp.description import Description, Section
from palaver.sdp.offer import Offer, OfferedSection
from palaver.sdp.simulcast import every_encoding
from palaver.sdp.text import (
    MAX_SECTIONS,
    PLAIN_SESSION,
    Capabilities,
    SdpError,
    cached_by_capabilities,
    join_lines,
    sdp_text,
)

MAX_ENGINE_SECTIONS = 2 * MAX_SECTIONS
"""Maximum number of media sections of one connection in the engine, including stopped ones, unless that is less than
twice the sections of the offer. More need a new connection."""

PROTOCOL = "UDP/TLS/RTP/SAVPF"
"""RTP profile in every offer that is passed to a media engine, whichever profile the client wrote (RFC 8829 § 5.1.2)."""
_EXTENSION = re.compile(r"a=extmap:\d+(/\w+)? \S")
_SOURCE = re.compile(r"\r\na=(?:msid:|ssrc:\d+ )\S[^\r]*")
_DEPENDENCY_DESCRIPTOR = "#dependency-descriptor-rtp-header-extension"
"""End of the URI of the RTP header extension that describes the layers of AV1."""
_TRANSPORT_SEQUENCE_NUMBER = "transport-wide-cc-extensions-01"
"""End of the URI of the RTP header extension on which transport-wide feedback reports."""
_DATA_ATTRIBUTES = ("a=sctp-port:", "a=sctpmap:", "a=max-message-size:")
MAX_CHECKED_CANDIDATES = 4
"""Maximum number of candidates of an ICE-lite peer to which the node sends connectivity checks. Such peers have one or two."""
MAX_FORWARDED_LINES = 128
"""Maximum number of lines of one kind (feedback, extensions, sources) per media section that are passed to the engine. Browsers
write fewer than 50."""


class MediaEngineSection(Struct, frozen=True):
    mid: str
    kind: str
    is_live: bool = True


class NegotiatedSections(Struct, frozen=True):
    """Media sections of a transport after the last negotiation, as the client and as the media engine see them."""

    client_sections: tuple[MediaEngineSection, ...] = ()
    """Sections in the client's SDP. A section is live if it was accepted."""
    engine: tuple[MediaEngineSection, ...] = ()
    tag: str = ""
    """Mid of the BUNDLE-tagged section, which established the transport."""

    @property
    def is_plain(self) -> bool:
        """Whether the client's SDP and the media engine have the same media sections, so that no mapping is needed."""
        return self.client_sections == self.engine

    @property
    def client_mids(self) -> list[str]:
        return [section.mid for section in self.client_sections]

    @staticmethod
    def of(sections: Iterable[MediaEngineSection]) -> NegotiatedSections:
        """Return a negotiation result in which client and media engine have the same sections, as after the engine's offer."""
        engine = tuple(sections)
        tag = next((section.mid for section in engine if section.is_live), "")
        return NegotiatedSections(engine, engine, tag)

    @staticmethod
    def from_description(description: Description) -> NegotiatedSections:
        """Return a negotiation result in which the client and the media engine both have exactly the sections of an SDP."""
        return NegotiatedSections.of(MediaEngineSection(s.mid, s.kind, not s.is_stopped) for s in description.sections)

    def extend(self, offer: Offer) -> NegotiatedSections | None:
        """Return the sections after this offer, or None if the engine cannot apply the offer and needs a new connection.

        Raise SdpError if a section was removed or changed without having been rejected.
        """
        self._check_order(offer)
        extended = _extend(self, offer)
        return None if isinstance(extended, Obstacle) else extended

    def _check_order(self, offer: Offer) -> None:
        for index, old in enumerate(self.client_sections):
            new = offer.sections[index] if index < len(offer.sections) else None
            is_same = new is not None and (new.mid, new.text.kind) == (old.mid, old.kind)
            if new is None or not (is_same or new.text.is_stopped or not old.is_live):
                raise SdpError("media sections were removed or reordered since the last offer (RFC 8829 § 5.2.2)")

    def description(self, offer: Offer, *, simulcast: bool = False) -> Description:
        """Rewrite a client's offer for the engine, without unsupported parts. With `simulcast`, all encodings are included."""
        accepted = {section.mid: section for section in offer.accepted}
        # The native engine requires the group in the order of its sections, where a recycled m-line comes last.
        mids = [self.tag, *(s.mid for s in self.engine if s.mid in accepted and s.mid != self.tag)]
        lines = [*PLAIN_SESSION, f"a=group:BUNDLE {' '.join(mids)}"]
        if "ice-lite" in offer.session:
            lines += ["a=ice-lite", *_checked_candidates(offer.transport.candidates)]
        transport = join_lines([*offer.transport.identity, offer.transport.setup])
        # All audio sections get the same extensions, because Chromium stops offering one that any of them has lost.
        media = (section.text for section in offer.accepted if section.text.kind != "application")
        only_sends_audio = all(text.kind == "audio" and text.direction(offer.session) == "sendonly" for text in media)
        texts = [
            _engine_section(accepted[section.mid], offer, transport, simulcast, only_sends_audio)
            if section.mid in accepted
            else join_lines([f"m={section.kind} 0 {PROTOCOL} 0", f"a=mid:{section.mid}", "a=inactive"])
            for section in self.engine
        ]
        return Description(
            text=sdp_text(lines, texts),
            sections=tuple(
                Section(s.mid, s.text.kind, s.text.direction(offer.session), s.text.line) for s in offer.accepted
            ),
            candidates=offer.transport.candidates,
            identity=offer.transport.identity,
        )


class Obstacle(Struct, frozen=True):
    """Reason why an offer cannot be applied to an existing connection."""

    text: str
    limit: ExceededLimit | None = None


def find_obstacle(negotiated: NegotiatedSections, offer: Offer) -> Obstacle | None:
    """Return why the engine cannot apply an offer to the negotiated sections, or None if it can."""
    extended = _extend(negotiated, offer)
    return extended if isinstance(extended, Obstacle) else None


def _extend(negotiated: NegotiatedSections, offer: Offer) -> NegotiatedSections | Obstacle:
    """Return the sections after an offer, or why the engine cannot apply the offer."""
    live = {section.mid for section in offer.accepted}
    offered = tuple(MediaEngineSection(s.mid, s.text.kind, s.mid in live) for s in offer.sections)
    known = {section.mid: section for section in negotiated.engine}
    if any(section.is_live and known[section.mid] != section for section in offered if section.mid in known):
        return Obstacle("the offer uses the mid of an earlier media section again")
    if negotiated.engine and negotiated.tag not in live:  # browsers then connect again with the same credentials
        return Obstacle("the offer ends the media section that has established the transport")
    engine = [section if section.mid in live else replace(section, is_live=False) for section in negotiated.engine]
    engine += [section for section in offered if section.is_live and section.mid not in known]
    if len(engine) > (limit := max(MAX_ENGINE_SECTIONS, 2 * len(offered))):
        text = f"the connection would have had more than {limit} media sections"
        return Obstacle(text, limit=ExceededLimit("sdpSections", limit))
    if any(s.kind == "application" and not s.is_live for s in engine):
        return Obstacle("the offer ends the data section")  # the engines support one data section and cannot stop it
    return NegotiatedSections(offered, tuple(engine), negotiated.tag or offer.accepted[0].mid)


def _checked_candidates(candidates: Iterable[str]) -> list[str]:
    """Return the candidates of an ICE-lite peer to which the node must send connectivity checks.

    The result contains only a few plain UDP addresses, so that an offer cannot make the node send to many places.
    """
    found = []
    for candidate in candidates:
        foundation, component, protocol, priority, address, port, *kind = candidate.split()[:8]
        try:
            ip = ipaddress.ip_address(address)
        except ValueError:  # an mDNS name
            continue
        if protocol.lower() == "udp" and not (ip.is_multicast or ip.is_link_local or ip.is_unspecified):
            found.append(" ".join([foundation, component, "udp", priority, address.partition("%")[0], port, *kind]))
    return found[:MAX_CHECKED_CANDIDATES]


def _engine_section(
    section: OfferedSection, offer: Offer, transport: str, simulcast: bool, only_sends_audio: bool
) -> str:
    """Return the text of an accepted section for the engine. `transport` has the lines for ICE and DTLS."""
    text = section.text
    common = f"\r\nc=IN IP4 0.0.0.0\r\na=mid:{section.mid}{transport}"
    if text.kind == "application":
        attributes = join_lines(line for line in text.lines if line.startswith(_DATA_ATTRIBUTES))
        return f"\r\nm=application 9 {text.protocol} {' '.join(text.formats)}{common}{attributes}"
    direction, has_simulcast = text.direction(offer.session), text.has("simulcast")
    types, capabilities = _engine_capabilities(
        text.capabilities, section.formats, direction, has_simulcast, only_sends_audio
    )
    sources = "".join(_SOURCE.findall(text.body)[:MAX_FORWARDED_LINES])
    encodings = join_lines(every_encoding(text)) if simulcast and has_simulcast else ""
    media_line = f"\r\nm={text.kind} 9 {PROTOCOL} {types}"
    return f"{media_line}{common}\r\na={direction}\r\na=rtcp-mux{capabilities}{sources}{encodings}"


@cached_by_capabilities
def _engine_capabilities(
    offered: Capabilities,
    formats: tuple[PayloadFormat, ...],
    direction: str,
    has_simulcast: bool,
    only_sends_audio: bool,
) -> tuple[str, str]:
    """Return the payload types for the m= line, and the lines that describe the usable formats and the header extensions."""
    types, lines = [format.payload_type for format in formats], offered.lines
    if only_sends_audio:
        # Senders adapt only video to their estimate, and the feedback would cost 20 datagrams a second for 50 of audio.
        # The line `a=rtcp-fb` stays, because the engine fixes a codec's feedback once for all sections of a connection.
        lines = [line for line in lines if not line.endswith(_TRANSPORT_SEQUENCE_NUMBER)]
    feedback_prefixes = tuple(f"a=rtcp-fb:{type} " for type in (*types, "*"))
    feedback = [line for line in lines if line.startswith(feedback_prefixes)][:MAX_FORWARDED_LINES]
    extensions = [line for line in lines if _EXTENSION.match(line)][:MAX_FORWARDED_LINES]
    if direction != "recvonly" and not _may_send_av1_with_layers(formats, has_simulcast):
        # Browsers would add the extension to every packet of any codec, and the engine needs it only for AV1.
        extensions = [line for line in extensions if not line.endswith(_DEPENDENCY_DESCRIPTOR)]
    described = [line for format in formats for line in format.lines]
    return " ".join(types), join_lines([*described, *feedback, *extensions])


def _may_send_av1_with_layers(formats: Iterable[PayloadFormat], has_simulcast: bool) -> bool:
    """Return whether a section prefers AV1, or offers AV1 without simulcast: LiveKit's clients leave the choice to the answer."""
    is_av1 = [" AV1/" in format.lines[0] for format in formats]
    return any(is_av1[:1] if has_simulcast else is_av1)
