"""Losses that docs/guarantees.md permits, and the evidence that a history must have for each."""

import math
from collections import Counter
from enum import Enum
from itertools import pairwise
from typing import Final

from harness.histories.history import DISCONNECTIONS, Crash, History, Outage, Request, Seen
from palaver.cluster.links.port import HEARTBEAT_SECONDS, SILENCE_SECONDS
from palaver.settings import Settings

GRACE_SECONDS: Final = Settings().rooms.grace_ms / 1000
REPLICATION_SECONDS: Final = 3.0
"""Time after a crash in which a room may still lack a new replica: the link timeout, the takeover and the transfer."""
MIN_DETECTION_SECONDS: Final = SILENCE_SECONDS - 2 * HEARTBEAT_SECONDS
"""Time after the start of a partition before which no node can know that it is alone."""
MAX_DETECTION_SECONDS: Final = 2.0
"""Time after the start of a partition by which a node must know that it is alone."""
TRANSIT_SECONDS: Final = 0.5
"""Time in which an acknowledged message must reach the successor and the clients of a healthy cluster."""


class Excuse(Enum):
    """Reason why a loss breaks no promise. The value is the text of docs/guarantees.md that permits the loss."""

    OVERRULED = "With `serve`, the stricter one stays if different authors have changed a right."
    LONE_NODE_DIED = "An owner that reaches no other node answers alone."
    BOTH_COPIES_DIED = "If a room's owner and successor fail together, the room restarts with only its rules."
    SESSION_EXPIRED = (
        "A session may expire once its client, or the node at which it resumes, has been cut off for `rooms.grace_ms`."
    )
    UNREPLICATED_MESSAGE = (
        "The reply to a message waits for no other node, so the message is lost if its owner is cut off and then dies."
    )
    RECENT_CHANGE = "Other recent changes can be lost, so clients resume with a snapshot."
    BETWEEN_SESSIONS = "A client that joins again gets only those missed messages that have `keep`."
    COPY_AFTER_SNAPSHOT = "After a partition, stall or power loss, a message may arrive again behind a snapshot."
    COPY_AFTER_CLOSED_CHAT = (
        "A closed chat delays the copy until the chat opens, because its sender repeats the message only then."
    )
    LATE_AFTER_REJOIN = "The sender or the receiver has lost its session, and joined again."


def describe_excuses(counts: Counter[Excuse]) -> str:
    """Return a line for each excuse, with the number of losses that the excuse has covered."""
    return "\n".join(f"{counts[excuse]:7}  {excuse.value}" for excuse in Excuse)


def was_overruled(history: History, decision: Request, winners: list[Request]) -> bool:
    """Return whether another client's decision has won, and an event names this decision or one that has replaced it."""
    return history.partition == "serve" and any(
        (loser.client, loser.key, loser.value) in history.overruled
        and any(won.client != loser.client for won in winners)
        for loser in history.decisions
        if loser.key == decision.key and loser.ended >= decision.sent
    )


def excuse_by_crashes(history: History, request: Request, since: float, until: float) -> Excuse | None:
    """Return how the crashes between `since` and `until` may have destroyed all copies of an acknowledged change."""
    crashes = [crash for crash in history.crashes if since <= crash.at <= until]
    if any(_was_answered_alone(history, request, crash) for crash in crashes):
        return Excuse.LONE_NODE_DIED
    if any(_has_destroyed_room(history, crash) for crash in crashes):
        return Excuse.BOTH_COPIES_DIED
    return None


def excuse_lost_session(history: History, loss: Seen) -> Excuse | None:
    outage = history.outage_at(loss.at)
    if outage is None or loss.name == "closed":
        return None
    if excuse := excuse_by_crashes(history, _last_join(history, loss), outage.began, loss.at):
        return excuse
    if min(loss.at, outage.repaired + REPLICATION_SECONDS) - _absent_since(history, loss) >= GRACE_SECONDS:
        return Excuse.SESSION_EXPIRED
    return None


def excuse_lost_message(history: History, message: Request, client: str) -> Excuse | None:
    for loss in history.session_losses(client):
        if message.sent <= loss.at and _apart_since(history, loss) <= message.ended + TRANSIT_SECONDS:
            return Excuse.BETWEEN_SESSIONS
    for crash in (crash for crash in history.crashes if message.sent <= crash.at):
        if crash.is_power_loss and crash.at <= message.ended + TRANSIT_SECONDS:
            return Excuse.RECENT_CHANGE
        is_early = -TRANSIT_SECONDS <= message.ended - crash.split_at <= MAX_DETECTION_SECONDS
        if _was_answered_alone(history, message, crash) or (is_early and crash.is_last and message.home in crash.side):
            return Excuse.UNREPLICATED_MESSAGE
    return None


def excuse_late_message(history: History, message: Request, arrival: Seen) -> Excuse | None:
    """Excuse a message that has arrived after a newer one of its sender, and is marked as late."""
    losses = [*history.session_losses(message.client), *history.session_losses(arrival.client)]
    return Excuse.LATE_AFTER_REJOIN if any(message.sent <= loss.at <= arrival.at for loss in losses) else None


def excuse_copy_after_snapshot(history: History, copy: Seen) -> Excuse | None:
    """Excuse a repeated message unless the cluster was healthy, or has only had processes killed."""
    if (outage := history.outage_at(copy.at)) is not None:
        return Excuse.COPY_AFTER_SNAPSHOT if _may_lose_messages(history, outage, copy.at) else None
    request = next((message for message in history.messages if message.key == copy.params["id"]), None)
    if request is None or "firstAt" not in copy.params or (outage := history.outage_at(request.ended)) is None:
        return None
    changes = [one for one in history.decisions if one.key == "chat" and one.sent <= copy.at]
    was_closed = any(one.value == "moderators" and one.sent <= outage.ended for one in changes)
    has_opened = any(one.value != "moderators" and one.ended > outage.ended for one in changes)
    is_delayed = was_closed and has_opened and _may_lose_messages(history, outage, outage.ended)
    return Excuse.COPY_AFTER_CLOSED_CHAT if is_delayed else None


def _may_lose_messages(history: History, outage: Outage, until: float) -> bool:
    """Return whether an outage has had other faults than killed processes."""
    crashes = [crash for crash in history.crashes if outage.began <= crash.at <= until]
    has_split = any(outage.began <= split.began <= until for split in history.splits)
    return has_split or not crashes or any(crash.is_power_loss for crash in crashes)


def _was_answered_alone(history: History, request: Request, crash: Crash) -> bool:
    """Return whether a side that knew of its isolation has acknowledged a request, and has ended with this crash."""
    is_meanwhile = crash.split_at + MIN_DETECTION_SECONDS <= request.ended <= crash.at + TRANSIT_SECONDS
    if not (is_meanwhile and crash.is_last and request.home in crash.side):
        return False
    # With `refuse`, a lone machine is a majority only as the voter of a cluster of two.
    return history.partition == "serve" or any(
        split.began <= crash.at <= split.ended and split.machines == 2 for split in history.splits
    )


def _has_destroyed_room(history: History, crash: Crash) -> bool:
    """Return whether a crash may have hit the last copy of the room, and no session has survived the crash."""
    is_second = any(
        later is crash and later.at - earlier.at < REPLICATION_SECONDS for earlier, later in pairwise(history.crashes)
    )
    outage = history.outage_at(crash.at)
    if outage is None or not (is_second or (crash.is_last and not crash.side)):
        return False
    return all(
        any(outage.began <= loss.at <= outage.ended for loss in history.session_losses(client))
        for client in history.listeners
    )


def _last_join(history: History, loss: Seen) -> Request:
    """Return the last join or resume of a lost session. Its reply had the only ticket with which the client can resume."""
    for seen in reversed(history.seen):
        if seen.client == loss.client and seen.at < loss.at and seen.name in ("resumed", "rejoined"):
            return Request(seen.client, "join", None, seen.at, seen.at, None, seen.params["at"])
    return Request(loss.client, "join", None, -math.inf, -math.inf, None)


def _apart_since(history: History, loss: Seen) -> float:
    """Return the earliest time from which a lost session may have missed messages, also those of a partition's other side."""
    joined_at = _last_join(history, loss).ended
    splits = [split.began for split in history.splits if split.began <= joined_at <= split.ended + TRANSIT_SECONDS]
    return min([_absent_since(history, loss), *splits])


def _absent_since(history: History, loss: Seen) -> float:
    """Return the earliest time from which a client may have been out of its room's reach until the loss of its session."""
    joined_at = _last_join(history, loss).ended
    disconnections = [seen.at for seen in history.seen if seen.client == loss.client and seen.name in DISCONNECTIONS]
    disconnected_at = min([loss.at, *(at for at in disconnections if at >= joined_at)])
    outage = history.outage_at(disconnected_at)
    return disconnected_at if outage is None else max(joined_at, outage.began)
