"""Comparison of the native core with other libraries, and its growth with the size of a cluster.

All programs take turns on one machine for several rounds, and the tables have the medians. The default measures the calls from
Python, and `SharedMap` beside chitchat. `--write` puts each measured part into docs/benchmarks/. `--rust` also measures the
crates beside foca and chitchat, which takes ten minutes and builds of its own.
"""

import argparse
import asyncio
import json
import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benches.common.loaded_node import print_progress
from benches.common.page import (
    ROOT,
    Check,
    Row,
    Section,
    add_part_options,
    check_bars,
    check_condition,
    describe_origin,
    options,
    print_results,
    report,
    table,
)
from benches.common.ratio import format_ratio
from benches.gossip import public_calls
from benches.gossip.compare_map import measure_map
from benches.program import Skipped, install

HERE = Path(__file__).parent
PEERS = ROOT / "benches" / "peers"
PARTS = ("plain", "calls", "map")
SIZES = (100, 1_000, 100_000, 1_000_000)
"""Sizes in the table of growth. The comparisons with other libraries have the figures for 10,000."""
QUICK_CARGO = ("--profile", "dev", "--workspace", "--features", "pyo3/extension-module")
"""Options of `cargo bench` that reuse the debug build of the tests."""
QUICK_CRITERION = ("--warm-up-time=0.001", "--measurement-time=0.001", "--nresamples=1001")
QUICK_PYTEST = ("--benchmark-max-time=0.001", "--benchmark-min-rounds=1")

Figures = dict[str, float]
"""Nanoseconds, or bytes for memory, by ``row/library``."""


class Comparison(NamedTuple):
    """Row of the table: an operation, the names of its figures, and its bars."""

    what: str
    ours: str
    rival: str = ""
    within: float = 0.0
    """Upper limit of palaver's figure, in nanoseconds, or in bytes for memory."""
    times: float = 0.0
    """Lower limit of the ratio between the other library's time and palaver's."""
    share: float = 1.0
    """Number of operations in one measurement, by which palaver's figure is divided."""
    rival_share: float = 1.0
    is_published: bool = True
    """Whether the manual shows the row, if it is a call from Python."""


PY = "py/test_"
LINES = (
    Comparison("merge of an unchanged record", "merge unchanged/palaver", "merge unchanged/foca", 15, 300),
    Comparison("merge of an unchanged record", "merge unchanged/palaver", "merge unchanged/chitchat"),
    Comparison("ingest of an unchanged record", "ingest unchanged/palaver",
         "ingest unchanged/memberlist", times=20),
    Comparison("merge of a changed unsigned record", "merge newer and queue/palaver", "merge newer and queue/foca", 150, 50),
    Comparison("merge of a changed unsigned record", "merge newer and queue/palaver",
         "merge newer and queue/chitchat"),
    Comparison("ingest of a changed unsigned record", "ingest newer and queue/palaver",
         "ingest newer and queue/memberlist", times=50),
    Comparison("ingest of a signed heartbeat", "bench/ingest/8 signed beats", share=8),
    Comparison("table only: datagram of 8 in → full datagram out, nothing new", "bench/datagram of 8/in and out, nothing new",
         within=2_000),
    Comparison("engine: datagram in → out, 8 known records, no cipher",
         "engine/datagram in and out, 8 known records, no cipher/1000", within=2_000),
    Comparison("engine: the same, ChaCha20-Poly1305 both ways",
         "engine/datagram in and out, 8 known records, with the cipher/1000"),
    Comparison("`merge_bytes` from Python, per record", PY + "palaver_merges_bytes",
         PY + "naive_table_merges_a_dict", times=50, share=1e4, rival_share=1e4),
    Comparison("… in packets of eight", PY + "palaver_merges_packets_of_eight", "ingest unchanged/memberlist", share=1e4),
    Comparison("dedup lookup, native, 100k ids", "bench/dedup/look up_100000", within=40),
    Comparison("`track` of a new id", PY + "track_new_ids[palaver]", PY + "track_new_ids[naive]",
         times=1, share=1e3, rival_share=1e3, is_published=False),
    Comparison("choice of 3 targets among 1,000", PY + "select_targets[palaver]", PY + "select_targets[naive]",
         times=1, share=1e3, rival_share=1e3, is_published=False),
    Comparison("pick 3 of 10,000", "bench/pick 3/of_10000", within=60),
    Comparison("filling a packet from 10,000 changes", "bench/fill a packet/of_10000", "fill a packet/memberlist", 1_500),
    Comparison("signing 100 bytes", PY + "palaver_signs", PY + "cryptography_signs", times=1),
    Comparison("signing 100 bytes", PY + "palaver_signs", PY + "pynacl_signs", times=1),
    Comparison("one signature check, unknown key", PY + "palaver_verifies_one", PY + "cryptography_verifies_one", times=3),
    Comparison("one signature check, unknown key", PY + "palaver_verifies_one", PY + "pynacl_verifies_one", times=3),
    Comparison("verify one, trusted key", PY + "palaver_verifies_one_of_a_trusted_key",
         PY + "cryptography_verifies_one", times=3,
         is_published=False),
    Comparison("verify one, trusted key", PY + "palaver_verifies_one_of_a_trusted_key", PY + "pynacl_verifies_one",
         times=3,
         is_published=False),
    Comparison("verify, each of 64, unknown keys", PY + "palaver_verifies_64[unknown]",
         PY + "cryptography_verifies_one", times=6, share=64,
         is_published=False),
    Comparison("verify, each of 64, unknown keys", PY + "palaver_verifies_64[unknown]",
         PY + "pynacl_verifies_one", times=6, share=64,
         is_published=False),
    Comparison("signature check among 64, trusted keys", PY + "palaver_verifies_64[trusted]",
         PY + "cryptography_verifies_one", times=6, share=64),
    Comparison("signature check among 64, trusted keys", PY + "palaver_verifies_64[trusted]",
         PY + "pynacl_verifies_one", times=6, share=64),
    Comparison("seal a packet of 1,050 B for one peer", "bench/pairwise/seal 1050 bytes"),
    Comparison("open a packet of 1,050 B", "bench/pairwise/open 1050 bytes"),
    Comparison("log append of 96 bytes", PY + "append_96_bytes[interval]", within=1_500, is_published=False),
    Comparison("log replay, per entry", PY + "replay_10000", within=500, share=1e4, is_published=False),
    Comparison("a million unsigned members", "memory of a million/palaver", within=200e6),
    Comparison(
        "a million signed members, extrapolated from 31,250", "memory of signed/palaver", share=1 / 32
    ),
)  # fmt: skip
PYTHON_LINES = tuple(line for line in LINES if line.ours.startswith(PY))
"""Calls from Python, most of which are compared with plain Python or the usual library."""
GROWTH = (
    ("unchanged merge", "bench/merge/unchanged_{}"),
    ("lookup of a message id in Rust", "bench/dedup/look up_{}"),
    ("selecting 3 targets", "bench/pick 3/of_{}"),
    ("filling a packet", "bench/fill a packet/of_{}"),
)
IDLE_BYTES_BAR = 450
"""Upper limit of the bytes that an idle node among 1,000 sends in a second."""
ENGINE_SIZES = (100, 1_000, 4_500, 10_000)
ENGINE = (
    ("ns to answer an encrypted datagram", "datagram in and out, 8 known records, with the cipher"),
    ("CPU of idle gossip, µs a second", "idle cpu of a node"),
    ("bytes of idle gossip sent a second, with headers", "idle bytes sent, headers included"),
    ("bytes of memory per member", "memory of a member"),
)
"""Cost of one node's engine by cluster size. Idle clusters are simulated up to 1,000 nodes."""


def run(*command: str | Path, **variables: str) -> str:
    environment = os.environ | variables
    return subprocess.run(command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout


def cargo_bench(package: str, name: str, *options: str, is_quick: bool, **variables: str) -> str:
    build = QUICK_CARGO if is_quick else ("--package", package)
    return run("cargo", "bench", "-q", *build, "--bench", name, "--", *options, PYO3_NO_PYTHON="1", **variables)


def parse_figures(lines: str) -> Iterator[tuple[str, float]]:
    """Parse the figures that a program printed, one JSON object per line."""
    for line in lines.splitlines():
        said = json.loads(line)
        yield f"{said['row']}/{said['who']}", said["ns"] if "ns" in said else said["bytes"]


def measure_python(*options: str) -> Iterator[tuple[str, float]]:
    """Run `test_core.py` with further options of pytest-benchmark."""
    with tempfile.TemporaryDirectory() as folder:
        results = Path(folder) / "report.json"
        usual = ("--benchmark-max-time=0.3", "--benchmark-disable-gc", f"--benchmark-json={results}")
        run(sys.executable, "-m", "pytest", "-q", HERE / "test_core.py", *usual, *options)
        for bench in json.loads(results.read_text())["benchmarks"]:
            yield "py/" + bench["name"], bench["stats"]["median"] * 1e9


def measure_rust(is_quick: bool) -> Iterator[tuple[str, float]]:
    options = QUICK_CRITERION if is_quick else ()
    with tempfile.TemporaryDirectory() as folder:
        cargo_bench("palaver-figures", "core", "--quiet", *options, is_quick=is_quick, CRITERION_HOME=folder)
        for results in Path(folder).glob("*/**/new/benchmark.json"):
            estimates = json.loads((results.parent / "estimates.json").read_text())
            yield (
                "cli/bench/" + json.loads(results.read_text())["directory_name"],
                estimates["median"]["point_estimate"],
            )


def measure_engine(is_quick: bool) -> Iterator[tuple[str, float]]:
    """Measure a whole node without sockets: one gossip engine that gets simulated traffic."""
    for line in cargo_bench("palaver-sim", "engine", is_quick=is_quick).splitlines():
        said = json.loads(line)
        if "value" in said:
            yield f"engine/{said['name']}/{said['members']}", said["value"]


def measure(rounds: int, is_quick: bool, is_python_only: bool) -> tuple[Figures, Skipped]:
    """Return the medians of all rounds, and the rivals that were skipped."""
    skipped = Skipped()
    programs: list[list[str | Path]] = []
    with tempfile.TemporaryDirectory() as built:
        if not is_python_only and is_quick:
            print("Left out: foca and chitchat, whose program needs an optimized build of its own.")
        elif not is_python_only:
            with skipped.unless_possible("foca and chitchat"):
                install("cargo", "build", "-q", "--release", folder=PEERS / "core-rivals")
                target = Path(os.environ.get("CARGO_TARGET_DIR", PEERS / "core-rivals" / "target"))
                programs += [[target / "release" / "core-rivals"], [target / "release" / "core-rivals", "signed"]]
        with skipped.unless_possible("memberlist"):
            memberlist = Path(built) / "memberlist"
            install("go", "build", "-o", memberlist, ".", folder=PEERS / "memberlist")
            programs.append([memberlist])
        taken: dict[str, list[float]] = defaultdict(list)
        for turn in range(rounds):
            print_progress(f"round {turn + 1} of {rounds}")
            for program in programs:
                for name, figure in parse_figures(run(*program)):
                    taken[name].append(figure)
            for name, figure in measure_python(*QUICK_PYTEST if is_quick else ()):
                taken[name].append(figure)
    native_parts = (("parts of the core", measure_rust(is_quick)), ("a whole node", measure_engine(is_quick)))
    for what, one in () if is_python_only else native_parts:
        print_progress(what)
        for name, figure in one:
            taken[name].append(figure)
    return {name: median(figures) for name, figures in taken.items()}, skipped


def format_figure(figure: float, *, memory: bool = False) -> str:
    if memory:
        return f"{figure / 1e6:.0f} MB"
    for unit, size in (("ms", 1e6), ("µs", 1e3)):
        if figure >= size:
            return f"{figure / size:.3g} {unit}"
    return f"{figure:.3g} ns"


def engine_figure(figures: Figures, name: str, members: int) -> str:
    figure = figures.get(f"engine/{name}/{members}")
    return "–" if figure is None else f"{figure:,.0f}"


def row(line: Comparison, figures: Figures) -> Row:
    memory = line.ours.startswith("memory")
    if line.ours not in figures:
        return Row(line.what, "not measured", is_published=line.is_published)
    ours = figures[line.ours] / line.share
    baseline, ratio, bars, is_met = "", "", [], True
    if line.within:
        bars.append(f"≤ {format_figure(line.within, memory=memory)}")
        is_met &= ours <= line.within
    if line.rival in figures:
        theirs = figures[line.rival] / line.rival_share
        baseline, ratio = f"{other_library(line)}: {format_figure(theirs)}", format_ratio(ours / theirs)
        if line.times:
            bars.append(f"ratio ≤ {format_ratio(1 / line.times)}")
            is_met &= theirs >= line.times * ours
    elif line.rival:
        baseline = f"{other_library(line)}: skipped"
    check = check_condition(", ".join(bars), is_met) if bars else Check()
    return Row(line.what, format_figure(ours, memory=memory), baseline, ratio, check, line.is_published)


def other_library(line: Comparison) -> str:
    """Return the name of the other library as the table shows it."""
    who = line.rival.removeprefix(PY).rpartition("/")[2].split("_")[0]
    return "plain Python" if "naive" in line.rival else {"pynacl": "PyNaCl"}.get(who, who)


def describe_crates(figures: Figures, is_quick: bool) -> tuple[list[Row], str]:
    """Return the rows of `--rust`, and its tables by size."""
    # The program with foca and chitchat measures the rows whose names end in "/palaver".
    lines = (line for line in LINES if line not in PYTHON_LINES)
    rows = [row(line, figures) for line in lines if not (is_quick and line.ours.endswith("/palaver"))]
    if idle := figures.get("engine/idle bytes sent, headers included/1000"):
        check = check_condition(f"≤ {IDLE_BYTES_BAR}", idle <= IDLE_BYTES_BAR)
        rows.append(Row("idle bytes sent a second among 1,000", f"{idle:.0f}", check=check))
    growth = table(
        ["entries", *(f"{size:,}" for size in SIZES)],
        [[what, *(format_figure(figures[name.format(size)]) for size in SIZES)] for what, name in GROWTH],
    )
    engine = table(
        ["members", *(f"{size:,}" for size in ENGINE_SIZES)],
        [[what, *(engine_figure(figures, name, size) for size in ENGINE_SIZES)] for what, name in ENGINE],
    )
    return rows, f"{growth}\n\n{engine}"


def compare_with_plain_python(is_quick: bool) -> Section:
    """Return the calls of `public_calls.py` that have a label, at each of their sizes."""
    rows = []
    for scene, call, seconds, plain in asyncio.run(public_calls.measure(lambda call: call.label, is_quick=is_quick)):
        for at, ours in enumerate(seconds):
            size = public_calls.describe_size(scene, scene.sizes[at])
            measured = Row(f"{call.label}, {size}" if at == 0 else f"… {size}", public_calls.format_seconds(ours))
            if plain:
                baseline, ratio = f"plain Python: {public_calls.format_seconds(plain[at])}", ours / plain[at]
                measured = Row(*measured[:2], baseline, format_ratio(ratio), check_bars(ratio, call.bars))
            rows.append(measured)
    return Section("core-plain", describe_origin("bench-core"), rows)


def report_calls(chosen: argparse.Namespace) -> int:
    figures, skipped = measure(1 if chosen.quick else chosen.rounds, chosen.quick, not chosen.rust)
    rows = [row(line, figures) for line in PYTHON_LINES]
    status = report(Section("core-python", describe_origin("bench-core"), rows, str(skipped)), chosen)
    if not chosen.rust:
        return status
    print()
    has_own_figures = chosen.quick or all(line.ours in figures for line in LINES)
    rows, notes = describe_crates(figures, chosen.quick)
    return print_results(rows, chosen, notes=notes) or status or int(not has_own_figures)


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    add_part_options(parser, PARTS, PARTS)
    scope = parser.add_mutually_exclusive_group()
    scope.add_argument("--python-only", action="store_true", help="leave the crates out (the default)")
    scope.add_argument("--rust", action="store_true", help="also measure the crates")
    chosen = parser.parse_args()
    if chosen.rust and "calls" not in chosen.parts:
        parser.error("--rust belongs to the part `calls`")
    status = report(compare_with_plain_python(chosen.quick), chosen) if "plain" in chosen.parts else 0
    if "calls" in chosen.parts:
        print()
        status = report_calls(chosen) or status
    if "map" in chosen.parts:
        print()
        status = report(measure_map(1 if chosen.quick else chosen.rounds, is_quick=chosen.quick), chosen) or status
    return status


if __name__ == "__main__":
    sys.exit(main())
