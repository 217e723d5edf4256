import pytest

from palaver.core import (
    ArgumentError,
    Beat,
    DecodeError,
    KeyManager,
    MembershipTable,
    NodeMetadata,
    NodeRecord,
    SignatureError,
)

KEYS = KeyManager(bytes(32))


def test_gossiped_node_announcement_gives_other_nodes_its_address() -> None:
    own, other = MembershipTable(KEYS.node_id), MembershipTable("other")
    place = NodeMetadata("eu", "a")
    record = NodeRecord(KEYS, 3, 1_700_000_000_000, name="alpha", address="10.0.0.1:7946", metadata=place)
    news = own.merge_bytes(record.encode()).news
    assert other.merge_bytes(news).changed == {KEYS.node_id: (3, "alive", 0.0)}
    known = other.record(KEYS.node_id)
    assert known == record
    assert known is not None
    assert (known.name, known.address, known.metadata) == ("alpha", "10.0.0.1:7946", place)
    assert other.record("other") is None


def test_membership_table_merges_byte_and_dict_snapshots_to_the_same_result() -> None:
    source, by_bytes, by_dict = MembershipTable("a"), MembershipTable("b"), MembershipTable("b")
    source.merge({"c": (4, "left", 0.0), "b": (2, "dead", 0.0)})
    assert by_bytes.merge_bytes(source.snapshot_bytes()).changed == by_dict.merge(source.snapshot())
    assert by_bytes.members == by_dict.members


def test_membership_table_refuses_a_truncated_binary_update() -> None:
    table = MembershipTable("a")
    with pytest.raises(DecodeError, match="the bytes end within a record; nothing was changed"):
        table.merge_bytes(b"\x01\x18\x00short")


def test_membership_table_refuses_a_node_record_with_a_forged_signature() -> None:
    forged = bytearray(NodeRecord(KEYS, 0, 0).encode())
    forged[-1] ^= 1
    table = MembershipTable("a")
    with pytest.raises(SignatureError, match="nothing was changed"):
        table.merge_bytes(bytes(forged))
    assert len(table) == 1


def test_conflicting_signed_node_records_of_one_version_prove_equivocation() -> None:
    one, other = NodeRecord(KEYS, 0, 5, name="x"), NodeRecord(KEYS, 0, 5, name="y")
    table = MembershipTable("a")
    table.merge_bytes(one.encode())
    assert table.merge_bytes(other.encode()).equivocations == [(one, other)]


def test_anti_entropy_comparison_refuses_bucket_checksums_of_the_wrong_size() -> None:
    with pytest.raises(ArgumentError, match="must have 4096 bytes, not 5"):
        MembershipTable("a").difference(b"short")


def test_gossip_heartbeat_carries_load_figures_and_proves_liveness() -> None:
    table = MembershipTable("a")
    beat = Beat(KEYS, 2, 1, load=250, sessions=80, draining=True)
    merged = table.merge_bytes(beat.encode(), now=5.0)
    assert merged.changed == {KEYS.node_id: (2, "alive", 5.0)}
    assert table.beat(KEYS.node_id) == beat
    assert (beat.load, beat.sessions, beat.draining, beat.seq) == (250, 80, True, 1)
    assert table.merge_bytes(Beat(KEYS, 2, 0).encode(), now=6.0).news == b""
    assert table.beat("a") is None
