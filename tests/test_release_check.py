"""The program behind `make release-check`, without its long steps, and the source folder of `make dist`."""

import os
import re
import tarfile
import tomllib
from io import BytesIO
from pathlib import Path

import pytest
from tools import release_check
from tools.pythons import supported_pythons

from harness.programs.program_import import ROOT, import_program

pytestmark = pytest.mark.quick

dist = import_program("dist")


def test_the_check_runs_exactly_the_files_with_release_tests() -> None:
    files = (*ROOT.glob("tests/**/test_*.py"), *ROOT.glob("benches/*/test_*.py"))
    marker = re.compile(r"^[^\"\n]*(mark\.release\b|for_release\()", re.MULTILINE)
    marked = {file.relative_to(ROOT).as_posix() for file in files if marker.search(file.read_text("utf-8"))}
    checked = {path for paths in release_check.TESTS.values() for path in paths}
    assert checked - marked == {"tests/test_core_package.py"}, "that file has slow tests, which get the real wheel"
    assert marked - checked == set()


def test_steps_that_need_the_wheels_fail_after_one_failed_build(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    (tmp_path / "python").write_text("#!/bin/sh\necho compiling; exit 1")
    (tmp_path / "python").chmod(0o755)
    monkeypatch.setattr(release_check, "BIN", tmp_path)
    monkeypatch.setattr(release_check, "WHEELS", tmp_path / "wheels")
    monkeypatch.setattr("sys.argv", ["release_check", "containers", "installation"])
    request.addfinalizer(release_check.build_wheels.cache_clear)
    assert release_check.main() == 1
    output = capfd.readouterr().out
    assert output.count("compiling") == 1
    assert re.findall(r"^(\w+) .* FAILED: the wheels", output, re.MULTILINE) == ["installation", "containers"]


def test_the_oldest_checked_python_is_the_one_that_the_package_requires() -> None:
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"]
    assert required == f">={supported_pythons()[0]}"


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
