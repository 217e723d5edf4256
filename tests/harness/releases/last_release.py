"""Runs of the last release's own tests and harness, unchanged, against this checkout.

The tests come from the git history, with the examples, manual and deployment files that they use. A *pairing* says which
release supplies the libraries:

| pairing | Python package in the tests | npm package, browser client and pages | nodes and commands |
|---|---|---|---|
| `package` | today's | today's | today's |
| `clients` | the last release's | the last release's | today's, in other processes |

To repeat single tests, name the pairing and patterns of their ids:

    PYTHONPATH=tests .venv/bin/python -m harness.releases.last_release clients 'tests/browser/test_meeting.py::*'
"""

import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Literal, NamedTuple

from harness.releases.black_box import SourceFile, product_test_files, public_names
from harness.releases.earlier_release import BUILDS, LAST_RELEASE, ROOT, earlier_python, extract
from palaver.base.version import __version__

Pairing = Literal["package", "clients"]
TODAYS_PACKAGE = ROOT / "python/palaver"
TODAYS_FOLDERS = {"package": ("python", "clients"), "clients": ("python",)}
"""Folders of the extracted tree that are links into this checkout, by pairing."""
PLUGINS = [Path(__file__).with_name(name) for name in ("last_release_imports.py", "last_release_plugin.py")]
PATCHED_LIBRARIES = ("aioice", "aiortc", "av", "typer")
"""Libraries whose private names a release uses, so that its package works only with the versions of its own installation."""


class Result(NamedTuple):
    outcomes: dict[str, str]
    """Outcome by test id: "passed", "failed" or "skipped"."""
    unmatched: list[str]
    """Patterns that match no black-box test."""
    output: str

    def tests(self, outcome: str) -> list[str]:
        return [test for test, actual in self.outcomes.items() if actual == outcome]


def release_tree(pairing: Pairing) -> Path:
    """Return the files of the last release for a pairing. The folder is kept, because tests install packages into it."""
    tree = BUILDS / f"{LAST_RELEASE}-{pairing}"
    tree.mkdir(parents=True, exist_ok=True)
    with (tree / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # tests run in several processes
        if not (tree / "extracted").exists():
            for name in TODAYS_FOLDERS[pairing]:
                (tree / name).unlink(missing_ok=True)  # tar must not write through the link of an interrupted run
            extract(LAST_RELEASE, tree)
            for name in TODAYS_FOLDERS[pairing]:
                shutil.rmtree(tree / name)
                (tree / name).symlink_to(os.path.relpath(ROOT / name, tree))
            _reuse_npm_packages(tree)
            (tree / "extracted").touch()
    return tree


def _reuse_npm_packages(tree: Path) -> None:
    """Link the files of today's npm packages into each project of the harness that has the same lock file, to save `npm ci`."""
    for lock_file in tree.glob("tests/harness/*/package-lock.json"):
        source = ROOT / lock_file.parent.relative_to(tree) / "node_modules"
        marker, destination = source / ".installed-lock.json", lock_file.with_name("node_modules")
        if marker.exists() and marker.read_bytes() == lock_file.read_bytes():
            shutil.rmtree(destination, ignore_errors=True)
            shutil.copytree(source, destination, symlinks=True, copy_function=os.link)


def run_last_release(pairing: Pairing, patterns: Sequence[str], *options: str, excluded: Sequence[str] = ()) -> Result:
    """Run the black-box tests whose ids match `patterns` and not `excluded`. `options` are for pytest.

    Raises ChildProcessError if pytest cannot run the tests, for example because a file fails to import.
    """
    if not patterns:
        return Result({}, [], "")
    tree = release_tree(pairing)
    public, wanted = public_names(tree), {pattern.partition("::")[0] for pattern in patterns}
    paths = [path for path in product_test_files(tree) if any(fnmatchcase(path, pattern) for pattern in wanted)]
    files = {path: SourceFile((tree / path).read_text("utf-8"), public) for path in paths}
    tests = {path: names for path, file in files.items() if (names := file.black_box_tests())}
    if not tests:
        return Result({}, list(patterns), "")
    plan = {
        "patterns": patterns,
        "excluded": excluded,
        "black_box": [f"{path}::{name}" for path, names in tests.items() for name in names],
        "internal_imports": sorted({name for path in tests for name in files[path].internal_imports()}),
        "public": sorted(public),
    }
    with TemporaryDirectory(prefix="palaver-last-release-") as scratch:
        return _run_pytest(pairing, Path(scratch), plan, [*options, *tests])


def _run_pytest(pairing: Pairing, scratch: Path, plan: Mapping[str, Any], arguments: Sequence[str]) -> Result:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "PYTHONPATH"))}
    package = TODAYS_PACKAGE
    if pairing == "clients":
        package = earlier_python(LAST_RELEASE).parents[2] / "python/palaver"
        _link_package(scratch / "python/palaver", static=package / "http/static")
        (scratch / "pyproject.toml").symlink_to(ROOT / "pyproject.toml")  # a source tree reads its version there
        _link_libraries(scratch)
        environment["PYTHONPATH"] = str(scratch / "python")
    outcomes = scratch / "outcomes.json"
    places = {"package": package, "todays_package": TODAYS_PACKAGE, "outcomes": outcomes}
    (scratch / "plan.json").write_text(json.dumps({**plan, **places, "version": __version__}, default=str))
    for plugin in PLUGINS:
        shutil.copy(plugin, scratch)
    command = [
        *(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-p", "no:benchmark"),
        *(f"-p{plugin.stem}" for plugin in PLUGINS),
        # Unlike PYTHONPATH, this setting does not reach the nodes.
        *("--override-ini", f"pythonpath='{package.parent}' tests . '{scratch}'"),
        *arguments,
    ]
    status, output = _run_to_end(command, release_tree(pairing), environment)
    has_run = status in (0, 1, 5)  # all tests have passed, some have failed, or none was selected
    if not (has_run and outcomes.exists()):
        raise ChildProcessError(f"pytest ended with status {status}:\n{output}")
    return Result(**json.loads(outcomes.read_text()), output=output)


def _run_to_end(command: Sequence[str], folder: Path, environment: Mapping[str, str]) -> tuple[int, str]:
    """Return the exit status and the output of pytest. A timeout interrupts pytest, so that its fixtures stop their nodes."""
    with subprocess.Popen(
        command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            output, _ = process.communicate()
        except BaseException as error:
            if not isinstance(error, KeyboardInterrupt):  # Ctrl-C has reached the whole process group
                process.send_signal(signal.SIGINT)
            print(process.communicate()[0])
            raise
    return process.returncode, output


def _link_libraries(folder: Path) -> None:
    """Link the last release's versions of PATCHED_LIBRARIES into a folder, with their metadata and shared libraries."""
    (installed,) = earlier_python(LAST_RELEASE).parents[1].glob("lib/python*/site-packages")
    for entry in installed.iterdir():
        if re.split("[-.]", entry.name)[0] in PATCHED_LIBRARIES:
            (folder / entry.name).symlink_to(entry)


def _link_package(folder: Path, static: Path) -> None:
    """Create a package of links to today's files, whose node serves the pages and scripts in `static` instead of its own."""
    temporary_files = shutil.ignore_patterns("*.pyc.*")  # of other processes that are writing bytecode
    shutil.copytree(TODAYS_PACKAGE, folder, copy_function=os.symlink, ignore=temporary_files)
    for file in static.iterdir():
        link = folder / "http/static" / file.name
        link.unlink(missing_ok=True)
        link.symlink_to(file)


if __name__ == "__main__":
    result = run_last_release(sys.argv[1], sys.argv[2:], "--durations=20")
    print(result.output, *(f"no black-box test matches {pattern}" for pattern in result.unmatched), sep="\n")
    sys.exit(bool(result.tests("failed")) or bool(result.unmatched))
