import pytest

from harness.simulation.clock import Clock
from palaver.gateway.refusal import MAX_WARNINGS, WINDOW_SECONDS, RefusalLog


def test_gateway_logs_each_cause_of_refused_connections_once_per_time_window(caplog: pytest.LogCaptureFixture) -> None:
    clock = Clock()
    log = RefusalLog(clock)
    for _ in range(100):
        log.warn("origin", "a page from 'https://a.example' may not connect", "192.0.2.1")
    assert [each.levelname for each in caplog.records] == ["WARNING"]
    assert "https://a.example" in caplog.text
    clock.now += WINDOW_SECONDS
    log.warn("origin", "a page from 'https://a.example' may not connect", "192.0.2.1")
    assert len(caplog.records) == 2


def test_gateway_limits_warnings_about_refused_connections_per_kind_of_cause(caplog: pytest.LogCaptureFixture) -> None:
    log = RefusalLog(Clock())
    for number in range(1000):
        log.warn("path", f"a client requested the path '/{number}'", "192.0.2.1")
    assert len(caplog.records) == MAX_WARNINGS
    log.warn("origin", "a page may not connect", "192.0.2.1")
    assert len(caplog.records) == MAX_WARNINGS + 1


def test_gateway_logs_a_cause_of_refused_connections_again_after_a_reset(caplog: pytest.LogCaptureFixture) -> None:
    log = RefusalLog(Clock())
    log.warn("origin", "a page may not connect", "192.0.2.1")
    log.reset()
    log.warn("origin", "a page may not connect", "192.0.2.1")
    assert len(caplog.records) == 2


def test_failed_handshake_of_a_scanner_is_logged_but_only_that_of_a_nearby_proxy_is_an_issue(caplog) -> None:
    log = RefusalLog(Clock())
    log.warn("TLS", "a client uses ws://", "192.0.2.1")
    assert (len(caplog.records), log.recent_warnings()) == (1, [])
    log.warn("TLS", "a client uses ws://", "10.0.0.2")
    assert log.recent_warnings() == ["handshakes are refused: a client uses ws://"]
