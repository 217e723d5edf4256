"""The judge of histories finds each kind of violation, and accepts only the exceptions that the promises name."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from harness.history import Crash, Grant, History, Request, Seen, judge


def kinds(history: History | None = None, **parts: Any) -> list[str]:
    return [violation.kind for violation in judge(replace(history or History("room", final={}), **parts))]


def acknowledged(client: str, key: str, value: Any, at: float, home: str = "a") -> Request:
    return Request(client, key, value, at, at + 0.1, None, home)


PROMOTION = acknowledged("host", "role", "presenter", 5.0)
LOST_PROMOTION = History("room", decisions=[PROMOTION], faults=[(3.0, "a fault")], final={"role": "participant"})
REJOINED = [Seen(9.0, "host", "rejoined", {})]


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
def test_the_final_value_is_the_last_acknowledged_one_or_a_concurrent_one(
    other: Request, final: str, is_lost: bool
) -> None:
    assert kinds(decisions=[PROMOTION, other], final={"role": final}) == ["lost decision"] * is_lost


def test_a_decision_may_be_overruled_only_by_another_author_with_an_event_and_with_serve() -> None:
    demotion = acknowledged("cohost", "role", "observer", 4.0)
    named = [("host", "role", "presenter")]
    history = History("room", decisions=[demotion, PROMOTION], overruled=named, final={"role": "observer"})
    assert kinds(history) == []
    assert kinds(history, overruled=[("host", "mute", True)]) == ["lost decision"]
    assert kinds(history, partition="refuse") == ["lost decision"]
    assert kinds(history, decisions=[replace(demotion, client="host"), PROMOTION]) == ["lost decision"]


def test_a_decision_may_die_with_a_lone_node_only_with_serve() -> None:
    alone = Crash(7.0, "a", is_last=True, side=frozenset("a"), split_at=3.0)
    assert kinds(LOST_PROMOTION, crashes=[alone]) == []
    assert kinds(LOST_PROMOTION, crashes=[alone], partition="refuse") == ["lost decision"]
    for crash in (alone._replace(split_at=6.0), alone._replace(at=4.0), alone._replace(side=frozenset("b"))):
        assert kinds(LOST_PROMOTION, crashes=[crash]) == ["lost decision"]


def test_a_decision_may_die_with_both_copies_of_its_room() -> None:
    both = [Crash(6.0, "a"), Crash(7.0, "b")]
    assert kinds(LOST_PROMOTION, crashes=both, seen=REJOINED) == []
    assert kinds(LOST_PROMOTION, crashes=both) == ["lost decision"]
    assert kinds(LOST_PROMOTION, crashes=both[:1], seen=REJOINED) == ["lost decision"]
    assert kinds(LOST_PROMOTION, crashes=[both[0], Crash(12.0, "b")], seen=REJOINED) == ["lost decision"]


def test_no_crash_excuses_the_loss_of_a_lock_from_a_second_before_the_fault() -> None:
    lock, visit = acknowledged("host", "lock", True, 1.0), acknowledged("stranger", "join", None, 8.0)
    crashes = [Crash(6.0, "a"), Crash(6.0, "b")]
    history = History("room", crashes=crashes, decisions=[lock], visits=[visit], seen=REJOINED, final={"lock": False})
    assert kinds(history, faults=[(6.0, "kill")]) == ["lost decision", "stranger"]
    assert kinds(history, faults=[(1.5, "split")]) == []
    assert kinds(history, decisions=[lock, acknowledged("host", "lock", False, 2.0)]) == []
    assert kinds(history, visits=[replace(visit, error="room_locked")], final={"lock": True}) == []


def test_a_room_that_nobody_can_join_has_not_recovered() -> None:
    assert kinds(final=None) == ["no recovery"]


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
    assert kinds(grants=[Grant("ada", "wheel", 7, 1.0, 1.1, 4.0), second]) == expected


def test_an_event_id_names_one_event() -> None:
    event = Seen(1.0, "ada", "roomUnlocked", {"by": "p_1"}, (1, 5))
    assert kinds(seen=[event, event._replace(client="ben"), event._replace(name="roomLocked", id=(2, 5))]) == []
    assert kinds(seen=[event, event._replace(client="ben", params={"by": "p_2"})]) == ["ambiguous event id"]


def test_a_client_that_keeps_its_session_gets_each_acknowledged_message_once() -> None:
    message, received = acknowledged("ada", "m1", None, 5.0), Seen(5.1, "host", "message", {"id": "m1"})
    history = History("room", messages=[message], listeners=["ada", "host"], final={})
    assert kinds(history, seen=[received]) == []
    assert kinds(history, seen=[received, received]) == ["repeated message"]
    assert kinds(history, seen=[received, Seen(6.0, "host", "resumed", {"snapshot": True}), received]) == []
    assert kinds(history) == kinds(history, crashes=[Crash(5.2, "a")]) == ["lost message"]
    assert kinds(history, crashes=[Crash(5.2, "a", is_power_loss=True)]) == []
    assert kinds(history, seen=REJOINED) == kinds(history, messages=[replace(message, error="timeout")]) == []


def test_with_refuse_a_message_may_die_only_with_a_node_that_had_not_noticed_its_isolation() -> None:
    history = History("room", "refuse", messages=[acknowledged("ada", "m1", None, 5.0)], listeners=["host"], final={})
    alone = Crash(9.0, "a", is_last=True, side=frozenset("a"), split_at=4.0)
    assert kinds(history, crashes=[alone]) == []
    for crash in (alone._replace(split_at=2.0), alone._replace(split_at=6.0), alone._replace(side=frozenset("b"))):
        assert kinds(history, crashes=[crash]) == ["lost message"]
