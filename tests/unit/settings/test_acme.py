"""Rules of the settings group `acme`."""

import pytest

from palaver.settings import Override, load, read, remarks


def overrides(**values):
    return [Override("--set", name.replace("__", "."), value) for name, value in values.items()]


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"acme__domain": "*.example.org"}, "not the wildcard"),
        ({"acme__domain": "203.0.113.7"}, "not the IP address"),
        ({"acme__domain": "[2001:db8::1]"}, "not the IP address"),
        ({"acme__domain": "https://example.org"}, "without scheme, port or path"),
        ({"acme__domain": "example.org:443"}, "without scheme, port or path"),
        ({"acme__domain": "localhost"}, "a full host name"),
        ({"acme__domain": "a☃.example.org"}, "a full host name"),
        ({"cluster__enabled": True}, "does not work in a cluster"),
        ({"gateway__tls_certificate": "c.pem", "gateway__tls_key": "k.pem"}, "exclude each other"),
        ({"acme__directory": "http://ca.example.org/dir"}, "an https:// URL"),
        ({"acme__email": "a@example.org,b@example.org"}, "one email address"),
    ],
)
def test_unusable_setting_is_refused_with_its_cause(values, message):
    _, (problem,) = read(overrides=overrides(**{"acme__domain": "call.example.org", **values}), files=False)
    assert message in problem.message


@pytest.mark.parametrize(("name", "encoded"), [("Call.Example.org.", "call.example.org"), ("Faß.de", "xn--fa-hia.de")])
def test_domain_is_encoded_as_browsers_do_and_turns_tls_on(name, encoded):
    settings = load(overrides=overrides(acme__domain=name, gateway__workers=2))
    assert settings.acme.ascii_domain == encoded
    assert settings.gateway_url_at("host:1") == "wss://host:1/v1"


def test_account_settings_without_a_domain_cause_a_warning():
    assert any("acme.domain" in remark for remark in remarks(load(overrides=overrides(acme__email="a@example.org"))))
