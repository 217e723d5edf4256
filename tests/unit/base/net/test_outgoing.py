"""Choice of the proxy for an outgoing request, and credentials in URLs. No test sends a packet."""

from pathlib import Path

import pytest

import palaver
from harness.processes.node import running_node
from palaver.base.net.outgoing import RequestFailed, proxy_for, public_proxy_variables, split_credentials
from palaver.cli.check_config import check_config
from palaver.errors import SettingsError
from palaver.settings import load, remarks
from palaver.settings.addresses import host_addresses, redacted_url, url_host
from palaver.settings.groups import receiver_names
from palaver.webhooks.http_delivery import queue_name

PROXIES = {"HTTP_PROXY": "plain.example:3128", "HTTPS_PROXY": "http://me:sesame@[2001:db8::1]:8080/"}


@pytest.mark.parametrize(
    ("url", "variables", "address"),
    [
        ("http://app.example", {}, "plain.example:3128"),
        ("https://app.example", {}, "[2001:db8::1]:8080"),
        ("wss://app.example", {}, "[2001:db8::1]:8080"),
        ("ws://app.example", {}, None),
        ("http://app.example", {"http_proxy": "http://lower.example"}, "lower.example:80"),
        ("http://app.example", {"http_proxy": ""}, None),
        ("http://app.example", {"REQUEST_METHOD": "GET"}, None),
        ("http://127.example", {}, "plain.example:3128"),
    ],
)
def test_url_scheme_of_an_outgoing_request_selects_the_proxy_environment_variable(
    url: str, variables: dict[str, str], address: str | None
) -> None:
    proxy = proxy_for(url, PROXIES | variables)
    assert (proxy and proxy.address) == address


def test_outgoing_requests_to_local_addresses_bypass_the_http_proxy() -> None:
    loopback = ("localhost", "LOCALHOST.", "a.localhost", "127.8.9.1", "::1", "::ffff:127.0.0.1", "0.0.0.0", "::")
    for host in (*loopback, *(address for address in host_addresses() if ":" not in address)):
        assert proxy_for(f"http://{url_host(host)}:7881/", PROXIES) is None, host


@pytest.mark.parametrize(
    ("entry", "direct", "proxied"),
    [
        ("app.example", "App.example", "myapp.example"),
        (".example", "a.app.example", "example.org"),
        ("*.app.example", "a.app.example", "app.example.org"),
        ("app.example:8080", "app.example:8080", "app.example"),
        ("app.example:80", "app.example", "app.example:81"),
        ("198.51.100.0/24", "198.51.100.7", "203.0.113.7"),
        ("2001:db8::/32", "[2001:db8::7]", "198.51.100.7"),
        ("2001:db8::7", "[2001:db8:0::7]", "[2001:db8::8]"),
        ("[2001:db8::7]:81", "[2001:db8::7]:81", "[2001:db8::7]"),
    ],
)
def test_no_proxy_variable_exempts_domains_networks_and_ports(entry: str, direct: str, proxied: str) -> None:
    for name in ("no_proxy", "NO_PROXY"):
        environ = PROXIES | {name: f"other.invalid, {entry},"}
        assert proxy_for(f"http://{direct}/", environ) is None
        assert proxy_for(f"http://{proxied}/", environ) is not None
        assert proxy_for(f"http://{proxied}/", PROXIES | {name: "*"}) is None


@pytest.mark.parametrize(
    "value", ["socks5://me:sesame@proxy", "http://me:sesame/@proxy", "http://me:1/sesame@proxy", "://"]
)
def test_invalid_https_proxy_variable_fails_the_request_without_revealing_its_password(value: str) -> None:
    with pytest.raises(RequestFailed, match=r"^HTTPS_PROXY must be http://") as failed:
        proxy_for("https://app.example", {"https_proxy": value})
    assert "sesame" not in f"{failed.value} {public_proxy_variables({'https_proxy': value})}"


def test_credentials_in_a_url_become_basic_authentication() -> None:
    """The credentials are the example of RFC 7617 § 2."""
    url, authorization = split_credentials("https://Aladdin:open%20sesame@app.example/a@b?c")
    assert (url, authorization) == ("https://app.example/a@b?c", "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==")


def test_webhook_receiver_keeps_its_delivery_queue_when_its_url_password_changes() -> None:
    assert queue_name("https://me:old@app.example/hook") == queue_name("https://me:n@w@app.example/hook")
    assert queue_name("https://app.example:8443/a@b") == "https://app.example:8443/a@b"


@pytest.mark.parametrize(
    "url", ["htps://me:sesame@app.example", "https://me:sesame#@app.example", "https://me:sesame/@app"]
)
@pytest.mark.parametrize("setting", ["WEBHOOKS__URLS", "AUTH__ASK", "TRACING__ENDPOINT"])
def test_settings_messages_about_an_invalid_url_omit_its_password(setting: str, url: str) -> None:
    keys = {"PALAVER_AUTH__KEYS__a": "a secret for tests, of more than 32 bytes", "PALAVER_WEBHOOKS__KEY": "a"}
    try:
        messages = list(remarks(load(environ=keys | {"PALAVER_AUTH__ASK_KEY": "a", f"PALAVER_{setting}": url})))
    except SettingsError as error:
        messages = [str(error)]
    assert "sesame" not in str([messages, redacted_url(url), *receiver_names([url]).values()])


@pytest.mark.parametrize(
    ("variables", "named"),
    [
        ({"HTTPS_PROXY": "socks5://proxy.example"}, ["HTTPS_PROXY"]),
        ({"http_proxy": "https://proxy.example"}, ["HTTP_PROXY"]),
        ({"ALL_PROXY": "http://proxy.example"}, ["ALL_PROXY"]),
        ({"ALL_PROXY": "socks5://proxy.example", **PROXIES}, []),
        ({"HTTPS_PROXY": "socks5://proxy.example", "NO_PROXY": "*"}, []),
    ],
)
def test_unusable_proxy_variable_causes_a_warning(variables: dict[str, str], named: list[str]) -> None:
    assert [remark.split()[0] for remark in remarks(load(environ={}), variables) if "PROXY" in remark] == named


async def test_check_config_and_a_starting_node_warn_of_an_unusable_proxy_without_its_password(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setenv("https_proxy", "socks5://me:sesame@proxy.example")
    monkeypatch.setenv("no_proxy", "")
    (file := tmp_path / "palaver.toml").touch()
    check_config(file, state_dir=tmp_path)
    async with running_node(media={"embedded": False}):
        for output in (capsys.readouterr().err, caplog.text):
            assert "HTTPS_PROXY must be http://" in output and "sesame" not in output


def test_only_one_function_creates_the_tls_contexts_of_outgoing_connections() -> None:
    package = Path(palaver.__file__).parent
    creating = {
        str(file.relative_to(package)) for file in package.rglob("*.py") if "create_default_context" in file.read_text()
    }
    assert creating == {"base/net/outgoing.py", "settings/tls.py"}  # the second is for a server
