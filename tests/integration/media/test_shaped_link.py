"""Checks that a shaped link has the delay, loss and rate that a test sets, because the network tests rely on that."""

import socket
import time
from collections.abc import Iterator

import pytest

from harness.networks import shaped_link
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.networks.shaped_link import ShapedLink

pytestmark = [
    needs_hosts(),
    pytest.mark.skipif(shaped_link.missing_requirement() is not None, reason="no shaped links"),
    pytest.mark.shaped_link,
]
NEAR, FAR = 1, 2


class Pair:
    """Two UDP sockets on hosts that a shaped link joins."""

    def __init__(self, network: HostNetwork) -> None:
        self.link: ShapedLink = network.add_shaped(NEAR)
        network.add(FAR)
        self.near, self.far = (self._socket(network, host) for host in (NEAR, FAR))
        self.exchange(1)  # ARP is done

    def _socket(self, network: HostNetwork, host: int) -> socket.socket:
        with network.inside(host):
            end = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        end.bind((network.address(host), 0))
        end.settimeout(1)
        return end

    def exchange(self, count: int) -> tuple[int, float]:
        """Send datagrams of 1,000 bytes from near to far. Return how many arrived, and the seconds until the last one did."""
        begin = last = time.monotonic()
        for _ in range(count):
            self.near.sendto(bytes(1000), self.far.getsockname())
        arrived = 0
        while arrived < count:
            try:
                self.far.recv(2000)
            except TimeoutError:
                break
            arrived, last = arrived + 1, time.monotonic()
        return arrived, last - begin


@pytest.fixture
def pair() -> Iterator[Pair]:
    network = HostNetwork()
    try:
        pair = Pair(network)
        yield pair
        pair.near.close()
        pair.far.close()
    finally:
        network.close()


def test_network_emulator_of_the_test_harness_applies_delay_rate_limit_and_packet_loss(pair: Pair) -> None:
    assert pair.exchange(100)[0] == 100
    pair.link.shape(round_trip_ms=300)
    arrived, seconds = pair.exchange(1)
    assert arrived == 1
    assert seconds >= 0.15
    pair.link.shape(kbit=1000)
    arrived, seconds = pair.exchange(25)
    assert arrived == 25
    assert seconds >= 0.19, "25 kB take 0.2 s at 1 Mbit/s"
    arrived, _ = pair.exchange(200)
    assert 30 <= arrived <= 60, "300 ms of the link wait, the others are dropped"
    pair.link.shape(loss=50)
    assert 25 <= pair.exchange(100)[0] <= 75
