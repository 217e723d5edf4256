"""Access to the files of a running node, whose threads create, rename and remove files at any time."""

import shutil
from pathlib import Path

from harness.suite.waiting import poll_until


def copy_live_folder(source: Path, target: Path) -> Path:
    """Copy a folder as a crash would leave it. Start again if a file vanishes, because the copy would lack its new name."""

    def copy() -> Path | None:
        try:
            return shutil.copytree(source, target)
        except shutil.Error:
            shutil.rmtree(target)
            return None

    return poll_until(copy, f"{source} has been copied")
