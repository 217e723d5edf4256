"""Benchmark of a rolling restart: the pauses that clients notice while three nodes behind HAProxy are restarted under load.

    make rolling-restart                       # under the load of `palaver bench mixed`; prints the table
    make rolling-restart EARLIER=…/bin/python  # as an upgrade from an earlier release
    make rolling-restart ARGS="--quick"        # under a tenth of the load

The program needs HAProxy. It fails if a bar is missed.
"""

import argparse
import asyncio
import shutil
import sys
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import palaver.cli.bench
from benches.common.page import Row, has_missed_bar, row_with_verdict, terminal_table
from harness.deployment.rolling_restart import IN_CALLS, SMALL_LOAD, Outcome, restart_under_load

MIXED: Final = Path(palaver.cli.bench.__file__).with_name("presets") / "mixed.toml"


def rows_of(outcome: Outcome) -> list[Row]:
    people, staying, report = outcome
    waits, pauses = sorted(people.waits), report["pauses"]
    errors = len(people.refused) + len(report["refusals"]) + report["failed"] + report["anew"]
    return [
        row_with_verdict(f"{staying:,} clients: pause until the resume, p99, s", pauses["p99"] / 1000, ".2f", 1, 0.3),
        row_with_verdict("… clients that did not resume", max(0, staying - pauses["count"]), "d", 0, 0),
        row_with_verdict(
            f"{IN_CALLS} clients in calls: duration of a request, p99, s", waits[len(waits) * 99 // 100], ".2f", 1, 0.3
        ),
        row_with_verdict("refusals, failures and lost sessions", errors, "d", 0, 0),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure the pauses of a rolling restart under load.")
    parser.add_argument("--earlier", default=sys.executable, help="Python of the release that runs before the restart")
    parser.add_argument("--quick", action="store_true", help="measure with a tenth of the load")
    chosen = parser.parse_args()
    if shutil.which("haproxy") is None:
        sys.exit("rolling-restart: needs haproxy")
    load, drain_seconds = (SMALL_LOAD, 3) if chosen.quick else (MIXED.read_text(), 10)
    with redirect_stdout(StringIO()), TemporaryDirectory() as folder:  # hides what the nodes print at their end
        restart = restart_under_load(Path(folder), load, drain_seconds=drain_seconds, python=chosen.earlier)
        outcome = asyncio.run(restart)
    rows = rows_of(outcome)
    print(terminal_table(rows, has_bars=True))
    for refusal in (*outcome.people.refused, *outcome.report["refusals"]):
        print(f"Refused: {refusal}")
    if has_missed_bar(rows):
        sys.exit("rolling-restart: a bar was missed")


if __name__ == "__main__":
    main()
