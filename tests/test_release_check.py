"""The program behind `make release-check`, without its long steps, and the source folder of `make dist`."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tomllib
from io import BytesIO
from pathlib import Path
from typing import NamedTuple

import pytest
from tools import release_check
from tools.release_check_inputs import RESULTS_FILE, Commit
from tools.release_check_results import Entry, ResultsFile

from harness.programs.program_import import ROOT, import_program
from harness.suite.runner import REPETITION

pytestmark = [pytest.mark.quick, pytest.mark.untimed]

dist = import_program("dist")
HELPER_PROGRAMS = {
    "benches.all_tables",
    "benches.broadcasts.broadcast_distance",
    "benches.broadcasts.broadcast_members",
    "benches.gossip.map_member",
    "benches.networks.impaired_viewer",
    "benches.networks.sender_programs",
    "benches.program",
    "benches.targets",
}
"""Programs in benches/ that only make or a benchmark starts."""
DRIVER = """
import sys
from pathlib import Path
from tools import release_check
from tools.release_check_inputs import Commit
from tools.release_check_runner import Program, Tests

release_check.ROOT = Path.cwd()
run = lambda *arguments: release_check.run(sys.executable, *arguments)
pytest = lambda tests: run("-m", "pytest", *tests.arguments()) and ""
parts = [
    Program("program", ("tools/program.py",), lambda: run("tools/program.py") or "a note"),
    Tests("suite", {paths!r}, pytest, {options!r}, expected_skips=("never applies",)),
]
sys.exit(release_check.main(Commit(Path.cwd()), parts))
"""
"""Release check of a `Project`, with one program and one run of pytest."""
CASE = """
import os
from pathlib import Path

def case(name):
    folder = Path(os.environ["CASES"])
    with (folder / "log").open("a") as log:
        print(name, file=log)
    if (folder / name).exists():
        exec((folder / name).read_text())
"""
"""Module of a `Project` that logs each case, and runs the code that the test has planted for the case."""
XDIST = ("-p", "xdist", "--numprocesses", "2")


def module_with(*names: str) -> str:
    return "from case import case\n" + "".join(f"def test_{name}(): case({name!r})\n" for name in names)


class Check(NamedTuple):
    status: int
    cases: list[str]
    """Names of the cases that ran, sorted."""
    output: str

    def lines(self, label: str) -> list[str]:
        return re.findall(rf"^{label} ((?:program|suite).*)", self.output, re.MULTILINE)


class Project:
    """Git repository with a program `p` and the tests `a`, `b` and `c`, and a release check for them."""

    def __init__(self, folder: Path) -> None:
        self.root, self._cases = folder / "project", folder / "cases"
        self.paths, self.options = ("tests",), ()
        self._cases.mkdir()
        self.root.mkdir()
        self.git("init", "--quiet")
        files = {
            ".gitignore": "__pycache__",
            "pytest.ini": "[pytest]\naddopts = --disable-plugin-autoload -p no:cacheprovider --assert=plain",
            "case.py": CASE,
            "tools/program.py": "from case import case\ncase('p')",
            "tests/test_one.py": module_with("a", "b"),
            "tests/test_two.py": module_with("c"),
        }
        self.commit(files)

    def git(self, *arguments: str | Path) -> str:
        settings = ("-c", "user.name=Ada", "-c", "user.email=ada@example.org", "-c", "commit.gpgsign=false")
        return subprocess.check_output(("git", *settings, *arguments), cwd=self.root, text=True).strip()

    def commit(self, files: dict[str, str]) -> str:
        """Write files, commit the whole tree, and return the commit as the report names it."""
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message", "Change")
        return self.git("rev-parse", "--short=12", "HEAD")

    def check(self, *arguments: str, **planted: str) -> Check:
        """Run the release check. Each keyword names a case, and the code that the case runs this time."""
        for path in self._cases.iterdir():
            path.unlink()
        for name, code in {"log": "", **planted}.items():
            (self._cases / name).write_text(code)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
        path = os.pathsep.join(map(str, (self.root, ROOT, ROOT / "tests")))
        done = subprocess.run(
            (sys.executable, "-c", DRIVER.format(paths=self.paths, options=self.options), *arguments),
            cwd=self.root,
            env=environment | {"CASES": str(self._cases), "PYTHONPATH": path},
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,  # a case may send a signal to the check's process group
        )
        print(done.stdout)
        return Check(done.returncode, sorted((self._cases / "log").read_text().split()), done.stdout)


@pytest.fixture
def project(tmp_path: Path) -> Project:
    if shutil.which("git") is None:
        pytest.skip("needs git")
    return Project(tmp_path)


@pytest.mark.parametrize("options", [(), pytest.param(XDIST, marks=pytest.mark.slow)], ids=["serial", "xdist"])
def test_only_failed_cases_run_again_and_stay_named_as_second_tries(project: Project, options: tuple[str, ...]) -> None:
    project.options = options
    commit = project.commit({})
    first = project.check(p="exit(3)", a="assert False")
    assert first[:2] == (1, ["a", "b", "c", "p"])
    assert first.lines("FAILED") == ["program: a command ended with status 3", "suite tests/test_one.py::test_a"]
    assert first.lines("SECOND TRY") == []
    assert project.check("--missing")[:2] == (1, [])
    assert project.check()[:2] == (0, ["a", "p"])
    last = project.check("--missing")
    assert last.status == 0 and f"The release check of {commit} is complete." in last.output
    history = f"failed at {commit}, passed at {commit}"
    assert last.lines("SECOND TRY") == [f"program: {history}", f"suite tests/test_one.py::test_a: {history}"]


@pytest.mark.parametrize(("number", "status"), [(signal.SIGKILL, -signal.SIGKILL), (signal.SIGINT, 130)])
def test_an_interrupted_check_loses_only_the_running_case(project: Project, number: int, status: int) -> None:
    assert project.check(b=f"import signal; os.killpg(0, {number:d}); signal.pause()")[:2] == (status, ["a", "b", "p"])
    missing = project.check("--missing").lines("MISSING")
    assert missing == ["suite tests/test_one.py::test_b", "suite tests/test_two.py::test_c"]
    last = project.check()
    assert last[:2] == (0, ["b", "c"]) and last.lines("SECOND TRY") == []


def test_later_commits_repeat_only_the_cases_that_they_affect(project: Project) -> None:
    project.check()
    project.commit({"docs/guide.md": "Text", "tests/test_two.py": module_with("c", "d")})
    assert project.check("--missing").lines("MISSING") == ["suite tests/test_two.py"]
    assert project.check()[:2] == (0, ["c", "d"])
    project.commit({"unknown": ""})
    assert project.check()[:2] == (0, ["a", "b", "c", "d", "p"])
    assert len({entry.commit for entry in ResultsFile(project.root / RESULTS_FILE).read()}) == 1


@pytest.mark.slow
def test_merged_results_of_two_machines_count_in_a_clone_without_their_commits(project: Project) -> None:
    project.check("program")
    results = project.root / RESULTS_FILE
    of_program = results.read_text()
    results.unlink()
    assert project.check("suite").status == 0
    project.commit({RESULTS_FILE: f"<<<<<<< ours\n{results.read_text()}=======\n{of_program}>>>>>>> theirs\n"})
    project.git("clone", "--quiet", "--depth=1", project.root.as_uri(), "../clone")
    project.root = project.root.with_name("clone")
    assert project.check()[:2] == (0, [])
    assert project.check("--afresh", "program")[:2] == (0, ["p"])
    assert project.check("--missing").status == 0


def test_a_line_that_a_crash_has_cut_off_does_not_spoil_the_next_result(tmp_path: Path) -> None:
    results, entry = ResultsFile(tmp_path / "results"), Entry("wheel", "", "noon", "abc", "def", "passed")
    results.path.write_text('{"part":"whe')
    results.append(entry)
    assert results.read() == [entry]


@pytest.mark.parametrize("name", ["pytest.ini", "untracked"])
@pytest.mark.slow
def test_a_tree_with_uncommitted_changes_neither_uses_nor_stores_results(project: Project, name: str) -> None:
    project.check("program")
    stored = (project.root / RESULTS_FILE).read_text()
    with (project.root / name).open("a") as file:
        file.write("\n")
    assert project.check("program")[:2] == (0, ["p"])
    assert project.check()[:2] == (1, ["a", "b", "c", "p"])
    assert (project.root / RESULTS_FILE).read_text() == stored


@pytest.mark.parametrize(("case", "rest"), [("p", ["a", "b", "c", "p"]), ("b", ["b", "c"])])
@pytest.mark.slow
def test_a_change_during_the_check_stops_it_without_a_result_for_the_running_case(
    project: Project, case: str, rest: list[str]
) -> None:
    stopped = project.check(**{case: "Path('edited').touch()"})
    assert stopped.status == 1 and "c" not in stopped.cases and "has changed: edited" in stopped.output
    (project.root / "edited").unlink()
    assert project.check()[:2] == (0, rest)


def test_skipped_and_uncollected_tests_stay_missing_unless_their_reason_is_listed(project: Project) -> None:
    skip = "import pytest; pytest.skip({!r}, allow_module_level=True)".format
    project.paths = ("tests", "extra/test_empty.py")
    project.commit(
        {"tests/test_broken.py": "import nothing", "tests/test_skipped.py": skip("no Go"), "extra/test_empty.py": ""}
    )
    check = project.check(a=skip("no browser"), b=skip("never applies"), c="import pytest; pytest.xfail('a fault')")
    assert check.status == 1
    assert check.lines("FAILED") == ["suite tests/test_broken.py"]
    assert check.lines("MISSING") == ["suite extra/test_empty.py"]
    assert check.lines("EXPECTED SKIP") == ["suite tests/test_one.py::test_b: never applies"]
    assert check.lines("SKIPPED") == [
        "suite tests/test_one.py::test_a: no browser",
        "suite tests/test_skipped.py: no Go",
        "suite tests/test_two.py::test_c: a fault",
    ]


@pytest.mark.slow
def test_a_step_that_selects_no_test_is_incomplete(project: Project) -> None:
    project.options = ("-k", "nothing")
    assert project.check("suite")[:2] == (1, [])


@pytest.mark.slow
def test_a_failed_subtest_teardown_or_end_of_pytest_is_no_pass(project: Project) -> None:
    tests = (
        "def test_sub(subtests):\n    with subtests.test(): assert False\n"
        "def test_teardown(request): request.addfinalizer(lambda: 1 / 0)\n"
    )
    project.commit({"tests/test_one.py": tests})
    failed = project.check("suite").lines("FAILED")
    assert failed == ["suite tests/test_one.py::test_sub", "suite tests/test_one.py::test_teardown"]
    project.commit({"tests/test_one.py": "", "tests/test_two.py": module_with("c", "d")})
    assert project.check("suite", c="import atexit; atexit.register(os._exit, 4)").status == 1
    assert project.check("--missing", "suite").lines("FAILED") == ["suite: a command ended with status 4"]


@pytest.mark.slow
def test_a_test_that_the_harness_has_repeated_is_named_as_a_second_try(project: Project) -> None:
    repeated = f"def test_a(record_property): record_property({REPETITION!r}, 'starved')"
    project.commit({"tests/test_one.py": repeated})
    check = project.check()
    assert check.status == 0 and check.lines("SECOND TRY") == ["suite tests/test_one.py::test_a: starved"]


READERS = {
    "tests/test_plain.py": '"""Test of what docs/guide.md says."""',
    "tests/test_page.py": "from harness import page",
    "tests/test_pages.py": "pages = (ROOT / 'docs').iterdir()",
    "tests/unit/test_base.py": "",
    "tests/unit/test_importer.py": "from unit.test_base import helper",
    "tests/unit/test_indirect.py": "from .test_importer import helper",
    "tests/test_runner.py": "run('unit/test_base.py::test_a')",
    "tests/test_sources.py": "ROOT.rglob('test_*.py')",
    "tests/test_benchmark.py": "run('-m', 'benches.rooms')",
    "tests/test_excusing.py": "open('last_release_exceptions.toml')",
    "tests/web/test_fixture.py": "",
    "benches/rooms.py": "if write: open('docs/guide.md'), open('docs/' + page)",
}
"""Test files and programs that use other files in different ways."""


@pytest.mark.parametrize(
    ("changed", "affected"),
    [
        (RESULTS_FILE, ""),
        ("docs/guide.md", "test_benchmark test_page test_pages"),
        ("docs/new.md", "test_benchmark test_pages"),
        ("README.md", "test_benchmark test_fixture test_pages"),
        ("tests/unit/test_base.py", "test_base test_importer test_indirect test_runner test_sources"),
        ("tests/unit/test_new.py", "test_sources"),
        ("benches/peers/rival.go", "rooms test_benchmark"),
        ("tests/compat/last_release_exceptions.toml", "test_excusing"),
        ("tests/harness/page.py", "all"),
        ("python/palaver/node.py", "all"),
        ("examples/README.md", "all"),
    ],
)
def test_a_changed_file_affects_the_cases_that_can_read_it(project: Project, changed: str, affected: str) -> None:
    project.commit(
        {**READERS, "tests/harness/page.py": "open('docs/guide.md')", "tests/web/conftest.py": "open('README.md')"}
    )
    project.commit({"docs/guide.md": "", "README.md": ""})
    before = Commit(project.root)
    project.commit({changed: "# changed"})
    after = Commit(project.root)
    found = sorted(Path(path).stem for path in READERS if before.digest(path) != after.digest(path))
    assert ("all" if len(found) == len(READERS) else " ".join(found)) == affected


def test_a_wheel_is_built_again_unless_it_was_built_from_the_current_sources(
    project: Project, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    build = """
import sys
from pathlib import Path
Path(sys.argv[1]).mkdir()
Path(sys.argv[1], "palaver_rtc-1.whl").write_text(Path("product").read_text())
"""
    monkeypatch.setattr(release_check, "ROOT", project.root)

    def wheel() -> Path:
        return release_check.Wheels(Commit(project.root), tmp_path / "dist").current()

    project.commit({"tools/dist.py": build, "product": "first"})
    built = wheel().stat().st_mtime_ns
    project.commit({"tests/test_two.py": ""})
    assert wheel().stat().st_mtime_ns == built
    project.commit({"product": "second"})
    assert wheel().read_text() == "second"
    (project.root / "product").write_text("uncommitted")
    assert wheel().read_text() == "uncommitted"
    project.git("restore", "product")
    wheel().write_text("built by hand")
    assert wheel().read_text() == "second"


@pytest.mark.parametrize(
    ("name", "target"),
    [
        ("upgrade", "upgrade-test"),
        ("tests/alone", ".test-release-alone"),
        ("tests/parallel", ".test-release"),
        ("tests/properties", ".test-properties"),
    ],
)
def test_the_check_runs_the_same_tests_as_the_targets_of_make(project: Project, name: str, target: str) -> None:
    (part,) = (part for part in release_check.all_parts(Commit(project.root)) if part.name == name)
    recipe = release_check.run("make", "--dry-run", "--old-file=.venv/.tools", target).partition("/pytest ")[2]
    arguments = {word for word in recipe.split() if not word.startswith(("--durations", "--junit-xml"))}
    assert arguments | {"tests"} == {*part.options, *part.paths, "tests"}


@pytest.mark.parametrize("line", ["Skipped: media (the server has ended).", "| CPU per join | not measured |"])
def test_a_benchmark_that_misses_a_part_fails_although_it_ends_normally(
    line: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(release_check.BENCHMARKS, "example", ("-c", f"print({line!r})"))
    with pytest.raises(release_check.StepFailed, match=re.escape(line.strip("| "))):
        release_check.run_benchmark("example")


def test_the_check_runs_every_benchmark_program_that_compiles_no_clone() -> None:
    programs = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts)
        for path in (*ROOT.glob("benches/*.py"), *ROOT.glob("benches/*/*.py"))
        if '__name__ == "__main__"' in path.read_text()
    }
    tests = (ROOT / "tests/integration/bench/test_benchmark_report.py").read_text()
    tested = set(re.findall(r'run_benchmark\("([\w.]+)"', tests))
    checked = {module for _, module, *_ in release_check.BENCHMARKS.values()}
    assert programs - tested - checked == {"benches.gateway.first_start", *HELPER_PROGRAMS}


def test_the_oldest_checked_python_is_the_one_that_the_package_requires() -> None:
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"]
    assert required == f">={release_check.supported_pythons()[0]}"


def test_unpacking_a_source_package_renews_only_the_files_that_have_changed(tmp_path: Path) -> None:
    package, folder = tmp_path / "package.tar.gz", tmp_path / "source"

    def unpack(**files: bytes) -> None:
        with tarfile.open(package, "w:gz") as archive:
            for name, content in files.items():
                member = tarfile.TarInfo(f"palaver-1.0/rust/{name}")
                member.size = len(content)
                archive.addfile(member, BytesIO(content))
        dist.unpack(package, folder)

    unpack(same=b"1", changed=b"1", removed=b"1")
    for path in folder.glob("rust/*"):
        os.utime(path, (1, 1))
    unpack(same=b"1", changed=b"2", added=b"2")
    found = {path.name: (path.read_bytes(), path.stat().st_mtime > 1) for path in folder.glob("rust/*")}
    assert found == {"same": (b"1", False), "changed": (b"2", True), "added": (b"2", True)}
