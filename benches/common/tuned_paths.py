"""Check that a node has taken the paths whose cost a benchmark means to measure: steering, and the native fast path.

The slower ways deliver the same results, so only the node's counters show that a figure describes one of them.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from benches.program import WorkMissing
from harness.clients.operator import metrics

MIN_SHARE: Final = 0.9
"""Lowest share of the tuned path. The first requests of a connection, and a few unusual ones, take the other path."""
MIN_SOCKETS: Final = 24
"""Number of sockets from which some must have moved. By chance, fewer ones can all arrive at the right one of two workers."""
ACCEPTED: Final = "palaver_gateway_connections_accepted_total"
STEERED: Final = "palaver_gateway_steered_sockets_total"
MOVED_LATE: Final = "palaver_gateway_late_moved_sockets_total"


def read_totals(side_ports: Iterable[str]) -> Counter[str]:
    """Return the sums of the metrics of several processes."""
    totals: Counter[str] = Counter()
    for side_port in side_ports:
        totals.update(metrics(side_port))
    return totals


def requests_by_path(totals: Mapping[str, float], method: str) -> tuple[float, float]:
    """Return the numbers of a method's requests on the fast and on the slow path."""
    name = f'palaver_signaling_path_requests_total{{method="{method}",path='
    return totals[f'{name}"fast"}}'], totals[f'{name}"slow"}}']


def require_tuned_paths(totals: Mapping[str, float], methods: Sequence[str], *, has_workers: bool) -> str:
    """Return the shares of the tuned paths as text. Raise WorkMissing if one is below `MIN_SHARE`, or was never taken."""
    counts = {f"{method} requests took the fast path": requests_by_path(totals, method) for method in methods}
    if has_workers and (totals[STEERED] or totals[MOVED_LATE] or totals[ACCEPTED] >= MIN_SOCKETS):
        counts["moved sockets were steered"] = totals[STEERED], totals[MOVED_LATE]
    shares = []
    for what, (tuned, other) in counts.items():
        shares.append(f"{tuned:,.0f} of {tuned + other:,.0f} {what}")
        if not tuned or tuned < MIN_SHARE * (tuned + other):
            raise WorkMissing(f"only {shares[-1]}")
    return "; ".join(shares)
