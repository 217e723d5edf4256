"""The division of tests into suites, the failure of unexpected skips, and the lock files."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from harness.program_import import import_program
from harness.skips import EXPECTED_SKIPS
from harness.suites import LISTED_SUITES

ROOT = Path(__file__).parent.parent
lock = import_program("lock")


def run_pytest(project: Path, files: dict[str, str], *options: str) -> subprocess.CompletedProcess[str]:
    """Run pytest with both plugins in a project with these files."""
    for name, text in files.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(f"import pytest\n{text}")
    (project / "pytest.ini").write_text(f"[pytest]\npythonpath = {ROOT / 'tests'}\nmarkers = slow\n  newest\n  release")
    plugins = ("--disable-plugin-autoload", "-p", "harness.suites", "-p", "harness.skips")
    command = [sys.executable, "-m", "pytest", "-v", *plugins, *options]
    return subprocess.run(command, cwd=project, capture_output=True, text=True)


@pytest.mark.parametrize(
    ("suite", "names"),
    [
        ("quick", "a"),
        ("slow", "bce"),
        ("newest", "d"),
        ("alone", "f"),
        ("release", "g"),
        ("release-alone", "h"),
        ("background", "i"),
    ],
)
def test_each_test_belongs_to_one_suite(suite: str, names: str, tmp_path: Path) -> None:
    files = {
        "tests/unit/test_one.py": "def test_a(): pass\n@pytest.mark.slow\ndef test_b(): pass",
        "tests/unit/test_two.py": "@pytest.mark.release\ndef test_g(): pass",
        "tests/integration/test_cluster_hosts.py": "def test_f(): pass\n@pytest.mark.release\ndef test_h(): pass",
        "tests/integration/test_agents.py": "def test_c(): pass\n@pytest.mark.newest\ndef test_d(): pass",
        "tests/test_site.py": "def test_i(): pass",
        "tests/unity/test_other.py": "def test_e(): pass",
    }
    output = run_pytest(tmp_path, files, "--suite", suite).stdout
    assert sorted(re.findall(r"::test_(\w) PASSED", output)) == [*names]


@pytest.mark.parametrize("entry", sorted({entry for entries in LISTED_SUITES.values() for entry in entries}))
def test_each_test_listed_in_a_suite_exists(entry: str) -> None:
    path, _, function = entry.partition("::")
    assert (ROOT / path).exists()
    assert not function or f"def {function}(" in (ROOT / path).read_text()


@pytest.mark.parametrize(
    ("code", "is_accepted"),
    [
        (f"def test_a(): pytest.skip({next(iter(EXPECTED_SKIPS))!r})", True),
        ("def test_a(): pytest.skip('no Helm')", False),
        ("@pytest.mark.skipif(True, reason='no Helm')\ndef test_a(): pass", False),
        ("@pytest.mark.xfail(reason='no Helm')\ndef test_a(): assert False", False),
        ("pytest.importorskip('helm', reason='no Helm')", False),
    ],
    ids=["listed", "call", "marker", "xfail", "module"],
)
def test_strict_skip_mode_fails_a_test_that_is_skipped_for_an_unlisted_reason(
    code: str, is_accepted: bool, tmp_path: Path
) -> None:
    done = run_pytest(tmp_path, {"test_a.py": code, "test_b.py": "def test_b(): pass"}, "--strict-skips")
    assert (done.returncode == 0) == is_accepted, done.stdout
    assert ("does not list: no Helm" in done.stdout) != is_accepted


def test_python_lock_file_satisfies_every_requirement_of_the_development_tools() -> None:
    """If this fails: `make lock`."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    locked = dict(re.findall(r"^([\w-]+)==(\S+)", (ROOT / "tests/locks/tools.txt").read_text(), re.MULTILINE))
    for requirement in map(Requirement, (*project["dependencies"], *project["optional-dependencies"]["dev"])):
        assert locked[canonicalize_name(requirement.name)] in requirement.specifier


@pytest.mark.parametrize("name", lock.PYTHON_LOCKS)
def test_python_lock_files_pin_exact_versions_and_name_no_registry(name: str) -> None:
    lines = [line for line in (ROOT / name).read_text().splitlines() if not line.startswith("#")]
    assert lines
    assert [line for line in lines if not re.fullmatch(r"[\w-]+==[\w.]+( ; [^/]+)?", line)] == []


@pytest.mark.parametrize("project", lock.npm_projects(), ids=lambda project: project.name)
def test_npm_lock_files_match_their_manifests_and_name_no_registry(project: Path) -> None:
    """If this fails: `make lock`."""
    manifest = json.loads((project / "package.json").read_text())
    packages = json.loads((project / "package-lock.json").read_text())["packages"]
    for kind in ("dependencies", "devDependencies"):
        assert packages[""].get(kind) == manifest.get(kind)
    assert [name for name, package in packages.items() if "resolved" in package] == []
