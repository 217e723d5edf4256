"""FrameParser: what Python gets of the rules that rust/signaling/src/frame_parser.rs has, with tests."""

import pytest

from palaver.core.errors import FrameError, MessageSizeError
from palaver.native import FrameParser
from unit.gateway.raw_websocket import BINARY, CONTINUATION, PING, TEXT, frame

LIMITS = (1000, 8)


def test_websocket_parser_stops_at_the_first_control_frame() -> None:
    one, other, ping = frame(TEXT, b"one"), frame(TEXT, b"other" * 100), frame(PING, b"?")
    sent = one + other + ping + one
    parser, behind_ping = FrameParser(), len(sent) - len(one)
    assert parser.parse(sent, 0, len(sent), *LIMITS) == (behind_ping, [b"one", b"other" * 100], 503, (PING, b"?"))
    assert parser.parse(sent, behind_ping, len(sent), *LIMITS) == (len(sent), [b"one"], 3, None)


def test_websocket_parser_reads_no_further_than_the_given_end() -> None:
    sent = frame(TEXT, b"one")
    buffer = memoryview(bytearray(sent + b"of an earlier read"))
    assert FrameParser().parse(buffer, 0, len(sent), *LIMITS) == (len(sent), [b"one"], 3, None)


def test_websocket_parser_reports_partial_messages_and_the_frame_type_of_the_client() -> None:
    parser, part = FrameParser(), frame(BINARY, b"\xff", final=False)
    assert (parser.is_between_messages, parser.binary) == (True, None)
    assert parser.parse(part, 0, len(part), *LIMITS) == (len(part), [], 0, None)
    assert (parser.is_between_messages, parser.binary) == (False, True)
    rest = frame(CONTINUATION, b"\xfe")
    assert parser.parse(rest, 0, len(rest), *LIMITS) == (len(rest), [b"\xff\xfe"], 2, None)
    assert (parser.is_between_messages, parser.binary) == (True, True)
    assert FrameParser(binary=False).binary is False


def test_websocket_parser_raises_protocol_violations_with_their_close_code() -> None:
    sent = frame(TEXT, b"\xff")
    with pytest.raises(FrameError, match=r"^text is not UTF-8$") as raised:
        FrameParser().parse(sent, 0, len(sent), *LIMITS)
    assert raised.value.close_code == 1007
    long = frame(TEXT, b"x" * 1001)
    with pytest.raises(MessageSizeError, match=r"^message of more than 1000 bytes$") as raised:
        FrameParser().parse(long, 0, len(long), *LIMITS)
    assert raised.value.close_code == 1009


@pytest.mark.parametrize(("start", "end"), [(0, 4), (3, 2)])
def test_websocket_parser_refuses_a_range_outside_the_buffer(start: int, end: int) -> None:
    with pytest.raises(ValueError, match=r"at least `size` bytes|start must not exceed end"):
        FrameParser().parse(bytearray(3), start, end, *LIMITS)
