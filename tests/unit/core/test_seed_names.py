"""Host names as seeds of a ClusterDriver. The tests of rust/driver/src/seeds.rs cover slow and changing name servers."""

import pytest

from palaver.core import ArgumentError, Joined

from .conftest import Make


def test_node_joins_a_cluster_through_a_seed_host_name_given_at_start_or_later(node: Make) -> None:
    seed, first, second = node().start(), node(), node().start()
    name = seed.driver.address.replace("127.0.0.1", "localhost")
    first.driver.start("127.0.0.1:0", seeds=[name])
    second.driver.join([name])
    for member in (first, second):
        member.await_event(Joined)
        assert member.sees(seed)


@pytest.mark.parametrize("seed", ["localhost", "localhost:0", "localhost:http", "udp://localhost:7946", ":7946"])
def test_gossip_driver_refuses_a_malformed_seed_address(node: Make, seed: str) -> None:
    with pytest.raises(ArgumentError, match="a seed must be HOST:PORT"):
        node().driver.start("127.0.0.1:0", seeds=[seed])
