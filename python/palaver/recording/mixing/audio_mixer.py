"""Sum of the audio of several streams, with a limiter against clipping."""

from collections.abc import Iterator, Sequence
from fractions import Fraction
from typing import Any, Final, Literal

from av import AudioFrame
from av.error import BlockingIOError, EOFError
from av.filter import Graph

from palaver.recording.mixing.audio_decoder import RATE, SAMPLE_BYTES

Side = Literal["left", "right"]

PANS: Final[dict[Side, str]] = {"left": "stereo|c0=0.5*c0+0.5*c1", "right": "stereo|c1=0.5*c0+0.5*c1"}
"""Arguments of FFmpeg's filter `pan` that move both channels to one side."""
TIME_BASE: Final = Fraction(1, RATE)
LEVEL_STEP: Final = 97
"""Distance of the samples from which a level is estimated. A prime number, so that a tone is not sampled at one phase."""


class _Filter:
    """FFmpeg audio filter with a fixed number of stereo inputs."""

    def __init__(self, inputs: int, name: str, arguments: str) -> None:
        self._graph: Any = Graph()
        self._graph.threads = 1
        self._inputs = [
            self._graph.add_abuffer(format="flt", sample_rate=RATE, layout="stereo", time_base=TIME_BASE)
            for _ in range(inputs)
        ]
        node = self._graph.add(name, arguments)
        for index, source in enumerate(self._inputs):
            source.link_to(node, 0, index)
        self._output: Any = self._graph.add("abuffersink")
        self._graph.link_nodes(node, self._graph.add("aformat", "sample_fmts=flt"), self._output)
        self._graph.configure()
        self._position = 0

    def process(self, frames: Sequence[AudioFrame | None]) -> Iterator[AudioFrame]:
        """Give each input a frame of the same length, or None at the end, and yield the output."""
        for source, frame in zip(self._inputs, frames, strict=True):
            if frame is not None:
                frame.pts, frame.time_base = self._position, TIME_BASE
            source.push(frame)
        self._position += frames[0].samples if frames[0] else 0
        while True:
            try:
                yield self._output.pull()
            except BlockingIOError, EOFError:
                return


class AudioMixer:
    """Mixer of consecutive blocks of audio. Each voice keeps its volume, however many participants there are."""

    def __init__(self) -> None:
        self._adders: dict[int, _Filter] = {}
        """Filters that add their inputs, by the number of inputs."""
        self._panners = {side: _Filter(1, "pan", arguments) for side, arguments in PANS.items()}
        self._limiter = _Filter(1, "alimiter", "limit=0.95:level=false:latency=true")

    def mix(self, blocks: Sequence[tuple[bytearray, Side | None]], samples: int) -> Iterator[AudioFrame]:
        """Yield the sum of blocks that each have `samples` samples, or silence. A block with a side is heard only there."""
        frames: list[AudioFrame] = []
        for block, side in blocks or [(bytearray(samples * SAMPLE_BYTES), None)]:
            frames += self._panners[side].process([_frame(block)]) if side else [_frame(block)]
        if (count := len(frames)) > 1:
            if count not in self._adders:
                self._adders[count] = _Filter(count, "amix", f"inputs={count}:normalize=false")
            frames = [*self._adders[count].process(frames)]
        for frame in frames:
            yield from self._limiter.process([frame])

    def flush(self) -> Iterator[AudioFrame]:
        """Yield the audio that the limiter still holds."""
        return self._limiter.process([None])


def level(block: bytearray) -> float:
    """Return the approximate mean amplitude of a block, where 1 is full scale."""
    samples = memoryview(block).cast("f")[::LEVEL_STEP]
    return sum(map(abs, samples)) / len(samples)


def _frame(block: bytearray) -> AudioFrame:
    frame = AudioFrame("flt", "stereo", len(block) // SAMPLE_BYTES)
    frame.sample_rate = RATE
    (plane,) = frame.planes
    plane.update(bytes(block).ljust(plane.buffer_size, b"\0"))
    return frame
