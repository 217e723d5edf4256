"""Case `rush` of `make bench-overload`: calls arrive at one node faster than the node can set them up."""

import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from statistics import median
from typing import Final, NamedTuple

from benches.common.cpu_quota import CpuQuota
from benches.common.loaded_node import print_progress
from benches.common.page import check_condition
from benches.common.ratio import format_ratio
from benches.overload.overload_lab import CALL_SIZE, CLIENTS, Crowd, Monitor, Node, Result, Setup, ShortCall, door_flags

CORES: Final = 0.1
"""Quota of the event loop."""
LIVEKIT_CORES: Final = 0.2
"""Quota for LiveKit's clients, whose calls cost more. With `CORES`, too few calls would be set up for a precise rate."""
RUNNING_CALLS: Final = 5
CHATS_PER_SECOND: Final = 2
WARM_UP_CALLS: Final = 15
SATURATING_CALLS: Final = 4
"""Number of calls that are set up at the same time while the capacity is measured."""
CALM_FACTOR: Final = 0.5
"""Offered load after a rush, as a multiple of the capacity."""
PROMPT_SECONDS: Final = 3
"""Longest setup of a call that has not waited behind a backlog."""
STILL_FAILING_SECONDS: Final = 5
"""Time before the end of the observation in which a failed call means that calls still fail."""
MIN_OFFERED_SHARE: Final = 0.95
BARS: Final = {"0.5": 0.45, "1": 0.8, "2": 0.8, "4": 0.5}
"""Lowest acceptable rate of calls that are set up by the offered load, both as multiples of the capacity."""
RECOVERY_BAR_SECONDS: Final = 10
VARIANTS: Final = (*BARS, *CLIENTS)
HEAD: Final = (
    "offered ÷ capacity",
    "capacity, people/s",
    "set up ÷ capacity",
    "median setup",
    "disconnected, seats lost",
    "longest wait for chat",
    "no call fails after",
    "recovery",
)


class Durations(NamedTuple):
    """Durations of the phases, in seconds."""

    capacity: float = 10
    within_capacity: float = 12
    rush: float = 45
    recovery: float = 45
    """Longest observation after a rush."""
    calm: float = 3
    """Time for which all new calls must be prompt to end the observation."""


QUICK: Final = Durations(capacity=2, within_capacity=2, rush=2, recovery=10, calm=1)


def set_up_between(calls: Sequence[ShortCall], start: float, end: float) -> list[ShortCall]:
    return [call for call in calls if call.is_set_up and call.settled_at and start <= call.settled_at < end]


def setup_seconds(call: ShortCall, now: float) -> float:
    """Return the time that the people of a call have waited so far."""
    return (call.settled_at or now) - call.arrived_at


class Capacity(NamedTuple):
    calls_per_second: float
    doubts: Sequence[str]
    """Reasons why the measurement shows a limit of the generator or the machine."""


class RushedNode:
    """Node with a quota and a few running calls, at which short calls arrive."""

    def __init__(self, stack: ExitStack, setup: Setup, variants: Sequence[str]) -> None:
        self._durations = QUICK if setup.is_quick else Durations()
        node = Node(stack, setup, "a", *door_flags(variants))
        self._urls = [node.url]
        self._crowd = Crowd(stack, setup, "silent", variants)
        self._crowd.seat(self._urls, 2 if setup.is_quick else WARM_UP_CALLS)
        self._crowd.seat(self._urls, 1 if setup.is_quick else RUNNING_CALLS)
        self._crowd.ask("chat", rate=CHATS_PER_SECOND)
        cores = setup.cores or (LIVEKIT_CORES if "livekit" in variants else CORES)
        self._quota = stack.enter_context(CpuQuota(node.pid, cores))

    def measure_capacity(self) -> Capacity:
        """Return the number of calls per second that use up the quota."""
        self._crowd.ask("saturate", urls=self._urls, width=SATURATING_CALLS)
        time.sleep(self._durations.capacity / 4)  # until calls leave as fast as they arrive
        monitor = Monitor([self._crowd], [self._quota])
        monitor.wait(self._durations.capacity)
        start, end = monitor.began, time.monotonic()
        self._crowd.ask("arrive", rate=0)
        self._wait_for_pending_calls()
        # Calls finish in groups, so a call at the edge of the period counts with the part of its setup that lies within.
        done = sum(
            max(0, min(call.settled_at, end) - max(call.arrived_at, start)) / setup_seconds(call, end)
            for call in self._crowd.short_calls()
            if call.is_set_up and call.settled_at
        )
        if not done:
            raise ChildProcessError("the node has set up no call")
        capacity = done / (end - start) / min(1, monitor.load())
        print_progress(f"  capacity: {capacity * CALL_SIZE:.1f} people/s, measured at a load of {monitor.load():.0%}")
        return Capacity(capacity, [f"{doubt} while the capacity was measured" for doubt in monitor.doubts()])

    def _wait_for_pending_calls(self) -> None:
        while any(call.settled_at is None for call in self._crowd.short_calls()):
            time.sleep(0.2)

    def offer(self, factor: str, measured: Capacity, suffix: str) -> Result:
        """Offer a multiple of the capacity, and return its row. The rate counts for the second half of the time."""
        capacity = measured.calls_per_second
        rate, is_rush = float(factor) * capacity, float(factor) > 1
        print_progress(f"  {factor} times the capacity")
        self._crowd.mark()
        monitor = Monitor([self._crowd], [self._quota])
        self._crowd.ask("arrive", urls=self._urls, rate=rate)
        monitor.wait(self._durations.rush if is_rush else self._durations.within_capacity)
        start, end = monitor.began, time.monotonic()
        last_failure, recovery = self._recover(monitor, capacity, end) if is_rush else (0.0, 0.0)
        calls, presence, doubts = (
            self._crowd.short_calls(),
            self._crowd.presence(),
            [*measured.doubts, *monitor.doubts()],
        )
        offered = sum(start <= call.arrived_at < end for call in calls)
        if offered + 1 < MIN_OFFERED_SHARE * rate * (end - start):
            doubts.append(f"the generator offered only {offered / (end - start) / rate:.0%} of the calls")
        served = set_up_between(calls, (start + end) / 2, end)
        share = len(served) / ((end - start) / 2) / capacity
        cells = (
            factor + suffix,
            f"{capacity * CALL_SIZE:.1f}",
            format_ratio(share),
            f"{median(setup_seconds(call, end) for call in served):.1f} s" if served else "",
            f"{presence.disconnected}, {presence.seats_lost}",
            presence.chat_wait,
            *(self._format_delay(delay) if is_rush else "" for delay in (last_failure, recovery)),
        )
        has_recovered = recovery is not None and recovery <= RECOVERY_BAR_SECONDS
        is_met = share >= BARS[factor] and has_recovered and not presence.seats_lost
        return Result(cells, check_condition(f"≥ {BARS[factor]:g}, ≤ {RECOVERY_BAR_SECONDS} s", is_met), doubts)

    def _format_delay(self, seconds: float | None) -> str:
        return f"not within {self._durations.recovery:g} s" if seconds is None else f"{seconds:.0f} s"

    def _recover(self, monitor: Monitor, capacity: float, rush_end: float) -> tuple[float | None, float | None]:
        """Offer a calm load. Return the times after the rush from which all new calls were set up, and were set up promptly.

        A time is None if the observation has ended before.
        """
        print_progress(f"  back to {CALM_FACTOR:g} times the capacity")
        self._crowd.ask("arrive", urls=self._urls, rate=CALM_FACTOR * capacity)
        while True:
            monitor.wait(1)
            now = time.monotonic()
            calls = [call for call in self._crowd.short_calls() if call.arrived_at >= rush_end]
            slow = [call for call in calls if setup_seconds(call, now) > PROMPT_SECONDS]
            last_slow = max((call.arrived_at for call in slow), default=rush_end)
            is_calm = now - last_slow >= PROMPT_SECONDS + self._durations.calm
            is_over = now - rush_end >= self._durations.recovery
            if is_over or (is_calm and all(call.settled_at for call in slow)):
                break
        # While the backlog lasts, a call that still waits may yet be set up, unless calls still fail.
        failed = [call for call in slow if not call.is_set_up and (call.settled_at or is_calm)]
        last_failed = max((call.arrived_at for call in failed), default=rush_end)
        still_fails = not is_calm and any((call.settled_at or now) > now - STILL_FAILING_SECONDS for call in failed)
        stopped_failing = not still_fails and any(call.is_set_up and call.arrived_at > last_failed for call in calls)
        return last_failed - rush_end if stopped_failing else None, last_slow - rush_end if is_calm else None


def measure(setup: Setup, variants: Sequence[str]) -> Iterator[Result]:
    suffix = "".join(f", {label}" for name, label in CLIENTS.items() if name in variants)
    capacity = None
    with ExitStack() as stack:
        node = None
        for factor in [factor for factor in BARS if factor in variants] or BARS:
            node = node or RushedNode(stack, setup, variants)
            capacity = capacity or node.measure_capacity()
            yield node.offer(factor, capacity, suffix)
            if float(factor) > 1:  # the node may not have recovered
                stack.close()
                node = None
