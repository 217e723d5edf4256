"""Settings and fixtures of all tests: Hypothesis with a seed and no time limits, Ctrl-C, logging, and a disk that can fail."""

import gc
import logging
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_timeout
import structlog
from aiohttp import web_app
from hypothesis import HealthCheck, settings

from harness.processes.failing_disk import FailingDisk, build_failing_disk
from harness.suite.waiting import TIMEOUT_FACTOR
from palaver.observe.logs import _VERBOSE_LIBRARIES, LogHandler

settings.register_profile(
    "random", deadline=None, print_blob=True, suppress_health_check=[HealthCheck.too_slow], derandomize=False
)
settings.register_profile("seeded", settings.get_profile("random"), derandomize=True, database=None)
settings.register_profile(
    "brief", settings.get_profile("seeded"), max_examples=40
)  # `make soak-properties` uses "seeded"
settings.load_profile("brief")

# A shell without job control starts background processes with SIGINT ignored, and their children inherit this setting. Then
# Ctrl-C would not end the commands that tests start.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Simulations allocate millions of objects. With the default of 700, they spend much of their time in the garbage collector.
gc.set_threshold(20_000)


def pytest_configure(config: pytest.Config) -> None:
    # Hypothesis looks for the referrers of its own generator, which `frozen_heap` hides from the collector.
    config.addinivalue_line("filterwarnings", "ignore:It looks like `register_random` was passed an object")
    # Tests fork on purpose, as users' servers do, while xdist or a node has threads.
    config.addinivalue_line("filterwarnings", "ignore:This process .* is multi-threaded:DeprecationWarning")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Multiply the time limit of each test, from its marker or from the settings, by `TEST_TIMEOUT_FACTOR`."""
    default = pytest_timeout.get_env_settings(config).timeout
    for item in items:
        marker = item.get_closest_marker("timeout", pytest.mark.timeout(default).mark)
        options = dict(zip(("timeout", "method"), marker.args, strict=False), **marker.kwargs)
        if seconds := options.pop("timeout", default):
            item.add_marker(pytest.mark.timeout(seconds * TIMEOUT_FACTOR, **options), append=False)


@pytest.fixture(scope="module", autouse=True)
def frozen_heap() -> None:
    """Hide the modules, the collected tests and the remains of earlier tests from the garbage collector.

    Otherwise each full collection traverses millions of objects, which takes seconds.
    """
    # This cache refers to the last 1024 request handlers, which keep stopped nodes and their descriptors alive.
    web_app._cached_build_middleware.cache_clear()
    gc.collect()
    gc.freeze()


@pytest.fixture
def own_logging() -> Iterator[None]:
    """Restore the logging settings of the process after a test that changes them."""
    root = logging.getLogger()
    levels = {each: each.level for each in (root, *map(logging.getLogger, ("opentelemetry", *_VERBOSE_LIBRARIES)))}
    yield
    for logger, level in levels.items():
        logger.setLevel(level)
    for handler in [each for each in root.handlers if isinstance(each, LogHandler)]:
        root.removeHandler(handler)
    structlog.reset_defaults()


@pytest.fixture(scope="session")
def failing_disk_library(tmp_path_factory: pytest.TempPathFactory) -> Path:
    library = build_failing_disk(tmp_path_factory.mktemp("library"))
    if library is None:
        pytest.skip("needs a C compiler for the disk that fails")
    return library


@pytest.fixture
def disk(failing_disk_library: Path, tmp_path: Path) -> FailingDisk:
    """Provide a disk that can fail, with the directories `files` and `disk` in the directory of the test."""
    return FailingDisk.make(failing_disk_library, tmp_path / "files", tmp_path / "disk")
