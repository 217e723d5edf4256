"""Creation of files and folders with recorded media, which other users of the machine must not read.

Only the owner has access. In a folder with the set-group-ID bit, by which an operator or Kubernetes shares a folder with one
group, that group has access, too, as far as the umask allows. All functions block on the disk, and raise OSError.
"""

import os
import stat
from pathlib import Path


def create_private_folder(path: Path) -> None:
    """Create a folder and its missing parents. Existing folders keep their permissions."""
    for folder in reversed([folder for folder in (path, *path.parents) if not folder.is_dir()]):
        folder.mkdir(mode=_allowed_mode(folder), exist_ok=True)


def open_private(path: str | Path, flags: int) -> int:
    """Open a file like `os.open`, and return its descriptor. Can be the `opener` of `open`."""
    return os.open(path, flags | os.O_CLOEXEC, _allowed_mode(Path(path)) & 0o666)


def create_private_file(path: Path) -> Path:
    """Create an empty file in place of any other, for a writer that takes a path, such as FFmpeg. Return the path."""
    path.unlink(missing_ok=True)
    os.close(open_private(path, os.O_WRONLY | os.O_CREAT))
    return path


def is_private(path: Path) -> bool:
    return not path.stat().st_mode & 0o777 & ~_allowed_mode(path)


def make_private(path: Path) -> None:
    """Remove the permissions that a new file or folder would not get."""
    path.chmod(stat.S_IMODE(path.stat().st_mode) & (0o7000 | _allowed_mode(path)))


def _allowed_mode(path: Path) -> int:
    return 0o770 if path.parent.stat().st_mode & stat.S_ISGID else 0o700
