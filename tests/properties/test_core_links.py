"""Encrypted packets: only the addressed peer decrypts a packet, only once, and only if the packet is unmodified."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.core import CoreError, KeyManager, PairwiseLinks

ADA, BEN = KeyManager(bytes([1]) * 32), KeyManager(bytes([2]) * 32)


def greeted() -> tuple[PairwiseLinks, PairwiseLinks]:
    ada, ben = PairwiseLinks(ADA), PairwiseLinks(BEN)
    ada.establish(ben.hello)
    ben.establish(ada.hello)
    return ada, ben


@given(st.binary(max_size=2000), st.integers(0, 255))
def test_encrypted_gossip_packets_round_trip(payload: bytes, kind: int) -> None:
    ada, ben = greeted()
    opened = ben.open(ada.seal(BEN.node_id, payload, type=kind))
    assert opened is not None
    assert (opened.payload, opened.type, opened.sender_id) == (payload, kind, ADA.node_id)


@given(st.binary(max_size=50), st.data())
def test_an_encrypted_gossip_packet_with_a_flipped_bit_is_rejected(payload: bytes, data: st.DataObject) -> None:
    ada, ben = greeted()
    packet = ada.seal(BEN.node_id, payload)
    bit = data.draw(st.integers(0, 8 * len(packet) - 1))
    changed = bytearray(packet)
    changed[bit // 8] ^= 1 << (bit % 8)
    with pytest.raises(CoreError):
        ben.open(bytes(changed))
    assert ben.open(packet) is not None


@given(st.lists(st.integers(0, 1500), min_size=1, max_size=60))
def test_each_gossip_packet_is_accepted_once_within_the_replay_window(order: list[int]) -> None:
    ada, ben = greeted()
    packets = [ada.seal(BEN.node_id, b"") for _ in range(max(order) + 1)]
    taken: set[int] = set()
    newest = 0
    for number in order:
        newest = max(newest, number)
        new = number not in taken and newest - number < 1024
        assert (ben.open(packets[number]) is not None) == new
        taken |= {number} if new else set()


@given(st.binary(max_size=300))
def test_arbitrary_bytes_are_rejected_as_an_encrypted_gossip_packet_and_as_a_handshake(data: bytes) -> None:
    _, ben = greeted()
    for take in (ben.open, ben.establish):
        with pytest.raises(CoreError):
            take(data)
