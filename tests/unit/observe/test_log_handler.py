"""The non-blocking log handler, which drops lines when its pipe is full."""

import fcntl
import json
import logging
import os
from collections.abc import Iterator

import pytest

from palaver.observe.logs import LOST_LINES_MESSAGE, WRITE_BYTES, LogHandler


class Pipe:
    """A small pipe, and a logger that writes into it."""

    def __init__(self) -> None:
        self.reading, writing = os.pipe()
        self.size = fcntl.fcntl(writing, fcntl.F_SETPIPE_SZ, 4 * WRITE_BYTES)
        self.stream = os.fdopen(writing, "w")
        self.handler = LogHandler(self.stream)
        self.handler.setFormatter(logging.Formatter('["%(message)s", %(lines)s]', defaults={"lines": "null"}))
        self.log = logging.Logger("test")
        self.log.addHandler(self.handler)

    def read(self) -> list[str]:
        return os.read(self.reading, 1 << 20).decode().splitlines()


@pytest.fixture
def pipe() -> Iterator[Pipe]:
    pipe = Pipe()
    yield pipe
    pipe.stream.close()
    os.close(pipe.reading)


def test_log_lines_to_a_full_pipe_are_dropped_and_counted(pipe: Pipe) -> None:
    for number in range(pipe.size):  # many more bytes than the pipe takes
        pipe.log.warning("line %d", number)
    before = pipe.read()
    assert before[0] == '["line 0", null]'
    pipe.log.warning("read again")
    told, last = pipe.read()
    assert json.loads(told) == [LOST_LINES_MESSAGE, pipe.size - len(before)]
    assert json.loads(last) == ["read again", None]
    assert pipe.handler.lost_lines == 0


def test_truncated_log_line_does_not_corrupt_the_next(pipe: Pipe) -> None:
    pipe.log.warning("x" * 3 * pipe.size)
    assert len(pipe.read()) == 1
    pipe.log.warning("whole")
    _, told, last = pipe.read()
    assert json.loads(told) == [LOST_LINES_MESSAGE, 1]
    assert json.loads(last) == ["whole", None]


def test_log_handler_writes_its_line_after_output_that_was_printed_earlier(pipe: Pipe) -> None:
    print("first", file=pipe.stream)
    pipe.log.warning("second")
    assert pipe.read() == ["first", '["second", null]']
