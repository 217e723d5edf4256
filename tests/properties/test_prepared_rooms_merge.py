"""The records of prepared rooms converge at all nodes, in any order of delivery."""

from collections.abc import Iterable
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from harness.processes.settings import node_settings
from palaver.records.ledger import MemoryBanStorage
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.settings import LiveSettings

NOW = 1_700_000_000.0

entries = st.builds(
    lambda kind, id, version, until, gone, body: VersionedEntry(kind, id, version, until, gone, b"" if gone else body),
    st.sampled_from(["room", "invitation"]),
    st.sampled_from("ab"),
    st.integers(1, 3),
    st.none() | st.integers(-2, 2).map(lambda n: NOW + n),
    st.booleans(),
    st.sampled_from([b"x", b"y"]),
)


def node(*told: Iterable[VersionedEntry]) -> ReplicatedEntryStore:
    register = ReplicatedEntryStore(MemoryBanStorage().entries, LiveSettings(node_settings()), lambda: NOW)
    for each in told:
        register.apply_replicated(each)
    return register


def known(register: ReplicatedEntryStore) -> Any:
    holding = [(kind, each.id) for kind in ("room", "invitation") for each in register.after(kind)]
    assert len(holding) == len(register)
    return {each.stamp for each in register.records()}, holding, register.digests.sums()


@given(told=st.lists(entries, max_size=12), cut=st.integers(0, 12), data=st.data())
def test_merging_preconfigured_room_records_is_commutative_associative_and_idempotent(
    told: list[VersionedEntry], cut: int, data: Any
) -> None:
    whole = known(node(told))
    assert known(node(data.draw(st.permutations(told)))) == whole
    assert known(node(told[cut:], told, told[:cut])) == whole
    one, other = node(told[:cut]), node(told[cut:])
    assert known(node(one.records(), other.records())) == whole
    assert known(node(other.records(), one.records())) == whole
