"""Cost of many small calls at one node: audio calls of two on one to four media threads, and video calls of four with TLS.

    make bench-small-calls               # the video calls; prints the table
    make bench-small-calls ARGS=--write  # and puts it into docs/load-testing.md
    make bench-small-calls ARGS=--all    # also the audio calls

Real peer connections communicate over loopback: all threads of the nodes on one core, and the callers on the other.
"""

import asyncio
import os
import sys
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, ExitStack, suppress
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

import uvloop

from benches.common.loaded_node import PROGRAM, LoadedNode, print_progress
from benches.common.page import (
    Row,
    Section,
    add_part_options,
    check_bars,
    describe_origin,
    options,
    report,
)
from benches.common.pairs import LOAD_CORE
from benches.common.ratio import Ratio
from benches.media.compare_media import CALLERS, KIB, VIDEO_BITRATE
from benches.media.media_callers import Callers, PacketCounts
from benches.media.media_doors import LOOPBACK, NATIVE, PalaverSignaling
from benches.media.media_floor import AUDIO_PACKETS_PER_SECOND, FRAMES, AudioCallsFloor, packets_per_frame
from benches.program import require_arrival
from palaver.cli.bench.load_test import raise_file_limit
from palaver.cli.bench.server_process import ServerProcess

BUSIEST_THREAD_BARS: Final = {2: (60, 55), 4: (35, 30)}
"""Bar and goal for the busiest thread's share of the work in percent, by the number of threads."""
BATCH_MICROS: Final = 2_000
"""Interval at which a media thread with many connections starts its turns, in microseconds."""
LAYERS: Final = {"360p": (1, 500_000), "720p": (2, 1_700_000)}
"""Simulcast layers that the participants of video calls receive, each with its index and its bitrate at the callers."""
WARM_UP_SECONDS: Final = 0.5


class BenchSize(NamedTuple):
    audio_calls: int = 100
    video_calls: int = 12
    rounds: int = 5
    seconds: float = 2.0
    is_strict: bool = True
    """Whether a measurement fails if packets are lost. Otherwise any arrival suffices."""


QUICK: Final = BenchSize(4, 2, 1, 0.5, is_strict=False)


def media_thread_seconds(pid: int) -> list[float]:
    """Return the processor time that each media thread of a process has used."""
    seconds = []
    for thread in sorted(Path(f"/proc/{pid}/task").iterdir()):
        with suppress(FileNotFoundError, ProcessLookupError):  # an unrelated thread has ended
            if (thread / "comm").read_text().startswith("palaver-media"):
                seconds.append(int((thread / "schedstat").read_text().split()[0]) / 1e9)
    return seconds


class Sample(NamedTuple):
    """Work of a node during some seconds."""

    seconds: float
    process_seconds: float
    thread_seconds: list[float]
    """CPU time of each media thread."""
    packets: PacketCounts

    @property
    def packet_micros(self) -> float:
        return sum(self.thread_seconds) / (self.packets.got + self.packets.voices) * 1e6

    def require_audio(self, tracks: int, *, is_strict: bool) -> None:
        """Raise WorkMissing unless the packets of this many received audio tracks have arrived."""
        expected = tracks * AUDIO_PACKETS_PER_SECOND * self.seconds
        require_arrival("audio packets", self.packets.voices, expected, is_strict=is_strict)

    def require_video(self, tracks: int, bitrate: int, *, is_strict: bool) -> None:
        """Raise WorkMissing unless the packets of this many received videos with this bitrate have arrived."""
        expected = tracks * FRAMES * packets_per_frame(bitrate) * self.seconds
        require_arrival("video packets", self.packets.got, expected, is_strict=is_strict)


class CallingNode:
    """Node with TLS and its callers. Each participant has one connection to send and one to receive."""

    def __init__(self, stack: AsyncExitStack, program: Path, threads: int, palaver: Path = PROGRAM) -> None:
        self._stack = stack
        self._node = LoadedNode(
            stack.enter_context(ExitStack()), *NATIVE, "--set", f"media.threads={threads}", tls=True, program=palaver
        )
        self.process = ServerProcess(self._node.pid)
        self.callers = stack.enter_context(Callers(program, LOOPBACK))
        self._receivers: dict[int, PalaverSignaling] = {}
        """Signaling of each receiving connection, by its number."""

    async def add_calls(self, count: int, people: int, *kinds: str) -> None:
        node = self._node
        for _ in range(count):
            first = len(self._receivers)
            room = f"call-{first}"
            token = partial(node.token, room=room, role="participant")
            signaling = PalaverSignaling(self._stack, self.callers, node.url, node.pid, token, room)
            signaling.tls = node.client_tls
            for person in range(first, first + people):
                await signaling.send(2 * person, *kinds)
            for person in range(first, first + people):
                await (await signaling.participant(2 * person)).call("roomInfo")  # the reply follows all producers
                await signaling.receive(2 * person + 1)
                self._receivers[2 * person + 1] = signaling
        await self.callers.wait_for_connections(2 * len(self._receivers))

    async def show_layer(self, layer: int) -> None:
        """Send video, and wait until all participants receive this simulcast layer."""
        for caller, signaling in self._receivers.items():
            await signaling.prefer_layer(caller, layer)
        self.callers.ask("send", VIDEO_BITRATE)
        await self.callers.wait_until(
            lambda: all(each.received_layers(caller) == {layer} for caller, each in self._receivers.items()),
            f"layer {layer} at all participants",
        )

    async def sample(self, seconds: float) -> Sample:
        await asyncio.sleep(WARM_UP_SECONDS)
        self.callers.report()
        began, process, threads = time.monotonic(), self.process.cpu_seconds(), media_thread_seconds(self._node.pid)
        await asyncio.sleep(seconds)
        used = [after - before for before, after in zip(threads, media_thread_seconds(self._node.pid), strict=True)]
        process_after = self.process.cpu_seconds()
        assert process is not None and process_after is not None, "the node's threads have just been read"
        return Sample(time.monotonic() - began, process_after - process, used, self.callers.report())


def cost_row(what: str, ours: list[float], name: str, theirs: list[float], bars: tuple[float, float] | None) -> Row:
    ratio = Ratio(ours, theirs)
    baseline = f"{name}: {median(theirs):.1f} µs"
    return Row(what, f"{median(ours):.1f} µs", baseline, str(ratio), check_bars(ratio.value, bars))


async def audio_calls(stack: AsyncExitStack, program: Path, size: BenchSize) -> AsyncIterator[Row]:
    """Measure nodes with one, two and four threads and the kernel's floor in turns."""
    nodes = {threads: CallingNode(stack, program, threads) for threads in (1, *BUSIEST_THREAD_BARS)}
    floors = {micros: AudioCallsFloor(stack, program, 2 * size.audio_calls, micros) for micros in (0, BATCH_MICROS)}
    for node in nodes.values():
        await node.add_calls(size.audio_calls, 2, "audio")
    samples: dict[int, list[Sample]] = {threads: [] for threads in nodes}
    floor_costs: dict[int, list[float]] = {micros: [] for micros in floors}
    for _ in range(size.rounds):
        for threads, node in nodes.items():
            node.callers.ask("send", VIDEO_BITRATE)
            sample = await node.sample(size.seconds)
            sample.require_audio(2 * size.audio_calls, is_strict=size.is_strict)
            samples[threads].append(sample)
            node.callers.ask("send", 0)
        for micros, floor in floors.items():
            floor_costs[micros].append(await floor.burst(size.seconds, is_strict=size.is_strict))
    costs = {threads: [sample.packet_micros for sample in samples[threads]] for threads in nodes}
    what = f"CPU per packet, {size.audio_calls} audio calls of two"
    yield cost_row(what, costs[1], "kernel floor", floor_costs[0], (1.8, 1.4))
    yield cost_row(what, costs[1], "kernel floor in batches", floor_costs[BATCH_MICROS], None)
    yield Row("… latency between the callers, p99", f"{median(each.packets.p99 for each in samples[1]) * 1e3:.1f} ms")
    for threads, bars in BUSIEST_THREAD_BARS.items():
        yield cost_row(f"… on {threads} threads", costs[threads], "one thread", costs[1], (1.2, 1.05))
        share = 100 * median(max(each.thread_seconds) / sum(each.thread_seconds) for each in samples[threads])
        yield Row(f"… share of the busiest of {threads} threads", f"{share:.0f} %", check=check_bars(share, bars))


async def video_calls(stack: AsyncExitStack, program: Path, size: BenchSize) -> AsyncIterator[Row]:
    """Measure the whole process of a node whose participants send three simulcast layers and audio."""
    node, people = CallingNode(stack, program, 1), 4 * size.video_calls
    empty = node.process.memory() or 0
    await node.add_calls(size.video_calls, 4, "layers", "audio")
    for name, (layer, bitrate) in LAYERS.items():
        await node.show_layer(layer)
        sample = await node.sample(size.rounds * size.seconds)
        sample.require_audio(3 * people, is_strict=size.is_strict)
        sample.require_video(3 * people, bitrate, is_strict=size.is_strict)
        person_seconds = people * sample.seconds
        up, down = (8 * count / person_seconds / 1e6 for count in (sample.packets.bytes_up, sample.packets.bytes_down))
        memory = ((node.process.memory() or 0) - empty) / people / KIB**2
        cores = f"{100 * sample.process_seconds / person_seconds:.2f} % of a core"
        figure = f"{cores}, {memory:.1f} MiB, {up:.2f} Mbit/s in, {down:.2f} Mbit/s out"
        yield Row(f"person in a video call of four, {name}", figure)


PARTS: Final = {"audio": audio_calls, "video": video_calls}
PUBLISHED: Final = ["video"]


async def measure(program: Path, size: BenchSize, parts: list[str]) -> list[Row]:
    rows = []
    for part in parts:
        async with AsyncExitStack() as stack:
            async for row in PARTS[part](stack, program, size):
                print_progress(" | ".join(row.cells))
                rows.append(row)
    return rows


def main() -> int:
    parser = options("Measure the cost of many small calls.")
    add_part_options(parser, PARTS, PUBLISHED)
    parser.add_argument("--callers", type=Path, default=CALLERS, help="path of the program that runs the callers")
    chosen = parser.parse_args()
    size = QUICK if chosen.quick else BenchSize()
    os.sched_setaffinity(0, {LOAD_CORE})
    raise_file_limit(20 * size.audio_calls)
    rows = uvloop.run(measure(chosen.callers, size, chosen.parts))
    section = Section("small-calls", describe_origin("bench-small-calls"), rows)
    return report(section, chosen, is_complete=chosen.parts == PUBLISHED)


if __name__ == "__main__":
    sys.exit(main())
