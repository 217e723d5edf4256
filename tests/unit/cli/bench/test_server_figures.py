"""Rows of the comparison with other servers (`benches/servers/server_figures.py`)."""

from benches.servers.server_figures import Figure


def test_ratio_is_that_of_the_columns_and_only_the_rival_is_published():
    values = {"Palaver": [1, 8], "earlier release": [2, 16], "Rival": [1, 2]}
    earlier, rival = Figure("CPU", "{:.1f} µs", values, bars=(1, 0.5), earlier_bars=(0.6, 0.3)).rows()
    assert rival.cells == ("CPU", "4.5 µs", "Rival: 1.5 µs", "3.0 (1.0 to 4.0)")
    assert (rival.check.verdict, rival.is_published) == ("missed", True)
    assert (earlier.check.verdict, earlier.is_published) == ("met", False)


def test_figure_without_a_rival_is_published_alone():
    rows = Figure("time", "{} s", {"Palaver": [1, 3], "earlier release": [6, 2]}, summary=max).rows()
    assert [(*row.cells, row.is_published) for row in rows] == [
        ("time", "3 s", "", "", True),
        ("time", "3 s", "earlier release: 6 s", "0.50", False),
    ]
