"""Builds of earlier releases of this repository."""

from __future__ import annotations

import os
import subprocess
import sys
import tarfile
from io import BytesIO
from pathlib import Path

ROOT = Path(__file__).parents[2]
RELEASE_0_2, RELEASE_0_3, RELEASE_0_4, RELEASE_0_5 = "f638f1e6", "94be713f", "6966b8de", "94d276f2"


def chosen_release() -> str:
    """Return the commit from which the upgrade tests start: the environment variable `FROM`, or release 0.5."""
    return os.environ.get("FROM") or RELEASE_0_5


def is_refused(release: str) -> bool:
    """Return whether a commit is older than release 0.3, so that today's nodes refuse its nodes."""
    return subprocess.run(("git", "merge-base", "--is-ancestor", RELEASE_0_3, release), cwd=ROOT).returncode == 1


def earlier_python(release: str) -> Path:
    """Return the Python interpreter with the release of a commit. The first call builds it in target/, which takes minutes."""
    commit = _git("rev-parse", "--short", f"{release}^{{commit}}").decode().strip()
    folder = ROOT / "target" / "earlier" / commit
    if not (folder / "built").exists():
        print(f"building {commit} in {folder}: some minutes", file=sys.stderr, flush=True)
        with tarfile.open(fileobj=BytesIO(_git("archive", commit))) as archive:
            archive.extractall(folder, filter="data")
        subprocess.run(("make", f"PYTHON={sys.executable}", "setup"), cwd=folder, check=True)
        # `make setup` installs no extras, and the upgrade of recordings needs uploads.
        pip = (folder / ".venv/bin/python", "-m", "pip", "install", "--quiet")
        subprocess.run((*pip, "--constraint", ROOT / "tests/locks/tools.txt", "botocore"), check=True)
        (folder / "built").touch()
    return folder / ".venv/bin/python"


def file_of(release: str, path: str) -> bytes:
    """Return a file as of a release. Raises CalledProcessError if the repository lacks the history."""
    return _git("show", f"{release}:{path}")


def has_file(release: str, path: str) -> bool:
    return bool(_git("ls-tree", release, path))


def _git(*command: str) -> bytes:
    return subprocess.run(("git", *command), cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
