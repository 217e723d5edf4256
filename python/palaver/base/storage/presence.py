"""Checks for the presence of a file that raise OSError if the file system gives no answer.

`Path.exists` and `Path.is_file` return False for every error, such as a stale mount or a folder that the user may not enter. Use
this module wherever absence has a meaning: an empty state, a removed recording, or the permission to create a file.
"""

import os
import stat
from pathlib import Path


def exists(path: Path | str) -> bool:
    return _mode(path) is not None


def is_file(path: Path) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def _mode(path: Path | str) -> int | None:
    try:
        return os.stat(path).st_mode
    except FileNotFoundError, NotADirectoryError:
        return None
