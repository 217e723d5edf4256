"""Journal of recent cluster events, for monitoring, and the entries that each event has in the journal and the log."""

import logging
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec import Struct

from palaver.core import events
from palaver.core.join_status import CLOCKS_DIFFER, explain_problem

MAX_ENTRIES: Final = 1_000
"""Number of recent cluster events that the journal keeps. Each takes about 500 bytes."""

LogEntry = tuple[int, str, str, dict[str, Any]]
"""Entry for the log and the event journal: log level, event kind, message, and structured fields."""

_CREDENTIALS: Final = (
    "correct cluster.name, cluster.secret, this node's invitation (`palaver cluster invite`), "
    "or the seed's cluster.keys"
)
_PROBLEM_STATUSES = frozenset({"unreachable", "dead", "banned"})


class JournalEntry(Struct, frozen=True):
    """Event of the cluster. `number` increases by one with each entry, starting at 1. `time` is Unix time in seconds."""

    number: int
    time: float
    kind: str
    facts: Mapping[str, Any]


class EventJournal:
    """Ring buffer of recent cluster events."""

    def __init__(self, bound: int = MAX_ENTRIES) -> None:
        self._entries: deque[JournalEntry] = deque(maxlen=bound)
        self._next = 1

    def add(self, time: float, kind: str, facts: Mapping[str, Any]) -> None:
        self._entries.append(JournalEntry(self._next, time, kind, facts))
        self._next += 1

    def after(self, number: int, limit: int) -> list[JournalEntry]:
        """Return the oldest entries with a number greater than `number`, at most `limit`."""
        return [entry for entry in self._entries if entry.number > number][:limit]


def log_entries(event: events.Event) -> Iterator[LogEntry]:  # noqa: PLR0912
    """Yield the log entries for a cluster event, one for each changed member. Broadcasts and link offers are not logged."""
    match event:
        case events.ViewChanged(changes=changes):
            yield from map(_change_entry, changes)
        case events.Suspected(node_id=node, suspect=suspect):
            message = "a member does not answer this node" if suspect else "a member answers this node again"
            yield logging.DEBUG, "suspected" if suspect else "trusted", message, {"member": node}
        case events.BroadcastsLost(count=count):
            message = "broadcasts were lost, because this node was too slow or unreachable"
            yield logging.WARNING, "broadcastsLost", message, {"count": count}
        case events.DeliveryStalled(node_id=node, is_incoming=is_incoming):
            message = "broadcasts find no route between this node and a living member"
            yield logging.WARNING, "deliveryStalled", message, {"member": node, "incoming": is_incoming}
        case events.PartitionSuspected(unreachable=unreachable, members=members):
            message = "a partition is suspected: no member is declared dead"
            fields = {"unreachable": unreachable, "members": members}
            yield logging.WARNING, "partitionSuspected", message, fields
        case events.PartitionEnded():
            yield logging.INFO, "partitionEnded", "the partition has ended", {}
        case events.Hidden():
            yield logging.INFO, "hidden", "the other members show this node as unreachable", {}
        case events.Unhidden():
            yield logging.INFO, "unhidden", "this node is no longer hidden", {}
        case events.Paused(seconds=seconds):
            yield logging.WARNING, "paused", "the process has stalled", {"seconds": round(seconds, 3)}
        case events.Blocked(seconds=seconds):
            yield logging.WARNING, "blocked", "the event loop is blocked", {"seconds": round(seconds, 3)}
        case events.Unblocked(seconds=seconds):
            yield logging.INFO, "unblocked", "the event loop runs again", {"seconds": round(seconds, 3)}
        case events.Equivocation(node_id=node):
            message = "a member has signed two conflicting records"
            yield logging.ERROR, "equivocation", message, {"member": node}
        case events.IdentityConflict():
            yield logging.ERROR, "identityConflict", "another process uses this node's key", {}
        case events.Refused(node_id=node, why=why) if why != CLOCKS_DIFFER:  # the health issue `clock` covers that
            yield logging.WARNING, "refused", "a node was refused admission", {"member": node, "why": why}
        case events.Joined():
            yield logging.INFO, "joined", "found the cluster", {}
        case events.Alone():
            yield logging.WARNING, "alone", "no seed or earlier member has answered; alone, trying again", {}
        case events.JoinProblem(why=why, seed=seed):
            explanation = explain_problem(event, advertise="cluster.advertise", credentials=_CREDENTIALS)
            level, message = (logging.INFO, "has ended") if why == "ended" else (logging.WARNING, "was found")
            facts = {"why": why, "seed": seed, "explanation": explanation}
            yield level, "joinProblem", f"a problem with a seed {message}", facts
        case events.LogFailed(why=why):
            yield logging.ERROR, "logFailed", "the membership cannot be written to the disk", {"why": why}
        case events.Stopped(why="banned"):
            message = "an authority has banned this node: it needs a new key to be a member"
            yield logging.ERROR, "stopped", message, {"acknowledged": 0, "why": "banned"}
        case events.Stopped(acknowledged=acknowledged, why=why):
            message = "this node is no longer a member of the cluster"
            yield logging.INFO, "stopped", message, {"acknowledged": acknowledged, "why": why}


def _change_entry(change: events.MemberChange) -> LogEntry:
    fields = {
        "member": change.node_id,
        "before": change.before,
        "after": change.after,
        "incarnation": change.incarnation,
    }
    if change.before == change.after:
        return logging.DEBUG, "updated", "a member has changed its record", fields
    if change.after is None:
        return logging.DEBUG, "forgotten", "a member was forgotten", fields
    level = logging.WARNING if change.after in _PROBLEM_STATUSES else logging.INFO
    verb = "has" if change.after == "left" else "is"
    return level, change.after, f"a member {verb} {change.after}", fields
