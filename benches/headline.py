"""The rates of the README on this machine, each beside a rival, and a chart of served against offered load.

    make bench                    # some minutes; writes target/bench/report.md, with the chart
    make bench ARGS=--alone       # builds and downloads no rivals
    make bench ARGS=--baselines   # also costs beside plain baselines in C and Python, in twice the time
    make bench ARGS=--all         # also those of fan-outs, workers, large rooms and small broadcasts
    make bench ARGS=--quick       # checks that everything runs, with next to no work

Four of the rates need Go, for their clients and for Centrifugo. PeerJS needs Node.js, and LiveKit's server is measured if
`livekit-server` is on the PATH. The program names what it leaves out, and exits with 1 if the work of a server does not arrive.
"""

from __future__ import annotations

import os
import resource
import shutil
import signal
import sys
import time
from pathlib import Path
from typing import Final

import baselines
import rates
from compare_media import CALLERS
from load_curve import draw_curve
from page import ROOT, Section, describe_origin, has_debug_build, options, published_table, report
from pairs import LOAD_CORE
from program import Skipped

from palaver.bench.load_test import raise_file_limit

REPORT: Final = ROOT / "target" / "bench"
"""Directory of the tables and the charts. Git ignores it."""
CURVE: Final = "load.svg"
QUICK_RUN: Final = "**This is a run with `--quick`**, whose figures mean nothing."
DEBUG_BUILD: Final = "**This is a debug build**, whose figures mean nothing. `make bench` installs the optimized one."
BUSY_SHARE: Final = 0.1
"""Share of the processors that other processes may use while a machine counts as quiet."""


def other_processes_share(began: float, busy: float) -> float:
    """Return the share of this machine's processors that other processes have used since `began`."""
    own = sum(
        used.ru_utime + used.ru_stime
        for used in map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    )
    share = (busy_seconds() - busy - own) / (time.monotonic() - began) / (os.cpu_count() or 1)
    return max(0.0, share)


def busy_seconds() -> float:
    """Return how long all processors have been busy so far, time that the host took included (proc_stat(5))."""
    user, nice, system, _, _, interrupts, soft, stolen = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + interrupts + soft + stolen) / os.sysconf("SC_CLK_TCK")


def describe_disturbance(began: float, busy: float) -> str:
    """Return a warning if other processes have been busy since `began`, or else an empty string."""
    if (share := other_processes_share(began, busy)) <= BUSY_SHARE:
        return ""
    return (
        f"**This machine was busy**: other processes used {share:.0%} of its processors. Run it again on a quiet one."
    )


def measure_baselines(callers: Path, amount: baselines.WorkAmount, folder: Path) -> str:
    """Print the costs beside plain baselines, draw their chart, and return their part of the report."""
    os.sched_setaffinity(0, {LOAD_CORE})
    began, busy, skipped = time.monotonic(), busy_seconds(), Skipped()
    figures = list(baselines.measure_all(callers, amount, skipped))
    text = f"{baselines.describe(figures, skipped)}\n\n{describe_disturbance(began, busy)}".strip()
    print(f"\n{text}")
    baselines.draw_chart(figures, describe_origin("bench").replace("`", ""), folder / "report.png")
    return f"\n## Costs beside plain baselines\n\n{text}\n\n![ratios](report.png)\n"


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--alone", action="store_true", help="measure the rates without rivals")
    parser.add_argument("--baselines", action="store_true", help="also measure costs beside plain baselines")
    parser.add_argument("--all", action="store_true", help="as --baselines, with fan-outs, workers and large rooms")
    parser.add_argument("--folder", type=Path, default=REPORT, help="directory for the tables and the charts")
    parser.add_argument("--callers", type=Path, default=CALLERS, help="path of the WebRTC clients of --baselines")
    chosen = parser.parse_args()
    folder: Path = chosen.folder
    folder.mkdir(parents=True, exist_ok=True)
    raise_file_limit(10_000)
    began, busy = time.monotonic(), busy_seconds()
    run = rates.RateRun(rates.QUICK if chosen.quick else rates.Effort(), has_rivals=not chosen.alone)
    run.measure()
    disturbance = describe_disturbance(began, busy)
    origin = " ".join([describe_origin("bench"), *run.servers.versions])
    warnings = [disturbance, QUICK_RUN * chosen.quick, DEBUG_BUILD * has_debug_build()]
    notes = "\n\n".join(filter(None, [*run.notes(), *warnings]))
    section = Section("rates", origin, [rate.row() for rate in run.rates], notes, rates.HEAD)
    text = f"# Benchmark\n\n{origin}\n\n{published_table(section.rows, section.head)}\n\n{notes}\n"
    is_complete = run.is_complete and not disturbance
    print()
    status = report(section, chosen, is_complete=is_complete)
    if run.curve:
        draw_curve(run.curve, folder / CURVE)
        text += f"\n![served against offered load]({CURVE})\n"
        if chosen.write and is_complete and not chosen.quick:
            shutil.copy(folder / CURVE, ROOT / "docs" / CURVE)
    (folder / "report.md").write_text(text, "utf-8")
    if (chosen.baselines or chosen.all) and not run.was_interrupted:
        amount = (baselines.QUICK if chosen.quick else baselines.WorkAmount())._replace(has_all_figures=chosen.all)
        (folder / "report.md").write_text(text + measure_baselines(chosen.callers, amount, folder), "utf-8")
    print(f"\nThe report is {folder / 'report.md'}")
    if run.was_interrupted:
        return 128 + signal.SIGINT
    return 1 if run.failures or not run.rates else status


if __name__ == "__main__":
    sys.exit(main())
