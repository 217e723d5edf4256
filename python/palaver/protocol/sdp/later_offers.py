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

from palaver.protocol.sdp.agreement import NegotiatedSections, Obstacle, find_obstacle
from palaver.protocol.sdp.description import Description
from palaver.protocol.sdp.text import SdpError
from palaver.protocol.sdp.translation import TRANSPORT_SEQUENCE_NUMBER, SectionTerms, TranslatedOffer, TranslatedSection

_PASSIVE, _ACTIVE = "a=setup:passive", "a=setup:active"


class LaterOffers:
    """State of one connection that its client's later offers are checked against. The caller must record each negotiation."""

    def __init__(self) -> None:
        self._identity: tuple[str, ...] = ()
        self._role = ""
        """DTLS role of the client, as an SDP line."""
        self._tag = ""
        """Mid of the section that the client has tagged last."""
        self._tls_id = ""
        self._terms: dict[str, SectionTerms] = {}

    def record_description(self, negotiated: NegotiatedSections, remote: Description) -> None:
        """Record an offer or answer of the client that the engine has applied."""
        self._identity = remote.identity
        self._role = self._role or (_PASSIVE if _PASSIVE in remote.text else _ACTIVE)
        self._tag = self._tag or negotiated.tag

    def record_offer(self, offer: TranslatedOffer) -> None:
        self._tag, self._tls_id = offer.accepted[0].mid, offer.tls_id
        self._terms = {s.mid: self._terms.get(s.mid, s.terms) for s in offer.accepted}

    def can_apply(self, offer: TranslatedOffer, negotiated: NegotiatedSections, *, is_extensible: bool) -> bool:
        """Return whether an offer continues the connection (True) or starts a new one (False). Raise SdpError if neither works.

        `is_extensible` says whether `negotiated.extend` has a result for the offer.
        """
        self._check_tagged_section(offer)
        tls_id = offer.tls_id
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
            self._check_terms(section)
        return True

    def _leaves_candidates_behind(self, offer: TranslatedOffer) -> bool:
        """Return whether the formerly tagged section lists candidates, and the newly tagged section lists none of them."""
        former = {value for s in offer.accepted if s.mid == self._tag for value in s.candidates}
        return bool(former) and former.isdisjoint(offer.accepted[0].candidates)

    def _check_tagged_section(self, offer: TranslatedOffer) -> None:
        if offer.group and offer.group[0] == self._tag != offer.accepted[0].mid:
            tagged = next(section for section in offer.sections if section.mid == self._tag)
            if not tagged.is_stopped:
                raise SdpError(f"the first section of the BUNDLE group is unusable: {tagged.refusal}", tagged.line)

    def _check_terms(self, section: TranslatedSection) -> None:
        terms, first = section.terms, self._terms.get(section.mid)
        if first is None or terms == first:
            return
        if first.codecs.isdisjoint(terms.codecs):
            raise SdpError(
                "the media section keeps none of its codecs and payload types: add a new section", section.line
            )
        for uri, id in first.extension_ids.items():
            if terms.extension_ids.get(uri, id) != id:
                raise SdpError(f"the media section changes the id of the header extension {uri}", section.line)
            is_withdrawn = uri.endswith(TRANSPORT_SEQUENCE_NUMBER) and uri not in terms.extension_ids
            if is_withdrawn and section.direction == "recvonly":
                raise SdpError(f"the media section withdraws the header extension {uri}", section.line)
