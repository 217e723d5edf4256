"""Parsing of host:port, and the rules of the settings that have this form."""

import pytest

from palaver.base.net.host_and_port import parse_seed, split_address
from palaver.settings.addresses import is_turn_address
from palaver.settings.cluster_rules import parse_advertised


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("Node-1.example:7900", ("node-1.example", 7900)),
        ("10.0.0.1", ("10.0.0.1", 80)),
        ("10.0.0.1:0", ("10.0.0.1", 0)),
        (":443", ("", 443)),
        ("", ("", 80)),
        ("[2001:db8::1]:65535", ("2001:db8::1", 65535)),
        ("[::1]", ("::1", 80)),
        ("2001:db8::1:7900", ("2001:db8::1:7900", 80)),
        ("fe80::1%Eth0", ("fe80::1%Eth0", 80)),
        ("[fe80::1%2]:7900", ("fe80::1%2", 7900)),
    ],
)
def test_address_is_split_into_host_and_port(text: str, address: tuple[str, int]) -> None:
    assert split_address(text, default_port=80) == address


@pytest.mark.parametrize(
    "text",
    [
        *("user@a:1", "@a", "a/", "a:1/path", "a?query", "a#part", "udp://a:1", "a b", " a", "a\n", "a:1\t2"),
        *("a:", "[::1]:", "a:65536", "a:-1", "a:+1", "a:http", "a:١", "a:1:2"),
        *("[::1", "[::1]x", "x[::1]", "[1:2]:1", "[10.0.0.1]:1", "[v1.a]:1", "[V1.a]:1", "v1.a:b:c"),
    ],
)
def test_anything_but_host_and_port_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"[Pp]ort|IPv"):
        split_address(text)
    with pytest.raises(ValueError, match=r"a seed is host:port or \[IPv6\]:port, with a port from 1 to 65535, not "):
        parse_seed(text)
    assert (parse_advertised(text), is_turn_address(text)) == (None, False)


@pytest.mark.parametrize("text", ["", ":7900", "a:0", "::1", "2001:db8::1:7900", "[fe80::1%2]:7900"])
def test_seed_needs_a_host_and_an_unambiguous_port(text: str) -> None:
    with pytest.raises(ValueError, match="a seed is"):
        parse_seed(text)


@pytest.mark.parametrize("text", ["::", "2001:db8::", "[2001:db8::]"])
def test_ipv6_address_may_end_with_colons(text: str) -> None:
    assert parse_advertised(text) == (text.strip("[]"), None)
