"""Invalid datagrams and duplicate node keys at the port of a cluster node."""

import random
import socket
from collections.abc import Iterator

from harness.suite.waiting import is_readable
from palaver.core import IdentityConflict, KeyManager

from .conftest import Make


def garbage() -> Iterator[bytes]:
    """Nothing, a few bytes, zeros, what begins like a packet and is cut off, up to the longest datagram there is."""
    chance = random.Random(1)
    yield b""
    for length in (1, 13, 14, 15, 64, 500, 1_200, 1_201, 9_000, 65_507):
        yield bytes(length)
        yield chance.randbytes(length)
        yield b"PC\x01\x01" + chance.randbytes(max(0, length - 4))
        yield b"PV\x01\x00" + chance.randbytes(max(0, length - 4))


def test_invalid_gossip_datagrams_are_counted_and_not_answered(node: Make) -> None:
    one = node().start()
    driver = one.driver
    host, _, port = driver.address.rpartition(":")
    root, before = driver.root(), driver.counters()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
        stranger.bind(("127.0.0.1", 0))
        for sent, bytes_ in enumerate(garbage(), start=1):
            stranger.sendto(bytes_, (host, int(port)))
            one.await_(lambda sent=sent: driver.counters()["refused"] - before["refused"] == sent)
        assert driver.counters()["sent"] == before["sent"]
        assert not is_readable(stranger, within=0)
    assert (driver.root(), len(driver.members())) == (root, 1)


def test_cluster_accepts_one_of_two_processes_with_the_same_node_key_and_warns_the_other(node: Make) -> None:
    """The process that has started later is taken for a restart."""
    keys, first = KeyManager(), node().start()
    one = node(keys).start(first)
    first.await_(lambda: first.sees(one))
    other = node(keys).start(first)
    assert other.driver.node_id == one.driver.node_id
    heard, unheard = other, one
    unheard.await_event(IdentityConflict)
    addresses = {member.address for member in first.driver.members()}
    assert addresses == {first.driver.address, heard.driver.address}
    # Not at each moment: of two nodes one missed answer is a quorum, and on a busy machine a thread may give one late.
    first.await_(lambda: first.sees(heard))
