"""Correction of aiortc's offer on a connection that has been negotiated before.

aiortc always offers its own payload types and header extension ids. If the peer made the first offer, they differ from those in
use, which must stay (RFC 3264 § 8.3.2, RFC 8285 § 7) and must mean the same in all bundled sections (RFC 9143 § 9.1.1).
"""

from collections.abc import Collection, Sequence
from copy import deepcopy
from itertools import count
from typing import Any, NamedTuple

from aiortc import RTCRtpTransceiver, sdp

_DYNAMIC_PAYLOAD_TYPES = range(96, 128)


class Formats(NamedTuple):
    """Codecs and RTP header extensions of a transceiver, as aiortc's parameter objects."""

    codecs: list[Any]
    extensions: list[Any]

    @classmethod
    def of(cls, transceiver: RTCRtpTransceiver) -> Formats:
        return cls(transceiver._codecs, transceiver._headerExtensions)


def correct_offer(
    offer: str,
    transceivers: Sequence[RTCRtpTransceiver],
    negotiated: dict[RTCRtpTransceiver, Formats],
    used_mids: Collection[str],
    *,
    has_new_data: bool = False,
) -> str:
    """Return an offer with the `negotiated` formats, and without `used_mids` in new sections. Update the transceivers, too."""
    description = sdp.SessionDescription.parse(offer)
    taken = {*used_mids, *(transceiver.mid for transceiver in transceivers)}
    free_mids = (mid for mid in map(str, count()) if mid not in taken)
    by_kind = {transceiver.kind: formats for transceiver, formats in negotiated.items()}
    for transceiver in transceivers:
        if transceiver.stopped:
            continue
        if transceiver.kind not in by_kind:
            by_kind[transceiver.kind] = _renumber(Formats.of(transceiver), by_kind.values())
        codecs, extensions = negotiated.get(transceiver, by_kind[transceiver.kind])
        transceiver._codecs, transceiver._headerExtensions = codecs, extensions
        media = description.media[transceiver._get_mline_index() or 0]
        media.rtp.codecs, media.fmt = codecs, [codec.payloadType for codec in codecs]
        media.extmap = [sdp.ExtmapDescription(id=extension.id, uri=extension.uri) for extension in extensions]
        media.rtp.muxId = transceiver.mid or next(free_mids)
        if not any(codec.name.lower() == "rtx" for codec in codecs):
            media.ssrc, media.ssrc_group = media.ssrc[:1], []
    if has_new_data:  # aiortc puts a new section for data last
        description.media[-1].rtp.muxId = next(free_mids)
    mids: list[int | str] = [media.rtp.muxId for media in description.media if media.port != 0]
    description.group = [sdp.GroupDescription(semantic="BUNDLE", items=mids)]
    return str(description)


def _renumber(formats: Formats, others: Collection[Formats]) -> Formats:
    """Return a copy of the formats whose numbers do not contradict those of the other kinds."""
    codecs, extensions = formats = deepcopy(formats)
    used = {codec.payloadType for other in others for codec in other.codecs}
    free = (type for type in _DYNAMIC_PAYLOAD_TYPES if type not in used | {codec.payloadType for codec in codecs})
    replaced = {codec.payloadType: next(free) for codec in codecs if codec.payloadType in used}
    for codec in codecs:
        codec.payloadType = replaced.get(codec.payloadType, codec.payloadType)
        if codec.parameters.get("apt") in replaced:
            codec.parameters["apt"] = replaced[codec.parameters["apt"]]
    ids = {extension.uri: extension.id for other in others for extension in other.extensions}
    for extension in extensions:
        extension.id = ids.setdefault(extension.uri, next(id for id in count(1) if id not in ids.values()))
    return formats
