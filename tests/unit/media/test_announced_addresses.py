"""The addresses that the native engine announces, at its start and after a change."""

import pytest

from harness.rtc.media import RecordedMediaEvents
from palaver.media.address_discovery import Discovery
from palaver.media.addresses import announced_hosts, unserved_addresses
from palaver.media.native import NativeMediaNode

PUBLIC_4, PUBLIC_6 = "203.0.113.1", "2001:db8::1"


@pytest.mark.parametrize(
    ("addresses", "advertised"),
    [([], []), (["127.0.0.1"], []), ([], [PUBLIC_4, "10.0.0.1"]), (["127.0.0.1", "127.0.0.2"], [PUBLIC_4])],
)
async def test_announced_addresses_at_the_start_are_the_candidates_of_the_engine(addresses, advertised):
    node = NativeMediaNode("n1", RecordedMediaEvents(), addresses, advertised=advertised, advertised_port=443)
    try:
        candidates = {(str(host), port): None for host, port in node._engine.engine.addresses if port == 443}
        assert node.announced_addresses == (*candidates,)
    finally:
        await node.close()


def test_advertised_address_replaces_only_bound_addresses_of_its_version():
    assert announced_hosts(["10.0.0.1", "fd00::1"], [PUBLIC_4]) == [PUBLIC_4, "fd00::1"]


def test_address_of_a_version_that_is_not_bound_needs_a_restart():
    assert unserved_addresses(["0.0.0.0"], [], [PUBLIC_4, PUBLIC_6]) == [PUBLIC_6]


def test_failed_query_of_one_version_keeps_the_previous_address_of_that_version():
    previous = ("203.0.113.9", PUBLIC_6)
    assert Discovery((PUBLIC_4,), ("no answer over IPv6",)).completed_by(previous) == (PUBLIC_4, PUBLIC_6)
    assert Discovery((PUBLIC_4,), ()).completed_by(previous) == (PUBLIC_4,)
