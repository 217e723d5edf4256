"""A node founds a cluster after half a minute in which the names of its seeds have had no address."""

import socket
from pathlib import Path

import pytest

from palaver.cluster import BootstrapConfig
from palaver.node.gossip_membership import UnknownSeedNames

ERRORS = {"absent": socket.EAI_NONAME, "empty": socket.EAI_NODATA, "slow": socket.EAI_AGAIN, "broken": socket.EAI_FAIL}


def dns(host: str, port: int) -> list[tuple[str, int]]:
    raise socket.gaierror(ERRORS[host], host)


def allows_founding(names: UnknownSeedNames, now: float, *seeds: str) -> bool:
    config = BootstrapConfig(seeds, resolver=dns)
    has_others = bool(config.get_seed_nodes())
    names.record_lookup(has_only_unknown_names=config.has_only_unknown_names, has_other_seeds=has_others, now=now)
    return names.allows_founding


@pytest.mark.parametrize("seeds", [("absent",), ("empty",), ("absent", "empty")], ids="+".join)
def test_node_may_found_after_thirty_seconds_of_no_such_name(seeds: tuple[str, ...]) -> None:
    names = UnknownSeedNames(expected_machines=0)
    assert [allows_founding(names, now, *seeds) for now in (0, 29.9, 30)] == [False, False, True]


@pytest.mark.parametrize("obstacle", ["slow", "broken", "192.0.2.1", "file:{}/missing"])
def test_failed_lookup_or_silent_seed_blocks_the_founding_and_restarts_the_wait(obstacle: str, tmp_path: Path) -> None:
    names, seeds = UnknownSeedNames(expected_machines=0), ("absent", obstacle.format(tmp_path))
    assert not allows_founding(names, 0, "absent")
    assert not any(allows_founding(names, now, *seeds) for now in (29, 30, 1_000))
    assert [allows_founding(names, now, "absent") for now in (1_001, 1_030, 1_031)] == [False, False, True]


@pytest.mark.parametrize("expected_machines", [1, 3])
def test_node_with_expected_machines_waits_for_its_seeds_for_ever(expected_machines: int) -> None:
    names = UnknownSeedNames(expected_machines)
    assert not any(allows_founding(names, now, "absent") for now in (0, 30, 1_000))
    assert not names.is_waiting
