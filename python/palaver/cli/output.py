"""Output of commands: results to stdout and messages to stderr, escaped for terminals, and exit codes."""

import errno
import json
import os
import select
import sys
from typing import Any

from palaver.base.text.printable import UNPRINTABLE, printable

# Exit codes, in addition to 0 for success.
EXIT_FAILED = 1
EXIT_USAGE = 2


def counted(number: int, noun: str) -> str:
    """Return a number with its noun, such as "1 room" or "2 rooms"."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def print_text(text: str) -> None:
    """Print a text and flush, so that a program that reads the output gets it immediately.

    Control characters other than line breaks and tabs are escaped, because parts of the text can come from a node or a room.
    """
    text = printable(text, lines=True)
    sys.stdout.write(text if text.endswith("\n") else text + "\n")
    sys.stdout.flush()


def print_json(value: Any) -> None:
    """Print a value as one line of JSON. Characters that terminals interpret become JSON's escape sequences."""
    print_text(UNPRINTABLE.sub(lambda match: f"\\u{ord(match[0]):04x}", json.dumps(value, ensure_ascii=False)))


def print_result(value: Any, text: str, *, json: bool) -> None:
    """Print the value as JSON if --json is set, otherwise the equivalent text."""
    if json:
        print_json(value)
    else:
        print_text(text)


def pause_output(seconds: float) -> None:
    """Sleep between two outputs. Raises BrokenPipeError immediately if nobody reads stdout any more."""
    reader = select.poll()
    reader.register(1, 0)  # stdout; poll always reports a closed pipe
    if reader.poll(seconds * 1000):
        raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE))


def is_drawable() -> bool:
    """Return whether stdout is a terminal with cursor control, which a live table needs."""
    return sys.stdout.isatty() and os.environ.get("TERM", "").lower() not in ("dumb", "unknown")


def print_error(text: str) -> None:
    """Print a text to stderr, with escaped control characters, because parts of it can come from a node or a room."""
    print(printable(text, lines=True), file=sys.stderr, flush=True)
