"""The native MembershipTable against the naive model, and the laws of its merge seen from Python."""

import copy
from contextlib import suppress

from hypothesis import given
from hypothesis import strategies as st

from palaver.core import ArgumentError, Members, MembershipTable

RANK = {"alive": 0, "suspect": 1, "unreachable": 2, "dead": 3, "left": 4, "banned": 5}
LAST_INCARNATION = 2**61 - 1
NOW = 50.0

others = st.sampled_from(
    ["a", "b", "node-3", "00112233445566778899aabbccddeeff", "signaling-node-eu-west-1", "Zürich, 2nd floor"]
)
incarnations = st.integers(0, 4) | st.integers(LAST_INCARNATION - 2, LAST_INCARNATION - 1)
unanswerable = st.tuples(st.just(LAST_INCARNATION), st.sampled_from(["alive", "banned"]), st.floats(0, 100))
statuses = st.sampled_from(list(RANK))
rows = st.tuples(incarnations, statuses, st.floats(0, 100)) | unanswerable
times = st.integers(0, 6400).map(lambda n: n / 64)  # which floats hold exactly
views = st.dictionaries(st.just("self") | others, rows)
steps = st.one_of(
    st.tuples(st.just("merge"), views),
    st.tuples(st.just("update"), others, st.none() | incarnations, statuses),
    st.tuples(st.just("expire"), st.integers(0, 6)),
)


class NaiveTable:
    """The founding table as plainly as Python can say it."""

    def __init__(self) -> None:
        self.members: Members = {"self": (0, "alive", 0.0)}
        self.risen_at: dict[str, float] = {}

    def join(self, node_id: str, row: tuple[int, str, float], now: float) -> bool:
        incarnation, status, heard = row
        if node_id == "self" and status not in ("alive", "banned"):
            incarnation, status = incarnation + 1, "alive"
        known = self.members.get(node_id)
        news = known is None or (incarnation, RANK[status]) > (known[0], RANK[known[1]])
        heard = max(known[2] if known else 0.0, min(heard, now))
        if news:
            self.members[node_id] = (incarnation, status, heard)  # type: ignore[assignment]
            self.risen_at[node_id] = max(self.risen_at.get(node_id, 0.0), now)
        elif known is not None:
            self.members[node_id] = (known[0], known[1], heard)
        return news

    def merge(self, incoming: Members, now: float) -> Members:
        news = [node_id for node_id, row in incoming.items() if self.join(node_id, row, now)]
        return {node_id: self.members[node_id] for node_id in news}

    def update(self, node_id: str, incarnation: int | None, status: str, now: float) -> bool:
        if incarnation is None:
            incarnation = self.members[node_id][0] if node_id in self.members else 0
        return self.join(node_id, (incarnation, status, now if status == "alive" else 0.0), now)

    def expire(self, age: float, now: float) -> list[str]:
        gone = [
            node_id
            for node_id, (_, status, _) in self.members.items()
            if node_id != "self" and RANK[status] >= RANK["dead"] and max(now - self.risen_at[node_id], 0.0) >= age
        ]
        for node_id in gone:
            del self.members[node_id], self.risen_at[node_id]
        return sorted(gone)


@given(st.lists(st.tuples(steps, times)))
def test_membership_table_matches_a_naive_model(script: list[tuple[tuple, float]]) -> None:
    native, naive = MembershipTable("self"), NaiveTable()
    for (verb, *given_), now in script:
        try:
            found = getattr(native, verb)(*given_, now=now)
        except ArgumentError:
            assert verb == "update" and naive.members[given_[0]][0] == LAST_INCARNATION
            continue
        assert (sorted(found) if verb == "expire" else found) == getattr(naive, verb)(*given_, now)
        assert native.members == naive.members
        # the digest does not remember how the view came about
        again = MembershipTable("self")
        again.merge(naive.members, now=1e6)
        assert native.root == again.root
        assert native.buckets == again.buckets


@given(st.lists(views), st.randoms(use_true_random=False))
def test_membership_table_is_independent_of_the_order_and_repetition_of_gossip(gossip: list[Members], random) -> None:
    one, other = MembershipTable("self"), MembershipTable("self")
    shuffled = gossip + random.choices(gossip, k=len(gossip)) if gossip else []
    random.shuffle(shuffled)
    for incoming in gossip:
        one.merge(incoming, now=NOW)
    for incoming in shuffled:
        other.merge(incoming, now=NOW)
    assert one.members == other.members
    assert one.root == other.root


@given(views, views)
def test_two_membership_views_converge_by_exchanging_snapshots(left: Members, right: Members) -> None:
    one, other = MembershipTable("a"), MembershipTable("b")
    one.merge(left, now=NOW)
    other.merge(right, now=NOW)
    for _ in range(3):  # what one refutes on the first exchange the other hears on the next
        other.merge(one.snapshot(), now=NOW)
        one.merge(other.snapshot(), now=NOW)
    assert one.members == other.members
    assert one.root == other.root


@given(st.dictionaries(st.text(max_size=34) | st.binary(max_size=17), st.tuples(st.integers(), st.text(), st.floats())))
def test_a_failed_merge_leaves_the_membership_table_unchanged(incoming: dict) -> None:
    table = MembershipTable("self")
    try:
        table.merge(incoming, now=NOW)
    except ValueError:
        assert table.members == {"self": (0, "alive", 0.0)}


EDITS = [
    lambda members: members.__setitem__("self", None),
    lambda members: members.update(other=None),
    lambda members: (members.popitem(), members.setdefault("other", None)),
    lambda members: members.clear(),
    lambda members: members.__delitem__(next(iter(members))),
    lambda members: members.__ior__({"other": None}),
    lambda members: members.pop(next(iter(members))),
    lambda members: members.setdefault("other", None),
    lambda members: members.popitem(),
]


@given(st.lists(st.tuples(steps, times, st.sampled_from(["skip", "read", "hold", *EDITS]))))
def test_members_is_a_current_dict_of_the_callers_own_whatever_happens_to_earlier_ones(script: list[tuple]) -> None:
    table, held = MembershipTable("self"), []
    for (verb, *given_), now, use in script:
        with suppress(ArgumentError):
            getattr(table, verb)(*given_, now=now)
        if use == "skip":
            continue
        assert isinstance(table.members, dict) and type(copy.copy(table.members)) is dict
        assert list(table.members.items()) == list(table.snapshot().items())
        assert all(members == snapshot for members, snapshot in held)
        if use == "hold":
            held.append((table.members, table.snapshot()))
        elif use != "read":
            use(table.members)
