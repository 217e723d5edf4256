"""Memory of a session at the gateway: after traffic, with TLS, and for a client that never reads."""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from typing import Final

from benches.common.loaded_node import LoadedNode
from benches.common.page import Row, check_bars
from benches.common.ratio import format_ratio
from palaver.cli.bench.scenario import load_preset, with_options

PLAIN_ROWS: Final = (
    ("memory per session after traffic", "idle", {"sessions": 4000}, (20, 15)),
    ("memory per client that never reads", "slow-reader", {"seconds": 12}, (1024, 256)),
)
"""Label of each row, its preset of `palaver bench` with options, and its bar and goal in KiB."""
TLS_ROWS: Final = (
    ("memory per session among 1,000 idle ones, with TLS", {"messages": 0}, None),
    ("memory per session after an offer of 89 KB, with TLS", {"messages": 1, "bytes": 89_000}, (30, 24)),
)
"""Label of each row, its options of the preset `idle`, and its bar and goal in KiB."""
QUICK_CHANGES: Final[dict[str, dict[str, float]]] = {
    "idle": {"warm_up": 0.2, "seconds": 1, "sessions": 100},
    "slow-reader": {"warm_up": 0.2, "seconds": 1},
}
"""Options of each preset with `--quick`."""


def memory_per_session(preset: str, changes: Mapping[str, float], *, is_quick: bool, tls: bool = False) -> float:
    """Run a preset with changed options on a new node, and return the node's memory per session, in KiB."""
    scenario = with_options(load_preset(preset), preset, **{**changes, **(QUICK_CHANGES[preset] if is_quick else {})})
    with ExitStack() as stack:
        server = LoadedNode(stack, tls=tls).measure(preset, scenario, is_strict=not is_quick)[0].server
    assert server is not None and server.memory_per_session is not None, "the node has sessions"
    return server.memory_per_session / 1024


def measure_plain_memory(*, is_quick: bool) -> Iterator[Row]:
    for label, preset, changes, bars in PLAIN_ROWS:
        memory = memory_per_session(preset, changes, is_quick=is_quick)
        yield Row(label, f"{memory:.1f} KiB", check=check_bars(memory, bars))


def measure_tls_memory(*, is_quick: bool) -> Iterator[Row]:
    """Compare the memory of sessions with and without TLS."""
    for label, traffic, bars in TLS_ROWS:
        changes = {"sessions": 1000, "seconds": 1, **traffic}
        secure, plain = (memory_per_session("idle", changes, is_quick=is_quick, tls=tls) for tls in (True, False))
        ratio = format_ratio(secure / plain) if plain else ""
        yield Row(label, f"{secure:.1f} KiB", f"Palaver without TLS: {plain:.1f} KiB", ratio, check_bars(secure, bars))
