"""The settings of `palaver dev` serve a browser on this machine at once."""

import ipaddress
from pathlib import Path

import pytest

from palaver.errors import SettingsError, StartError
from palaver.settings import Override, addresses, dev_keys, dev_settings, load
from palaver.settings.dev import free_port, host_addresses, page_origins
from palaver.settings.keys import CREDENTIALS


def test_development_settings_listen_on_loopback_and_enable_a_key_the_meeting_page_and_media(tmp_path: Path) -> None:
    settings = dev_settings(state=tmp_path)
    key_id, secret = dev_keys(tmp_path)
    assert (settings.gateway.host, settings.gateway.port) == ("127.0.0.1", 7880)
    assert (settings.http.host, settings.http.port, settings.http.demo) == ("127.0.0.1", 7881, True)
    assert settings.gateway.origins[:2] == ("http://127.0.0.1:7881", "http://localhost:7881")
    assert settings.auth.keys == {key_id: secret}
    assert settings.media.embedded
    assert settings.media.addresses[0] == "127.0.0.1"
    assert settings.node.state_dir == str(tmp_path)


def test_stored_cluster_credentials_enable_ticket_admission_except_in_development_mode(tmp_path: Path) -> None:
    (tmp_path / "cluster").mkdir()
    (tmp_path / CREDENTIALS).touch()
    on = {"PALAVER_CLUSTER__ENABLED": "true"}
    assert load(state=tmp_path, environ=on).cluster.admission == "authorities"
    assert load(state=tmp_path, environ={**on, "PALAVER_GATEWAY__WORKERS": "2"}).cluster.admission == "authorities"
    assert dev_settings(state=tmp_path).cluster.admission == "open"


def test_development_mode_adds_its_ephemeral_http_port_to_the_allowed_origins(tmp_path: Path) -> None:
    settings = dev_settings(state=tmp_path, overrides=[Override("--http-port", "http.port", 0)])
    assert settings.http.port != 0
    assert f"http://localhost:{settings.http.port}" in settings.gateway.origins


def test_development_settings_apply_environment_variables_and_cli_flags(tmp_path: Path) -> None:
    environ = {
        "PALAVER_STATE_DIR": str(tmp_path),
        "PALAVER_GATEWAY__ORIGINS": "https://a.b",
        "PALAVER_MEDIA__ADDRESSES": "192.0.2.1",
        "PALAVER_AUTH__KEYS__mine": "weak is fine here",
    }
    settings = dev_settings(environ=environ, overrides=[Override("--port", "gateway.port", 1234)])
    assert settings.gateway.origins == ("https://a.b",)
    assert settings.media.addresses == ("192.0.2.1",)
    assert set(settings.auth.keys) == {"mine", "devkey"}
    assert settings.gateway.port == 1234
    with pytest.raises(SettingsError, match="PALAVER_GATEWAY__PROT"):
        dev_settings(environ={**environ, "PALAVER_GATEWAY__PROT": "1"})


def test_allowed_origins_of_the_meeting_page_include_its_listening_addresses() -> None:
    assert "http://192.0.2.7:80" in page_origins("192.0.2.7", 80)
    assert "http://[::1]:80" in page_origins("::1", 80)
    for address in host_addresses():
        assert page_origins("0.0.0.0", 80)[2:]
        assert not ipaddress.ip_address(address).is_loopback


def test_free_port_lookup_raises_start_error_for_an_address_of_another_machine() -> None:
    with pytest.raises(StartError, match=r"cannot listen on 203\.0\.113\.1"):
        free_port("203.0.113.1")


def test_lan_mode_serves_meeting_page_and_gateway_at_one_tls_address(tmp_path: Path) -> None:
    flags = [Override("--host", "http.host", "127.0.0.2"), Override("--http-port", "http.port", 0)]
    settings = dev_settings(state=tmp_path, overrides=flags, lan=True)
    assert settings.http.host == "127.0.0.2"
    assert settings.http.tls_certificate == settings.http.tls_key == str(tmp_path / "lan.pem")
    assert settings.gateway.url == f"wss://127.0.0.2:{settings.http.port}/v1"
    assert settings.gateway.host == "127.0.0.1"
    assert "https://127.0.0.2:*" in settings.gateway.origins, "pages of the other nodes on this machine"


def test_lan_mode_refuses_a_loopback_host(tmp_path: Path) -> None:
    for host in ("127.0.0.1", "localhost", "::1"):
        with pytest.raises(
            SettingsError, match=f"but {host} only accepts connections from this machine: leave out --host"
        ):
            dev_settings(state=tmp_path, overrides=[Override("--host", "http.host", host)], lan=True)
    with pytest.raises(SettingsError, match="connections from this machine"):
        dev_settings(state=tmp_path, environ={"PALAVER_HTTP__HOST": "127.0.0.1"}, lan=True)


def test_lan_mode_without_a_network_raises_start_error(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(addresses, "host_addresses", tuple)
    with pytest.raises(StartError, match="no network connection"):
        dev_settings(state=tmp_path, lan=True)


def test_a_secret_that_is_set_for_the_development_key_replaces_the_stored_one(tmp_path: Path) -> None:
    settings = dev_settings(state=tmp_path, environ={"PALAVER_AUTH__KEYS__devkey": "secret"})
    assert settings.auth.keys == {"devkey": "secret"}


@pytest.mark.parametrize(
    ("is_second", "environ", "port"),
    [
        (True, {}, 0),
        (False, {}, 7883),
        (True, {"PALAVER_MEDIA__PORT": "7883"}, 7883),
        (True, {"PALAVER_MEDIA__ADVERTISE": "203.0.113.7", "PALAVER_MEDIA__ADVERTISE_PORT": "443"}, 7883),
    ],
)
def test_second_development_node_of_a_machine_takes_a_free_media_port_unless_one_is_required(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_second: bool, environ: dict[str, str], port: int
) -> None:
    monkeypatch.setattr("palaver.settings.dev.is_port_in_use", lambda *_: is_second)  # tests bind no default port
    settings = dev_settings(state=tmp_path, environ={"PALAVER_CLUSTER__SEEDS": "127.0.0.1:7882", **environ})
    assert settings.media.port == port


def test_development_node_on_loopback_admits_anonymous_clients_only_from_local_pages(tmp_path: Path) -> None:
    origins = addresses.AllowedOrigins(dev_settings(state=tmp_path).anonymous.origins)
    assert origins.admits_request(["http://localhost:5173"])
    assert origins.admits_request(["http://127.0.0.1:8000"])
    assert not origins.admits_request(["https://game.example"])


@pytest.mark.parametrize(
    ("environ", "lan", "origins"),
    [
        ({"PALAVER_GATEWAY__HOST": "0.0.0.0"}, False, ()),
        ({"PALAVER_HTTP__HOST": "0.0.0.0"}, False, ()),
        ({"PALAVER_HTTP__HOST": "192.0.2.7"}, True, ()),
        ({"PALAVER_GATEWAY__URL": "wss://tunnel.example/v1"}, False, ()),
        ({"PALAVER_ANONYMOUS__ORIGINS": ""}, False, ()),
        ({"PALAVER_ANONYMOUS__ORIGINS": "https://a.b"}, False, ("https://a.b",)),
        ({"PALAVER_ANONYMOUS__ORIGINS": "https://a.b", "PALAVER_GATEWAY__HOST": "0.0.0.0"}, False, ("https://a.b",)),
    ],
)
def test_development_node_adds_no_anonymous_origins_if_it_is_reachable_or_the_user_has_set_them(
    tmp_path: Path, environ: dict[str, str], lan: bool, origins: tuple[str, ...]
) -> None:
    assert dev_settings(state=tmp_path, environ=environ, lan=lan).anonymous.origins == origins
