"""The program behind `make release-check`, without its long steps, and the source folder of `make dist`."""

from __future__ import annotations

import os
import re
import sys
import tarfile
import tomllib
from io import BytesIO
from pathlib import Path

import pytest

from harness.earlier_release import LAST_RELEASE
from harness.program_import import ROOT, import_program

release_check, dist = import_program("release_check"), import_program("dist")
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


def test_a_failed_step_fails_the_check_but_later_steps_still_run(capsys: pytest.CaptureFixture[str]) -> None:
    steps = {
        "first": lambda: release_check.run(sys.executable, "-c", "raise SystemExit(3)"),
        "second": lambda: release_check.run("no-such-program"),
        "third": lambda: "a note",
    }
    assert release_check.run_steps(steps) == 1
    table = [line.split() for line in capsys.readouterr().out.splitlines()[-4:]]
    assert [row[:2] for row in table] == [
        ["first", "FAILED"],
        ["second", "FAILED"],
        ["third", "passed"],
        ["total", "FAILED"],
    ]
    assert table[0][-2:] == ["status", "3"]
    assert release_check.run_steps({"third": steps["third"]}) == 0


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


def test_the_check_and_ci_upgrade_from_the_same_release() -> None:
    assert release_check.LAST_RELEASE == LAST_RELEASE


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
