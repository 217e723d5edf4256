"""Reading of small text files in UTF-8."""

from contextlib import nullcontext
from pathlib import Path
from typing import Final

from palaver.base.storage.disk_access import DiskAccess

MAX_FILE_BYTES: Final = 1 << 20
"""Maximum size of a settings, secret or scenario file, in bytes. A file with all settings has 10 KiB."""
_NOT_UTF8: Final = "is not UTF-8: save it in that encoding"


class TextFileError(ValueError):
    """Error for a text file that cannot be read or parsed. The caller prefixes the file's name; `line` is the line, if known."""

    def __init__(self, message: str, line: int | None = None) -> None:
        super().__init__(message)
        self.line = line


def read_text(path: Path, max_bytes: int = MAX_FILE_BYTES) -> str:
    """Read a text file in UTF-8. Raises TextFileError."""
    try:
        with DiskAccess(path):
            is_on_disk = path.is_file()  # a pipe may wait for a person
        with DiskAccess(path) if is_on_disk else nullcontext(), path.open("rb") as file:
            raw = file.read(max_bytes + 1)
        if len(raw) > max_bytes:
            raise TextFileError(f"is larger than {max_bytes} bytes")
        return decode(raw)
    except OSError as error:
        raise TextFileError(f"cannot be read: {error.strerror or error}") from error


def decode(raw: bytes) -> str:
    """Decode UTF-8, and remove a byte-order mark. Raises TextFileError."""
    if b"\0" in raw:  # UTF-16 and UTF-32 without a byte-order mark can be valid UTF-8, which would give another secret
        raise TextFileError(_NOT_UTF8)
    try:
        return raw.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise TextFileError(_NOT_UTF8, error.object.count(b"\n", 0, error.start) + 1) from None
