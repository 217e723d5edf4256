"""The native core and a node without the calls that only Linux has. Other tests run again with the fallbacks selected."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from harness.processes.settings import KEY_ID, SECRET

TESTS = Path(__file__).resolve().parents[2]
COUNT_EVENTFDS = """
from pathlib import Path
from palaver.core import ClusterDriver, KeyManager
with ClusterDriver(KeyManager()) as driver:
    driver.start("127.0.0.1:0")
    print(sum("eventfd" in str(path.resolve()) for path in Path("/proc/self/fd").iterdir()))
"""
CALL = "integration/doors/test_unusual_encoders.py::test_late_viewer_decodes_h264_whose_parameter_sets_are_not_repeated"
FAILOVER = (
    "integration/cli/test_readme_commands.py::test_readme_failover_demo_keeps_its_call_when_one_of_two_nodes_is_killed"
)


def run_python(*arguments: str, folder: Path = TESTS) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"PYTHONPATH": str(TESTS / "harness/processes/posix_only")}
    return subprocess.run([sys.executable, *arguments], cwd=folder, env=environment, capture_output=True, text=True)


def test_native_core_opens_no_eventfd_with_the_fallbacks_selected() -> None:
    assert int(subprocess.check_output([sys.executable, "-c", COUNT_EVENTFDS])) > 0
    assert run_python("-c", COUNT_EVENTFDS).stdout == "0\n"


@pytest.mark.parametrize(
    "tests",
    [
        pytest.param((CALL, "unit/core/test_cluster_driver.py"), id="a call and the driver"),
        pytest.param(
            (FAILOVER, "unit/core", "-k", "not mypy"),  # on Linux, mypy itself needs os.sched_getaffinity
            id="a failover and the whole core",
            marks=[pytest.mark.soak, pytest.mark.timeout(900)],
        ),
    ],
)
def test_tests_pass_with_the_fallbacks_selected(tests: tuple[str, ...]) -> None:
    result = run_python("-m", "pytest", "-p", "no:cacheprovider", *tests)
    assert result.returncode == 0, result.stdout[-4000:]
    assert re.search(r"\d\d passed", result.stdout)


def test_workers_are_refused_with_the_cause_without_linux(tmp_path: Path) -> None:
    settings = ("--set", f"auth.keys.{KEY_ID}={SECRET}", "--state-dir", str(tmp_path))
    result = run_python("-m", "palaver", "serve", "--workers", "2", *settings, folder=tmp_path)
    assert result.returncode != 0
    assert "need Linux" in result.stderr
