"""Rate, latency and memory of broadcasts among real processes on loopback.

    make bench-broadcasts                    # some minutes; prints the table
    make bench-broadcasts ARGS=--write       # and writes it to docs/internals/benchmarks.md
    make bench-broadcasts ARGS="--only rate" # measures one part

A run fails if a member that keeps reading misses a message, or gets one twice or out of order.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator
from statistics import geometric_mean, median, quantiles
from typing import Final, NamedTuple

from broadcast_members import BroadcastCluster, Tally, broadcast_cluster, floor_cost
from page import Row, Section, check_condition, describe_origin, format_ratio, options, report, row_with_verdict

MEMBERS: Final = 5


class WorkAmount(NamedTuple):
    """Amounts of work of one run."""

    rounds: int = 7
    rate_messages: int = 90_000
    """Messages of one round. They take more than twice the origin's log, so the rate includes back-pressure."""
    large_cluster: int = 100
    large_cluster_messages: int = 20_000
    bursts: int = 21
    single_messages: int = 1_000
    stop_seconds: float = 60.0


QUICK: Final = WorkAmount(1, 900, 6, 90, 1, 10, 0.1)


def measure_rate(amount: WorkAmount) -> Iterator[Row]:
    """Send as fast as the readers allow, by turns with the physical limit."""
    with broadcast_cluster(MEMBERS) as cluster:
        pairs = [
            (cluster.run(amount.rate_messages).verified(), floor_cost(amount.rate_messages // 4, MEMBERS - 1))
            for _ in range(amount.rounds)
        ]
    rates = [run.rate for run, _ in pairs]
    spread = f" ({min(rates):,.0f} to {max(rates):,.0f})"
    yield row_with_verdict(f"{MEMBERS} members: messages a second", median(rates), ",.0f", 30_000, 50_000, spread)
    ratio = geometric_mean(run.cost / floor for run, floor in pairs)
    ours, limit = median(run.cost for run, _ in pairs), median(floor for _, floor in pairs)
    check = check_condition("≤ 3", ratio <= 3)
    yield Row("CPU per broadcast", f"{ours:.1f} µs", f"physical limit: {limit:.1f} µs", format_ratio(ratio), check)
    origin = median(run.origin.cpu_seconds / run.sent for run, _ in pairs) * 1e6
    yield Row("… of that, at the origin", f"{origin:.1f} µs", is_published=False)


def measure_large_cluster(amount: WorkAmount) -> Iterator[Row]:
    with broadcast_cluster(amount.large_cluster) as cluster:
        run = cluster.run(amount.large_cluster_messages).verified()
    yield row_with_verdict(f"{amount.large_cluster} members: messages a second", run.rate, ",.0f", 1_000, 2_000)
    yield Row("… suspicions", str(run.suspicions), check=check_condition("0", not run.suspicions))


def measure_burst(amount: WorkAmount) -> Iterator[Row]:
    with broadcast_cluster(MEMBERS) as cluster:
        times = [cluster.run(1_000).verified().seconds for _ in range(amount.bursts)]
    yield row_with_verdict("burst of 1,000, seconds", median(times), ".3f", 0.1, 0.03, f" (slowest {max(times):.3f})")


def measure_latency(amount: WorkAmount) -> Iterator[Row]:
    """Send messages so far apart that each one finds the origin idle."""
    with broadcast_cluster(MEMBERS) as cluster:
        run = cluster.run(amount.single_messages, rate=50, keeps_latencies=True).verified()
    percentiles = quantiles((latency * 1e3 for latency in run.latencies), n=100, method="inclusive")
    yield row_with_verdict("single message: p99, ms", percentiles[98], ".2f", 5, 1, f" (median {percentiles[49]:.2f})")


def measure_stopped_reader(amount: WorkAmount) -> Iterator[Row]:
    """Send at a steady rate while the program of one member reads nothing, and its native thread keeps running."""
    rate = 10_000
    count = round(rate * amount.stop_seconds)
    with broadcast_cluster(MEMBERS) as cluster:
        before = cluster.memory("VmRSS")
        stopped, *others = cluster.readers
        run = BroadcastCluster(cluster.origin, others).run(count, rate=rate).verified()
        stopped.call("receive", count, False)
        late = Tally(**stopped.call("finish"))
        growth = max(peak - start for peak, start in zip(cluster.memory("VmHWM"), before, strict=True))
    if late.misplaced or late.received + late.lost != count:
        raise RuntimeError(f"the messages and gaps of the stopped reader do not cover {count} broadcasts: {late}")
    what = f"one reader stops for {amount.stop_seconds:g} s: largest memory growth, MiB"
    yield row_with_verdict(what, growth / 2**20, ".1f", 32, 24)
    pauses = max((reader.pauses for reader in run.readers), key=sum)
    is_met = len(pauses) <= 1 and round(sum(pauses), 1) <= 5
    listed = ", ".join(f"{pause:.1f}" for pause in pauses) or "none"
    yield Row("… pauses of another reader, seconds", listed, check=check_condition("≤ 5, once", is_met))
    yield Row("… messages of the stopped reader", f"{late.received:,} received, {late.lost:,} reported lost")


PARTS: Final[dict[str, Callable[[WorkAmount], Iterator[Row]]]] = {
    "rate": measure_rate,
    "large": measure_large_cluster,
    "burst": measure_burst,
    "latency": measure_latency,
    "stop": measure_stopped_reader,
}


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, help="measure only these parts")
    chosen = parser.parse_args()
    if chosen.write and (chosen.quick or chosen.only):
        parser.error("--write needs a complete run")
    rows: list[Row] = []
    for name in chosen.only or PARTS:
        rows += PARTS[name](QUICK if chosen.quick else WorkAmount())
        print(f"{name} done, at a load average of {os.getloadavg()[0]:.1f}", file=sys.stderr, flush=True)
    return report(Section("broadcasts", describe_origin("bench-broadcasts"), rows), chosen)


if __name__ == "__main__":
    sys.exit(main())
