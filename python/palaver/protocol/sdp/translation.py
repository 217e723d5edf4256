"""Translation of a client's offer for a media engine, as far as that needs no state of the connection.

The owner of a room translates the offers for a native engine in another process, so `TranslatedOffer`, `Description` and their
parts belong to the protocol between nodes. A change of them or of NATIVE_CODECS that a node of another release would misread
needs a new name for `wire.TRANSLATED_SDP`.
"""

import ipaddress
import re
from collections.abc import Iterable

from msgspec import Struct

from palaver.protocol.sdp.bundle import TransportAttributes
from palaver.protocol.sdp.codecs import PayloadFormat
from palaver.protocol.sdp.local_candidates import is_marked
from palaver.protocol.sdp.offer import Offer, OfferedSection
from palaver.protocol.sdp.simulcast import every_encoding
from palaver.protocol.sdp.text import Attributes, Capabilities, cached_by_capabilities, join_lines, values

PROTOCOL = "UDP/TLS/RTP/SAVPF"
"""RTP profile in every offer that is passed to a media engine, whichever profile the client wrote (RFC 8829 § 5.1.2)."""
_EXTENSION = re.compile(r"a=extmap:\d+(/\w+)? \S")
_ORIGIN = re.compile(r"\no=(\S*)")
_SOURCE = re.compile(r"\r\na=(?:(?:msid:|ssrc:\d+ )\S[^\r]*|ssrc-group:(?:FID|SIM)(?: \d+)+)")
_DEPENDENCY_DESCRIPTOR = "#dependency-descriptor-rtp-header-extension"
"""End of the URI of the RTP header extension that describes the layers of AV1."""
TRANSPORT_SEQUENCE_NUMBER = "transport-wide-cc-extensions-01"
"""End of the URI of the RTP header extension on which transport-wide feedback reports."""
_DATA_ATTRIBUTES = ("a=sctp-port:", "a=sctpmap:", "a=max-message-size:")
MAX_CHECKED_CANDIDATES = 4
"""Maximum number of candidates of an ICE-lite peer to which the node sends connectivity checks. Such peers have one or two."""
MAX_FORWARDED_LINES = 128
"""Maximum number of lines of one kind (feedback, extensions, sources) per media section that are passed to the engine. Browsers
write fewer than 50."""
_ANSWERED_EXTENSIONS = {
    "audio": ("sdes:mid", "ssrc-audio-level"),
    "video": ("sdes:mid", "sdes:rtp-stream-id", "sdes:repaired-rtp-stream-id", TRANSPORT_SEQUENCE_NUMBER),
}
"""Ends of the URIs of the header extensions that every answer accepts, by kind. Clients may reassign the ids of others."""


class SectionTerms(Struct, frozen=True, array_like=True):
    """Codecs and header extensions of a section, which the native engine reads only from the first offer with that section."""

    codecs: frozenset[str]
    """The a=rtpmap lines in lower case, without those of RTX and RED."""
    extension_ids: dict[str, str]


class SectionOutline(Struct, frozen=True, array_like=True):
    """Position and fate of a section in an offer."""

    mid: str
    kind: str
    line: int
    is_stopped: bool
    refusal: str | None


class TranslatedSection(Struct, frozen=True, array_like=True):
    """Accepted section of an offer, without the parts that the engine does not support."""

    mid: str
    kind: str
    direction: str
    line: int
    formats: str
    """Protocol and formats for the m= line."""
    body: str
    """Lines for the engine, except for the mid, ICE and DTLS."""
    terms: SectionTerms
    candidates: list[str]


class TranslatedOffer(Struct, frozen=True, array_like=True):
    """Everything that a media node needs of an offer with at least one accepted section. The fields correspond to `Offer`.

    The size is proportional to that of the SDP, because the lines for ICE and DTLS are not yet repeated in each section.
    """

    sections: tuple[SectionOutline, ...]
    accepted: tuple[TranslatedSection, ...]
    group: tuple[str, ...]
    transport: TransportAttributes
    candidate_sections: frozenset[int]
    session_lines: list[str]
    """Session-level lines for the engine, in addition to the BUNDLE group."""
    tls_id: str
    origin: str
    """User name in the o= line, by which some programs identify themselves."""
    is_local: bool
    """Whether the offer asks for the node's local addresses. See `palaver.protocol.sdp.local_candidates`."""
    size: int
    """Length of the client's SDP, in characters."""

    @staticmethod
    def of(offer: Offer, sdp: str = "", *, simulcast: bool = False) -> TranslatedOffer:
        """Translate the offer that was parsed from `sdp`. With `simulcast`, all encodings are included."""
        session, origin = offer.session, _ORIGIN.search(sdp)
        # All audio sections get the same extensions, because Chromium stops offering one that any of them has lost.
        media = (section.text for section in offer.accepted if section.text.kind != "application")
        only_sends_audio = all(text.kind == "audio" and text.direction(session) == "sendonly" for text in media)
        is_lite = "ice-lite" in session
        return TranslatedOffer(
            sections=tuple(SectionOutline(s.mid, s.kind, s.text.line, s.is_stopped, s.refusal) for s in offer.sections),
            accepted=tuple(_translate_section(s, session, simulcast, only_sends_audio) for s in offer.accepted),
            group=offer.group,
            transport=offer.transport,
            candidate_sections=offer.candidate_sections,
            session_lines=["a=ice-lite", *_checked_candidates(offer.transport.candidates)] if is_lite else [],
            tls_id=next(iter(offer.accepted[0].text.values("tls-id") or values(session, "tls-id")), ""),
            origin="" if origin is None else origin[1],
            is_local=is_marked(sdp),
            size=len(sdp),
        )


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


def _translate_section(
    section: OfferedSection, session: Attributes, simulcast: bool, only_sends_audio: bool
) -> TranslatedSection:
    text, direction = section.text, section.text.direction(session)
    if text.kind == "application":
        formats = f"{text.protocol} {' '.join(text.formats)}"
        body = join_lines(line for line in text.lines if line.startswith(_DATA_ATTRIBUTES))
    else:
        has_simulcast = text.has("simulcast")
        types, capabilities = _engine_capabilities(
            text.capabilities, section.formats, direction, has_simulcast, only_sends_audio
        )
        sources = "".join(_SOURCE.findall(text.body)[:MAX_FORWARDED_LINES])
        encodings = join_lines(every_encoding(text)) if simulcast and has_simulcast else ""
        formats, body = f"{PROTOCOL} {types}", f"\r\na={direction}\r\na=rtcp-mux{capabilities}{sources}{encodings}"
    terms, candidates = _read_terms(text.capabilities, section.formats), text.values("candidate")
    return TranslatedSection(section.mid, text.kind, direction, text.line, formats, body, terms, candidates)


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
        lines = [line for line in lines if not line.endswith(TRANSPORT_SEQUENCE_NUMBER)]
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


@cached_by_capabilities
def _read_terms(offered: Capabilities, formats: tuple[PayloadFormat, ...]) -> SectionTerms:
    rtpmaps = (format.lines[0].lower() for format in formats)
    extensions = (value.split()[:2] for value in offered.values("extmap"))
    answered = _ANSWERED_EXTENSIONS.get(offered.kind, ())
    return SectionTerms(
        frozenset(line for line in rtpmaps if " rtx/" not in line and " red/" not in line),
        {
            words[1]: words[0].partition("/")[0]
            for words in extensions
            if len(words) == 2 and words[1].endswith(answered)
        },
    )
