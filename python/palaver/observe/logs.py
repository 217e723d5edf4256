"""Logging with structlog and the standard library, to stderr.

`configure` sets up the loggers of the whole process, including those of libraries, and can be called again after a reload. Each
record passes three stages: RepeatFilter drops frequent repetitions, `redact` removes secrets and control characters, and a
renderer writes text for people or JSON.
"""

import logging
import os
import re
import select
import sys
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Iterator, MutableMapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final, TextIO

import structlog
from structlog.contextvars import bound_contextvars
from structlog.typing import Processor

from palaver.base.text.printable import printable
from palaver.observe.member_names import add_names
from palaver.settings import LogSettings

WRITE_BYTES: Final = 4096
"""Number of bytes that a pipe accepts without blocking when it is ready (pipe(7), PIPE_BUF). Sockets and terminals do as well."""
WRITE_TIMEOUT_MS: Final = 50
"""Maximum time that a log line waits for a full stderr, in ms. After a dropped line, further lines do not wait at all."""
LOST_LINES_MESSAGE: Final = "lines of this log were lost, because nobody read it"
current_traceparent: Final = ContextVar("palaver_traceparent", default="")
"""Argument of the enclosing `trace_context`, for work that continues in another context."""


class LogHandler(logging.StreamHandler[TextIO]):
    """Log handler that drops lines instead of blocking the event loop when nobody reads the stream, and reports the loss."""

    def __init__(self, stream: TextIO | None = None) -> None:
        super().__init__(stream)
        self.lost_lines = 0
        """Number of lines dropped since the last written line."""
        self._poll = select.poll()
        self._descriptor = _descriptor_of(self.stream)
        self._is_line_incomplete = False
        if self._descriptor is not None:
            self._poll.register(self._descriptor, select.POLLOUT)

    def emit(self, record: logging.LogRecord) -> None:
        if self._descriptor is None:
            super().emit(record)
            return
        try:
            if self.lost_lines and self._write_line(self._descriptor, self._format_lost_lines(record)):
                self.lost_lines = 0
            if self.lost_lines or not self._write_line(self._descriptor, self.format(record)):
                self.lost_lines += 1
        except Exception:  # like StreamHandler, never raise an error to the caller of the logger
            self.handleError(record)

    def _format_lost_lines(self, next_record: logging.LogRecord) -> str:
        warning = logging.LogRecord(__name__, logging.WARNING, "", 0, LOST_LINES_MESSAGE, None, None)
        warning.created, warning.lines = next_record.created, self.lost_lines
        return self.format(warning)

    def _write_line(self, descriptor: int, line: str) -> bool:
        """Write a line. Return False if all or part of it was dropped."""
        start = "\n" if self._is_line_incomplete else ""
        unwritten = memoryview(f"{start}{line}{self.terminator}".encode(errors="backslashreplace"))
        self.stream.flush()  # keep the order with text from print()
        while unwritten:
            if not self._poll.poll(0 if self.lost_lines else WRITE_TIMEOUT_MS):
                return False
            unwritten = unwritten[os.write(descriptor, unwritten[:WRITE_BYTES]) :]
            self._is_line_incomplete = bool(unwritten)
        return True


def _descriptor_of(stream: TextIO) -> int | None:
    """Return the file descriptor, or None for an in-memory stream, which never blocks."""
    try:
        return stream.fileno()
    except OSError, ValueError, AttributeError:
        return None


REDACTED: Final = "[redacted]"
MAX_REPEATS: Final = 50
"""Maximum number of log records with the same message per minute. Enough to see a pattern."""
WINDOW_SECONDS: Final = 60.0
MAX_COUNTED_EVENTS: Final = 1024
"""Maximum number of distinct log messages whose repetitions are counted. The source has far fewer messages."""

# Libraries that log single packets and requests at level INFO.
_VERBOSE_LIBRARIES: Final = ("aioice", "aiortc", "aiohttp.access", "asyncio")

# Only the last word counts: a token's id (token_id) and the size of an SDP (sdp_bytes) are not secret.
_SECRET_KEYS: Final = re.compile(
    r"(?:token|secret|password|passwd|authorization|cookie|credential|private_?key|ticket|sdp)s?$", re.IGNORECASE
)
_SECRET_TEXTS: Final = re.compile(
    r"""(?P<keep>\bbearer[.\s]\s*|\banonymous~)[^\s"',;]+
      | (?P<name>\b[\w-]*(?:token|secret|password|credential|ticket)["']?\s*[=:]\s*["']?)[^\s"'&,;}]+
      | \beyJ[\w-]+(?:\.[\w-]*){1,4}
      | \bv=0\r?\n.*""",
    re.VERBOSE | re.IGNORECASE | re.DOTALL,
)
_MAX_DEPTH: Final = 6
_MULTILINE_FIELDS: Final = ("exception", "stack")  # fields that can have several lines


def configure(settings: LogSettings, stream: TextIO | None = None) -> None:
    """Send all logs of the process to `stream`, by default stderr. Replaces the configuration of an earlier call."""
    out = stream or sys.stderr
    shared: list[Processor] = [
        structlog.contextvars.merge_contextvars,
        structlog.stdlib.add_logger_name,
        structlog.stdlib.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        structlog.processors.StackInfoRenderer(),
    ]
    renderer: Processor
    if settings.format == "console" or (settings.format == "auto" and out.isatty()):
        renderer = structlog.dev.ConsoleRenderer(
            colors=out.isatty(), exception_formatter=structlog.dev.plain_traceback, pad_event_to=0
        )
    else:
        renderer = structlog.processors.JSONRenderer(ensure_ascii=False)
    handler = LogHandler(out)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=[_add_extra_fields, add_names, *shared],
            processors=[
                structlog.stdlib.ProcessorFormatter.remove_processors_meta,
                structlog.processors.format_exc_info,
                redact,
                _order_fields,
                renderer,
            ],
        )
    )
    handler.addFilter(RepeatFilter(handler.handle))
    root = logging.getLogger()
    for old in [existing for existing in root.handlers if isinstance(existing, LogHandler)]:
        root.removeHandler(old)
    root.addHandler(handler)
    root.setLevel(settings.level.upper())
    quiet = logging.NOTSET if settings.level == "debug" else logging.WARNING
    for name in _VERBOSE_LIBRARIES:
        logging.getLogger(name).setLevel(quiet)
    # This library logs every lost span and every failed export. The node's metrics and its span exporter summarize both.
    logging.getLogger("opentelemetry").setLevel(logging.CRITICAL)
    structlog.configure(
        processors=[
            structlog.stdlib.filter_by_level,
            structlog.stdlib.PositionalArgumentsFormatter(),
            *shared,
            structlog.stdlib.ProcessorFormatter.wrap_for_formatter,
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
        cache_logger_on_first_use=False,  # a reload must also affect loggers that are already in use
    )


def _add_extra_fields(logger: logging.Logger, method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    """Add the fields from the standard library's `extra=`, without leftovers of another handler's formatter."""
    event = structlog.stdlib.ExtraAdder()(logger, method, event)
    for leftover in ("message", "asctime"):
        event.pop(leftover, None)
    return event


def _order_fields(logger: object, method: str, event: MutableMapping[str, Any]) -> dict[str, Any]:
    heads = ("timestamp", "level", "logger", "event")
    return {key: event[key] for key in heads if key in event} | dict(event)


def redact(logger: object, method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    """Remove secrets, SDPs and control characters from all values. Used as a structlog processor."""
    for key, value in event.items():
        event[key] = _clean(key, value, 0)
    return event


def _clean(key: str, value: object, depth: int) -> object:
    if value is None or isinstance(value, bool | int | float):
        return value
    if _SECRET_KEYS.search(key):
        return REDACTED
    if depth > _MAX_DEPTH:
        return "…"
    if isinstance(value, dict):
        return {clean_text(str(name)): _clean(str(name), part, depth + 1) for name, part in value.items()}
    if isinstance(value, list | tuple | set | frozenset):
        return [_clean(key, part, depth + 1) for part in value]
    return clean_text(value if isinstance(value, str) else repr(value), lines=key in _MULTILINE_FIELDS)


def clean_text(text: str, *, lines: bool = False) -> str:
    """Return the text without secrets and with escaped control characters. `lines` preserves line breaks and tabs."""
    return printable(remove_secrets(text), lines=lines)


def remove_secrets(text: str) -> str:
    """Return the text without recognizable tokens, passwords and SDPs."""
    return _SECRET_TEXTS.sub(lambda match: f"{match['keep'] or match['name'] or ''}{REDACTED}", text)


class RepeatFilter(logging.Filter):
    """Filter that passes the first MAX_REPEATS equal events of each minute and later reports the number of dropped ones.

    Events are equal if logger, level and message template are equal. The number is reported with the first record of any kind
    after the minute, so a process without further records never reports it. Debug records are not limited.
    """

    def __init__(
        self,
        write: Callable[[logging.LogRecord], object],
        *,
        repeats: int = MAX_REPEATS,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Create the filter. `write` logs the records that report dropped repetitions, which the filter never drops."""
        super().__init__()
        self._write = write
        self._repeats = repeats
        self._clock = clock
        self._lock = threading.Lock()
        # Ordered by the start of their minute, so the first one expires first.
        self._counts: OrderedDict[tuple[str, int, str], _LogRepeatCounter] = OrderedDict()

    def filter(self, record: logging.LogRecord) -> bool:
        if record.levelno <= logging.DEBUG or isinstance(record, _RepeatSummary):
            return True
        text = record.msg.get("event", "") if isinstance(record.msg, dict) else record.msg
        key = (record.name, record.levelno, str(text))
        with self._lock:
            summaries = self._remove_expired(self._clock())
            seen = self._counts.setdefault(key, _LogRepeatCounter(self._clock()))
            seen.count += 1
            passes = seen.count <= self._repeats
            while len(self._counts) > MAX_COUNTED_EVENTS:
                summaries += self._remove_oldest()
        for summary in summaries:
            self._write(summary)
        return passes

    def _remove_expired(self, now: float) -> list[logging.LogRecord]:
        summaries: list[logging.LogRecord] = []
        while self._counts and now - next(iter(self._counts.values())).since >= WINDOW_SECONDS:
            summaries += self._remove_oldest()
        return summaries

    def _remove_oldest(self) -> list[logging.LogRecord]:
        """Stop counting the oldest message. Return a summary record if repetitions of the message were dropped."""
        (name, level, text), seen = self._counts.popitem(last=False)
        dropped = seen.count - self._repeats
        if dropped <= 0:
            return []
        return [_RepeatSummary(name, level, "", 0, f"{text} … repeated {dropped} times", None, None)]


class _RepeatSummary(logging.LogRecord):
    """Log record that says how many repetitions of a message were dropped. Exempt from RepeatFilter."""


class _LogRepeatCounter:
    def __init__(self, since: float) -> None:
        self.since = since
        self.count = 0


# Version, trace-id, parent-id and flags (Trace Context § 3.2). Later versions may append more fields.
_TRACEPARENT: Final = re.compile(
    r"(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}(?:-.*)?", re.ASCII
)


@contextmanager
def trace_context(traceparent: str) -> Iterator[None]:
    """Add the field `traceparent` to log records of this context, including tasks that start in it.

    An invalid value is ignored, as required by W3C Trace Context § 3.2.2.
    """
    if _TRACEPARENT.fullmatch(traceparent) is None:
        yield
        return
    token = current_traceparent.set(traceparent)
    try:
        with bound_contextvars(traceparent=traceparent):
            yield
    finally:
        current_traceparent.reset(token)
