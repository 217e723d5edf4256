"""BootstrapConfig: resolution of addresses, host names and files into seeds."""

import socket
from pathlib import Path

import pytest

from palaver.cluster import BootstrapConfig, ClusterManager, ClusterMember
from palaver.cluster.membership import member
from palaver.cluster.membership.bootstrap import MAX_SEEDS
from palaver.cluster.membership.seed_filter import other_nodes
from palaver.core import ArgumentError, ClusterDriver, KeyManager
from palaver.errors import SettingsError
from palaver.settings.addresses import host_addresses
from palaver.settings.groups import ClusterSettings


def dns(host: str, port: int) -> list[tuple[str, int]]:
    known = {"seeds.example": ["192.0.2.1", "192.0.2.2"], "one.example": ["192.0.2.1"]}
    if host not in known:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return [(address, port) for address in known[host]]


def test_cluster_seed_addresses_are_used_as_given_with_a_default_port() -> None:
    config = BootstrapConfig(["192.0.2.7:7000", "192.0.2.8", "[2001:db8::1]:7001"], resolver=dns)
    assert config.get_seed_nodes() == [("192.0.2.7", 7000), ("192.0.2.8", 7882), ("2001:db8::1", 7001)]


def test_cluster_seed_names_resolve_to_all_addresses_without_duplicates() -> None:
    config = BootstrapConfig(["one.example:7000", "seeds.example:7000"], resolver=dns)
    assert config.get_seed_nodes() == [("192.0.2.1", 7000), ("192.0.2.2", 7000)]


def test_cluster_seed_file_has_one_seed_per_line_and_is_reread(tmp_path: Path) -> None:
    file = tmp_path / "seeds"
    config = BootstrapConfig([f"file:{file}"], resolver=dns)
    assert config.get_seed_nodes() == []
    assert config.problems == (f"{file}: cannot be read: No such file or directory",)
    file.write_text("# ours\n192.0.2.7:7000  # the first\n\nseeds.example\n")
    assert config.get_seed_nodes() == [("192.0.2.7", 7000), ("192.0.2.1", 7882), ("192.0.2.2", 7882)]
    assert config.problems == ()


def test_bootstrap_config_accepts_a_single_string_as_one_seed_address() -> None:
    assert BootstrapConfig("one.example:7000", resolver=dns).get_seed_nodes() == [("192.0.2.1", 7000)]


def test_unresolvable_seed_host_name_is_skipped_and_reported() -> None:
    config = BootstrapConfig(["nobody.example:1", "192.0.2.7:1"], resolver=dns)
    assert config.get_seed_nodes() == [("192.0.2.7", 1)]
    assert config.problems == ("seed nobody.example:1: Name or service not known",)


@pytest.mark.parametrize(
    ("text", "seeds", "problem"),
    [
        ("http://x/\n192.0.2.7:1\n", [("192.0.2.7", 1)], "not 'http://x/'"),
        (
            "file:more\n",
            [],
            "seed file:more: a seed is host:port or [IPv6]:port, with a port from 1 to 65535, not 'file:more'",
        ),
        (f"# {'ü' * 32_760}\n192.0.2.7:7000\n", [], "seeds: is larger than 65536 bytes"),
    ],
    ids=["a bad line does not cost the others", "it names no file", "what is too long is not read in part"],
)
def test_errors_in_a_cluster_seed_file_are_reported(
    tmp_path: Path, text: str, seeds: list[tuple[str, int]], problem: str
) -> None:
    (tmp_path / "seeds").write_text(text)
    config = BootstrapConfig([f"file:{tmp_path}/seeds"], resolver=dns)
    assert config.get_seed_nodes() == seeds
    (told,) = config.problems
    assert told.endswith(problem)


def test_cluster_seeds_above_the_limit_are_dropped_and_reported() -> None:
    config = BootstrapConfig([f"192.0.2.{n}:{p}" for n in range(1, 65) for p in (1, 2)], resolver=dns)
    assert len(config.get_seed_nodes()) == MAX_SEEDS
    assert config.problems == ("there are 128 seeds; the first 64 are used",)


@pytest.mark.parametrize("seed", ["", "a b", "host:0", "host:65536", "[::g]:1", "http://host", "::1:7000"])
def test_bootstrap_config_refuses_a_malformed_seed_address(seed: str) -> None:
    with pytest.raises(SettingsError):
        BootstrapConfig([seed])


def test_gossip_interval_must_be_positive() -> None:
    assert BootstrapConfig(gossip_interval=0.5).get_gossip_interval() == 0.5
    with pytest.raises(ValueError, match="above zero"):
        BootstrapConfig(gossip_interval=0.0)


def test_bootstrap_config_resolves_a_localhost_seed_with_the_system_resolver() -> None:
    assert ("127.0.0.1", 7000) in BootstrapConfig(["localhost:7000"]).get_seed_nodes()


@pytest.mark.parametrize("node", ["127.0.0.1:7882", ("127.0.0.1",), ("localhost", 7882), ("127.0.0.1", 0)])
def test_cluster_manager_join_refuses_an_invalid_address(node: object) -> None:
    manager = ClusterManager(ClusterDriver(KeyManager(), cluster="t"), "me")
    with pytest.raises(ArgumentError, match="an address is"):
        manager.join(node)  # type: ignore[arg-type]
    assert manager.seeds == ()


def test_configured_gossip_interval_is_passed_to_the_gossip_driver(monkeypatch: pytest.MonkeyPatch) -> None:
    given: dict[str, object] = {}

    def driver(*arguments: object, **named: object) -> None:
        given.update(named)
        raise InterruptedError

    monkeypatch.setattr(BootstrapConfig, "get_gossip_interval", lambda self: 0.35)
    monkeypatch.setattr(member, "ClusterDriver", driver)
    with pytest.raises(InterruptedError):
        ClusterMember(ClusterSettings(), name="a")
    assert given["settings"] == {"gossip_interval": 0.35}


def test_a_node_at_the_wildcard_address_recognizes_itself_among_its_seeds() -> None:
    own = [("203.0.113.7", 30_000), ("127.0.1.1", 7882), *((host, 7882) for host in host_addresses())]
    others = [("198.51.100.1", 7882), ("127.0.0.1", 7892)]
    assert other_nodes(own + others, "[::]:7882", "203.0.113.7:30000") == others
    assert other_nodes(own[1:2], "127.0.0.1:7882", "127.0.0.1:7882") == own[1:2]
