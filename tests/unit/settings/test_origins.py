"""What an entry of gateway.origins allows."""

import pytest

from palaver.settings.addresses import AllowedOrigins, is_origin_entry


@pytest.mark.parametrize(
    ("entry", "allowed", "refused"),
    [
        (
            "https://*.example.org",
            ["https://a.example.org", "https://a.b.example.org:443", "HTTPS://A.Example.org"],
            [
                "https://example.org",
                "https://evilexample.org",
                "https://a.example.org.evil.example",
                "https://a.example.org:8443",
                "http://a.example.org",
                "https://evil.example/.example.org",
            ],
        ),
        ("https://app-*.example.org", ["https://app-17.example.org"], ["https://app-1.b.example.org"]),
        ("http://localhost:*", ["http://localhost", "http://localhost:5173"], ["http://localhost.a:80"]),
        ("http://*:8000", ["http://[::1]:8000", "http://a.b:8000"], ["http://a.b", "https://a.b:8000"]),
        ("https://bücher.example", ["https://xn--bcher-kva.example"], ["https://bucher.example"]),
        ("capacitor://localhost", ["capacitor://localhost"], ["capacitor://localhost:1"]),
        ("null", ["null"], ["", "https://null", "file://"]),
        ("file://", ["file://"], ["null", "file://x"]),
        ("*", ["https://a.b", "null", "file://"], []),
    ],
)
def test_origin_allowlist_entry_allows_only_matching_origins(
    entry: str, allowed: list[str], refused: list[str]
) -> None:
    assert is_origin_entry(entry)
    origins = AllowedOrigins([entry])
    assert [each for each in allowed if each not in origins] == []
    assert [each for each in refused if each in origins] == []


def test_wildcard_match_on_a_long_origin_does_not_hang() -> None:
    origins = AllowedOrigins(["https://*-*-*-*.example.org"])
    assert "https://" + "-" * 100_000 + ".example.com" not in origins


@pytest.mark.parametrize("entry", ["example.org", "*.example.org", "https://example.org/", "https://", ""])
def test_malformed_origin_allowlist_entry_is_refused(entry: str) -> None:
    assert not is_origin_entry(entry)
