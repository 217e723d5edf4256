"""Format version of stored JSON and MessagePack documents, in a top-level field."""

from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from palaver.base.storage.unreadable import check_version

VERSION_FIELD: Final = "formatVersion"
FIRST_VERSION: Final = 1
"""Version of a document without VERSION_FIELD."""


class _Header(msgspec.Struct):
    version: int = msgspec.field(name=VERSION_FIELD, default=FIRST_VERSION)


def with_version(document: object, version: int = FIRST_VERSION) -> dict[str, Any]:
    """Return the fields of a struct or a dict together with VERSION_FIELD, ready for encoding."""
    return {VERSION_FIELD: version, **msgspec.to_builtins(document, builtin_types=(bytes,))}


def check_document(path: Path, content: bytes, supported: int = FIRST_VERSION) -> None:
    """Raise NewerFormatError if a document has a newer format. Call this before decoding, or the file would seem damaged."""
    decode = msgspec.json.decode if path.suffix == ".json" else msgspec.msgpack.decode
    with suppress(msgspec.DecodeError, UnicodeDecodeError):  # the caller's decoder reports damage
        check_version(path, decode(content, type=_Header).version, supported)
