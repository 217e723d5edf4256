"""take_messages: the fast path for plain frames, and the frames that it leaves to the parser."""

import pytest

from palaver.native import take_messages
from palaver.protocol.codec import BINARY, TEXT
from unit.gateway.raw_websocket import PING, frame


def take(*frames: bytes, opcode: int = TEXT, most: int = 1000) -> tuple[list[bytes], int, int]:
    sent = b"".join(frames)
    return take_messages(memoryview(sent + b"of an earlier read"), len(sent), opcode, most)


def test_websocket_fast_path_returns_complete_data_frames_and_the_consumed_length() -> None:
    one, other = frame(TEXT, b"one"), frame(TEXT, b"other" * 100)
    assert take(one, other) == ([b"one", b"other" * 100], 503, len(one) + len(other))
    assert take(one, frame(PING, b""), other) == ([b"one"], 3, len(one))
    assert take(one, other[:-1]) == ([b"one"], 3, len(one))
    assert take() == ([], 0, 0)


@pytest.mark.parametrize(
    "strange",
    [
        frame(BINARY, b"x"),
        frame(PING, b"x"),
        frame(TEXT, b"x", final=False),
        frame(TEXT, b"x", reserved=4),
        frame(TEXT, b"x", masked=False),
        frame(TEXT, b"x" * 1001),
        frame(TEXT, "ü".encode()),
    ],
)
def test_websocket_frames_that_need_the_slow_path_stay_in_the_buffer(strange: bytes) -> None:
    assert take(strange, frame(TEXT, b"behind")) == ([], 0, 0)


def test_websocket_fast_path_accepts_non_utf8_bytes_in_binary_messages() -> None:
    assert take(frame(BINARY, b"\xff"), opcode=BINARY)[0] == [b"\xff"]


def test_websocket_fast_path_refuses_a_length_beyond_the_buffer() -> None:
    with pytest.raises(ValueError, match="at least `size` bytes"):
        take_messages(bytearray(3), 4, TEXT, 10)
