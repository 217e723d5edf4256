"""Redaction of URLs in reports and logs."""

from string import ascii_letters, digits
from urllib.parse import urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.settings.addresses import redacted_url

WORDS = st.text(ascii_letters + digits, min_size=12, max_size=20)


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("https://app.example:8443/rooms/a?key=hush&room=b", "https://app.example:8443/rooms/a?key=…&room=…"),
        ("https://app.example/?hush", "https://app.example/?…"),
        ("https://anna:hush@[::1]:1/x", "https://[::1]:1/x"),
        ("http://[::1/", ""),
        ("", ""),
    ],
)
def test_redacted_url_keeps_its_identifying_parts(url: str, shown: str) -> None:
    assert redacted_url(url) == shown


@given(WORDS, WORDS, WORDS, WORDS)
def test_redacted_url_hides_credentials_and_query_values(name: str, password: str, value: str, path: str) -> None:
    shown = redacted_url(f"https://{name}:{password}@app.example/{path}?key={value}&{value}&={value}")
    assert not any(secret in shown.replace(path, "") for secret in (name, password, value))
    assert urlsplit(shown).path == f"/{path}", "a doctor finds the way"
