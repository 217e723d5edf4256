"""Choice of the publisher that a WHEP player shows. All players with the same URL make the same choice."""

from collections.abc import Iterable, Mapping, Sequence

from palaver.protocol import events
from palaver.protocol.methods.producer import ProducerInfo
from palaver.records.invitations import invitation_of

Producer = ProducerInfo | events.ProducerAdded


def rank_of(identity: str, names: Sequence[str]) -> int | None:
    """Return the index of the first name that is a participant's identity or the id of its invitation, or None.

    Display names do not count, because participants can change their own.
    """
    own_names = identity, invitation_of(identity)
    return next((rank for rank, name in enumerate(names) if name in own_names), None)


def select_producers(
    available: Iterable[Producer], sections: Mapping[str, int], ranks: Mapping[str, int] | None = None
) -> list[str]:
    """Return the ids of the producers that a player should receive. `available` must be ordered by age, the oldest first.

    `sections` is the number of the player's media sections by kind. Each selected participant contributes the newest video and
    one audio track. With `ranks` (by peer id), only those participants are selected, the lowest rank first. Otherwise
    participants with video and audio come first, in the order in which they began to send both.
    """
    tracks_of: dict[str, dict[str, str]] = {}
    complete_since: dict[str, int] = {}
    for position, producer in enumerate(available):
        if producer.kind not in sections or (ranks is not None and producer.peer not in ranks):
            continue
        tracks = tracks_of.setdefault(producer.peer, {})
        if producer.kind not in tracks:
            complete_since[producer.peer] = position
        if producer.source != "screenAudio" or "audio" not in tracks:
            tracks[producer.kind] = producer.id

    def order(peer: str) -> tuple[int, bool, int, int]:
        tracks = tracks_of[peer]
        return 0 if ranks is None else ranks[peer], "video" not in tracks, -len(tracks), complete_since[peer]

    return [
        tracks_of[peer][kind]
        for place, peer in enumerate(sorted(tracks_of, key=order))
        for kind in ("video", "audio")
        if kind in tracks_of[peer] and place < sections[kind]
    ]
