"""Escaping of characters that terminals interpret or that mislead readers."""

import re
from typing import Final

UNPRINTABLE: Final = re.compile("[\\x00-\\x1f\\x7f-\\x9f\\u2028-\\u202e\\u2066-\\u2069\\ud800-\\udfff]")
"""Pattern of the characters to escape for terminals: control characters, line separators, bidi overrides, lone surrogates."""


def printable(text: str, *, lines: bool = False) -> str:
    """Return the text with control characters escaped (see UNPRINTABLE). `lines` preserves line breaks and tabs."""
    return UNPRINTABLE.sub(_escape_except_whitespace if lines else _escape, text)


def _escape(match: re.Match[str]) -> str:
    return match[0].encode("unicode_escape").decode()


def _escape_except_whitespace(match: re.Match[str]) -> str:
    return match[0] if match[0] in "\n\t" else _escape(match)
