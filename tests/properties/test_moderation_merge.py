"""Merge of moderation state after a partition: the locks, mutes and demotions of both sides stay in effect."""

from __future__ import annotations

from typing import get_args

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from palaver.protocol.types import Role
from palaver.rooms.rights import RANK, SOURCES, Claims, Grants, ModeratorMutes, RoleDemotions
from palaver.rooms.room import RoomLock, merge_locks

PEOPLE = ("alice", "bob", "carol")
people = st.frozensets(st.sampled_from(PEOPLE))
locks = st.none() | st.builds(RoomLock, st.sampled_from(["closed", "knock"]), st.just(""), people)


@st.composite
def mutes(draw: st.DrawFn) -> ModeratorMutes:
    """Those that moderators come to by their verbs."""
    made = ModeratorMutes()
    for _ in range(draw(st.integers(0, 6))):
        source, who = draw(st.sampled_from(SOURCES)), draw(st.sampled_from(PEOPLE))
        verb = draw(st.sampled_from(["mute", "unmute", "mute_all", "unmute_all"]))
        if verb.endswith("all"):
            getattr(made, verb)(source, draw(people))
        else:
            getattr(made, verb)(who, source)
    return made


@given(mutes(), mutes())
def test_moderator_mutes_after_a_partition_heals_are_the_union_of_both_sides(
    ours: ModeratorMutes, theirs: ModeratorMutes
) -> None:
    before = msgspec.msgpack.decode(msgspec.msgpack.encode(ours), type=ModeratorMutes)
    ours.merge(theirs)
    for who in (*PEOPLE, "somebody who comes later"):
        for source in SOURCES:
            assert ours.covers(who, source) == (before.covers(who, source) or theirs.covers(who, source))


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


@given(*[st.dictionaries(st.just("bob"), st.tuples(st.sampled_from(get_args(Role)), st.floats(1, 9)))] * 2)
def test_participant_demotions_merged_after_a_partition_keep_the_lower_role(
    ours: dict[str, tuple[Role, float]], theirs: dict[str, tuple[Role, float]]
) -> None:
    claims = Claims("bob", 100.0, "key", Grants(), "owner", decided_at=0.0)
    roles = [RoleDemotions({**each}).role_of(claims) for each in (ours, theirs)]
    both = RoleDemotions({**ours})
    both.merge(RoleDemotions(theirs))
    assert both.role_of(claims) == min(roles, key=RANK.__getitem__)
