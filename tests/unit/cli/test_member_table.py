"""The member table on terminals of different sizes."""

import io
from typing import Any

import pytest
from rich.console import Console

from palaver.cli.columns import MARGIN
from palaver.cli.members import MEMBER_COLUMNS, member_rows, sorted_by_name
from palaver.cli.top import headline
from palaver.cli.view import TableView


def member(name: str, **facts: Any) -> dict[str, Any]:
    return {
        "name": name, "nodeId": name.encode().hex().ljust(32, "0"), "status": "alive", "suspected": False, "draining": False,
        "self": False, "address": "127.0.0.1:43307", "region": "local", "zone": "", "load": 5, "sessions": 0,
        "rttMs": 0.2, "heardS": 2.4, **facts,
    }  # fmt: skip


MEMBERS = [member("node-1", self=True), member("node-2", draining=True), member("node-3")]


def shown(width: int, lines: int | None = None, members: list[dict[str, Any]] = MEMBERS) -> list[str]:
    out = io.StringIO()
    Console(width=width, file=out).print(MEMBER_COLUMNS.table(member_rows(members), width, lines))
    return out.getvalue().splitlines()


@pytest.mark.parametrize(
    ("width", "headings"),
    [
        (160, "name status address zone load sessions rtt heard id rooms limited by vote"),
        (120, "name status address zone load sessions rtt heard rooms limited by vote"),
        (80, "name status load sessions rtt vote"),
        (44, "name status load"),
        (20, "name status"),
    ],
)
def test_member_table_omits_columns_on_a_narrow_terminal_instead_of_truncating_them(width: int, headings: str) -> None:
    lines = shown(width)
    assert lines[0].split() == headings.split()
    assert len(lines) == 1 + len(MEMBERS)
    if width > 20:
        assert all(len(line.rstrip()) <= width - MARGIN and "…" not in line for line in lines)
        assert "node-2" in lines[2] and "alive, draining" in lines[2]


@pytest.mark.parametrize("lines", [3, 5, 24])
def test_cluster_members_beyond_the_terminal_height_are_summarized_as_a_count(lines: int) -> None:
    rows = shown(80, lines, [member(f"node-{number}") for number in range(24)])
    assert len(rows) == lines
    assert rows[-1].strip() == f"and {24 - (lines - 2)} more"


def test_member_table_shows_all_members_if_they_exactly_fill_the_terminal() -> None:
    assert len(shown(80, 4)) == 4 and "node-3" in shown(80, 4)[-1]


def test_member_table_shows_the_limiting_resource_of_a_node_at_full_capacity() -> None:
    (row,) = member_rows([member("node-1", scarcestResource="media_thread", full=True)])
    assert row[-2] == "media thread, full"


def test_member_table_shows_no_load_or_sessions_of_a_lost_node() -> None:
    rows = member_rows(member("node-1", status=status, sessions=2) for status in ("alive", "unreachable", "dead"))
    assert [row[4:6] for row in rows] == [("0.5 %", "2"), ("-", "-"), ("-", "-")]


def test_member_table_prints_markup_in_a_node_name_as_text() -> None:
    assert "[red]x[/]" in shown(80, None, [member("[red]x[/]")])[1]


def test_member_table_keeps_its_row_order_and_sorting_by_name_puts_the_local_node_first() -> None:
    mixed = [member("b"), member("c", self=True), member("a")]
    assert [line.split()[0] for line in MEMBER_COLUMNS.plain(member_rows(mixed)).splitlines()] == [
        "name",
        "b",
        "c",
        "a",
    ]
    assert [each["name"] for each in sorted_by_name(mixed)] == ["c", "a", "b"]


def test_member_table_header_lists_standard_rates_first_and_omits_other_zero_rates() -> None:
    line = headline({"zeta": 1.0, "alpha": 2.0, "sent": 3.0, "nothing": 0.0})
    assert line.startswith("per second: sent 3, received 0, sent bytes 0, received bytes 0, probes 0, alpha 2")
    assert "nothing" not in line


def test_long_member_table_header_wraps_to_the_terminal_width() -> None:
    out, head = io.StringIO(), headline(dict.fromkeys("abcdefgh", 123456.5))
    Console(width=60, file=out).print(TableView(None, MEMBER_COLUMNS, member_rows(MEMBERS), head=head).rich(60))
    lines = out.getvalue().splitlines()
    assert " ".join(map(str.rstrip, lines)).startswith(head)
    assert all(len(each.rstrip()) <= 60 - MARGIN for each in lines)
