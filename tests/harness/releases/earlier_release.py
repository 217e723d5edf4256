"""Installations of earlier releases, each with its own Python packages and native libraries, built from the git history."""

import fcntl
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from harness.networks.namespaces import machine_network

ROOT = Path(__file__).parents[3]
BUILDS = ROOT / "target/earlier"
RELEASE_0_4 = "6966b8de"
RELEASE_0_6, RELEASE_0_7, RELEASE_0_8 = "b02dfdc9", "ee884b5a", "7d8e21cf"
LAST_RELEASE = RELEASE_0_8
BUILD_LIBRARIES = """
import sys
from pathlib import Path
from tools import install

venv = Path(".venv")
install.BUILDS["libraries"] = install.Build("dev", tuple(sys.argv[1:]))
install.build_core(install.InstallationStep("native libraries", venv / "core.log"), venv, "libraries")
"""
"""Program that makes a release's installer build with these arguments of cargo. Its own debug build includes all Rust tests."""
CARGO_ARGUMENTS = (
    # With the whole workspace selected, third-party crates have the same features as in `make tools`, and cargo reuses them.
    *("--locked", "--workspace", "--lib", "--examples"),
    # The upgrade tests send few packets, so optimizing the release's own crates would only lengthen the build.
    *("--config", "profile.dev.opt-level=0", "--config", "profile.dev.package.palaver-sfu.opt-level=0"),
)
NEUTRAL_CRATES = ("log", "proc-macro2", "quote", "slab", "syn", "unicode-ident")
"""Crates that affect no message and no file, but on which the largest crates depend. A debug build takes today's versions."""


def chosen_release() -> str:
    """Return the commit from which the upgrade tests start: the environment variable `FROM`, or the last release."""
    return os.environ.get("FROM") or LAST_RELEASE


def missing_history() -> str | None:
    """Return why this source tree cannot build the last release, or None if it can."""
    if _git_status("cat-file", "-e", f"{LAST_RELEASE}^{{commit}}") == 0:
        return None
    return f"needs git, and a clone with the commit {LAST_RELEASE} of the last release (git fetch --unshallow)"


def is_older(release: str, other: str) -> bool:
    """Return whether a commit lacks another one in its history. The result is False if either commit is unknown."""
    return _git_status("merge-base", "--is-ancestor", other, release) == 1


def is_refused(release: str) -> bool:
    """Return whether a commit is older than release 0.8, so that today's nodes refuse its nodes."""
    return is_older(release, RELEASE_0_8)


def earlier_python(release: str, *, is_optimized: bool = False) -> Path:
    """Return the Python interpreter with the release of a commit. The first call builds the release in target/.

    Releases before 0.6 are always optimized, because their debug builds could reuse few of today's compiled crates.
    """
    is_optimized = is_optimized or is_older(release, RELEASE_0_6)
    commit = _git("rev-parse", f"{release}^{{commit}}").decode().strip()
    folder = BUILDS / f"{commit[:8]}-{'release' if is_optimized else 'debug'}"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # tests run in several processes
        if not (folder / "built").exists():
            print(f"building {release} in {folder}: some minutes", file=sys.stderr, flush=True)
            extract(commit, folder)
            install = _install_optimized if is_optimized else _install_debug
            with machine_network():
                install(folder)
            (folder / "built").touch()
    return folder / ".venv/bin/python"


def _install_optimized(folder: Path) -> None:
    subprocess.run(("make", f"PYTHON={sys.executable}", "setup"), cwd=folder, check=True)
    # `make setup` installs no extras, and the upgrade of recordings needs uploads.
    pip = (folder / ".venv/bin/python", "-m", "pip", "install", "--quiet")
    subprocess.run((*pip, "--constraint", ROOT / "tests/locks/tools.txt", "botocore"), check=True)


def _install_debug(folder: Path) -> None:
    """Install the packages of a node in the versions that the release has locked, and debug builds of its libraries."""
    installer = (sys.executable, "tools/install.py", ".venv", "--packages", "node")
    subprocess.run(installer, cwd=folder, env=os.environ | {"PIP_CONSTRAINT": "tests/locks/tools.txt"}, check=True)
    _update_neutral_crates(folder)
    _copy_third_party_crates(ROOT / "target/debug", folder / "target/debug")
    subprocess.run((sys.executable, "-c", BUILD_LIBRARIES, *CARGO_ARGUMENTS), cwd=folder, check=True)
    shutil.rmtree(folder / "target")  # the installer has copied the libraries into the package


def _update_neutral_crates(folder: Path) -> None:
    """Lock today's patch releases of `NEUTRAL_CRATES` in a release, so that cargo can reuse the crates that depend on them."""
    today = _neutral_versions(ROOT)
    for (name, minor), version in _neutral_versions(folder).items():
        if (wanted := today.get((name, minor), version)) != version:
            update = ("cargo", "update", "--quiet", f"{name}@{version}", "--precise", wanted)
            subprocess.run(update, cwd=folder)  # after a failure, the build only takes longer


def _neutral_versions(tree: Path) -> dict[tuple[str, str], str]:
    """Return the locked versions of `NEUTRAL_CRATES` by name and minor version."""
    crates = tomllib.loads((tree / "Cargo.lock").read_text())["package"]
    versions = [(crate["name"], crate["version"]) for crate in crates if crate["name"] in NEUTRAL_CRATES]
    return {(name, version.rpartition(".")[0]): version for name, version in versions}


def _copy_third_party_crates(source: Path, destination: Path) -> None:
    """Copy compiled crates between the folders of a profile. Cargo ignores those whose version, features or options differ.

    The workspace's crates are left out: cargo compares only the times of their sources, and would take today's code for a build
    of the older files. Hard links would let cargo write into the current build.
    """
    if not source.exists():
        return
    workspace = shutil.ignore_patterns("palaver-*")
    with (source / ".cargo-lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)  # waits for a running build
        shutil.copytree(source / "build", destination / "build", ignore=workspace, dirs_exist_ok=True)


def extract(tree: str, folder: Path) -> None:
    """Write the files of a commit, or of one of its folders (`commit:path`), into an existing folder."""
    subprocess.run(("tar", "-x", "-f", "-", "-C", folder), input=_git("archive", tree), check=True)


def file_of(release: str, path: str) -> bytes:
    """Return a file as of a release. Raises CalledProcessError if the repository lacks the history."""
    return _git("show", f"{release}:{path}")


def folders_of(release: str, path: str) -> list[str]:
    """Return the paths of the folders directly inside a folder of a release."""
    return _git("ls-tree", "-d", "--name-only", release, f"{path}/").decode().splitlines()


def has_file(release: str, path: str) -> bool:
    return bool(_git("ls-tree", release, path))


def _git(*command: str) -> bytes:
    return subprocess.run(("git", *command), cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout


def _git_status(*command: str) -> int | None:
    """Return the exit status of a command of git, or None if git is not installed."""
    if shutil.which("git") is None:
        return None
    return subprocess.run(("git", *command), cwd=ROOT, capture_output=True).returncode
