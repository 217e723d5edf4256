"""A recorder assembles VP9 and AV1 frames from RTP payloads."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.rtc.payloads import assemble, delimit


def frame(codec: str, *payloads: str) -> str:
    return assemble(codec, b"".join(delimit(bytes.fromhex(payload)) for payload in payloads)).hex(" ")


def test_recorder_strips_vp9_payload_descriptors_from_rtp_packets() -> None:
    with_scalability_structure = "aa 8001 0000 18 014000b4 02 0401 00"
    assert frame("VP9", f"{with_scalability_structure} 82 49", "a4 8001 0000 83") == "82 49 83"
    assert frame("VP9", "fc 01 00 03 04 86") == "86", "flexible mode, with two references"


def test_recorder_combines_vp9_spatial_layers_into_a_superframe() -> None:
    assert frame("VP9", "08 01", "04 02", "0c 03") == "01 02 03 d9 02 00 00 00 01 00 00 00 d9"


def test_recorder_joins_av1_obus_across_rtp_packets_and_adds_their_size_fields() -> None:
    assert frame("AV1", "68 02 08aa 3401bb", "90 cc") == "0a 01 aa 36 01 02 bb cc"
    assert frame("AV1", "00 01 10 8101 30" + "ff" * 128).startswith("32 80 01 ff"), "without the temporal delimiter"


@pytest.mark.parametrize(("codec", "payload"), [("VP9", "04 01"), ("VP9", "88"), ("AV1", "90 01"), ("AV1", "00 80")])
def test_rtp_depacketizer_refuses_a_truncated_video_frame(codec: str, payload: str) -> None:
    with pytest.raises(ValueError, match="truncated"):
        frame(codec, payload)


@given(st.sampled_from(["VP9", "AV1"]), st.lists(st.binary(min_size=1, max_size=12), max_size=4))
def test_rtp_depacketizer_returns_a_frame_or_raises_value_error_for_any_payloads(
    codec: str, payloads: list[bytes]
) -> None:
    with suppress(ValueError):
        assert assemble(codec, b"".join(map(delimit, payloads)))
