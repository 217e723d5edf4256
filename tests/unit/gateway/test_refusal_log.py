from __future__ import annotations

import pytest

from harness.clock import Clock
from palaver.gateway.refusal import MAX_WARNINGS, WINDOW_SECONDS, RefusalLog


def test_a_cause_is_told_once_and_again_after_a_while(caplog: pytest.LogCaptureFixture) -> None:
    clock = Clock()
    log = RefusalLog(clock)
    for _ in range(100):
        log.warn("origin", "a page from 'https://a.example' may not connect", "192.0.2.1")
    assert [each.levelname for each in caplog.records] == ["WARNING"]
    assert "https://a.example" in caplog.text
    clock.now += WINDOW_SECONDS
    log.warn("origin", "a page from 'https://a.example' may not connect", "192.0.2.1")
    assert len(caplog.records) == 2


def test_strangers_do_not_fill_the_log_and_hide_no_other_kind(caplog: pytest.LogCaptureFixture) -> None:
    log = RefusalLog(Clock())
    for number in range(1000):
        log.warn("path", f"a client requested the path '/{number}'", "192.0.2.1")
    assert len(caplog.records) == MAX_WARNINGS
    log.warn("origin", "a page may not connect", "192.0.2.1")
    assert len(caplog.records) == MAX_WARNINGS + 1


def test_after_a_change_of_the_settings_what_is_left_is_told(caplog: pytest.LogCaptureFixture) -> None:
    log = RefusalLog(Clock())
    log.warn("origin", "a page may not connect", "192.0.2.1")
    log.reset()
    log.warn("origin", "a page may not connect", "192.0.2.1")
    assert len(caplog.records) == 2
