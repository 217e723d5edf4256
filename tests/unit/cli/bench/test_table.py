"""The table of figures shows a figure whole or not at all, on any terminal and in a pipe."""

import io

import pytest
from msgspec.structs import replace
from rich.console import Console

from palaver.cli.bench.results import LatencyDistribution, LoadTestResults, StageResults
from palaver.cli.bench.table import show

NAME = "candidates, ten at a time"


def printed(width: int | None, rate: float = 123_456.0) -> list[str]:
    """The lines of the table on a terminal of that width; None: in a pipe."""
    late = LatencyDistribution(12_345, 142.1, 137.2, 184.3, 243.4, 24_311.1, 24_311.1, [])
    stage = StageResults(NAME, 1_234_567, 1_234_567, 0, 0, 0, 0, 0, 0, rate, late, None, late, None, None)
    figures = LoadTestResults(
        "people", "ws://a", 20.0, 15_000, 0, [stage], late, None, 0.0, None, None, None, [], {}, {}, []
    )
    out = io.StringIO()
    show(figures, Console(file=out, width=width, force_terminal=width is not None, color_system=None))
    return out.getvalue().partition("\ntimes in ms")[0].splitlines()


@pytest.mark.parametrize("width", range(40, 100, 5))
def test_load_test_table_omits_figures_on_a_narrow_terminal_instead_of_truncating_them(width: int) -> None:
    lines = printed(width)
    assert max(map(len, lines)) <= width
    assert "…" not in "".join(lines)
    assert "1,234,567  123,456" in "".join(lines)
    assert any(line.rstrip().endswith(("243", "24,311")) for line in lines)


def test_piped_load_test_table_prints_each_row_on_one_line() -> None:
    _, _, entering, stage, late = printed(None)
    assert (entering.split()[:3], late.split()[:4]) == (["getting", "in", "12,345"], ["sent", "late", "by", "12,345"])
    assert stage.split()[-8:] == ["1,234,567", "123,456", "142", "137", "184", "243", "24,311", "24,311"]
    assert stage.startswith(NAME)


def test_load_test_table_does_not_round_a_rate_below_one_per_second_up_to_one() -> None:
    assert printed(None, rate=0.5612)[3].split()[-7] == "0.561"


def test_load_test_table_prints_brackets_as_text_and_not_as_markup() -> None:
    stage = StageResults("[red]", 1, 1, 0, 0, 0, 0, 0, 0, 1.0, None, None, None, None, None)
    results = LoadTestResults("a", "ws://[fe80::1]", 1.0, 1, 0, [stage], *[None] * 2, 0.0, *[None] * 3, [], {}, {}, [])
    results = replace(results, notes=["refused: [/x]"], redirects={"ws://[fe80::2]": 1})
    out = io.StringIO()
    show(results, Console(file=out))
    for text in ("[red]", "ws://[fe80::1]", "ws://[fe80::2]", "refused: [/x]"):
        assert text in out.getvalue()
