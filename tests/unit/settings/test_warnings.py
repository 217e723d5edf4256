"""Warnings about settings that are valid but probably unintended."""

import pytest

from palaver.cli.doctor.cluster import check_loopback_advertised
from palaver.errors import SettingsError
from palaver.settings import load, remarks

KEY = {"PALAVER_AUTH__KEYS__prod": "a secret for tests, of more than 32 bytes"}


@pytest.mark.parametrize(
    ("name", "value"), [("nats", "nats://localhost"), ("invitation", "file:b.token"), ("seeds", "127.0.0.1")]
)
def test_cluster_setting_without_an_enabled_cluster_is_refused(name: str, value: str) -> None:
    with pytest.raises(SettingsError, match=f"cluster.{name} has no effect while cluster.enabled is false"):
        load(environ={**KEY, f"PALAVER_CLUSTER__{name.upper()}": value})


@pytest.mark.parametrize(
    ("seeds", "out_of_reach"),
    [("192.0.2.1:7882,127.0.0.1:7882", ["192.0.2.1:7882"]), ("[2001:db8::1]:7882", ["[2001:db8::1]:7882"]),
     ("localhost:7882,[::1],file:seeds", [])],
)  # fmt: skip
def test_cluster_seeds_unreachable_from_loopback_get_a_warning(seeds: str, out_of_reach: list[str]) -> None:
    told = list(remarks(load(environ={**KEY, "PALAVER_CLUSTER__ENABLED": "true", "PALAVER_CLUSTER__SEEDS": seeds})))
    assert [each.split("from which ")[1].split(" is unreachable")[0] for each in told] == out_of_reach


@pytest.mark.parametrize("url", ["http://[::1/sesame", "http://app.example:sesame/", "http://a:99999"])
def test_invalid_webhook_url_is_refused(url: str) -> None:
    with pytest.raises(SettingsError, match=r"webhooks\.urls: entry 1 is not a valid URL") as error:
        load(environ={**KEY, "PALAVER_WEBHOOKS__URLS": url, "PALAVER_WEBHOOKS__KEY": "prod"})
    assert "sesame" not in str(error.value)


def test_loopback_cluster_address_advertised_to_another_machine_gets_a_warning() -> None:
    values = {
        "ENABLED": "true",
        "HOST": "0.0.0.0",
        "ADVERTISE": "127.0.1.1",
        "ADMISSION": "keys",
        "KEYS": "58" + "66" * 31,
    }
    environ = KEY | {f"PALAVER_CLUSTER__{name}": value for name, value in values.items()}
    settings = load(environ=environ | {"PALAVER_CLUSTER__SEEDS": "198.51.100.1:7882,127.0.0.1:7892"})
    (remark,) = remarks(settings)
    assert remark.startswith("cluster.advertise is 127.0.1.1, a loopback address at which 198.51.100.1:7882 cannot")
    (finding,) = check_loopback_advertised(settings.cluster, [("127.0.0.1", 7892), ("198.51.100.1", 7882)])
    assert finding.message == remark


def test_ice_server_port_that_firefox_blocks_gets_a_warning() -> None:
    """A refusal would break what works in other browsers."""
    servers = "stun:a.example:3478,TURN:b.example:110?transport=tcp,turns:[2001:db8::1]:5061,stun:c.example"
    (remark,) = remarks(load(environ={**KEY, "PALAVER_MEDIA__ICE_SERVERS": servers}))
    assert "blocks (TURN:b.example:110?transport=tcp, turns:[2001:db8::1]:5061), so Firefox users cannot" in remark


@pytest.mark.parametrize(
    ("workers", "expected"), [("1", ["gateway.worker_replicas has no effect while gateway.workers is 1"]), ("2", [])]
)
def test_disabled_worker_replicas_get_a_warning_only_without_workers(workers: str, expected: list[str]) -> None:
    settings = load(environ={**KEY, "PALAVER_GATEWAY__WORKER_REPLICAS": "false", "PALAVER_GATEWAY__WORKERS": workers})
    assert list(remarks(settings)) == expected


def test_stun_server_without_a_media_node_gets_a_warning() -> None:
    environ = {**KEY, "PALAVER_MEDIA__STUN_SERVER": "stun:a.example", "PALAVER_MEDIA__EMBEDDED": "false"}
    (warning,) = remarks(load(environ=environ))
    assert warning.startswith("media.stun_server has no effect")


def test_port_443_at_a_private_address_gets_no_warning_with_a_stun_server() -> None:
    environ = {**KEY, "PALAVER_MEDIA__PORT": "443", "PALAVER_MEDIA__ADDRESSES": "10.0.0.3"}
    assert list(remarks(load(environ=environ)))
    assert not list(remarks(load(environ=environ | {"PALAVER_MEDIA__STUN_SERVER": "stun:a.example"})))


@pytest.mark.parametrize(("url", "count"), [("", 1), ("wss://a.example/v1", 1), ("wss://a.example/rtc/v1", 0)])
def test_url_prefix_for_without_a_prefix_gets_a_warning(url: str, count: int) -> None:
    settings = load(environ={**KEY, "PALAVER_GATEWAY__URL": url, "PALAVER_GATEWAY__URL_PREFIX_FOR": "websocket"})
    assert sum("url_prefix_for has no effect" in remark for remark in remarks(settings)) == count


def test_start_before_stop_without_an_invitation_gets_a_warning() -> None:
    settings = load(environ={**KEY, "PALAVER_CLUSTER__ENABLED": "true", "PALAVER_CLUSTER__START_BEFORE_STOP": "true"})
    (remark,) = remarks(settings)
    assert remark.startswith("cluster.start_before_stop has no effect without cluster.invitation")
