"""Validation of cluster settings, which must match the checks at the start of the cluster."""

import random

import pytest

from palaver.cluster.membership.bootstrap import parse_seed
from palaver.core import ArgumentError, KeyManager, ProductionNode
from palaver.settings import Override, read


def is_refused(name: str, value: str) -> bool:
    enabled = {"PALAVER_CLUSTER__ENABLED": "true"} if name == "seeds" else {}
    _, problems = read(environ=enabled, overrides=[Override("--set", f"cluster.{name}", value)])
    return bool(problems)


def core_refuses(key: bytes) -> bool:
    try:
        ProductionNode(allowed_keys=[key])
    except ArgumentError:
        return True
    return False


@pytest.mark.parametrize("name", ["keys", "authorities"])
def test_settings_refuse_the_same_public_keys_as_the_native_core(name: str) -> None:
    chance = random.Random(1)
    tried = [KeyManager().public_key, *(chance.randbytes(32) for _ in range(60))]
    tried += [(2**255 - 19 + more).to_bytes(32, "little") for more in range(-3, 19)]
    tried += [number.to_bytes(32, "little") for number in (*range(8), 2**255, 2**255 + 1)]
    refused = [core_refuses(key) for key in tried]
    assert not refused[0] and any(refused)
    assert [is_refused(name, key.hex()) for key in tried] == refused


@pytest.mark.parametrize(
    "seed",
    ["a", "a:1", "a:65535", "a:0", "a:65536", "[::1]:7882", "[::1]", "[1:2]:7882", "[127.0.0.1]:1", "127.0.0.1:78820"],
)
def test_settings_refuse_the_same_seed_addresses_as_the_cluster_bootstrap(seed: str) -> None:
    try:
        parse_seed(seed)
    except ValueError:
        assert is_refused("seeds", seed)
    else:
        assert not is_refused("seeds", seed)


def test_advertised_cluster_port_must_be_in_range() -> None:
    assert is_refused("advertise", "192.0.2.1:78820") and is_refused("advertise", "[::1]:65536")
    assert not is_refused("advertise", "192.0.2.1:65535")
