"""Correction of aiortc's offer on a connection that has been negotiated before.

aiortc sees only the sections and formats of a peer's offer that it supports. It could therefore give a new section a mid, and
an added codec a payload type, that the peer uses for something else (RFC 3264 § 8.3.2, RFC 9143 § 9.1.1).
"""

from collections.abc import Collection
from itertools import count

from aiortc import sdp


def correct_offer(offer: str, local: str, used_mids: Collection[str]) -> str:
    """Return an offer with only the formats of the `local` description, and without `used_mids` in new sections.

    The first section of a kind of media keeps the formats that aiortc has chosen.
    """
    description, previous = sdp.SessionDescription.parse(offer), sdp.SessionDescription.parse(local).media
    by_mid = {media.rtp.muxId: media for media in previous}
    by_kind = {media.kind: media for media in previous if media.port != 0}
    free_mids = (mid for mid in map(str, count()) if mid not in used_mids and mid not in by_mid)
    for media in description.media:
        model = by_mid.get(media.rtp.muxId) or by_kind.get(media.kind)
        if media.rtp.muxId not in by_mid:
            media.rtp.muxId = next(free_mids)
        if model is not None and model.rtp.codecs and media.port != 0:
            media.rtp.codecs, media.fmt, media.extmap = model.rtp.codecs, model.fmt, model.extmap
            if not any(codec.name.lower() == "rtx" for codec in media.rtp.codecs):
                media.ssrc, media.ssrc_group = media.ssrc[:1], []
    mids: list[int | str] = [media.rtp.muxId for media in description.media if media.port != 0]
    description.group = [sdp.GroupDescription(semantic="BUNDLE", items=mids)]
    return str(description)
