"""Comparison of a node with Centrifugo and with LiveKit's server, with the same clients and in alternating rounds.

    make bench-servers                                      # prints the table
    make bench-servers ARGS=--write                         # and puts it into docs/benchmarks/
    make bench-servers ARGS="--only rooms-of-4 --short"     # one part, with fewer rounds
    make bench-servers EARLIER=../old/.venv/bin/python      # adds an earlier release, and the parts that the manual omits

Centrifugo is built from its Go module unless it is on the PATH. LiveKit's server is measured only if `livekit-server` is on the
PATH. The program exits with 1 if a server refuses a request, or if a message, event or track does not arrive.
"""

import argparse
import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

import uvloop

from benches.calls.call_setup import PROTOCOLS, fill, in_turns, measured_node
from benches.calls.small_calls import CallingNode
from benches.common.loaded_node import PROGRAM, print_progress
from benches.common.page import Section, describe_origin, options, report
from benches.common.pairs import LOAD_CORE
from benches.media.compare_media import CALLERS, KIB, VIDEO_BITRATE
from benches.media.media_floor import AudioCallsFloor
from benches.program import WorkMissing, reason_of
from benches.servers.rival_servers import isolated_network
from benches.servers.server_figures import EARLIER, PALAVER, Figure
from benches.servers.server_turns import (
    CALLERS_PER_SECOND,
    CROWD_PAUSE_MS,
    LEAVES_PER_SECOND,
    LIVEKIT,
    SET_UP_PAUSE_MS,
    Contenders,
    warm_up_rooms,
)
from palaver.cli.bench.load_test import raise_file_limit

FLOOR: Final = "kernel floor"
CROWD: Final = 8
JOINS_IN_FLIGHT: Final = 64
MICROS, MILLIS, SECONDS = "{:,.1f} µs", "{:,.1f} ms", "{:.2f} s"


class Effort(NamedTuple):
    starts: int = 3
    """Number of starts of the servers with rooms, because memory can only be measured in a new process."""
    bursts: int = 4
    """Number of turns of each server per start and figure. The people join and leave in this many groups."""
    burst_ms: int = 500
    scale: float = 1
    """Factor for the number of rooms and calls."""
    call_rounds: int = 4
    crowd_rounds: int = 10
    loop_rounds: int = 20

    def scaled(self, count: float) -> int:
        return max(1, round(count * self.scale))


SHORT: Final = Effort(starts=1, call_rounds=1, crowd_rounds=3, loop_rounds=6)
QUICK: Final = Effort(starts=1, bursts=1, burst_ms=100, scale=0.02, call_rounds=1, crowd_rounds=1, loop_rounds=1)


class RoomLoad(NamedTuple):
    size: int
    rooms: int
    messages_per_second: int
    """Rate for the CPU time of a message, which uses a fraction of a core."""
    join_bars: tuple[float, float] | None
    message_bars: tuple[float, float]
    leave_bars: tuple[float, float] | None


SMALL_ROOMS: Final = RoomLoad(4, 500, 2_000, join_bars=(0.8, 0.6), message_bars=(0.6, 0.4), leave_bars=(1.0, 0.6))
LARGE_ROOMS: Final = RoomLoad(50, 20, 400, join_bars=None, message_bars=(0.55, 0.4), leave_bars=None)
LOOP_BARS: Final = {"palaver": (0.65, 0.3), "livekit": (0.55, 0.3), "livekit-two": (0.55, 0.3)}
FLOOR_BARS: Final = (1.9, 1.4)


class Comparison:
    """One run of the benchmark. Each public method measures a part."""

    def __init__(self, chosen: argparse.Namespace) -> None:
        self._effort = QUICK if chosen.quick else SHORT if chosen.short else Effort()
        self._callers: Path = chosen.callers
        self._pythons: dict[str, Path] = {PALAVER: Path(sys.executable)}
        if chosen.earlier:
            self._pythons[EARLIER] = chosen.earlier.absolute()
        self._nodes = {name: python.with_name(PROGRAM.name) for name, python in self._pythons.items()}
        self.servers = Contenders(self._nodes)

    def rooms(self, load: RoomLoad) -> list[Figure]:
        effort, turns = self._effort, self.servers.with_rooms()
        group = effort.scaled(load.rooms / effort.bursts)
        with isolated_network():
            for _ in range(effort.starts):
                with turns.started():
                    warm_up_rooms(turns)
                    for _ in range(effort.bursts):
                        turns.run(join=("join", group, load.size, JOINS_IN_FLIGHT))
                    for _ in range(effort.bursts):
                        turns.run(message=("send", effort.burst_ms, load.messages_per_second))
                    for _ in range(effort.bursts):
                        turns.run(leave=("leave", group, LEAVES_PER_SECOND))
        memory = {
            name: [
                sum(growth[first : first + effort.bursts]) / effort.bursts
                for first in range(0, len(growth), effort.bursts)
            ]
            for name, growth in turns.values("join", lambda step: step.memory / step.units / KIB).items()
        }
        rooms = f"rooms of {load.size}"
        published = partial(Figure, is_published=load is LARGE_ROOMS)
        # The manual has all figures of rooms of four from `make bench`, which also measures leaves and memory.
        unpublished = partial(Figure, is_published=False)
        return [
            published(f"CPU per join, {rooms}", MICROS, turns.cpu_micros("join"), load.join_bars),
            published(f"CPU per message, {rooms}", MICROS, turns.cpu_micros("message"), load.message_bars),
            unpublished(f"CPU per leave, {rooms}", MICROS, turns.cpu_micros("leave"), load.leave_bars),
            unpublished(f"memory per session, {rooms}", "{:.1f} KiB", memory, earlier_bars=(1.05, 1)),
        ]

    def calls(self) -> list[Figure]:
        with self.servers.with_calls() as turns:
            for _ in range(self._effort.call_rounds):
                join = ("join", self._effort.scaled(5), 4, CALLERS_PER_SECOND, SET_UP_PAUSE_MS)
                turns.run(join=join, play=("play", 4 * self._effort.burst_ms), leave=("leave",))
        loop = turns.values("join", lambda step: step.main_thread_cpu[0] / step.units * 1e3)
        what = "CPU per person to set up calls of four"
        return [
            Figure(what, MILLIS, turns.values("join", lambda step: step.cpu / step.units * 1e3)),
            Figure("… of which on the event loop", MILLIS, {name: loop[name] for name in loop if name != LIVEKIT}),
            Figure("CPU per packet in calls of four", MICROS, turns.cpu_micros("play")),
        ]

    def crowd(self) -> list[Figure]:
        with self.servers.with_calls() as turns:
            for _ in range(self._effort.crowd_rounds):
                turns.run(join=("join", 1, CROWD, CALLERS_PER_SECOND, CROWD_PAUSE_MS), leave=("leave",))
        typical = turns.values("join", lambda step: median(step.reply["connectSeconds"]) * 1e3)
        slowest = turns.values("join", lambda step: max(step.reply["connectSeconds"]) * 1e3)
        complete = turns.values("join", lambda step: step.seconds)
        received = turns.values("join", lambda step: step.reply["signalingBytes"] / step.units / KIB)
        return [
            Figure("eight people: typical time to connect", "{:,.0f} ms", typical),
            Figure("eight people: worst time to connect", "{:,.0f} ms", slowest, summary=max),
            Figure("eight people: typical time until all tracks", SECONDS, complete),
            Figure("eight people: worst time until all tracks", SECONDS, complete, summary=max),
            Figure("eight people: signaling that each receives", "{:,.0f} KiB", received),
        ]

    def loop(self) -> list[Figure]:
        """Measure the event loop's time for the calls of four of `make bench-calls`."""
        figures = []
        with ExitStack() as stack:
            nodes = [stack.enter_context(measured_node(str(python))) for python in self._pythons.values()]
            for protocol, title in PROTOCOLS.items():
                results = in_turns(nodes, self._effort.loop_rounds, partial(fill, protocol=protocol, size=4))
                millis = {}
                for name, costs in zip(self._pythons, results, strict=True):
                    if isinstance(costs, str):
                        raise WorkMissing(f"{name}: {costs}")
                    millis[name] = [cost.loop * 1e3 for cost in costs]
                what = f"event loop for a call of four: {title}"
                figures.append(Figure(what, MILLIS, millis, earlier_bars=LOOP_BARS[protocol], is_published=False))
        return figures

    def floor(self) -> list[Figure]:
        """Measure the audio calls of `make bench-small-calls` on one media thread."""
        calls, seconds = self._effort.scaled(100), 4 * self._effort.burst_ms / 1000
        is_strict = self._effort is not QUICK

        async def measure() -> dict[str, list[float]]:
            async with AsyncExitStack() as stack:
                nodes = {name: CallingNode(stack, self._callers, 1, palaver) for name, palaver in self._nodes.items()}
                floor = AudioCallsFloor(stack, self._callers, 2 * calls, 0)
                for node in nodes.values():
                    await node.add_calls(calls, 2, "audio")
                costs: dict[str, list[float]] = {name: [] for name in (*nodes, FLOOR)}
                for turn in range(self._effort.call_rounds):
                    for name, node in [*nodes.items()][:: -1 if turn % 2 else 1]:
                        node.callers.ask("send", VIDEO_BITRATE)
                        sample = await node.sample(seconds)
                        sample.require_audio(2 * calls, is_strict=is_strict)
                        costs[name].append(sample.packet_micros)
                        node.callers.ask("send", 0)
                    costs[FLOOR].append(await floor.burst(seconds, is_strict=is_strict))
                return costs

        with ExitStack() as stack:
            stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
            os.sched_setaffinity(0, {LOAD_CORE})
            costs = uvloop.run(measure())
        return [Figure(f"CPU per packet, {calls} audio calls of two", MICROS, costs, FLOOR_BARS, is_published=False)]


PARTS: Final[dict[str, Callable[[Comparison], Sequence[Figure]]]] = {
    "rooms-of-4": partial(Comparison.rooms, load=SMALL_ROOMS),
    "rooms-of-50": partial(Comparison.rooms, load=LARGE_ROOMS),
    "calls": Comparison.calls,
    "crowd": Comparison.crowd,
    "loop": Comparison.loop,
    "floor": Comparison.floor,
}
PUBLISHED_PARTS: Final = ("rooms-of-50", "calls", "crowd")
"""Parts that run by default. The manual has the figures of the others from other benchmarks."""


def main() -> int:
    parser = options("Compare a node with Centrifugo and with LiveKit's server.")
    parser.add_argument("--only", nargs="+", choices=PARTS, help="measure only these parts")
    parser.add_argument("--short", action="store_true", help="measure the full load in fewer rounds")
    parser.add_argument(
        "--earlier", type=Path, metavar="PYTHON", help="Python of an earlier release, which takes turns"
    )
    parser.add_argument("--callers", type=Path, default=CALLERS, help="path of the callers of the part `floor`")
    chosen = parser.parse_args()
    raise_file_limit(10_000)
    comparison, has_failed = Comparison(chosen), False
    figures: list[Figure] = []
    for part in chosen.only or (PARTS if chosen.earlier else PUBLISHED_PARTS):
        began = time.monotonic()
        try:
            figures += PARTS[part](comparison)
            print_progress(f"{part} took {time.monotonic() - began:.0f} s")
        except OSError as error:
            has_failed = True
            comparison.servers.notes.append(f"The part `{part}` was not measured: {reason_of(error)}.")
            print_progress(comparison.servers.notes[-1])
    rows = [row for figure in figures for row in figure.rows()]
    origin = " ".join([describe_origin("bench-servers"), *comparison.servers.versions])
    notes = "\n\n".join(filter(None, [*comparison.servers.notes, str(comparison.servers.skipped)]))
    is_complete = not (chosen.only or chosen.short or has_failed)
    status = report(Section("servers", origin, rows, notes), chosen, is_complete=is_complete)
    return 1 if has_failed else status


if __name__ == "__main__":
    sys.exit(main())
