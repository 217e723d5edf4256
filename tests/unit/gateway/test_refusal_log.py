from __future__ import annotations

import pytest

from harness.clock import Clock
from palaver.gateway.refusal import MAX_WARNINGS, WINDOW_SECONDS, RefusalLog


def test_refusal_cause_is_logged_once_per_window(caplog: pytest.LogCaptureFixture) -> None:
    clock = Clock()
    log = RefusalLog(clock)
    for _ in range(100):
        log.warn("origin", "a page from 'https://a.example' may not connect", "192.0.2.1")
    assert [each.levelname for each in caplog.records] == ["WARNING"]
    assert "https://a.example" in caplog.text
    clock.now += WINDOW_SECONDS
    log.warn("origin", "a page from 'https://a.example' may not connect", "192.0.2.1")
    assert len(caplog.records) == 2


def test_refusal_warnings_are_bounded_per_kind(caplog: pytest.LogCaptureFixture) -> None:
    log = RefusalLog(Clock())
    for number in range(1000):
        log.warn("path", f"a client requested the path '/{number}'", "192.0.2.1")
    assert len(caplog.records) == MAX_WARNINGS
    log.warn("origin", "a page may not connect", "192.0.2.1")
    assert len(caplog.records) == MAX_WARNINGS + 1


def test_reset_lets_a_refusal_cause_be_logged_again(caplog: pytest.LogCaptureFixture) -> None:
    log = RefusalLog(Clock())
    log.warn("origin", "a page may not connect", "192.0.2.1")
    log.reset()
    log.warn("origin", "a page may not connect", "192.0.2.1")
    assert len(caplog.records) == 2
