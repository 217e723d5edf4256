"""Build backend (PEP 517) of palaver-core: maturin, after the package `palaver_core` is generated from `palaver.core`.

Run this file before you call maturin directly.
"""

import re
import shutil
from pathlib import Path
from typing import Final

from maturin import build_sdist, build_wheel, get_requires_for_build_wheel, prepare_metadata_for_build_wheel

__all__ = ["build_sdist", "build_wheel", "get_requires_for_build_wheel", "prepare_metadata_for_build_wheel"]

PROJECT: Final = Path(__file__).resolve().parent
NODE_ONLY: Final = "# The package palaver-core omits the rest of this file."
CORE_ONLY: Final = "# The package palaver-core adds the rest of this file."
OUTSIDE_IMPORT: Final = re.compile(r"\bfrom palaver\.((?:\w+\.)*(\w+)) import")
"""Import from a module outside `palaver.core`. The generated package gets a private copy of that module."""


def generate_package(source: Path, package: Path) -> None:
    """Replace `package` by the modules of `source`/core and all that they import from `source`, with the new import name."""
    shutil.rmtree(package, ignore_errors=True)
    package.mkdir()
    (package / "py.typed").touch()
    pending = [(path, path.name) for path in (source / "core").glob("*.py*")]
    origins: dict[str, Path] = {}
    for path, name in pending:
        if origins.setdefault(name, path) != path:
            raise RuntimeError(f"both {origins[name]} and {path} would become {package / name}")
        text = path.read_text("utf-8").partition(NODE_ONLY)[0]
        if name == "__init__.py":
            text += source.with_name("palaver_core.py").read_text("utf-8").partition(CORE_ONLY)[2]
        text = re.sub(r'\bpalaver[./]core\b|(?<=getLogger\(")palaver\b', package.name, text)
        imported = {
            (source / f"{module.replace('.', '/')}.py", f"_{stem}.py") for module, stem in OUTSIDE_IMPORT.findall(text)
        }
        pending += imported.difference(pending)
        if text:
            (package / name).write_text(OUTSIDE_IMPORT.sub(rf"from {package.name}._\2 import", text), "utf-8")


if not (PROJECT / "PKG-INFO").exists():  # a source package contains the generated files
    generate_package(PROJECT.parents[1] / "python/palaver", PROJECT / "palaver_core")
