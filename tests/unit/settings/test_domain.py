"""The preset of node.domain, and its generated secrets."""

import socket
import stat
from concurrent.futures import ThreadPoolExecutor

import pytest
import trustme

from harness.processes.settings import SECRET
from harness.services.tls import certificate
from palaver.cli.options import overrides
from palaver.errors import SettingsError
from palaver.settings import dev_settings, load, reloaded, remarks
from palaver.settings.domain import read_existing_secret, read_or_create_secret
from palaver.settings.embedded import EmbeddedSettings

DOMAIN = "call.example.org"


@pytest.fixture
def serve(tmp_path):
    """Function that loads the settings as `palaver serve` does, with the values of --set and other options."""

    def load_settings(*assignments, domain=DOMAIN, read_secret=read_or_create_secret, **options):
        flags = overrides(assignments, domain=domain, **options)
        return load(overrides=flags, state=tmp_path / "state", read_secret=read_secret)

    return load_settings


def test_domain_alone_configures_a_public_server_with_a_private_side_port(serve):
    settings = serve()
    assert (settings.gateway.port, settings.gateway.url) == (443, f"wss://{DOMAIN}/v1")
    assert (settings.acme.domain, settings.turn.enabled, settings.turn.port) == (DOMAIN, True, 443)
    assert (settings.http.demo, settings.http.host, settings.rooms.call) == (True, "127.0.0.1", "node")
    assert not [*remarks(settings, {})]
    assert serve(host="203.0.113.7").http.host == "127.0.0.1"


@pytest.mark.parametrize(("has_ipv6", "host"), [(True, "::"), (False, "0.0.0.0")])
def test_gateway_listens_at_all_addresses_that_the_kernel_supports(serve, monkeypatch, has_ipv6, host):
    monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: has_ipv6)
    assert serve().gateway.host == host


def test_file_and_environment_override_the_preset_even_with_the_usual_defaults(tmp_path):
    file = tmp_path / "palaver.toml"
    file.write_text("[gateway]\nport = 7880\npath = '/calls'\n[http]\ndemo = false\n")
    environ = {"PALAVER_TURN__ENABLED": "false"}
    settings = load(file, environ=environ, overrides=overrides(domain=DOMAIN), state=tmp_path)
    assert settings.gateway.url == f"wss://{DOMAIN}:7880/calls"
    assert (settings.http.demo, settings.turn.enabled) == (False, False)


def test_certificate_files_replace_acme(serve, tmp_path):
    files = certificate(tmp_path, trustme.CA(), DOMAIN)
    assert serve(*(f"gateway.{name}={file}" for name, file in files.items())).acme.domain == ""


@pytest.mark.parametrize(("name", "fits"), [(DOMAIN, True), ("*.example.org", True), ("meet.example.org", False)])
def test_certificate_file_for_another_name_gets_a_warning(serve, tmp_path, name, fits):
    files = certificate(tmp_path, trustme.CA(), name)
    warnings = [*remarks(serve(*(f"gateway.{name}={file}" for name, file in files.items())), {})]
    assert [f"is not for {DOMAIN}" in warning for warning in warnings] == ([] if fits else [True])


@pytest.mark.parametrize(("name", "cause"), [("", "has no certificate"), ("meet.example.org", "will be for meet")])
def test_acme_domain_that_does_not_fit_the_name_gets_a_warning(serve, name, cause):
    (warning,) = remarks(serve(f"acme.domain={name}"), {})
    assert cause in warning


def test_name_gets_the_form_of_dns(serve):
    settings = serve(domain="Bücher.Example.")
    assert settings.node.domain == settings.acme.domain == "xn--bcher-kva.example"
    assert settings.gateway.url == "wss://xn--bcher-kva.example/v1"


@pytest.mark.parametrize(
    ("options", "cure"),
    [
        ({"domain": f"https://{DOMAIN}/"}, "without scheme, port or path, such as call.example.org"),
        ({"domain": f"{DOMAIN}:8443"}, "set gateway.port (--port)"),
        ({"domain": f"{DOMAIN},meet.example.org"}, "one host name of letters, digits, hyphens and dots"),
        ({"domain": "203.0.113.7"}, "create a DNS record"),
        ({"join": ["127.0.0.1:7882"]}, "excludes cluster.enabled (--join): use --workers"),
    ],
)
def test_mistake_gets_one_error_with_its_cure_and_creates_nothing(serve, tmp_path, options, cure):
    with pytest.raises(SettingsError) as refused:
        serve(**options)
    (line,) = str(refused.value).splitlines()
    assert line.startswith("--domain: node.domain ") and cure in line
    assert not [*tmp_path.iterdir()]


def test_development_nodes_and_embedded_nodes_refuse_a_domain(tmp_path):
    with pytest.raises(SettingsError, match="palaver serve --domain"):
        dev_settings(state=tmp_path, environ={"PALAVER_NODE__DOMAIN": DOMAIN})
    with pytest.raises(SettingsError, match="palaver serve --domain"):
        EmbeddedSettings({"node.domain": DOMAIN}).load()


def test_concurrent_starts_and_reloads_get_the_same_private_secrets(serve, tmp_path):
    with ThreadPoolExecutor(4) as pool:
        first, *others = pool.map(lambda _: serve(), range(4))
    assert all(reloaded(first, other) == (first, (), ()) for other in others)
    folder = tmp_path / "state/secrets"
    stored = {file.name: file.read_text().strip() for file in folder.iterdir()}
    assert stored == {"auth.keys.main": first.auth.keys["main"], "http.admin_token": first.http.admin_token}
    assert len({*stored.values()}) == 2
    assert [stat.S_IMODE(path.stat().st_mode) for path in (folder, *folder.iterdir())] == [0o700, 0o600, 0o600]


def test_secrets_of_the_operator_replace_the_generated_ones(serve):
    serve()
    settings = serve(f"auth.keys.prod={SECRET}", "http.admin_token=")
    assert (settings.auth.keys, settings.http.admin_token) == ({"prod": SECRET}, "")


def test_check_before_the_first_start_accepts_the_generated_key_and_writes_nothing(serve, tmp_path):
    flags = overrides(["webhooks.urls=https://www.example.org/", "webhooks.key=main"], domain=DOMAIN)
    assert load(overrides=flags, state=tmp_path / "state").webhooks.key == "main"
    with pytest.raises(SettingsError, match="creates this secret at its first start"):
        serve(read_secret=read_existing_secret)
    assert not [*tmp_path.iterdir()]


def test_edited_secret_is_read_like_any_text_file_and_refused_with_a_name_or_a_comment(serve, tmp_path):
    serve()
    file, secret = tmp_path / "state/secrets/auth.keys.main", "ein Schlüssel mit mehr als 32 Bytes"
    for encoding in ("utf-8", "utf-8-sig"):
        file.write_text(f"{secret}\r\n", encoding)
        assert serve().auth.keys == {"main": secret}
    file.write_text(secret, "utf-16")
    with pytest.raises(SettingsError, match=r"secrets/auth\.keys\.main: the file is not UTF-8: save it"):
        serve()
    for text in (f"# since May\n{secret}", f"API_SECRET={secret}"):
        file.write_text(text)
        with pytest.raises(SettingsError, match=r"secrets/auth\.keys\.main: .* must be only the secret"):
            serve()


def test_damaged_secret_is_reported_and_not_replaced(serve, tmp_path):
    serve()
    file = tmp_path / "state/secrets/auth.keys.main"
    file.write_text("")
    with pytest.raises(SettingsError, match=r"auth\.keys\.main: .* restore it, or delete it"):
        serve()
    assert file.read_text() == ""
