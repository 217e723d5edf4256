"""Benchmarks of queueing messages for clients and of taking the messages for writing (pytest-benchmark)."""

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from palaver.gateway.connection_table import WRITE_BYTES
from palaver.native import Outbox, Outboxes
from palaver.protocol.codec import TEXT, data_frame


def outboxes(count: int) -> list[Outbox]:
    shared: Outboxes[Outbox] = Outboxes(lambda: None, WRITE_BYTES, WRITE_BYTES)
    return [Outbox(shared) for _ in range(count)]


@pytest.mark.parametrize("size", [200, 2048])
def test_queue_and_dequeue_one_frame_in_a_websocket_send_queue(benchmark: BenchmarkFixture, size: int) -> None:
    [outbox] = outboxes(1)
    message = bytes(size)

    def through() -> bytes:
        outbox.send_frame(data_frame(TEXT, message))
        return outbox.take_frames()

    assert len(benchmark(through)) == size + 4


def test_queue_ten_ice_candidates_for_a_client_and_dequeue_them_together(benchmark: BenchmarkFixture) -> None:
    [outbox] = outboxes(1)
    messages = [bytes(200 + number) for number in range(10)]

    def through() -> bytes:
        for message in messages:
            outbox.send_frame(data_frame(TEXT, message))
        return outbox.take_frames()

    assert len(benchmark(through)) == sum(map(len, messages)) + 10 * 4


def test_queue_one_event_for_a_thousand_clients(benchmark: BenchmarkFixture) -> None:
    """Measure an event of 2 KB that is framed once and shared by all queues."""
    audience = outboxes(1000)
    message = bytes(2048)

    def through() -> None:
        frame = data_frame(TEXT, message)
        for outbox in audience:
            outbox.send_frame(frame)
        for outbox in audience:
            outbox.take_frames()

    benchmark(through)
    assert not any(outbox.waiting_bytes for outbox in audience)
