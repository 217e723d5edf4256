"""Simulcast: selection of the encodings that a client offers for one video (RFC 8853).

If the answer does not mention simulcast, browsers send only the first encoding, which usually has the lowest
resolution.
"""

import re
from collections.abc import Iterator

from palaver.protocol.sdp.text import ParsedMediaSection

_STREAM_ID = "urn:ietf:params:rtp-hdrext:sdes:rtp-stream-id"
"""RTP header extension that identifies the encoding of a packet (RFC 8852)."""
_NAME = re.compile(r"[A-Za-z0-9]{1,8}")
"""Pattern of a valid simulcast stream id (rid)."""
SENT_RIDS = re.compile(r"(?<![^\s:])send\s+(\S+)")
"""Pattern of the direction `send` and its list of rids in an a=simulcast line, which may begin with the direction `recv`."""
MAX_ENCODINGS = 8
"""Maximum number of encodings per video. Browsers send up to three."""


def every_encoding(offered: ParsedMediaSection) -> Iterator[str]:
    """Yield the a=rid and a=simulcast lines that offer all simulcast encodings to the engine, or nothing for invalid rids."""
    streams = [stream.removeprefix("~") for stream in _offered_rids(offered)]
    if 0 < len(set(streams)) == len(streams) <= MAX_ENCODINGS and all(map(_NAME.fullmatch, streams)):
        yield from (f"a=rid:{stream} send" for stream in streams)
        yield f"a=simulcast:send {';'.join(streams)}"


def best_encoding(offered: ParsedMediaSection) -> Iterator[str]:
    """Yield the SDP lines with which an answer accepts only the last active simulcast encoding, usually the largest."""
    active = [stream for stream in _offered_rids(offered) if not stream.startswith("~")]
    if active:
        yield from _extension(offered)
        yield from (f"a=rid:{active[-1]} recv", f"a=simulcast:recv {active[-1]}")


def _offered_rids(offered: ParsedMediaSection) -> list[str]:
    """Return the offered simulcast rids in order, with "~" before paused ones. Of alternatives ("a,b"), keep only the first."""
    if not _extension(offered):
        return []
    # RFC 8853 § 5.2 allows one line, but Pion's later offers have one for each direction.
    sent = (match[1] for value in offered.values("simulcast") if (match := SENT_RIDS.search(value)))
    streams = next(sent, "")
    return [stream.partition(",")[0] for stream in streams.split(";") if stream.strip("~,")]


def _extension(offered: ParsedMediaSection) -> list[str]:
    return [f"a=extmap:{value}" for value in offered.capabilities.values("extmap") if _STREAM_ID in value.split()]
