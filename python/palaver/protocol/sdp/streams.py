"""MediaStream ids of the tracks that a client receives, as in a=msid (RFC 8830).

Browsers play tracks in sync only if they have the same stream, and read the stream of a section only when it is new. Therefore
the stream of a section never changes. Camera and microphone of a participant, or a shared screen and its audio, form a sync
group, which occupies one stream at a time. After its last track has ended, another group may use the stream with all of its
sections.
"""

import re
from collections.abc import Mapping
from typing import Final

CROWDED_SECTIONS: Final = 48
"""Number of media sections at which a connection gives up lip sync to reuse any free section. Most offers can have at most 64."""
_MID: Final = re.compile(r"\na=mid:([^\r\n]+)")
_STREAM: Final = re.compile(r"\na=msid:(\S+)")


def find_section(
    kind: str, group: str, sections: Mapping[str, str], streams: Mapping[str, str], in_use: Mapping[str, str]
) -> str | None:
    """Return the mid of a free media section in which a new track plays in sync with its lip-sync `group`, or None.

    All mappings are by mid. `sections` has the kind of every section, in order of preference. `streams` has the MediaStream ids;
    a section without one may join any stream. `in_use` has the lip-sync group of each section in use.
    """
    free = [mid for mid, value in sections.items() if value == kind and mid not in in_use]
    if not free or not group or len(sections) >= CROWDED_SECTIONS:
        return free[0] if free else None
    occupied = {streams.get(mid): value for mid, value in in_use.items()}
    own = {stream for stream, value in occupied.items() if value == group}
    without_stream = (mid for mid in free if mid not in streams)
    if own:
        return next((mid for mid in free if streams.get(mid) in own), next(without_stream, None))
    return next((mid for mid in free if streams.get(mid) not in occupied), next(without_stream, None))


def join_stream(mid: str, group: str, streams: dict[str, str], in_use: Mapping[str, str]) -> None:
    """Give the media section `mid` the MediaStream id of its lip-sync `group`, or a new id, unless the section has an id.

    `streams` has the ids by mid and is updated in place. `in_use` has the lip-sync group of each section in use.
    """
    if mid not in streams:
        own = (
            streams[other]
            for other, other_group in in_use.items()
            if group and other_group == group and other in streams
        )
        streams[mid] = next(own, f"stream-{len(streams)}")


def assign_streams(sections: Mapping[str, str], streams: dict[str, str], in_use: Mapping[str, str]) -> None:
    """Give every media section a MediaStream id. Unused audio and video sections get one id per pair, for later lip sync."""
    for mid, kind in sections.items():
        if mid in streams:
            continue
        unavailable = {
            streams[other] for other, other_kind in sections.items() if other in streams and other_kind == kind
        }
        unavailable |= {streams[other] for other in in_use if other in streams}
        free = (streams[other] for other in sections if other in streams and streams[other] not in unavailable)
        streams[mid] = next(free, f"stream-{len(streams)}")


def set_stream_ids(sdp: str, streams: Mapping[str, str]) -> str:
    """Return an SDP of the node with the stream id in each section's a=msid replaced by that in `streams`, by mid."""
    if not streams:
        return sdp
    session, *sections = sdp.split("\nm=")
    return "\nm=".join([session, *(_with_stream(section, streams) for section in sections)])


def _with_stream(section: str, streams: Mapping[str, str]) -> str:
    """Return the text of a section with its id from `streams` in the a=msid and a=ssrc lines."""
    mid = _MID.search(section)
    if mid is None or mid[1] not in streams or (stream := _STREAM.search(section)) is None:
        return section
    return section.replace(f"msid:{stream[1]}", f"msid:{streams[mid[1]]}")
