"""Properties of the core's decoders: arbitrary bytes are accepted or rejected with a documented error."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.core import CoreError, GossipEnvelope, GossipMessage, KeyManager, MembershipTable

KEYS = KeyManager(bytes(32))


@given(st.binary() | st.binary().map(lambda tail: b"PV\x01\x01\x00\x01" + bytes(2) + tail))
def test_arbitrary_bytes_are_rejected_as_signed_gossip_packets(data: bytes) -> None:
    for read in (GossipEnvelope.decode, GossipMessage.decode):
        with pytest.raises(CoreError):
            read(data)


record = st.tuples(st.sampled_from([1, 2, 3, 0x81]), st.binary(max_size=130)).map(
    lambda parts: bytes([parts[0]]) + len(parts[1]).to_bytes(2, "little") + parts[1]
)


@given(st.binary() | st.lists(record).map(b"".join))
def test_a_failed_merge_of_arbitrary_bytes_leaves_the_membership_table_unchanged(data: bytes) -> None:
    table = MembershipTable("self")
    root = table.root
    try:
        table.merge_bytes(data, now=1.0)
    except CoreError:
        assert table.root == root


@given(st.integers(0, 255), st.binary(), st.text(st.characters(codec="utf-8"), max_size=20), st.integers(0, 2**64 - 1))
def test_gossip_envelopes_round_trip(kind: int, payload: bytes, cluster: str, seq: int) -> None:
    sent = GossipEnvelope(kind, payload, KEYS, cluster=cluster, epoch=1, seq=seq)
    assert GossipEnvelope.decode(sent.encode(), cluster=cluster) == sent
