"""Parsing of the HTTP header Retry-After."""

from email.utils import formatdate

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.base.net.retry_after import parse_retry_after

NOW = 1_800_000_000.0


@pytest.mark.parametrize(
    ("header", "seconds"),
    [
        ("120", 120),
        ("604800", 604_800),
        (formatdate(NOW + 90, usegmt=True), 90),
        (formatdate(NOW - 90, usegmt=True), 0),
        ("", 0),
        ("-5", 0),
        ("soon", 0),
    ],
)
def test_retry_after_has_seconds_or_a_date(header: str, seconds: float) -> None:
    assert parse_retry_after(header, NOW) == seconds


@given(st.text())
def test_no_text_gives_an_error_or_a_negative_delay(header: str) -> None:
    assert parse_retry_after(header, NOW) >= 0
