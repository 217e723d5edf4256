"""Pytest plugin that leaves out the tests which the release check has results for, and stores each new result when its test ends.

`tools.release_check_runner` writes a `Plan`, and names its file in the option `--release-plan`.
"""

from __future__ import annotations

import json
from collections.abc import Generator
from pathlib import Path

import pytest
from tools.release_check_inputs import changed_files
from tools.release_check_results import COMMIT_DIGITS, WHOLE, Entry, Outcome, ResultsFile
from tools.release_check_runner import Plan

from harness.suite.runner import REPETITION
from harness.suite.skips import EXPECTED_SKIPS

Report = pytest.TestReport | pytest.CollectReport


class ResultWriter:
    """Writer of the results of one run of pytest. With xdist, one worker lists the tests, and the controller does the rest."""

    def __init__(self, config: pytest.Config, plan: Plan) -> None:
        self._config, self._plan = config, plan
        self._worker: str | None = getattr(config, "workerinput", {}).get("workerid")
        self._uncollected: list[pytest.CollectReport] = []
        self._running: dict[str, list[pytest.TestReport]] = {}
        self._changed_files: list[str] = []

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        self._session = session

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        root = self._config.rootpath
        is_inside = collection_path.is_relative_to(root)
        return (is_inside and collection_path.relative_to(root).as_posix() in self._plan.done_files) or None

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._uncollected.append(report)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> Generator[None, None, None]:
        yield  # the suite and the markers select their tests first
        if self._worker in (None, "gw0"):
            self._store_collection(items)
        done = set(self._plan.done_tests)
        self._config.hook.pytest_deselected(items=[item for item in items if item.nodeid in done])
        items[:] = [item for item in items if item.nodeid not in done]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if self._worker is not None:
            return
        file, _, name = report.nodeid.partition("::")
        reports = self._running.setdefault(report.nodeid, [])
        has_failed = any(earlier.failed for earlier in reports)
        reports.append(report)
        if report.failed and not has_failed:  # no teardown follows the crash of a worker
            self._store(self._entry(file, *self._outcome(report), name))
        elif report.when == "teardown" and not has_failed and (result := self._result(reports)):
            self._store(self._entry(file, *result, name))
        if report.when == "teardown":
            del self._running[report.nodeid]

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if (
            session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED
        ):  # the changed files may have no tests of this suite
            session.exitstatus = pytest.ExitCode.OK

    def _result(self, reports: list[pytest.TestReport]) -> tuple[Outcome, str] | None:
        """Return the outcome and the note of a test that has not failed, or None if the test was not called."""
        if skips := [self._outcome(report) for report in reports if report.skipped]:
            return max(skips, key=lambda skip: skip[0] == "skipped")
        if repetition := dict(reports[-1].user_properties).get(REPETITION):
            return "repeated", str(repetition).removeprefix(f"{reports[-1].nodeid} passed: ")
        return ("passed", "") if any(report.when == "call" for report in reports) else None

    def _outcome(self, report: Report) -> tuple[Outcome, str]:
        """Return the outcome and the note for a report of a failure or a skip."""
        if report.failed:
            return "failed", ""
        skip = report.longrepr[2].removeprefix("Skipped: ") if isinstance(report.longrepr, tuple) else ""
        reason = getattr(report, "wasxfail", skip)
        return "excused" if reason in (*EXPECTED_SKIPS, *self._plan.expected_skips) else "skipped", reason

    def _store_collection(self, items: list[pytest.Item]) -> None:
        """Store the names of the tests in each pending file. A file that could not be collected is a case of its own."""
        entries = []
        names: dict[str, list[str]] = {file: [] for file in self._plan.inputs}
        for item in items:
            file, _, name = item.nodeid.partition("::")
            names.get(file, []).append(name)
        for report in self._uncollected:
            path = Path(report.nodeid.partition("::")[0])
            for file in (file for file in names if Path(file).is_relative_to(path)):
                names[file].append(WHOLE)
                entries.append(self._entry(file, *self._outcome(report), WHOLE))
        self._store(*entries, *(self._entry(file, "collected", "", *tests) for file, tests in names.items()))

    def _entry(self, file: str, outcome: Outcome, note: str, *names: str) -> Entry:
        plan = self._plan
        inputs = plan.inputs.get(file, "")
        return Entry(plan.part, file, plan.time, plan.commit[:COMMIT_DIGITS], inputs, outcome, note, names)

    def _store(self, *entries: Entry) -> None:
        """Store entries, or end the run if the working tree has changed."""
        if self._plan.is_clean and not self._changed_files:
            self._changed_files = changed_files(self._config.rootpath, self._plan.commit)
        if self._changed_files:
            self._session.shouldfail = f"the working tree has changed: {', '.join(self._changed_files)}"
            if controller := self._config.pluginmanager.get_plugin("dsession"):
                controller.shouldstop = self._session.shouldfail
        else:
            ResultsFile(Path(self._plan.results)).append(*entries)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--release-plan", type=Path, help="file with the plan of the release check")


def pytest_configure(config: pytest.Config) -> None:
    plan = Plan(**json.loads(config.getoption("release_plan").read_text()))
    config.pluginmanager.register(ResultWriter(config, plan))
