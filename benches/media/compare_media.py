"""Comparison of the native media engine with pion, Janus and the kernel's floor: cost of packets, receivers and meetings.

    make bench-media                        # some minutes; prints the table
    make bench-media ARGS="--write"         # and puts it into docs/benchmarks/
    make bench-media ARGS=--all             # also the parts that the manual leaves out
    make bench-media ARGS="--only meeting"  # one part
    make bench-media ARGS=--quick           # checks that the parts run, on a busy machine too

Real servers and peer connections communicate over loopback: servers on core 0, all callers on core 1. Callers use almost no
processor time where a server may use both cores. To add a part, write a function below and add its name to `PARTS`.
"""

import asyncio
import os
import sys
import time
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager, AsyncExitStack, ExitStack, nullcontext
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

import uvloop

from benches.common.loaded_node import PROGRAM, LoadedNode, print_progress
from benches.common.page import (
    ROOT,
    Row,
    Section,
    add_part_options,
    check_bars,
    describe_origin,
    options,
    report,
    row_with_verdict,
)
from benches.common.pairs import LOAD_CORE
from benches.common.ratio import Ratio, format_ratio
from benches.common.server import SERVER_CORE
from benches.media.media_callers import Callers, ReceivedVideo, Refused, dropped_datagrams
from benches.media.media_deaths import kill_home, kill_media_node, kill_media_server, kill_owner
from benches.media.media_doors import LOOPBACK, NATIVE, RIVALS, ROOM, MediaSignaling, PalaverSignaling, Rival, install
from benches.media.media_floor import KernelFloor
from benches.media.media_pages import change_layers
from benches.program import MIN_ARRIVED, Skipped, WorkMissing
from harness.browsers.browser import chromium_path
from harness.suite.uses import require
from palaver.cli.bench.load_test import raise_file_limit
from palaver.cli.bench.server_process import ServerProcess

CALLERS: Final = ROOT / "target" / "release" / "palaver-callers"
OURS: Final = "palaver"
VIDEO_BITRATE: Final = 1_000_000
"""Bitrate of a video, in bits per second."""
TILE_BITRATE: Final = 250_000
"""Bitrate of one of many videos on a screen, in bits per second."""
MAX_BITRATE: Final = 200_000_000
"""Maximum bitrate to all receivers together, in bits per second. The callers' core cannot handle more."""
OVERLOAD_BITRATES: Final = (6_000_000, 9_000_000, 12_000_000, 15_000_000, 18_000_000)
"""Bitrates of a video for hundreds of receivers, in bits per second: the first exceeds what one core can forward, the last what
two cores can. Far higher bitrates would slow down both servers.
"""
RISE_SECONDS: Final = 1.0
"""Time that a server has to adapt to a new bitrate before a measurement, in seconds."""
STALE_SECONDS: Final = 1.2
"""Time after which no packet of an overloaded server is still queued, in seconds."""
FILES_PER_RECEIVER: Final = 12
"""Open files that are allowed for each receiver of the largest room. The servers and the callers inherit the limit."""
MAX_CONNECTING: Final = 8
"""Maximum number of callers that connect at the same time."""
SETTLE_SECONDS: Final = 3.0
"""Time that a server has to finish its work for new connections, in seconds."""
KIB: Final = 1024
WIDE, NARROW = 3_000_000, 500_000
SCREENS: Final = 10
"""Number of receivers that change their layers at the same time."""
TOP_LAYER: Final = 2
"""Index of the highest of three simulcast layers."""


class BenchSize(NamedTuple):
    """Number of callers and duration in seconds of each measurement."""

    receivers: tuple[int, ...] = (10, 100)
    audience: int = 500
    """Number of receivers in the largest room."""
    people: tuple[int, ...] = (15, 25)
    """Numbers of participants in a meeting."""
    rounds: int = 4
    warm_up: float = 0.3
    burst: float = 1.0
    idle: float = 4.0
    meeting: float = 4.0
    narrow: float = 12.0
    switches: int = 1_000
    kills: int = 3
    is_strict: bool = True
    """Whether a measurement fails if Palaver or the floor loses packets. Otherwise any arrival suffices."""


QUICK: Final = BenchSize(
    (2,),
    20,
    (5, 10),
    rounds=1,
    burst=0.5,
    idle=0.5,
    meeting=1.0,
    narrow=2.0,
    switches=50,
    kills=1,
    is_strict=False,
)


class BurstResult(NamedTuple):
    cost: float
    """Processor time of the server for each packet that arrived, in microseconds."""
    cores: float
    """Number of cores that the server used on average."""
    arrived: float
    """Share of the expected video packets that arrived."""
    p99: float
    """99th percentile of the latency between callers, in seconds."""


class MediaServer:
    """Media server and its callers, which only send during bursts."""

    def __init__(self, callers: Callers, door: MediaSignaling) -> None:
        self.callers, self.door = callers, door
        self.server = ServerProcess(door.pid)
        self.receivers = 0

    async def connect_receivers(self, receivers: int) -> None:
        """Connect callers until `receivers` of them receive the video of caller 0."""
        if not self.receivers:
            await self.door.send(0, "video")
            await self.callers.wait_for_connections(1)
        numbers = iter(range(self.receivers, receivers))

        async def enter() -> None:
            for number in numbers:
                await self.door.receive(2 * number + 3)

        await asyncio.gather(*(enter() for _ in range(MAX_CONNECTING)))
        await self.callers.wait_for_connections(1 + receivers)
        self.receivers = receivers

    async def flood(self, rate: int, seconds: float) -> float:
        """Return the packets per second that reach the receivers while more is sent than the server can forward.

        The kernel drops the packets at the receivers' sockets, see `deafen`.
        """
        self.callers.ask("send", rate)
        await asyncio.sleep(RISE_SECONDS)
        began, before = time.monotonic(), dropped_datagrams()
        await asyncio.sleep(seconds)
        passed = (dropped_datagrams() - before) / (time.monotonic() - began)
        self.callers.ask("send", 0)
        await asyncio.sleep(STALE_SECONDS)
        return passed

    async def start_meeting(self, people: int) -> None:
        """Let `people` participants each send video and audio and receive all others."""
        await asyncio.gather(*(self.door.send(2 * each, "video", "audio") for each in range(people)))
        await self.callers.wait_for_connections(people)
        for each in range(people):
            await self.door.receive(2 * each + 1)
        await self.callers.wait_for_connections(2 * people)

    async def burst(self, seconds: float, warm_up: float, receivers: int, rate: int) -> BurstResult:
        """Let all senders send for some seconds, and measure the server. Each packet goes to `receivers` callers."""
        self.callers.ask("send", rate)
        await asyncio.sleep(warm_up)
        self.callers.report()
        began, before = time.monotonic(), self._cpu()
        await asyncio.sleep(seconds)
        used, lasted, found = self._cpu() - before, time.monotonic() - began, self.callers.report()
        self.callers.ask("send", 0)
        arrived = found.got / max(1, found.sent * receivers)
        return BurstResult(used / max(1, found.got + found.voices) * 1e6, used / lasted, arrived, found.p99)

    async def idle(self, seconds: float) -> float:
        """Return the number of cores that the server uses while no caller sends."""
        began, before = time.monotonic(), self._cpu()
        await asyncio.sleep(seconds)
        return (self._cpu() - before) / (time.monotonic() - began)

    def memory(self) -> int:
        return self.server.memory() or 0

    def _cpu(self) -> float:
        used = self.server.cpu_seconds()
        if used is None:
            raise Refused("the server has ended")
        return used


class Bench:
    """Context of all parts: the callers' program, the extent of the measurements, and the skipped parts with the reasons."""

    def __init__(self, program: Path, extent: BenchSize, rivals: Mapping[str, Rival] = RIVALS) -> None:
        self.program, self.extent, self.rivals = program, extent, rivals
        self.skipped = Skipped()
        self.earlier: Path | None = None
        """Python of an earlier release to compare with."""

    def start_palaver(
        self, stack: AsyncExitStack, cores: Collection[int] = (SERVER_CORE,), program: Path = PROGRAM
    ) -> MediaServer:
        node = LoadedNode(stack.enter_context(ExitStack()), *NATIVE, cores=cores, program=program)
        callers = stack.enter_context(Callers(self.program, LOOPBACK))
        door = PalaverSignaling(
            stack, callers, node.url, node.pid, partial(node.token, room=ROOM, role="participant"), ROOM
        )
        return MediaServer(callers, door)

    def start_server(self, stack: AsyncExitStack, name: str) -> MediaServer:
        """Start palaver or a rival. Raise OSError if the rival cannot be installed."""
        if name == OURS:
            return self.start_palaver(stack)
        rival = self.rivals[name]
        install(rival)
        callers = stack.enter_context(Callers(self.program, rival.address()))
        return MediaServer(callers, rival.door(stack, callers))

    def unless_rival_fails(self, name: str, what: str) -> AbstractContextManager[object]:
        """Return a context that skips the measurement `what` if a rival cannot be installed or started."""
        return nullcontext() if name == OURS else self.skipped.unless_possible(what)


# --- one video, many receivers ---


async def receivers(bench: Bench) -> AsyncIterator[Row]:
    """Measure the cost of forwarding. Servers take turns in short bursts, so that a slow phase of the machine affects all."""
    async with AsyncExitStack() as stack:
        sides = {}
        for name in (OURS, *bench.rivals):
            with bench.unless_rival_fails(name, name):
                sides[name] = bench.start_server(stack, name)
        for size in bench.extent.receivers:
            for side in sides.values():
                await side.connect_receivers(size)
            for row in cost_rows(size, *await take_turns(bench, sides, size)):
                yield row


async def earlier_release(bench: Bench, python: Path) -> AsyncIterator[Row]:
    """Compare the cost of forwarding with an earlier release, by turns. With one receiver, the cost of receiving counts most."""
    extent = bench.extent
    async with AsyncExitStack() as stack:
        sides = [bench.start_palaver(stack, program=program) for program in (PROGRAM, python.with_name("palaver"))]
        for size in (1, 3, *extent.receivers):
            costs: dict[MediaServer, list[float]] = {side: [] for side in sides}
            for side in sides:
                await side.connect_receivers(size)
            for side in (*sides, *reversed(sides)) * extent.rounds:
                costs[side].append((await side.burst(extent.burst, extent.warm_up, size, VIDEO_BITRATE)).cost)
            now, before = costs.values()
            baseline = f"earlier release: {median(before):.1f} µs"
            yield Row(f"CPU per packet, {size} receivers", f"{median(now):.1f} µs", baseline, str(Ratio(now, before)))


async def audience(bench: Bench) -> AsyncIterator[Row]:
    """Measure forwarding, memory and idle time with hundreds of receivers, which one core of a rival cannot serve."""
    few, size = bench.extent.receivers[0], bench.extent.audience
    async with AsyncExitStack() as stack:
        side = bench.start_palaver(stack)
        await side.connect_receivers(few)
        await side.burst(bench.extent.burst, bench.extent.warm_up, few, VIDEO_BITRATE)
        small = side.memory()
        await side.connect_receivers(size)
        await asyncio.sleep(SETTLE_SECONDS)
        idle = 100 * await side.idle(bench.extent.idle)  # before the bursts, which can leave a backlog
        bursts, floors = await take_turns(bench, {OURS: side}, size)
        memory = (side.memory() - small) / (size - few) / KIB
    for row in cost_rows(size, bursts, floors):
        yield row
    yield row_with_verdict("… memory per receiver", memory, ",.0f", 150, 90, " KiB")
    yield row_with_verdict("… share of a core while nobody sends", idle, ".1f", 3, 1, " %")


async def take_turns(
    bench: Bench, sides: Mapping[str, MediaServer], size: int
) -> tuple[dict[str, list[BurstResult]], list[float]]:
    """Send bursts through each server and the kernel's floor in turns. Return the bursts by server, and the floor's costs."""
    bursts: dict[str, list[BurstResult]] = {name: [] for name in sides}
    rate = min(VIDEO_BITRATE, MAX_BITRATE // size)
    floors = []
    async with AsyncExitStack() as stack:
        floor = KernelFloor(stack, bench.program, size, rate)
        for _ in range(bench.extent.rounds):
            for name, side in sides.items():
                bursts[name].append(await side.burst(bench.extent.burst, bench.extent.warm_up, size, rate))
            floors.append(await floor.burst(bench.extent.burst, is_strict=bench.extent.is_strict))
    for name, own in bursts.items():
        require_packets(f"{name} with {size} receivers", own, is_strict=name == OURS and bench.extent.is_strict)
    return bursts, floors


def arrived_share(bursts: list[BurstResult]) -> float:
    return median(burst.arrived for burst in bursts)


def require_packets(what: str, bursts: list[BurstResult], *, is_strict: bool) -> None:
    """Raise WorkMissing if no video has arrived, or if a strict check finds less than `MIN_ARRIVED` of it."""
    if not (share := arrived_share(bursts)) or (is_strict and share < MIN_ARRIVED):
        raise WorkMissing(f"{what}: only {share:.0%} of the packets arrived")


def cost_rows(size: int, bursts: Mapping[str, list[BurstResult]], floors: list[float]) -> Iterator[Row]:
    """Compare the cost of a packet with the floor and with each rival. The bars apply from 100 receivers on.

    The row of a rival that one core cannot serve has the share of the packets that arrived, and neither cost nor ratio.
    """
    ours = [burst.cost for burst in bursts[OURS]]
    row = Row(f"CPU per packet, {size} receivers", f"{median(ours):.1f} µs{describe_loss(bursts[OURS])}")

    def beside(name: str, costs: list[float], loss: str, bars: tuple[float, float]) -> Row:
        ratio = Ratio(ours, costs)
        baseline = f"{name}: {median(costs):.1f} µs{loss}"
        check = check_bars(ratio.value, bars if size >= 100 else None)
        return row._replace(baseline=baseline, ratio=str(ratio), check=check)

    yield beside("kernel floor", floors, "", (2.0, 1.5))
    for name, theirs in bursts.items():
        if name == OURS:
            continue
        if (share := arrived_share(theirs)) < MIN_ARRIVED:
            yield row._replace(baseline=f"{name}: only {share:.0%} arrived")
        else:
            yield beside(name, [burst.cost for burst in theirs], describe_loss(theirs), RIVALS[name].bars)


def describe_loss(bursts: list[BurstResult]) -> str:
    arrived = arrived_share(bursts)
    return f", {arrived:.0%} arrived" if arrived < 0.99 else ""


# --- one room, two cores ---


async def cores(bench: Bench) -> AsyncIterator[Row]:
    """Compare a room on two cores with one on a single core.

    The kernel drops the packets at the receivers' sockets, because reading them would take more processor time than forwarding.
    """
    size = bench.extent.audience
    async with AsyncExitStack() as stack:
        sides = [bench.start_palaver(stack, allowed) for allowed in ((SERVER_CORE,), (SERVER_CORE, LOAD_CORE))]
        for side in sides:
            await side.connect_receivers(size)
            for number in range(size):
                side.callers.ask("deafen", 2 * number + 3)
        passed: dict[tuple[MediaServer, int], list[float]] = {
            (side, rate): [] for side in sides for rate in OVERLOAD_BITRATES
        }
        for _ in range(bench.extent.rounds):
            for rate in OVERLOAD_BITRATES:
                for side in sides:
                    passed[side, rate].append(await side.flood(rate, bench.extent.burst))
    one, two = (max(median(passed[side, rate]) for rate in OVERLOAD_BITRATES) for side in sides)
    if not (one and two):
        raise WorkMissing("no packet reached the sockets of the receivers")
    what, check = f"packets a second to {size} receivers, two cores", check_bars(two / one, (1.6, 1.8))
    yield Row(what, f"{round(two, -3):,.0f}", f"one core: {round(one, -3):,.0f}", format_ratio(two / one), check)


# --- a meeting ---


async def meeting(bench: Bench) -> AsyncIterator[Row]:
    """Find the largest meeting that one core can handle."""
    fits = 0
    for people in bench.extent.people:
        async with AsyncExitStack() as stack:
            side = bench.start_palaver(stack)
            await side.start_meeting(people)
            found = await side.burst(bench.extent.meeting, 1.0, people - 1, TILE_BITRATE)
        require_packets(f"meeting of {people}", [found], is_strict=bench.extent.is_strict)
        load = f"{found.cores:.0%} of a core, {found.arrived:.1%} arrived, p99 {found.p99 * 1e3:.0f} ms"
        yield Row(f"meeting of {people}", load)
        if found.arrived < 0.99 or found.cores > 0.95:
            break
        fits = people
    yield row_with_verdict("largest of these meetings on one core", fits, "d", 15, 25)


# --- low bandwidth ---


async def narrow(bench: Bench) -> AsyncIterator[Row]:
    """Measure how a receiver of three simulcast layers adapts when the bandwidth falls from 3 to 0.5 Mbit/s and rises again."""
    async with AsyncExitStack() as stack:
        side = bench.start_palaver(stack)
        await side.door.send(0, "layers")
        await side.callers.wait_for_connections(1)
        await side.door.receive(3)
        await side.callers.wait_for_connections(2)
        side.callers.ask("send", VIDEO_BITRATE)

        async def top(seconds: float) -> ReceivedVideo:
            """Wait for the highest layer at full bandwidth."""
            side.callers.ask("narrow", 3, WIDE)
            await side.callers.wait_until(lambda: side.callers.watch(3).best == TOP_LAYER, "the largest layer", seconds)
            return side.callers.watch(3)

        await top(30)
        side.callers.ask("narrow", 3, NARROW)
        await asyncio.sleep(bench.extent.narrow)
        low = side.callers.watch(3)
        back = await top(30)
    freeze = max(low.freeze, back.freeze)
    yield row_with_verdict("bandwidth of 3 → 0.5 → 3 Mbit/s: longest freeze, s", freeze, ".2f", 0.5, 0.3)
    yield row_with_verdict("… until the highest layer is back, s", back.best_after, ".1f", 10, 5)


# --- layers in a browser ---


async def switches(bench: Bench) -> AsyncIterator[Row]:
    """Count the freezes that Chromium reports while its receivers change between two layers."""
    if chromium_path() is None:
        bench.skipped["switches"] = "there is no Chromium"
        return
    receivers, times = SCREENS, bench.extent.switches // SCREENS
    async with AsyncExitStack() as stack:
        node = LoadedNode(stack.enter_context(ExitStack()), *NATIVE, "--set", "http.demo=true")
        # Chromium inherits the cores. Encoders and ten decoders that restart together on one core would cause freezes themselves.
        stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, {SERVER_CORE, LOAD_CORE})
        freezes = await change_layers(node, stack, receivers, times)
    what = f"{receivers * times:,} changes of layer in Chromium: freezes"
    yield row_with_verdict(what, freezes, "d", 0, 0)


# --- a node is killed ---


async def killed(bench: Bench) -> AsyncIterator[Row]:
    """Kill the owner of a room, and its media node. The worst of several kills counts."""
    owners = [await kill_owner(bench.program) for _ in range(bench.extent.kills)]
    yield row_with_verdict("owner killed: frames lost", max(s.missed for s in owners), "d", 0, 0)
    yield row_with_verdict("… longest freeze", max(s.freeze for s in owners), ".2f", 1, 0.5, " s")
    freeze = max([await kill_media_node() for _ in range(bench.extent.kills)])
    yield row_with_verdict("media node killed: longest freeze", freeze, ".2f", 2, 1, " s")


async def killed_others(bench: Bench) -> AsyncIterator[Row]:
    for victim, kill, bar, goal in (
        ("home of a sender", kill_home, 1, 0.5),
        ("one of two media servers", kill_media_server, 2, 1),
    ):
        freeze = max([await kill() for _ in range(bench.extent.kills)])
        yield row_with_verdict(f"{victim} killed: longest freeze", freeze, ".2f", bar, goal, " s")


PARTS: Final[dict[str, Callable[[Bench], AsyncIterator[Row]]]] = {
    "receivers": receivers,
    "audience": audience,
    "cores": cores,
    "meeting": meeting,
    "narrow": narrow,
    "switches": switches,
    "killed": killed,
    "killed-others": killed_others,
}
PUBLISHED: Final = ["receivers", "audience", "killed"]


async def measure(bench: Bench, parts: list[str]) -> list[Row]:
    require("measured_gaps")
    rows = []
    for part in parts:
        async for row in PARTS[part](bench):
            print_progress(" | ".join(row.cells))
            rows.append(row)
    if bench.earlier is not None:
        rows += [row async for row in earlier_release(bench, bench.earlier)]
    return rows


def main() -> int:
    parser = options("Compare the native media engine with other servers.")
    add_part_options(parser, PARTS, PUBLISHED)
    parser.add_argument("--alone", action="store_true", help="measure no other servers")
    parser.add_argument("--callers", type=Path, default=CALLERS, help="path of the program that runs the callers")
    parser.add_argument("--earlier", type=Path, help="Python of an earlier release, whose cost of a packet is compared")
    chosen = parser.parse_args()
    os.sched_setaffinity(0, {LOAD_CORE})
    rivals = {} if chosen.alone else RIVALS
    bench = Bench(chosen.callers, QUICK if chosen.quick else BenchSize(), rivals)
    bench.earlier = chosen.earlier
    raise_file_limit(FILES_PER_RECEIVER * bench.extent.audience)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        rows = runner.run(measure(bench, chosen.parts))
    if chosen.alone:
        print(f"Left out: {', '.join(RIVALS)}.")
    section = Section("media", describe_origin("bench-media"), rows, str(bench.skipped))
    return report(section, chosen, is_complete=chosen.parts == PUBLISHED and not (chosen.alone or chosen.earlier))


if __name__ == "__main__":
    sys.exit(main())
