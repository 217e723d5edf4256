"""Limits per address count an IPv6 prefix as one address."""

from unittest.mock import Mock

import pytest

from palaver.gateway.connection_table import ConnectionTable
from palaver.settings import GatewaySettings


@pytest.mark.parametrize(
    ("first", "second", "prefix", "is_shared"),
    [
        ("2001:db8::1", "2001:db8::ffff:2", 64, True),
        ("2001:db8::1", "2001:db8:0:1::1", 64, False),
        ("2001:db8::1", "2001:db8:0:1::1", 56, True),
        ("2001:db8::1", "2001:db8::2", 128, False),
        ("::ffff:192.0.2.1", "192.0.2.1", 64, True),
        ("::ffff:192.0.2.1", "::ffff:192.0.2.2", 64, False),
        ("64:ff9b::192.0.2.1", "64:ff9b::192.0.2.2", 64, False),
    ],
)
def test_half_open_connection_limit_counts_an_ipv6_prefix_as_one_address(
    first: str, second: str, prefix: int, is_shared: bool
) -> None:
    settings = GatewaySettings(max_half_open_per_address=1, ipv6_prefix=prefix)
    table = ConnectionTable(
        settings=settings, handler=Mock(), deliver=Mock(), clock=lambda: 0.0, close_seconds=1, linger_seconds=1
    )
    socket = Mock(wheel_slot=-1)
    assert table.admit_half_open(socket, first, is_proxy=False)
    assert table.admit_half_open(Mock(wheel_slot=-1), second, is_proxy=False) != is_shared
    table.release_half_open(socket, first)
    assert table.admit_half_open(socket, first, is_proxy=False)
