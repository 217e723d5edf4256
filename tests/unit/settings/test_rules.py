"""Validation of settings, their combinations and the files that they name."""

from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from palaver.core import ArgumentError, NodeMetadata, ProductionNode
from palaver.settings import Override, load, read

SECRET = "s" * 32


def problems(*values: tuple[str, object], dev: bool = False) -> list[str]:
    overrides = [Override("--set", path, value) for path, value in values]
    return [problem.message for problem in read(overrides=overrides, dev=dev)[1]]


@pytest.mark.parametrize(
    ("path", "value", "message"),
    [
        ("gateway.outbox_close_bytes", 262144, "must be below gateway.outbox_close_bytes (262144)"),
        ("gateway.max_message_bytes", 204800, "must be below gateway.max_message_bytes (204800)"),
        ("gateway.max_message_bytes_before_auth", 262145, "must not exceed gateway.max_message_bytes"),
        ("rooms.flap_ms", 10_001, "rooms.flap_ms (10001) must not exceed rooms.grace_ms (10000)"),
        ("gateway.host", "", "gateway.host must not be empty"),
        ("http.host", " ", "http.host must not be empty"),
        ("http.host", "0.0.0.0:80", "http.host must only be an address or a name"),
        ("gateway.host", "[::]", "gateway.host must only be an address or a name"),
        ("gateway.host", "10.0.0..5", "gateway.host must only be an address or a name"),
        ("gateway.path", "v1", "gateway.path must begin with /"),
        ("gateway.path", "/v1?x", "gateway.path must begin with /"),
        ("gateway.path", "/räume", "only ASCII characters"),
        ("gateway.url", "wss://call.example:99999/v1", "gateway.url must be a ws:// or wss:// URL"),
        ("gateway.url", "wss://:443/v1", "gateway.url must be a ws:// or wss:// URL"),
        ("gateway.alternatives", "wss://call.example:port/v1", "gateway.alternatives must be ws:// or wss://"),
        ("gateway.origins", "https://a.b/", "gateway.origins must be scheme://host[:port] without a path"),
        ("gateway.origins", "a.b", "gateway.origins must be scheme://host[:port] without a path"),
        ("gateway.trusted_proxies", "10.0.0.1/8", "must be IP addresses or networks, not '10.0.0.1/8'"),
        ("gateway.trusted_proxies", "10.0.0.1/8", "; use 10.0.0.0/8 for the whole network, or 10.0.0.1 for"),
        ("media.addresses", "localhost", "media.addresses must be IP addresses, not 'localhost'"),
        ("media.stun_server", "a.example:3478", "; did you mean stun:a.example:3478?"),
        ("media.stun_server", "stuns:a.example", "media.stun_server must be stun:host[:port]"),
        ("http.port", 7880, "http.port must differ from gateway.port (7880) on the same host"),
        ("gateway.tls_key", "k.pem", "gateway.tls_key also requires gateway.tls_certificate"),
        ("gateway.tls_certificate", "c.pem", "gateway.tls_certificate also requires gateway.tls_key"),
        ("http.tls_certificate", "c.pem", "http.tls_certificate also requires http.tls_key"),
    ],
)
def test_invalid_setting_is_reported_with_its_rule(path: str, value: object, message: str) -> None:
    (found,) = problems((path, value))
    assert message in found


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("rooms.flap_ms", 10_000),
        ("gateway.outbox_close_bytes", 262145),
        ("gateway.origins", "*,https://a.b:8443,capacitor://localhost,http://[::1]:7881"),
        ("gateway.trusted_proxies", "10.0.0.0/8,::1,192.0.2.7"),
        ("media.addresses", "127.0.0.1,::1"),
    ],
)
def test_valid_setting_values_pass_validation(path: str, value: object) -> None:
    assert problems((path, value)) == []


def test_stun_server_requires_the_native_engine() -> None:
    (found,) = problems(("media.stun_server", "stun:a.example"), ("media.engine", "aiortc"))
    assert "media.stun_server requires the native engine" in found


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"gateway.host": "0.0.0.0", "http.port": 7880}, "http.port must differ from gateway.port (7880)"),
        ({"http.host": "::", "http.port": 7880}, "http.port must differ from gateway.port (7880)"),
        (
            {"gateway.workers": 2, "gateway.worker_url": "ws://a:{port}", "http.port": 7890},
            "http.port must differ from gateway.port + 10 (7890) on the same host",
        ),
        (
            {"cluster.enabled": True, "cluster.port": 7881},
            "cluster.port must differ from http.port (7881) on the same host",
        ),
        ({"media.engine": "native", "media.port": 7881}, "media.port must differ from http.port (7881)"),
        (
            {
                "cluster.enabled": True,
                "gateway.workers": 4,
                "gateway.worker_url": "ws://a:{port}",
                "cluster.port": 7900,
            },
            "cluster.port must differ from gateway.port + 20 (7900) on the same host",
        ),
    ],
)
def test_port_conflict_between_listeners_is_refused(values: dict[str, object], message: str) -> None:
    (found,) = problems(*values.items())
    assert message in found


def test_listeners_on_different_addresses_may_use_the_same_port() -> None:
    assert problems(("gateway.host", "127.0.0.2"), ("http.port", 7880)) == []
    assert problems(("gateway.host", "0.0.0.0"), ("http.host", "::1"), ("http.port", 7880)) == []
    assert problems(("cluster.port", 7880)) == [], "there is no cluster"


def test_settings_problem_points_to_the_offending_line_of_the_toml_file(tmp_path: Path) -> None:
    path = tmp_path / "palaver.toml"
    path.write_text("[rooms]\ngrace_ms = 5\n[gateway]\norigins = [\n  'https://a.b',\n  'https://c.d/',\n]\n")
    assert [(problem.where, problem.line) for problem in read(path)[1]] == [(str(path), 2), (str(path), 6)]


def test_token_signing_secret_needs_32_bytes_except_in_development_mode() -> None:
    (found,) = problems(("auth.keys.a", "s" * 31))
    assert found == "auth.keys.a must be a secret of at least 32 bytes or a PEM public key (it has 31 bytes)"
    assert problems(("auth.keys.a", SECRET)) == []
    assert problems(("auth.keys.a", "short"), dev=True) == []
    (found,) = problems(("auth.weak_secrets", True))
    assert found == "auth.weak_secrets is only for palaver dev; use keys of at least 32 bytes"


@pytest.mark.parametrize("key_id", ["a\nb", "x" * 129])
def test_token_signing_key_id_must_be_1_to_128_printable_characters(key_id: str) -> None:
    (found,) = problems(("auth.keys." + key_id, SECRET))
    assert "must be 1–128 printable characters" in found


def public_pem(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) -> str:
    return key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def test_settings_refuse_weak_or_malformed_token_verification_keys() -> None:
    for pem, message in (
        (public_pem(ec.generate_private_key(ec.SECP384R1())), "auth.keys.a must be on the curve P-256 (ES256)"),
        (public_pem(rsa.generate_private_key(65537, 1024)), "must be an RSA key of at least 2048 bits"),
        ("-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----", "is not a PEM public key"),
    ):
        (found,) = problems(("auth.keys.a", pem))
        assert message in found


def test_tls_files_must_be_readable_and_belong_together(tmp_path: Path) -> None:
    import trustme

    authority = trustme.CA()
    one, other = authority.issue_cert("localhost"), authority.issue_cert("localhost")
    certificate, key, wrong = (str(tmp_path / name) for name in ("c.pem", "k.pem", "w.pem"))
    one.cert_chain_pems[0].write_to_path(certificate)
    one.private_key_pem.write_to_path(key)
    other.private_key_pem.write_to_path(wrong)

    def tls(key: str) -> list[str]:
        return problems(("gateway.tls_certificate", certificate), ("gateway.tls_key", key))

    assert tls(key) == []
    assert "does not match the first certificate" in tls(wrong)[0]
    absent = str(tmp_path / "absent.pem")
    assert tls(absent) == [f"gateway.tls_key ({absent!r}) cannot be read: No such file or directory"]
    assert "holds a certificate, but must name the private key" in tls(certificate)[0]
    assert "cannot be read" in tls("a\0b")[0]
    names = [Override("--set", f"gateway.{name}", "/nowhere") for name in ("tls_certificate", "tls_key")]
    assert load(overrides=names, files=False).gateway.tls_key == "/nowhere"


def test_admin_token_must_be_at_least_32_bytes_of_printable_ascii() -> None:
    (found,) = problems(("http.admin_token", "t" * 31))
    assert found == "http.admin_token must have at least 32 bytes (it has 31), or be empty"
    assert "must be printable ASCII" in problems(("http.admin_token", "t" * 32 + "é"))[0]
    assert problems(("http.admin_token", "t" * 32)) == []


def test_webhook_settings_need_a_signing_secret_and_http_urls() -> None:
    urls = ("webhooks.urls", "https://a.example/hook,http://127.0.0.1:9000")
    assert "webhooks.key must be the id of a secret" in problems(urls)[0]
    assert "webhooks.key must be the id of a secret" in problems(urls, ("webhooks.key", "a"))[0]
    assert problems(urls, ("webhooks.key", "a"), ("auth.keys.a", SECRET)) == []
    assert "webhooks.urls must be http:// or https:// URLs" in problems(("webhooks.urls", "ftp://a"))[0]


def test_join_authorization_hook_needs_a_signing_secret_and_an_http_url() -> None:
    ask = ("auth.ask", "https://a.example/joins")
    assert "auth.ask_key must be the id of a secret" in problems(ask)[0]
    assert "auth.ask_key must be the id of a secret" in problems(ask, ("auth.ask_key", "a"))[0]
    assert problems(ask, ("auth.ask_key", "a"), ("auth.keys.a", SECRET)) == []
    assert "auth.ask must be an http:// or https:// URL" in problems(("auth.ask", "a.example"))[0]


def test_alternative_gateway_urls_must_be_websocket_urls_that_fit_a_close_frame() -> None:
    assert problems(("http.frames", "https://*.example.org,http://localhost:*,*")) == []
    (found,) = problems(("http.frames", "https://a.example;script-src"))
    assert (
        found
        == "http.frames must be http:// or https:// origins without a path, or '*', not 'https://a.example;script-src'"
    )
    assert problems(("gateway.alternatives", "wss://b.example/v1,ws://10.0.0.2:7880/v1")) == []
    (found,) = problems(("gateway.alternatives", "https://b.example"))
    assert found == "gateway.alternatives must be ws:// or wss:// URLs, not 'https://b.example'"
    (found,) = problems(("gateway.alternatives", "wss://" + "b" * 105))
    assert "URLs of at most 110 characters" in found


def test_jwks_setting_accepts_only_file_names_and_http_urls() -> None:
    assert problems(("auth.jwks", "https://issuer.example/jwks?v=1,keys/partner.json,/etc/jwks")) == []
    (found,) = problems(("auth.jwks", "ftp://issuer.example/jwks"))
    assert found == "auth.jwks must be file names, or http:// or https:// URLs, not 'ftp://issuer.example/jwks'"


def test_turn_servers_setting_requires_a_turn_secret() -> None:
    servers = ("media.turn_servers", "turn:turn.example:3478")
    assert "requires media.turn_secret" in problems(servers)[0]
    assert problems(servers, ("media.turn_secret", "x")) == []


@pytest.mark.parametrize("more", ["", "x", "\n"])
def test_node_name_region_and_zone_must_fit_the_gossip_size_limits_in_a_cluster(more: str) -> None:
    def is_refused(make: Callable[[], object]) -> bool:
        try:
            make()
        except ArgumentError:
            return True
        return False

    name, place = "é" * 127 + more + "x", "é" * 31 + more + "xx"
    refused = {
        "node.name": is_refused(lambda: ProductionNode(name)),
        "node.region": is_refused(lambda: NodeMetadata(place, "")),
        "cluster.zone": is_refused(lambda: NodeMetadata("", place)),
    }
    assert set(refused.values()) == {bool(more)}
    for path, value in (("node.name", name), ("node.region", place), ("cluster.zone", place)):
        assert problems((path, value)) == []
        assert bool(problems((path, value), ("cluster.enabled", True))) == refused[path]
