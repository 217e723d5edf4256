"""Reading of small text files in the encodings that editors and shells write."""

import json
from contextlib import nullcontext
from pathlib import Path
from typing import Final

from palaver.base.storage.disk_access import DiskAccess

MAX_FILE_BYTES: Final = 1 << 20
"""Maximum size of a settings, secret or scenario file, in bytes. A file with all settings has 10 KiB."""


class TextFileError(ValueError):
    """Error for a text file that cannot be read or parsed. The caller prefixes the file's name; `line` is the line, if known."""

    def __init__(self, message: str, line: int | None = None) -> None:
        super().__init__(message)
        self.line = line


def read_text(path: Path, max_bytes: int = MAX_FILE_BYTES) -> str:
    """Read a text file in UTF-8, UTF-16 or UTF-32. Raises TextFileError."""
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
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        raise TextFileError("is not UTF-8: save it in that encoding", line) from None


def decode(raw: bytes) -> str:
    """Decode text in UTF-8, UTF-16 or UTF-32, and remove the byte-order mark.

    PowerShell's `>` writes UTF-16. Raises UnicodeDecodeError.
    """
    return raw.decode(json.detect_encoding(raw))
