"""Benchmark of every interface that users call, against a real node with 2,000 and with 20,000 rooms.

    make bench-interfaces                     # prints the worst rows, and then all
    make bench-interfaces ARGS=--write        # and puts the worst into docs/benchmarks/
    make bench-interfaces ARGS="--nodes 3"    # spreads the rooms over a cluster

benches/interfaces/steps.py has the calls. The benchmark fails if one is refused, or if the node has one that is not listed.
"""

import asyncio
import resource
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from statistics import median
from typing import Final, NamedTuple

import uvloop

from benches.common.loaded_node import print_progress
from benches.common.page import Check, Section, check_bars, describe_origin, options, report
from benches.interfaces.deployment import FOLLOWERS, Deployment, running_deployment
from benches.interfaces.steps import ENDING, FILLING, LEFT_OUT, REQUESTS, TENFOLD, WEBHOOKS, Site, Step, check_coverage
from palaver.cli.bench.server_process import ServerProcess

USUAL_ROOMS: Final = 2000
ROUNDS: Final = 3
WORST_ROWS: Final = 6
"""Number of rows that lead the table for their stall, and number of those that follow for their growth."""
NOISE_SECONDS: Final = 0.002
"""CPU time to which shorter times are rounded up for their growth."""
STALL_BARS: Final = 100.0, 20.0
"""Bar and goal for a stall, in milliseconds."""
GROWTH_BARS: Final = 3.0, 1.5
"""Bar and goal for the growth of the CPU time, divided by that of the job."""
HEAD: Final = ("interface", "call", "node's CPU, ms", "caller's CPU, ms", "growth ÷ job", "stall, ms")


class Cost(NamedTuple):
    """Cost of one step, in seconds. Only commands and clients count as callers."""

    node: float
    caller: float
    stall: float
    idle: float
    """CPU time that idle nodes use meanwhile. It is not part of `node`, but blurs it."""


class Result(NamedTuple):
    step: Step
    usual: Cost
    tenfold: Cost
    is_published: bool = False

    @property
    def growth(self) -> float:
        """Growth of the CPU time, divided by that of the job. The node's part in a client's step has rows of its own."""
        node = max(self.tenfold.node, NOISE_SECONDS) / max(self.usual.node, self.tenfold.idle, NOISE_SECONDS)
        caller = self.tenfold.caller / max(self.usual.caller, NOISE_SECONDS)
        return (caller if self.step.interface in FOLLOWERS else max(node, caller)) / self.step.job

    @property
    def cells(self) -> tuple[str, ...]:
        node, caller, stall, _ = (
            f"{few * 1000:,.1f} → {many * 1000:,.1f}" for few, many in zip(self.usual, self.tenfold, strict=True)
        )
        return (
            self.step.interface,
            self.step.name,
            node,
            caller if self.usual.caller else "",
            f"{self.growth:.1f}",
            stall,
        )

    @property
    def check(self) -> Check:
        checks = check_bars(self.tenfold.stall * 1000, STALL_BARS), check_bars(self.growth, GROWTH_BARS)
        return max(checks, key=lambda check: ("goal met", "met", "missed").index(check.verdict))


def caller_seconds(site: Site, step: Step) -> float:
    if follower := site.deployment.followers.get(step.interface):
        return ServerProcess(follower.pid).cpu_seconds() or 0.0
    ended = resource.getrusage(resource.RUSAGE_CHILDREN)
    return ended.ru_utime + ended.ru_stime


async def measure_idle_share(deployment: Deployment) -> float:
    began, used = time.monotonic(), deployment.cpu_seconds()
    await asyncio.sleep(0.1)
    return (deployment.cpu_seconds() - used) / (time.monotonic() - began)


async def measure_step(site: Site, step: Step, idle_share: float) -> Cost:
    """Return the cost of a step and of the work that follows it, without the share of the time that idle nodes use."""
    deployment = site.deployment
    deployment.take_stall()
    began, node, caller = time.monotonic(), deployment.cpu_seconds(), caller_seconds(site, step)
    async with asyncio.timeout(300):
        await step.run(site)
        caller = caller_seconds(site, step) - caller
        await deployment.settle()
    idle = idle_share * (time.monotonic() - began)
    return Cost(max(deployment.cpu_seconds() - node - idle, 0.0), caller, deployment.take_stall(), idle)


def summarize(samples: list[Cost]) -> Cost:
    node, caller, stall, idle = zip(*samples, strict=True)
    return Cost(median(node), median(caller), max(stall), median(idle))


async def measure_size(rooms: int, nodes: int, rounds: int) -> dict[Step, Cost]:
    """Return the median CPU times and the longest stall of each step."""
    costs: defaultdict[Step, list[Cost]] = defaultdict(list)

    async def measure(site: Site, name: str, steps: Sequence[Step]) -> None:
        print_progress(f"{rooms:,} rooms: {name}")
        idle_share = median([await measure_idle_share(site.deployment) for _ in range(5)])
        for step in steps:
            costs[step].append(await measure_step(site, step, idle_share))

    async with running_deployment(nodes, "") as deployment:
        await check_coverage(deployment)
        site = Site(deployment, rooms)
        await measure(site, "filling", FILLING)
        await measure(site, "requests", REQUESTS * rounds)
        await measure(site, "commands", ENDING)
    for webhook_format, step in WEBHOOKS.items():
        async with running_deployment(nodes, webhook_format) as deployment:
            await measure(Site(deployment, rooms), "webhooks", [step])
    return {step: summarize(samples) for step, samples in costs.items()}


def worst_first(results: list[Result]) -> list[Result]:
    """Return the longest stalls and the worst growths, which the manual shows, and then the other results in their order."""
    worst = sorted(results, key=lambda result: -result.tenfold.stall)[:WORST_ROWS]
    worst += [result for result in sorted(results, key=lambda result: -result.growth) if result not in worst][
        :WORST_ROWS
    ]
    return [result._replace(is_published=True) for result in worst] + [
        result for result in results if result not in worst
    ]


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--nodes", type=int, default=1, help="number of nodes in the cluster (default: 1)")
    chosen = parser.parse_args()
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    rooms, rounds = (20, 1) if chosen.quick else (USUAL_ROOMS, ROUNDS)
    usual, tenfold = (uvloop.run(measure_size(size, chosen.nodes, rounds)) for size in (rooms, TENFOLD * rooms))
    results = worst_first([Result(step, cost, tenfold[step]) for step, cost in usual.items()])
    left_out = "; ".join(f"{', '.join(f'`{name}`' for name in names)} ({why})" for why, names in LEFT_OUT.items())
    notes = f"The first {2 * WORST_ROWS} rows are the worst of {len(results)}. Left out: {left_out}."
    section = Section("interfaces", describe_origin("bench-interfaces"), results, notes, HEAD)
    return report(section, chosen, is_complete=chosen.nodes == 1)


if __name__ == "__main__":
    sys.exit(main())
