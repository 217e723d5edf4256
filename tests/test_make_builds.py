"""The builds that the targets of make select: tests get debug libraries, and nodes and benchmarks optimized ones.

The Makefile and the installer are the real ones. Scripts replace cargo, whose builds take minutes, and the Python of the
environment.
"""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from benches.targets import BENCHMARKS
from harness.programs.program_import import import_program

pytestmark = pytest.mark.untimed

ROOT = Path(__file__).parent.parent
CARGO = """#!/bin/sh
[ "$1" = --version ] && exec echo cargo 1.999
echo "$*" >> cargo.log
folder="$5/$(echo "$3" | sed s/dev/debug/)"
mkdir -p "$folder/examples"
case "$*" in *--lib* | *--no-default-features*) echo "$3" > "$folder/lib_native.so";; esac
case "$*" in *--examples*) echo "$3" > "$folder/examples/lib_engine.so";; esac
case "$*" in *palaver-callers*) touch "$folder/palaver-callers";; esac
"""
BENCH_TARGETS = ("bench", "bench-core", "bench-page", "bench-claims")
"""One target of each rule for benchmarks."""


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
        for name in (*copied, "tools/install.py", "benches/targets.py"):
            self._write(name, (ROOT / name).read_text())
        for name in ("rust/sfu/src/lib.rs", "python/palaver/core/__init__.py", "python/palaver/media/__init__.py"):
            self._write(name, "")
        self._write("bin/cargo", CARGO).chmod(0o755)
        for name in ("python", "pip", "palaver"):
            self._write(f".venv/bin/{name}", "#!/bin/sh\n").chmod(0o755)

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
def test_a_benchmark_in_a_new_clone_makes_one_release_build(clone: Clone, target: str) -> None:
    clone.make(target)
    assert clone.builds == ["release"]
    assert clone.libraries == {"core": "release", "media": "release"}
    assert (clone.root / "target/release/palaver-callers").exists()


def test_an_unknown_benchmark_is_refused_before_a_build(clone: Clone) -> None:
    with pytest.raises(subprocess.CalledProcessError) as failure:
        clone.make("bench-cores")
    assert "there is no benchmark bench-cores; `make bench-list`" in failure.value.output
    assert not (clone.root / "cargo.log").exists()


def test_help_and_the_list_of_benchmarks_need_no_build(clone: Clone) -> None:
    listed = re.findall(r"^  ([a-z-]+) +\w", clone.make("help"), re.MULTILINE)
    assert sorted(listed) == sorted(re.findall(r"^([a-z-]+):.*## ", (ROOT / "Makefile").read_text(), re.MULTILINE))
    assert "check" in listed and len(listed) <= 25
    assert set(re.findall(r"^  (\S+)", clone.make("bench-list"), re.MULTILINE)) == {*BENCHMARKS, "bench-page"}
    assert not (clone.root / "cargo.log").exists()


def test_tests_get_debug_libraries_and_all_other_targets_optimized_ones_in_any_order(clone: Clone) -> None:
    debug, release = ({"core": profile, "media": profile} for profile in ("dev", "release"))
    for step, (target, libraries) in enumerate(
        (
            ("tools", debug),
            ("run", {"core": "first"}),  # the node builds the engine in the background
            ("engine", {"core": "first", "media": "release"}),
            ("tools", debug),
            ("run", {"core": "first", "media": "release"}),
            ("tools", debug),
            ("setup", release),
            ("tools", debug),
            ("run", release),
            ("tools", debug),
            ("bench", release),
            ("tools", debug),
            ("cluster", release),
        )
    ):
        clone.make(target)
        assert clone.libraries == libraries, f"step {step}: make {target}"


def test_targets_after_a_benchmark_build_nothing_that_it_has_built(clone: Clone) -> None:
    for target in ("bench", "bench", "bench-core", "bench-media", "setup", "run"):
        clone.make(target)
    assert clone.builds == ["release"]


def dependency_features(*arguments: str) -> set[str]:
    """Return name, version and features of each crate from a registry that cargo compiles for these packages."""
    options = ("--edges", "normal,build", "--prefix", "none", "--format", "{p} {f}", "--no-dedupe")
    command = ["cargo", "tree", "--quiet", "--offline", "--features", "pyo3/extension-module", *options, *arguments]
    crates = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    return {crate for crate in crates if crate and not crate.startswith("palaver-")}


def test_engine_setup_benchmarks_and_wheel_share_their_compiled_dependencies() -> None:
    """Cargo compiles a crate once for each profile and set of features."""
    builds = [build for kind, build in import_program("install").BUILDS.items() if kind not in ("node", "tested")]
    assert {build.profile for build in builds} == {"release"}
    maturin = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["maturin"]
    wheel = dependency_features(
        "--manifest-path", maturin["manifest-path"], "--features", ",".join(maturin["features"])
    )
    assert any(crate.startswith("str0m ") for crate in wheel)
    for build in builds:
        packages = [word for word in build.arguments if word not in ("--lib", "--bins", "--examples")]
        assert dependency_features(*packages) == wheel, build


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
