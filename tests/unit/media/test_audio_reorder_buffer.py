"""Audio receivers release every packet that arrives in time, in order."""

import pytest
from aiortc.rtp import RtpPacket

from palaver.rtc.audio_reorder_buffer import AudioReorderBuffer


@pytest.mark.parametrize(
    ("arrived", "released"),
    [
        pytest.param([1, 2, *range(4, 13), 3], [1, 2, *range(4, 13)], id="too late"),
        pytest.param([1, *range(12, 20), *range(2, 12)], [*range(1, 20)], id="retransmitted burst"),
        pytest.param([1, *range(12, 21)], [1, *range(12, 21)], id="lost burst"),
        pytest.param([1, 3, 3, 2, 2, 4], [1, 2, 3, 4], id="reordered and repeated"),
        pytest.param([1, 3, 5, 2, 4], [1, 2, 3, 4, 5], id="two gaps"),
        pytest.param([65534, 0, 65535, 1], [65534, 65535, 0, 1], id="wraparound"),
        pytest.param([1, 3, 500, 501], [1, 3, 500, 501], id="outage"),
        pytest.param([900, 902, 7, 8], [900, 902, 7, 8], id="restart"),
    ],
)
def test_audio_packets_are_released_once_and_in_order(arrived: list[int], released: list[int]) -> None:
    buffer = AudioReorderBuffer()
    packets = [RtpPacket(sequence_number=number, timestamp=number) for number in arrived]
    assert [frame.timestamp for packet in packets for frame in buffer.add(packet)[1]] == released
