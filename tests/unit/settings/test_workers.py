"""Per-worker settings derived from the shared settings."""

import re
from pathlib import Path

import pytest

from palaver.errors import SettingsError
from palaver.settings import (
    ClusterSettings,
    GatewaySettings,
    NodeSettings,
    Override,
    Settings,
    Worker,
    load,
    worker_settings,
)
from palaver.settings.embedded import EmbeddedSettings
from palaver.settings.live import reloaded
from palaver.settings.load import has_auto_workers
from palaver.settings.workers import worker_urls

PORTS = (7890, 7900, 7910)
SIDE_PORTS = (7881, 7891, 7901)


def shared(**cluster: object) -> Settings:
    return Settings(
        node=NodeSettings(name="a", state_dir="/state"),
        gateway=GatewaySettings(workers=3),
        cluster=ClusterSettings(**cluster),  # type: ignore[arg-type]
    )


@pytest.mark.parametrize(
    ("cores", "is_linux", "workers"), [(0.2, True, 1), (2.5, True, 3), (8, True, 8), (192, True, 64), (8, False, 1)]
)
def test_auto_is_one_worker_for_each_usable_core_in_every_source(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cores: float, is_linux: bool, workers: int
) -> None:
    monkeypatch.setattr("palaver.settings.workers.available_cores", lambda: cores)
    monkeypatch.setattr("palaver.settings.workers.IS_LINUX", is_linux)
    file = tmp_path / "palaver.toml"
    file.write_text('[gateway]\nworkers = "auto"\n')
    assert load(file).gateway.workers == workers
    assert load(environ={"PALAVER_GATEWAY__WORKERS": " AUTO "}) == load(file)
    assert load(overrides=[Override("--set", "gateway.workers", "auto")]) == load(file)
    assert has_auto_workers(file, {}, ())
    assert not has_auto_workers(file, {"PALAVER_GATEWAY__WORKERS": "2"}, ())


def test_reload_with_auto_asks_for_a_restart_only_if_the_cores_have_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("palaver.settings.workers.available_cores", iter([4, 4, 2]).__next__)
    started, same, fewer = (load(environ={"PALAVER_GATEWAY__WORKERS": "auto"}) for _ in range(3))
    assert reloaded(started, same) == (started, (), ())
    assert reloaded(started, fewer) == (started, (), ("gateway.workers",))


def test_invalid_number_of_workers_is_refused_with_a_hint_at_auto() -> None:
    with pytest.raises(SettingsError, match='must be an integer from 1 to 64 or "auto", not "all"'):
        load(environ={"PALAVER_GATEWAY__WORKERS": "all"})


def test_embedded_node_refuses_auto_workers() -> None:
    with pytest.raises(SettingsError, match="an embedded node is one process"):
        EmbeddedSettings({"gateway.workers": "auto"}).load()


def test_many_workers_leave_room_for_the_seeds_of_an_invitation() -> None:
    ports = tuple(range(7882, 8522, 10))
    last = worker_settings(shared(enabled=True), Worker(64, 7880, ports, ports, ports))
    assert len(last.cluster.seeds) == 8


def test_first_worker_process_uses_the_configured_ports_and_each_has_its_own_name_and_state() -> None:
    first, third = (worker_settings(shared(), Worker(number, 7880, PORTS, SIDE_PORTS)) for number in (1, 3))
    assert (first.gateway.port, first.http.port, first.cluster.port) == (7880, 7881, 7882)
    assert (third.gateway.port, third.http.port, third.cluster.port) == (7880, 7901, 7902)
    assert (first.node.name, third.node.name) == ("a-1", "a-3")
    assert (first.node.state_dir, third.node.state_dir) == ("/state/node-1", "/state/node-3")


def test_later_worker_processes_add_the_first_worker_to_their_cluster_seeds() -> None:
    settings = shared(enabled=True, seeds=("192.0.2.1:7882",))
    first, second = (worker_settings(settings, Worker(number, 7880, PORTS, SIDE_PORTS)) for number in (1, 2))
    assert first.cluster.seeds == ("192.0.2.1:7882",)
    assert second.cluster.seeds == ("192.0.2.1:7882", "127.0.0.1:7882")


@pytest.mark.parametrize(
    ("advertise", "second"),
    [
        ("192.0.2.1:9000", "192.0.2.1:9010"),
        ("[2001:db8::1]:9000", "[2001:db8::1]:9010"),
        ("192.0.2.1", "192.0.2.1"),
        ("", ""),
    ],
)
def test_each_worker_process_advertises_its_own_cluster_port(advertise: str, second: str) -> None:
    settings = shared(enabled=True, advertise=advertise)
    told = [worker_settings(settings, Worker(each, 7880, PORTS, SIDE_PORTS)).cluster.advertise for each in (1, 2)]
    assert told == [advertise, second]


@pytest.mark.parametrize(
    ("gateway", "url"),
    [
        ({"tls_certificate": "c.pem"}, r"wss://\[::1\]:7[89][019]0/v1"),
        ({"worker_url": "wss://example.org/{worker}/v1"}, r"wss://example\.org/[123]/v1"),
        ({"worker_url": "wss://example.org:{port}"}, r"wss://example\.org:7[89][019]0"),
    ],
)
def test_worker_urls_are_distinct_and_follow_the_gateway_settings(gateway: dict[str, str], url: str) -> None:
    settings = Settings(gateway=GatewaySettings(workers=3, **gateway))  # type: ignore[arg-type]
    told = worker_urls(settings, Worker(1, 7880, PORTS, SIDE_PORTS), "[::1]")
    assert len(set(told)) == 3
    assert all(re.fullmatch(url, each) for each in told)
