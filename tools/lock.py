"""Update of the lock files of the tests: `make lock`.

Every package gets the newest version that its manifest allows. No lock file names a registry, so the locks work with any mirror.
Users of Palaver are not affected: `make run` and pip follow the ranges in pyproject.toml.
"""

import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

ROOT: Final = Path(__file__).resolve().parent.parent
UV: Final = "uv>=0.14,<0.15"

PYTHON_LOCKS: Final = {
    "tests/locks/tools.txt": ("pyproject.toml", "--extra=dev", "--extra=dist"),
    "tests/locks/broadcast-rivals.txt": ("tests/locks/broadcast-rivals.in",),
    "tests/locks/livekit-agents.txt": ("tests/locks/livekit-agents.in",),
    "tests/locks/socketio.txt": ("tests/locks/socketio.in",),
    # These packages run together with the tools, so both need the same versions of common dependencies.
    "tests/locks/web-servers.txt": ("tests/locks/web-servers.in", "--constraint=tests/locks/tools.txt"),
    # With Palaver's own dependencies, the lock also shows that both packages fit into one environment.
    "tests/locks/pipecat.txt": ("tests/locks/pipecat.in", "pyproject.toml"),
}
"""Inputs of `uv pip compile` by lock file."""


def npm_projects() -> list[Path]:
    """Return the folders whose package.json lists packages that the tests and benchmarks install."""
    manifests = (*ROOT.glob("tests/harness/*/package.json"), *ROOT.glob("benches/peers/servers/*/package.json"))
    return [ROOT / "clients/js", *sorted(manifest.parent for manifest in manifests)]


def lock_python(scratch: Path) -> None:
    """Resolve the Python packages for all supported versions of Python and all processors."""
    subprocess.run([sys.executable, "-m", "venv", scratch / "uv"], check=True)
    subprocess.run([scratch / "uv/bin/pip", "install", "--quiet", UV], check=True)
    options = ("--quiet", "--upgrade", "--universal", "--python-version=3.14", "--no-annotate")
    for lock, inputs in PYTHON_LOCKS.items():
        print(lock, flush=True)
        command: list[str | Path] = [scratch / "uv/bin/uv", "pip", "compile", *inputs, *options]
        subprocess.run([*command, "--custom-compile-command=make lock", f"--output-file={lock}"], cwd=ROOT, check=True)


def lock_npm(scratch: Path) -> None:
    """Resolve each project in an empty folder, because npm would keep the versions in an existing node_modules."""
    for project in npm_projects():
        print(project.relative_to(ROOT) / "package-lock.json", flush=True)
        folder = scratch / project.name
        folder.mkdir()
        shutil.copy(project / "package.json", folder)
        options = ("--loglevel=error", "--package-lock-only", "--omit-lockfile-registry-resolved")
        subprocess.run(["npm", "install", *options], cwd=folder, stdout=subprocess.DEVNULL, check=True)
        shutil.copy(folder / "package-lock.json", project)


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        lock_python(Path(temporary))
        lock_npm(Path(temporary))
