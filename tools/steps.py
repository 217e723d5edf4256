"""Runner of the steps of `make check`, `make soak` and `make release-check`."""

import os
import shlex
import subprocess
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
WITHHELD_VARIABLES: Final = (
    *("ARGS", "FILES", "SLICE", "MAKEFLAGS", "MFLAGS", "MAKELEVEL"),
    *("FROM", "PALAVER_CORE_WHEEL", "PALAVER_PYTHON", "PALAVER_WHEEL"),
)
"""Variables that would pass the arguments of make on to a step, or change what the step tests."""
INTERRUPTED: Final = 130
"""Exit status after Ctrl-C."""

Step = Callable[[], object]


class StepFailed(Exception):
    """Failure of a step. The message is a short reason for the summary."""


def run(*command: str | Path, **variables: str) -> None:
    """Run a command in the source tree. Raise StepFailed if the command fails."""
    print("$", *(f"{name}={value}" for name, value in variables.items()), shlex.join(map(str, command)), flush=True)
    environment = {name: value for name, value in os.environ.items() if name not in WITHHELD_VARIABLES} | variables
    with subprocess.Popen(command, cwd=ROOT, env=environment) as process:
        try:
            process.wait()
        except KeyboardInterrupt:  # Ctrl-C has reached the command, too, which needs time to stop its nodes
            process.wait()
            raise
    if process.returncode:
        raise StepFailed(f"{Path(command[0]).name} ended with status {process.returncode}")


def make(*arguments: str) -> None:
    run("make", "--no-print-directory", "--keep-going", *arguments)


def run_steps(steps: Mapping[str, Step]) -> int:
    """Run all steps, also after a failure. Print the result and the duration of each, and return the exit status."""
    results = dict.fromkeys(steps, ("not run", 0.0))
    status = 0
    for name, step in steps.items():
        print(f"\n=== {name} ===", flush=True)
        began, result = time.monotonic(), "passed"
        try:
            step()
        except (StepFailed, OSError) as error:
            status, result = 1, f"FAILED: {error}"
        except KeyboardInterrupt:
            status, result = INTERRUPTED, "interrupted"
        results[name] = result, (time.monotonic() - began) / 60
        if status == INTERRUPTED:
            break
    print()
    for name, (result, minutes) in results.items():
        print(f"{name:<24}{minutes:>6.1f} min  {result}")
    print(f"{'total':<24}{sum(minutes for _, minutes in results.values()):>6.1f} min")
    return status
