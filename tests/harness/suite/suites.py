"""Pytest plugin that divides the tests into suites (`--suite`). A test belongs to the first suite whose condition it meets.

| suite | target of make | tests |
|---|---|---|
| newest | `test-newest` | those with the marker `newest`, which use the newest releases of other programs |
| release-alone | `test-release` | those with the marker `release` that run alone |
| release | `test-release` | those with the marker `release`, which repeat a behaviour with further seeds or variants |
| alone | `test-slow` | those with default timeouts, a shaped link or measured gaps (`harness.suite.uses`), one at a time |
| quick | `test` | those in `QUICK_FOLDERS` or with the marker `quick`, unless they have the marker `slow` |
| background | `test-slow` | those with the marker `untimed`, which CI runs in the idle time of the tests that run alone |
| slow | `test-slow` | all others, which run in parallel |
"""

from __future__ import annotations

from pathlib import Path

import pytest

from harness.suite.uses import MARKERS, TIMERS, runs_alone

SUITES = ("newest", "release-alone", "release", "alone", "quick", "background", "slow")
QUICK_FOLDERS = ("tests/unit/", "tests/properties/", "tests/compat/")
SUITE_MARKERS = {
    "quick": "belongs to make test, although it is outside its folders; needs no root, browser or network",
    "untimed": "depends on no timer and on no scheduling priority, so it can run in the idle time of other tests",
}

pytest_plugins = ["harness.suite.runner", "harness.suite.delays"]


def suite_of(item: pytest.Item) -> str:
    if item.get_closest_marker("newest"):
        return "newest"
    if item.get_closest_marker("release"):
        return "release-alone" if runs_alone(item) else "release"
    if runs_alone(item):
        return "alone"
    is_quick = item.nodeid.startswith(QUICK_FOLDERS) or item.get_closest_marker("quick")
    if is_quick and not item.get_closest_marker("slow"):
        return "quick"
    return "background" if item.get_closest_marker("untimed") else "slow"


def slow(*values: object) -> list[object]:
    """Return values as parameters that belong to the slow suite."""
    return [pytest.param(value, marks=pytest.mark.slow) for value in values]


def for_release(*values: object) -> list[object]:
    """Return values as parameters that belong to the release suite. Another parameter must show the same behaviour in CI."""
    return [pytest.param(value, marks=pytest.mark.release) for value in values]


def seeds(count: int, *, quick: int, first: int = 0) -> list[object]:
    """Return `count` seeds as parameters. The first `quick` belong to the quick suite, and the others to the release suite."""
    return [*range(first, first + quick), *for_release(*range(first + quick, first + count))]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suite", choices=SUITES, help="run only the tests of this suite")


def pytest_configure(config: pytest.Config) -> None:
    for name, meaning in (SUITE_MARKERS | MARKERS).items():
        config.addinivalue_line("markers", f"{name}: {meaning}")


def may_have_tests(path: Path, suite: str | None, root: Path) -> bool:
    """Return whether a test file may have tests of a suite. Unless its folder suffices, the file must name the suite's marker."""
    if path.relative_to(root).as_posix().startswith(QUICK_FOLDERS):
        words = {"slow": ["slow"], "background": ["untimed"], "alone": TIMERS, "release-alone": TIMERS}.get(suite)
    else:
        words = {"quick": ["mark.quick"], "background": ["untimed"]}.get(suite)
    return words is None or any(map(path.read_text("utf-8").__contains__, words))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Ignore the files without tests of the suite, because importing all files takes seconds in each process."""
    is_test_file = collection_path.match("test_*.py") and collection_path.is_relative_to(config.rootpath)
    return (is_test_file and not may_have_tests(collection_path, config.getoption("suite"), config.rootpath)) or None


def pytest_collection_modifyitems(items: list[pytest.Item], config: pytest.Config) -> None:
    if suite := config.getoption("suite"):
        for path, its_suite in {(item.path, suite_of(item)) for item in items}:
            if not may_have_tests(path, its_suite, config.rootpath):  # no suite would run those tests
                raise pytest.UsageError(f"{path} has tests of the suite {its_suite}, but does not name their marker")
        config.hook.pytest_deselected(items=[item for item in items if suite_of(item) != suite])
        items[:] = [item for item in items if suite_of(item) == suite]
