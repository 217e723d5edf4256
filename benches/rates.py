"""The rates of the README: operations a second of a node and of a rival, which take turns with the same clients.

A server has one core, and its clients have another. The clients send as fast as the server answers. If they cannot keep the
server busy, the rate is calculated from the server's CPU time, and marked.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from statistics import geometric_mean, median
from typing import Final, NamedTuple

import pairs
from broadcast_members import AsyncMember, broadcast_cluster
from broadcast_rivals import ZenohMember
from compare_gateway import PLAIN, RELAY, Comparison, measure_life
from gateway_rivals import install_rivals
from load_curve import Curve, LoadPoint
from loaded_node import PROGRAM, print_progress
from page import Row, format_ratio
from program import Skipped, WorkMissing, reason_of
from rival_servers import Step, isolated_network
from server_figures import PALAVER
from server_turns import CALLERS_PER_SECOND, SET_UP_PAUSE_MS, Contenders, Turns, warm_up_rooms

HEAD: Final = ("per second", PALAVER, "rival", "ratio")
PEERJS, ZENOH = "PeerJS", "Zenoh"
SECURE_PEERJS: Final = "PeerJS server with TLS"
"""Name of the server in `gateway_rivals`."""
SATURATED: Final = 0.85
"""Share of its core from which a server counts as fully busy. A turn includes the start and the end of the load."""
CALCULATED: Final = "†"
ROOM_SIZE, MEMBERS, BROADCAST_BYTES = 4, 5, 1024


class Effort(NamedTuple):
    relays: pairs.Effort = pairs.Effort(starts=2, pairs=5, warm_up=2, needs_quiet=False)
    starts: int = 3
    """Number of starts of the servers with rooms."""
    rounds: int = 3
    """Number of turns of each server per start and rate."""
    burst_ms: int = 1_000
    rooms: int = 170
    """Number of rooms that one turn fills."""
    loads: tuple[float, ...] = (0.2, 0.4, 0.6, 0.8, 1.0, 1.5, 2.0, 3.0)
    """Offered loads of the chart, as multiples of the node's rate of messages."""
    calls: int = 5
    broadcasts: int = 60_000


QUICK: Final = Effort(pairs.QUICK, starts=1, rounds=1, burst_ms=200, rooms=5, loads=(0.2, 1), calls=1, broadcasts=300)


class Sample(NamedTuple):
    per_second: float
    """Operations that arrived per second on the clock."""
    load: float = 1.0
    """Share of its core that the server has used."""

    @classmethod
    def of_step(cls, step: Step) -> Sample:
        # The CPU time includes the work that a server defers until after the step.
        return cls(step.units / step.seconds, step.cpu / step.seconds)


class Rate(NamedTuple):
    what: str
    samples: Mapping[str, Sequence[Sample]]
    """Measurements of Palaver and of at most one rival, by name. Samples at the same position are from the same round."""

    def is_calculated(self, server: str) -> bool:
        return median(sample.load for sample in self.samples[server]) < SATURATED

    def values(self, server: str) -> list[float]:
        is_calculated = self.is_calculated(server)
        return [sample.per_second / (sample.load if is_calculated else 1) for sample in self.samples[server]]

    def text(self, server: str) -> str:
        """Return the median with two significant digits, because more would differ from run to run."""
        rounded = float(f"{median(self.values(server)):.2g}")
        return f"{rounded:,.{0 if rounded >= 10 else 1}f}{f' {CALCULATED}' * self.is_calculated(server)}"

    def row(self) -> Row:
        for rival in self.samples.keys() - {PALAVER}:
            ratios = [ours / theirs for ours, theirs in zip(self.values(PALAVER), self.values(rival), strict=True)]
            ratio = format_ratio(geometric_mean(ratios), pairs.quartiles(ratios))
            return Row(self.what, self.text(PALAVER), f"{rival}: {self.text(rival)}", ratio)
        return Row(self.what, self.text(PALAVER))


def rate_of_turns(what: str, turns: Turns, label: str) -> Rate:
    return Rate(what, {name: [*map(Sample.of_step, steps)] for name, steps in turns.steps(label).items()})


def median_point(steps: Sequence[Step]) -> LoadPoint:
    return LoadPoint(*(median(step.reply[key] for step in steps) for key in ("offered", "served", "p99Milliseconds")))


@contextmanager
def on_load_core() -> Iterator[None]:
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {pairs.LOAD_CORE})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


class RateRun:
    """One run of all rates, with its results."""

    def __init__(self, effort: Effort, *, has_rivals: bool) -> None:
        self._effort, self._has_rivals = effort, has_rivals
        self.servers = Contenders({PALAVER: PROGRAM}, has_rivals=has_rivals)
        self.rates: list[Rate] = []
        self.curve: Curve = {}
        self.failures: list[str] = []
        """Descriptions of the parts whose work did not arrive."""
        self.was_interrupted = False

    @property
    def is_complete(self) -> bool:
        """Whether every rate has been measured beside its rival."""
        return self._has_rivals and not (self.failures or self.servers.skipped or self.servers.notes)

    def measure(self) -> None:
        """Measure all parts. A part that this machine cannot run is skipped, and so are those after Ctrl-C or the time limit."""
        parts: dict[str, Callable[[], list[Rate]]] = {
            "offers": self._offers,
            "messages and joins": self._rooms,
            "calls": self._calls,
            "broadcasts": self._broadcasts,
        }
        for number, (name, measure) in enumerate(parts.items(), 1):
            if self.was_interrupted:
                self.servers.skipped[name] = "ended before it was measured"
                continue
            print_progress(f"part {number} of {len(parts)}: {name}")
            with self.servers.skipped.unless_possible(name):
                try:
                    self.rates += measure()
                except (WorkMissing, RuntimeError) as error:
                    self.failures.append(f"**Failed**: {name} ({reason_of(error)}).")
                except KeyboardInterrupt:
                    self.was_interrupted, self.servers.skipped[name] = True, "ended before it was measured"

    def notes(self) -> list[str]:
        """Return the paragraphs below the table."""
        loads = [
            f"{rate.what.partition(' ')[0]}, {name}: {100 * median(sample.load for sample in samples):.0f} %"
            for rate in self.rates
            for name, samples in rate.samples.items()
            if rate.is_calculated(name)
        ]
        calculated = f"{CALCULATED} Calculated from the server's CPU time, because the clients did not fill its core"
        return [f"{calculated} ({'; '.join(loads)})."] * bool(loads) + [
            *self.failures,
            *self.servers.notes,
            str(self.servers.skipped),
        ]

    def _offers(self) -> list[Rate]:
        has_rival = self._has_rivals
        if has_rival and (missing := install_rivals({"node"})):
            has_rival, self.servers.skipped[PEERJS] = False, missing["node"]
        # `measure_life` measures pairs, so the node without TLS stands in for a missing rival.
        row, failed = Comparison(RELAY, SECURE_PEERJS if has_rival else PLAIN, tls=True), Skipped()
        with on_load_core():
            starts = [measure_life([row], failed, self._effort.relays) for _ in range(self._effort.relays.starts)]
        found = [pair for start in starts for pair in start.get(row, ())]
        if failed or not found:
            raise WorkMissing(f"{PEERJS} {failed[row.rival]}" if failed else "no offer arrived")
        bursts = {PALAVER: [pair.ours for pair in found]} | (
            {PEERJS: [pair.theirs for pair in found]} if has_rival else {}
        )
        samples = {name: [Sample(each.rate, each.rate * each.cost / 1e6) for each in bursts[name]] for name in bursts}
        return [Rate("offers of 2 KB relayed to a peer, with TLS", samples)]

    def _rooms(self) -> list[Rate]:
        effort, turns = self._effort, self.servers.with_rooms()
        with isolated_network():
            for start in range(effort.starts):
                print_progress(f"round {start + 1} of {effort.starts}")
                with turns.started():
                    warm_up_rooms(turns)
                    for _ in range(effort.rounds):
                        turns.run(join=("join", effort.rooms, ROOM_SIZE))
                    for _ in range(effort.rounds):
                        turns.run(message=("send", effort.burst_ms, 0))
                    # All starts offer the same loads, which follow from the first start.
                    capacity = median(
                        step.units / step.seconds for step in turns.steps("message")[PALAVER][: effort.rounds]
                    )
                    for load in effort.loads:
                        turns.run(**{f"load {load}": ("offer", 2 * effort.burst_ms, max(1, round(load * capacity)))})
        self.curve = {
            name: [median_point(turns.steps(f"load {load}")[name]) for load in effort.loads]
            for name in turns.steps("join")
        }
        return [
            rate_of_turns("messages to rooms of four, with TLS and 512 in flight", turns, "message"),
            rate_of_turns("joins of rooms of four, with a TLS handshake", turns, "join"),
        ]

    def _calls(self) -> list[Rate]:
        effort = self._effort
        with self.servers.with_calls() as turns:
            for _ in range(effort.rounds):
                join = ("join", effort.calls, ROOM_SIZE, CALLERS_PER_SECOND, SET_UP_PAUSE_MS)
                turns.run(join=join, play=("play", 2 * effort.burst_ms), leave=("leave",))
        return [
            rate_of_turns("set-ups of a person in a video call of four", turns, "join"),
            rate_of_turns("packets forwarded in video calls of four", turns, "play"),
        ]

    def _broadcasts(self) -> list[Rate]:
        with ExitStack() as stack:
            clusters = {PALAVER: stack.enter_context(broadcast_cluster(MEMBERS, AsyncMember))}
            if self._has_rivals:
                try:
                    clusters[ZENOH] = stack.enter_context(broadcast_cluster(MEMBERS, ZenohMember))
                except RuntimeError as error:
                    self.servers.skipped[ZENOH] = reason_of(error)
            samples: dict[str, list[Sample]] = {name: [] for name in clusters}
            for turn in range(2 * self._effort.rounds):
                for name in list(clusters)[:: -1 if turn % 2 else 1]:
                    run = clusters[name].run(self._effort.broadcasts, size=BROADCAST_BYTES).verified()
                    samples[name].append(Sample(run.rate))
        return [Rate("broadcasts of 1 KiB to four other processes, encrypted", samples)]
