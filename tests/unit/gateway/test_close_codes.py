import pytest

from palaver.gateway.frames import MAX_REASON_BYTES, InvalidCloseFrame, close_payload, is_sendable, parse_close
from palaver.protocol.close_codes import CloseCode


def test_every_close_code_of_the_gateway_is_allowed_in_a_websocket_close_frame() -> None:
    assert all(is_sendable(code) for code in CloseCode)


@pytest.mark.parametrize("code", [0, 999, 1004, 1005, 1006, 1015, 1016, 1100, 2000, 2999, 5000, 65535])
def test_websocket_close_frame_with_a_reserved_or_invalid_code_is_a_protocol_error(code: int) -> None:
    close = parse_close(code.to_bytes(2, "big"))
    assert isinstance(close, InvalidCloseFrame)
    assert close.code == 1002
    with pytest.raises(ValueError, match=r"§ 7\.4"):
        close_payload(code, "")


def test_long_websocket_close_reason_is_truncated_at_a_character_boundary() -> None:
    payload = close_payload(4001, "é" * 100)
    assert len(payload) - 2 == MAX_REASON_BYTES - 1
    assert payload[2:].decode() == "é" * 61
