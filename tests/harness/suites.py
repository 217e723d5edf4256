"""Pytest plugin that divides the tests into suites (`--suite`). Every test belongs to exactly one suite.

| suite | target of make | tests |
|---|---|---|
| quick | `test` | those in `QUICK` without the marker `slow`; they need no root, browser or network |
| newest | `test-newest` | those with the marker `newest`, which use the newest releases of other programs |
| slow | `test-slow` | all others |
"""

from __future__ import annotations

from pathlib import Path

import pytest

QUICK = (
    "tests/unit",
    "tests/properties",
    "tests/compat",
    # The manual: its names, links and programs.
    "tests/test_capacity.py",
    "tests/test_docs.py",
    "tests/test_readme.py",
    "tests/integration/test_admin_docs.py",
    "tests/integration/test_agents.py::test_documented_word_counting_agent_keeps_its_count_after_its_worker_exits",
    "tests/integration/test_client_guide.py",
    "tests/integration/test_migration_guides.py",
    "tests/integration/test_js_package.py::test_nodejs_example_joins_a_call",
    "tests/integration/test_node_protocol.py::test_example_message_exchange_in_the_protocol_docs_matches_a_real_node",
    "tests/integration/test_token_docs.py",
    # The README's commands, among them a call with native media through two nodes, one of which is killed.
    "tests/integration/test_readme_commands.py",
)
"""Folders, files and test functions of the quick suite."""


def is_quick(node_id: str) -> bool:
    """Return whether a folder, file or test is an entry of `QUICK`, or inside one."""
    return any(node_id == entry or node_id.startswith((f"{entry}/", f"{entry}::", f"{entry}[")) for entry in QUICK)


def suite_of(item: pytest.Item) -> str:
    if item.get_closest_marker("newest"):
        return "newest"
    return "quick" if is_quick(item.nodeid) and not item.get_closest_marker("slow") else "slow"


def slow(*values: object) -> list[object]:
    """Return values as parameters that belong to the slow suite."""
    return [pytest.param(value, marks=pytest.mark.slow) for value in values]


def seeds(count: int, *, quick: int, first: int = 0) -> list[object]:
    """Return `count` seeds as parameters of an expensive test. The first `quick` belong to the quick suite."""
    return [*range(first, first + quick), *slow(*range(first + quick, first + count))]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suite", choices=("quick", "slow", "newest"), help="run only the tests of this suite")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Let the quick suite ignore files without quick tests, because importing all files takes seconds in each process."""
    if config.getoption("suite") != "quick" or not collection_path.is_relative_to(config.rootpath):
        return None
    path = collection_path.relative_to(config.rootpath).as_posix()
    contains_entry = any(entry.startswith((f"{path}/", f"{path}::")) for entry in QUICK)
    return None if is_quick(path) or contains_entry else True


def pytest_collection_modifyitems(items: list[pytest.Item], config: pytest.Config) -> None:
    if suite := config.getoption("suite"):
        config.hook.pytest_deselected(items=[item for item in items if suite_of(item) != suite])
        items[:] = [item for item in items if suite_of(item) == suite]
