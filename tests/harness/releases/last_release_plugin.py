"""Pytest plugin that runs inside the tree of the last release, and makes that release's tests examine today's code.

`harness.releases.last_release` copies this file into a temporary folder and writes its plan. In this file, `harness` is
therefore the harness of the last release, and `palaver` is the package that the plan's `package` names.
"""

import asyncio
import json
import subprocess
import sys
import urllib.request
from collections.abc import Generator
from contextlib import ExitStack
from fnmatch import fnmatchcase
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any, NoReturn
from unittest.mock import patch
from urllib.parse import urlsplit

import msgspec
import pytest

import palaver
from harness.deployment import containers
from harness.processes import node as harness_node
from harness.processes.process import NodeProcess
from harness.suite.skips import EXPECTED_SKIPS
from palaver.settings import Settings

PLAN = json.loads(Path(__file__).with_name("plan.json").read_text())
LOOKS_INSIDE = "the test looks inside the node, so it is no black-box test"
PRINT_PACKAGE = "import os, palaver; print(os.path.realpath(palaver.__file__))"
EXTENDED_TABLES = {"palaver.node.health.ISSUE_RULES"}
"""Internal dictionaries with new keys, for which a test file of the last release looks up functions that it lacks."""
STOP_SECONDS = 60
"""Time after which a node that does not end on SIGTERM is killed."""


class OpaqueNode:
    """View of a node that has only its addresses and settings, and that skips a test which asks for more."""

    was_inspected = False
    """Whether the running test has asked for more."""

    def __init__(self, node: Any) -> None:
        self.gateway_address, self.http_address, self.settings = node.gateway_address, node.http_address, node.settings

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("__"):  # pytest looks for special attributes when it shows a failure
            raise AttributeError(name)
        OpaqueNode.was_inspected = True
        pytest.skip(LOOKS_INSIDE)


class OpaqueRunningNode(harness_node.RunningNode):
    def __init__(self, node: Any) -> None:
        super().__init__(node)
        self.node = OpaqueNode(node)


class TodaysNode:
    """Replacement for the harness's in-process node, which runs today's `palaver serve` with the same settings."""

    is_log_captured = False
    """Whether the running test reads the log of its own process, where it expects that of the node."""

    def __init__(self, settings: Settings, source: object = None) -> None:
        self.settings = settings
        self._stack = ExitStack()

    async def start(self) -> None:
        if self.is_log_captured:
            pytest.skip(LOOKS_INSIDE)
        with ExitStack() as stack:
            folder = Path(stack.enter_context(TemporaryDirectory()))
            config = folder / "palaver.toml"
            config.write_text(_settings_file(self.settings), "utf-8")
            state = self.settings.node.state_dir or folder / "state"
            command = (sys.executable, "-m", "palaver.cli", "serve", "--json", "--config", config, "--state-dir", state)
            process = stack.enter_context(NodeProcess(command, stop_seconds=STOP_SECONDS))
            self._stack = stack.pop_all()
        self.gateway_address, self.http_address = _address(process.url), _address(process.http)
        self.side_port = SimpleNamespace(url=process.http)

    async def close(self) -> None:
        """Stop the node in order, as the in-process node does. The event loop keeps serving the test's clients and receivers."""
        await asyncio.to_thread(self._stack.close)


def _address(url: str) -> tuple[str | None, int | None]:
    return urlsplit(url).hostname, urlsplit(url).port


def _settings_file(settings: Settings) -> str:
    """Return TOML with the settings that differ from their defaults, so that today's defaults apply to the others."""
    defaults = msgspec.to_builtins(Settings())
    return "".join(
        f"{group}.{name} = {_toml(value)}\n"
        for group, values in msgspec.to_builtins(settings).items()
        for name, value in values.items()
        if value != defaults[group][name]
    )


def _toml(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_toml(key)} = {_toml(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(_toml, value)) + "]"
    return json.dumps(value, ensure_ascii=False)


async def _check_node() -> None:
    """Raise UsageError unless the harness starts a node of today's version that serves the planned browser client."""
    async with harness_node.running_node(demo=True) as node:
        metrics, script = [await asyncio.to_thread(_get, node.http + path) for path in ("/metrics", "/palaver.js")]
    if f'version="{PLAN["version"]}"'.encode() not in metrics:
        raise pytest.UsageError(f"the tests would start nodes of another version than {PLAN['version']}")
    if script != Path(PLAN["package"], "http/static/palaver.js").read_bytes():
        raise pytest.UsageError(f"the nodes would not serve the browser client of {PLAN['package']}")


def _get(url: str) -> bytes:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
        return response.read()


def _check_packages() -> None:
    """Raise UsageError unless this process has the planned package, and its children have today's."""
    child = subprocess.run([sys.executable, "-c", PRINT_PACKAGE], stdout=subprocess.PIPE, text=True, check=True)
    for file, expected in ((palaver.__file__, PLAN["package"]), (child.stdout.strip(), PLAN["todays_package"])):
        if Path(file).resolve().parent != Path(expected).resolve():
            raise pytest.UsageError(f"palaver is imported from {file}, instead of {expected}")


def _matching(tests: list[str], patterns: list[str]) -> set[str]:
    """Return the ids that equal a pattern, or that match its wildcards without their parameters."""
    return {
        test
        for test in tests
        for pattern in patterns
        if test == pattern or fnmatchcase(test.partition("[")[0], pattern)
    }


class Run:
    """Selection of the planned tests, and record of their outcomes."""

    def __init__(self) -> None:
        self._outcomes: dict[str, str] = {}
        self._unmatched: list[str] = []

    def pytest_sessionstart(self) -> None:
        _check_packages()
        asyncio.run(_check_node())

    @pytest.hookimpl(wrapper=True)
    def pytest_collection(self) -> Generator[None, object, object]:
        """Empty the extended tables while the test files are imported. No black-box test depends on their keys."""
        with ExitStack() as stack:
            for name in EXTENDED_TABLES.intersection(PLAN["internal_imports"]):
                stack.enter_context(patch.dict(name, clear=True))
            return (yield)

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        black_box = set(PLAN["black_box"])
        tests = [item.nodeid for item in items if item.nodeid.partition("[")[0] in black_box]
        self._unmatched = [pattern for pattern in PLAN["patterns"] if not _matching(tests, [pattern])]
        selected = _matching(tests, PLAN["patterns"]) - _matching(tests, PLAN["excluded"])
        items[:] = [item for item in items if item.nodeid in selected]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        OpaqueNode.was_inspected = False
        TodaysNode.is_log_captured = "caplog" in getattr(item, "fixturenames", ())

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        if report.failed and OpaqueNode.was_inspected:  # a task or a cleanup has turned the skip into an error
            report.outcome, report.longrepr = "skipped", (str(item.path), 0, LOOKS_INSIDE)
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if (report.when == "call" or not report.passed) and self._outcomes.get(report.nodeid) != "failed":
            self._outcomes[report.nodeid] = report.outcome

    def pytest_sessionfinish(self) -> None:
        Path(PLAN["outcomes"]).write_text(json.dumps({"outcomes": self._outcomes, "unmatched": self._unmatched}))


def pytest_configure(config: pytest.Config) -> None:
    harness_node.RunningNode = OpaqueRunningNode
    # The virtual environment imports from this checkout, also inside an imitated container.
    containers.SYSTEM_FOLDERS.append(str(Path(PLAN["todays_package"]).parent))
    if PLAN["package"] != PLAN["todays_package"]:
        harness_node.SignalingNode = TodaysNode
    EXPECTED_SKIPS[LOOKS_INSIDE] = (
        "the source code does not show this for each parameter and each helper of the harness"
    )
    config.pluginmanager.register(Run())
