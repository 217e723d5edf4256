"""Comparison of the doors for PeerJS and y-webrtc with each library's own server, with the same clients.

    make bench-doors                                            # prints the table
    make bench-doors ARGS=--write                               # and puts it into docs/benchmarks/
    make bench-doors ARGS=--short                               # fewer rounds, as in `make bench`
    make bench-doors ARGS="--only peerjs --servers node"        # one row at one server
    make bench-doors ARGS="--only staying-y-webrtc --short"     # the rows of y-webrtc's staying clients

The clients need Go, and the libraries' servers need Node.js and npm. The program names what it leaves out, and exits with 1 if a
server refuses or closes a connection, or if a message does not arrive with its content and sender.
"""

import argparse
import os
import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from benches.common.loaded_node import print_progress
from benches.common.page import Row, Section, describe_origin, has_debug_build, options, report
from benches.common.pairs import LOAD_CORE
from benches.program import Skipped, reason_of
from benches.servers.compare_machines import UNPACED, run_named
from benches.servers.door_servers import PEERJS_SERVER, Y_WEBRTC_SERVER, Rival, install_rivals, start_node
from benches.servers.rival_servers import Side, build_clients, isolated_network
from benches.servers.server_figures import PALAVER, Figure
from benches.servers.server_turns import Starter, Turns
from palaver.cli.bench.load_test import raise_file_limit

WORKERS: Final = "Palaver's two workers"
SERVERS: Final = ("node", "workers", "rival")
PAIR_BARS: Final = {PALAVER: (0.5, 0.33), WORKERS: (0.7, 0.33)}
STAYING_BARS: Final = (0.5, 0.33)
MAX_IN_FLIGHT: Final = 64
"""Number of unfinished pairs at which paced clients wait for the server."""
MIN_RATE_SHARE: Final = 0.9
"""Share of the paced rate below which the table has a note. A turn also includes the time of its last pair."""
UNPACED_IN_FLIGHT: Final = 8
"""Number of unfinished pairs in steps whose CPU time does not count."""


class Effort(NamedTuple):
    rounds: int = 7
    warm_up_pairs: int = 4_000
    """Number of pairs before the first round, during which Node.js compiles its server."""
    pairs: int = 400
    """Number of pairs in a turn."""
    pairs_per_second: int = 200
    staying_clients: int = 4_000
    """Number of staying clients of each server, which is below peerjs-server's default limit of 5,000."""
    staying_rounds: int = 3
    stay_seconds: float = 30
    """Duration of a round of staying: a multiple of the intervals of all heartbeats and pings."""
    idle_seconds: float = 3


SHORT: Final = Effort(rounds=3, warm_up_pairs=2_000, pairs=200, staying_rounds=1, idle_seconds=1)
QUICK: Final = Effort(
    1, warm_up_pairs=1, pairs=4, staying_clients=16, staying_rounds=1, stay_seconds=0.1, idle_seconds=0.1
)


class Load(NamedTuple):
    """Clients of one protocol, with the server that Palaver is compared with."""

    title: str
    protocol: str
    """Protocol of the Go clients at a node."""
    rival: Rival
    rival_protocol: str
    bars: Mapping[str, tuple[float, float] | None]
    """Bar and goal of the ratio, for each deployment of Palaver that is measured."""


PAIRS: Final = {
    "peerjs": Load("PeerJS", "peerjs", PEERJS_SERVER, "peerjs", PAIR_BARS),
    "peerjs-ids": Load("PeerJS with fetched ids", "peerjs-ids", PEERJS_SERVER, "peerjs-ids", PAIR_BARS),
    "y-webrtc": Load("y-webrtc", "y-webrtc", Y_WEBRTC_SERVER, "y-webrtc", PAIR_BARS),
    "palaver": Load("Palaver's own protocol", "palaver", PEERJS_SERVER, "peerjs", {PALAVER: None}),
}
STAYING: Final = {
    f"staying-{part}": PAIRS[part]._replace(bars={PALAVER: STAYING_BARS}) for part in ("peerjs", "y-webrtc")
}
PARTS: Final = (*PAIRS, *STAYING)


class Usage(NamedTuple):
    """Resources of a server in a period."""

    cpu_micros: float
    """CPU time per second."""
    kib: float
    """Resident memory at the end."""


class ServerUsage(NamedTuple):
    idle: Usage
    rounds: Sequence[Usage]
    """Usage in each round of staying."""


class DoorComparison:
    """One run of the benchmark at some of `SERVERS`. All nodes get `settings`."""

    def __init__(self, effort: Effort, servers: Collection[str] = SERVERS, settings: Sequence[str] = ()) -> None:
        self._effort, self._servers = effort, {*servers}
        self._flags = [f"--set={setting}" for setting in settings]
        self._rows: list[Row] = []
        self._versions: list[str] = []
        self._notes: list[str] = []
        self.skipped = Skipped()
        self.failures: list[str] = []
        """Sentence for each part that has failed."""

    def measure(self, parts: Collection[str] = PARTS) -> None:
        """Measure these parts, and note those that fail or that this machine cannot run."""
        with self.skipped.unless_possible("the doors for PeerJS and y-webrtc"):
            clients = build_clients("doors")
            self._install_rivals()
            steps = {part: partial(self._measure_pairs, clients, PAIRS[part]) for part in PAIRS if part in parts}
            if staying := [STAYING[part] for part in STAYING if part in parts]:
                steps["staying"] = partial(self._measure_staying, clients, staying)
            for part, step in steps.items():
                began = time.monotonic()
                try:
                    with isolated_network():
                        self._rows += step()
                    print_progress(f"doors: {part} took {time.monotonic() - began:.0f} s")
                except OSError as error:  # also a server that does not start
                    self.failures.append(f"**Failed**: {part} ({reason_of(error)}).")
                    print_progress(self.failures[-1])

    def section(self, target: str) -> Section:
        """Return the results so far. `target` is the target of make that has measured them."""
        origin = " ".join([describe_origin(target), *self._versions, f"Rounds: {self._effort.rounds}."])
        notes = filter(None, [*self.failures, *self._notes, str(self.skipped)])
        return Section("doors", origin, self._rows, "\n\n".join(notes))

    def _install_rivals(self) -> None:
        if "rival" in self._servers:
            self._servers.remove("rival")
            with self.skipped.unless_possible(f"{PEERJS_SERVER.name} and {Y_WEBRTC_SERVER.name}"):
                self._versions = install_rivals()
                self._servers.add("rival")

    def _starters(self, clients: Path, load: Load) -> dict[str, Starter]:
        starters: dict[str, Starter] = {}
        for server, name, workers in ("node", PALAVER, 1), ("workers", WORKERS, 2):
            if server in self._servers and name in load.bars:
                starters[name] = partial(start_node, clients, load.protocol, workers, self._flags)
        if "rival" in self._servers:
            starters[load.rival.name] = partial(load.rival.start, clients, load.rival_protocol)
        return starters

    def _measure_pairs(self, clients: Path, load: Load) -> Iterator[Row]:
        effort, turns = self._effort, Turns(self._starters(clients, load), self.skipped)
        with turns.started():
            turns.run(warm_up=("pairs", effort.warm_up_pairs, UNPACED, UNPACED_IN_FLIGHT))
            for _ in range(effort.rounds):
                turns.run(pair=("pairs", effort.pairs, effort.pairs_per_second, MAX_IN_FLIGHT))
        micros, rates = turns.cpu_micros("pair"), turns.values("pair", lambda step: step.units / step.seconds)
        for name in micros:
            rounds, rate = ", ".join(f"{value:,.0f}" for value in micros[name]), median(rates[name])
            print_progress(f"  {load.title} at {name}: {rounds} µs")
            if rate < MIN_RATE_SHARE * effort.pairs_per_second:
                self._notes.append(f"{load.title} reached only {rate:,.0f} pairs a second at {name}.")
        for name, title in (PALAVER, "one process"), (WORKERS, "two workers"):
            if name in load.bars:
                figure = Figure(f"CPU per pair, {load.title}, {title}", "{:,.0f} µs", micros, load.bars[name])
                yield from compared_rows(figure, name, load.rival)

    def _measure_staying(self, clients: Path, loads: Sequence[Load]) -> Iterator[Row]:
        """Measure all servers at the same time, because a round is long and heartbeats cannot pause."""
        effort, count = self._effort, self._effort.staying_clients
        with ExitStack() as stack:
            sides = {
                (load.title, name): start(stack)
                for load in loads
                for name, start in self._starters(clients, load).items()
            }

            def run_all(command: str, *arguments: int) -> None:
                for (title, name), side in sides.items():
                    run_named(f"{title} at {name}", side.run, command, *arguments, UNPACED, UNPACED_IN_FLIGHT)

            run_all("pairs", 1)  # loads the modules that a server imports on demand
            idle = observe(sides, effort.idle_seconds)
            run_all("stay", count // 2)
            rounds = [observe(sides, effort.stay_seconds) for _ in range(effort.staying_rounds)]
            run_all("leave")
        for load in loads:
            usages = {
                name: ServerUsage(idle[title, name], [usage[title, name] for usage in rounds])
                for title, name in sides
                if title == load.title
            }
            for figure in staying_figures(load, count, usages):
                yield from compared_rows(figure, PALAVER, load.rival)


def observe(sides: Mapping[tuple[str, str], Side], seconds: float) -> dict[tuple[str, str], Usage]:
    """Wait, and return what each server has used meanwhile."""
    began, before = time.monotonic(), {key: side.cpu_seconds() for key, side in sides.items()}
    time.sleep(seconds)
    return {
        key: Usage((side.cpu_seconds() - before[key]) / (time.monotonic() - began) * 1e6, side.memory() / 1024)
        for key, side in sides.items()
    }


def staying_figures(load: Load, clients: int, usages: Mapping[str, ServerUsage]) -> Iterator[Figure]:
    def figure(what: str, form: str, value: Callable[[Usage, Usage], float]) -> Figure:
        values = {name: [value(busy, usage.idle) for busy in usage.rounds] for name, usage in usages.items()}
        return Figure(f"{what}, {load.title}", form, values)

    for per_client in (
        figure("CPU per second of a staying client", "{:.1f} µs", lambda busy, _: busy.cpu_micros / clients),
        figure("memory per staying client", "{:.1f} KiB", lambda busy, idle: (busy.kib - idle.kib) / clients),
    ):
        yield per_client._replace(bars=load.bars[PALAVER])
    yield figure(f"whole memory with {clients:,} clients", "{:.0f} MiB", lambda busy, _: busy.kib / 1024)
    idle_cpu = {name: [usage.idle.cpu_micros] for name, usage in usages.items()}
    yield Figure(f"CPU per second without clients, {load.title}", "{:,.0f} µs", idle_cpu, is_published=False)


def compared_rows(figure: Figure, ours: str, rival: Rival) -> Iterator[Row]:
    """Yield the row that compares one deployment of Palaver with the rival. A run may have measured only one of the two."""
    theirs = {name: values for name, values in figure.values.items() if name == rival.name}
    if ours in figure.values:
        yield from figure._replace(values={PALAVER: figure.values[ours], **theirs}).rows()
    elif theirs and len(figure.values) == 1 and ours == PALAVER:
        yield Row(figure.what, "", f"{rival.name}: {figure.text(rival.name)}")


def parse_arguments() -> argparse.Namespace:
    parser = options(__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, help="measure only these parts")
    parser.add_argument("--servers", nargs="+", choices=SERVERS, help="measure only these servers")
    parser.add_argument("--short", action="store_true", help="measure the full load in fewer and shorter rounds")
    parser.add_argument("--rounds", type=int, metavar="N", help=f"rounds of pairs (default: {Effort().rounds})")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="setting of all nodes")
    chosen = parser.parse_args()
    if chosen.rounds is not None and chosen.rounds < 1:
        parser.error("--rounds must be at least 1")
    return chosen


def main() -> int:
    chosen = parse_arguments()
    effort = QUICK if chosen.quick else SHORT if chosen.short else Effort()
    raise_file_limit(10_000)
    os.sched_setaffinity(0, {LOAD_CORE})
    run = DoorComparison(effort._replace(rounds=chosen.rounds or effort.rounds), chosen.servers or SERVERS, chosen.set)
    run.measure(chosen.only or PARTS)
    section = run.section("bench-doors")
    is_complete = not (chosen.only or chosen.servers or chosen.short or chosen.set or run.failures or run.skipped)
    status = report(section, chosen, is_complete=is_complete)
    if has_debug_build():
        print_progress("This is a debug build, whose figures mean nothing.")
    return 1 if run.failures or not section.rows or (chosen.write and run.skipped) else status


if __name__ == "__main__":
    sys.exit(main())
