"""Pytest plugin that turns unexpected skips into failures (`--strict-skips`), so that a green CI has run every test."""

from collections.abc import Generator

import pytest

EXPECTED_SKIPS = {
    "root may write everywhere": "CI runs as root; the test runs for every other user",
    "nodes of that release are accepted": "the test is for an upgrade that skips a release (`FROM=`)",
    "the media node on aiortc has no data channels": "the test also runs with the native engine",
    "the media node on aiortc does not detect speakers": "the test also runs with the native engine",
    "EventLogTail does not know the receivers of dropped events": "a known limit in docs/guarantees.md; a strict xfail",
    "the system's configuration of OpenSSL does not allow Ed448": "a policy of the machine; other chains test the fallback",
    "the kernel, or the container's seccomp profile, refuses io_uring": "nothing can be installed to change that",
}
"""Explanations of the skips that CI accepts, by the reason that the test gives."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--strict-skips", action="store_true", help="fail on skips that harness/suite/skips.py does not list"
    )


def fail_if_unexpected(report: pytest.TestReport | pytest.CollectReport, config: pytest.Config) -> None:
    if not (report.skipped and config.getoption("strict_skips")):
        return
    is_expected_failure = hasattr(report, "wasxfail")
    reason = report.wasxfail if is_expected_failure else report.longrepr[2].removeprefix("Skipped: ")
    if reason not in EXPECTED_SKIPS:
        report.outcome = "failed"
        report.longrepr = f"skipped for a reason that tests/harness/suite/skips.py does not list: {reason}"
        if is_expected_failure:
            del report.wasxfail  # pytest does not count a failure with this attribute


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    fail_if_unexpected(report, item.config)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    fail_if_unexpected(report, collector.config)
    return report
