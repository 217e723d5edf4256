"""Build of the packages of a release in dist/: source packages, wheels, npm package, software bills of materials and checksums.

    python tools/dist.py dist x86_64 aarch64

Wheels are built with zig for an old C library, as manylinux requires, and support every Python from 3.14 on. The wheels for
this machine are tested before the bills of materials are written: each has to work in an otherwise empty environment.
"""

import argparse
import hashlib
import os
import platform
import shutil
import subprocess
import sys
import tarfile
import tomllib
import venv
import zipfile
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parent.parent
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
STEM = f"{PROJECT['name']}-{PROJECT['version']}"
PROJECTS = {"palaver_rtc": ROOT, "palaver_core": ROOT / "rust/core"}
"""Folder of each Python project, by the name that its files begin with."""
BIN = Path(sys.executable).parent
BUILD = ["build", "--profile", "release", "--zig", "--compatibility", "manylinux_2_17"]
MATURIN_VARIABLES = {
    "CARGO_ZIGBUILD_PYTHON_PATH": sys.executable,  # this Python has the package ziglang
    "MATURIN_NO_MISSING_BUILD_BACKEND_WARNING": "1",  # the backend of palaver-core calls maturin
}
WORK = ROOT / "target/dist"
"""Folder with the unpacked source packages and cargo's files, which later builds reuse."""
PACKAGE_LIST = ["environment", "--pyproject", "pyproject.toml", "--output-reproducible", "--output-file"]


def run(*command: str | Path, folder: Path = ROOT, **environment: str) -> str:
    """Run a command, and return its output. Errors go to the terminal. End the program if the command fails."""
    done = subprocess.run(
        command, cwd=folder, env=os.environ | environment, stdout=subprocess.PIPE, text=True, check=False
    )
    if done.returncode:
        sys.exit(f"{done.stdout}palaver: {' '.join(map(str, command))} failed")
    return done.stdout


def check_targets(triples: Sequence[str]) -> None:
    """End the program if Rust has no standard library for one of the targets."""
    for triple in triples:
        library = Path(run("rustc", "--print", "target-libdir", "--target", triple).strip())
        if not any(library.glob("libstd-*")):
            sys.exit(f"palaver: this Rust has no library for {triple}: rustup target add {triple}")


def unpack(package: Path, folder: Path) -> None:
    """Make a folder equal to the content of a source package, and write only the files that differ.

    Cargo detects changes by modification times, and all files in a source package have the same fixed time.
    """
    with tarfile.open(package) as archive:
        files = {
            folder.joinpath(*Path(member.name).parts[1:]): file.read()
            for member in archive
            if (file := archive.extractfile(member))
        }
    for path in [path for path in folder.rglob("*") if path.is_file() and path not in files]:
        path.unlink()
    for path, content in files.items():
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)


def build(out: Path, triples: Sequence[str]) -> None:
    """Build the source packages and the wheels.

    The wheels are built from the source packages, which proves that these are complete.
    """
    run(sys.executable, PROJECTS["palaver_core"] / "build_backend.py")
    for name, project in PROJECTS.items():
        run(BIN / "maturin", "sdist", "--out", out, folder=project, **MATURIN_VARIABLES)
        (package,) = out.glob(f"{name}-*.tar.gz")
        unpack(package, WORK / name)
        for triple in triples:
            options = ("--target", triple, "--target-dir", WORK / "build", "--out", out)
            run(BIN / "maturin", *BUILD, *options, folder=WORK / name, **MATURIN_VARIABLES)


def test_wheel_install(wheel: Path, out: Path) -> None:
    """Install the wheel with all optional dependencies, test a node, and write the list of Python packages."""
    with TemporaryDirectory() as folder:
        venv.create(folder, with_pip=False, symlinks=True)
        python = Path(folder, "bin/python")
        run(BIN / "python", "-m", "pip", "--python", python, "install", "--quiet", f"{wheel}[nats,otel,s3]")
        run(BIN / "pytest", "tests/test_wheel.py", PALAVER_PYTHON=str(python))
        listed = out / f"{STEM}.python.cdx.json"
        run(BIN / "cyclonedx-py", *PACKAGE_LIST, listed, python)


def list_crates(wheel: Path, out: Path) -> None:
    """Copy the list of Rust crates out of the wheel, where maturin has put the file (PEP 770)."""
    with zipfile.ZipFile(wheel) as files:
        (name,) = (each for each in files.namelist() if each.endswith(".cyclonedx.json"))
        (out / f"{STEM}.rust.cdx.json").write_bytes(files.read(name))


def pack_client(out: Path) -> None:
    """Pack the TypeScript client from its sources. The package needs no build step."""
    if shutil.which("npm") is None:
        print("palaver: npm is not installed, so the package for JavaScript is missing", file=sys.stderr)
        return
    run("npm", "pack", "--silent", "--pack-destination", out, ROOT / "clients/js")


def main() -> None:
    arguments = argparse.ArgumentParser(description="Build packages, software bills of materials and checksums.")
    arguments.add_argument("out", type=Path)
    arguments.add_argument(
        "machine", nargs="+", help="architecture of a wheel: x86_64 or aarch64; that of this machine is required"
    )
    asked = arguments.parse_args()
    own = platform.machine()
    if own not in asked.machine:
        sys.exit(f"palaver: a wheel for {own} is required, because this machine tests it")
    triples = [f"{each}-unknown-linux-gnu" for each in sorted(asked.machine, key=lambda each: each != own)]
    check_targets(triples)
    out = asked.out.resolve()
    for old in (*out.glob("palaver*-*"), *out.glob("SHA256SUMS")):
        old.unlink()
    build(out, triples)
    run(BIN / "twine", "check", "--strict", *out.glob("palaver_*-*"))
    (wheel,), (core_wheel,) = (out.glob(f"{name}-*_{own}.whl") for name in PROJECTS)
    run(BIN / "pytest", "tests/test_core_package.py", "-m", "not soak", PALAVER_CORE_WHEEL=str(core_wheel))
    test_wheel_install(wheel, out)
    list_crates(wheel, out)
    pack_client(out)
    made = sorted(out.iterdir())
    sums = [f"{hashlib.sha256(each.read_bytes()).hexdigest()}  {each.name}\n" for each in made]
    (out / "SHA256SUMS").write_text("".join(sums))
    print(*(f"{each.stat().st_size / 1e6:6.1f} MB  {each}" for each in made), sep="\n")


if __name__ == "__main__":
    main()
