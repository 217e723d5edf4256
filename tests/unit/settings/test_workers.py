"""Per-worker settings derived from the shared settings."""

from __future__ import annotations

import re

import pytest

from palaver.settings import ClusterSettings, GatewaySettings, NodeSettings, Settings, Worker, worker_settings
from palaver.settings.workers import worker_urls

PORTS = (7890, 7900, 7910)
SIDE_PORTS = (7881, 7891, 7901)


def shared(**cluster: object) -> Settings:
    return Settings(
        node=NodeSettings(name="a", state_dir="/state"),
        gateway=GatewaySettings(workers=3),
        cluster=ClusterSettings(**cluster),  # type: ignore[arg-type]
    )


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
