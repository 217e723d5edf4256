"""Offer of a client, with its media sections divided into supported and rejected ones.

Each unsupported section is rejected separately (RFC 3264 § 6, RFC 8829 § 5.3.1). The accepted sections share one transport: the
BUNDLE group with the most supported sections, or a single section. In a peer-to-peer call without BUNDLE, each has its own.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.sdp.bundle import TransportAttributes, groups, transport
from palaver.protocol.sdp.codecs import Codec, PayloadFormat, usable_formats
from palaver.protocol.sdp.text import MAX_SECTIONS, Attributes, ParsedMediaSection, ParsedSdp, SdpError

_PROTOCOLS = frozenset(
    below + profile
    for below in ("RTP/", "UDP/TLS/RTP/", "TCP/DTLS/RTP/")
    for profile in ("AVP", "AVPF", "SAVP", "SAVPF")
)
"""Protocols for RTP media. All of them mean DTLS-SRTP (RFC 8829 § 5.1.2)."""
_DATA_PROTOCOLS = ("UDP/DTLS/SCTP", "TCP/DTLS/SCTP", "DTLS/SCTP")
"""Protocols for data channels. The last one was used by browsers before RFC 8841."""
_DEFAULT_SETUP = "active"
"""Default DTLS role in an offer (RFC 4145 § 4.1)."""


class NoUsableMedia(SdpError):
    """Error for a valid offer that contains nothing the engine supports."""


class OfferedSection(Struct, frozen=True):
    text: ParsedMediaSection
    mid: str
    """Value of a=mid, or a generated id if there is none."""
    formats: tuple[PayloadFormat, ...] = ()
    refusal: str | None = None
    """Reason why the section is rejected."""
    missing_attribute: str | None = None
    """Name of the required attribute for whose absence the section is rejected, if any."""

    @property
    def kind(self) -> str:
        return self.text.kind

    @property
    def is_stopped(self) -> bool:
        return self.text.is_stopped


class Offer(Struct, frozen=True):
    session: Attributes
    sections: tuple[OfferedSection, ...]
    """All sections in the order of the offer."""
    accepted: tuple[OfferedSection, ...]
    """Accepted sections in the order of their BUNDLE group. The first one defines the transport."""
    group: tuple[str, ...]
    """Mids of the BUNDLE group with the accepted sections, including rejected members. Empty if there is no group."""
    transport: TransportAttributes
    unbundled: Mapping[str, TransportAttributes] = {}
    """Transports of the accepted sections after the first, by mid, if they do not share `transport`."""

    @property
    def is_stopped(self) -> bool:
        """Whether the client has stopped all sections."""
        return all(section.text.is_stopped for section in self.sections)

    @property
    def candidate_sections(self) -> frozenset[int]:
        """Indices of the media sections whose trickled ICE candidates apply to the bundled transport.

        These are the first accepted section, and the first section of its BUNDLE group, which clients use before they have an
        answer.
        """
        names = {section.mid for section in self.accepted[:1]} | set(self.group[:1])
        return frozenset(index for index, section in enumerate(self.sections) if section.mid in names)

    @staticmethod
    def parse(
        sdp: str,
        codecs: Sequence[Codec],
        *,
        data: bool = False,
        unbundled: bool = False,
        max_sections: int = MAX_SECTIONS,
    ) -> Offer:
        """Parse an offer, and accept or reject each media section. Raise SdpError.

        `data` enables data channels, and `unbundled` several transports in an offer without BUNDLE.
        """
        text = ParsedSdp.parse(sdp, max_sections)
        codecs = tuple(codecs)
        kinds = {codec.kind for codec in codecs}
        sections = {
            mid: _accept_or_reject(mid, media, codecs, kinds, data)
            for mid, media in zip(_mids(text.media), text.media, strict=True)
        }
        offer = Offer(text.attributes, (), (), (), TransportAttributes())
        for group in groups(text.attributes, sections):
            members = [sections[mid] for mid in group.mids]
            usable = [section for section in members if section.refusal is None]
            if not usable:
                continue
            texts = [section.text for section in (usable[0], *members)]
            shared = transport(text.attributes, texts, setup=_DEFAULT_SETUP)
            if (missing := shared.missing_attribute) is not None:
                for section in usable:
                    sections[section.mid] = replace(section, refusal=f"no a={missing}", missing_attribute=missing)
            elif unbundled and offer.accepted and not offer.group:
                transports = {**offer.unbundled, usable[0].mid: shared}
                offer = replace(offer, accepted=(*offer.accepted, *usable), unbundled=transports)
            elif len(usable) > len(offer.accepted):
                offer = replace(
                    offer, accepted=tuple(usable), group=group.mids if group.is_bundle else (), transport=shared
                )
        accepted = {section.mid for section in offer.accepted}
        for section in sections.values():
            if section.refusal is None and section.mid not in accepted:
                sections[section.mid] = replace(section, refusal="not in one BUNDLE group with the others")
        return replace(offer, sections=tuple(sections.values()))

    def require(self, codecs: Sequence[Codec]) -> None:
        """Raise an error if no section was accepted: SdpError if an attribute is missing, otherwise NoUsableMedia."""
        if self.accepted:
            return
        for section in self.sections:
            if section.missing_attribute is not None:
                raise SdpError(f"the media section has no a={section.missing_attribute}", section.text.line)
        reasons = dict.fromkeys(f"{s.text.kind[:32]}: {s.refusal}" for s in self.sections)
        names = {codec.kind: dict.fromkeys(c.name for c in codecs if c.kind == codec.kind) for codec in codecs}
        supported = " and ".join(f"{', '.join(codec_names)} for {kind}" for kind, codec_names in names.items())
        raise NoUsableMedia(
            f"no media section of the offer can be used ({'; '.join(reasons)}); this node supports {supported}"
        )


def _mids(media: Sequence[ParsedMediaSection]) -> Iterator[str]:
    """Yield the mid of each section, or a generated id if there is none. Raise SdpError for duplicates."""
    named: dict[str, int] = {}
    for section in media:
        mid = section.mid
        if mid and named.setdefault(mid, section.line) != section.line:
            raise SdpError(f"mid {mid!r} is used twice", section.line)
    for index, section in enumerate(media):
        mid = section.mid or str(index)
        while not section.mid and mid in named:
            mid += "."
        yield mid


def _accept_or_reject(
    mid: str, media: ParsedMediaSection, codecs: tuple[Codec, ...], kinds: Collection[str], data: bool
) -> OfferedSection:
    if media.is_stopped:
        return OfferedSection(media, mid, refusal="stopped (port 0)")
    if data and media.kind == "application" and media.protocol in _DATA_PROTOCOLS:
        return OfferedSection(media, mid)
    if media.kind not in kinds or media.protocol not in _PROTOCOLS:
        return OfferedSection(media, mid, refusal=f"{media.protocol[:32]} is not supported")
    formats = usable_formats(media.capabilities, codecs)
    if not formats:
        return OfferedSection(media, mid, refusal="no codec in common")
    if not (media.has("rtcp-mux") or media.has("rtcp-mux-only")):
        return OfferedSection(media, mid, refusal="no a=rtcp-mux", missing_attribute="rtcp-mux")
    return OfferedSection(media, mid, formats)
