"""Merge of decisions after a partition: the table is a CRDT, and of two rival locks the stricter one stays."""

from functools import reduce
from itertools import permutations

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from palaver.rooms.decisions import MAX_TERMS, Decision, Table, encode_value, merge_tables, next_stamp, resolve
from palaver.rooms.rule_values import LOCK, RoomLock, merge_locks

PEOPLE = ("alice", "bob", "carol")
KEYS = (LOCK, ("attribute", "", "topic"))
people = st.frozensets(st.sampled_from(PEOPLE))
locks = st.none() | st.builds(RoomLock, st.sampled_from(["closed", "knock"]), st.just(""), people)
copy_numbers = st.integers(0, 2)
steps = st.tuples(st.sampled_from(["decide", "decide", "merge", "take over"]), copy_numbers, copy_numbers)


def decide(table: Table, value: object, author: str, term: int, now: int, key=LOCK) -> Table:
    return table | {key: (Decision(next_stamp(table.get(key, ()), author, term, now), encode_value(value)),)}


@given(st.lists(steps, max_size=25), st.lists(st.integers(0, 50), min_size=3, max_size=3))
def test_any_order_and_repetition_of_merges_keeps_exactly_the_decisions_that_nobody_has_replaced(
    history: list[tuple[str, int, int]], clock_errors: list[int]
) -> None:
    tables: list[Table] = [{}, {}, {}]
    terms, known, replaced = [0, 1, 2], [set(), set(), set()], set()
    for now, (verb, copy, other) in enumerate(history):
        if verb == "decide":
            key = KEYS[other % 2]
            tables[copy] = decide(tables[copy], now, PEOPLE[other], terms[copy], now + clock_errors[copy], key)
            replaced |= {earlier for earlier in known[copy] if earlier[0] == key}
            known[copy].add((key, now))
        elif verb == "merge":
            tables[copy] = merge_tables(tables[copy], tables[other])
            known[copy] |= known[other]
        elif max(terms) < MAX_TERMS - 1:
            terms[copy] = max(terms) + 1
    merged = reduce(merge_tables, tables)
    for one, two, three in permutations(tables):
        assert (
            merge_tables(one, merge_tables(two, three)) == reduce(merge_tables, (one, two, one, three, two)) == merged
        )
    kept = {(key, msgspec.msgpack.decode(entry.value)) for key, register in merged.items() for entry in register}
    assert kept == set().union(*known) - replaced


def test_a_decision_stays_replaced_after_more_takeovers_than_a_stamp_remembers() -> None:
    table = stale = decide({}, "first", "alice", 0, 1)
    for term in range(1, 3 * MAX_TERMS):
        table = decide(table, term, "bob", term, 1)
    assert len(table[LOCK][0].stamp.seen) == MAX_TERMS
    assert merge_tables(stale, table) == table


def test_of_rival_decisions_the_stricter_of_each_authors_last_wins_and_an_inherited_one_yields() -> None:
    rivals = [("alice", 1), ("bob", 3), ("alice", 4), ("carol", 5), ("", 0)]
    tables = [decide({}, value, author, term, term) for term, (author, value) in enumerate(rivals)]
    register = reduce(merge_tables, tables)[LOCK]
    assert [resolve(register, msgspec.msgpack.decode, stricter) for stricter in (min, None)] == [3, 5]


def admits(lock: RoomLock | None, who: str) -> bool:
    return lock is None or who in lock.admit


@given(locks, locks)
def test_room_lock_merged_after_a_partition_admits_only_identities_that_both_sides_admit(
    ours: RoomLock | None, theirs: RoomLock | None
) -> None:
    lock = merge_locks(ours, theirs)
    for who in (*PEOPLE, "somebody else"):
        assert admits(lock, who) == (admits(ours, who) and admits(theirs, who))
    may_knock = [each is None or each.mode == "knock" for each in (ours, theirs)]
    assert (lock is None or lock.mode == "knock") == all(may_knock)
