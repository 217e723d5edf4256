import pytest

from palaver.gateway.frames import PING, close_frame, control_frame
from palaver.protocol.codec import BINARY, TEXT, frame_header


@pytest.mark.parametrize(
    ("size", "header"),
    [
        (0, "8100"),
        (125, "817d"),
        (126, "817e007e"),
        (65535, "817effff"),
        (65536, "817f0000000000010000"),
    ],
)
def test_websocket_frame_length_uses_the_shortest_encoding(size: int, header: str) -> None:
    assert frame_header(TEXT, size) == bytes.fromhex(header)


def test_websocket_binary_frame_header_has_the_binary_opcode() -> None:
    assert frame_header(BINARY, 5) == bytes.fromhex("8205")


def test_websocket_control_frame_payload_is_limited_to_125_bytes() -> None:
    assert control_frame(PING, b"x" * 125)[:2] == bytes.fromhex("897d")
    with pytest.raises(ValueError, match="125"):
        control_frame(PING, b"x" * 126)


def test_websocket_close_frame_without_a_status_code_has_an_empty_payload() -> None:
    assert close_frame(1005) == bytes.fromhex("8800")
    assert close_frame(1000) == bytes.fromhex("880203e8")
