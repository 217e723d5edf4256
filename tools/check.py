"""Check of a change in 15 minutes: the linters, the quick tests, and the slow tests of the areas that the change touches.

    make check                            # the changes since the upstream branch or main; without any, the last commit
    make check ARGS=HEAD~3                # the changes since a commit; "1a2b3c^!" selects those of one commit
    make check ARGS="--area media turn"   # these areas, however long they take
    make check ARGS=--plan                # only show which tests would run

The tests always run on the working tree. tools/areas.toml has the areas. If their tests do not fit into the time, the areas with
the most changed files run, and the last line names the others. The slow tests need root and the programs of .ci/run.
"""

import argparse
import subprocess
import sys
import tomllib
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from tools.steps import ROOT, Step, make, run_steps

SLOW_MINUTES: Final = 7.0
"""Time for the slow tests, which the linters and the quick tests leave of 15 minutes."""
TEST_FILE_MINUTES: Final = 0.5
"""Time that is planned for a changed test file. A file that takes several minutes is a source of an area."""
EARLY_TEST_FILES: Final = 4
"""Number of changed test files that come before the second area."""
NO_TESTS: Final = 5
"""Exit status of pytest if it has selected no test."""
GENERAL_AREAS: Final = ("shared", "tools", "manual")
"""Areas that many changes touch in passing, and that therefore come after the others."""


class Area(NamedTuple):
    """Source files and their slow tests. tools/areas.toml describes the fields."""

    sources: Sequence[str]
    tests: Sequence[str]
    minutes: float
    targets: Sequence[str] = ()


AREAS: Final = {name: Area(**row) for name, row in tomllib.loads((ROOT / "tools/areas.toml").read_text()).items()}


class Plan(NamedTuple):
    """Areas to test and areas that do not fit, by name. A changed test file is an area that has its path as its name."""

    selected: dict[str, Area]
    left_out: list[str]

    @property
    def files(self) -> list[str]:
        return sorted({file for area in self.selected.values() for file in files_of(area)})


def git(*arguments: str) -> list[str]:
    """Return the lines that git prints. Raises CalledProcessError."""
    command = ("git", "-c", "core.quotePath=false", *arguments)
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.splitlines()


def default_revisions() -> str:
    """Return the branch or commit from which the working tree has diverged, or else the last commit as a range."""
    for base in ("@{upstream}", "origin/HEAD", "main", "HEAD"):
        with suppress(subprocess.CalledProcessError):  # the clone has no such branch
            return base if git("diff", "--name-only", "--merge-base", base, "--") else "HEAD^!"
    return "HEAD^!"


def is_range(revisions: str) -> bool:
    return len(git("rev-parse", "--revs-only", revisions)) > 1


def changed_files(revisions: str) -> list[str]:
    """Return the files that a range of commits changes, or that have changed since the merge base with one commit."""
    return git(
        "diff", "--name-only", "--no-renames", *([] if is_range(revisions) else ["--merge-base"]), revisions, "--"
    )


def without_other_suites(paths: Sequence[str]) -> list[str]:
    """Return the paths without the test files that have no slow test. If a file cannot be collected, all paths stay."""
    tests = [path for path in paths if is_test_file(path) and (ROOT / path).exists()]
    if not tests:
        return [*paths]
    command = (sys.executable, "-m", "pytest", "--collect-only", "--quiet", "--suite=slow", *tests)
    collection = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    if collection.returncode not in (0, NO_TESTS):
        return [*paths]
    with_slow_tests = {
        line.rpartition(": ")[0] for line in collection.stdout.splitlines()
    }  # each line is "path: count"
    return [path for path in paths if path not in tests or path in with_slow_tests]


def files_of(area: Area) -> set[str]:
    """Return the paths of an area's test files."""
    paths = [path for pattern in area.tests for path in ROOT.glob(pattern)]
    files = (file for path in paths for file in (path.rglob("test_*.py") if path.is_dir() else [path]))
    return {file.relative_to(ROOT).as_posix() for file in files}


def area_of(path: str) -> str | None:
    """Return the name of the area that lists a source file most closely, or None. As in a shell, a wildcard matches no slash."""
    parts = path.split("/")
    patterns = ((name, source.split("/")) for name, area in AREAS.items() for source in area.sources)
    matches = [
        (name, len(pattern))
        for name, pattern in patterns
        if len(pattern) <= len(parts) and all(map(fnmatchcase, parts, pattern, strict=False))
    ]
    return max(matches, key=lambda match: match[1], default=(None, 0))[0]


def users_of(helper: str) -> list[str]:
    """Return the areas with tests in the folder of a file that is no source, such as a conftest.py, or else "shared"."""
    folder = Path(helper).parent
    users = [name for name, area in AREAS.items() if any(Path(file).parent == folder for file in files_of(area))]
    return users or ["shared"]


def is_test_file(path: str) -> bool:
    """Return whether a path is that of a test file which no area lists as a source."""
    is_source = any(path in area.sources for area in AREAS.values())
    return path.startswith(("tests/", "benches/")) and Path(path).match("test_*.py") and not is_source


def touched_areas(paths: Iterable[str]) -> dict[str, Area]:
    """Return the areas of changed files, the most important first.

    The area with the most changed sources leads, and the first changed test files precede the other areas.
    """
    tests, sources = {}, Counter[str]()
    for path in paths:
        if is_test_file(path):
            tests[path] = Area((), [path], TEST_FILE_MINUTES)
        else:
            sources.update([name] if (name := area_of(path)) else users_of(path))
    names = sorted(sources, key=lambda name: (name in GENERAL_AREAS, -sources[name]))
    areas = [(name, AREAS[name]) for name in names]
    files = [*tests.items()]
    return dict([*areas[:1], *files[:EARLY_TEST_FILES], *areas[1:], *files[EARLY_TEST_FILES:]])


def plan_for(paths: Iterable[str]) -> Plan:
    """Select the areas of changed files that fit into `SLOW_MINUTES`, and skip those whose tests are selected already."""
    plan, minutes = Plan({}, []), 0.0
    for name, area in touched_areas(paths).items():
        if files_of(area) <= set(plan.files) and not area.targets:
            continue
        if minutes + area.minutes <= SLOW_MINUTES:
            plan.selected[name] = area
            minutes += area.minutes
        else:
            plan.left_out.append(name)
    return plan


def steps_of(plan: Plan) -> dict[str, Step]:
    browser = [file for file in plan.files if file.startswith("tests/browser/")]
    others = [file for file in plan.files if file not in browser]
    files = {"alone": plan.files, "background": others, "processes": others, "browser": browser}
    steps: dict[str, Step] = {"lint": partial(make, "lint"), "test": partial(make, "test")}
    for name, paths in files.items():
        if paths:
            steps[name] = partial(make, f".test-{name}", f"FILES={' '.join(paths)}")
    for area in plan.selected.values():
        steps |= {target.removeprefix(".test-"): partial(make, target) for target in area.targets}
    return steps


def describe_left_out(names: Sequence[str]) -> str:
    areas, files = [name for name in names if name in AREAS], [name for name in names if name not in AREAS]
    commands = [f'  make check ARGS="--area {" ".join(areas)}"'] * bool(areas)
    commands += [f'  make test-slow ARGS="{" ".join(files)}"'] * bool(files)
    return "\n".join(
        ["These slow tests of the change do not fit into 15 minutes. `make test-slow` runs them, too:", *commands]
    )


def plan_for_change(revisions: str | None) -> Plan:
    """Say which files count as changed, and return their plan. Exit if git cannot list them."""
    try:
        compared = revisions or default_revisions()
        paths = changed_files(compared)
        if not (revisions and is_range(revisions)):
            paths += git("ls-files", "--others", "--exclude-standard")
    except subprocess.CalledProcessError as error:
        sys.exit(
            f"palaver: git cannot list the changed files: {error.stderr.strip()}\n"
            'ARGS="--area NAME" selects an area, and `make test ARGS=tests/…` runs single tests.'
        )
    print(f"Changed files: {len(paths)} (git diff {compared})", flush=True)
    return plan_for(without_other_suites(paths))


def main() -> int:
    parser = argparse.ArgumentParser(
        "make check", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    change = parser.add_mutually_exclusive_group()
    change.add_argument("revisions", nargs="?", help="commit or range of commits, as for git diff")
    change.add_argument("--area", nargs="+", choices=AREAS, metavar="AREA", help=", ".join(AREAS))
    parser.add_argument("--plan", action="store_true", help="show the steps and the test files, and run no test")
    options = parser.parse_args()
    plan = (
        Plan({name: AREAS[name] for name in options.area}, []) if options.area else plan_for_change(options.revisions)
    )
    steps = steps_of(plan)
    print(f"Slow tests of: {', '.join(plan.selected) or 'no area'}", flush=True)
    if options.plan:
        print(*(f"  {file}" for file in plan.files), f"Steps: {', '.join(steps)}", sep="\n")
    status = 0 if options.plan else run_steps(steps)
    if plan.left_out:
        print(describe_left_out(plan.left_out))
    return status


if __name__ == "__main__":
    sys.exit(main())
