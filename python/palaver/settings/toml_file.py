"""Parsing of TOML files, with advice for common syntax errors."""

import re
import tomllib
from pathlib import Path
from typing import Any, Final, NamedTuple

from palaver.settings.keys import TextFileError, read_text
from palaver.settings.toml_lines import key_lines

_BACKSLASH: Final = "in single quotes, a backslash is an ordinary character ('C:\\…')"
_HINTS: Final = {
    "Invalid value": 'strings need straight quotes ("…"), and true and false are lower case',
    "Unescaped '\\' in a string": _BACKSLASH,
    "Invalid hex value": f"\\u and \\U begin the number of a character; {_BACKSLASH}",
    "Cannot overwrite a value": "the name already appears further up: remove one of the two lines",
    "Invalid statement": "a line is [group], name = value, or a comment after #",
    "Expected newline or end of document after a statement": (
        "nothing may follow a value in its line: a number is written as 2.5, without a unit or a leading 0"
    ),
}
"""Advice for TOML syntax errors, by the message of tomllib."""


_INVISIBLE: Final = re.compile("[\u00a0\u2000-\u200f\u2028-\u202f\u2060\u3000\ufeff]")
"""Invisible characters that get into files by copying from web pages and word processors."""


class TomlFile(NamedTuple):
    text: str
    document: dict[str, Any]


def read_toml(path: Path) -> TomlFile:
    """Read and parse a TOML file. Raises TextFileError."""
    text = read_text(path)
    return TomlFile(text, parse_toml(text))


def parse_toml(text: str) -> dict[str, Any]:
    """Parse a TOML text. Raises TextFileError."""
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        line = min(error.lineno, text.removesuffix("\n").count("\n") + 1)  # no line follows the last line break
        raise TextFileError(f"is not TOML: {error.msg}{_hint(error.msg, text, line)}", line) from None
    except ValueError as error:  # an integer with too many digits
        raise TextFileError(f"is not TOML: {error}", 1) from None
    except RecursionError:
        raise TextFileError("is nested too deeply") from None


def _hint(message: str, text: str, line: int) -> str:
    if re.search(r"\r(?!\n)", text):
        return "; the file has CR as a line end: save it as UTF-8 with LF or CRLF"
    invisible = _INVISIBLE.search(text.split("\n")[line - 1])
    if invisible is not None:
        return f"; the line contains the invisible character U+{ord(invisible[0]):04X}: type the line again"
    if repeated := re.fullmatch(r"Cannot declare \((.+)\) twice", message):
        table = tuple(re.findall(r"'([^']*)'", repeated[1]))
        if first := key_lines(text).get(table):
            return f"; [{'.'.join(table)}] already begins in line {first}: set these values there"
    return f"; {_HINTS[message]}" if message in _HINTS else ""
