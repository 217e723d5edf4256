"""The list of recently refused joins: grouped, bounded, and without secrets."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.simulation.clock import Clock
from palaver.signaling.admission import MAX_REFUSALS_LISTED, MAX_REFUSALS_PER_ADDRESS, REFUSAL_SECONDS, RefusedJoins

pytestmark = pytest.mark.untimed


def turned_away(clock: Clock | None = None) -> RefusedJoins:
    return RefusedJoins(clock or Clock(1e9), lambda token: None)


def test_refused_join_list_groups_repeated_refusals_of_one_identity_and_room() -> None:
    clock = Clock(1e9)
    away = turned_away(clock)
    for message in ("the room is locked", "come back tomorrow"):
        away.record("192.0.2.7", "room_locked", message, "alice", "demo")
        clock.now += 60
    away.record("192.0.2.7", "room_locked", "the room is locked", "bob", "demo")
    bob, alice = away.recent()
    assert (bob.identity, bob.times) == ("bob", 1)
    assert (alice.identity, alice.times, alice.message) == ("alice", 2, "come back tomorrow")
    assert alice.last - alice.since == 60
    clock.now = alice.last + REFUSAL_SECONDS + 1
    assert [each.identity for each in away.recent()] == ["bob"]


def test_refused_join_list_keeps_other_entries_during_a_flood_from_one_address() -> None:
    away = turned_away()
    away.record("192.0.2.7", "token_expired", "the token has expired", "alice", "demo")
    for number in range(10 * MAX_REFUSALS_LISTED):
        away.record("203.0.113.9", "forbidden", "the token is for another room", room=f"room-{number}")
    found = away.recent()
    assert len(found) == MAX_REFUSALS_PER_ADDRESS + 2
    assert found[-1].identity == "alice"
    assert (found[0].room, found[0].times) == ("", 10 * MAX_REFUSALS_LISTED - MAX_REFUSALS_PER_ADDRESS)


def test_refused_join_list_keeps_other_entries_during_a_flood_from_one_ipv6_prefix() -> None:
    away = turned_away()
    away.record("192.0.2.7", "token_expired", "the token has expired", "alice", "demo")
    for number in range(2 * MAX_REFUSALS_LISTED):
        away.record(f"2001:db8::{number:x}", "forbidden", "the token is for another room")
    found = away.recent()
    assert (len(found), found[0].address, found[-1].identity) == (
        MAX_REFUSALS_PER_ADDRESS + 2,
        "2001:db8::/64",
        "alice",
    )


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 3), st.integers(0, 200)), max_size=400))
def test_refused_join_list_is_bounded_and_counts_refusals_exactly(who: list[tuple[int, int]]) -> None:
    away = turned_away()
    for address, room in who:
        away.record(str(address), "forbidden", "no", room=str(room))
    assert sum(each.times for each in away.recent()) == len(who)
    away = turned_away()
    for number in range(2 * MAX_REFUSALS_LISTED):
        away.record(str(number), "forbidden", "no")
    assert [each.address for each in away.recent()] == [
        *map(str, range(2 * MAX_REFUSALS_LISTED - 1, MAX_REFUSALS_LISTED - 1, -1))
    ]
    assert len(away._of_address) == MAX_REFUSALS_LISTED


def test_refused_join_list_redacts_a_token_in_a_room_name_or_message() -> None:
    away = turned_away()
    token = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhIn0.c2lnbmF0dXJl"
    away.record("192.0.2.7", "forbidden", f"there is no {token}", "alice", f"http://a/#token={token}&room=demo")
    (found,) = away.recent()
    assert token[:20] not in str(found)
