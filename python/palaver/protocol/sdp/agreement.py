"""Mapping between the media sections (m-lines) that a client has negotiated and those that the media engine sees.

A client may reject or stop sections and reuse their m-lines (RFC 8829 § 5.2.2). The engine has its own list of sections
instead, which only grows and in which stopped sections remain stopped.
"""

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.errors import ExceededLimit
from palaver.protocol.sdp.description import Description, Section
from palaver.protocol.sdp.offer import Offer
from palaver.protocol.sdp.text import MAX_SECTIONS, PLAIN_SESSION, SdpError, join_lines, sdp_text
from palaver.protocol.sdp.translation import PROTOCOL, TranslatedOffer

MAX_ENGINE_SECTIONS = 2 * MAX_SECTIONS
"""Maximum number of media sections of one connection in the engine, including stopped ones, unless that is less than
twice the sections of the offer. More need a new connection."""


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

    @staticmethod
    def from_engine_offer(sdp: str) -> NegotiatedSections:
        """Return the sections of an offer that the native engine has written, and that therefore needs no validation."""
        sections = []
        for text in sdp.split("\r\nm=")[1:]:
            kind, port, rest = text.split(" ", 2)
            mid = rest.partition("\na=mid:")[2].partition("\r")[0]
            sections.append(MediaEngineSection(mid, kind, port != "0"))
        return NegotiatedSections.of(sections)

    def extend(self, offer: Offer | TranslatedOffer) -> NegotiatedSections | None:
        """Return the sections after this offer, or None if the engine cannot apply the offer and needs a new connection.

        Raise SdpError if a section was removed or changed without having been rejected.
        """
        self._check_order(offer)
        extended = _extend(self, offer)
        return None if isinstance(extended, Obstacle) else extended

    def _check_order(self, offer: Offer | TranslatedOffer) -> None:
        for index, old in enumerate(self.client_sections):
            new = offer.sections[index] if index < len(offer.sections) else None
            is_same = new is not None and (new.mid, new.kind) == (old.mid, old.kind)
            if new is None or not (is_same or new.is_stopped or not old.is_live):
                raise SdpError("media sections were removed or reordered since the last offer (RFC 8829 § 5.2.2)")

    def description(self, offer: Offer | TranslatedOffer, *, simulcast: bool = False) -> Description:
        """Return a client's offer in the engine's order of sections. `simulcast` is for `TranslatedOffer.of`."""
        unbundled = offer.unbundled if isinstance(offer, Offer) else {}
        if isinstance(offer, Offer):
            offer = TranslatedOffer.of(offer, simulcast=simulcast)
        shared = join_lines([*offer.transport.identity, offer.transport.setup])
        own = {mid: join_lines([*transport.identity, transport.setup]) for mid, transport in unbundled.items()}
        accepted = {
            s.mid: f"\r\nm={s.kind} 9 {s.formats}\r\nc=IN IP4 0.0.0.0\r\na=mid:{s.mid}{own.get(s.mid, shared)}{s.body}"
            for s in offer.accepted
        }
        # The native engine requires the group in the order of its sections, where a recycled m-line comes last.
        mids = [self.tag, *(s.mid for s in self.engine if s.mid in accepted and s.mid != self.tag)]
        group = [] if unbundled else [f"a=group:BUNDLE {' '.join(mids)}"]
        texts = [accepted.get(s.mid) or stopped_section(s.kind, s.mid) for s in self.engine]
        return Description(
            text=sdp_text([*PLAIN_SESSION, *group, *offer.session_lines], texts),
            sections=tuple(Section(s.mid, s.kind, s.direction, s.line) for s in offer.accepted),
            candidates=offer.transport.candidates,
            identity=offer.transport.identity,
            unbundled=unbundled,
        )


def stopped_section(kind: str, mid: str) -> str:
    """Return the text with which the media engine keeps the place of a section that has ended."""
    return join_lines([f"m={kind} 0 {PROTOCOL} 0", f"a=mid:{mid}", "a=inactive"])


class Obstacle(Struct, frozen=True):
    """Reason why an offer cannot be applied to an existing connection."""

    text: str
    limit: ExceededLimit | None = None


def find_obstacle(negotiated: NegotiatedSections, offer: Offer | TranslatedOffer) -> Obstacle | None:
    """Return why the engine cannot apply an offer to the negotiated sections, or None if it can."""
    extended = _extend(negotiated, offer)
    return extended if isinstance(extended, Obstacle) else None


def _extend(negotiated: NegotiatedSections, offer: Offer | TranslatedOffer) -> NegotiatedSections | Obstacle:
    """Return the sections after an offer, or why the engine cannot apply the offer."""
    live = {section.mid for section in offer.accepted}
    offered = tuple(MediaEngineSection(s.mid, s.kind, s.mid in live) for s in offer.sections)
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
