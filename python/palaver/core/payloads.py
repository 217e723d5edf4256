"""Encoding of payloads that are bytes or a dict, so that a receiver gets back the type that was sent.

| payload | encoding |
|---|---|
| bytes | unchanged |
| dict | MARKER, `j`, JSON |
| bytes that begin with MARKER | MARKER, `b`, the bytes |

The native core calls these functions by name, unless the payload is bytes without the marker (rust/bindings/src/payload.rs).
"""

from contextlib import suppress
from typing import Any, Final

from palaver.core.errors import ArgumentError

MARKER: Final = b"\xffpalaver\xff"
"""Prefix of encoded payloads. No text in UTF-8 and no membership record begins with these bytes."""
_JSON: Final = MARKER + b"j"
_ESCAPED: Final = MARKER + b"b"


def encode_payload(payload: bytes | dict[Any, Any]) -> bytes:
    """Encode a payload. Raise TypeError for a value that JSON lacks, and ArgumentError for a dict that contains itself."""
    if not isinstance(payload, dict):
        try:
            data = payload if type(payload) is bytes else bytes(memoryview(payload))
        except TypeError:
            raise TypeError(f"a payload is bytes or a dict, not {type(payload).__name__}") from None
        return _ESCAPED + data if data.startswith(MARKER) else data
    import json  # imported here, because most programs send only bytes

    try:
        return _JSON + json.dumps(payload, separators=(",", ":")).encode()
    except TypeError as error:
        raise TypeError(f"a dict is sent as JSON: {error}; nothing was changed") from None
    except (ValueError, RecursionError) as error:
        raise ArgumentError(f"a dict is sent as JSON: {error}; nothing was changed") from None


def decode_payload(data: bytes) -> Any:
    """Return the dict or bytes that were encoded. Other data is returned unchanged, because any bytes are a valid payload."""
    if data.startswith(_ESCAPED):
        return data.removeprefix(_ESCAPED)
    if data.startswith(_JSON):
        import json

        with suppress(ValueError, RecursionError):
            if isinstance(payload := json.loads(data.removeprefix(_JSON)), dict):
                return payload
    return data
