"""Recognition of a certificate authority's challenge (TLS-ALPN-01, RFC 8737) in the first bytes of a TLS connection."""

from typing import Final

ACME_PROTOCOL: Final = b"acme-tls/1"
MAX_HELLO_BYTES: Final = 16 * 1024
"""Maximum size of a ClientHello that is examined, with its record headers, in bytes. Authorities send less than 2 KiB."""

_RECORD_HEADER_BYTES: Final = 5
_HANDSHAKE_HEADER_BYTES: Final = 4
_HANDSHAKE_RECORD: Final = 22
_ALPN_EXTENSION: Final = b"\x00\x10"
_ONLY_ACME: Final = (len(ACME_PROTOCOL) + 1).to_bytes(2) + len(ACME_PROTOCOL).to_bytes(1) + ACME_PROTOCOL
"""Content of the ALPN extension of a challenge, which offers no other protocol (RFC 8737 § 3)."""


def examine_hello(start: bytes) -> tuple[bool, int]:
    """Return whether a connection that begins with `start` is a challenge, and the size that `start` needs to tell.

    The size is 0 if the answer is final. A ClientHello may span several records (RFC 8446 § 5.1).
    """
    message, position = bytearray(), 0
    while len(message) < _HANDSHAKE_HEADER_BYTES + int.from_bytes(message[1:_HANDSHAKE_HEADER_BYTES]):
        header = start[position : position + _RECORD_HEADER_BYTES]
        if header and header[0] != _HANDSHAKE_RECORD:
            return False, 0
        content = position + _RECORD_HEADER_BYTES
        position = content + (int.from_bytes(header[3:]) if len(header) == _RECORD_HEADER_BYTES else 0)
        if position > len(start):
            return False, position if position <= MAX_HELLO_BYTES else 0
        message += start[content:position]
    return _offers_only_acme(bytes(message)), 0


def _offers_only_acme(hello: bytes) -> bool:
    position = _HANDSHAKE_HEADER_BYTES + 2 + 32  # version and random (RFC 8446 § 4.1.2)
    for length_bytes in (1, 2, 1):  # session id, cipher suites, compression methods
        position += length_bytes + int.from_bytes(hello[position : position + length_bytes])
    position += 2
    while position < len(hello):
        end = position + 4 + int.from_bytes(hello[position + 2 : position + 4])
        if hello[position : position + 2] == _ALPN_EXTENSION:
            return hello[position + 4 : end] == _ONLY_ACME
        position = end
    return False
