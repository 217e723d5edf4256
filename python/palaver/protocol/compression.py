"""Decompression of data from clients, with a limit on the size of the result."""

import zlib
from typing import Final

from palaver.protocol.errors import ExceededLimit, ProtocolError

_WINDOW_BITS: Final = {"gzip": 16 + zlib.MAX_WBITS, "deflate": zlib.MAX_WBITS}
ENCODINGS: Final = ("identity", *_WINDOW_BITS)
"""Supported values of the header Content-Encoding (RFC 9110 § 8.4.1)."""
ENCODING_RULE: Final = "the Content-Encoding must be gzip or deflate"


def decompress(data: bytes, encoding: str, max_bytes: int) -> bytes:
    """Decode data in one of ENCODINGS to at most `max_bytes`. Raise ProtocolError too_large or parse_error."""
    if encoding == "identity":
        return data
    decompressor = zlib.decompressobj(_WINDOW_BITS[encoding])
    try:
        result = decompressor.decompress(data, max_bytes + 1)
    except zlib.error:
        result = b""
    if len(result) > max_bytes:
        raise ProtocolError(
            "too_large",
            f"the decompressed data can have at most {max_bytes} bytes",
            limit=ExceededLimit("bodyBytes", max_bytes),
        )
    if not decompressor.eof or decompressor.unused_data:
        raise ProtocolError("parse_error", f"the data is not valid {encoding}")
    return result
