"""Wheels that the real build backends make from the libraries of `make tools`, so that a test compiles nothing."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import palaver
from harness.networks.namespaces import machine_network

ROOT = Path(__file__).parents[3]
CORE_PROJECT = ROOT / "rust/core"
CARGO = """#!{python}
import json, os, subprocess, sys
cargo = {cargo!r}
if "rustc" not in sys.argv:
    os.execv(cargo, [cargo, *sys.argv[1:]])
assert ("media" in " ".join(sys.argv).replace(",", " ").split()) == ({crate!r} == "palaver-bindings"), "a node has the engine"
about = json.loads(subprocess.check_output([cargo, "metadata", "--format-version=1", "--no-deps"]))
(crate,) = (each for each in about["packages"] if each["name"] == {crate!r})
(target,) = (each for each in crate["targets"] if "cdylib" in each["kind"])
profile = dict(opt_level="0", debuginfo=0, debug_assertions=False, overflow_checks=False, test=False)
print(json.dumps(dict(
    reason="compiler-artifact", package_id=crate["id"], manifest_path=crate["manifest_path"], target=target, profile=profile,
    features=[], filenames=[{library!r}], executable=None, fresh=True,
)))
print(json.dumps(dict(reason="build-finished", success=True)))
"""
"""Script that stands for cargo, and answers the request to compile a crate with an existing library."""


def build_wheel(directory: Path, project: Path, crate: str, library: Path) -> Path:
    cargo = directory / "bin/cargo"
    cargo.parent.mkdir()
    copy = str(shutil.copy(library, directory / "library.so"))  # maturin moves the file
    cargo.write_text(CARGO.format(python=sys.executable, cargo=shutil.which("cargo"), crate=crate, library=copy))
    cargo.chmod(0o755)
    variables = {
        "PATH": os.pathsep.join([str(cargo.parent), str(Path(sys.executable).parent), os.environ["PATH"]]),
        "CARGO": str(cargo),
        "CARGO_TARGET_DIR": str(directory / "target"),
        "MATURIN_PEP517_ARGS": "--compression-method stored",
    }
    options = ("--quiet", "--no-deps", "--no-index", "--no-build-isolation", "--wheel-dir", directory)
    with machine_network():  # `cargo metadata` downloads the crates of other platforms
        subprocess.run(
            [sys.executable, "-m", "pip", "wheel", *options, project], env=os.environ | variables, check=True
        )
    (wheel,) = directory.glob("*.whl")
    return wheel


def node_wheel(directory: Path) -> Path:
    """Build a wheel of palaver-rtc in an empty directory. Its library is without the media engine."""
    return build_wheel(directory, ROOT, "palaver-bindings", Path(palaver.__file__).parent / "core/_native.abi3.so")


def core_wheel(directory: Path) -> Path:
    """Build a wheel of palaver-core in an empty directory."""
    return build_wheel(directory, CORE_PROJECT, "palaver-core", ROOT / "target/debug/libpalaver_core.so")
