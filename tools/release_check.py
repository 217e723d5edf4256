"""Checks before a release: the wheels that users install, upgrades from the last release, benchmarks, long tests and coverage.

    make release-check                                # all steps
    make release-check ARGS="wheel newest-python"     # these steps
    make release-check ARGS=bench-rooms               # one program of the step `benchmarks`

A failed step does not end the check. A table at the end has the result and the duration of each step. Builds are kept in target/.
The check needs the network, root, and the programs that .ci/run installs.
"""

from __future__ import annotations

import argparse
import os
import platform
import re
import runpy
import shutil
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parent.parent
BIN: Final = Path(sys.executable).parent
OUTPUT: Final = ROOT / "target/release-check"
PACKAGES: Final = OUTPUT / "dist"
LAST_RELEASE: Final = "b02dfdc9"
"""Commit of release 0.6.0, from which the upgrade tests start."""

BENCHMARKS: Final = {
    **{
        target: (*benchmark.command.split(), *benchmark.quick.split())
        for target, benchmark in runpy.run_path(str(ROOT / "benches/targets.py"))["BENCHMARKS"].items()
        if benchmark.quick
    },
    "rolling-restart": ("-m", "benches.rooms.rolling_restart", "--quick"),
    "sim": ("-m", "benches.gossip.simulate", "--quick"),
    "flood": ("-m", "benches.gossip.flood", "--seconds", "1", "--rate", "1000"),
    "room-stalls": ("-m", "benches.rooms.room_stalls", "kill", "30"),
}
"""Arguments of Python for a short run of each benchmark. They use the debug build of the tests, so their figures mean nothing."""
BENCHMARK_SECONDS: Final = 900
"""Time after which a benchmark counts as hanging."""
INCOMPLETE: Final = re.compile(r"^Skipped: .*|.*\bnot measured\b.*", re.MULTILINE)
"""Line by which a benchmark reports a part that failed or could not run, although its exit status is 0."""

MAKE_VARIABLES: Final = ("ARGS", "MAKEFLAGS", "MFLAGS", "MAKELEVEL")
"""Variables through which the arguments of `make release-check` would reach the targets that the steps make."""


class StepFailed(Exception):
    """Failure of a step. The message is a short reason for the table."""


class StepResult(NamedTuple):
    name: str
    has_passed: bool
    minutes: float
    note: str


Step = Callable[[], str]
"""Function that returns a note for the table, or raises StepFailed."""


def run(*command: str | Path, **variables: str) -> str:
    """Run a command in the source tree, and show and return its output. Raise StepFailed if the command fails."""
    print("$", *(f"{name}={value}" for name, value in variables.items()), *command, flush=True)
    environment = {name: value for name, value in os.environ.items() if name not in MAKE_VARIABLES} | variables
    lines = []
    with subprocess.Popen(command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            lines.append(line)
    if process.returncode:
        raise StepFailed(f"a command ended with status {process.returncode}")
    return "".join(lines)


def supported_pythons() -> list[str]:
    """Return the versions of Python that the classifiers in pyproject.toml name, from the oldest to the newest."""
    classifiers = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["classifiers"]
    minors = re.findall(r"Python :: 3\.(\d+)", "\n".join(classifiers))
    return [f"3.{minor}" for minor in sorted(map(int, minors))]


def find_python(version: str) -> Path:
    """Return an interpreter of this version from PATH, or else from conda-forge."""
    name = f"python{version}"
    found = shutil.which(name)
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


def build_wheel() -> str:
    shutil.rmtree(PACKAGES, ignore_errors=True)  # later steps must not test the wheel of an earlier check
    run(BIN / "python", "tools/dist.py", PACKAGES, platform.machine())
    return built_wheel().name


def built_wheel(name: str = "palaver_rtc") -> Path:
    if wheel := next(PACKAGES.glob(f"{name}-*.whl"), None):
        return wheel
    raise StepFailed("needs the step `wheel`")


def check_installation(version: str, resolution: str) -> str:
    """Install both wheels outside the source tree, and run their tests. `resolution` is uv's rule for choosing versions."""
    wheel, base = built_wheel(), find_python(version)
    with TemporaryDirectory(prefix="palaver-wheel-") as folder:
        python = Path(folder, "bin/python")
        run(BIN / "uv", "venv", "--quiet", "--python", base, folder)
        # uv lowers only direct requirements, which the dependencies of a wheel are not.
        direct = ("--requirements", "pyproject.toml", "--extra", "nats", "--extra", "otel", "--extra", "s3")
        run(BIN / "uv", "pip", "install", "--python", python, "--resolution", resolution, *direct, wheel)
        run(BIN / "pytest", "tests/test_wheel.py", PALAVER_PYTHON=str(python))
        core = {"PALAVER_PYTHON": str(python), "PALAVER_CORE_WHEEL": str(built_wheel("palaver_core"))}
        run(BIN / "pytest", "tests/test_core_package.py", "-m", "not release", **core)
        return f"{run(python, '--version').strip()}, dependencies: {resolution}"


def check_service() -> str:
    """Install the wheel as a systemd service, with each of the shipped units, and test it. A skipped test fails the step."""
    one_server = "tests/integration/deployment/test_one_server.py::test_commands_of_the_page_operate_the_service"
    run(BIN / "pytest", "--strict-skips", "tests/test_installation.py", one_server, PALAVER_WHEEL=str(built_wheel()))
    return "the wheel under systemd, dependencies: highest"


def check_upgrade() -> str:
    run("make", "upgrade-test", f"FROM={LAST_RELEASE}")
    return f"from {LAST_RELEASE}"


def run_benchmark(name: str) -> str:
    output = run("timeout", "--foreground", "--signal=INT", str(BENCHMARK_SECONDS), BIN / "python", *BENCHMARKS[name])
    if incomplete := INCOMPLETE.search(output):
        raise StepFailed(incomplete[0].strip("| "))
    return " ".join(re.findall(r"^Left out: .*", output, re.MULTILINE))


def run_release_tests() -> str:
    run("make", "test-release")
    return ""


def report_coverage() -> str:
    """Run the Python tests of the quick suite with coverage.py, and report their coverage.

    Tracing slows Python down, which tests in real time may not bear. Tests that fail must therefore pass without tracing.
    """
    folder, coverage = OUTPUT / "coverage", BIN / "coverage"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    suite = ("--suite", "quick", "-p", "no:benchmark", "-o", f"cache_dir={folder / 'pytest'}")
    remark = ""
    try:
        run(coverage, "run", "-m", "pytest", *suite, "--numprocesses", "2", "--dist", "loadfile")
    except StepFailed:
        run(BIN / "pytest", *suite, "--last-failed")
        remark = "; some tests passed only without tracing"
    finally:
        run(coverage, "combine", "--quiet")
        run(coverage, "html", "--quiet", "--directory", folder / "html")
        percent = run(coverage, "report", "--format=total").strip()
        print(
            f"The quick suite and the processes that it starts run {percent} % of the statements in python/palaver. Slow, browser"
            f" and release tests are not counted, nor are killed processes. The lines are in {folder / 'html/index.html'}."
        )
    return f"{percent} % of the Python statements, by the quick suite alone{remark}"


def all_steps() -> dict[str, Step]:
    oldest, *_, newest = supported_pythons()
    return {
        "wheel": build_wheel,
        "oldest-python": partial(check_installation, oldest, "lowest-direct"),
        "newest-python": partial(check_installation, newest, "highest"),
        "installation": check_service,
        "upgrade": check_upgrade,
        **{name: partial(run_benchmark, name) for name in BENCHMARKS},
        "tests": run_release_tests,
        "coverage": report_coverage,
    }


def run_step(name: str, step: Step) -> StepResult:
    print(f"\n=== {name} ===", flush=True)
    began = time.monotonic()
    try:
        has_passed, note = True, step()
    except (StepFailed, OSError) as error:
        has_passed, note = False, str(error)
    return StepResult(name, has_passed, (time.monotonic() - began) / 60, note)


def run_steps(steps: Mapping[str, Step]) -> int:
    """Run all these steps, print the table of their results, and return the exit status."""
    results = [run_step(name, step) for name, step in steps.items()]
    total = StepResult(
        "total", all(result.has_passed for result in results), sum(result.minutes for result in results), ""
    )
    print(f"\n{'step':<18}{'result':<8}minutes")
    for name, has_passed, minutes, note in (*results, total):
        print(f"{name:<18}{'passed' if has_passed else 'FAILED':<8}{minutes:7.1f}  {note}".rstrip())
    return 0 if total.has_passed else 1


def main() -> int:
    steps = all_steps()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    names = ", ".join(steps)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"{names}; `benchmarks` selects all benchmarks")
    chosen = set(parser.parse_args().steps or steps)
    if unknown := chosen - {*steps, "benchmarks"}:
        parser.error(f"unknown step {', '.join(sorted(unknown))}; the steps are benchmarks, {names}")
    if "benchmarks" in chosen:
        chosen |= BENCHMARKS.keys()
    return run_steps({name: step for name, step in steps.items() if name in chosen})


if __name__ == "__main__":
    sys.exit(main())
