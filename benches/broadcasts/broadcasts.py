"""Cost, rate, latency and memory of broadcasts among real processes on loopback, beside Zenoh, ZeroMQ and plain TLS.

    make bench-broadcasts                    # some minutes; prints the table
    make bench-broadcasts ARGS=--write       # and writes it to docs/benchmarks/
    make bench-broadcasts ARGS=--all         # also 100 members, bursts and a reader that stops
    make bench-broadcasts ARGS="--only cost" # measures one part

A run fails if a member that keeps reading misses a message, or gets one twice or out of order.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from statistics import median, quantiles
from typing import Final, NamedTuple

from benches.broadcasts.broadcast_distance import NetworkPath, obstacle, throughput
from benches.broadcasts.broadcast_members import AsyncMember, BroadcastCluster, Member, Tally, broadcast_cluster
from benches.broadcasts.broadcast_rivals import CurveMember, TlsMember, ZenohMember
from benches.common.page import (
    Row,
    Section,
    add_part_options,
    check_bars,
    check_condition,
    describe_origin,
    options,
    report,
    row_with_verdict,
)
from benches.common.ratio import Ratio

MEMBERS: Final = 5
ZENOH: Final = "Zenoh with TLS"
RIVALS: Final[dict[str, type[Member]]] = {
    ZENOH: ZenohMember,
    "pyzmq with CURVE": CurveMember,
    "plain TLS streams": TlsMember,
}


class MessageSize(NamedTuple):
    label: str
    size: int
    messages: int
    """Messages of one round. They take several times the origin's log, so the figures include back-pressure."""
    bars: tuple[float, float]
    """Bar and goal of the ratio to Zenoh."""


SIZES: Final = (
    MessageSize("100 B", 100, 120_000, (1.0, 0.8)),
    MessageSize("1 KiB", 1 << 10, 40_000, (1.0, 0.8)),
    MessageSize("64 KiB", 64 << 10, 1_000, (1.1, 0.8)),
)

PATHS: Final = (
    ("round trip of 100 ms", NetworkPath(100), 1_500, (10, 20)),
    ("… with 1 % loss", NetworkPath(100, loss=1), 150, None),
    ("… with TCP blocked", NetworkPath(100, dropped="meta l4proto tcp"), 60, None),
)
"""Label, path, number of messages, and the bar and goal in MB/s."""


class WorkAmount(NamedTuple):
    """Amounts of work of one run."""

    rounds: int = 5
    message_share: float = 1.0
    """Share of the messages of `SIZES` and `PATHS` that a round sends."""
    large_cluster: int = 100
    large_cluster_messages: int = 20_000
    bursts: int = 21
    single_messages: int = 500
    stop_seconds: float = 60.0


QUICK: Final = WorkAmount(1, 0.005, 6, 90, 1, 10, 0.1)


def measure_cost(amount: WorkAmount) -> Iterator[Row]:
    """Send as fast as the readers allow, by turns with the rivals. A rival that cannot be installed or started is left out."""
    with ExitStack() as stack:
        ours, rivals = stack.enter_context(broadcast_cluster(MEMBERS, AsyncMember)), {}
        for name, kind in RIVALS.items():
            try:
                rivals[name] = stack.enter_context(broadcast_cluster(MEMBERS, kind))
            except RuntimeError:
                yield Row("CPU per delivery", "", f"{name}: not measured")
        for label, size, messages, bars in SIZES:
            count = round(messages * amount.message_share)
            rounds = [
                [cluster.run(count, size=size).verified() for cluster in (ours, *rivals.values())]
                for _ in range(amount.rounds)
            ]
            our_runs, *rival_runs = zip(*rounds, strict=True)
            cost, rate = median(run.delivery_cost for run in our_runs), median(run.rate for run in our_runs)
            for name, runs in zip(rivals, rival_runs, strict=True):
                ratio = Ratio([run.delivery_cost for run in our_runs], [run.delivery_cost for run in runs])
                baseline = f"{name}: {median(ratio.baseline):,.1f} µs"
                check = check_bars(ratio.value, bars if name == ZENOH else None)
                yield Row(f"CPU per delivery of {label}", f"{cost:,.1f} µs", baseline, str(ratio), check)
            yield Row(f"… messages of {label} a second", f"{rate:,.0f} ({rate * size / 1e6:,.0f} MB/s)")


def measure_distance(amount: WorkAmount) -> Iterator[Row]:
    """Send messages of 64 KiB to one distant reader, from a cold start."""
    if reason := obstacle():
        yield Row(PATHS[0][0], f"not measured: {reason}")
        return
    for label, path, messages, bars in PATHS:
        rate = throughput(path, max(1, round(messages * amount.message_share))) / 1e6
        yield Row(label, f"{rate:.1f} MB/s", check=check_bars(rate, bars))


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
    "cost": measure_cost,
    "distance": measure_distance,
    "large": measure_large_cluster,
    "burst": measure_burst,
    "latency": measure_latency,
    "stop": measure_stopped_reader,
}
PUBLISHED: Final = ["cost", "distance", "latency"]


def main() -> int:
    parser = options(__doc__)
    add_part_options(parser, PARTS, PUBLISHED)
    parser.add_argument("--rounds", type=int, default=WorkAmount().rounds, help="rounds of the part `cost`")
    chosen = parser.parse_args()
    rows: list[Row] = []
    for name in chosen.parts:
        rows += PARTS[name](QUICK if chosen.quick else WorkAmount(rounds=chosen.rounds))
        print(f"{name} done", file=sys.stderr, flush=True)
    section = Section("broadcasts", describe_origin("bench-broadcasts"), rows)
    return report(section, chosen, is_complete=chosen.parts == PUBLISHED)


if __name__ == "__main__":
    sys.exit(main())
