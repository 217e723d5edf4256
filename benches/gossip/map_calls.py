"""Comparison of the calls of `SharedMap` with the plain Python that a program would write over a dict."""

import random
import time
import uuid
from collections.abc import Iterator
from itertools import islice
from timeit import Timer
from typing import Final, NamedTuple

from benches.common.page import Row, check_bars
from benches.common.ratio import format_ratio
from benches.program import WorkMissing
from palaver.core import BlockingCluster

GROUPS: Final = 25
"""Number of prefixes, which have equally many keys."""
PREFIX_BARS: Final = (2.0, 1.0)
"""Bar and goal of the ratio to plain Python, for reading a prefix of a map with small values."""
SMALL_VALUE_BYTES: Final = 100
SIZES: Final = ((5_000, 100), (50_000, 100), (5_000, 1), (50_000, 1), (25, 60_000), (250, 60_000))
"""Number of keys, and bytes of each value."""
SAMPLE_SECONDS: Final = 0.01


class Call(NamedTuple):
    """Statement on `shared`, and its counterpart on the dict `plain`. An expression must have the same result in both."""

    label: str
    ours: str
    baseline: str = ""
    has_bars: bool = False


CALLS: Final = (
    Call("keys of a prefix", "list(shared.keys(prefix))", "[k for k in plain if k.startswith(prefix)]", True),
    Call(
        "values of a prefix",
        "list(shared.values(prefix))",
        "[v for k, v in plain.items() if k.startswith(prefix)]",
        True,
    ),
    Call(
        "items of a prefix", "list(shared.items(prefix))", "[i for i in plain.items() if i[0].startswith(prefix)]", True
    ),
    Call(
        "first changes of a prefix",
        "list(islice(shared.changes(prefix), len(plain) // GROUPS))",
        "[i for i in plain.items() if i[0].startswith(prefix)]",
        True,
    ),
    Call("all keys", "list(shared)", "list(plain)"),
    Call("all values", "list(shared.values())", "list(plain.values())"),
    Call("all items", "list(shared.items())", "list(plain.items())"),
    Call("`get`", "[shared.get(key)]", "[plain.get(key)]"),
    Call("`get` of a missing key", "[shared.get(prefix)]", "[plain.get(prefix)]"),
    Call("`in`", "[key in shared]", "[key in plain]"),
    Call("`len`", "[len(shared)]", "[len(plain)]"),
    Call("`set`", "shared.set(key, value)"),
    Call("`set` with `ttl`", "shared.set(key, value, ttl=60)"),
    Call("`set` with `ephemeral`", "shared.set(key, value, ephemeral=True)"),
)


def time_statement(statement: str, names: dict[str, object], samples: int) -> float:
    """Return the lowest CPU time of this thread for a statement, in seconds."""
    timer = Timer(statement, timer=time.thread_time, globals=names)
    number = 1 + int(SAMPLE_SECONDS / max(timer.timeit(1), 1e-6))
    return min(timer.repeat(samples, number)) / number


def format_seconds(seconds: float) -> str:
    return f"{seconds * 1e6:,.{2 if seconds < 1e-5 else 0}f} µs"


def measure_size(keys: int, value_bytes: int, samples: int) -> Iterator[Row]:
    """Yield a row for each call. The manual shows the reads of a prefix with small values."""
    plain = {f"services/{index % GROUPS:02}/{uuid.uuid4()}": random.randbytes(value_bytes) for index in range(keys)}
    with BlockingCluster() as cluster:
        shared = cluster.shared_map()
        for key, value in plain.items():
            shared.set(key, value)
        cluster.flush()
        names = {"shared": shared, "plain": plain, "prefix": "services/07/", "key": key, "value": value}
        names |= {"islice": islice, "GROUPS": GROUPS}
        for call in CALLS:
            what = f"{call.label}, {keys:,} values of {value_bytes:,} B"
            ours = time_statement(call.ours, names, samples)
            if not call.baseline:
                yield Row(what, format_seconds(ours), is_published=False)
                continue
            if sorted(eval(call.ours, names)) != sorted(eval(call.baseline, names)):
                raise WorkMissing(f"the map and the dict differ in {what}")
            theirs = time_statement(call.baseline, names, samples)
            bars = PREFIX_BARS if call.has_bars and value_bytes <= SMALL_VALUE_BYTES else None
            is_published = call.has_bars and value_bytes == SMALL_VALUE_BYTES
            baseline, ratio = f"plain Python: {format_seconds(theirs)}", ours / theirs
            yield Row(what, format_seconds(ours), baseline, format_ratio(ratio), check_bars(ratio, bars), is_published)


def measure_calls(rounds: int, *, is_quick: bool) -> Iterator[Row]:
    """Measure all calls at all sizes. A quick run has one small map."""
    for keys, value_bytes in ((GROUPS, SMALL_VALUE_BYTES),) if is_quick else SIZES:
        yield from measure_size(keys, value_bytes, 1 if is_quick else 3 * rounds)
