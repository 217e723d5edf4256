"""Pytest plugin that divides the tests into suites (`--suite`). A test belongs to the first suite whose condition it meets.

| suite | command | tests |
|---|---|---|
| release | `make release-check` | those with the marker `release`: wheels, installation, containers and the upgrade |
| soak | `make soak` | those with the marker `soak` or `newest`; `--slice` selects a part (`harness.suite.slices`) |
| quick | `make test` | those in `QUICK_FOLDERS` or with the marker `quick`, unless they are `slow` or run alone |
| slow | `make test-slow` | all others |

Within a suite, `--schedule` selects the tests that can share a run of pytest:

| schedule | tests |
|---|---|
| alone | those with default timeouts, a shaped link or measured gaps (`harness.suite.uses`), one at a time |
| background | those with the marker `untimed`, which CI runs in the idle time of the tests that run alone |
| parallel | all others |
"""

from collections.abc import Container, Iterable
from pathlib import Path

import pytest

from harness.suite.slices import SLICES, slice_of
from harness.suite.uses import MARKERS, TIMERS, runs_alone

SUITES = ("quick", "slow", "soak", "release")
SCHEDULES = ("alone", "background", "parallel")
QUICK_FOLDERS = ("tests/unit/", "tests/properties/", "tests/compat/")
SUITE_MARKERS = {
    "quick": "belongs to make test, although it is outside its folders; needs no root, browser or network",
    "slow": "belongs to make test-slow, although it is in a folder of make test",
    "soak": "repeats a behaviour that another test shows in CI, and belongs to make soak",
    "newest": "uses the newest releases of other programs, and belongs to make soak",
    "release": "tests a wheel, an installation, a container or the upgrade, and belongs to make release-check",
    "untimed": "depends on no timer and on no scheduling priority, so it can run in the idle time of other tests",
}

pytest_plugins = ["harness.suite.runner", "harness.suite.delays"]


def suite_of(item: pytest.Item) -> str:
    if item.get_closest_marker("release"):
        return "release"
    if item.get_closest_marker("soak") or item.get_closest_marker("newest"):
        return "soak"
    is_quick = item.nodeid.startswith(QUICK_FOLDERS) or item.get_closest_marker("quick")
    return "quick" if is_quick and not (item.get_closest_marker("slow") or runs_alone(item)) else "slow"


def schedule_of(item: pytest.Item) -> str:
    if runs_alone(item):
        return "alone"
    return "background" if item.get_closest_marker("untimed") and suite_of(item) == "slow" else "parallel"


def slow(*values: object) -> list[object]:
    """Return values as parameters that belong to the slow suite."""
    return [pytest.param(value, marks=pytest.mark.slow) for value in values]


def for_soak(*values: object) -> list[object]:
    """Return values as parameters that belong to the soak suite. Another parameter must show the same behaviour in CI."""
    return [pytest.param(value, marks=pytest.mark.soak) for value in values]


def soak_for(chosen: Container[object], values: Iterable[object]) -> list[object]:
    """Return values as parameters, of which the chosen ones belong to the soak suite."""
    return [pytest.param(value, marks=pytest.mark.soak) if value in chosen else value for value in values]


def for_release(*values: object) -> list[object]:
    """Return values as parameters that belong to the release suite."""
    return [pytest.param(value, marks=pytest.mark.release) for value in values]


def first_in_ci(count: int, values: Iterable[object]) -> list[object]:
    """Return values as parameters, of which all but the first `count` belong to the soak suite."""
    values = [*values]
    return [*values[:count], *for_soak(*values[count:])]


def seeds(count: int, *, quick: int, first: int = 0) -> list[object]:
    """Return `count` seeds as parameters. The first `quick` belong to the quick suite, and the others to the soak suite."""
    return first_in_ci(quick, range(first, first + count))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suite", choices=SUITES, help="run only the tests of this suite")
    parser.addoption("--schedule", choices=SCHEDULES, help="run only the tests with this schedule")
    parser.addoption("--slice", choices=SLICES, help="run only the tests of this slice of the soak suite")


def pytest_configure(config: pytest.Config) -> None:
    for name, meaning in (SUITE_MARKERS | MARKERS).items():
        config.addinivalue_line("markers", f"{name}: {meaning}")


def may_have_tests(path: Path, root: Path, suite: str | None, schedule: str | None) -> bool:
    """Return whether a file may have tests of a suite and schedule. Unless its folder suffices, it must name their marker."""
    if schedule == "background":
        words = ["untimed"]
    elif not path.relative_to(root).as_posix().startswith(QUICK_FOLDERS):
        words = ["mark.quick"] if suite == "quick" else []
    elif schedule == "alone":
        words = [*TIMERS]
    else:
        words = ["slow", *TIMERS] if suite == "slow" else []
    return not words or any(map(path.read_text("utf-8").__contains__, words))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Ignore the files without selected tests, because importing all files takes seconds in each process."""
    if not (collection_path.match("test_*.py") and collection_path.is_relative_to(config.rootpath)):
        return None
    selection = config.getoption("suite"), config.getoption("schedule")
    return not may_have_tests(collection_path, config.rootpath, *selection) or None


def pytest_collection_modifyitems(items: list[pytest.Item], config: pytest.Config) -> None:
    selectors = {"suite": suite_of, "schedule": schedule_of, "slice": _slice_of}
    wanted = {selector: value for option, selector in selectors.items() if (value := config.getoption(option))}
    if not wanted:
        return
    for path, suite, schedule in {(item.path, suite_of(item), schedule_of(item)) for item in items}:
        if not may_have_tests(path, config.rootpath, suite, schedule):  # no command would run those tests
            raise pytest.UsageError(f"{path} has {schedule} tests of the suite {suite}, but does not name their marker")
    others = {item for item in items if any(selector(item) != value for selector, value in wanted.items())}
    config.hook.pytest_deselected(items=[item for item in items if item in others])
    items[:] = [item for item in items if item not in others]


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Accept a schedule without tests, because `make check` runs every schedule for any files. A slice has its own rule."""
    may_be_empty = session.config.getoption("schedule") and not session.config.getoption("slice")
    if may_be_empty and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


def _slice_of(item: pytest.Item) -> str | None:
    if suite_of(item) != "soak":
        return None
    return "newest" if item.get_closest_marker("newest") else slice_of(item.nodeid)
