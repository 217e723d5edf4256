"""Parsing and validation of NATS servers and their credentials."""

from functools import partial
from pathlib import Path

import pytest

from palaver.settings import ClusterSettings, Override, Settings, Worker, read, worker_settings
from palaver.settings.nats import NatsServer, parse_servers

KEY = "58" + "66" * 31  # the base point of the curve


def problems(group: str = "cluster", **values: str) -> list[str]:
    overrides = [Override("--set", f"{group}.{name}", value) for name, value in values.items()]
    return [problem.message for problem in read(overrides=overrides)[1]]


def test_nats_urls_are_split_into_address_and_credentials() -> None:
    assert parse_servers("nats://ann:a%40b%2Cc@one, tls://a-token@two.example:5222,nats://[::1]") == [
        NatsServer("nats://one:4222", "one", user="ann", password="a@b,c"),
        NatsServer("tls://two.example:5222", "two.example", token="a-token"),
        NatsServer("nats://[::1]:4222", "::1"),
    ]


@pytest.mark.parametrize(
    "text",
    [
        "nats",
        "localhost:4222",
        "http://a",
        "nats://",
        "nats://a:b",
        "nats://a,",
        "nats://a/b",
        "nats://a b",
        "nats://a:99999",
    ],
)
def test_invalid_nats_url_is_refused_without_showing_its_password(text: str) -> None:
    (found,) = problems(enabled="true", nats=text.replace("://", "://ann:secret@"))
    assert found.startswith("cluster.nats must be nats://host:port or tls://host:port")
    assert "secret" not in found


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"nats": "nats://localhost", "seeds": "a:1"}, "cluster.seeds are for gossip"),
        ({"nats": "nats://ann:secret@far"}, "cluster.nats (nats://far:4222) is not on loopback"),
        ({"nats_ca": "ca.pem"}, "cluster.nats_ca requires cluster.nats"),
        (
            {"nats": "nats://localhost", "nats_ca": "none.pem"},
            "cluster.nats_ca ('none.pem') cannot be read: No such file",
        ),
        ({"nats": "nats://localhost", "nats_credentials": __file__}, "must be a credentials file of NATS"),
    ],
)
def test_invalid_nats_setting_is_reported(values: dict[str, str], message: str) -> None:
    (found,) = problems(**values, enabled="true")
    assert message in found


def test_event_publishing_settings_are_validated_by_the_same_nats_rules_as_the_cluster() -> None:
    found = partial(problems, "events")
    assert found(nats="nats://ann:secret@far,tls://far", nats_subject="calls.eu-1") == []
    assert found(nats="ann:secret@far")[0].startswith("events.nats must be nats://host:port")
    (problem,) = found(nats_credentials="a.creds")
    assert problem.startswith("events.nats_credentials requires events.nats, the servers that the setting is for")
    assert "events.nats_ca ('none.pem') cannot be read" in found(nats="nats://far", nats_ca="none.pem")[0]
    for subject in ("", "a b", "a..b", "a.>", "*", "ä"):
        assert "events.nats_subject must be words" in found(nats_subject=subject)[0]


def test_valid_nats_settings_have_no_problems(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("-----BEGIN CERTIFICATE-----\n")
    shared = {"enabled": "true", "host": "0.0.0.0"}  # nothing is bound there
    assert problems(**shared, nats="nats://127.0.0.2,nats://localhost") == []
    keys = {"admission": "keys", "keys": KEY}
    assert problems(**shared, **keys, nats="tls://far", nats_ca=str(tmp_path / "ca.pem")) == []


def test_workers_in_a_local_cluster_do_not_use_nats() -> None:
    settings = Settings(cluster=ClusterSettings(nats="nats://localhost"))
    worker = Worker(1, 7880, (7890, 7900), (7881, 7891), (1, 2), invitation="a token")
    cluster = worker_settings(settings, worker).cluster
    assert (cluster.enabled, cluster.nats) == (True, "")
