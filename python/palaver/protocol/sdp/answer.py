"""Complete answer to an offer, based on the engine's answer to the supported sections.

The answer has the same sections as the offer, with the same order, mids and protocols (RFC 3264 § 6, RFC 8829 § 5.3.1).
"""

from collections.abc import Iterable, Iterator, Mapping

from palaver.protocol.sdp.codecs import PayloadFormat, codec_names, without_formats
from palaver.protocol.sdp.offer import Offer, OfferedSection
from palaver.protocol.sdp.simulcast import best_encoding
from palaver.protocol.sdp.text import (
    MAX_NATIVE_SECTIONS,
    PLAIN_SESSION,
    Capabilities,
    ParsedMediaSection,
    ParsedSdp,
    cached_by_capabilities,
    join_lines,
    sdp_text,
    split_lines,
)

_TRANSPORT_ATTRIBUTES = ("a=ice-ufrag:", "a=ice-pwd:", "a=fingerprint:", "a=setup:")


def complete_answer(offer: Offer, engine: str) -> str:
    """Build the SDP answer for the client from `engine`, the media engine's answer, by adding the rejected sections."""
    text = ParsedSdp.parse(engine, 2 * MAX_NATIVE_SECTIONS)  # the engine keeps stopped sections
    answered = {section.mid or "": section for section in text.media if not section.is_stopped}
    lines = [line for line in text.session if not line.startswith("a=group:")]
    mids = [section.mid for section in offer.accepted if section.mid in answered]
    if offer.group and mids:
        lines.append(f"a=group:BUNDLE {' '.join(mids)}")
        _copy_candidates(answered, mids[0])
    return _answer_text(lines, offer, answered)


def _copy_candidates(answered: dict[str, ParsedMediaSection], tag: str) -> None:
    """Give the tagged section the engine's candidates, which stay in its first section when the client reorders its group."""
    tagged, first = answered[tag], next(iter(answered.values()))
    if not tagged.has("candidate"):
        candidates = (f"a=candidate:{value}" for value in first.values("candidate"))
        answered[tag] = tagged.with_body([*split_lines(tagged.body), *candidates])


def reject_all(offer: Offer) -> str:
    """Return an answer that rejects all sections."""
    return _answer_text(PLAIN_SESSION, offer, {})


def _answer_text(session: Iterable[str], offer: Offer, answered: Mapping[str, ParsedMediaSection]) -> str:
    texts = [
        _accepted_section(section, answered[section.mid])
        if section.mid in answered
        else join_lines(_rejected_lines(section, answered.values()))
        for section in offer.sections
    ]
    return sdp_text(session, texts)


def _accepted_section(section: OfferedSection, answer: ParsedMediaSection) -> str:
    offered, body = section.text, answer.body
    types, capabilities = _answered_capabilities(offered.capabilities, section.formats, answer.capabilities)
    if offered.mid is None:
        body = join_lines(line for line in split_lines(body) if not line.startswith("a=mid:"))
    if offered.has("simulcast") and not answer.has("simulcast"):
        present = answer.lines
        body += join_lines(line for line in best_encoding(offered) if line not in present)
    return f"\r\nm={answer.kind} {answer.port} {offered.protocol} {types}{body}{capabilities}"


@cached_by_capabilities
def _answered_capabilities(
    offered: Capabilities, usable: tuple[PayloadFormat, ...], answer: Capabilities
) -> tuple[str, str]:
    """Return the payload types for the m= line of the client's answer, and the lines about formats and header extensions."""
    answer = _without_unoffered_nack(offered, _without_unoffered(usable, answer))
    types = answer.formats
    if answer.kind == "audio":
        # Clients send the first format of an answer. Those that want redundancy (RED) offer it first, so keep their order.
        fallbacks, order = {format.payload_type for format in usable if format.is_fallback}, offered.formats
        types.sort(key=lambda type: (type in fallbacks, order.index(type)))
    fmtp_overrides = {
        f"a=fmtp:{f.payload_type}": f.answer_parameters for f in usable if f.answer_parameters is not None
    }
    lines = []
    for line in answer.lines:
        head = line.partition(" ")[0]
        if fmtp_overrides.get(head):
            lines.append(f"{head} {fmtp_overrides[head]}")
        elif head not in fmtp_overrides:
            lines.append(line)
    return " ".join(types), join_lines(lines)


def _without_unoffered(usable: Iterable[PayloadFormat], answer: Capabilities) -> Capabilities:
    """Return the engine's answer without the payload types whose codecs the offer does not have there.

    str0m uses one of several equivalent H.264 formats. If another one has the default payload type of a different codec, str0m
    answers with that codec, too. Nothing is removed if no format would remain, because a section needs one.
    """
    offered = {format.payload_type: _codec_name(format.lines[0]) for format in usable}
    answered = {type: name.lower() for type, name in codec_names(answer).items()}
    unoffered = {
        type for type, codec in answered.items() if codec not in offered.values() or offered.get(type, codec) != codec
    }
    reduced = without_formats(answer, unoffered)
    return reduced if reduced.format_list else answer


def _without_unoffered_nack(offered: Capabilities, answer: Capabilities) -> Capabilities:
    """Return the engine's answer without `nack` for the payload types whose offer lacks it (RFC 4585 § 4.2)."""
    feedback = offered.values("rtcp-fb")
    if "* nack" in feedback:
        return answer
    unoffered = {f"a=rtcp-fb:{type} nack" for type in answer.formats if f"{type} nack" not in feedback}
    lines = (line for line in answer.lines if line not in unoffered)
    return Capabilities(answer.kind, answer.format_list, join_lines(lines))


def _codec_name(rtpmap: str) -> str:
    return rtpmap.partition(" ")[2].partition("/")[0].lower()


def _rejected_lines(section: OfferedSection, answered: Iterable[ParsedMediaSection]) -> Iterator[str]:
    text = section.text
    first = text.formats[0]  # ignored, but at least one format is required (RFC 3264 § 6)
    yield f"m={text.kind} 0 {text.protocol} {first}"
    yield "c=IN IP4 0.0.0.0"
    if text.mid is not None:
        yield f"a=mid:{section.mid}"
    if text.kind == "application":  # aiortc requires these attributes even in a rejected section
        if (accepted := next(iter(answered), None)) is not None:
            yield from (line for line in split_lines(accepted.body) if line.startswith(_TRANSPORT_ATTRIBUTES))
        yield from (line for line in text.lines if line.startswith("a=sctp-port:"))
    else:
        yield "a=inactive"
        yield from (line for line in text.lines if line.startswith(f"a=rtpmap:{first} "))
