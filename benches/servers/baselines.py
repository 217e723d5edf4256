"""Optional parts of `make bench`: costs of Palaver, each beside a baseline that needs no download.

A figure is the processor time that Palaver takes for one operation. It is measured by turns with its baseline, so that a slow or
busy machine slows both, and only their ratio can be compared with other machines.
"""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from statistics import median, quantiles
from typing import Final, NamedTuple

import uvloop
from matplotlib.figure import Figure as Chart

from benches.broadcasts.broadcast_members import AsyncMember, broadcast_cluster
from benches.broadcasts.broadcast_rivals import TlsMember
from benches.broadcasts.broadcasts import MEMBERS, SIZES
from benches.calls.call_setup import fill, measured_node
from benches.common.loaded_node import print_progress
from benches.common.page import table
from benches.common.pairs import QUICK as QUICK_EFFORT
from benches.common.pairs import Effort
from benches.common.ratio import Ratio, format_ratio
from benches.gateway.compare_gateway import FANOUT, JOIN, PLAIN, RELAY, Comparison, measure_life
from benches.gateway.gateway_rivals import C_RELAY, UVLOOP_RELAY, build_c_relay
from benches.gateway.scaling import AUDIENCE_SIZE_SECONDS, compare_room_sizes, compare_workers
from benches.gossip.compare_core import format_figure, measure_python
from benches.media.compare_media import MAX_BITRATE, VIDEO_BITRATE, Bench, BenchSize, require_packets
from benches.media.media_floor import KernelFloor
from benches.program import Skipped, WorkMissing

PART_SECONDS: Final = 120.0
"""Time after which no further round of a part begins."""
MAX_SPREAD: Final = 1.5
"""Largest ratio between the quartiles of a figure that counts as certain."""
MIN_PAIRS: Final = 5
"""Fewest measurements of a figure that counts as certain."""
NOTES: Final = {
    "relay in C": "The relay in C reads only the receiver of a message, so its time is mostly that of the kernel. It checks no"
    " tokens, limits or permissions.",
    "relay on uvloop": "The relay on uvloop parses messages, and checks nothing either.",
    "two workers": "Two workers share one core, so a ratio of 2 would mean that a second core adds nothing.",
    "join of a room": "The join of a room includes leaving it, and both rooms list 50 participants.",
    "broadcast": "A broadcast costs the time of its origin and of four readers in Python, which get all messages in order. Its"
    " baseline writes the same messages to a buffered TLS stream for each reader, without an event loop, membership or repair.",
    "set-up of a call": "The set-up of a call includes the joins, ICE, DTLS and all offers for microphones and cameras, but no"
    " media.",
}
"""Notes below the table, by a text in the rows that they explain."""


class WorkAmount(NamedTuple):
    """Amounts of work of one run."""

    effort: Effort = Effort(starts=3, pairs=5, warm_up=1, needs_quiet=False)
    """Rounds and warm-up of figures that need WebSocket clients."""
    burst_seconds: float = 0.3
    """Duration of one measurement with WebSocket clients."""
    room_size: int = 1_000
    """Number of clients in the room that receives an event."""
    python_runs: int = 5
    python_seconds: float = 0.3
    """Time limit of each benchmark in one run of pytest-benchmark."""
    receivers: int = 100
    """Receivers of each media packet."""
    media_pairs: int = 8
    media_seconds: float = 1.0
    broadcast_pairs: int = 5
    broadcast_share: float = 0.5
    """Share of the messages of `broadcasts.SIZES` that one measurement sends."""
    audiences: tuple[int, int] = (1_500, 100)
    """Numbers of people in the large and in the small room."""
    audience_seconds: float = AUDIENCE_SIZE_SECONDS
    has_all_figures: bool = False
    """Whether to measure fan-outs, workers, large rooms and small broadcasts, too."""
    is_strict: bool = True
    """Whether a measurement fails if media packets are lost. Otherwise any arrival suffices."""


QUICK: Final = WorkAmount(QUICK_EFFORT, 1.0, 3, 1, 0.01, 2, 1, 1.0, 1, 0.005, (60, 3), 0.3, is_strict=False)
"""Bursts are long, because a busy machine may have no time for a server in a short one."""


class CostPair(NamedTuple):
    """Cost of one operation, measured back to back: processor time in microseconds, or bytes."""

    ours: float
    baseline: float


class BaselineFigure(NamedTuple):
    """Cost of an operation of Palaver, as a multiple of the cost of its baseline."""

    what: str
    baseline: str
    pairs: list[CostPair]
    is_size: bool = False
    """Whether the costs are bytes instead of processor time."""

    def format_cost(self, cost: float) -> str:
        return f"{cost:.0f} bytes" if self.is_size else format_figure(cost * 1e3)

    @property
    def ratio(self) -> Ratio:
        return Ratio(*zip(*self.pairs, strict=True))

    @property
    def is_certain(self) -> bool:
        if len(self.pairs) < MIN_PAIRS:
            return False
        low, _, high = quantiles(self.ratio.rounds, n=4, method="inclusive")
        return high <= MAX_SPREAD * low

    def cells(self) -> list[str]:
        """Return the row of the table."""
        return [
            self.what,
            self.format_cost(median(pair.ours for pair in self.pairs)),
            f"{self.format_cost(median(pair.baseline for pair in self.pairs))}, {self.baseline}",
            f"{format_ratio(self.ratio.value)} ×",
            self.ratio.range_text,
            "" if self.is_certain else "**uncertain**",
        ]


def rounds(count: int) -> Iterator[int]:
    """Count rounds of measurements, and end early on a machine so slow that they take longer than `PART_SECONDS`."""
    began = time.monotonic()
    for number in range(count):
        if number and time.monotonic() > began + PART_SECONDS:
            print_progress(f"only {number} of {count} rounds, because this machine is slow")
            return
        print_progress(f"round {number + 1} of {count}")
        yield number


def measure_signaling(amount: WorkAmount, skipped: Skipped) -> Iterator[BaselineFigure]:
    """Compare the gateway with relays that check nothing, in C and in Python (`benches/peers/gateway`), and TLS with plain."""
    relay, join, fanout = (work._replace(seconds=amount.burst_seconds) for work in (RELAY, JOIN, FANOUT))
    fanout = fanout._replace(size=amount.room_size)
    offer = "relay of an offer (2 KB) between two clients"
    figures = {
        Comparison(relay, C_RELAY): (offer, "relay in C"),
        Comparison(relay, UVLOOP_RELAY): (offer, "relay on uvloop in Python"),
        Comparison(join, C_RELAY): ("join of a new client", "connection to the relay in C"),
        Comparison(fanout, C_RELAY): (f"fan-out to a room of {amount.room_size:,}, each receiver", "relay in C"),
        Comparison(relay, PLAIN, tls=True): ("relay of an offer with TLS", "without TLS"),
        Comparison(join, PLAIN, tls=True): ("join with a full TLS handshake", "without TLS"),
        Comparison(fanout, PLAIN, tls=True): ("fan-out with TLS, each receiver", "without TLS"),
    }
    if not amount.has_all_figures:
        figures = {row: names for row, names in figures.items() if row.work != fanout and row.rival in (C_RELAY, PLAIN)}
    build_c_relay()
    missing = Skipped()
    found: dict[Comparison, list[CostPair]] = {row: [] for row in figures}
    for _ in rounds(amount.effort.starts):
        wanted = [row for row in figures if row.rival not in missing]
        for row, pairs in measure_life(wanted, missing, amount.effort).items():
            found[row] += [CostPair(ours.cost, theirs.cost) for ours, theirs in pairs]
    for row, (what, baseline) in figures.items():
        if found[row]:
            yield BaselineFigure(what, baseline, found[row])
        elif row.rival in missing:
            skipped[f"{what} ÷ {baseline}"] = missing[row.rival]
        else:
            raise WorkMissing(f"nothing arrived in any round of {row.name}")


def measure_workers(amount: WorkAmount, skipped: Skipped) -> Iterator[BaselineFigure]:
    """Compare a node of two workers with one process."""
    effort = amount.effort._replace(pairs=amount.effort.starts * amount.effort.pairs)
    for name, pairs in compare_workers(2, amount.burst_seconds, effort):
        costs = [CostPair(ours.cost, theirs.cost) for ours, theirs in pairs]
        yield BaselineFigure(f"{name} at two workers, both saturated", "one process", costs)


def measure_large_room(amount: WorkAmount, skipped: Skipped) -> Iterator[BaselineFigure]:
    """Compare a join of a large room with a join of a small one. Both rooms list the same number of participants."""
    large, small = amount.audiences
    pairs = compare_room_sizes(large, small, amount.effort, amount.audience_seconds)
    what, baseline = f"join of a room of {large:,}", f"room of {small:,}"
    yield BaselineFigure(what, baseline, [CostPair(ours.cost, theirs.cost) for ours, theirs in pairs])
    sizes = [CostPair(ours.received_bytes, theirs.received_bytes) for ours, theirs in pairs]
    yield BaselineFigure(f"{what}, bytes to all clients", baseline, sizes, is_size=True)


class CoreBenchmark(NamedTuple):
    """Figure that two benchmarks of `benches/gossip/test_core.py` measure."""

    what: str
    baseline: str
    our_test: str
    """Name of Palaver's benchmark, without `test_`."""
    baseline_test: str
    operations: int = 1
    """Number of operations in one call of either benchmark."""


CORE_BENCHMARKS: Final = (
    CoreBenchmark("merge of unsigned gossip state, each of 10,000 members", "dict in Python",
                  "palaver_merges_bytes", "naive_table_merges_a_dict", 10_000),
    CoreBenchmark("insertion into MessageCache, 65,536 remembered", "set and deque in Python",
                  "track_new_ids[palaver]", "track_new_ids[naive]", 1_000),
    CoreBenchmark("selection of 3 targets among 1,000 by FanoutStrategy", "random.sample of Python",
                  "select_targets[palaver]", "select_targets[naive]", 1_000),
    CoreBenchmark("Ed25519 verification of 100 bytes, unknown key", "OpenSSL through cryptography",
                  "palaver_verifies_one", "cryptography_verifies_one"),
    CoreBenchmark("signature check of a new token", "standard library of Python",
                  "palaver_checks_a_token", "naive_python_checks_a_token"),
)  # fmt: skip


def measure_core(amount: WorkAmount, skipped: Skipped) -> Iterator[BaselineFigure]:
    """Compare benchmarks of `benches/gossip/test_core.py` with their baselines in the same file."""
    options = [
        # Processor time: on a busy machine the time on the clock is mostly that of others.
        *("--benchmark-timer=time.process_time", "--benchmark-min-rounds=1"),
        *(f"--benchmark-max-time={amount.python_seconds}", "-k"),
        f"({' or '.join(f'{row.our_test} or {row.baseline_test}' for row in CORE_BENCHMARKS)}) and not trusted",
    ]
    pairs: dict[CoreBenchmark, list[CostPair]] = {row: [] for row in CORE_BENCHMARKS}
    for _ in rounds(amount.python_runs):
        found = {name.removeprefix("py/test_"): nanoseconds for name, nanoseconds in measure_python(*options)}
        for row, measured in pairs.items():
            ours, baseline = (found[test] / row.operations / 1e3 for test in (row.our_test, row.baseline_test))
            measured.append(CostPair(ours, baseline))
    for row, measured in pairs.items():
        yield BaselineFigure(row.what, row.baseline, measured)


def measure_broadcasts(amount: WorkAmount, skipped: Skipped) -> Iterator[BaselineFigure]:
    """Compare five processes with `AsyncCluster` with five that send the same messages over plain TLS streams."""
    with broadcast_cluster(MEMBERS, AsyncMember) as ours, broadcast_cluster(MEMBERS, TlsMember) as theirs:
        for label, size, messages, _ in SIZES if amount.has_all_figures else SIZES[1:]:
            count = round(messages * amount.broadcast_share)
            pairs = [
                CostPair(*(cluster.run(count, size=size).verified().delivery_cost for cluster in (ours, theirs)))
                for _ in rounds(amount.broadcast_pairs)
            ]
            yield BaselineFigure(
                f"broadcast of {label} among {MEMBERS} processes, each reader", "plain TLS streams", pairs
            )


def measure_media(callers: Path, amount: WorkAmount, skipped: Skipped) -> Iterator[BaselineFigure]:
    """Compare the media engine with a process that encrypts and sends the same packets and does nothing else."""
    what = f"media packet forwarded to {amount.receivers} receivers, each"

    async def measure() -> list[CostPair]:
        rate, pairs = min(VIDEO_BITRATE, MAX_BITRATE // amount.receivers), []
        async with AsyncExitStack() as stack:
            ours = Bench(callers, BenchSize()).start_palaver(stack)
            floor = KernelFloor(stack, callers, amount.receivers, rate)
            print_progress(f"{amount.receivers} receivers connect")
            await ours.connect_receivers(amount.receivers)
            for _ in rounds(amount.media_pairs):
                burst = await ours.burst(amount.media_seconds, 0.3, amount.receivers, rate)
                require_packets(what, [burst], is_strict=amount.is_strict)
                pairs.append(CostPair(burst.cost, await floor.burst(amount.media_seconds, is_strict=amount.is_strict)))
                print_progress(f"media: {pairs[-1].ours:.3g} and {pairs[-1].baseline:.3g} µs")
        return pairs

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        yield BaselineFigure(what, "encryption and system calls alone", runner.run(measure()))


def measure_call_setup(amount: WorkAmount, skipped: Skipped) -> Iterator[BaselineFigure]:
    """Compare a person's share of setting up a call of four with the cost of a person who stays alone."""
    with measured_node() as node:
        for protocol, name in (("palaver", "Palaver's"), ("livekit", "LiveKit's")):
            pairs = [
                CostPair(*(fill(node, protocol, size).total / size * 1e6 for size in (4, 1)))
                for _ in rounds(amount.media_pairs)
            ]
            yield BaselineFigure(f"set-up of a call of 4 by {name} protocol, each person", "one person alone", pairs)


def measure_all(callers: Path, amount: WorkAmount, skipped: Skipped) -> Iterator[BaselineFigure]:
    """Measure all figures. Figures that this machine cannot measure before the time limit are skipped."""
    parts: dict[str, Callable[[WorkAmount, Skipped], Iterator[BaselineFigure]]] = {
        "signaling": measure_signaling,
        "core": measure_core,
        "broadcasts": measure_broadcasts,
        "media": partial(measure_media, callers),
        "calls": measure_call_setup,
    }
    if amount.has_all_figures:
        parts |= {"workers": measure_workers, "large room": measure_large_room}
    left = list(parts)
    try:
        for name, measure in parts.items():
            print_progress(f"part {len(parts) - len(left) + 1} of {len(parts)}: {name}")
            with skipped.unless_possible(name):
                yield from measure(amount, skipped)
            left.remove(name)
    except KeyboardInterrupt:  # Ctrl-C, or the time limit
        skipped |= dict.fromkeys(left, "ended before it was measured")


def draw_chart(figures: list[BaselineFigure], head: str, file: Path) -> None:
    """Draw the ratios with their ranges on a logarithmic axis."""
    chart = Chart(figsize=(10, 1.2 + 0.7 * len(figures)), layout="constrained", dpi=120)
    axes = chart.subplots()
    for place, figure in enumerate(reversed(figures)):
        ratio, low, high = figure.ratio.value, min(figure.ratio.rounds), max(figure.ratio.rounds)
        axes.barh(place, ratio - 1, left=1, color="#0072b2" if figure.is_certain else "#999999")
        axes.plot([low, high], [place, place], color="black")
        axes.annotate(f" {format_ratio(ratio)} × ", (max(1, high), place), va="center")
    axes.set_yticks(range(len(figures)), [f"{figure.what}\n÷ {figure.baseline}" for figure in reversed(figures)])
    axes.axvline(1, color="black")
    axes.set(
        xscale="log",
        xlabel="cost of Palaver ÷ that of the baseline (black: range of the rounds; grey: uncertain)",
    )
    axes.xaxis.set_major_formatter("{x:g}")
    axes.margins(x=0.15)
    chart.suptitle(head, fontsize=8)
    chart.savefig(file)


def describe(figures: list[BaselineFigure], skipped: Skipped) -> str:
    """Return the table with its notes."""
    shown = " ".join(f"{figure.what} {figure.baseline}" for figure in figures)
    notes = [
        "Figures are processor time, except for bytes. A ratio below 1 means that Palaver needs less than the baseline.",
        *(note for subject, note in NOTES.items() if subject in shown),
    ]
    if not all(figure.is_certain for figure in figures):
        notes.append(
            f"**uncertain**: the upper quartile is more than {MAX_SPREAD:g} times the lower one, or there are fewer than"
            f" {MIN_PAIRS} measurements."
        )
    if skipped:
        notes.append(str(skipped))
    rows = table(["", "Palaver", "baseline", "ratio", "range", ""], [figure.cells() for figure in figures])
    return "\n\n".join([rows, *notes])
