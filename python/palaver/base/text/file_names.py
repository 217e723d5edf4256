"""Conversion of room names and identities to parts of file names."""

import re
from typing import Final

MAX_CHARACTERS: Final = 60
DEFAULT_MAX_BYTES: Final = 180
"""Size of a part that leaves space for a time, a number and a suffix within a file system's 255 bytes."""


def replace_unsafe(name: str) -> str:
    """Return a name with `_` for each run of characters other than letters, digits and `.@-`."""
    return re.sub(r"[^\w.@-]+", "_", name)


def shorten(name: str, max_bytes: int = DEFAULT_MAX_BYTES) -> str:
    """Return the whole characters at the start of a name that fit into MAX_CHARACTERS, and into `max_bytes` of UTF-8."""
    return name[:MAX_CHARACTERS].encode()[:max_bytes].decode(errors="ignore")
