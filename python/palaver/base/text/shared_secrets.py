"""Normalization of shared secrets, which may have surrounding line breaks, spaces or quotes, and their minimum length."""

from typing import Final

MIN_SECRET_BYTES: Final = 32
"""Minimum length of a secret, in bytes. A key for HS256 must be as long as its hash (RFC 7518 § 3.2)."""


def normalize_secret(text: str) -> str:
    """Return the text without surrounding spaces and line breaks, and without one pair of quotes.

    `echo` and `openssl rand` add a line break to files and secret stores, and Docker's --env-file preserves quotes.
    """
    text = text.strip()
    quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "\"'" and text.count(text[0]) == 2
    return text[1:-1].strip() if quoted else text


def secret_variants(secret: str) -> tuple[str, ...]:
    """Return the forms of a secret to verify signatures with: first the normalized one, which also signs, then the original.

    Return only the original if both are equal, or if normalization would make the secret shorter than MIN_SECRET_BYTES.
    """
    normalized = normalize_secret(secret)
    is_too_short = not normalized or len(normalized.encode()) < MIN_SECRET_BYTES <= len(secret.encode())
    return (secret,) if normalized == secret or is_too_short else (normalized, secret)
