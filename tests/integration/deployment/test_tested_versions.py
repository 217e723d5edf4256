"""The versions that docs/deploying.md lists as tested match the installed programs."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS

PAGE = (Path(__file__).parents[3] / "docs/deploying.md").read_text()
ROWS = re.findall(r"^\| (\w+) \| ([\d.]+) \| ([\d.]+) \|$", PAGE, re.MULTILINE)
ASKED = {
    "Caddy": ("caddy", "version"),
    "Chromium": ("chromium", "--version"),
    "coturn": ("turnserver", "--version"),
    "Firefox": ("firefox-esr", "--version"),
    "HAProxy": ("haproxy", "-v"),
    "NATS": ("nats-server", "--version"),
    "nginx": ("nginx", "-v"),
    "Prometheus": ("promtool", "--version"),
}


def test_deployment_guide_lists_a_tested_version_for_each_third_party_program() -> None:
    assert [name for name, *_ in ROWS] == [*ASKED]


@pytest.mark.parametrize(("name", "installed", "newest"), ROWS, ids=[name for name, *_ in ROWS])
def test_installed_third_party_program_is_not_older_than_the_version_documented_as_tested(
    name: str, installed: str, newest: str, programs: str
) -> None:
    program, flag = ASKED[name]
    where = shutil.which(program)
    if where is None:
        pytest.skip(f"{program} is not installed")
    if programs == "newest" and "newest" not in where:
        pytest.skip(f"there is one release of {program} here")
    said = subprocess.run([program, flag], capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    found = re.search(r"\d+\.\d+", said.stdout + said.stderr)
    assert found is not None, said
    shown = newest if programs == "newest" else installed
    assert [*map(int, found[0].split("."))] >= [*map(int, shown.split("."))]
