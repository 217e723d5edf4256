"""Table `poor` of real_networks.py: what a viewer hears and sees on a lossy or congested link, at a node and at LiveKit's server.

A call runs on a good link until all videos have their best layer. Then the link towards the viewer is impaired, and some
scenarios also measure the recovery afterwards. LiveKit's server is measured only if `livekit-server` is on the PATH.
"""

import argparse
import asyncio
import json
import math
import os
import shutil
import sys
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, redirect_stdout
from io import StringIO
from itertools import pairwise
from pathlib import Path
from statistics import fmean, median
from typing import Final, NamedTuple

from playwright.async_api import Error as BrowserError

from benches.common.loaded_node import print_progress
from benches.common.page import Check, Section, check_condition, describe_origin, report
from benches.networks.impaired_calls import (
    PICTURE_SCALE,
    ClientName,
    Download,
    Layer,
    Sample,
    Sampler,
    Testbed,
    Video,
    ViewerHost,
)
from benches.program import WorkMissing
from benches.servers.rival_servers import module_version

START_SECONDS: Final = 30.0
"""Time within which all media of a call must arrive on the good link."""
SETTLE_SECONDS: Final = 5.0
"""Time between the arrival of the best layers and the impairment."""
FREEZE_SECONDS: Final = 0.3
"""Shortest gap between two frames that counts as frozen. The lowest temporal layer has gaps of 0.2 s."""
FULL_RATE_SECONDS: Final = 2.0
"""Time for which a video must have its best layer and `FULL_RATE_SHARE` of its frames to count as complete."""
FULL_RATE_SHARE: Final = 0.65
"""Share of the frames that only all temporal layers together exceed."""
MAX_BUSY_PERCENT: Final = 80
"""Use of the machine's processors during a call above which delays of the programs may distort the figures."""

# The bitrates are livekit-client's defaults for 720 lines.
LAYERS: Final = (Layer(180, 160, 1_000, 5_000), Layer(360, 450, 2_812, 14_000), Layer(720, 1_700, 10_625, 45_000))
CAMERA: Final = Video("camera", LAYERS)
SMALL_CAMERA: Final = Video("camera", LAYERS[:2])
TILE: Final = Video("camera", LAYERS[:1])
SLIDES: Final = Video("screen", (Layer(540, 20, 125, 40_000), Layer(1080, 50, 312, 120_000)), 5, 30)

Figures = dict[str, float]


class Link(NamedTuple):
    """One direction of a viewer's link, as the arguments of `ShapedLink.shape_towards`."""

    delay_ms: float = 20
    kbit: float = 10_000
    queue_ms: float = 300
    loss: float = 0
    burst_ms: float = 0


class Figure(NamedTuple):
    """Row of the table. `key` names a figure of `measure_call`, and the bars apply to the columns of a node."""

    label: str
    key: str
    form: str
    at_most: float | None = None
    at_least: float | None = None


class Scenario(NamedTuple):
    good: Link
    impairment: Mapping[str, float]
    """Fields of `good` that change in the direction towards the viewer."""
    figures: Sequence[Figure]
    videos: Sequence[Video] = (CAMERA,)
    seconds: float = 20
    recovery_seconds: float = 0
    """Longest wait for the best layers after the impairment."""
    has_download: bool = False
    has_python_viewer: bool = False


class Column(NamedTuple):
    title: str
    client: ClientName
    is_at_livekit: bool = False


COLUMNS: Final = {
    "palaver": Column("Palaver", "palaver"),
    "door": Column("livekit-client at Palaver", "livekit"),
    "livekit": Column("livekit-client at LiveKit", "livekit", is_at_livekit=True),
}
_DISTANT: Final = Link(delay_ms=50)
_VIDEO_UNDER_LOSS: Final = (
    Figure("… video, kbit/s", "video_kbit", ",.0f", at_least=1200),
    Figure("… frozen, seconds", "frozen_seconds", ".1f", at_most=3),
)
SCENARIOS: Final = {
    "recovery": Scenario(
        Link(),
        {"kbit": 300},
        [Figure("Python client, eight cameras, after 8 s at 300 kbit/s: all back, seconds", "back_seconds", ".1f", 20)],
        videos=(TILE,) * 8,
        seconds=8,
        recovery_seconds=60,
        has_python_viewer=True,
    ),
    "drop": Scenario(
        Link(kbit=3000),
        {"kbit": 300},
        [
            Figure("From 3 Mbit/s to 300 kbit/s for 15 s: frozen, seconds", "frozen_seconds", ".1f", at_most=1),
            Figure("… speech concealed, %", "concealed_percent", ".1f"),
            Figure("… best layer back, seconds", "back_seconds", ".1f", at_most=6),
        ],
        seconds=15,
        recovery_seconds=25,
    ),
    "burst5": Scenario(
        _DISTANT,
        {"loss": 5, "burst_ms": 20},
        [Figure("5 % loss in bursts: speech concealed, %", "concealed_percent", ".1f", 1.5), *_VIDEO_UNDER_LOSS],
    ),
    "burst15": Scenario(
        _DISTANT,
        {"loss": 15, "burst_ms": 20},
        [Figure("15 % loss in bursts: speech concealed, %", "concealed_percent", ".1f", 5), *_VIDEO_UNDER_LOSS],
    ),
    "random15": Scenario(
        _DISTANT,
        {"loss": 15},
        [Figure("15 % random loss: speech concealed, %", "concealed_percent", ".1f"), *_VIDEO_UNDER_LOSS],
    ),
    "download": Scenario(
        Link(kbit=5000, queue_ms=500),
        {},
        [
            Figure("Beside a download on 5 Mbit/s: video, kbit/s", "video_kbit", ",.0f", at_least=1000),
            Figure("… frozen, seconds", "frozen_seconds", ".1f"),
            Figure("… the download's share of the link, %", "download_percent", ".0f"),
        ],
        has_download=True,
    ),
    "slides": Scenario(
        Link(kbit=3000),
        {"kbit": 1000},
        [
            Figure("Slides and two cameras on 1 Mbit/s: slides sharp, % of the time", "sharp_percent", ".0f", None, 80),
            Figure("… longest freeze of the slides, seconds", "screen_freeze_seconds", ".1f"),
            Figure("… cameras, frames per second", "frame_rate", ".0f"),
        ],
        videos=(SLIDES, SMALL_CAMERA, SMALL_CAMERA),
    ),
}
PUBLISHED_SCENARIOS: Final = ["drop", "burst15"]
PUBLISHED_COLUMNS: Final = ["palaver", "livekit"]


class Call(NamedTuple):
    scenario: str
    column: str
    run: int
    """Number of the run, which is also the seed of the bursts of loss."""


class ComparedRow(NamedTuple):
    cells: Sequence[str]
    check: Check
    is_published: bool = True


class ReceivedVideo(NamedTuple):
    """Published video with the time and height of each frame that the viewer got."""

    source: Video
    frames: Sequence[tuple[float, int]]

    def is_best(self, height: int) -> bool:
        return len(self.source.layers) == 1 or height * PICTURE_SCALE == self.source.layers[-1].height

    def list_gaps(self, begin: float, end: float) -> list[float]:
        times = [begin, *(at for at, _ in self.frames if begin < at < end), end]
        return [after - before for before, after in pairwise(times)]

    def sum_best_seconds(self, begin: float, end: float) -> float:
        """Return for how long the latest frame was one of the best layer."""
        spans = pairwise([*self.frames, (end, 0)])
        return sum(
            max(0, min(until, end) - max(at, begin)) for (at, height), (until, _) in spans if self.is_best(height)
        )

    def find_completion(self, since: float) -> float:
        """Return the seconds from `since` until the best layer plays at its full frame rate, or infinity."""
        times = [at for at, height in self.frames if at >= since and self.is_best(height)]
        frames = int(FULL_RATE_SHARE * FULL_RATE_SECONDS * self.source.frame_rate)
        windows = zip(times, times[frames:], strict=False)
        return next((first - since for first, last in windows if last - first < FULL_RATE_SECONDS), math.inf)


def match_videos(sources: Sequence[Video], sample: Sample) -> list[ReceivedVideo]:
    """Pair each source with its frames. Cameras of one call are alike, and a screen is recognized by its heights."""
    screen_heights = {layer.height // PICTURE_SCALE for layer in SLIDES.layers}
    playing = [frames for frames in sample.videos if frames]
    screens = (frames for frames in playing if frames[0][1] in screen_heights)
    cameras = (frames for frames in playing if frames[0][1] not in screen_heights)
    return [ReceivedVideo(source, next(screens if source is SLIDES else cameras, [])) for source in sources]


async def wait_for_best_layers(sources: Sequence[Video], sample: Sampler, since: float, limit: float) -> float:
    """Return the seconds from `since` until all videos are complete, or infinity if that takes longer than `limit`."""
    while True:
        await asyncio.sleep(1)
        latest = await sample()
        seconds = max(video.find_completion(since) for video in match_videos(sources, latest))
        if seconds <= limit:
            return seconds
        if latest.time > since + limit + FULL_RATE_SECONDS:
            return math.inf


def compute_figures(scenario: Scenario, before: Sample, after: Sample) -> Figures:
    """Return the figures of the time between two samples. Raise WorkMissing if speech or video did not arrive."""
    begin, end = before.time, after.time
    if after.audio_packets <= before.audio_packets or after.played_samples <= before.played_samples:
        raise WorkMissing("no speech arrived during the impairment")
    if after.video_bytes <= before.video_bytes:
        raise WorkMissing("no video arrived during the impairment")
    videos = match_videos(scenario.videos, after)
    camera_gaps = [video.list_gaps(begin, end) for video in videos if video.source is not SLIDES]
    concealed = after.concealed_samples - before.concealed_samples
    figures = {
        "concealed_percent": 100 * concealed / (after.played_samples - before.played_samples),
        "video_kbit": (after.video_bytes - before.video_bytes) / 125 / (end - begin),
        "frozen_seconds": fmean(sum(gap for gap in gaps if gap > FREEZE_SECONDS) for gaps in camera_gaps),
        "frame_rate": fmean(len(gaps) - 1 for gaps in camera_gaps) / (end - begin),
        "sharp_percent": 100 * videos[0].sum_best_seconds(begin, end) / (end - begin),
    }
    if videos[0].source is SLIDES:
        figures["screen_freeze_seconds"] = max(videos[0].list_gaps(begin, end))
    return figures


def read_cpu_ticks() -> tuple[int, int]:
    """Return the idle time and the total time of all processors."""
    ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)


async def measure_download(download: Download, seconds: float) -> float:
    """Run a download for some time, and return its rate in kbit/s. Raise WorkMissing if nothing arrived."""
    try:
        await asyncio.wait_for(download.run(), seconds)
    except TimeoutError:
        if download.received_bytes:
            return download.received_bytes / 125 / seconds
    raise WorkMissing("the download did not run")


async def measure_call(testbed: Testbed, host: ViewerHost, call: Call, scale: float) -> Figures:
    """Run one call, and return its figures. `scale` is a factor for the durations. Raise WorkMissing."""
    scenario, column = SCENARIOS[call.scenario], COLUMNS[call.column]
    good = scenario.good._asdict()
    for end in ("near", "far"):
        host.link.shape_towards(end, **good)
    client = "python" if scenario.has_python_viewer else column.client
    figures: Figures = {}
    async with testbed.call(host, client, scenario.videos, is_at_livekit=column.is_at_livekit) as sample_viewer:

        async def sample() -> Sample:
            if not column.is_at_livekit:
                testbed.check_node_load()
            return await sample_viewer()

        if await wait_for_best_layers(scenario.videos, sample_viewer, time.time(), START_SECONDS) == math.inf:
            heights = [dict(Counter(height for _, height in frames)) for frames in (await sample()).videos]
            raise WorkMissing(f"no best layers after {START_SECONDS:g} s on the good link; frames by height: {heights}")
        await asyncio.sleep(scale * SETTLE_SECONDS)
        before, (idle_before, total_before) = await sample(), read_cpu_ticks()
        host.link.shape_towards("near", **{**good, **scenario.impairment}, seed=call.run)
        if scenario.has_download:
            kbit = await measure_download(Download(testbed.network, host.number), scale * scenario.seconds)
            figures["download_percent"] = 100 * kbit / scenario.good.kbit
        else:
            await asyncio.sleep(scale * scenario.seconds)
        host.link.shape_towards("near", **good)
        after, (idle, total) = await sample(), read_cpu_ticks()
        if not scenario.has_python_viewer:
            figures |= compute_figures(scenario, before, after)
        if limit := scale * scenario.recovery_seconds:
            figures["back_seconds"] = await wait_for_best_layers(scenario.videos, sample, after.time, limit)
    return figures | {"busy_percent": 100 - 100 * (idle - idle_before) / (total - total_before)}


async def measure_calls(
    calls: Sequence[Call], livekit: Path | None, scale: float, parallel: int, file: Path | None
) -> dict[Call, Figures]:
    """Return the figures of the calls that succeed, and append them to `file`. Each host runs one call at a time."""
    results: dict[Call, Figures] = {}
    waiting = iter(calls)

    async def run_calls(host: ViewerHost, delay: float) -> None:
        await asyncio.sleep(delay)  # a call needs the most CPU time at its start
        for call in waiting:
            name = f"{call.scenario}, {call.column}, run {call.run}"
            try:
                results[call] = figures = await measure_call(testbed, host, call, scale)
            except (OSError, BrowserError) as error:
                print_progress(f"{name} failed: {error!r}")
                continue
            print_progress(f"{name}: " + ", ".join(f"{key} {value:.1f}" for key, value in figures.items()))
            if file is not None:
                with file.open("a") as lines:
                    print(json.dumps([call, figures]), file=lines)

    with redirect_stdout(StringIO()):  # hides what the node prints at its end
        async with AsyncExitStack() as stack:
            testbed = Testbed(stack)
            await testbed.start(min(parallel, len(calls)), livekit)
            await asyncio.gather(*(run_calls(host, 2 * index) for index, host in enumerate(testbed.hosts)))
    return results


def build_row(scenario: str, figure: Figure, calls: Sequence[Call], results: Mapping[Call, Figures]) -> ComparedRow:
    """Return the medians of a figure in all columns. A cell says "failed" if one of its calls has no result."""
    cells, at_node = [figure.label], []
    for name, column in COLUMNS.items():
        runs = [call for call in calls if (call.scenario, call.column) == (scenario, name)]
        if not runs or any(call not in results for call in runs):
            cells.append("failed" if runs else "")
            continue
        value = median(results[call][figure.key] for call in runs)
        cells.append(
            f"over {SCENARIOS[scenario].recovery_seconds:g}" if value == math.inf else f"{value:{figure.form}}"
        )
        if not column.is_at_livekit:
            at_node.append(value)
    if at_node and figure.at_most is not None:
        return ComparedRow(cells, check_condition(f"≤ {figure.at_most:g}", max(at_node) <= figure.at_most))
    if at_node and figure.at_least is not None:
        return ComparedRow(cells, check_condition(f"≥ {figure.at_least:g}", min(at_node) >= figure.at_least))
    return ComparedRow(cells, Check())


def describe_load(results: Sequence[Figures]) -> str:
    busy = [figures["busy_percent"] for figures in results]
    text = f"The processors were {fmean(busy):.0f} % busy."
    if overloaded := sum(percent > MAX_BUSY_PERCENT for percent in busy):
        text += f" **{overloaded} of {len(busy)} calls had more than {MAX_BUSY_PERCENT} %, which may distort their figures.**"
    return text


def add_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("options of the table poor")
    group.add_argument("--runs", type=int, default=3, help="calls for each median (default: 3)")
    group.add_argument(
        "--parallel",
        type=int,
        default=3 * len(os.sched_getaffinity(0)) // 2,
        help="calls at once (default: 3 for two cores)",
    )
    group.add_argument(
        "--results", type=Path, metavar="FILE", help="save each call's figures, and skip the calls that the file has"
    )


def report_calls(scenarios: Sequence[str], columns: Sequence[str], scale: float, chosen: argparse.Namespace) -> int:
    """Measure and report these rows and columns, and return the exit status. No columns mean those of the manual."""
    program = shutil.which("livekit-server")
    if program is None and "livekit" in columns:
        sys.exit("bench-networks: `livekit-server` is not on the PATH")
    available = [name for name in PUBLISHED_COLUMNS if program or not COLUMNS[name].is_at_livekit]
    runs = 1 if chosen.quick else chosen.runs
    calls = [
        Call(scenario, column, run)
        for scenario in scenarios
        for run in range(1, runs + 1)
        for column in columns or available
        if column == "palaver" or not SCENARIOS[scenario].has_python_viewer
    ]
    if not calls or chosen.parallel < 1:
        sys.exit("bench-networks: --only, --runs and --parallel leave no call to measure")
    livekit = Path(program).absolute() if program and any(call.column == "livekit" for call in calls) else None
    file = None if chosen.quick else chosen.results
    saved = map(json.loads, file.read_text().splitlines() if file and file.exists() else ())
    results = {Call(*call): figures for call, figures in saved if Call(*call) in calls}
    if missing := [call for call in calls if call not in results]:
        results |= asyncio.run(measure_calls(missing, livekit, scale, chosen.parallel, file))
    if failed := [call for call in calls if call not in results]:  # one call should not cost the whole table
        results |= asyncio.run(measure_calls(failed, livekit, scale, chosen.parallel, file))
    rows = [build_row(name, figure, calls, results) for name in scenarios for figure in SCENARIOS[name].figures]
    notes = [f"Calls for each median: {runs}. Calls at once: {min(chosen.parallel, len(calls))}."]
    if failed:
        titles = Counter(COLUMNS[call.column].title for call in failed)
        notes += [f"Failed and repeated calls of {title}: {number}." for title, number in titles.items()]
    if results:
        notes.append(describe_load(list(results.values())))
    if livekit:
        notes.append(f"LiveKit {module_version(livekit)}.")
    elif program is None:
        notes.append("Left out: LiveKit's server, because `livekit-server` is not on the PATH.")
    head = ("", *(column.title for column in COLUMNS.values()))
    section = Section("poor-networks", describe_origin("bench-networks"), rows, " ".join(notes), head)
    has_failed = len(results) < len(calls)
    is_whole_table = scenarios == PUBLISHED_SCENARIOS and set(columns or available) == set(available)
    status = report(section, chosen, is_complete=is_whole_table and not has_failed)
    return 1 if has_failed else status
