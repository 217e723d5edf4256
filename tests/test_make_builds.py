"""The builds that the targets of make select: tests get debug libraries, and benchmarks optimized ones.

The Makefile and the installer are the real ones. Scripts replace cargo, whose builds take minutes, and the Python of the
environment.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
CARGO = """#!/bin/sh
[ "$1" = --version ] && exec echo cargo 1.999
echo "$*" >> cargo.log
folder="$5/$(echo "$3" | sed s/dev/debug/)"
mkdir -p "$folder"
echo "$3" > "$folder/lib_native.so"
case "$*" in *palaver-media* | *--workspace*) echo "$3" > "$folder/lib_engine.so";; esac
case "$*" in *palaver-callers*) touch "$folder/palaver-callers";; esac
"""
BENCH_TARGETS = re.findall(r"^(bench[a-z-]*):", (ROOT / "Makefile").read_text(), re.MULTILINE)
WITH_MEDIA = {
    "bench",
    "bench-page",
    "bench-agents",
    "bench-calls",
    "bench-livekit",
    "bench-media",
    "bench-networks",
    "bench-regions",
    "bench-small-calls",
}


class Clone:
    """Source tree in which nothing is built."""

    def __init__(self, root: Path) -> None:
        self.root = root
        copied = (
            "Makefile",
            "Cargo.toml",
            "Cargo.lock",
            "pyproject.toml",
            "rust/media/Cargo.toml",
            "tests/locks/tools.txt",
        )
        for name in (*copied, "tools/install.py", "benches/durations.py"):
            self._write(name, (ROOT / name).read_text())
        for name in ("rust/sfu/src/lib.rs", "python/palaver/core/__init__.py", "python/palaver/media/__init__.py"):
            self._write(name, "")
        for name, script in {"bin/cargo": CARGO, ".venv/bin/python": "#!/bin/sh\n", ".venv/bin/pip": ""}.items():
            self._write(name, script).chmod(0o755)

    def _write(self, name: str, text: str) -> Path:
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def make(self, target: str) -> str:
        """Make a target, and return what the commands printed."""
        command = [shutil.which("make") or "make", f"PYTHON={sys.executable}", target]
        environment = {"PATH": f"{self.root / 'bin'}:{os.environ['PATH']}"}
        return subprocess.check_output(command, cwd=self.root, env=environment, stderr=subprocess.STDOUT, text=True)

    @property
    def builds(self) -> list[str]:
        """Profile of each call of cargo so far."""
        return [line.split()[2] for line in (self.root / "cargo.log").read_text().splitlines()]

    @property
    def libraries(self) -> dict[str, str]:
        """Profile of each installed library, by its package."""
        return {path.parent.name: path.read_text().strip() for path in self.root.glob("python/palaver/*/*.so")}


@pytest.fixture
def clone(tmp_path: Path) -> Clone:
    return Clone(tmp_path)


@pytest.mark.parametrize("target", BENCH_TARGETS)
def test_a_benchmark_in_a_new_clone_makes_one_optimized_build_of_what_it_needs(clone: Clone, target: str) -> None:
    clone.make(target)
    assert clone.builds == ["release"]
    assert clone.libraries == dict.fromkeys(("core", "media") if target in WITH_MEDIA else ("core",), "release")
    assert (clone.root / "target/release/palaver-callers").exists() == (target in WITH_MEDIA)


def test_tests_and_benchmarks_get_their_own_libraries_in_any_order(clone: Clone) -> None:
    for target, core, media in (
        ("tools", "dev", "dev"),
        ("bench", "release", "release"),
        ("tools", "dev", "dev"),
        ("bench-core", "release", "dev"),
        ("bench-livekit", "release", "release"),
        ("engine", "release", "quick"),
        ("bench", "release", "release"),
        ("tools", "dev", "dev"),
    ):
        clone.make(target)
        assert clone.libraries == {"core": core, "media": media}, target


def test_targets_after_a_benchmark_build_nothing_that_it_has_built(clone: Clone) -> None:
    for target in ("bench", "bench", "bench-core", "bench-media", "setup"):
        clone.make(target)
    assert clone.builds == ["release"]


def test_a_benchmark_first_announces_its_duration_with_the_build_that_it_needs(clone: Clone) -> None:
    sentence = (
        r"make bench takes about (\d+) minutes on two cores: (\d+) for an optimized build, (\d+) for the measurements\n"
    )
    first = re.match(sentence, clone.make("bench"))
    assert first is not None
    total, building, measuring = map(int, first.groups())
    assert total == building + measuring
    clone.make("tools")
    assert "optimized build" not in clone.make("bench"), "the libraries are only copied"
    later = (clone.root / ".venv/.release").stat().st_mtime + 1
    os.utime(clone.root / "rust/sfu/src/lib.rs", (later, later))
    second = re.search(sentence, clone.make("bench"))
    assert second is not None
    assert 0 < int(second[2]) < building
