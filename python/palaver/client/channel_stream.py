"""One direction of a channel between two peers: its frames, windows and reassembly. Does no I/O.

The frames are those of docs/writing-a-client.md. A reliable stream outlasts its data channel: the sender keeps each piece until
it is acknowledged and repeats it on the next data channel, and the receiver drops the pieces that it already has.
"""

from collections import OrderedDict, deque
from dataclasses import dataclass, field
from io import BytesIO
from struct import Struct
from typing import Final

from palaver.client.errors import ChannelError

PIECE_BYTES: Final = 16_384
"""Maximum payload of one frame, in bytes. Every WebRTC implementation accepts messages of this size."""
WINDOW_BYTES: Final = 1 << 20
"""Maximum unacknowledged payload of a reliable stream, in bytes."""
MIN_WINDOW_BYTES: Final = 128 << 10
"""Unacknowledged payload that a sender always allows itself, in bytes."""
QUEUE_SECONDS: Final = 0.5
"""Time whose acknowledged payload a sender allows itself as its window, in seconds. SCTP slows down only at a loss, so a whole
window would wait in the buffer of a slow link for seconds, in front of the call's media and its ICE checks."""
WINDOW_PIECES: Final = 1024
"""Maximum number of unacknowledged pieces of a reliable stream."""
MAX_INCOMPLETE: Final = 16
"""Maximum number of unreliable messages whose pieces are kept until the others arrive."""

MORE, LAST_BYTES, LAST_TEXT, ACKNOWLEDGEMENT, LOSSY_BYTES, LOSSY_TEXT, REFUSAL = range(7)
NUMBERED: Final = Struct("!BI")
"""Header of a reliable piece, and a whole acknowledgement: kind and piece number."""
LOSSY: Final = Struct("!BIII")
"""Header of an unreliable piece: kind, message number, piece index and piece count."""
WINDOW_EXCEEDED: Final = f"more than {WINDOW_BYTES} bytes or {WINDOW_PIECES} pieces are unacknowledged"
_MODULUS: Final = 1 << 32


@dataclass(slots=True)
class _QueuedMessage:
    payload: bytes
    is_text: bool
    offset: int = 0


class StreamSender:
    """Queue of whole messages, which leave as frames while the window has room. Messages are numbered from 0."""

    def __init__(self, *, is_reliable: bool) -> None:
        self.is_reliable = is_reliable
        self.message_count = 0
        self.unsent_bytes = 0
        """Payload that is queued or unacknowledged, in bytes."""
        self._queue = OrderedDict[int, _QueuedMessage]()
        self._window = deque[tuple[int, bytes]]()
        """Unacknowledged frames, each with the number of its message."""
        self._window_bytes = 0
        self._recent = deque[tuple[float, int]]()
        """Time and payload of the acknowledgements of the last QUEUE_SECONDS."""
        self._recent_bytes = 0
        self._first_piece = 0
        """Number of the first unacknowledged piece."""
        self._transmitted = 0
        """Number of frames of the window that the current data channel has got."""

    @property
    def first_queued(self) -> int:
        """Number of the first message that has not left the queue completely, or of the next one."""
        return next(iter(self._queue), self.message_count)

    @property
    def first_unacknowledged(self) -> int:
        return self._window[0][0] if self._window else self.first_queued

    def put(self, payload: bytes, *, is_text: bool) -> int:
        """Queue a message, and return its number."""
        self._queue[self.message_count] = _QueuedMessage(payload, is_text)
        self.unsent_bytes += len(payload)
        self.message_count += 1
        return self.message_count - 1

    def withdraw(self, number: int) -> None:
        """Remove a message from the queue, unless its first piece has left."""
        if (message := self._queue.get(number)) is not None and message.offset == 0:
            self.unsent_bytes -= len(self._queue.pop(number).payload)

    def next_frame(self) -> bytes | None:
        """Return the next frame to transmit, or None if the queue is empty or the window is full."""
        if self._transmitted < len(self._window):
            self._transmitted += 1
            return self._window[self._transmitted - 1][1]
        if (message := self._queue.get(number := self.first_queued)) is None:
            return None
        start, total = message.offset, len(message.payload)
        end = min(start + PIECE_BYTES, total)
        allowed_bytes = min(max(self._recent_bytes, MIN_WINDOW_BYTES), WINDOW_BYTES)
        if len(self._window) == WINDOW_PIECES or self._window_bytes + end - start > allowed_bytes:
            return None
        message.offset, piece = end, message.payload[start:end]
        if end == total:
            del self._queue[number]
        if not self.is_reliable:
            self.unsent_bytes -= len(piece)
            kind, count = LOSSY_BYTES + message.is_text, _piece_count(total)
            return LOSSY.pack(kind, number % _MODULUS, start // PIECE_BYTES, count) + piece
        kind = LAST_BYTES + message.is_text if end == total else MORE
        frame = NUMBERED.pack(kind, (self._first_piece + len(self._window)) % _MODULUS) + piece
        self._window.append((number, frame))
        self._window_bytes += len(piece)
        self._transmitted += 1
        return frame

    def acknowledge(self, frame: bytes, now: float) -> None:
        """Apply an acknowledgement. Ignore a malformed or outdated one, and one for pieces that never left."""
        if len(frame) < NUMBERED.size:
            return
        count = (NUMBERED.unpack_from(frame)[1] - self._first_piece) % _MODULUS
        if 0 < count <= len(self._window):
            size = sum(len(self._window.popleft()[1]) - NUMBERED.size for _ in range(count))
            self._window_bytes -= size
            self.unsent_bytes -= size
            self._first_piece += count
            self._transmitted = max(0, self._transmitted - count)
            self._recent.append((now, size))
            self._recent_bytes += size
            while self._recent[0][0] < now - QUEUE_SECONDS:
                self._recent_bytes -= self._recent.popleft()[1]

    def rewind(self) -> None:
        """Repeat the unacknowledged pieces, for a new data channel."""
        self._transmitted = 0


@dataclass(slots=True)
class _IncompleteMessage:
    count: int
    pieces: dict[int, bytes] = field(default_factory=dict)


class StreamReceiver:
    """Assembler of a peer's messages. The owner slows the peer down by not taking acknowledgements."""

    def __init__(self, max_message_bytes: int) -> None:
        self.max_message_bytes = max_message_bytes
        self.owes_acknowledgement = False
        self._next_piece = 0
        self._window_bytes = self._window_pieces = 0
        """Payload and number of the pieces since the last acknowledgement."""
        self._partial = BytesIO()
        """Beginning of the current reliable message. `getvalue` copies nothing, so a large message costs no pause."""
        self._incomplete: dict[int, _IncompleteMessage] = {}

    @property
    def is_acknowledgement_urgent(self) -> bool:
        return self._window_bytes >= WINDOW_BYTES // 4 or self._window_pieces >= WINDOW_PIECES // 4

    def take_acknowledgement(self) -> bytes:
        """Return the frame that acknowledges all pieces so far, which opens the peer's window."""
        self.owes_acknowledgement, self._window_bytes, self._window_pieces = False, 0, 0
        return NUMBERED.pack(ACKNOWLEDGEMENT, self._next_piece)

    def receive(self, frame: bytes) -> str | bytes | None:
        """Return the message that a frame completes, if any. Ignore unknown kinds of frames.

        Raise ChannelError, whose message is meant for the peer, too. The refused piece is never acknowledged.
        """
        kind = frame[0] if frame else None
        if kind not in (MORE, LAST_BYTES, LAST_TEXT, LOSSY_BYTES, LOSSY_TEXT):
            return None
        header = LOSSY if kind in (LOSSY_BYTES, LOSSY_TEXT) else NUMBERED
        if not 0 <= len(frame) - header.size <= PIECE_BYTES:
            raise _malformed(f"a piece needs a header and at most {PIECE_BYTES} bytes of payload")
        piece, (_, *numbers) = frame[header.size :], header.unpack_from(frame)
        if header is LOSSY:
            payload = self._add_lossy(piece, *numbers)
        else:
            payload = self._add_reliable(piece, *numbers, is_last=kind != MORE)
        is_text = kind in (LAST_TEXT, LOSSY_TEXT)
        return payload.decode(errors="replace") if is_text and payload is not None else payload

    def _add_reliable(self, piece: bytes, number: int, *, is_last: bool) -> bytes | None:
        self.owes_acknowledgement = True
        if behind := (self._next_piece - number) % _MODULUS:
            if behind > WINDOW_PIECES:
                raise _malformed(f"piece {number} has arrived in place of piece {self._next_piece}")
            return None
        self._window_bytes += len(piece)
        self._window_pieces += 1
        if self._window_bytes > WINDOW_BYTES or self._window_pieces > WINDOW_PIECES:
            raise _malformed(WINDOW_EXCEEDED)
        self._check_size(self._partial.tell() + len(piece))
        self._next_piece = (number + 1) % _MODULUS
        self._partial.write(piece)
        if not is_last:
            return None
        whole, self._partial = self._partial, BytesIO()
        return whole.getvalue()

    def _add_lossy(self, piece: bytes, number: int, index: int, count: int) -> bytes | None:
        self._check_size((count - 1) * PIECE_BYTES + (len(piece) if index == count - 1 else 1))
        incomplete = self._incomplete
        message = incomplete.setdefault(number, _IncompleteMessage(count))
        if index >= count or count != message.count:
            raise _malformed(f"an unreliable message of {message.count} pieces has no piece {index} of {count}")
        message.pieces[index] = piece
        if len(message.pieces) == count:
            del incomplete[number]
            return b"".join(message.pieces[index] for index in range(count))
        # Together, the incomplete messages take no more memory than the largest message.
        allowed = _piece_count(max(self.max_message_bytes, WINDOW_BYTES))
        while len(incomplete) > MAX_INCOMPLETE or sum(len(other.pieces) for other in incomplete.values()) > allowed:
            del incomplete[next(iter(incomplete))]
        return None

    def _check_size(self, size: int) -> None:
        if size > self.max_message_bytes:
            raise ChannelError(
                "too_large", f"a message exceeds the receiver's max_message_bytes ({self.max_message_bytes})"
            )


def _malformed(message: str) -> ChannelError:
    return ChannelError("protocol_error", message)


def _piece_count(size: int) -> int:
    return max(1, -(-size // PIECE_BYTES))
