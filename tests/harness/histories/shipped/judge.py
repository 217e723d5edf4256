"""Judge of the clients' laws, from what their programs have seen.

1. If a node that has the seat is reachable for 2 s within the grace period, the client resumes, as the same person and with all
   that its first connection had.
2. Once faults stop, every pair of peers is connected with all its tracks, or both have a problem that names the cause. No
   failure of one negotiation stops later ones.
3. Requests that succeed take effect in the order of their calls.
4. A value arrives as it was sent, or its call fails. A failed call ends nothing else.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from harness.histories.shipped.history import Entry

CAUSE: Final = "the description is unusable"
"""Message with which the models refuse a description."""
TRANSIT_SECONDS: Final = 0.2
"""Longest time by which a reply can precede the event of its request at another client."""


class Violation(NamedTuple):
    law: int
    time: float
    text: str


def judge(entries: Sequence[Entry]) -> list[Violation]:
    checks = _judge_seats, _judge_tracks, _judge_order, _judge_values, _judge_failures
    return sorted(violation for check in checks for violation in check(entries))


def _named(entries: Sequence[Entry], *names: str) -> list[Entry]:
    return [entry for entry in entries if entry.name in names]


def _judge_seats(entries: Sequence[Entry]) -> Iterator[Violation]:
    peers: dict[str, str] = {}
    forfeited: set[str] = set()
    for time, person, name, details in _named(entries, "joined", "resumed", "may lose seat", "fault"):
        if name == "fault":
            forfeited.clear()
        elif name == "may lose seat":
            forfeited.add(person)
        else:
            if {details["identity"], details["name"], details["seat"]} != {person}:
                yield Violation(1, time, f"{person} has returned as {details}")
            if peers.get(person, details["peer"]) != details["peer"] and person not in forfeited:
                yield Violation(1, time, f"{person} has lost the seat")
            peers[person] = details["peer"]


def missing_tracks(entries: Sequence[Entry]) -> list[str]:
    """Return a text for each track whose frame of the last audit has not arrived."""
    start = max(index for index, entry in enumerate(entries) if entry.name == "audit")
    frames = {
        (entry.person, entry.details["sender"], entry.details["picture"]) for entry in _named(entries[start:], "frame")
    }
    warned = {entry.person for entry in _named(entries, "problem") if CAUSE in entry.details["error"]}
    accepted = warned if entries[start].details["accepts_problems"] else set()
    return [
        f"{receiver} lacks track {picture % 4} of {sender}"
        for _, sender, _, details in _named(entries, "publishes")
        for picture in details["pictures"]
        for _, receiver, _, _ in _named(entries, "joins")
        if receiver != sender and (receiver, sender, picture) not in frames and not {sender, receiver} <= accepted
    ]


def _judge_tracks(entries: Sequence[Entry]) -> Iterator[Violation]:
    for index, entry in enumerate(entries):
        if entry.name == "settled" and (missing := missing_tracks(entries[:index])):
            yield Violation(2, entry.time, ", ".join(missing))


def _by_call(entries: Sequence[Entry], name: str) -> dict[int, Entry]:
    return {entry.details["call"]: entry for entry in _named(entries, name)}


def _successes(entries: Sequence[Entry]) -> dict[int, Entry]:
    return {call: entry for call, entry in _by_call(entries, "returned").items() if "error" not in entry.details}


def _incomplete_snapshots(entries: Sequence[Entry]) -> list[Entry]:
    """Return the snapshots whose receivers were told of a new session, or that messages may be missing."""
    notices = {
        (person, time)
        for time, person, name, details in _named(entries, "joined", "resumed")
        if name == "joined" or details["may_lack_messages"]
    }
    return [entry for entry in _named(entries, "snapshot") if (entry.person, entry.time) in notices]


def _judge_order(entries: Sequence[Entry]) -> Iterator[Violation]:
    """Compare the order of effects with that of the calls. An incomplete snapshot orders attributes only among themselves."""
    calls, successes = _by_call(entries, "called"), _successes(entries)
    snapshots = {(entry.person, entry.time) for entry in _incomplete_snapshots(entries)}
    latest: dict[tuple[str, str, str], int] = defaultdict(int)
    for time, receiver, _, details in _named(entries, "effect"):
        call = details["call"]
        sender, action = calls[call].person, calls[call].details["action"]
        if call not in successes or receiver == sender:
            continue
        is_update = action == "update"
        sequences = ["attributes"] * is_update + ["events"] * (not is_update or (receiver, time) not in snapshots)
        before = max(latest[receiver, sender, sequence] for sequence in sequences)
        if call < before or (call == before and not is_update):
            yield Violation(3, time, f"{receiver} gets call {call} ({action}) of {sender} after call {before}")
        else:
            latest |= {(receiver, sender, sequence): call for sequence in sequences}


def _judge_values(entries: Sequence[Entry]) -> Iterator[Violation]:
    """Check that values arrive unchanged. Only a snapshot with a notice excuses messages that its receiver has missed."""
    calls, sent, arrived = _by_call(entries, "called"), _by_call(entries, "sent"), set()
    for time, receiver, _, details in _named(entries, "effect"):
        arrived.add((receiver, call := details["call"]))
        if call in sent and details["value"] != (value := sent[call].details["value"]):
            yield Violation(4, time, f"{receiver} gets {details['value']} in place of {value} (call {call})")
    snapshots = _incomplete_snapshots(entries)
    for call, success in _successes(entries).items():
        for receiver in calls[call].details["to"] if call in sent else ():
            if (receiver, call) not in arrived and not any(
                person == receiver and calls[call].time <= time and details["since"] <= success.time + TRANSIT_SECONDS
                for time, person, _, details in snapshots
            ):
                yield Violation(
                    4, success.time, f"call {call} of {success.person} succeeds, but never reaches {receiver}"
                )


def _judge_failures(entries: Sequence[Entry]) -> Iterator[Violation]:
    returned = _by_call(entries, "returned")
    for call, (time, person, _, details) in _by_call(entries, "called").items():
        error = returned[call].details.get("error") if call in returned else "no result"
        if details["must_succeed"] and error:
            yield Violation(4, time, f"the ordinary call {call} of {person} fails: {error}")
    for time, person, name, details in _named(entries, "closed", "crash"):
        is_after_value = any(
            entry.person == person and 0 <= time - entry.time < 1 for entry in _named(entries, "odd value")
        )
        law = 4 if is_after_value or name == "crash" else 1
        yield Violation(
            law, time, f"{person} {'is closed' if name == 'closed' else 'has an uncaught error'}: {details['error']}"
        )
