"""`make bench-overload` measures each of its cases, and writes only valid rows to the manual."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from harness.program_import import import_program

ROOT = Path(__file__).parents[2]
PROGRAM = ROOT / "benches" / "overload.py"
CALLERS = ROOT / "target" / "debug" / "palaver-callers"


@pytest.mark.release
@pytest.mark.timeout(600)
@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("node") is None, reason="needs root and Node.js")
def test_quick_run_reports_a_row_for_each_case():
    command = [sys.executable, PROGRAM, "--quick", "--callers", CALLERS, "loss:sfu", "rush:2", "media", "stall:fsync"]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "Skipped" not in done.stdout, done.stdout
    rows = [line.strip("| ").split(" | ") for line in done.stdout.splitlines() if line.endswith(("met |", "missed |"))]
    loss, rush, media, stall = rows
    assert loss[:2] == ["killed, with SFU connections", "24"]
    assert "still out" not in loss[5], done.stderr
    assert float(rush[1]) > 0
    assert float(media[2].removesuffix(" %")) > 0
    assert stall[1].endswith(" of 16")


def test_write_keeps_other_rows_and_leaves_out_those_of_earlier_releases_or_limited_by_the_generator(
    tmp_path, monkeypatch
):
    monkeypatch.syspath_prepend(PROGRAM.parent)
    overload = import_program("overload", "benches")
    monkeypatch.setattr("page.has_debug_build", lambda: False)
    page = tmp_path / "benchmarks.md"
    page.write_text("<!-- overload-rush -->\n<!-- /overload-rush -->\n")

    def write(label, served, *doubts, variants=(), earlier=None):
        row = overload.Result((label, "10.0", served, "", "fine", "", ""), overload.Check(), doubts)
        overload.write("rush", overload.mark_release(row, overload.Run("rush", variants), earlier), page)

    write("2", "0.00", earlier="0.4.0")
    write("2, clients of 0.4.0", "0.00", variants=["old-client"])
    write("4", "0.10")
    write("2", "0.90")
    write("4", "0.60")
    write("2", "0.30", "the generator lagged by 2.0 s")

    rows = [line.strip("| ").split(" | ") for line in page.read_text().splitlines() if line.endswith("fine |")]
    assert [(row[0], row[2]) for row in rows] == [("4", "0.60"), ("2", "0.90")]
    chart = ElementTree.parse(tmp_path / "overload.svg")
    lines = [line.get("points").split() for line in chart.iter("{http://www.w3.org/2000/svg}polyline")]
    assert [len(points) for points in lines] == [3, 3]  # ideal and measured, each from the origin
