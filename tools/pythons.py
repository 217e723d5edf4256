"""Interpreters of the Python versions that the package supports. `python -m tools.pythons` prints the path of the newest."""

import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from tools.steps import ROOT


def supported_pythons() -> list[str]:
    """Return the versions of Python that the classifiers in pyproject.toml name, from the oldest to the newest."""
    classifiers = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["classifiers"]
    minors = re.findall(r"Python :: 3\.(\d+)", "\n".join(classifiers))
    return [f"3.{minor}" for minor in sorted(map(int, minors))]


def find_python(version: str) -> Path:
    """Return an interpreter of this version: one from PATH, or else from conda-forge.

    Raises OSError if there is none.
    """
    name = f"python{version}"
    found = shutil.which(name)
    # Version managers put programs on PATH that fail unless their version is selected.
    if found and subprocess.run([found, "--version"], capture_output=True).returncode == 0:
        return Path(found)
    prefix = ROOT / "target/pythons" / version
    if not (prefix / "bin" / name).exists() and shutil.which("micromamba"):
        options = ("--quiet", "--yes", "--channel", "conda-forge", "--prefix", prefix)
        subprocess.run(("micromamba", "create", *options, f"python={version}"), stdout=sys.stderr)
    if not (prefix / "bin" / name).exists():
        raise OSError(f"needs {name} on the PATH, or micromamba and conda-forge")
    return prefix / "bin" / name


if __name__ == "__main__":
    try:
        print(find_python(supported_pythons()[-1]))
    except OSError as error:
        sys.exit(f"palaver: {error}")
