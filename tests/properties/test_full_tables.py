"""The tests of the guarantees, run once more with every table of ended records at its limit."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
ABOUT_RECORDS = (
    "tests/unit/cluster/rooms/test_session_ends.py",
    "tests/unit/records/test_invitations.py",
    "tests/unit/records/test_room_locks.py",
)


def files_of_guarantees() -> list[str]:
    table = (ROOT / "docs/internals/reliability.md").read_text("utf-8").split("## Tests of the guarantees")[1]
    rows = "".join(line for line in table.splitlines() if line.startswith("|"))
    return sorted({*re.findall(r"tests/\S+\.py", rows)})


def assert_pass_with_full_tables(*arguments: str) -> None:
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "harness.suite.full_tables_plugin",
        "-p",
        "no:cacheprovider",
        *arguments,
    ]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0 and " passed" in done.stdout, done.stdout[-4000:]


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.untimed
def test_guarantees_about_records_hold_with_full_tables() -> None:
    assert_pass_with_full_tables("--suite", "quick", *ABOUT_RECORDS)


@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("suite", "schedule"),
    [("quick", "parallel"), ("slow", "parallel"), pytest.param("slow", "alone", marks=pytest.mark.default_timeouts)],
)
def test_all_guarantees_hold_with_full_tables(suite: str, schedule: str) -> None:
    assert_pass_with_full_tables("--suite", suite, "--schedule", schedule, *files_of_guarantees())
