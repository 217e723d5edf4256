"""Filter between a video receiver's buffer and its decoder, which keeps damaged pictures from applications and recordings."""

import math
import time
from collections.abc import Callable

import av
from aiortc.codecs.base import Decoder
from aiortc.jitterbuffer import JitterFrame
from av.frame import Frame

from palaver.rtc import payloads
from palaver.rtc.encoded import ENCODED_ONLY, PassthroughDecoder, is_key_frame
from palaver.rtc.video_reorder_buffer import KEY_FRAME_REQUEST_SECONDS, AssembledFrame


class KeyFrameGate(Decoder):
    """Decoder that drops the frames between a loss and the next key frame, and passes all other frames to `decoder`.

    While it waits, the gate raises an error at intervals, which makes aiortc request a key frame.
    """

    def __init__(self, codec: str, decoder: Decoder, clock: Callable[[], float] = time.monotonic) -> None:
        self._codec = codec
        self._decoder = decoder
        self._clock = clock
        self._is_waiting = isinstance(decoder, PassthroughDecoder)  # a real decoder finds the start of a stream itself
        self._requested_at = -math.inf

    def decode(self, encoded_frame: JitterFrame) -> list[Frame]:
        if isinstance(encoded_frame, AssembledFrame) and encoded_frame.follows_loss:
            self._is_waiting = True
            self._requested_at = self._clock()  # by the buffer
        if not encoded_frame.data:  # FFmpeg would take an empty frame for the end of the stream
            return []
        data = self._bitstream(encoded_frame)
        if data is None:
            self._is_waiting = True
        elif not self._is_waiting or is_key_frame(self._codec, data):
            self._is_waiting = False
            return self._decoder.decode(JitterFrame(data, encoded_frame.timestamp))
        if self._clock() - self._requested_at < KEY_FRAME_REQUEST_SECONDS:
            return []
        self._requested_at = self._clock()
        raise av.error.InvalidDataError(0, "waiting for a key frame")

    def _bitstream(self, frame: JitterFrame) -> bytes | None:
        """Return the frame as its codec defines it, or None if its start is missing.

        H.264 marks no start, but the rest of a key frame lacks the sequence parameters, which `is_key_frame` requires.
        """
        if self._codec == "VP8" and isinstance(frame, AssembledFrame):
            starts_frame = frame.first_payload[0] & 0x17 == 0x10  # start of partition 0 (RFC 7741 § 4.2)
            return frame.data if starts_frame else None
        try:
            return payloads.assemble(self._codec, frame.data) if self._codec in ENCODED_ONLY else frame.data
        except ValueError:
            return None
