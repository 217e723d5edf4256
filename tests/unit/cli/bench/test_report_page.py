"""Reports of benchmarks (`benches/common/page.py`)."""

import re
import signal
from contextlib import nullcontext
from pathlib import Path

import pytest

from benches import all_tables, targets
from benches.common import page
from benches.common.ratio import Ratio, format_ratio
from palaver.core import _native

ROWS = [
    page.Row("CPU per packet", "8 µs", "pion: 32 µs", "0.25", page.check_bars(0.25, (0.3, 0.1))),
    page.Row("CPU per packet", "8 µs", "floor: 2 µs", "4.00 (3.90 to 4.20)", page.check_bars(4, (2, 1.5))),
    page.Row("one step", "1 µs", is_published=False),
]
ORIGIN = re.compile(r", (commit \w+, .*?, \d+ cores)")
EMPTY = "## Media node\n<!-- media -->\n<!-- /media -->\nprose\n"
WRITTEN = """## Media node
<!-- media -->
origin

|  | Palaver | baseline | ratio |
|---|---|---|---|
| CPU per packet | 8 µs | pion: 32 µs | 0.25 |
|  |  | floor: 2 µs | 4.00 (3.90 to 4.20) |
<!-- /media -->
prose
"""


@pytest.fixture
def manual(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(page, "update_derived_pages", lambda: None)
    monkeypatch.setattr(page, "has_debug_build", lambda: False)
    (tmp_path / "page.md").write_text(EMPTY, "utf-8")
    return tmp_path / "page.md"


def report(manual: Path, *flags: str, rows: list[object] = ROWS, is_complete: bool = True) -> int:
    parser = page.options("")
    section = page.Section("media", "origin", rows, page=manual)
    return page.report(section, parser.parse_args(flags), is_complete=is_complete)


def test_benchmark_thresholds_appear_in_the_terminal_but_not_in_the_manual(
    manual: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for _ in range(2):  # the second run replaces the table of the first
        report(manual, "--write", "--check-bars")
        assert manual.read_text("utf-8") == WRITTEN
    output = capsys.readouterr().out
    assert "| ≤ 2 | ≤ 1.5 | missed |" in output
    assert "| one step | 1 µs |" in output


def test_missed_benchmark_threshold_sets_the_exit_status_only_on_request(manual: Path) -> None:
    assert report(manual, "--check-bars") == page.BAR_MISSED
    assert report(manual, "--check-bars", rows=ROWS[:1]) == 0
    assert report(manual) == 0


def test_only_a_complete_benchmark_run_with_the_write_flag_updates_the_manual(
    manual: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    report(manual)
    report(manual, "--write", "--quick")
    report(manual, "--write", is_complete=False)
    assert manual.read_text("utf-8") == EMPTY
    assert capsys.readouterr().err.count("needs a complete run") == 2


@pytest.mark.parametrize("debug_library", ["palaver.core._native", "palaver.media._engine", None])
def test_figures_of_a_debug_build_are_not_written_to_the_manual(
    debug_library: str | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(page, "update_derived_pages", lambda: None)
    for library in (_native, pytest.importorskip("palaver.media._engine")):
        monkeypatch.setattr(library, "IS_DEBUG_BUILD", library.__name__ == debug_library)
    manual = tmp_path / "page.md"
    manual.write_text(EMPTY, "utf-8")
    with pytest.raises(SystemExit, match="debug build") if debug_library else nullcontext():
        report(manual, "--write")
    assert manual.read_text("utf-8") == (EMPTY if debug_library else WRITTEN)


@pytest.mark.parametrize("path", page.BENCHMARK_PAGES, ids=lambda path: path.stem)
def test_benchmark_pages_show_no_figures_of_earlier_releases(path: Path) -> None:
    assert re.findall(r"(?:release|clients of) \d+\.\d+", path.read_text("utf-8")) == []


@pytest.mark.parametrize(
    ("figure", "bars", "verdict"),
    [(1, (2, 1), "goal met"), (2, (2, 1), "met"), (3, (2, 1), "missed"), (3, (2, 4), "met"), (1, (2, 4), "missed")],
)
def test_benchmark_verdict_infers_from_goal_and_threshold_whether_higher_is_better(
    figure: float, bars: tuple[float, float], verdict: str
) -> None:
    assert page.check_bars(figure, bars).verdict == verdict


@pytest.mark.parametrize(
    "path", [*page.BENCHMARK_PAGES, page.ROOT / "docs/internals/gossip.md"], ids=lambda path: path.stem
)
def test_manual_contains_no_benchmark_thresholds_or_verdicts(path: Path) -> None:
    text = path.read_text("utf-8")
    assert re.findall(r"\| \**(?:bar|goal|goal met|met|missed|miss|pass)\** \||wanted a core", text) == []


def test_every_section_that_a_benchmark_writes_is_on_a_page_of_the_manual() -> None:
    programs = "".join(path.read_text("utf-8") for path in (page.ROOT / "benches").glob("*/*.py"))
    names = set(re.findall(r'Section\(\s*"([\w-]+)"', programs))
    assert {page.find_page(name) for name in names} == set(page.BENCHMARK_PAGES)


def test_make_bench_page_runs_every_benchmark_that_the_manual_reports() -> None:
    manual = "".join(path.read_text("utf-8") for path in page.BENCHMARK_PAGES)
    assert set(re.findall(r"-->\n`make (bench[\w-]*)", manual)) == set(targets.PUBLISHED)


def test_make_bench_page_continues_after_a_failure_and_names_the_benchmarks_to_repeat(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(all_tables, "IDLE_SECONDS", 0.001)
    for target, code in (("first", "exit(2)"), ("second", "exit(0)")):
        benchmark = all_tables.PUBLISHED["bench-web"]._replace(command="-c", write=code)
        monkeypatch.setitem(all_tables.PUBLISHED, target, benchmark)
        monkeypatch.setitem(targets.BENCHMARKS, target, benchmark)
    monkeypatch.setattr(signal, "signal", lambda *_: None)  # keeps the handlers of pytest
    assert all_tables.measure(["first", "second"]) == 1
    output = capsys.readouterr().out
    assert re.findall(r"^\| (\w+) \| (FAILED|done)", output, re.MULTILINE) == [("first", "FAILED"), ("second", "done")]
    assert 'make bench-page ARGS="first"' in output


@pytest.mark.parametrize(("options", "has_bars"), [([], False), (["--check-bars"], True)])
def test_benchmark_shows_its_bars_only_on_request(
    options: list[str], has_bars: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    rows, chosen = [page.row_with_verdict("join", 3, "g", 2, 1)], page.options("").parse_args(options)
    statuses = page.print_results(rows, chosen), page.report(page.Section("costs", "", rows), chosen)
    output = capsys.readouterr().out
    assert (output.count("| join | 3 |"), output.count("| bar | goal | verdict |")) == (2, 2 * has_bars)
    assert statuses == (page.BAR_MISSED * has_bars,) * 2


def test_benchmark_without_a_table_says_that_it_writes_nothing(capsys: pytest.CaptureFixture[str]) -> None:
    assert page.print_results(ROWS, page.options("", has_table=False).parse_args(["--write"])) == 0
    assert "the manual has no table" in capsys.readouterr().err


def test_each_measured_table_names_its_commit_and_machine() -> None:
    manual = "".join(path.read_text("utf-8") for path in page.BENCHMARK_PAGES)
    lines = re.findall(r"-->\n(`make .*)\n(?!<!--)", manual)
    assert lines and [line for line in lines if not ORIGIN.search(line)] == []


@pytest.mark.soak  # between releases, a change measures only the tables that it affects
def test_all_tables_are_measured_at_the_same_commit_and_machine() -> None:
    """To fix: `make bench-page`."""
    manual = "".join(path.read_text("utf-8") for path in page.BENCHMARK_PAGES)
    lines = re.findall(r"-->\n`make .*", manual)
    origins = [ORIGIN.search(line) for line in lines]
    assert len({origin and origin[1] for origin in origins}) == 1 and all(origins), lines


@pytest.mark.parametrize(
    ("ratio", "text"),
    [
        (0.00904, "0.0090"),
        (0.5, "0.50"),
        (0.996, "1.0"),
        (1.33, "1.3"),
        (9.97, "10"),
        (48.04, "48"),
        (123, "120"),
        (0, "0"),
    ],
)
def test_ratio_has_two_significant_digits(ratio: float, text: str) -> None:
    assert format_ratio(ratio) == text


def test_ratio_divides_the_medians_and_has_the_range_of_the_rounds() -> None:
    assert str(Ratio([1, 6, 90], [4, 2, 10])) == "1.5 (0.25 to 9.0)"
    assert str(Ratio([3], [2])) == "1.5"


def test_all_ratios_in_the_manual_have_two_significant_digits() -> None:
    manual = "".join(path.read_text("utf-8") for path in page.BENCHMARK_PAGES)
    ratios = []
    for head, body in re.findall(r"^(.*\| ratio \|.*)\n.*\n((?:\|.*\n)+)", manual, re.MULTILINE):
        column = head.split("|").index(" ratio ")
        ratios += [number for row in body.splitlines() for number in re.findall(r"[\d.]+", row.split("|")[column])]
    assert ratios and [ratio for ratio in ratios if ratio != format_ratio(float(ratio))] == []
