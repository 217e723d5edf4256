"""Checks of a client's later offers against what the native engine cannot change on a running connection.

| change in a later offer | result |
|---|---|
| the tagged section is stopped or leaves the BUNDLE group | new connection: browsers bind ICE and DTLS to that section |
| a new section becomes the tagged one, with new ICE credentials | new connection, for the same reason |
| a new tagged section lacks the candidates of the former one | new connection: Firefox keeps its credentials for it |
| the group has another order, or a new first section on the old transport | applied (RFC 9143 § 7.5) |
| another `a=tls-id` or DTLS role | new connection with new ICE credentials, otherwise refused |
| a stopped data section, a reused mid, too many sections | new connection with new ICE credentials, otherwise refused |
| the offer tags a section that it makes unusable | refused (RFC 9143 § 7.3.3) |
| a section keeps none of its codecs, or a header extension gets another id | refused (RFC 8285 § 7) |
| a receiving section withdraws transport-wide feedback | refused |

A new connection has the same certificate, so a client notices it only if the client itself starts again. An unchanged
`a=tls-id` says that the client does not (RFC 8842 § 5.5), and its offer is refused instead.
"""

from __future__ import annotations

from msgspec import Struct

from palaver.sdp.agreement import NegotiatedSections, Obstacle, find_obstacle
from palaver.sdp.codecs import PayloadFormat
from palaver.sdp.description import Description
from palaver.sdp.offer import Offer, OfferedSection
from palaver.sdp.text import Capabilities, SdpError, cached_by_capabilities, values

_FEEDBACK = "transport-wide-cc-extensions-01"
_ANSWERED_EXTENSIONS = {
    "audio": ("sdes:mid", "ssrc-audio-level"),
    "video": ("sdes:mid", "sdes:rtp-stream-id", "sdes:repaired-rtp-stream-id", _FEEDBACK),
}
"""Ends of the URIs of the header extensions that every answer accepts, by kind. Clients may reassign the ids of others."""
_PASSIVE, _ACTIVE = "a=setup:passive", "a=setup:active"


class _Terms(Struct, frozen=True):
    """Codecs and header extensions of a section, which the engine reads only from the first offer with that section."""

    codecs: frozenset[str]
    """The a=rtpmap lines in lower case, without those of RTX and RED."""
    extension_ids: dict[str, str]


class LaterOffers:
    """State of one connection that its client's later offers are checked against. The caller must record each negotiation."""

    def __init__(self) -> None:
        self._identity: tuple[str, ...] = ()
        self._role = ""
        """DTLS role of the client, as an SDP line."""
        self._tag = ""
        """Mid of the section that the client has tagged last."""
        self._tls_id = ""
        self._terms: dict[str, _Terms] = {}

    def record_description(self, negotiated: NegotiatedSections, remote: Description) -> None:
        """Record an offer or answer of the client that the engine has applied."""
        self._identity = remote.identity
        self._role = self._role or (_PASSIVE if _PASSIVE in remote.text else _ACTIVE)
        self._tag = self._tag or negotiated.tag

    def record_offer(self, offer: Offer) -> None:
        self._tag, self._tls_id = offer.accepted[0].mid, _read_tls_id(offer)
        self._terms = {
            s.mid: self._terms.get(s.mid) or _read_terms(s.text.capabilities, s.formats) for s in offer.accepted
        }

    def can_apply(self, offer: Offer, negotiated: NegotiatedSections, *, is_extensible: bool) -> bool:
        """Return whether an offer continues the connection (True) or starts a new one (False). Raise SdpError if neither works.

        `is_extensible` says whether `negotiated.extend` has a result for the offer.
        """
        self._check_tagged_section(offer)
        tls_id = _read_tls_id(offer)
        keeps_dtls = bool(tls_id) and tls_id == self._tls_id
        restarts_ice = offer.transport.identity != self._identity
        if offer.transport.setup in (_PASSIVE, _ACTIVE) and offer.transport.setup != self._role:
            obstacle: Obstacle | None = Obstacle("the offer changes the DTLS role")
        elif tls_id and self._tls_id and not keeps_dtls:
            obstacle = Obstacle("the offer changes a=tls-id")
        else:
            obstacle = None if is_extensible else find_obstacle(negotiated, offer)
        if obstacle is not None:
            has_lost_tag = all(section.mid != self._tag for section in offer.accepted)
            if keeps_dtls or not (restarts_ice or has_lost_tag):
                raise SdpError(f"{obstacle.text}, which needs a new connection", limit=obstacle.limit)
            return False
        has_new_tag = offer.accepted[0].mid not in negotiated.client_mids
        if has_new_tag and not keeps_dtls and (restarts_ice or self._leaves_candidates_behind(offer)):
            return False
        for section in offer.accepted:
            self._check_terms(section, offer)
        return True

    def _leaves_candidates_behind(self, offer: Offer) -> bool:
        """Return whether the formerly tagged section lists candidates, and the newly tagged section lists none of them."""
        former = {value for s in offer.accepted if s.mid == self._tag for value in s.text.values("candidate")}
        return bool(former) and former.isdisjoint(offer.accepted[0].text.values("candidate"))

    def _check_tagged_section(self, offer: Offer) -> None:
        if offer.group and offer.group[0] == self._tag != offer.accepted[0].mid:
            tagged = next(section for section in offer.sections if section.mid == self._tag)
            if not tagged.text.is_stopped:
                raise SdpError(f"the first section of the BUNDLE group is unusable: {tagged.refusal}", tagged.text.line)

    def _check_terms(self, section: OfferedSection, offer: Offer) -> None:
        text, first = section.text, self._terms.get(section.mid)
        if first is None or (terms := _read_terms(text.capabilities, section.formats)) == first:
            return
        if first.codecs.isdisjoint(terms.codecs):
            raise SdpError("the media section keeps none of its codecs and payload types: add a new section", text.line)
        for uri, id in first.extension_ids.items():
            if terms.extension_ids.get(uri, id) != id:
                raise SdpError(f"the media section changes the id of the header extension {uri}", text.line)
            is_withdrawn = uri.endswith(_FEEDBACK) and uri not in terms.extension_ids
            if is_withdrawn and text.direction(offer.session) == "recvonly":
                raise SdpError(f"the media section withdraws the header extension {uri}", text.line)


def _read_tls_id(offer: Offer) -> str:
    return next(iter(offer.accepted[0].text.values("tls-id") or values(offer.session, "tls-id")), "")


@cached_by_capabilities
def _read_terms(offered: Capabilities, formats: tuple[PayloadFormat, ...]) -> _Terms:
    rtpmaps = (format.lines[0].lower() for format in formats)
    extensions = (value.split()[:2] for value in offered.values("extmap"))
    answered = _ANSWERED_EXTENSIONS.get(offered.kind, ())
    return _Terms(
        frozenset(line for line in rtpmaps if " rtx/" not in line and " red/" not in line),
        {
            words[1]: words[0].partition("/")[0]
            for words in extensions
            if len(words) == 2 and words[1].endswith(answered)
        },
    )
