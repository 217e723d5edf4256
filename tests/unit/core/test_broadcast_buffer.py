import pytest

from palaver.core import ArgumentError, BroadcastBuffer, DecodeError, KeyManager, MembershipTable, NodeRecord


def test_gossip_retransmission_count_depends_on_the_cluster_size() -> None:
    assert BroadcastBuffer(members=50).transmit_limit == 8


def test_gossip_buffer_sends_updates_about_its_own_node_first_and_deaths_before_joins() -> None:
    keys = KeyManager(bytes(32))
    table, buffer = MembershipTable(keys.node_id), BroadcastBuffer()
    source = MembershipTable("b")
    source.merge({"c": (0, "dead", 0.0), keys.node_id: (3, "suspect", 0.0)})
    news = table.merge_bytes(source.snapshot_bytes()).news + NodeRecord(keys, 4, 0).encode()
    buffer.add_news(news, keys.node_id)
    spread = MembershipTable("z")
    first, second, third, fourth = buffer.next_batch(2000)
    assert spread.merge_bytes(first).changed == {keys.node_id: (4, "alive", 0.0)}
    assert spread.merge_bytes(second).news
    assert spread.record(keys.node_id) is not None
    assert spread.merge_bytes(third).changed == {"c": (0, "dead", 0.0)}
    assert spread.merge_bytes(fourth).changed == {"b": (0, "alive", 0.0)}


def test_gossip_buffer_refuses_a_malformed_batch_of_updates_as_a_whole() -> None:
    buffer = BroadcastBuffer()
    with pytest.raises(DecodeError):
        buffer.add_news(MembershipTable("a").snapshot_bytes() + b"?", "b")
    assert len(buffer) == 0


def test_change_withdrawn_from_the_broadcast_buffer_is_not_gossiped() -> None:
    buffer = BroadcastBuffer()
    buffer.add_change("a", b"a")
    assert buffer.withdraw("a")
    assert not buffer.withdraw("a")
    assert buffer.next_batch() == []


def test_gossip_buffer_refuses_an_unknown_priority() -> None:
    with pytest.raises(ArgumentError, match="a priority must be one of"):
        BroadcastBuffer().add_change("a", b"", "now")  # type: ignore[arg-type]
