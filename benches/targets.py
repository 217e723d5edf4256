"""Table of the benchmarks that make and the release check run, with their expected durations and that of their build.

    python benches/targets.py bench   # announces `make bench` with its build

Make runs this program before anything is installed, so it needs only the standard library.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parent.parent


class Benchmark(NamedTuple):
    """Program behind a target of make."""

    command: str
    """Arguments of Python, separated by spaces."""
    minutes: float
    """Duration on an idle machine with two cores, after Palaver and the rivals have been built."""
    write: str | None = None
    """Options with which `make bench-page` writes the benchmark's tables, or None if the manual has none."""
    quick: str | None = "--quick"
    """Options of a short run in the release check, which has the debug build of the tests. None means that
    test_benchmark_report.py has such a run among the release tests, or that no run is short."""

    @property
    def limit_minutes(self) -> float:
        """Time after which a run counts as hanging. A first run also builds its rivals, and a busy machine is slower."""
        return 10 + 3 * self.minutes


_WITH_CALLERS: Final = "--quick --callers target/debug/palaver-callers"
BENCHMARKS: Final = {
    "bench": Benchmark(
        "-m benches.servers.headline",
        6,
        quick=f"{_WITH_CALLERS} --alone --baselines --folder target/release-check/bench",
    ),
    "bench-machines": Benchmark(
        "-m benches.servers.headline --scaling", 8, "--write", "--quick --folder target/release-check/bench-machines"
    ),
    "bench-servers": Benchmark("-m benches.servers.compare_servers", 2, "--write", quick=None),
    "bench-web": Benchmark("-m benches.servers.web_servers", 1, "--write", quick=None),
    "bench-rooms": Benchmark("-m benches.rooms.compare_rooms", 2, "--write", "--quick --all"),
    "bench-overload": Benchmark("-m benches.overload.overload", 7, "--write", _WITH_CALLERS),
    "bench-broadcasts": Benchmark("-m benches.broadcasts.broadcasts", 2, "--write", quick=None),
    "bench-media": Benchmark("-m benches.media.compare_media", 3, "--write", f"{_WITH_CALLERS} --alone --only killed"),
    "bench-small-calls": Benchmark("-m benches.calls.small_calls", 1, "--write", f"{_WITH_CALLERS} --all"),
    "bench-recording": Benchmark("-m benches.calls.recorded_calls", 1, "--write"),
    "bench-people": Benchmark("-m benches.rooms.people", 10, "--write"),
    "bench-hold": Benchmark("-m benches.rooms.people --hold=100000", 12, "--write", quick=None),
    "bench-turn": Benchmark("-m benches.media.turn_relay", 1, "--write"),
    "bench-networks": Benchmark("-m benches.networks.real_networks", 6, "--write", "--quick --only drop,network"),
    "bench-senders": Benchmark("-m benches.networks.poor_senders", 16, "--write", "--quick --conditions loss1"),
    "bench-agents": Benchmark("-m benches.calls.voice_takeover", 2, "--write", quick=None),
    "bench-cluster": Benchmark("-m benches.gossip.compare_cluster", 2, "--write"),
    "bench-core": Benchmark("-m benches.gossip.compare_core", 4, "--write"),
    "bench-calls": Benchmark("-m benches.calls.call_setup", 2, quick=None),
    "bench-flood": Benchmark("-m benches.gossip.flood", 1, quick="--seconds 1 --rate 1000"),
    "bench-gateway": Benchmark("-m benches.gateway.compare_gateway", 12),
    "bench-growth": Benchmark("-m benches.rooms.growth_costs", 5),
    "bench-node": Benchmark("-m benches.gossip.node_operations", 1, quick=None),
    "bench-records": Benchmark("-m benches.rooms.record_costs", 1),
    "bench-regions": Benchmark("-m benches.networks.regions", 3, quick=_WITH_CALLERS),
    "bench-signaling": Benchmark(
        "-m pytest benches/signaling --benchmark-columns=min,median,mean,ops --benchmark-disable-gc",
        3,
        quick="--benchmark-disable",
    ),
    "bench-start": Benchmark("-m benches.gateway.first_start", 5, quick=None),  # every run compiles a new clone
}
"""Benchmarks by target, in the order of `make bench-page`."""
PUBLISHED: Final = {target: benchmark for target, benchmark in BENCHMARKS.items() if benchmark.write}
FIRST_BUILD_MINUTES: Final = 8
"""Duration of the release build on two cores."""
LATER_BUILD_MINUTES: Final = 3
"""Longest duration of the release build on two cores when str0m and AWS-LC are compiled already."""


def build_minutes(root: Path) -> float:
    """Return the expected duration of the release build in the source tree `root`, which is 0 if cargo has little to do."""
    folder = root / "target/release"
    if not any(folder.glob("examples/lib_engine.*")):
        return FIRST_BUILD_MINUTES
    if not any(folder.glob("lib_native.*")):
        return LATER_BUILD_MINUTES
    changed = max(source.stat().st_mtime for source in (root / "Cargo.lock", *(root / "rust").rglob("*.rs")))
    newest = max(file.stat().st_mtime for file in (*folder.iterdir(), *folder.glob("examples/*")) if file.is_file())
    return LATER_BUILD_MINUTES if changed > newest else 0


def announcement(targets: Sequence[str], building: float) -> str:
    """Return a sentence with the duration of these targets of make and of their build, or "" if no build is needed."""
    if not building:
        return ""
    minutes = {target: benchmark.minutes for target, benchmark in BENCHMARKS.items()}
    minutes["bench-page"] = sum(minutes[target] for target in PUBLISHED)
    command = " ".join(["make", *targets])
    if measuring := sum(minutes.get(target, 0) for target in targets):
        parts = f"{building:g} for an optimized build, {measuring:g} for the measurements"
        return f"{command} takes about {building + measuring:g} minutes on two cores: {parts}"
    return f"{command} begins with an optimized build, which takes about {building:g} minutes on two cores"


if __name__ == "__main__":
    if text := announcement(sys.argv[1:], build_minutes(ROOT)):
        print(text, file=sys.stderr)
