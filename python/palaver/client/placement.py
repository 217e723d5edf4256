"""Placement of a client's subscriptions on its receiving connections, within the limits of the node. Does no I/O."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final, Literal

from msgspec import Struct

from palaver.client.errors import RequestRefused

MAX_TRACKS_PER_CONNECTION: Final = 32
"""Maximum number of tracks received over one peer connection. Each change repeats the whole offer, so small ones are cheaper."""
MAX_SECTIONS: Final = 63
"""Maximum number of audio and video sections of a connection, used or not. All nodes accept these and one for data."""
PEERS_PER_OFFER: Final = 3
"""Number of participants for whom a receiving connection gets media sections at once."""
SECTION_BYTES: Final = {"audio": 1600, "video": 2300}
"""Space to plan in an offer for one media section of aiortc with a few ICE candidates, in bytes, by kind."""
OTHER_BYTES: Final = 1500
"""Space to plan in an offer for the session lines and the data channel, in bytes."""

MissingReason = Literal["consumers", "mediaTransports", "sdpBytes"]
"""Name of the limit because of which a track is not received."""


class Limits(Struct, frozen=True, rename="camel"):
    """Limits of a node on one participant. The defaults apply to a node that announces none."""

    consumers: int = 1000
    media_transports: int = 8
    sdp_bytes: int = 200 * 1024


def limit_in_refusal(error: RequestRefused, assumed: Limits) -> dict[str, int]:
    """Return the limit that a refusal names, by its name in the protocol, if that limit is lower than assumed.

    A refusal is the only notice of a limit that the node has lowered since the join.
    """
    match error.data.get("limit"):
        case {"name": "sdpBytes", "max": value}:  # an offer above a known limit has larger sections than planned
            return {"sdpBytes": value if value < assumed.sdp_bytes else assumed.sdp_bytes * 3 // 4}
        case {"name": "consumers", "max": value} if value < assumed.consumers:
            return {"consumers": value}
        case {"name": "mediaTransports", "max": value} if value < assumed.media_transports:
            return {"mediaTransports": value}
    return {}


def spare_sections(peers: int, sections: int, added: Collection[str], limits: Limits) -> list[str]:
    """Return the kinds of the spare media sections for an offer, so that the next participants need no offer.

    The offer adds sections of the kinds in `added`. The connection then has `sections` of them for the tracks of `peers`
    participants. A call of two has no spare sections, and neither has a node with a low limit for offers.
    """
    spare = [*added] * (-peers % PEERS_PER_OFFER)
    has_room = sections + len(spare) <= MAX_TRACKS_PER_CONNECTION and limits.sdp_bytes >= Limits().sdp_bytes
    return spare if peers > 1 and has_room else []


class Track(Struct, frozen=True):
    id: str
    kind: str
    connection: int | None
    """Index of the connection that carries the track now, if any."""


class Placement(Struct):
    """Result of `place`."""

    connections: dict[str, int] = {}
    """Index of the connection for each track that fits, by id."""
    missing: dict[str, MissingReason] = {}
    """Reason for each track that does not fit, by id."""
    replaced: set[int] = set()
    """Indices of the connections that must be closed first, with all their tracks."""


def place(tracks: Sequence[Track], sections: Mapping[int, Counter[str]], limits: Limits, *, sends: bool) -> Placement:
    """Give as many tracks as possible a connection. Earlier tracks displace later ones, and otherwise tracks stay where they are.

    `sections` has the number of media sections of each open connection, by index and kind. With `sends`, one connection is left
    for publishing. A section keeps its kind, so a track that fits only in place of the other kind needs a replaced connection.
    """
    indices = range(min(limits.media_transports - sends, len(sections) + len(tracks)))
    count = min(limits.consumers, (limits.media_transports - sends) * MAX_TRACKS_PER_CONNECTION)
    reason: MissingReason = "consumers" if count == limits.consumers else "mediaTransports"
    plan = Placement(missing={track.id: reason for track in tracks[count:]})
    planned = {index: Counter(sections.get(index, ())) for index in indices}
    taken: dict[int, Counter[str]] = {index: Counter() for index in indices}
    """Tracks that have their final place, by connection and kind."""
    later = [track for track in tracks[:count] if track.connection in indices]
    """Tracks that have a connection, but that an earlier track may still displace."""
    held = Counter((track.connection, track.kind) for track in later)

    def fits(kinds: Counter[str]) -> bool:
        size = OTHER_BYTES + sum(SECTION_BYTES[kind] * number for kind, number in kinds.items())
        return kinds.total() <= MAX_SECTIONS and size <= limits.sdp_bytes

    def has_room(index: int, kind: str) -> bool:
        used = taken[index] + Counter({other: held[index, other] for other in SECTION_BYTES})
        is_free = used[kind] < planned[index][kind]
        return used.total() < MAX_TRACKS_PER_CONNECTION and (is_free or fits(planned[index] + Counter([kind])))

    def release(track: Track) -> int | None:
        later.remove(track)
        held[track.connection, track.kind] -= 1
        return track.connection

    def make_room(kind: str) -> int | None:
        if displaced := next((track for track in reversed(later) if track.kind == kind), None):
            return release(displaced)
        for index in indices:
            if taken[index].total() < MAX_TRACKS_PER_CONNECTION and fits(taken[index] + Counter([kind])):
                for track in [track for track in later if track.connection == index]:
                    release(track)
                plan.replaced.add(index)
                planned[index] = taken[index].copy()
                return index
        return None

    for track in tracks[:count]:
        if later and later[0] is track:
            index = release(track)
        else:
            index = next((index for index in indices if has_room(index, track.kind)), None)
            index = make_room(track.kind) if index is None else index
        if index is None:
            plan.missing[track.id] = "sdpBytes"
            continue
        plan.connections[track.id] = index
        taken[index][track.kind] += 1
        planned[index][track.kind] = max(planned[index][track.kind], taken[index][track.kind] + held[index, track.kind])
    return plan
