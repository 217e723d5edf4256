"""Measurement of all tables of the manual, at one commit and on one machine.

    make bench-page                                   # all benchmarks that have a table
    make bench-page ARGS="bench-rooms bench-media"    # repeats these, for example after a failure

A failed benchmark does not end the run. The output ends with the result and the duration of each benchmark.
"""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

from benches.common.page import busy_seconds, table
from benches.program import INTERRUPTED, run_target
from benches.targets import PUBLISHED, ROOT

GENERATED: Final = ("README.md", "docs/benchmarks*", "docs/load-testing.md", "docs/*.svg")
"""Files that the benchmarks write, as pathspecs of git."""
IDLE_SECONDS: Final = 2.0
"""Time for which the machine's load is observed before each benchmark, in seconds."""


def changed_sources(root: Path) -> list[str]:
    """Return the files with uncommitted changes, except for those that the benchmarks write."""
    if not (root / ".git").exists():  # an unpacked release
        return []
    command = ["git", "diff", "--name-only", "HEAD", "--", *(f":!{pattern}" for pattern in GENERATED)]
    return subprocess.check_output(command, cwd=root, text=True).splitlines()


def machine_load() -> float:
    """Wait for `IDLE_SECONDS`, and return the share of the processors that was in use meanwhile."""
    before = busy_seconds()
    time.sleep(IDLE_SECONDS)
    return (busy_seconds() - before) / IDLE_SECONDS / (os.cpu_count() or 1)


def measure(targets: list[str]) -> int:
    """Run the benchmarks, print their results, and return the exit status."""
    began, rows, failed = time.monotonic(), [], []
    for index, target in enumerate(targets):
        load, started = machine_load(), time.monotonic()
        status = run_target(target, (PUBLISHED[target].write or "").split())
        rows.append([target, "FAILED" if status else "done", f"{(time.monotonic() - started) / 60:.1f}", f"{load:.0%}"])
        if status == INTERRUPTED:
            failed += targets[index:]
            break
        if status:
            failed.append(target)
    print(f"\n{table(['benchmark', 'result', 'minutes', 'load before it'], rows)}\n")
    print(f"make bench-page took {(time.monotonic() - began) / 60:.1f} minutes.")
    if failed:
        print(f'Failed or not run. To repeat: make bench-page ARGS="{" ".join(failed)}"')
    return 1 if failed else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=f"{', '.join(PUBLISHED)}; the default is all")
    targets = parser.parse_args().targets or [*PUBLISHED]
    if unknown := [target for target in targets if target not in PUBLISHED]:
        parser.error(f"the manual has no table of {', '.join(unknown)}")
    if changed := changed_sources(ROOT):
        sys.exit(f"bench-page: the tables name a commit, so commit these changes first: {', '.join(changed)}")
    return measure(targets)


if __name__ == "__main__":
    sys.exit(main())
