"""Compatibility with the final state of a release that gained names after its `surface-N/` was written.

`additions-N/` has the lines of surface.py that the final state had and `surface-N/` lacks.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.test_surface import broken, current_lines, released_lines

ADDITIONS = sorted(Path(__file__).parent.glob("additions-*/*.txt"))


@pytest.mark.parametrize("file", ADDITIONS, ids=lambda file: f"{file.parent.name}-{file.stem}")
def test_additions_to_a_release_are_still_offered(file: Path) -> None:
    surface = file.parent.with_name(file.parent.name.replace("additions", "surface")) / file.name
    # Both files count, because a required field is only new if neither file has the field.
    released = [line for part in (surface, file) for line in released_lines(part)]
    assert broken(current_lines(file.stem, released), released) == []
