"""Log format, redaction of secrets, escaping of control characters and suppression of repeats."""

import ast
import io
import json
import logging
import re
import subprocess
import sys
import unicodedata
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Literal

import pytest
import structlog
from hypothesis import given
from hypothesis import strategies as st

import palaver
from palaver.observe import member_names
from palaver.observe.logs import REDACTED, LogHandler, RepeatFilter, clean_text, configure
from palaver.settings import LogSettings

pytestmark = pytest.mark.usefixtures("own_logging")

JWT = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhIn0.c2lnbmF0dXJl"


def lines(out: io.StringIO) -> list[dict[str, Any]]:
    return [json.loads(line) for line in out.getvalue().splitlines()]


def log_to(level: Literal["debug", "info", "warning", "error"] = "info") -> io.StringIO:
    out = io.StringIO()
    configure(LogSettings(level=level, format="json"), out)
    return out


def test_structlog_and_stdlib_loggers_write_the_same_fields() -> None:
    out = log_to()
    structlog.get_logger("palaver.a").info("joined", room="demo")
    logging.getLogger("library").warning("slow: %d ms", 7, extra={"room": "demo"})
    ours, theirs = lines(out)
    assert list(ours) == ["timestamp", "level", "logger", "event", "room"]
    assert theirs.keys() == ours.keys()
    assert (theirs["level"], theirs["logger"], theirs["event"]) == ("warning", "library", "slow: 7 ms")


def test_known_member_name_is_logged_beside_the_member_id() -> None:
    out = log_to()
    member_names.set_name("1930b2ce", "node-3")
    for member in ("1930b2ce", "77aa01ff"):
        logging.getLogger("palaver.cluster").warning("a member is unreachable", extra={"member": member})
    member_names.remove_name("1930b2ce")
    known, unknown = lines(out)
    assert (known["member"], known["memberName"]) == ("1930b2ce", "node-3")
    assert "memberName" not in unknown


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"got {JWT}, bad", f"got {REDACTED}, bad"),
        (f"protocols palaver.v1, bearer.{JWT}", f"protocols palaver.v1, bearer.{REDACTED}"),
        ("Authorization: Bearer abc", f"Authorization: Bearer {REDACTED}"),
        ("GET /v1?a=1&token=abc&b=2", f"GET /v1?a=1&token={REDACTED}&b=2"),
        ('{"token":"abc","x":1}', f'{{"token":"{REDACTED}","x":1}}'),
        ("a=ice-ufrag follows: v=0\r\na=ice-pwd:x\r\n", f"a=ice-ufrag follows: {REDACTED}"),
        ("the token has expired", "the token has expired"),
    ],
)
def test_secret_patterns_are_redacted_from_log_text(text: str, expected: str) -> None:
    assert clean_text(text) == expected


def sentences(file: Path) -> Iterator[str]:
    """What a file of ours may say to somebody, docstrings left out."""
    tree = ast.parse(file.read_text("utf-8"))
    remarks = {id(each.value) for each in ast.walk(tree) if isinstance(each, ast.Expr)}
    for each in ast.walk(tree):
        if isinstance(each, ast.Constant) and isinstance(each.value, str) and id(each) not in remarks:
            yield each.value


@pytest.mark.slow
@pytest.mark.untimed
def test_log_redaction_does_not_mistake_the_projects_own_messages_for_secrets() -> None:
    """As "it holds the token: raise the setting" would be: the log would leave out the cure."""
    files = [*Path(palaver.__file__).parent.rglob("*.py")]
    cut = re.compile(rf": {re.escape(REDACTED)} \w+")  # and more words after it
    said = {text: clean_text(text) for file in files for text in sentences(file)}
    assert len(said) > 1_000
    assert [text for text, logged in said.items() if cut.search(logged)] == []


@pytest.mark.parametrize("key", ["token", "secret", "password", "sdp", "accessToken", "turn_credential"])
def test_log_field_with_a_secret_name_has_its_value_redacted(key: str) -> None:
    out = log_to()
    structlog.get_logger().info("x", **{key: "hush", "deep": {"list": [{key: "hush"}]}, f"{key}_bytes": 7})
    assert "hush" not in out.getvalue()
    assert lines(out)[0][f"{key}_bytes"] == 7


def test_secret_in_a_logged_traceback_is_redacted() -> None:
    out = log_to()
    try:
        raise ValueError(f"cannot read {JWT}")
    except ValueError:
        logging.getLogger("x").exception("failed")
    assert "ValueError: cannot read [redacted]" in lines(out)[0]["exception"]


@given(st.text())
def test_log_text_is_cleaned_of_terminal_control_characters(text: str) -> None:
    for lines in (False, True):
        controls = {char for char in clean_text(text, lines=lines) if unicodedata.category(char) == "Cc"}
        assert controls <= ({"\n", "\t"} if lines else set())


@pytest.mark.parametrize("mark", [*map(chr, range(0x202A, 0x202F)), *map(chr, range(0x2066, 0x206A))])
def test_bidi_control_characters_are_escaped_in_logs(mark: str) -> None:
    out = log_to()
    structlog.get_logger().info("joined", name=f"{mark}ecila")
    assert lines(out)[0]["name"] == f"\\u{ord(mark):04x}ecila"


def test_console_log_format_writes_one_line_per_event() -> None:
    out = io.StringIO()
    configure(LogSettings(format="console"), out)
    structlog.get_logger("x").info("joined", name="a\x1b[31m\nfake line")
    assert len(out.getvalue().splitlines()) == 1
    assert "\x1b" not in out.getvalue()


def test_configuring_logging_again_replaces_the_earlier_level_and_output() -> None:
    first = log_to()
    log = structlog.get_logger("palaver.a")
    log.info("one")
    second = log_to("error")
    log.info("two")
    log.error("three")
    assert [line["event"] for line in lines(first)] == ["one"]
    assert [line["event"] for line in lines(second)] == ["three"]


def test_repeated_log_messages_are_suppressed_and_summarized_after_a_minute() -> None:
    now = 0.0
    written: list[str] = []
    repeats = RepeatFilter(lambda record: written.append(record.getMessage()), repeats=2, clock=lambda: now)

    def emit(message: str, *args: object, level: int = logging.WARNING) -> None:
        record = logging.LogRecord("x", level, "", 0, message, args, None)
        if repeats.filter(record):
            written.append(record.getMessage())

    for number in range(5):
        emit("bad frame from %d", number)
    emit("other")
    assert written == ["bad frame from 0", "bad frame from 1", "other"]
    now = 61.0
    emit("bad frame from %d", 9)
    assert written[3:] == ["bad frame from %d … repeated 3 times", "bad frame from 9"]


def test_log_repeat_filter_passes_all_debug_records() -> None:
    repeats = RepeatFilter(lambda record: None, repeats=1, clock=lambda: 0.0)
    record = logging.LogRecord("x", logging.DEBUG, "", 0, "again", (), None)
    assert all(repeats.filter(record) for _ in range(5))


def test_log_repeat_filter_tracks_a_bounded_number_of_events() -> None:
    said: list[logging.LogRecord] = []
    repeats = RepeatFilter(said.append, repeats=1, clock=lambda: 0.0)
    for number in range(5000):
        repeats.filter(logging.LogRecord("x", logging.INFO, "", 0, f"event {number}", (), None))
    assert len(repeats._counts) <= 1024
    assert said == []


def test_log_handler_writes_a_count_of_suppressed_repeated_messages() -> None:
    out = log_to()
    handler = next(one for one in logging.getLogger().handlers if isinstance(one, LogHandler))
    (repeats,) = handler.filters
    assert isinstance(repeats, RepeatFilter)
    now = 0.0
    repeats._clock = lambda: now
    for _ in range(60):
        logging.getLogger("x").warning("same")
    now = 61.0
    logging.getLogger("x").warning("else")
    assert lines(out)[50].keys() == {"timestamp", "level", "logger", "event"}
    events = [line["event"] for line in lines(out)]
    assert events == ["same"] * 50 + ["same … repeated 10 times", "else"]


@pytest.mark.parametrize(("first", "has_rich"), [("palaver.node", True), ("palaver.cli.structured", False)])
def test_rich_tracebacks_are_disabled_only_in_palaver_processes(first: str, has_rich: bool) -> None:
    """A program that has a node in it may log with structlog, too."""
    program = f"import {first}, palaver.node, structlog.dev; print(structlog.dev.rich is not None)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == str(has_rich)
