"""Measurements of poor_senders.py: the conditions of a leg, the figures of a call, and the scheduling of simultaneous calls."""

import asyncio
import json
import math
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, redirect_stdout
from io import StringIO
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Final, NamedTuple

from playwright.async_api import Error as BrowserError

from benches.common.loaded_node import print_progress
from benches.networks.impaired_calls import Sample
from benches.networks.impaired_legs import HostPair, LegTestbed, Route
from benches.networks.impaired_senders import SENDERS
from benches.networks.poor_networks import FREEZE_SECONDS, SETTLE_SECONDS, Figures, read_cpu_ticks

SPEECH_LEAD_SECONDS: Final = 20
"""Time under a lasting impairment before speech is measured. Chromium needs that long to turn Opus FEC on or off."""
MIN_CONGESTED_KBIT: Final = 50
"""Lowest rate of a congested leg, which is also its rate for speech."""
CALLS_PER_CORE: Final = 2.5
RATED_SENDER, RATED_CONDITION = "simulcast", "loss15"


class Phase(NamedTuple):
    """State of a leg. `forward` and `backward` are the arguments of `HostPair.impair`."""

    seconds: float
    forward: Mapping[str, float]
    backward: Mapping[str, float] | None = None
    is_congested: bool = False
    """Whether the leg carries only half of the bitrate that arrived on the good link."""


class Condition(NamedTuple):
    title: str
    phases: Sequence[Phase]

    @property
    def is_lasting(self) -> bool:
        """Whether the leg stays the same. Lasting conditions share a call, because each is harsher than the one before."""
        return len(self.phases) == 1


CONDITIONS: Final = {
    "clean": Condition("no loss", [Phase(15, {})]),
    "reordering": Condition("a tenth of the packets 30 ms late", [Phase(15, {"late": 10, "late_ms": 30})]),
    "loss1": Condition("1 % loss", [Phase(15, {"loss": 1})]),
    "loss5": Condition("5 % loss", [Phase(15, {"loss": 5})]),
    "twoway5": Condition("5 % loss each way", [Phase(15, {"loss": 5}, {"loss": 5})]),
    "burst5": Condition("5 % loss in bursts", [Phase(15, {"loss": 5, "burst_ms": 20})]),
    "loss15": Condition("15 % loss", [Phase(25, {"loss": 15})]),  # includes a whole interval of the rating
    "dropouts": Condition(
        "two dropouts of 1.5 s in 15 s", 2 * [Phase(1.5, {"loss": 100}, {"loss": 100}), Phase(6, {})]
    ),
    "congestion": Condition("half the bitrate for 10 of 20 s", [Phase(10, {}, is_congested=True), Phase(10, {})]),
}


class Case(NamedTuple):
    sender: str
    route: Route
    condition: str


class Call(NamedTuple):
    sender: str
    route: Route
    conditions: tuple[str, ...]
    run: int
    """Number of the run, which is also the seed of the bursts of loss."""

    def __str__(self) -> str:
        return f"{self.sender}, {self.route}, run {self.run}"


Results = dict[Call, dict[str, Figures]]
"""Figures by call and condition."""


def plan_calls(cases: Sequence[Case], runs: int) -> list[Call]:
    """Return the calls that measure each case `runs` times."""
    series: dict[tuple[str, Route, str], list[str]] = {}
    for sender, route, condition in sorted(set(cases), key=lambda case: ([*CONDITIONS].index(case.condition), case)):
        name = "lasting" if CONDITIONS[condition].is_lasting else condition
        series.setdefault((sender, route, name), []).append(condition)
    return [
        Call(sender, route, tuple(conditions), run)
        for run in range(1, runs + 1)
        for (sender, route, _), conditions in series.items()
    ]


def compute_figures(before: Sample, after: Sample) -> Figures:
    """Return the figures of the time between two samples."""
    seconds = after.time - before.time
    frames = sorted(frame for video in after.videos for frame in video if before.time < frame[0] <= after.time)
    gaps = [end - begin for begin, end in pairwise([before.time, *(at for at, _ in frames), after.time])]
    figures = {"video_kbit": (after.video_bytes - before.video_bytes) / 125 / seconds}
    if any(after.videos):
        figures["frozen_percent"] = 100 * sum(gap for gap in gaps if gap > FREEZE_SECONDS) / seconds
        figures["frame_rate"] = len(frames) / seconds
        figures["longest_gap_ms"] = 1000 * max(gaps)
    if frames:
        figures["height"] = fmean(height for _, height in frames)
        figures["buffer_ms"] = 1000 * (after.buffered_seconds - before.buffered_seconds) / len(frames)
    if after.audio_packets:
        played = after.played_samples - before.played_samples
        concealed = after.concealed_samples - before.concealed_samples
        figures["concealed_percent"] = 100 * concealed / played if played > 0 else 100
    return figures


async def measure_call(testbed: LegTestbed, pair: HostPair, call: Call, scale: float) -> dict[str, Figures]:
    """Run one call, and return its figures by condition. `scale` is a factor for the durations. Raise WorkMissing."""
    sender = SENDERS[call.sender]
    figures: dict[str, Figures] = {}
    async with testbed.call(pair, sender, call.route) as running:
        first = await running.sample()
        await asyncio.sleep(scale * SETTLE_SECONDS)
        congested_kbit = max(MIN_CONGESTED_KBIT, compute_figures(first, await running.sample())["video_kbit"] / 2)

        async def run_phase(phase: Phase) -> None:
            limit = {"kbit": congested_kbit} if phase.is_congested else {}
            pair.impair(call.route, {**phase.forward, **limit, "seed": call.run}, phase.backward)
            await asyncio.sleep(scale * phase.seconds)

        for name in call.conditions:
            condition = CONDITIONS[name]
            if condition.is_lasting and not sender.has_video:
                await run_phase(condition.phases[0]._replace(seconds=SPEECH_LEAD_SECONDS))
            before, (idle_before, total_before) = await running.sample(), read_cpu_ticks()
            for phase in condition.phases:
                await run_phase(phase)
            after, (idle, total) = await running.sample(), read_cpu_ticks()
            testbed.check_route(running.room, call.route)
            figures[name] = compute_figures(before, after)
            figures[name]["busy_percent"] = 100 - 100 * (idle - idle_before) / (total - total_before)
    if call.sender == RATED_SENDER and RATED_CONDITION in figures and call.route != "direct":
        ratings = await testbed.read_ratings(running.room)
        figures[RATED_CONDITION] |= {f"{identity}_is_poor": float(is_poor) for identity, is_poor in ratings.items()}
    return figures


class CallRunner:
    """Runs as many calls at once as fit into a budget of CPU time, and collects the figures of those that succeed."""

    def __init__(self, cores: float, scale: float, file: Path | None) -> None:
        """Load the results of earlier runs from `file`, which also gets the new ones."""
        self._cores = cores
        self._scale = scale
        self._file = file
        self.results: Results = {}
        for line in file.read_text().splitlines() if file and file.exists() else ():
            (sender, route, conditions, run), figures = json.loads(line)
            self.results[Call(sender, route, tuple(conditions), run)] = figures

    def measure(self, calls: Sequence[Call]) -> list[Call]:
        """Run the calls that have no result yet, and return the failed ones."""
        for has_pipes in (False, True):
            if missing := [call for call in calls if call not in self.results and (call.route == "pipe") == has_pipes]:
                with redirect_stdout(StringIO()):  # hides what the nodes print at their end
                    asyncio.run(self._run_all(missing, has_pipes))
        return [call for call in calls if call not in self.results]

    async def _run_all(self, calls: Sequence[Call], has_pipes: bool) -> None:
        waiting = sorted(calls, key=lambda call: -SENDERS[call.sender].cores)  # cheap calls fill the remaining budget
        running: dict[asyncio.Task[None], tuple[Call, HostPair]] = {}
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
            testbed = LegTestbed(stack)
            await testbed.start(min(len(calls), math.ceil(CALLS_PER_CORE * self._cores)), has_pipes=has_pipes)
            free_pairs = list(testbed.pairs)
            while waiting:
                spare = self._cores - sum(SENDERS[call.sender].cores for call, _ in running.values())
                fitting = [call for call in waiting if not running or SENDERS[call.sender].cores <= round(spare, 2)]
                if fitting and free_pairs:
                    call, pair = fitting[0], free_pairs.pop()
                    waiting.remove(call)
                    running[group.create_task(self._run(testbed, pair, call))] = call, pair
                else:
                    ended, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
                    free_pairs += [running.pop(task)[1] for task in ended]

    async def _run(self, testbed: LegTestbed, pair: HostPair, call: Call) -> None:
        try:
            self.results[call] = await measure_call(testbed, pair, call, self._scale)
        except (OSError, BrowserError) as error:
            print_progress(f"{call} failed: {error!r}")
            return
        for condition, figures in self.results[call].items():
            print_progress(f"{call}, {condition}: " + ", ".join(f"{key} {value:.1f}" for key, value in figures.items()))
        if self._file is not None:
            with self._file.open("a") as lines:
                print(json.dumps([call, self.results[call]]), file=lines)
