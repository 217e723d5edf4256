"""Check of what a release adds to a tested commit: its wheels, their installation, the containers and the upgrade.

    make release-check                                 # all steps
    make release-check ARGS="installation containers"  # these steps

A step that needs the wheels builds them first. A failed step does not end the check.
The check needs the network, root, and the programs that .ci/run installs.
"""

import argparse
import platform
import shutil
import sys
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from tools.pythons import find_python, supported_pythons
from tools.steps import ROOT, Step, StepFailed, run, run_steps

BIN: Final = Path(sys.executable).parent
WHEELS: Final = ROOT / "target/release-check"
TESTS: Final = {
    "wheels": ("tests/test_wheel.py", "tests/test_core_package.py"),
    "installation": (
        "tests/test_installation.py",
        "tests/test_aged_deployments.py",
        "tests/integration/deployment/test_one_server.py",
    ),
    "containers": ("tests/test_containers.py",),
    "upgrade": (
        "tests/integration/cluster/test_rolling_upgrade.py",
        "tests/soak/test_upgrade_core.py",
        "tests/soak/test_upgrade_rooms.py",
    ),
}
"""Files of the release suite, by subject. Their slow tests run, too, because CI runs those only with the source tree."""


def run_tests(subject: str, **variables: str) -> None:
    run(BIN / "pytest", "--strict-skips", "--durations=10", "-m", "release or not soak", *TESTS[subject], **variables)


@cache
def build_wheels() -> bool:
    """Build the wheels of the working tree, once in each run, and return whether that has succeeded."""
    shutil.rmtree(WHEELS, ignore_errors=True)
    try:
        run(BIN / "python", "tools/dist.py", WHEELS, platform.machine())
    except StepFailed:
        return False
    return True


def wheel_of(project: str) -> str:
    if not build_wheels():
        raise StepFailed("the wheels could not be built, or have failed their first tests")
    (wheel,) = WHEELS.glob(f"{project}-*.whl")
    return str(wheel)


def check_wheels(version: str, resolution: str) -> None:
    """Install the wheel outside the source tree, and test both wheels. `resolution` is uv's rule for choosing versions."""
    wheel, base = wheel_of("palaver_rtc"), find_python(version)
    with TemporaryDirectory(prefix="palaver-wheel-") as folder:
        python = Path(folder, "bin/python")
        run(BIN / "uv", "venv", "--quiet", "--python", base, folder)
        # uv lowers only direct requirements, which the dependencies of a wheel are not.
        direct = ("--requirements", "pyproject.toml", "--extra", "nats", "--extra", "otel", "--extra", "s3")
        run(BIN / "uv", "pip", "install", "--python", python, "--resolution", resolution, *direct, wheel)
        run_tests("wheels", PALAVER_PYTHON=str(python), PALAVER_CORE_WHEEL=wheel_of("palaver_core"))


def check_deployment(subject: str) -> None:
    """Run tests that deploy the wheel themselves, as a systemd service or in an image."""
    run_tests(subject, PALAVER_WHEEL=wheel_of("palaver_rtc"))


def all_steps() -> dict[str, Step]:
    oldest, *_, newest = supported_pythons()
    return {
        "wheel": partial(wheel_of, "palaver_rtc"),
        "oldest-python": partial(check_wheels, oldest, "lowest-direct"),
        "newest-python": partial(check_wheels, newest, "highest"),
        "installation": partial(check_deployment, "installation"),
        "containers": partial(check_deployment, "containers"),
        "upgrade": partial(run_tests, "upgrade"),
    }


def main() -> int:
    steps = all_steps()
    parser = argparse.ArgumentParser(
        "make release-check", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("steps", nargs="*", metavar="STEP", help=", ".join(steps))
    chosen = parser.parse_args().steps or steps
    if unknown := [name for name in chosen if name not in steps]:
        parser.error(f"unknown step {', '.join(unknown)}; the steps are {', '.join(steps)}")
    return run_steps({name: step for name, step in steps.items() if name in chosen})


if __name__ == "__main__":
    sys.exit(main())
