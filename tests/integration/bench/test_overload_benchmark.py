"""`make bench-overload` measures each of its cases, and marks doubtful rows in the manual."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from benches.overload import overload

ROOT = Path(__file__).parents[3]
CALLERS = ROOT / "target" / "debug" / "palaver-callers"


@pytest.mark.soak
@pytest.mark.timeout(600)
@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("node") is None, reason="needs root and Node.js")
def test_quick_run_reports_a_row_for_each_case():
    cases = ("loss:sfu", "rush:2", "media", "stall:fsync")
    command = [sys.executable, "-m", overload.__name__, "--quick", "--callers", CALLERS, *cases]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "Skipped" not in done.stdout, done.stdout
    rows = [line.strip("| ").split(" | ") for line in done.stdout.splitlines() if line.endswith(("met |", "missed |"))]
    loss, rush, media, stall = rows
    assert loss[:2] == ["killed, with SFU connections", "24"]
    assert "still out" not in loss[5], done.stderr
    assert float(rush[1]) > 0
    assert float(media[2].removesuffix(" %")) > 0
    assert stall[1].endswith(" of 16")


def test_write_replaces_the_whole_table_and_names_rows_that_the_generator_has_limited(tmp_path, monkeypatch):
    monkeypatch.setattr("benches.common.page.has_debug_build", lambda: False)
    page = tmp_path / "benchmarks.md"
    page.write_text("<!-- overload-rush -->\n<!-- /overload-rush -->\n")

    def row(label, served, *doubts):
        return overload.Result((label, "10.0", served, *[""] * 5), None, doubts)

    overload.write("rush", [row("1", "0.10")], page)
    overload.write("rush", [row("2", "0.90"), row("4", "0.60", "the generator lagged by 2.0 s")], page)

    assert [line for line in page.read_text().splitlines() if "10.0" in line or "doubt" in line] == [
        "| 2 | 10.0 | 0.90 |",
        "| 4 | 10.0 | 0.60 |",
        "The row *4* is in doubt: the generator lagged by 2.0 s.",
    ]
    chart = ElementTree.parse(tmp_path / "overload.svg")
    lines = [line.get("points").split() for line in chart.iter("{http://www.w3.org/2000/svg}polyline")]
    assert [len(points) for points in lines] == [3, 3]  # measured and ideal, each from the origin
