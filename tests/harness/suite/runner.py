"""Pytest plugin that runs each test: with forked nodes, in a process of its own if it needs one, and again if it was starved.

As root, each process of pytest has its own network, so that no test meets the ports or the nodes of a parallel one.

The report of a failure shows how long pytest, nodes, browsers and other children waited for a processor. The test is repeated
once, with new fixtures, only if a wait was longer than its timer (`harness.suite.uses.timer_of`). Every other failure is a fault.
"""

import os
import sys
import time
from collections.abc import Generator
from contextlib import ExitStack

import pytest
from _pytest.runner import runtestprotocol

from harness.networks.namespaces import isolate_process
from harness.processes import forked_nodes
from harness.processes.command import clean_environ
from harness.suite import uses
from harness.suite.own_process import OwnProcesses, tear_down_fixtures
from harness.suite.wait_monitor import WaitMonitor

REPETITION = "repetition"
"""Name of the property that a repeated test has in its reports and in JUnit XML."""
SHOWN_PROCESSES = 6


class Runner:
    def __init__(self) -> None:
        self._stack = ExitStack()
        self._monitor: WaitMonitor | None = None
        self._own_processes: OwnProcesses | None = None
        self._attempt: list[pytest.TestReport] | None = None
        """Reports of the run that `_run_with_hooks` has started."""
        self._repetitions: list[str] = []

    @pytest.hookimpl(trylast=True)
    def pytest_collection_finish(self, session: pytest.Session) -> None:
        if sys.platform != "linux" or not session.items or session.config.getoption("collectonly"):
            return
        if os.path.exists("/proc/self/schedstat"):
            self._monitor = WaitMonitor()
            self._stack.callback(self._monitor.close)
        forker = forked_nodes.forker = forked_nodes.NodeForker(clean_environ())
        self._stack.callback(forker.close)
        if files := {test.path for test in session.items if test.get_closest_marker("hosts")}:
            forker.start()  # so that all processes share its servers
            tests = [test for test in session.items if test.path in files]
            self._own_processes = OwnProcesses(session.config, tests, self._run_with_hooks)
            self._stack.callback(self._own_processes.close)

    @pytest.hookimpl(wrapper=True)
    def pytest_sessionfinish(self) -> Generator[None, object, object]:
        with self._stack:  # after the fixtures of an interrupted run have stopped their nodes
            return (yield)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool:
        if self._attempt is not None:
            self._attempt += _run(item, nextitem)
            return True
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        reports, starvation = self._run_and_explain(item, nextitem)
        if starvation:
            item.user_properties.clear()
            reports, _ = self._run_and_explain(item, nextitem, is_repetition=True)
            outcomes = {report.outcome for report in reports}
            result = "failed again" if "failed" in outcomes else "was skipped" if "skipped" in outcomes else "passed"
            reports[-1].user_properties.append((REPETITION, f"{item.nodeid} {result}: {starvation}"))
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def _run_and_explain(
        self, test: pytest.Item, following: pytest.Item | None, is_repetition: bool = False
    ) -> tuple[list[pytest.TestReport], str | None]:
        """Run a test, and add the waits to the report of a failure. Return the reports, and a description of any starvation."""
        began = time.monotonic()
        reports = self._run_in_its_process(test, following, is_repetition)
        failure = next((report for report in reports if report.failed), None)
        if failure is None or self._monitor is None:
            return reports, None
        waits = sorted(self._monitor.waits_since(began).items(), key=lambda wait: -wait[1])[:SHOWN_PROCESSES]
        timer = uses.timer_of(test)
        is_starved = bool(waits) and waits[0][1] > timer
        lines = [f"{'starved' if is_starved else 'not starved'}: the timer under test is {timer:g} s"]
        lines += [f"{seconds:6.2f} s  {process}" for process, seconds in waits]
        failure.sections.append(("longest waits for a processor", "\n".join(lines)))
        if not is_starved:
            return reports, None
        error = getattr(getattr(failure.longrepr, "reprcrash", None), "message", failure.longreprtext)
        wait = f"{waits[0][0]} waited {waits[0][1]:.2f} s for a processor, with a timer of {timer:g} s"
        return reports, f"{wait}; the first run failed with: " + error.partition("\n")[0]

    def _run_in_its_process(
        self, test: pytest.Item, following: pytest.Item | None, is_repetition: bool
    ) -> list[pytest.TestReport]:
        own = self._own_processes
        if own is not None and test in own:
            test.ihook.pytest_timeout_cancel_timer(item=test)  # the other process has its own timer
            if is_repetition:
                own.end_process()
            return own.run(test, following)
        if own is not None and following in own:
            following = None  # the next test in this process is unknown, so no fixture can be kept for it
        if not is_repetition:
            return _run(test, following)
        test.ihook.pytest_timeout_cancel_timer(item=test)
        # An error of this teardown may follow from the failure, and must not end the session.
        pytest.CallInfo.from_call(lambda: tear_down_fixtures(test.session), "teardown")
        return self._run_with_hooks(test, following)

    def _run_with_hooks(self, test: pytest.Item, following: pytest.Item | None) -> list[pytest.TestReport]:
        """Run a test inside the wrappers of other plugins, which set its time limit and its filters of warnings."""
        reports = self._attempt = []
        try:
            test.ihook.pytest_runtest_protocol(item=test, nextitem=following)
        finally:
            self._attempt = None
        return reports

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._repetitions += [str(text) for name, text in report.user_properties if name == REPETITION]

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._repetitions:
            terminalreporter.section("repeated after starvation", yellow=True)
            for text in self._repetitions:
                terminalreporter.line(f"REPEATED {text}")


def _run(test: pytest.Item, following: pytest.Item | None) -> list[pytest.TestReport]:
    uses.running_test = test
    try:
        return runtestprotocol(test, log=False, nextitem=following)
    finally:
        uses.running_test = None


def pytest_runtest_setup(item: pytest.Item) -> None:
    uses.check_markers(item)


def pytest_configure(config: pytest.Config) -> None:
    isolate_process()
    config.pluginmanager.register(Runner())
