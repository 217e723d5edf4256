"""Benchmarks of the gateway alone: memory, many joins at once, clients that never read, and latency among idle clients."""

from __future__ import annotations

import multiprocessing
import os
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, contextmanager
from statistics import median
from typing import Any, NamedTuple

from benches.common.loaded_node import LoadedNode, print_progress
from benches.common.page import Row, check_bars
from benches.common.pairs import LOAD_CORE, Burst, MeasuredServer, Pair
from benches.common.ratio import format_ratio
from benches.gateway.gateway_rivals import RIVALS, serve
from benches.gateway.gateway_wires import rival_plan
from benches.program import WorkMissing
from palaver.bench.load_test import LoadTestRun
from palaver.bench.plan import PhaseDurations, Plan
from palaver.bench.results import LatencyDistribution, LoadTestResults, latency_of
from palaver.bench.scenario import Scenario, load_preset, parse_scenario, with_options
from palaver.bench.server_process import ServerProcess

IDLE_RATE = 8000.0
"""Maximum message rate among idle sessions, per second."""
SHARE_OF_OURS, SHARE_OF_RELAY = 0.6, 0.25
"""Shares of the maximum rates of palaver and of the C relay. The smaller product is a rate that both servers can handle."""
EXTRA_IDLE_ROUNDS = 15
"""Number of additional rounds among idle sessions, to replace those that do not count."""
IDLE_TIMING = PhaseDurations(connect=240, settle=0.3, warm_up=0.3, measure=1.0, drain=10.0, rounds=True)


class WorkAmount(NamedTuple):
    """Amounts of work of one run."""

    storms: int = 5
    """Number of measurements of 300 joins at once, each on a new node. A single one is too short for a reliable figure."""
    idle_sessions: int = 15_000
    idle_rounds: int = 25
    is_quick: bool = False
    """Whether presets are shortened, and rounds count on a busy machine."""


QUICK = WorkAmount(storms=1, idle_sessions=200, idle_rounds=1, is_quick=True)
QUICK_CHANGES: dict[str, dict[str, float]] = {
    "idle": {"warm_up": 0.2, "seconds": 1, "sessions": 100},
    "storm": {"sessions": 30},
    "slow-reader": {"warm_up": 0.2, "seconds": 1},
}
"""Options of each preset with `--quick`."""


class PalaverFigure(NamedTuple):
    """Figure of palaver that has no counterpart in another server."""

    what: str
    at_most: tuple[float, float] | None
    """Bar and goal of the figure."""
    unit: str
    figure: Callable[[LoadTestResults], float]
    preset: str
    changes: dict[str, float]


def _per_session(figures: LoadTestResults) -> float:
    assert figures.server is not None and figures.server.memory_per_session is not None, "the node has sessions"
    return figures.server.memory_per_session / 1024


def _storm_p99(figures: LoadTestResults) -> float:
    assert figures.entering_since_start is not None, "all clients have joined"
    return figures.entering_since_start.p99


def _run_on_new_node(name: str, scenario: Scenario, amount: WorkAmount, *, tls: bool = False) -> LoadTestResults:
    with ExitStack() as stack:
        return LoadedNode(stack, tls=tls).measure(name, scenario, is_strict=not amount.is_quick)[0]


ALONE = (
    PalaverFigure("memory per session after traffic", (20, 15), "KiB", _per_session, "idle", {"sessions": 4000}),
    PalaverFigure("300 simultaneous joins of one room, p99", (500, 250), "ms", _storm_p99, "storm", {}),
    PalaverFigure(
        "memory per client that never reads", (1024, 256), "KiB", _per_session, "slow-reader", {"seconds": 12}
    ),
)
IDLE_LATENCY_BARS = (1.5, 1.2)
"""Bar and goal of the ratio between palaver's p99 latency among idle sessions and that of the C relay."""


def measure_alone(amount: WorkAmount) -> Iterator[Row]:
    for alone in ALONE:
        changes = alone.changes | (QUICK_CHANGES[alone.preset] if amount.is_quick else {})
        scenario = with_options(load_preset(alone.preset), alone.preset, **changes)
        runs = amount.storms if alone.preset == "storm" else 1
        figures = [alone.figure(_run_on_new_node(alone.preset, scenario, amount)) for _ in range(runs)]
        spread = f" ({min(figures):.0f} to {max(figures):.0f})" if len(figures) > 1 else ""
        found = median(figures)
        text = f"{found:.1f} {alone.unit}{spread}"
        print_progress(f"{alone.what}: {text}")
        yield Row(alone.what, text, check=check_bars(found, alone.at_most))


TLS_MEMORY: dict[str, tuple[dict[str, float], tuple[float, float] | None]] = {
    "memory per session among 1,000 idle ones, with TLS": ({"messages": 0}, None),
    "memory per session after an offer of 89 KB, with TLS": ({"messages": 1, "bytes": 89_000}, (30, 24)),
}
"""Options of the preset `idle`, and the bar and goal in KiB, by the label of the row."""


def measure_tls_memory(amount: WorkAmount) -> Iterator[Row]:
    """Compare the memory of sessions with and without TLS, each on a new node."""
    size = QUICK_CHANGES["idle"] if amount.is_quick else {"sessions": 1000, "seconds": 1}
    for what, (changes, bars) in TLS_MEMORY.items():
        scenario = with_options(load_preset("idle"), "idle", **size, **changes)
        secure, plain = (_per_session(_run_on_new_node("idle", scenario, amount, tls=tls)) for tls in (True, False))
        baseline = f"Palaver without TLS: {plain:.1f} KiB"
        ratio = format_ratio(secure / plain) if plain else ""
        yield Row(what, f"{secure:.1f} KiB", baseline, ratio, check_bars(secure, bars))


_side: MeasuredServer | None = None
"""Clients of one server. Each server's clients have a process of their own, because of the limit of open files per process."""


def _connect(plan: Plan, pid: int) -> float | None:
    """Connect all clients, and return the memory of the server per client, in KiB."""
    global _side
    os.sched_setaffinity(0, {LOAD_CORE})
    server = ServerProcess(pid)
    before = server.memory()
    _side = MeasuredServer(LoadTestRun(plan, server), pid)
    after = server.memory()
    return None if before is None or after is None else (after - before) / len(plan.clients) / 1024


def _round(is_strict: bool) -> tuple[Burst, LatencyDistribution | None, bool]:
    """Measure one round, and return its cost, its latency, and whether the server was overloaded."""
    assert _side is not None, "_connect came first"
    burst, measured = _side.burst(is_strict=is_strict)
    stage = measured.report.stages[-1]
    return burst, latency_of(stage.latency), bool(stage.left_out)


@contextmanager
def _connected_clients(plan: Plan, pid: int) -> Iterator[tuple[ProcessPoolExecutor, float | None]]:
    """Connect clients in a process of their own. Yield the process and the memory of the server per client, in KiB."""
    with ProcessPoolExecutor(1, mp_context=multiprocessing.get_context("spawn")) as process:
        yield process, process.submit(_connect, plan, pid).result()


def idle_rate(ours: float, relay: float) -> float:
    """Return a message rate that both servers can handle, given their maximum rates per second."""
    return min(IDLE_RATE, round(min(SHARE_OF_OURS * ours, SHARE_OF_RELAY * relay), -2))


def measure_among_idle(rate: float, amount: WorkAmount) -> list[Row]:
    """Compare the p99 latency at a given message rate among many idle sessions with that of the C relay.

    Both servers keep all their sessions, and the rounds alternate. A round is ignored if a server was overloaded, since its queue
    then determines the latency, or if other processes used too much of a core.
    """
    relay, idle = RIVALS["C epoll relay"], amount.idle_sessions
    text = f'[[stage]]\nkind = "idle"\nsessions = {idle}\nmessages = 0\n[[stage]]\nkind = "relay"\nrate = {rate}\n'
    pairs: list[tuple[float, float]] = []
    tried = 0
    with ExitStack() as stack:
        node = LoadedNode(stack)
        server, port = serve(relay, stack)
        ours_plan = node.plan(parse_scenario(text, "idle and relay"), IDLE_TIMING)
        ours, our_memory = stack.enter_context(_connected_clients(ours_plan, node.pid))
        theirs_plan = rival_plan(relay.wire, port, "idle", idle, IDLE_TIMING, rate)
        theirs, their_memory = stack.enter_context(_connected_clients(theirs_plan, server.pid))
        while len(pairs) < amount.idle_rounds and tried < amount.idle_rounds + EXTRA_IDLE_ROUNDS:
            tried += 1
            done: dict[Any, tuple[Burst, LatencyDistribution | None, bool]] = {}
            for who in (ours, theirs) if tried % 2 else (theirs, ours):
                done[who] = who.submit(_round, not amount.is_quick).result()
            (burst, our_latency, our_load), (other, their_latency, their_load) = done[ours], done[theirs]
            if our_latency is None or their_latency is None:
                raise WorkMissing("nothing arrived among idle sessions")
            quiet = Pair(burst, other).quiet
            print_progress(
                f"round {tried} at {rate:,.0f}/s among {idle:,} idle: p99 {our_latency.p99:.2f} ms, C relay "
                f"{their_latency.p99:.2f} ms{'' if quiet else ' (not quiet)'}{' (overloaded)' if our_load or their_load else ''}"
            )
            if (our_load or their_load or not quiet) and not amount.is_quick:
                continue
            pairs.append((our_latency.p99, their_latency.p99))
    if not pairs:
        raise WorkMissing("in every round, a server was overloaded or the machine was busy")
    # The ratio of the medians, not the median of the ratios: one stall of the machine makes a single ratio ten times too large.
    own, other = map(median, zip(*pairs, strict=True))
    what = f"latency of {rate:,.0f} relays a second among {idle:,} idle sessions, p99"
    check = check_bars(own / other, IDLE_LATENCY_BARS)
    return [
        Row(what, f"{own:.2f} ms", f"{relay.name}: {other:.2f} ms", format_ratio(own / other), check),
        Row("… memory per session", f"{our_memory or 0:.1f} KiB", f"{relay.name}: {their_memory or 0:.1f} KiB"),
    ]
