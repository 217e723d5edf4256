"""Ban records converge at all nodes, in any order of delivery."""

from collections.abc import Iterable
from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from harness.processes.settings import node_settings
from harness.simulation.ledger import DirectBanStore
from palaver.records.bans import BanRecord, BanStore
from palaver.records.ledger import MemoryBanStorage
from palaver.settings import LiveSettings

NOW = 1_700_000_000.0

numbers = st.integers(0, 5)
ends = st.none() | st.integers(1, 4).map(lambda n: NOW + n)


@st.composite
def records(draw: Any) -> BanRecord:
    """One of the versions that a record may have. What never changes of it follows from its id."""
    number = draw(numbers)
    kind = "ban" if number % 3 else "revoke"
    made = BanRecord(f"b{number}", kind, "bob", NOW - number // 2, draw(st.sampled_from("xy")), "room")
    if kind == "revoke":
        return replace(made, before=NOW - draw(numbers))
    return replace(made, until=draw(ends), lifted=draw(st.booleans()), reason=draw(st.sampled_from(["", "spam"])))


def node(*told: Iterable[BanRecord]) -> BanStore:
    rulings = DirectBanStore(MemoryBanStorage(), LiveSettings(node_settings()))
    for each in told:
        rulings.apply_replicated(each, NOW)
    return rulings


def held(rulings: BanStore) -> Any:
    digests = rulings.digests
    return {each.id: each.version for each in rulings.records()}, [*rulings.bans_after("", NOW)], digests.sums()


@given(told=st.lists(records(), max_size=12), cut=st.integers(0, 12), data=st.data())
def test_merging_ban_records_is_commutative_associative_and_idempotent(
    told: list[BanRecord], cut: int, data: Any
) -> None:
    whole = held(node(told))
    assert held(node(data.draw(st.permutations(told)))) == whole
    assert held(node(told[cut:], told, told[:cut])) == whole
    one, other = node(told[:cut]), node(told[cut:])
    assert held(node(one.records(), other.records())) == whole
    assert held(node(other.records(), one.records())) == whole


@given(untils=st.lists(ends, min_size=1, max_size=6), data=st.data())
def test_bans_from_several_nodes_merge_like_bans_from_one_node(untils: list[float | None], data: Any) -> None:
    bans = [
        BanRecord(f"b{number}", "ban", "bob", NOW - 10 + number, str(number), "room", until)
        for number, until in enumerate(untils)
    ]
    alone = node()
    for each in bans:
        alone.add([each])
    assert [*node(data.draw(st.permutations(bans))).bans_after("", NOW)] == [*alone.bans_after("", NOW)]


hours = st.floats(-1e5, 1e5)


@given(until=st.floats(NOW, 2e9), clocks=st.lists(hours, max_size=5))
def test_a_ban_record_keeps_its_version_when_its_times_are_adjusted_for_clock_skew(
    until: float, clocks: list[float]
) -> None:
    told = ruling = BanRecord("b", "ban", "bob", NOW, "operator", until=until)
    for ahead in clocks:
        told = told.shift_clock(ahead)
    assert told.version == ruling.version
