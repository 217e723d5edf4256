"""Table of the benchmarks that make runs, with their expected durations and that of their build.

    python benches/targets.py bench    # announces `make bench` with its build
    python benches/targets.py --list   # describes all benchmarks

Make runs this program before anything is installed, so it needs only the standard library.
"""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parent.parent


class Benchmark(NamedTuple):
    """Program behind a target of make."""

    description: str
    command: str
    """Arguments of Python, separated by spaces."""
    minutes: float
    """Duration on an idle machine with two cores, after Palaver and the rivals have been built."""
    write: str | None = None
    """Options with which `make bench-page` writes the benchmark's tables, or None if the manual has none."""
    quick: str | None = "--quick"
    """Options of a short run in `make soak-benchmarks`, which has the debug build of the tests. None means that other tests
    make such a run, or that no run is short."""

    @property
    def limit_minutes(self) -> float:
        """Time after which a run counts as hanging. A first run also builds its rivals, and a busy machine is slower."""
        return 10 + 3 * self.minutes


_WITH_CALLERS: Final = "--quick --callers target/debug/palaver-callers"
BENCHMARKS: Final = {
    "bench": Benchmark(
        "measure the costs and rates of a node beside other servers; writes tables and a chart to target/bench",
        "-m benches.servers.headline",
        8,
        quick=f"{_WITH_CALLERS} --alone --baselines --folder target/soak/bench",
    ),
    "bench-machines": Benchmark(
        "as bench without the doors, and compare workers and a cluster with separate nodes (needs go, redis-server; "
        "EARLIER=…/bin/python adds an earlier release)",
        "-m benches.servers.headline --scaling",
        8,
        "--write",
        "--quick --folder target/soak/bench-machines",
    ),
    "bench-servers": Benchmark(
        "compare a node with Centrifugo and LiveKit's server (needs go; EARLIER=…/bin/python adds an earlier release)",
        "-m benches.servers.compare_servers",
        2,
        "--write",
        quick=None,
    ),
    "bench-doors": Benchmark(
        "compare the doors for PeerJS and y-webrtc with each library's own server (needs go, node, npm)",
        "-m benches.servers.compare_doors",
        5,
        "--write",
    ),
    "bench-web": Benchmark(
        "compare Palaver in uvicorn with python-socketio (needs redis-server)",
        "-m benches.servers.web_servers",
        1,
        "--write",
        quick=None,
    ),
    "bench-rooms": Benchmark(
        "measure the pause after a killed or frozen node (ARGS=--all adds the cost of replicas)",
        "-m benches.rooms.compare_rooms",
        2,
        "--write",
        "--quick --all",
    ),
    "bench-overload": Benchmark(
        "measure the loss of a busy node and a rush of calls (needs root, node, npm; ARGS=--help lists more cases)",
        "-m benches.overload.overload",
        7,
        "--write",
        _WITH_CALLERS,
    ),
    "bench-broadcasts": Benchmark(
        "compare broadcasts with Zenoh and ZeroMQ, and measure their latency and their rate over a distance (which needs "
        "root, ip, nft)",
        "-m benches.broadcasts.broadcasts",
        2,
        "--write",
        quick=None,
    ),
    "bench-media": Benchmark(
        "compare the native media engine with pion and Janus (EARLIER=…/bin/python adds an earlier release)",
        "-m benches.media.compare_media",
        3,
        "--write",
        f"{_WITH_CALLERS} --alone --only killed",
    ),
    "bench-small-calls": Benchmark(
        "measure the cost of a person in a video call (ARGS=--all adds audio calls on several threads)",
        "-m benches.calls.small_calls",
        1,
        "--write",
        f"{_WITH_CALLERS} --all",
    ),
    "bench-recording": Benchmark(
        "measure the CPU time and memory of a recorded call", "-m benches.calls.recorded_calls", 1, "--write"
    ),
    "bench-people": Benchmark(
        "measure the signaling of whole calls: joining, staying and leaving", "-m benches.rooms.people", 10, "--write"
    ),
    "bench-hold": Benchmark(
        "keep up to 100,000 people in calls, and kill a worker (ARGS=--hold=20000 sets the number)",
        "-m benches.rooms.people --hold=100000",
        12,
        "--write",
        quick=None,
    ),
    "bench-interfaces": Benchmark(
        "time every API, command and client at 2,000 and 20,000 rooms, and show the worst first (needs node)",
        "-m benches.interfaces.interfaces",
        5,
        "--write",
    ),
    "bench-turn": Benchmark(
        "compare the cost of a packet at the TURN server with coturn (needs turnserver)",
        "-m benches.media.turn_relay",
        1,
        "--write",
    ),
    "bench-networks": Benchmark(
        "measure calls in Chromium with delay, loss, congestion and changing addresses (needs root, ip, nft, chromium, "
        "go, npm)",
        "-m benches.networks.real_networks",
        6,
        "--write",
        "--quick --only drop,network",
    ),
    "bench-senders": Benchmark(
        "measure browsers and encoders on lossy links, with and without a node (needs root, ip, nft, chromium, npm, "
        "GStreamer)",
        "-m benches.networks.poor_senders",
        16,
        "--write",
        "--quick --conditions loss1",
    ),
    "bench-agents": Benchmark(
        "measure a caller's silence after the worker of a voice agent is killed or frozen",
        "-m benches.calls.voice_takeover",
        2,
        "--write",
        quick=None,
    ),
    "bench-cluster": Benchmark(
        "compare the detection of crashes and the cost of an idle node with Serf (needs root, ip, nft)",
        "-m benches.gossip.compare_cluster",
        2,
        "--write",
    ),
    "bench-core": Benchmark(
        "compare the native core with memberlist, chitchat, plain Python and other libraries (ARGS=--rust adds the "
        "crates)",
        "-m benches.gossip.compare_core",
        5,
        "--write",
    ),
    "bench-core-calls": Benchmark(
        "time every public call of the core at two sizes, and after many members have left",
        "-m benches.gossip.public_calls",
        2,
    ),
    "bench-calls": Benchmark(
        "measure the cost of filling calls of 2, 4 and 25 people, by Palaver's protocol and by LiveKit's",
        "-m benches.calls.call_setup",
        2,
        quick=None,
    ),
    "bench-flood": Benchmark(
        "measure the round trips of a member while a node gets a flood of invalid signatures",
        "-m benches.gossip.flood",
        1,
        quick="--seconds 1 --rate 1000",
    ),
    "bench-gateway": Benchmark(
        "compare the gateway with a relay in C, and measure the cost of TLS and the memory of a session",
        "-m benches.gateway.compare_gateway",
        12,
    ),
    "bench-growth": Benchmark(
        "count how the bytes and messages of lists, idle links and stops grow with a cluster",
        "-m benches.rooms.growth_costs",
        5,
    ),
    "bench-node": Benchmark(
        "measure the operations of a ProductionNode with 100 and 10,000 members (EARLIER=…/bin/python adds an earlier "
        "release)",
        "-m benches.gossip.node_operations",
        1,
        quick=None,
    ),
    "bench-records": Benchmark(
        "count the bytes, writes and memory that old attributes and records cost (EARLIER=…/bin/python adds an earlier "
        "release)",
        "-m benches.rooms.record_costs",
        1,
    ),
    "bench-regions": Benchmark(
        "measure traffic, failures and delay of a room with media in several regions (needs root, ip, nft, chromium)",
        "-m benches.networks.regions",
        3,
        quick=_WITH_CALLERS,
    ),
    "bench-signaling": Benchmark(
        "measure the cost of each signaling message and of its steps (pytest-benchmark)",
        "-m pytest benches/signaling --benchmark-columns=min,median,mean,ops --benchmark-disable-gc",
        3,
        quick=None,
    ),
    "bench-start": Benchmark(
        "measure the duration of the first `make run`, and the speed of its node",
        "-m benches.gateway.first_start",
        5,
        quick=None,
    ),  # every run compiles a new clone
}
"""Benchmarks by target, in the order of `make bench-page`."""
PUBLISHED: Final = {target: benchmark for target, benchmark in BENCHMARKS.items() if benchmark.write}
OTHER_TARGETS: Final = ("bench-list", "bench-page", "bench-claims", "bench-livekit")
"""Targets with a rule of their own in the Makefile."""
PAGE_MINUTES: Final = sum(benchmark.minutes for benchmark in PUBLISHED.values())
"""Duration of `make bench-page`."""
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
    minutes["bench-page"] = PAGE_MINUTES
    command = " ".join(["make", *targets])
    if measuring := sum(minutes.get(target, 0) for target in targets):
        parts = f"{building:g} for an optimized build, {measuring:g} for the measurements"
        return f"{command} takes about {building + measuring:g} minutes on two cores: {parts}"
    return f"{command} begins with an optimized build, which takes about {building:g} minutes on two cores"


def require_known(target: str) -> None:
    """Exit with an error unless the table has a benchmark of this name."""
    if target not in BENCHMARKS:
        sys.exit(f"palaver: there is no benchmark {target}; `make bench-list` names all benchmarks")


def listing() -> str:
    """Return a line for each benchmark, with its duration and its description."""
    rows = {target: (benchmark.minutes, benchmark.description) for target, benchmark in BENCHMARKS.items()}
    rows["bench-page"] = PAGE_MINUTES, "measure all tables of the manual (needs root, ip, nft, go, node, chromium)"
    lines = [f"  {target:<19}{minutes:>3g} min  {text}" for target, (minutes, text) in sorted(rows.items())]
    return "\n".join(
        [*lines, "", "ARGS=--help lists a benchmark's options. ARGS=--write updates its table in the manual."]
    )


def main(targets: Sequence[str]) -> None:
    if "--list" in targets:
        print(listing())
        return
    for target in targets:
        if target.startswith("bench-") and target not in OTHER_TARGETS:
            require_known(target)
    if text := announcement(targets, build_minutes(ROOT)):
        print(text, file=sys.stderr)


if __name__ == "__main__":
    main(sys.argv[1:])
