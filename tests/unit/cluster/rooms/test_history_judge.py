"""The judge of histories finds each kind of violation, and accepts only the exceptions that the promises name."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from harness.histories.history import Audit, Crash, Grant, History, Outage, Request, Seen, Split
from harness.histories.history_excuses import Excuse
from harness.histories.history_judge import judge


def findings(history: History | None = None, **parts: Any) -> list[str | Excuse]:
    """Return the kinds of a history's violations, and then its excuses."""
    verdict = judge(replace(history or History("room"), **parts))
    return [*(violation.kind for violation in verdict.violations), *verdict.excuses.elements()]


def audit(at: float = 30.0, **values: Any) -> Audit:
    return Audit(at, at + 0.1, values)


def acknowledged(client: str, key: str, value: Any, at: float, home: str = "a") -> Request:
    return Request(client, key, value, at, at + 0.1, None, home)


PROMOTION = acknowledged("host", "role", "presenter", 5.0)
CALL = History("room", outages=[Outage(3.0, 15.0, 31.0)], listeners=["host"])
LOST_PROMOTION = replace(CALL, decisions=[PROMOTION], audits=[audit(role="participant")])
REJOINED = Seen(9.0, "host", "rejoined", {"at": "b"})
BOTH_CRASHES = [Crash(6.0, "a"), Crash(7.0, "b")]
LONE_CRASH = Crash(7.0, "a", is_last=True, side=frozenset("a"), split_at=3.0)


@pytest.mark.parametrize("excuse", Excuse, ids=lambda excuse: excuse.name)
def test_each_excuse_is_a_sentence_of_the_guarantees(excuse: Excuse) -> None:
    page = (Path(__file__).parents[4] / "docs/guarantees.md").read_text("utf-8")
    assert excuse.value in " ".join(page.replace("**", "").split())


@pytest.mark.parametrize(
    ("other", "final", "is_lost"),
    [
        (acknowledged("host", "role", "observer", 1.0), "presenter", False),
        (acknowledged("host", "role", "observer", 1.0), "observer", True),
        (acknowledged("host", "role", "observer", 1.0), "participant", True),
        (acknowledged("host", "role", "observer", 1.0), "owner", True),
        (acknowledged("cohost", "role", "observer", 5.05), "observer", False),
        (acknowledged("cohost", "role", "observer", 5.05), "presenter", False),
        (Request("host", "role", "observer", 6.0, 21.0, "timeout"), "observer", False),
        (Request("host", "role", "observer", 6.0, 21.0, "timeout"), "presenter", False),
    ],
)
def test_the_audited_value_is_the_last_acknowledged_one_or_a_concurrent_one(
    other: Request, final: str, is_lost: bool
) -> None:
    assert findings(decisions=[PROMOTION, other], audits=[audit(role=final)])[:1] == ["lost decision"] * is_lost


def test_a_decision_may_be_overruled_only_by_another_author_with_an_event_and_with_serve() -> None:
    demotion = acknowledged("cohost", "role", "observer", 4.0)
    named = [("host", "role", "presenter")]
    history = History("room", decisions=[demotion, PROMOTION], overruled=named, audits=[audit(role="observer")])
    assert findings(history) == [Excuse.OVERRULED]
    assert findings(history, overruled=[("host", "mute", True)]) == ["lost decision"]
    assert findings(history, partition="refuse") == ["lost decision"]
    assert findings(history, decisions=[replace(demotion, client="host"), PROMOTION]) == ["lost decision"]


def test_a_loss_counts_once_even_if_a_later_audit_finds_the_decision_again() -> None:
    audits = [audit(at, role="participant") for at in (4.0, 5.05, 8.0, 9.0)] + [audit(role="presenter")]
    assert findings(LOST_PROMOTION, audits=audits) == ["lost decision"]
    assert findings(LOST_PROMOTION, audits=audits[:2]) == []


def test_a_decision_may_die_with_a_lone_node_that_may_serve() -> None:
    assert findings(LOST_PROMOTION, crashes=[LONE_CRASH]) == [Excuse.LONE_NODE_DIED]
    refusing = replace(LOST_PROMOTION, crashes=[LONE_CRASH], partition="refuse")
    assert findings(refusing, splits=[Split(3.0, [frozenset("a"), frozenset("b")])]) == [Excuse.LONE_NODE_DIED]
    assert "lost decision" in findings(refusing, splits=[Split(3.0, [frozenset("a"), frozenset("bc")])])
    for change in ({"split_at": 6.0}, {"split_at": 4.9}, {"at": 4.0}, {"side": frozenset("b")}):
        assert findings(LOST_PROMOTION, crashes=[LONE_CRASH._replace(**change)]) == ["lost decision"]


def test_a_crash_excuses_no_decision_that_an_audit_has_found_afterwards() -> None:
    audits = [audit(10.0, role="presenter"), audit(role="participant")]
    assert findings(LOST_PROMOTION, crashes=[LONE_CRASH], audits=audits) == ["lost decision"]


def test_decisions_and_sessions_may_die_with_both_copies_of_their_room() -> None:
    history = replace(LOST_PROMOTION, crashes=BOTH_CRASHES, seen=[REJOINED])
    assert findings(history) == [Excuse.BOTH_COPIES_DIED] * 2
    assert findings(history, seen=[]) == ["lost decision"]
    assert findings(history, listeners=["host", "survivor"]) == ["lost session", "lost decision"]
    for crashes in ([Crash(6.0, "a")], [Crash(4.0, "a"), Crash(8.0, "b")]):
        assert findings(history, crashes=crashes) == ["lost session", "lost decision"]


def test_a_session_may_die_with_a_lone_node_that_has_answered_its_resume() -> None:
    resumed = Seen(5.0, "host", "resumed", {"at": "a"})
    assert findings(CALL, crashes=[LONE_CRASH], seen=[resumed, REJOINED]) == [Excuse.LONE_NODE_DIED]
    for other in (resumed._replace(at=2.0), resumed._replace(at=8.0), resumed._replace(params={"at": "b"})):
        assert findings(CALL, crashes=[LONE_CRASH], seen=[other, REJOINED]) == ["lost session"]


def test_a_session_expires_only_in_a_fault_that_lasts_for_its_grace_period() -> None:
    disconnected, late = Seen(4.0, "host", "disconnected", {}), REJOINED._replace(at=14.0)
    assert findings(CALL, seen=[disconnected, late]) == [Excuse.SESSION_EXPIRED]
    assert findings(CALL, seen=[disconnected, REJOINED]) == ["lost session"]
    assert findings(CALL, seen=[disconnected, Seen(8.0, "host", "resumed", {"at": "a"}), late]) == ["lost session"]
    assert findings(CALL, seen=[disconnected, late._replace(name="closed")]) == ["lost session"]
    for outages in ([], [Outage(3.0, 5.0, 31.0)]):
        assert findings(CALL, seen=[disconnected, late], outages=outages) == ["lost session"]


@pytest.mark.parametrize(
    ("sides", "homes", "is_wrong"),
    [("ab cde", "c", False), ("ab cde", "a", True), ("ab cd", "ab", False), ("ab cd", "ac", True)],
)
def test_with_refuse_only_a_majority_acknowledges_decisions(sides: str, homes: str, is_wrong: bool) -> None:
    split = Split(4.0, [*map(frozenset, sides.split())], 6.0)
    history = History("room", "refuse", splits=[split], decisions=[replace(PROMOTION, home=home) for home in homes])
    assert findings(history) == ["minority decision"] * is_wrong
    assert findings(history, partition="serve") == []
    assert findings(history, splits=[replace(split, began=5.05)]) == []
    assert findings(history, splits=[replace(split, ended=5.05)]) == []


def test_no_crash_excuses_the_loss_of_a_lock_from_a_second_before_the_fault() -> None:
    lock, visit = acknowledged("host", "lock", True, 1.0), acknowledged("stranger", "join", None, 8.0)
    history = replace(
        CALL, crashes=BOTH_CRASHES, decisions=[lock], visits=[visit], seen=[REJOINED], audits=[audit(lock=False)]
    )
    session = Excuse.BOTH_COPIES_DIED
    assert findings(history) == ["lost decision", "stranger", session]
    assert findings(history, outages=[Outage(1.5)]) == [Excuse.BOTH_COPIES_DIED, session]
    assert findings(history, decisions=[lock, acknowledged("host", "lock", False, 2.0)]) == [session]
    assert findings(history, visits=[replace(visit, error="room_locked")], audits=[audit(lock=True)]) == [session]


def test_a_room_that_nobody_can_join_has_not_recovered() -> None:
    probe = acknowledged("an auditor", "join", None, 30.0)
    assert findings(probes=[probe, replace(probe, error="unavailable")]) == ["no recovery"]


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (Grant("ben", "wheel", 8, 2.0, 4.0, 6.0), []),
        (Grant("ben", "wheel", 8, 2.0, 3.9, 6.0), ["two holders"]),
        (Grant("ben", "floor", 1, 2.0, 3.0, 6.0), []),
        (Grant("ben", "wheel", 8, 2.0, 3.0), []),
        (Grant("ben", "wheel", 6, 2.0, 3.0), ["falling number"]),
        (Grant("ben", "wheel", 7, 5.0, 5.1), ["falling number"]),
        (Grant("ada", "wheel", 7, 5.0, 5.1, 6.0), []),
        (Grant("ben", "wheel", 6, 0.5, 5.0), []),
        (Grant("ben", "wheel", 6, 0.5, 5.0, 6.0), ["falling number"]),
    ],
)
def test_holders_follow_each_other_with_rising_numbers(second: Grant, expected: list[str]) -> None:
    assert findings(grants=[Grant("ada", "wheel", 7, 1.0, 1.1, 4.0), second]) == expected


def test_an_event_id_names_one_event() -> None:
    event = Seen(1.0, "ada", "roomUnlocked", {"by": "p_1"}, (1, 5))
    assert findings(seen=[event, event._replace(client="ben"), event._replace(name="roomLocked", id=(2, 5))]) == []
    assert findings(seen=[event, event._replace(client="ben", params={"by": "p_2"})]) == ["ambiguous event id"]


def test_a_client_that_keeps_its_session_gets_each_acknowledged_message_once() -> None:
    message, received = acknowledged("ada", "m1", None, 5.0), Seen(5.1, "host", "message", {"id": "m1"})
    history = History("room", messages=[message], listeners=["ada", "host"])
    assert findings(history, seen=[received]) == []
    assert findings(history, seen=[received, received]) == ["repeated message"]
    assert findings(history) == findings(history, crashes=[Crash(5.2, "a")]) == ["lost message"]
    assert findings(history, crashes=[Crash(5.2, "a", is_power_loss=True)]) == [Excuse.RECENT_CHANGE]
    assert findings(history, crashes=[Crash(6.0, "a", is_power_loss=True)]) == ["lost message"]
    assert findings(history, messages=[replace(message, error="timeout")]) == []


@pytest.mark.parametrize(
    ("sent", "finding"), [(1.0, "lost message"), (5.0, Excuse.BETWEEN_SESSIONS), (10.0, "lost message")]
)
def test_a_lost_session_excuses_only_the_messages_of_its_absence(sent: float, finding: str | Excuse) -> None:
    assert finding in findings(CALL, seen=[REJOINED], messages=[acknowledged("ada", "m1", None, sent)])


def test_a_message_may_repeat_only_behind_a_snapshot_and_not_after_a_kill() -> None:
    first, copy = (Seen(at, "host", "message", {"id": "m1"}) for at in (5.0, 7.0))
    history = replace(CALL, seen=[first, Seen(6.0, "host", "resumed", {"snapshot": True}), copy])
    assert findings(history) == [Excuse.COPY_AFTER_SNAPSHOT]
    for change in ({"seen": [first, copy]}, {"outages": []}, {"crashes": [Crash(5.5, "a")]}):
        assert findings(history, **change) == ["repeated message"]


def test_a_message_may_repeat_after_an_outage_only_if_a_closed_chat_has_delayed_its_sender() -> None:
    first, copy = Seen(5.0, "host", "message", {"id": "m1"}), Seen(41.0, "host", "message", {"id": "m1", "firstAt": 1})
    seen = [first, Seen(6.0, "host", "resumed", {"snapshot": True}), copy]
    chat = [acknowledged("host", "chat", mode, at) for mode, at in (("moderators", 5.5), ("everybody", 40.0))]
    history = replace(CALL, seen=seen, messages=[acknowledged("ada", "m1", None, 4.9)], decisions=chat)
    assert findings(history) == [Excuse.COPY_AFTER_CLOSED_CHAT]
    for change in (
        {"decisions": chat[:1]},
        {"decisions": chat[1:]},
        {"seen": [*seen[:2], first._replace(at=41.0)]},
        {"seen": [first, copy]},
        {"crashes": [Crash(5.5, "a")]},
    ):
        assert findings(history, **change) == ["repeated message"]


def test_with_refuse_a_message_may_die_only_with_a_node_that_had_not_noticed_its_isolation() -> None:
    history = History("room", "refuse", messages=[acknowledged("ada", "m1", None, 5.0)], listeners=["host"])
    alone = Crash(9.0, "a", is_last=True, side=frozenset("a"), split_at=4.0)
    assert findings(history, crashes=[alone]) == [Excuse.UNREPLICATED_MESSAGE]
    for crash in (alone._replace(split_at=2.0), alone._replace(split_at=6.0), alone._replace(side=frozenset("b"))):
        assert findings(history, crashes=[crash]) == ["lost message"]


@pytest.mark.parametrize(
    ("arrivals", "has_rejoined", "expected"),
    [
        (["start", "stop"], False, []),
        (["start", "stop late"], False, ["wrong late mark"]),
        (["stop", "start"], True, ["reordered message"]),
        (["stop", "start late"], False, ["needlessly late message"]),
        (["stop", "start late"], True, [Excuse.LATE_AFTER_REJOIN]),
    ],
)
def test_a_message_may_follow_a_newer_one_only_with_a_mark_and_after_a_lost_session(
    arrivals: list[str], has_rejoined: bool, expected: list[str | Excuse]
) -> None:
    messages = [acknowledged("ada", "start", None, 5.0), acknowledged("ada", "stop", None, 10.0)]
    seen = [Seen(11.0, "host", "message", {"id": text.split()[0], "late": "late" in text}) for text in arrivals]
    assert findings(CALL, messages=messages, seen=[REJOINED._replace(client="ada")] * has_rejoined + seen) == expected


def test_no_client_may_get_an_event_id_twice() -> None:
    event = Seen(1.0, "ada", "youRole", {}, (1, 7))
    assert findings(seen=[event, event._replace(client="ben")]) == []
    assert findings(seen=[event, event]) == ["repeated event id"]
