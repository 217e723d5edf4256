"""Command `palaver simulate`: runs a fault scenario in the deterministic cluster simulator."""

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

import typer

from palaver.cli.native_build import ensure_complete_core
from palaver.cli.options import Json, path_parser
from palaver.cli.output import EXIT_FAILED, print_json

if TYPE_CHECKING:
    from rich.table import Table

MEASURES: Final = {
    "bytes_per_node": ("B/s", "sent by each node"),
    "dead_99": ("s", "until 99 % know the dead nodes"),
    "evicted": ("", "healthy nodes that most others removed"),
    "false_dead": ("", "healthy nodes declared dead"),
    "false_dead_healthy": ("", "healthy nodes declared dead by healthy nodes"),
    "false_unreachable": ("", "healthy nodes declared unreachable"),
    "false_unreachable_healthy": ("", "healthy nodes declared unreachable by healthy nodes"),
    "handled": ("", "messages and timers of all nodes"),
    "one_view": ("s", "until all views agree permanently"),
    "out_for_good": ("s", "until 99 % know permanently"),
    "rumour_99": ("s", "until 99 % have received the rumour"),
    "rumour_all": ("s", "until all have received the rumour"),
    "unreachable_99": ("s", "until 99 % know the unreachable nodes"),
}
"""Unit and meaning of the simulator's results (rust/lab/sim/src/measure.rs). Times count from the first or the last fault."""
MAX_POINTS: Final = 100
"""Maximum number of points per curve of a plot. More would not be visible."""


def simulate(  # noqa: PLR0912
    scenario: Annotated[
        str,
        typer.Argument(
            metavar="SCENARIO", help="crash-100, partition, rumour, … or a TOML file. `list` shows all scenarios."
        ),
    ],
    nodes: Annotated[
        int | None, typer.Option(help="Number of nodes. Default: from the scenario.", min=3, max=5_000)
    ] = None,
    seed: Annotated[
        int, typer.Option(help="Seed of all random decisions. The same seed gives the same run.", min=0, max=2**64 - 1)
    ] = 1,
    rules: Annotated[
        Literal["palaver", "memberlist", "swim"],
        typer.Option(help="Gossip rules: those of Palaver, or a model of another protocol."),
    ] = "palaver",
    plot: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Write a plot of propagation and view sizes to an SVG file.",
            parser=path_parser("file"),
        ),
    ] = None,
    json: Json = False,
) -> None:
    """Simulate a cluster with faults, and print the results.

    A scenario defines the faults. The gossip engine is the real one, while network, clocks and crashes are simulated in virtual
    time. The command fails if a result exceeds a limit of the scenario.

    \b
    Examples:
      palaver simulate list
      palaver simulate crash-100 --seed 7 --plot crash.svg
      palaver simulate partition --nodes 50 --rules memberlist
    """
    import tomllib

    from rich.console import Console
    from rich.progress import Progress

    from palaver.core import ArgumentError, simulation_scenarios
    from palaver.core import simulate as run
    from palaver.settings.keys import TextFileError
    from palaver.settings.toml_file import read_toml

    ensure_complete_core()
    if scenario == "list":
        titles = {name: tomllib.loads(text)["title"] for name, text in simulation_scenarios().items()}
        if json:
            print_json(titles)
        else:
            for name, title in titles.items():
                typer.echo(f"{name:<16} {title}")
        return
    text = scenario
    if scenario.endswith(".toml"):
        try:
            text, document = read_toml(Path(scenario))
        except TextFileError as error:
            where = f"{scenario}:{error.line}:" if error.line else scenario
            raise typer.BadParameter(f"{where} {error}", param_hint="SCENARIO") from None
        if not document:
            raise typer.BadParameter(f"{scenario} contains no scenario", param_hint="SCENARIO")
    if plot is not None and not os.access(plot.absolute().parent, os.W_OK | os.X_OK):
        raise typer.BadParameter(f"{plot} cannot be written: there is no such directory", param_hint="--plot")
    is_hidden = json or not sys.stderr.isatty()
    with Progress(console=Console(stderr=True), transient=True, disable=is_hidden) as bar:
        task = bar.add_task(scenario, total=1.0)
        try:
            results = run(text, nodes, seed, rules=rules, progress=lambda share: bar.update(task, completed=share))
        except ArgumentError as error:
            raise typer.BadParameter(str(error)) from None
    if plot is not None:
        try:
            plot.write_text(simulation_plot(results), "utf-8")
        except OSError as error:
            raise typer.BadParameter(f"{plot} cannot be written: {error}", param_hint="--plot") from None
    if json:
        print_json(results)
    else:
        typer.echo(_title(results))
        Console().print(results_table(results))
    if not all(met for *_, met in results["bars"]) and rules == "palaver":
        raise typer.Exit(EXIT_FAILED)


def _title(results: dict[str, Any]) -> str:
    return f"{results['title']}: {results['nodes']} nodes, seed {results['seed']}, rules of {results['rules']}"


def results_table(results: dict[str, Any]) -> Table:
    """Return a table of the results, with their units, meanings, and the limits of the scenario."""
    from rich.table import Table

    table = Table()
    for heading in ("measure", "value", "at most", "met", "meaning"):
        right = heading in ("value", "at most")
        table.add_column(heading, justify="right" if right else "left", no_wrap=heading != "meaning")
    limits = {name: (at_most, met) for name, at_most, _, met in results["bars"]}
    for name in sorted({*results["measures"], *limits}):
        value = results["measures"].get(name)
        at_most, met = limits.get(name, (None, None))
        unit, meaning = MEASURES.get(name, ("", ""))
        table.add_row(
            name,
            "-" if value is None else f"{value:,.3f}".rstrip("0").rstrip(".") + f" {unit}".rstrip(),
            "" if at_most is None else f"{at_most:g} {unit}".rstrip(),
            "" if met is None else ("yes" if met else "NO"),
            meaning,
        )
    return table


def simulation_plot(results: dict[str, Any]) -> str:
    """Return an SVG document that plots how many members the nodes see over time and, if measured, how fast gossip spreads."""
    from palaver.cli.bench.plot import PlotSeries, line_plot, stack_plots, zero_axis

    samples = thin_out(results["samples"])
    spread = thin_out(results["spread"])
    sizes = [
        PlotSeries(label, [(sample[0], sample[column]) for sample in samples])
        for label, column in (("running", 1), ("fewest seen", 3), ("seen on average", 4), ("most seen", 5))
    ]
    plots = [
        line_plot(
            f"members over time, {_title(results)}",
            zero_axis("seconds", [sample[0] for sample in samples]),
            zero_axis("members", [value for line in sizes for _, value in line.points]),
            sizes,
        )
    ]
    if spread:
        shares = [PlotSeries("nodes that know", [(at, share * 100) for at, share in spread])]
        seconds = zero_axis("seconds since it began", [at for at, _ in spread])
        plots.append(line_plot("spread of the news", seconds, zero_axis("percent", [100.0]), shares))
    return stack_plots(plots)


def thin_out(points: Sequence[Any]) -> list[Any]:
    """Return about MAX_POINTS evenly spaced points of a curve, including the last one."""
    step = max(1, -(-len(points) // MAX_POINTS))
    return [*points[::step], *points[-1:]]
