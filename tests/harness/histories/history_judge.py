"""Judge that compares a `History` with the promises of docs/guarantees.md, and counts the losses that it excuses."""

import math
from collections import Counter
from collections.abc import Iterator
from itertools import combinations, permutations
from typing import Final, NamedTuple

from harness.histories.history import DEFAULTS, Audit, History, Request, Seen
from harness.histories.history_excuses import (
    Excuse,
    excuse_by_crashes,
    excuse_copy_after_snapshot,
    excuse_late_message,
    excuse_lost_message,
    excuse_lost_session,
    was_overruled,
)

SPREAD_SECONDS: Final = 1.0
"""Time after its acknowledgement from which a rule must survive any fault."""


class Violation(NamedTuple):
    kind: str
    detail: str


class Verdict(NamedTuple):
    violations: list[Violation]
    excuses: Counter[Excuse]
    """Number of decisions, sessions and deliveries of messages that each excuse has covered."""


def judge(*histories: History) -> Verdict:
    checks = (
        _failed_probes,
        _lost_sessions,
        _lost_decisions,
        _minority_decisions,
        _strangers,
        _banned_visitors,
        _intruders,
        _two_holders,
        _falling_numbers,
        _ambiguous_event_ids,
        _repeated_event_ids,
        _lost_messages,
        _repeated_messages,
        _reordered_messages,
    )
    findings = [finding for history in histories for check in checks for finding in check(history)]
    return Verdict(
        [finding for finding in findings if isinstance(finding, Violation)],
        Counter(finding for finding in findings if isinstance(finding, Excuse)),
    )


# --- sessions ---


def _failed_probes(history: History) -> Iterator[Violation]:
    for probe in history.probes:
        if probe.error is not None:
            yield Violation("no recovery", f"{probe.client} cannot {probe.key} at {probe.ended:.2f}: {probe.error}")


def _lost_sessions(history: History) -> Iterator[Violation | Excuse]:
    for client in history.listeners:
        for loss in history.session_losses(client):
            detail = f"{client} has {loss.name} at {loss.at:.2f}"
            yield excuse_lost_session(history, loss) or Violation("lost session", detail)


# --- decisions ---


def _lost_decisions(history: History) -> Iterator[Violation | Excuse]:
    for key in dict.fromkeys(key for audit in history.audits for key in audit.values):
        yield from _lost_decisions_about(history, key)


def _lost_decisions_about(history: History, key: str) -> Iterator[Violation | Excuse]:
    """Check that each audit finds the value of a decision that no acknowledged one has followed.

    A loss is judged at the first audit that shows the loss, so only the crashes since the previous audit can excuse it.
    """
    decisions = [decision for decision in history.decisions if decision.key == key]
    binding = [decision for decision in decisions if decision.error is None]
    previous = Audit(-math.inf, -math.inf, {})
    for audit in (audit for audit in history.audits if key in audit.values):
        value = audit.values[key]
        found = f"{key} is {value} at {audit.ended:.2f}"
        sources = [decision for decision in decisions if decision.value == value and decision.sent <= audit.ended]
        if not sources and value != DEFAULTS.get(key):
            yield Violation("lost decision", f"{found}, which nobody has decided")
            continue
        written_at = max((source.ended for source in sources), default=-math.inf)
        missing = [decision for decision in binding if written_at <= decision.sent and decision.ended <= audit.sent]
        for decision in missing:
            binding.remove(decision)
            detail = f"{found}, but {decision.client} set it to {decision.value} at {decision.sent:.2f}"
            excuse = _excuse_decision(history, decision, sources, previous, audit)
            yield excuse or Violation("lost decision", detail)
        previous = audit


def _excuse_decision(
    history: History, decision: Request, winners: list[Request], previous: Audit, audit: Audit
) -> Excuse | None:
    if was_overruled(history, decision, winners):
        return Excuse.OVERRULED
    if _is_spread_rule(history, decision):
        return None
    since = max(decision.sent, previous.sent) if decision.ended <= previous.sent else decision.sent
    return excuse_by_crashes(history, decision, since, audit.ended)


def _minority_decisions(history: History) -> Iterator[Violation]:
    """Check that with `refuse` at most one side acknowledges decisions, and no side beside one with most machines."""
    if history.partition != "refuse":
        return
    for split in history.splits:
        decisions = [
            decision
            for decision in history.decisions
            if decision.error is None and split.began <= decision.sent and decision.ended < split.ended
        ]
        large_sides = [side for side in split.sides if 2 * len(side) > split.machines]
        deciding_sides = [side for decision in decisions for side in split.sides if decision.home in side]
        majority = next(iter(large_sides + deciding_sides), frozenset())
        for decision in decisions:
            if any(decision.home in side for side in split.sides if side != majority):
                detail = f"{decision.home} has acknowledged {decision.key} at {decision.ended:.2f}"
                yield Violation("minority decision", f"{detail}, apart from {' '.join(sorted(majority))}")


def _is_spread_rule(history: History, decision: Request) -> bool:
    """Return whether a decision is a rule of the room that a healthy cluster has had the time to store at every node."""
    ends_with_session = decision.key in ("kick", "recording") or decision.key.startswith("note of ")
    return (decision.error, ends_with_session) == (None, False) and all(
        outage.ended <= decision.ended or decision.ended + SPREAD_SECONDS <= outage.began for outage in history.outages
    )


def _strangers(history: History) -> Iterator[Violation]:
    unlocks = [decision for decision in history.decisions if (decision.key, decision.value) == ("lock", False)]
    spread = (decision for decision in history.decisions if _is_spread_rule(history, decision))
    locks = [decision for decision in spread if (decision.key, decision.value) == ("lock", True)]
    for visit in history.visits:
        if visit.error is None and any(
            lock.ended < visit.sent and all(unlock.ended < lock.sent or unlock.sent > visit.ended for unlock in unlocks)
            for lock in locks
        ):
            yield Violation(
                "stranger", f"{visit.client} entered the locked room at {visit.ended:.2f} from {visit.home}"
            )


def _banned_visitors(history: History) -> Iterator[Violation]:
    banned_at = {ban.value: ban.ended for ban in history.decisions if (ban.key, ban.error) == ("ban", None)}
    for visit in history.visits:
        if visit.error is None and banned_at.get(visit.client, math.inf) < visit.sent:
            yield Violation("banned visitor", f"{visit.client} entered at {visit.ended:.2f} from {visit.home}")


def _intruders(history: History) -> Iterator[Violation]:
    for intrusion in history.intrusions:
        entered = f"{intrusion.visit.client} entered at {intrusion.visit.ended:.2f} despite {intrusion.exclusion}"
        if intrusion.has_stayed or not intrusion.was_told:
            yield Violation("intruder", f"{entered}, and {'has stayed' if intrusion.has_stayed else 'was not told'}")
        if intrusion.messages:
            yield Violation("intruder", f"{entered}, and got {' '.join(intrusion.messages)}")


# --- leases ---


def _two_holders(history: History) -> Iterator[Violation]:
    for one, other in combinations(history.grants, 2):
        begin, end = max(one.replied, other.replied), min(one.until, other.until)
        if one.lease == other.lease and one.client != other.client and begin < end:
            detail = f"{one.client} and {other.client} hold {one.lease} from {begin:.2f} to {end:.2f}"
            yield Violation("two holders", detail)


def _falling_numbers(history: History) -> Iterator[Violation]:
    """Compare grants whose order the clients know: one was requested after the other's reply, or held after it."""
    for earlier, later in permutations(history.grants, 2):
        if earlier.lease != later.lease or later.number > earlier.number:
            continue
        is_ordered = earlier.replied < later.sent or earlier.replied < earlier.until <= later.replied < later.until
        if later.number == earlier.number:
            is_wrong = later.client != earlier.client and earlier.replied <= later.replied
        else:
            is_wrong = is_ordered
        if is_wrong:
            got = f"{later.client} got {later.number} for {later.lease} at {later.replied:.2f}"
            yield Violation("falling number", f"{got}, after {earlier.client} got {earlier.number}")


# --- events and messages ---


def _ambiguous_event_ids(history: History) -> Iterator[Violation]:
    first: dict[tuple[int, int], Seen] = {}
    for seen in history.seen:
        # A participant gets `youRole` or `youMuted` under the number of the event that the others get.
        if seen.id is not None and not seen.name.startswith("you"):
            other = first.setdefault(seen.id, seen)
            # Each client decides for itself whether a message is late.
            if (other.name, other.params | {"late": None}) != (seen.name, seen.params | {"late": None}):
                detail = f"{seen.id} is {other.name} {other.params} and {seen.name} {seen.params}"
                yield Violation("ambiguous event id", detail)


def _repeated_event_ids(history: History) -> Iterator[Violation]:
    uses = Counter((seen.client, seen.id) for seen in history.seen if seen.id is not None)
    for (client, id), count in uses.items():
        if count > 1:
            yield Violation("repeated event id", f"{client} got {count} events with the id {id}")


def _lost_messages(history: History) -> Iterator[Violation | Excuse]:
    for client in history.listeners:
        received = {seen.params["id"] for seen in history.seen if (seen.client, seen.name) == (client, "message")}
        for message in history.messages:
            if message.error is None and message.client != client and message.key not in received:
                detail = f"{client} lacks {message.key}, sent at {message.sent:.2f}"
                yield excuse_lost_message(history, message, client) or Violation("lost message", detail)


def _repeated_messages(history: History) -> Iterator[Violation | Excuse]:
    for client in history.listeners:
        received, since_snapshot = set(), set()
        for seen in (seen for seen in history.seen if seen.client == client):
            if seen.name == "rejoined" or (seen.name == "resumed" and seen.params.get("snapshot")):
                since_snapshot.clear()
            elif seen.name == "message":
                if (id := seen.params["id"]) in received:
                    excuse = None if id in since_snapshot else excuse_copy_after_snapshot(history, seen)
                    yield excuse or Violation("repeated message", f"{client} got {id} again at {seen.at:.2f}")
                received.add(id)
                since_snapshot.add(id)


def _reordered_messages(history: History) -> Iterator[Violation | Excuse]:
    """Check that a message is marked as late exactly if a newer one of its sender has arrived, and that a fault explains this."""
    for client in history.listeners:
        awaited = {message.key: message for message in history.messages if message.client != client}
        newest: dict[str, Request] = {}
        unordered: set[str] = set()
        """Senders of a message without a reply, which may have taken effect after any later one."""
        for seen in (seen for seen in history.seen if (seen.client, seen.name) == (client, "message")):
            if (message := awaited.pop(seen.params["id"], None)) is None:
                continue
            newer, is_marked = newest.get(message.client, message), seen.params.get("late", False)
            if message.error is not None:
                unordered.add(message.client)
            got = f"{client} got {message.key} at {seen.at:.2f}"
            if newer.sent <= message.sent:
                newest[message.client] = message
                if is_marked and message.client not in unordered:
                    yield Violation("wrong late mark", f"{got}, and nothing newer before")
            elif message.error is None:
                excuse = excuse_late_message(history, message, seen) if is_marked else None
                kind = "needlessly late message" if is_marked else "reordered message"
                yield excuse or Violation(kind, f"{got}, after {newer.key}")
