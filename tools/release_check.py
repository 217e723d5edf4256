"""Checks before a release: the wheels that users install, upgrades from the last release, benchmarks, long tests and coverage.

    make release-check                                # all cases that lack a result for this commit
    make release-check ARGS="wheel newest-python"     # those of these steps
    make release-check ARGS=bench-rooms               # one program of the step `benchmarks`
    make release-check ARGS=--missing                 # only the report

A failed case does not end the check. Results are kept in tests/release-results.jsonl, and builds in target/.
The check needs the network, root, and the programs that .ci/run installs.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import re
import runpy
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Sequence
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from tools.release_check_inputs import Commit, changed_files
from tools.release_check_runner import Part, Program, PytestRun, ReleaseCheck, StepFailed, Tests, step_of

ROOT: Final = Path(__file__).resolve().parent.parent
BIN: Final = Path(sys.executable).parent
OUTPUT: Final = ROOT / "target/release-check"

BENCHMARKS: Final = {
    **{
        target: (*benchmark.command.split(), *benchmark.quick.split())
        for target, benchmark in runpy.run_path(str(ROOT / "benches/targets.py"))["BENCHMARKS"].items()
        if benchmark.quick
    },
    "rolling-restart": ("-m", "benches.rooms.rolling_restart", "--quick"),
    "sim": ("-m", "benches.gossip.simulate", "--quick"),
}
"""Arguments of Python for a short run of each benchmark. They use the debug build of the tests, so their figures mean nothing."""
BENCHMARK_SECONDS: Final = 900
"""Time after which a benchmark counts as hanging."""
INCOMPLETE: Final = re.compile(r"^Skipped: .*|.*\bnot measured\b.*", re.MULTILINE)
"""Line by which a benchmark reports a part that failed or could not run, although its exit status is 0."""

WITHHELD_VARIABLES: Final = (
    *("ARGS", "MAKEFLAGS", "MFLAGS", "MAKELEVEL"),
    *("FROM", "PALAVER_CORE_WHEEL", "PALAVER_PYTHON", "PALAVER_WHEEL", "PYTEST_ADDOPTS"),
)
"""Variables that would pass the arguments of `make release-check` on, or change what a stored result stands for."""

TWO_PROCESSES: Final = ("--numprocesses", "2", "--dist", "loadfile")
QUICK_SUITE: Final = ("--suite", "quick", *TWO_PROCESSES, "-p", "no:benchmark")
INSTALLATION_TESTS: Final = (
    "tests/test_installation.py",
    "tests/test_aged_deployments.py",
    "tests/integration/deployment/test_one_server.py::test_commands_of_the_page_operate_the_service",
)
UPGRADE_TESTS: Final = (
    "tests/integration/cluster/test_rolling_upgrade.py",
    *(f"tests/soak/upgrade_{subject}.py" for subject in ("core", "recordings", "rooms")),
)
UPGRADE_SKIPS: Final = (
    "nodes of that release are accepted",
    "later releases have direct messages and large broadcasts",
)
"""Reasons of the tests that apply only to upgrades from release 0.2."""


def run(*command: str | Path, **variables: str) -> str:
    """Run a command in the source tree, and show and return its output. Raise StepFailed if the command fails."""
    print("$", *(f"{name}={value}" for name, value in variables.items()), *command, flush=True)
    environment = {name: value for name, value in os.environ.items() if name not in WITHHELD_VARIABLES} | variables
    lines = []
    with subprocess.Popen(command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            for line in process.stdout or ():
                print(line, end="", flush=True)
                lines.append(line)
        except KeyboardInterrupt:  # Ctrl-C has reached the command, too, which needs time to stop its nodes
            print(process.communicate()[0], end="")
            raise
    if process.returncode:
        raise StepFailed(f"a command ended with status {process.returncode}")
    return "".join(lines)


def supported_pythons() -> list[str]:
    """Return the versions of Python that the classifiers in pyproject.toml name, from the oldest to the newest."""
    classifiers = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["classifiers"]
    minors = re.findall(r"Python :: 3\.(\d+)", "\n".join(classifiers))
    return [f"3.{minor}" for minor in sorted(map(int, minors))]


def find_python(version: str) -> Path:
    """Return an interpreter of this version: the distribution's own, which servers run, or one from PATH or conda-forge."""
    name = f"python{version}"
    found = shutil.which(name, path="/usr/bin") or shutil.which(name)
    # Version managers put programs on PATH that fail unless their version is selected.
    if found and subprocess.run([found, "--version"], capture_output=True).returncode == 0:
        return Path(found)
    prefix = OUTPUT / name
    if not (prefix / "bin" / name).exists():
        if shutil.which("micromamba") is None:
            raise StepFailed(f"needs {name} or micromamba")
        options = ("--quiet", "--yes", "--channel", "conda-forge")
        run("micromamba", "create", *options, "--prefix", prefix, f"python={version}")
    return prefix / "bin" / name


class Wheels:
    """Wheels of the working tree in `folder`. They are built again unless a stamp shows that they have the commit's inputs."""

    SOURCES: Final = ("tools/dist.py",)

    def __init__(self, commit: Commit, folder: Path) -> None:
        self._commit, self._folder = commit, folder
        self._stamp = folder / "inputs.txt"
        self._is_built = False
        self._has_failed = False

    def build(self) -> str:
        shutil.rmtree(self._folder, ignore_errors=True)
        was_clean, self._has_failed = self._is_clean(), True
        run(BIN / "python", *self.SOURCES, self._folder, platform.machine())
        self._is_built, self._has_failed = True, False
        if was_clean and self._is_clean():
            self._stamp.write_text(self._description())
        return self.current().name

    def current(self, name: str = "palaver_rtc") -> Path:
        """Return the wheel of a project, and build it first if necessary."""
        if self._has_failed:
            raise StepFailed("needs the wheels, whose build has failed")
        is_stamped = self._stamp.exists() and self._stamp.read_text() == self._description()
        if not (self._is_built or (is_stamped and self._is_clean())):
            self.build()
        (wheel,) = self._folder.glob(f"{name}-*.whl")
        return wheel

    def _description(self) -> str:
        """Return the digest of the inputs, with the size and time of each wheel, which a build by hand would change."""
        files = {path.name: (path.stat().st_size, path.stat().st_mtime) for path in self._folder.glob("*.whl")}
        return json.dumps({"inputs": self._commit.digest(*self.SOURCES), **files}, sort_keys=True)

    def _is_clean(self) -> bool:
        return not changed_files(self._commit.root, self._commit.id)


def run_tests(tests: PytestRun) -> str:
    run(BIN / "pytest", *tests.arguments())
    return ""


def check_installation(wheels: Wheels, version: str, resolution: str, tests: PytestRun) -> str:
    """Install the wheel outside the source tree, and test both wheels. `resolution` is uv's rule for choosing versions."""
    wheel, base = wheels.current(), find_python(version)
    with TemporaryDirectory(prefix="palaver-wheel-") as folder:
        python = Path(folder, "bin/python")
        run(BIN / "uv", "venv", "--quiet", "--python", base, folder)
        # uv lowers only direct requirements, which the dependencies of a wheel are not.
        direct = ("--requirements", "pyproject.toml", "--extra", "nats", "--extra", "otel", "--extra", "s3")
        run(BIN / "uv", "pip", "install", "--python", python, "--resolution", resolution, *direct, wheel)
        core_wheel = str(wheels.current("palaver_core"))
        run(BIN / "pytest", *tests.arguments(), PALAVER_PYTHON=str(python), PALAVER_CORE_WHEEL=core_wheel)
        return f"{run(python, '--version').strip()}, dependencies: {resolution}"


def check_deployment(wheels: Wheels, tests: PytestRun) -> str:
    """Run tests that deploy the wheel themselves, as a systemd service or in an image."""
    wheel = wheels.current()
    run(BIN / "pytest", *tests.arguments(), PALAVER_WHEEL=str(wheel))
    return wheel.name


def check_source_tree(version: str, tests: PytestRun) -> str:
    """Run tests on another Python, with the locked tools. The native libraries use the stable ABI, and need no new build."""
    venv = OUTPUT / f"venv{version}"
    OUTPUT.mkdir(parents=True, exist_ok=True)
    run(find_python(version), "tools/install.py", venv, "--packages", "tools")
    run(venv / "bin/pytest", *tests.arguments(), PYTHONHASHSEED="0")  # simulated histories depend on the order of sets
    return run(venv / "bin/python", "--version").strip()


def run_benchmark(name: str) -> str:
    output = run("timeout", "--foreground", "--signal=INT", str(BENCHMARK_SECONDS), BIN / "python", *BENCHMARKS[name])
    if incomplete := INCOMPLETE.search(output):
        raise StepFailed(incomplete[0].strip("| "))
    return " ".join(re.findall(r"^Left out: .*", output, re.MULTILINE))


def benchmark_part(name: str) -> Part:
    _, module, *arguments = BENCHMARKS[name]
    if module == "pytest":
        return Tests(name, (arguments[0],), run_tests, tuple(arguments[1:]))
    return Program(name, (module.replace(".", "/") + ".py",), partial(run_benchmark, name))


@cache
def prepare_release_tests() -> None:
    run("make", "--no-print-directory", "--keep-going", ".test-packages", ".test-programs")


def run_release_tests(tests: PytestRun) -> str:
    prepare_release_tests()
    return run_tests(tests)


def report_coverage(tests: PytestRun) -> str:
    """Run tests with coverage.py, and report their coverage if they were the whole suite.

    Tracing slows Python down, which tests in real time may not bear. Tests that fail get a second try without tracing.
    """
    folder, coverage = OUTPUT / "coverage", BIN / "coverage"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    try:
        run(coverage, "run", "-m", "pytest", *tests.arguments())
    except StepFailed:
        run(BIN / "pytest", *tests.arguments(), "--numprocesses", "0")
    if tests.is_continued:
        return "no figure, because only the missing tests ran; `--afresh coverage` measures it"
    run(coverage, "combine", "--quiet")
    run(coverage, "html", "--quiet", "--directory", folder / "html")
    percent = run(coverage, "report", "--format=total").strip()
    print(
        f"The quick suite and the processes that it starts run {percent} % of the statements in python/palaver. Slow, browser"
        f" and release tests are not counted, nor are killed processes. The lines are in {folder / 'html/index.html'}."
    )
    return f"{percent} % of the Python statements, by the quick suite alone"


def all_parts(commit: Commit) -> list[Part]:
    oldest, *_, newest = supported_pythons()
    wheels = Wheels(commit, OUTPUT / "dist")
    both_wheels, everything = ("tests/test_wheel.py", "tests/test_core_package.py"), ("tests", "benches")
    on_oldest = partial(check_installation, wheels, oldest, "lowest-direct")
    on_newest = partial(check_installation, wheels, newest, "highest")
    # xdist would start the files with one test last, although some of those tests take longest.
    parallel = ("--suite", "release", *TWO_PROCESSES, "--no-loadscope-reorder", "--benchmark-disable")
    properties = (*QUICK_SUITE, "-m", "hypothesis", "--hypothesis-profile=seeded")
    return [
        Program("wheel", wheels.SOURCES, wheels.build),
        Tests("oldest-python", both_wheels, on_oldest, ("-m", "not release")),
        Tests("newest-python", both_wheels, on_newest, ("-m", "not release")),
        Tests("newest-python-suite", ("tests",), partial(check_source_tree, newest), QUICK_SUITE),
        Tests("installation", INSTALLATION_TESTS, partial(check_deployment, wheels), ("--strict-skips",)),
        Tests("containers", ("tests/test_containers.py",), partial(check_deployment, wheels), ("--strict-skips",)),
        Tests("upgrade", UPGRADE_TESTS, run_tests, expected_skips=UPGRADE_SKIPS),
        *map(benchmark_part, BENCHMARKS),
        Tests("tests/alone", everything, run_release_tests, ("--suite", "release-alone", "--benchmark-disable")),
        Tests("tests/parallel", everything, run_release_tests, parallel, UPGRADE_SKIPS),
        Tests("tests/properties", ("tests",), run_tests, properties),
        Tests("coverage", ("tests",), report_coverage, QUICK_SUITE),
    ]


def main(commit: Commit, parts: Sequence[Part]) -> int:
    steps = dict.fromkeys(step_of(part.name) for part in parts)
    names = ", ".join(steps)
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"{names}; `benchmarks` selects all benchmarks")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--missing", action="store_true", help="run nothing, and fail unless the steps are complete")
    mode.add_argument("--afresh", action="store_true", help="first delete the stored results of the steps")
    options = parser.parse_intermixed_args()
    chosen = set(options.steps or steps)
    if unknown := chosen - {*steps, "benchmarks"}:
        parser.error(f"unknown step {', '.join(sorted(unknown))}; the steps are benchmarks, {names}")
    if "benchmarks" in chosen:
        chosen |= BENCHMARKS.keys()
    with TemporaryDirectory(prefix="palaver-release-check-") as scratch:
        check = ReleaseCheck(commit, parts, Path(scratch))
        return check.report(chosen) if options.missing else check.run(chosen, afresh=options.afresh)


if __name__ == "__main__":
    head = Commit(ROOT)
    sys.exit(main(head, all_parts(head)))
