"""Names that the `__init__.py` of any package exported in a release, including the packages that are not for programs."""

from __future__ import annotations

from pathlib import Path

from compat.surface import found
from compat.test_surface import is_gone


def test_exports_of_all_packages_can_still_be_imported() -> None:
    names = Path(__file__).with_name("package-exports.txt").read_text("utf-8").splitlines()
    assert len(names) > 200
    assert [name for name in names if found(name) is None and not is_gone(name)] == []
