"""Streams of the Python client's channels on a model of data channels that are replaced, lose frames or carry garbage."""

import random
from collections import deque

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from palaver.client import ChannelError
from palaver.client.channel_stream import (
    LAST_BYTES,
    LOSSY,
    LOSSY_BYTES,
    MAX_INCOMPLETE,
    MIN_WINDOW_BYTES,
    MORE,
    NUMBERED,
    PIECE_BYTES,
    WINDOW_BYTES,
    WINDOW_PIECES,
    StreamReceiver,
    StreamSender,
)

SIZES = (0, 1, 100, PIECE_BYTES - 1, PIECE_BYTES, PIECE_BYTES + 1, 5 * PIECE_BYTES, WINDOW_BYTES + 1)
LIMIT = 4 * WINDOW_BYTES


def put_message(sender: StreamSender, chance: random.Random, size: int) -> tuple[int, str | bytes]:
    """Queue bytes, or a text whose characters straddle the pieces. Return its number and the message."""
    message = f"{sender.message_count}{'€' * (size // 3)}" if chance.random() < 0.3 else chance.randbytes(size)
    is_text = isinstance(message, str)
    return sender.put(message.encode() if is_text else message, is_text=is_text), message


class ReliablePath:
    """Sender and receiver with the frames that are on their way."""

    def __init__(self, first_piece: int) -> None:
        self.sender, self.receiver = StreamSender(is_reliable=True), StreamReceiver(LIMIT)
        self.sender._first_piece = self.receiver._next_piece = first_piece
        self.pieces, self.acknowledgements = deque[bytes](), deque[bytes]()
        self.now = 0.0
        self.received: list[str | bytes] = []

    def transmit(self, count: int) -> None:
        self.pieces += filter(None, (self.sender.next_frame() for _ in range(count)))

    def deliver(self, count: int) -> None:
        for _ in range(min(count, len(self.pieces))):
            if (message := self.receiver.receive(self.pieces.popleft())) is not None:
                self.received.append(message)

    def acknowledge(self, count: int) -> None:
        if self.receiver.owes_acknowledgement:
            self.acknowledgements.append(self.receiver.take_acknowledgement())

    def return_acknowledgements(self, count: int) -> None:
        for _ in range(min(count, len(self.acknowledgements))):
            self.sender.acknowledge(self.acknowledgements.popleft(), self.now)
        self.now += count / 5000

    def replace_connection(self, count: int) -> None:
        self.pieces.clear()
        self.acknowledgements.clear()
        self.sender.rewind()


@settings(max_examples=settings().max_examples // 4)  # each example moves several windows of data
@given(st.integers(0, 1 << 32), st.sampled_from([0, (1 << 32) - 40]))
def test_reliable_messages_arrive_once_and_in_order_across_replaced_connections(seed: int, first_piece: int) -> None:
    chance, path = random.Random(seed), ReliablePath(first_piece)
    sender, sent = path.sender, dict[int, str | bytes]()
    steps = (path.transmit, path.deliver, path.acknowledge, path.return_acknowledgements)
    for _ in range(150):
        if (dice := chance.random()) < 0.1:
            sizes = [chance.choice(SIZES)] if dice > 0.005 else [0] * (WINDOW_PIECES + 10)
            sent.update(put_message(sender, chance, size) for size in sizes)
        elif dice < 0.15 and sent:
            number, queued = chance.choice([*sent][-3:]), len(sender._queue)
            sender.withdraw(number)
            if len(sender._queue) < queued:
                del sent[number]
        else:
            chance.choice([*steps, *steps, path.replace_connection])(chance.choice([1, 3, 50, 2000]))
        assert len(sender._window) <= WINDOW_PIECES
        assert sum(len(frame) - NUMBERED.size for _, frame in sender._window) <= WINDOW_BYTES
        assert len(path.received) >= sum(number < sender.first_unacknowledged for number in sent)
    for _ in range(300):
        for step in steps:
            step(2000)
    assert path.received == [*sent.values()]
    assert (sender.unsent_bytes, sender.first_unacknowledged) == (0, sender.message_count)


@given(st.integers(0, 1 << 32))
def test_unreliable_messages_arrive_whole_or_not_at_all(seed: int) -> None:
    chance, sender, receiver = random.Random(seed), StreamSender(is_reliable=False), StreamReceiver(LIMIT)
    sent = dict(put_message(sender, chance, chance.choice(SIZES[:-1])) for _ in range(MAX_INCOMPLETE))
    frames = [*iter(sender.next_frame, None)]
    chance.shuffle(frames)
    damaged = {LOSSY.unpack_from(frames.pop())[1] for _ in range(chance.randrange(5))}
    received = {LOSSY.unpack_from(frame)[1]: data for frame in frames if (data := receiver.receive(frame)) is not None}
    assert received == {number: message for number, message in sent.items() if number not in damaged}
    assert (sender.unsent_bytes, receiver.owes_acknowledgement) == (0, False)


NUMBERS = st.integers(0, 40) | st.sampled_from([WINDOW_PIECES, 1 << 31, (1 << 32) - 1])
PAYLOADS = st.sampled_from([b"", b"\xff", bytes(PIECE_BYTES), bytes(PIECE_BYTES + 1)])
FRAMES = st.binary(max_size=20) | st.builds(
    bytes.__add__,
    st.builds(NUMBERED.pack, st.integers(0, 7), NUMBERS)
    | st.builds(LOSSY.pack, st.integers(4, 5), NUMBERS, st.integers(0, 2), NUMBERS),
    PAYLOADS,
)


@given(st.lists(FRAMES, max_size=100))
def test_any_frames_of_a_peer_are_refused_or_stay_within_the_limits(frames: list[bytes]) -> None:
    limit = 2 * PIECE_BYTES
    receiver, sender = StreamReceiver(limit), StreamSender(is_reliable=True)
    sender.put(bytes(3 * PIECE_BYTES), is_text=False)
    sender.next_frame()
    for frame in frames:
        sender.acknowledge(frame, 0.0)
        try:
            assert len(receiver.receive(frame) or "") <= limit
        except ChannelError as refusal:
            assert refusal.reason in ("protocol_error", "too_large")
            receiver = StreamReceiver(limit)
        assert len(receiver._incomplete) <= MAX_INCOMPLETE
        assert sender.unsent_bytes >= 2 * PIECE_BYTES


@pytest.mark.parametrize(("size", "count"), [(PIECE_BYTES, WINDOW_BYTES // PIECE_BYTES), (0, WINDOW_PIECES)])
def test_peer_that_exceeds_the_window_is_refused(size: int, count: int) -> None:
    receiver = StreamReceiver(LIMIT)
    for number in range(count):
        receiver.receive(NUMBERED.pack(MORE, number) + bytes(size))
    with pytest.raises(ChannelError, match="unacknowledged"):
        receiver.receive(NUMBERED.pack(LAST_BYTES, count) + bytes(size))
    assert receiver.take_acknowledgement() == NUMBERED.pack(3, count)


@pytest.mark.parametrize(
    ("pieces_per_second", "window"), [(4, MIN_WINDOW_BYTES), (40, 21 * PIECE_BYTES), (400, WINDOW_BYTES)]
)
def test_window_shrinks_to_half_a_second_of_a_slow_link(pieces_per_second: int, window: int) -> None:
    sender, pieces = StreamSender(is_reliable=True), 0
    sender.put(bytes(LIMIT), is_text=False)
    for number in range(100):
        pieces += len([*iter(sender.next_frame, None)])
        sender.acknowledge(NUMBERED.pack(3, number + 1), number / pieces_per_second)
    assert (pieces - 99) * PIECE_BYTES == pytest.approx(window, abs=PIECE_BYTES)


def test_oldest_incomplete_unreliable_message_is_dropped() -> None:
    receiver = StreamReceiver(LIMIT)
    for number in range(MAX_INCOMPLETE + 1):
        receiver.receive(LOSSY.pack(LOSSY_BYTES, number, 0, 2) + b"a")
    assert [receiver.receive(LOSSY.pack(LOSSY_BYTES, number, 1, 2) + b"b") for number in (1, 0)] == [b"ab", None]
