"""Compatibility check for the aioice function that palaver replaces."""

from collections.abc import Callable
from types import SimpleNamespace

import pytest
from aioice import ice

from palaver.errors import StartError
from palaver.rtc.addresses import original_function


def get_host_addresses(use_ipv4: bool, use_ipv6: bool) -> list[str]:
    return []


async def gather_candidates() -> None:
    get_host_addresses(use_ipv4=True, use_ipv6=True)


async def gather_otherwise() -> None:
    return None


@pytest.mark.parametrize(
    ("function", "gather"),
    [(None, gather_candidates), (lambda family: [], gather_candidates), (get_host_addresses, gather_otherwise)],
)
def test_startup_refuses_an_aioice_version_whose_address_gathering_cannot_be_patched(
    function: Callable[..., list[str]] | None, gather: Callable[[], object]
) -> None:
    changed = SimpleNamespace(get_host_addresses=function, Connection=SimpleNamespace(gather_candidates=gather))
    with pytest.raises(StartError, match=r"^aioice \S+ does not let palaver choose the addresses of media"):
        original_function(changed)


def test_address_gathering_of_the_installed_aioice_can_be_patched() -> None:
    original_function(SimpleNamespace(get_host_addresses=get_host_addresses, Connection=ice.Connection))
