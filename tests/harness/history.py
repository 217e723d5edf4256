"""History of what the clients of a room saw during faults, and the judge that compares it with the promises.

The judge knows the clients' requests, replies and events, and the injected faults. It knows nothing of owners or replicas, so
it serves simulated and real nodes alike. All times are seconds on one clock.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import combinations, permutations
from typing import Any, Final, Literal, NamedTuple

Partition = Literal["serve", "refuse"]

KINDS: Final = (
    "no recovery",
    "lost decision",
    "stranger",
    "two holders",
    "falling number",
    "ambiguous event id",
    "lost message",
    "repeated message",
)
"""Kinds of `Violation`."""
LOCK_SPREAD_SECONDS: Final = 1.0
"""Time after its acknowledgement from which a lock must survive any fault."""
REPLICATION_SECONDS: Final = 3.0
"""Time after a crash in which a room may still lack a new replica: the link timeout, the takeover and the transfer."""
UNCONFIRMED_SECONDS: Final = 2.0
"""Time before a power loss, or after the start of a partition, in which a message may be acknowledged, but not replicated."""
SESSION_LOSSES: Final = ("rejoined", "closed")
"""Names of `Seen` for a client that has lost its session."""
DEFAULTS: Final = {"lock": False, "role": "participant", "mute": False, "chat": "participants"}
"""Values of a new room by key. All other keys begin as None."""


@dataclass
class Request:
    client: str
    key: str
    """Subject of the decision, or the id of a message."""
    value: Any
    sent: float
    ended: float = math.inf
    error: str | None = "unanswered"
    """Why the request was not acknowledged, in which case it may or may not have taken effect."""
    home: str = ""
    """Machine at which the client got the reply."""


@dataclass
class Grant:
    """Successful claim of a lease. The client counts the lease as its own from `replied` to `until`."""

    client: str
    lease: str
    number: int
    sent: float
    replied: float
    until: float = -math.inf


class Seen(NamedTuple):
    """Event that a client has received, or a change of its connection."""

    at: float
    client: str
    name: str
    params: dict[str, Any]
    id: tuple[int, int] | None = None
    """Epoch and sequence number."""


class Crash(NamedTuple):
    at: float
    machine: str
    is_power_loss: bool = False
    is_last: bool = False
    """Whether the machine could reach no other running one."""
    side: frozenset[str] = frozenset()
    """Machines on the same side of a partition, including this one. Empty without a partition."""
    split_at: float = math.inf


class Violation(NamedTuple):
    kind: str
    detail: str


@dataclass
class History:
    room: str
    partition: Partition = "serve"
    machines: int = 3
    faults: list[tuple[float, str]] = field(default_factory=list)
    crashes: list[Crash] = field(default_factory=list)
    decisions: list[Request] = field(default_factory=list)
    messages: list[Request] = field(default_factory=list)
    grants: list[Grant] = field(default_factory=list)
    visits: list[Request] = field(default_factory=list)
    """Joins of strangers."""
    seen: list[Seen] = field(default_factory=list)
    listeners: list[str] = field(default_factory=list)
    """Clients that were in the room before the first message, and never leave."""
    overruled: list[tuple[str, str, Any]] = field(default_factory=list)
    """Author, key and value of each decision that the application was told of in `decision_overruled`."""
    final: dict[str, Any] | None = None
    """Values by key that a new client found after the repair, or None if it could not join or get a lease."""

    def has_lost_session(self, client: str, since: float = -math.inf) -> bool:
        return any(seen.name in SESSION_LOSSES and seen.client == client and seen.at >= since for seen in self.seen)

    def describe(self) -> str:
        """Return the history as text, without the events that merely repeat a request."""

        def outcome(request: Request) -> str:
            return f"{request.error or 'ok'} at {request.ended:.2f} from {request.home}"

        lines = [(at, f"*** {text}") for at, text in self.faults]
        lines += [(one.sent, f"{one.client} sets {one.key} = {one.value}: {outcome(one)}") for one in self.decisions]
        lines += [(one.sent, f"{one.client} sends {one.key}: {outcome(one)}") for one in self.messages]
        lines += [(one.sent, f"{one.client} tries to join: {outcome(one)}") for one in self.visits]
        for grant in self.grants:
            held = f", holds it until {grant.until:.2f}" if grant.until > grant.replied else ""
            lines.append(
                (grant.sent, f"{grant.client} claims {grant.lease}: {grant.number} at {grant.replied:.2f}{held}")
            )
        lines += [
            (seen.at, f"{seen.client}: {seen.name} {seen.params or ''}")
            for seen in self.seen
            if seen.name in ("disconnected", "resumed", *SESSION_LOSSES)
        ]
        body = (f"{at:7.2f}  {text}" for at, text in sorted(lines, key=lambda line: line[0]))
        return "\n".join([f"room {self.room}", *body, f"overruled: {self.overruled}", f"final: {self.final}"])


def judge(history: History) -> list[Violation]:
    """Return every broken promise of a history."""
    checks = (_lost_decisions, _two_holders, _falling_numbers, _strangers, _ambiguous_event_ids, _message_faults)
    return [violation for check in checks for violation in check(history)]


# --- decisions ---


def _lost_decisions(history: History) -> Iterator[Violation]:
    """Check that each key ends with the value of a decision that no acknowledged one has followed."""
    if history.final is None:
        yield Violation("no recovery", "a new client cannot join, or gets no lease, after the repair")
        return
    for key, value in history.final.items():
        decisions = [decision for decision in history.decisions if decision.key == key]
        sources = [decision for decision in decisions if decision.value == value]
        written_at = max((source.ended for source in sources), default=-math.inf)
        if not sources and value != DEFAULTS.get(key):
            yield Violation("lost decision", f"{key} is {value}, which nobody has decided")
            continue
        missing = [
            decision
            for decision in decisions
            if decision.error is None
            and decision.sent > written_at
            and not _was_overruled(history, decision, sources)
            and (_is_spread_lock(history, decision) or not _died_with_its_copies(history, decision))
        ]
        if missing:
            last = missing[-1]
            detail = f"{key} is {value}, but {last.client} set it to {last.value} at {last.sent:.2f}"
            yield Violation("lost decision", detail)


def _was_overruled(history: History, decision: Request, winners: list[Request]) -> bool:
    """Return whether another client's decision has won, and an event names this decision or one that has replaced it."""
    return history.partition == "serve" and any(
        (loser.client, loser.key, loser.value) in history.overruled
        and any(won.client != loser.client for won in winners)
        for loser in history.decisions
        if loser.key == decision.key and loser.ended >= decision.sent
    )


def _died_with_its_copies(history: History, request: Request) -> bool:
    for crash in history.crashes:
        if crash.at < request.sent:
            continue
        may_serve = history.partition == "serve" or 2 * len(crash.side) >= history.machines
        if crash.is_last and may_serve and request.home in crash.side and request.ended >= crash.split_at:
            return True
        is_second = any(
            0 <= crash.at - other.at < REPLICATION_SECONDS for other in history.crashes if other is not crash
        )
        # A room that has lost both copies has lost its sessions, too.
        if (is_second or (crash.is_last and not crash.side)) and history.has_lost_session(request.client, request.sent):
            return True
    return False


def _is_spread_lock(history: History, decision: Request) -> bool:
    first_fault = min((at for at, _ in history.faults), default=math.inf)
    is_lock = (decision.key, decision.value, decision.error) == ("lock", True, None)
    return is_lock and decision.ended + LOCK_SPREAD_SECONDS <= first_fault


def _strangers(history: History) -> Iterator[Violation]:
    unlocks = [decision for decision in history.decisions if (decision.key, decision.value) == ("lock", False)]
    locks = [decision for decision in history.decisions if _is_spread_lock(history, decision)]
    for visit in history.visits:
        if visit.error is None and any(
            lock.ended < visit.sent and all(unlock.ended < lock.sent or unlock.sent > visit.ended for unlock in unlocks)
            for lock in locks
        ):
            yield Violation(
                "stranger", f"{visit.client} entered the locked room at {visit.ended:.2f} from {visit.home}"
            )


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
            if (other.name, other.params) != (seen.name, seen.params):
                detail = f"{seen.id} is {other.name} {other.params} and {seen.name} {seen.params}"
                yield Violation("ambiguous event id", detail)


def _message_faults(history: History) -> Iterator[Violation]:
    """Check that each client that has kept its session got each acknowledged message once.

    A client that changes sides may get a message again after its snapshot. Palaver's clients drop such a copy by its id.
    """
    for client in history.listeners:
        if history.has_lost_session(client):
            continue
        received, since_snapshot = set(), set()
        for seen in (seen for seen in history.seen if seen.client == client):
            if seen.name == "resumed" and seen.params.get("snapshot"):
                since_snapshot.clear()
            elif seen.name == "message":
                if (id := seen.params["id"]) in since_snapshot:
                    yield Violation("repeated message", f"{client} got {id} again at {seen.at:.2f}")
                received.add(id)
                since_snapshot.add(id)
        for message in history.messages:
            is_due = message.error is None and message.client != client
            if is_due and message.key not in received and not _may_be_lost(history, message):
                yield Violation("lost message", f"{client} lacks {message.key}, sent at {message.sent:.2f}")


def _may_be_lost(history: History, message: Request) -> bool:
    """Return whether a message, whose reply waits for no other node, may have died with the only node that had it."""
    return _died_with_its_copies(history, message) or any(
        (crash.is_power_loss and crash.at <= message.ended + UNCONFIRMED_SECONDS)
        or (crash.is_last and message.home in crash.side and 0 <= message.ended - crash.split_at <= UNCONFIRMED_SECONDS)
        for crash in history.crashes
        if message.sent <= crash.at
    )
