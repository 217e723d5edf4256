"""Complete answer to an offer, based on the engine's answer to the supported sections.

The answer has the same sections as the offer, with the same order, mids and protocols (RFC 3264 § 6, RFC 8829 § 5.3.1).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from palaver.sdp.agreement import MAX_ENGINE_SECTIONS
from palaver.sdp.offer import Offer, OfferedSection
from palaver.sdp.simulcast import best_encoding
from palaver.sdp.text import PLAIN_SESSION, ParsedMediaSection, ParsedSdp, values

_TRANSPORT_ATTRIBUTES = ("a=ice-ufrag:", "a=ice-pwd:", "a=fingerprint:", "a=setup:")


def complete_answer(offer: Offer, engine: str) -> str:
    """Build the SDP answer for the client from `engine`, the media engine's answer, by adding the rejected sections."""
    text = ParsedSdp.parse(engine, MAX_ENGINE_SECTIONS)
    answered = {section.mid or "": section for section in text.media if not section.is_stopped}
    lines = [line for line in text.session if not line.startswith("a=group:")]
    mids = [section.mid for section in offer.accepted if section.mid in answered]
    if offer.group and mids:
        lines.append(f"a=group:BUNDLE {' '.join(mids)}")
    return _answer_text(lines, offer, answered)


def reject_all(offer: Offer) -> str:
    """Return an answer that rejects all sections."""
    return _answer_text(PLAIN_SESSION, offer, {})


def _answer_text(session: Iterable[str], offer: Offer, answered: Mapping[str, ParsedMediaSection]) -> str:
    lines = [*session]
    first = next(iter(answered.values()), None)
    transport = [line for line in first.lines if line.startswith(_TRANSPORT_ATTRIBUTES)] if first is not None else []
    for section in offer.sections:
        answer = answered.get(section.mid)
        lines += _rejected_lines(section, transport) if answer is None else _accepted_lines(section, answer)
    return "\r\n".join(lines) + "\r\n"


def _accepted_lines(section: OfferedSection, answer: ParsedMediaSection) -> Iterator[str]:
    unoffered = _unoffered_formats(section, answer)
    formats = [type for type in answer.formats if type not in unoffered]
    omitted = {f"a={name}:{type}" for type in unoffered for name in ("rtpmap", "fmtp", "rtcp-fb")}
    if answer.kind == "audio":
        # Clients send the first format of an answer. Those that want redundancy (RED) offer it first, so keep their order.
        fallbacks = {format.payload_type for format in section.formats if format.is_fallback}
        formats.sort(key=lambda type: (type in fallbacks, section.text.formats.index(type)))
    yield f"m={answer.kind} {answer.port} {section.text.protocol} {' '.join(formats)}"
    has_mid = section.text.mid is not None
    fmtp_overrides = {
        f"a=fmtp:{f.payload_type}": f.answer_parameters for f in section.formats if f.answer_parameters is not None
    }
    for line in answer.lines:
        head = line.partition(" ")[0]
        if head in omitted:
            continue
        if fmtp_overrides.get(head):
            yield f"{head} {fmtp_overrides[head]}"
        elif head not in fmtp_overrides and (has_mid or not line.startswith("a=mid:")):
            yield line
    if "simulcast" not in answer.attributes:
        yield from (line for line in best_encoding(section.text) if line not in answer.lines)


def _unoffered_formats(section: OfferedSection, answer: ParsedMediaSection) -> set[str]:
    """Return the payload types in the engine's answer whose codecs the offer does not have there, and their RTX formats.

    str0m uses one of several equivalent H.264 formats. If another one has the default payload type of a different codec, str0m
    answers with that codec, too. The result is empty if no format would remain, because a section needs one.
    """
    offered = {format.payload_type: _codec_name(format.lines[0]) for format in section.formats}
    unoffered = set()
    for rtpmap in values(answer.attributes, "rtpmap"):
        type, codec = rtpmap.partition(" ")[0], _codec_name(rtpmap)
        if codec not in offered.values() or offered.get(type, codec) != codec:
            unoffered.add(type)
    for fmtp in values(answer.attributes, "fmtp"):
        type, _, repaired_type = fmtp.partition(" apt=")
        if repaired_type in unoffered:
            unoffered.add(type)
    return set() if unoffered.issuperset(answer.formats) else unoffered


def _codec_name(rtpmap: str) -> str:
    return rtpmap.partition(" ")[2].partition("/")[0].lower()


def _rejected_lines(section: OfferedSection, transport: Iterable[str]) -> Iterator[str]:
    text = section.text
    first = text.formats[0]  # ignored, but at least one format is required (RFC 3264 § 6)
    yield f"m={text.kind} 0 {text.protocol} {first}"
    yield "c=IN IP4 0.0.0.0"
    if text.mid is not None:
        yield f"a=mid:{section.mid}"
    if text.kind == "application":  # aiortc requires these attributes even in a rejected section
        yield from transport
        yield from (line for line in text.lines if line.startswith("a=sctp-port:"))
    else:
        yield "a=inactive"
        yield from (line for line in text.lines if line.startswith(f"a=rtpmap:{first} "))
