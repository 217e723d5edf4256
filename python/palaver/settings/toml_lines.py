"""Scanner for the line numbers of TOML keys, which tomllib does not report."""

import re
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import suppress

KeyPath = tuple[str | int, ...]
"""Path of a value such as ("gateway", "origins", 0): keys of tables, and array indexes from 0."""

# Tokens of TOML 1.0 ("Comment", "Keys", "String"), tried in this order. The last one matches any character.
_TOKEN = re.compile(
    r"""(?P<space>[ \t\r]+|\#[^\n]*)
      | (?P<newline>\n)
      | (?P<string>\"{3}(?:\\.|[^\\])*?\"{3,5} | '{3}.*?'{3,5} | "(?:\\.|[^"\\\n])*" | '[^'\n]*')
      | (?P<mark>[\[\]{},=.])
      | (?P<bare>[^\s"'\#\[\]{},=.]+)
      | (?P<other>.)""",
    re.VERBOSE | re.DOTALL,
)
_MAX_DEPTH = 64  # maximum nesting depth; settings only need two levels


def key_lines(text: str) -> dict[KeyPath, int]:
    """Return the line (from 1) of the first occurrence of each key path in a TOML document.

    The result is only reliable for text that tomllib accepts. Invalid text raises no error.
    """
    scanner = _TomlKeyScanner(text)
    with suppress(ValueError):  # invalid syntax; the lines found so far are still useful
        scanner.scan()
    return scanner.lines


def line_of(lines: Mapping[KeyPath, int], path: KeyPath) -> int | None:
    """Return the line of the path, or of its nearest parent with a known line."""
    while path:
        if path in lines:
            return lines[path]
        path = path[:-1]
    return None


class _TomlKeyScanner:
    """Minimal TOML parser that only records the line of each key, which tomllib does not report. Raises ValueError."""

    def __init__(self, text: str) -> None:
        self.lines: dict[KeyPath, int] = {}
        self._tables: dict[KeyPath, int] = {}  # number of previous [[path]] headers
        self._tokens = _tokenize(text)
        self._kind, self._text, self._line = next(self._tokens)

    def _next(self) -> None:
        self._kind, self._text, self._line = next(self._tokens, ("end", "", self._line))

    def _accept(self, mark: str) -> bool:
        """Consume the current token if it is this punctuation mark, and return whether it was."""
        if not self._is_at(mark):
            return False
        self._next()
        return True

    def _expect(self, mark: str) -> None:
        if not self._accept(mark):
            raise ValueError

    def _skip_newlines(self) -> None:
        while self._kind == "newline":
            self._next()

    def _is_at(self, mark: str) -> bool:
        return self._kind == "mark" and self._text == mark

    def scan(self) -> None:
        prefix: KeyPath = ()
        while self._kind != "end":
            if self._kind == "newline":
                self._next()
            elif self._is_at("["):
                prefix = self._scan_header()
            else:
                self._scan_pair(prefix, 0)
                if self._kind not in ("newline", "end"):
                    raise ValueError

    def _scan_header(self) -> KeyPath:
        self._expect("[")
        is_array = self._accept("[")
        line = self._line
        path: KeyPath = ()
        for part in self._scan_key():
            path = (*path, part)
            self.lines.setdefault(path, line)
            if path in self._tables:  # [a.b] after [[a]] refers to the last element of a
                path = (*path, self._tables[path])
        self._expect("]")
        if is_array:
            self._expect("]")
            bare = path[:-1] if path and isinstance(path[-1], int) else path
            self._tables[bare] = self._tables.get(bare, -1) + 1
            path = (*bare, self._tables[bare])
            self.lines.setdefault(path, line)
        return path

    def _scan_pair(self, prefix: KeyPath, depth: int) -> None:
        line = self._line
        path = prefix
        for part in self._scan_key():
            path = (*path, part)
            self.lines.setdefault(path, line)
        self._expect("=")
        self._scan_value(path, depth)

    def _scan_key(self) -> list[str]:
        parts = []
        while True:
            if self._kind == "bare":
                parts.append(self._text)
            elif self._kind == "string":
                parts.append(tomllib.loads(f"key = {self._text}")["key"])
            else:
                raise ValueError
            self._next()
            if not self._accept("."):
                return parts

    def _scan_value(self, path: KeyPath, depth: int) -> None:
        if depth > _MAX_DEPTH:
            raise ValueError
        if self._accept("{"):
            self._skip_newlines()
            while not self._accept("}"):
                self._scan_pair(path, depth + 1)
                self._scan_separator("}")
        elif self._accept("["):
            self._skip_newlines()
            index = 0
            while not self._accept("]"):
                self.lines.setdefault((*path, index), self._line)
                self._scan_value((*path, index), depth + 1)
                self._scan_separator("]")
                index += 1
        elif self._kind == "string":
            self._next()
        elif self._kind == "bare":  # a number, date or word; values such as 1.5 and 07:32:00 consist of several tokens
            while self._kind == "bare" or self._is_at("."):
                self._next()
        else:
            raise ValueError

    def _scan_separator(self, closing: str) -> None:
        self._skip_newlines()
        if not self._is_at(closing):
            self._expect(",")
            self._skip_newlines()


def _tokenize(text: str) -> Iterator[tuple[str, str, int]]:
    """Yield kind, text and line of each token except spaces and comments, and then a token of the kind "end"."""
    line = 1
    for match in _TOKEN.finditer(text):
        kind = match.lastgroup or "other"
        if kind != "space":
            yield kind, match.group(), line
        line += match.group().count("\n")
    yield "end", "", line
