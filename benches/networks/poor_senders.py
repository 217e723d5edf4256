"""Benchmark of the video and audio of real senders while one leg of the call is impaired, with a node and without one.

    make bench-senders                                                     # prints the rows of the manual
    make bench-senders ARGS=--write                                        # and puts them into docs/benchmarks/
    make bench-senders ARGS="--senders ffmpeg --conditions loss1 --runs 1" # one call with the node, and one without
    make bench-senders ARGS="--legs pipe downlink --conditions dropouts"
    make bench-senders ARGS="--all --results target/senders.jsonl"         # the whole matrix, which takes hours

Needs root, ip, nft, a C compiler, Chromium, npm, and GStreamer as in docs/streaming.md.
"""

import argparse
import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

import av

from benches.common.page import Check, Section, check_condition, describe_origin, options, report
from benches.common.ratio import format_ratio
from benches.networks.impaired_senders import SENDERS
from benches.networks.leg_measurements import (
    CONDITIONS,
    RATED_CONDITION,
    RATED_SENDER,
    CallRunner,
    Case,
    Results,
    plan_calls,
)
from benches.networks.poor_networks import ComparedRow, describe_load
from harness.browsers.shaped_call import missing_requirement

HEAD: Final = ("", "sender", "Palaver", "direct", "ratio", "video, kbit/s")
LEGS: Final = {"uplink": "Sender's link", "pipe": "Pipe", "downlink": "Viewer's link"}
EXPECTED_POOR: Final = {"uplink": "sender", "pipe": "nobody", "downlink": "viewer"}
"""Participant who should be rated poor, by the lossy leg."""
QUICK_SCALE: Final = 0.2
CPU_SHARE: Final = 0.5
"""Share of the processors that simultaneous calls may use by default. On a slow machine, they need half as much again."""


class Figure(NamedTuple):
    """Figure of `compute_figures`. Its bar applies under one condition, which is also the one that the manual shows."""

    label: str
    key: str
    condition: str
    at_most: float | None = None
    min_ratio: float | None = None


VIDEO_FIGURES: Final = (
    Figure("frozen, % of the time", "frozen_percent", "loss1", at_most=1),
    Figure("frames per second", "frame_rate", "loss5", min_ratio=0.95),
)
SPEECH_FIGURES: Final = (Figure("concealed, %", "concealed_percent", "loss5", at_most=1),)


def list_figures(sender: str) -> Sequence[Figure]:
    return VIDEO_FIGURES if SENDERS[sender].has_video else SPEECH_FIGURES


def select_cases(chosen: argparse.Namespace) -> tuple[list[Case], list[Case]]:
    """Return the cases with a node, and their baselines. By default, a sender has the conditions of its bars."""
    cases, baselines = [], []
    for sender in chosen.senders:
        conditions = chosen.conditions or [figure.condition for figure in list_figures(sender)]
        baselines += [find_baseline(sender, condition) for condition in conditions]
        if sender == RATED_SENDER and not chosen.conditions:
            conditions.append(RATED_CONDITION)
        cases += [Case(sender, leg, condition) for leg in chosen.legs or ["uplink"] for condition in conditions]
    return cases, [] if chosen.alone else baselines


def find_baseline(sender: str, condition: str) -> Case:
    return Case(SENDERS[sender].stand_in or sender, "direct", condition)


def find_median(results: Results, case: Case, key: str) -> float | None:
    values = [
        figures[case.condition][key]
        for call, figures in results.items()
        if (call.sender, call.route) == (case.sender, case.route) and key in figures.get(case.condition, ())
    ]
    return median(values) if values else None


def describe_case(case: Case, label: str) -> tuple[str, str]:
    return f"{LEGS[case.route]}, {CONDITIONS[case.condition].title}: {label}", SENDERS[case.sender].title


def check_figure(figure: Figure, value: float, ratio: float | None) -> Check:
    if figure.at_most is not None:
        return check_condition(f"≤ {figure.at_most:g}", value <= figure.at_most)
    if figure.min_ratio is not None and ratio is not None:
        return check_condition(f"ratio ≥ {figure.min_ratio:g}", ratio >= figure.min_ratio)
    return Check()


def build_row(results: Results, case: Case, figure: Figure) -> ComparedRow:
    labels = describe_case(case, figure.label)
    value = find_median(results, case, figure.key)
    if value is None:
        return ComparedRow([*labels, "not measured", "", "", ""], Check())
    direct = find_median(results, find_baseline(case.sender, case.condition), figure.key)
    ratio = value / direct if direct and figure.min_ratio else None
    kbit = find_median(results, case, "video_kbit")
    cells = [
        *labels,
        f"{value:.1f}",
        "" if direct is None else f"{direct:.1f}",
        "" if ratio is None else format_ratio(ratio),
        f"{kbit:,.0f}" if kbit else "",
    ]
    has_bar = case.condition == figure.condition
    return ComparedRow(cells, check_figure(figure, value, ratio) if has_bar else Check(), is_published=has_bar)


def build_rating_row(results: Results, case: Case) -> ComparedRow:
    ratings = {identity: find_median(results, case, f"{identity}_is_poor") for identity in ("sender", "viewer")}
    poor = " and ".join(identity for identity, is_poor in ratings.items() if is_poor) or "nobody"
    if None in ratings.values():
        poor = "not measured"
    expected = EXPECTED_POOR[case.route]
    cells = [*describe_case(case, "rated poor"), poor, "", "", ""]
    return ComparedRow(cells, check_condition(expected, poor == expected))


def build_rows(results: Results, cases: Sequence[Case]) -> Iterator[ComparedRow]:
    for leg in LEGS:
        for condition in CONDITIONS:
            group = [case for case in cases if (case.route, case.condition) == (leg, condition)]
            for figure in (*VIDEO_FIGURES, *SPEECH_FIGURES):
                yield from (build_row(results, case, figure) for case in group if figure in list_figures(case.sender))
            if condition == RATED_CONDITION:
                yield from (build_rating_row(results, case) for case in group if case.sender == RATED_SENDER)


def parse_options() -> argparse.Namespace:
    parser = options(__doc__)
    parser.add_argument("--senders", nargs="+", choices=SENDERS, default=[*SENDERS], help="default: all")
    parser.add_argument("--legs", nargs="+", choices=LEGS, help="default: uplink")
    parser.add_argument("--conditions", nargs="+", choices=CONDITIONS, help="default: those of the manual")
    parser.add_argument("--all", action="store_true", help="make all legs and conditions the default")
    parser.add_argument("--alone", action="store_true", help="leave out the calls without a node")
    parser.add_argument("--runs", type=int, default=3, help="calls for each median (default: 3)")
    parser.add_argument(
        "--cores",
        type=float,
        default=CPU_SHARE * len(os.sched_getaffinity(0)),
        help="cores that simultaneous calls may use (default: %(default)s); 0.1 runs one call at a time",
    )
    parser.add_argument(
        "--results", type=Path, metavar="FILE", help="save each call's figures, and skip the calls that the file has"
    )
    chosen = parser.parse_args()
    if chosen.runs < 1 or chosen.cores <= 0:
        parser.error("--runs and --cores must be positive")
    if chosen.all:
        chosen.legs = chosen.legs or [*LEGS]
        chosen.conditions = chosen.conditions or [*CONDITIONS]
    if chosen.quick:
        chosen.runs, chosen.results = 1, None
    return chosen


def main() -> int:
    chosen = parse_options()
    if missing := missing_requirement():
        sys.exit(f"bench-senders: {missing}")
    cases, baselines = select_cases(chosen)
    calls = plan_calls([*cases, *baselines], chosen.runs)
    runner = CallRunner(chosen.cores, QUICK_SCALE if chosen.quick else 1, chosen.results)
    repeated = runner.measure(calls)
    failed = runner.measure(repeated)  # one call should not cost the whole table
    results = {call: runner.results[call] for call in calls if call not in failed}
    notes = [f"Calls for each median: {chosen.runs}. FFmpeg {av.ffmpeg_version_info}."]
    if repeated:
        notes.append(f"Failed and repeated calls: {len(repeated)}. Failed again: {len(failed)}.")
    if results:
        busiest = [max(call.values(), key=lambda figures: figures["busy_percent"]) for call in results.values()]
        notes.append(describe_load(busiest))
    rows = list(build_rows(results, cases))
    section = Section("poor-senders", describe_origin("bench-senders"), rows, " ".join(notes), HEAD)
    is_whole_table = chosen.senders == [*SENDERS] and not (chosen.legs or chosen.conditions or chosen.alone)
    status = report(section, chosen, is_complete=is_whole_table and not failed)
    return 1 if failed else status


if __name__ == "__main__":
    sys.exit(main())
