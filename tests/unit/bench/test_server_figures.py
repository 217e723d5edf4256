"""Rows and conclusions of the comparison with other servers (`benches/server_figures.py`)."""

from __future__ import annotations

from pathlib import Path

import pytest


@pytest.fixture
def figures(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[3] / "benches")
    import server_figures

    return server_figures


def test_ratio_pairs_the_rounds_and_only_the_rival_is_published(figures):
    values = {"Palaver": [1, 8], "earlier release": [2, 16], "Rival": [1, 2]}
    earlier, rival = figures.Figure("CPU", "{:.1f} µs", values, bars=(1, 0.5), earlier_bars=(0.6, 0.3)).rows()
    assert rival.cells == ("CPU", "4.5 µs", "Rival: 1.5 µs", "2.00 (1.75 to 3.25)")
    assert (rival.check.verdict, rival.is_published) == ("missed", True)
    assert (earlier.check.verdict, earlier.is_published) == ("met", False)


def test_figure_without_a_rival_is_published_alone(figures):
    rows = figures.Figure("time", "{} s", {"Palaver": [1, 3], "earlier release": [6, 2]}, summary=max).rows()
    assert [(*row.cells, row.is_published) for row in rows] == [
        ("time", "3 s", "", "", True),
        ("time", "3 s", "earlier release: 6 s", "0.50", False),
    ]


def test_rate_that_did_not_saturate_its_server_is_a_lower_bound_without_a_ratio(figures):
    loads = {"Palaver": (0.99, 0.5), "Rival": (0.7, 0.98)}
    (row,) = figures.Figure("rate", "{}", {"Palaver": [10], "Rival": [20]}, loads=loads).rows()
    assert row.cells[1:] == (
        "10 (server 99 % busy, clients 50 %)",
        "Rival: at least 20 (server 70 % busy, clients 98 %: limited by the clients)",
        "",
    )


def test_conclusion_names_higher_costs_and_lower_rates_but_no_ties(figures):
    def figure(what, ours, **options):
        return figures.Figure(what, "{}", {"Palaver": [ours], "earlier release": [1], "Rival": [100]}, **options)

    saturated = dict.fromkeys(("Palaver", "earlier release", "Rival"), (1, 0.5))
    limited = saturated | {"Rival": (0.5, 1)}
    won = [figure("lower cost", 50), figure("tie", 104), figure("higher rate", 200, loads=saturated)]
    lost = [figure("higher cost", 200), figure("lower rate", 50, loads=saturated), figure("bound", 50, loads=limited)]
    assert figures.describe_losses(won + lost) == (
        "- **Rival is more than 5 % better** in these rows: higher cost; lower rate; bound."
    )
    assert figures.describe_losses(won) == "- **Rival is more than 5 % better** in no row."
