"""History of a room's owners, and the gaps that takeovers from lost owners leave in the numbers of its events."""

from itertools import pairwise
from typing import Final

MAX_TAKEOVERS: Final = 8
"""Maximum number of ownership changes that a room remembers. Two copies that diverged before these have no known common event."""

TAKEOVER_SEQ_GAP: Final = 1 << 20
"""Minimum gap that a room's new owner leaves in event numbers and fencing tokens, so that it never reuses unreplicated ones."""

REPEATS_LOG: Final = "/log"
"""Suffix of the id of a takeover that has repeated the whole event log after its gap. Release 0.3 repeats only chat messages."""

KEEPS_NUMBERS: Final = "/kept" + REPEATS_LOG
"""Suffix of the id of a takeover after a closed link. The repeated events keep their numbers, so clients need no snapshot."""

TermHistory = dict[str, int]
"""History of a room's owners: the last event number before each takeover by another node, by takeover id, oldest first. After a
partition, the histories of two copies show where their event logs diverged."""


def add_takeover(history: TermHistory, takeover_id: str, seq: int) -> TermHistory:
    """Return the term history extended by a takeover whose new owner continues the event log after `seq`."""
    return dict([*history.items(), (takeover_id, seq)][-MAX_TAKEOVERS:])


def has_final_gap(history: TermHistory) -> bool:
    """Return whether a copy of a room has moved to numbers that no owner has used yet."""
    return next(reversed(history), "").endswith(REPEATS_LOG)


def replayable_gaps(history: TermHistory) -> tuple[tuple[int, int], ...]:
    """Return the gaps across which events are replayed, oldest first: the last number before each, and the last one in it."""
    return tuple((last, after) for (id, last), (_, after) in pairwise(history.items()) if id.endswith(KEEPS_NUMBERS))


def last_common_seq(one: TermHistory, other: TermHistory) -> int:
    """Return the sequence number at which two copies of a room diverged, from their term histories; 0 if unknown."""
    common = one.keys() & other.keys()
    if not common:
        return 0
    diverging = ([seq for id, seq in history.items() if id not in common] for history in (one, other))
    return min((seqs[0] for seqs in diverging if seqs), default=0)


def is_unreplicated(history: TermHistory, seq: int) -> bool:
    """Return whether a sequence number was skipped at a takeover, so that only another owner of the room knew its event."""
    return any(
        last < seq <= (after if id.endswith(REPEATS_LOG) else last + TAKEOVER_SEQ_GAP)
        and last + TAKEOVER_SEQ_GAP <= after
        for (id, last), (_, after) in pairwise(history.items())
    )


def last_repeated(history: TermHistory, seq: int) -> int:
    """Return the event number after which a partition merge finds new chat messages: `seq`, advanced past any repeated ones.

    A node that takes over a room logs the recent events again under new numbers. A merge must not deliver these twice.
    """
    for last, after in pairwise(history.values()):
        if last <= seq and last + TAKEOVER_SEQ_GAP <= after:
            seq = max(seq, after)
    return renumber(history, seq)


def renumber(history: TermHistory, seq: int) -> int:
    """Return the number under which takeovers have repeated the event `seq`. An unreplicated event's number stays in no log."""
    for (id, last), (_, after) in pairwise(history.items()):
        if seq <= last and id.endswith(REPEATS_LOG):
            seq += after - last
    return seq
