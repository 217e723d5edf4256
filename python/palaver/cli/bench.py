"""Command `palaver bench`: a load test against a running node."""

from __future__ import annotations

import difflib
import os
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, cast

import typer

from palaver.cli.native_build import ensure_complete_core
from palaver.cli.options import Config, Json, StateDir, Verbose, option_seconds
from palaver.cli.output import EXIT_FAILED, print_json
from palaver.cli.token import signing_settings

if TYPE_CHECKING:
    from palaver.bench.load_test import RunMeasurement
    from palaver.bench.plan import Plan
    from palaver.bench.plan_builder import TokenMaker
    from palaver.bench.scenario import Scenario
    from palaver.bench.server_process import ServerProcess
    from palaver.protocol.types import Role


def bench(
    scenario: Annotated[
        str,
        typer.Argument(
            metavar="SCENARIO",
            help="relay, trickle, fanout, messages, joins, storm, idle, slow-reader, mixed, people-1k, people-15k, or a file.",
        ),
    ] = "relay",
    url: Annotated[str, typer.Option(help="URL of the node's gateway.")] = "ws://127.0.0.1:7880/v1",
    duration: Annotated[
        str | None,
        typer.Option(
            help="Duration of the measurement: 5, 30s, 1m. Default: from the scenario, usually 10 s. A storm ends when "
            "all clients have joined."
        ),
    ] = None,
    warm_up: Annotated[
        str | None,
        typer.Option(help="Duration of the warm-up before the measurement. Default: from the scenario, usually 2 s."),
    ] = None,
    sessions: Annotated[int | None, typer.Option(help="Number of sessions, for idle (5,000) and storm (300).")] = None,
    pairs: Annotated[
        int | None, typer.Option(help="Number of rooms with two participants, for relay and trickle (64).")
    ] = None,
    clients: Annotated[
        int | None, typer.Option(help="Number of clients that join at the same time, for joins (64).")
    ] = None,
    rooms: Annotated[int | None, typer.Option(help="Number of rooms, for fanout and messages (1).")] = None,
    room_size: Annotated[
        int | None, typer.Option(help="Number of participants per room, for fanout and messages (100), and joins (1).")
    ] = None,
    window: Annotated[int | None, typer.Option(help="Closed loop: number of messages in flight per room (1).")] = None,
    rate: Annotated[
        float | None, typer.Option(help="Open loop: total number of messages per second, regardless of replies.")
    ] = None,
    size: Annotated[
        int | None, typer.Option("--bytes", help="Size of each SDP (2,048), candidate (200) or event (2,048).")
    ] = None,
    replies: Annotated[
        bool | None, typer.Option("--replies", help="For relay: send requests instead of notifications.")
    ] = None,
    config: Config = None,
    token_key: Annotated[
        str | None, typer.Option(metavar="ID", help="Id of the signing key in auth.keys. Requires --config.")
    ] = None,
    ca: Annotated[
        Path | None, typer.Option(metavar="FILE", help="CA certificates (PEM) to trust for a wss:// URL.", exists=True)
    ] = None,
    pid: Annotated[
        list[int] | None,
        typer.Option(
            help="Process id of the node, to measure its CPU and memory. Repeat the option for each worker. Default: "
            "the local process that listens on the port."
        ),
    ] = None,
    plot: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write a latency plot to an SVG file.", dir_okay=False)
    ] = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Load a running node, and measure its performance.

    The clients run in a native thread. Tokens are signed as by `palaver token`: with the development key of the state directory,
    or with a key from --config. Nodes limit the rates of clients: to measure a node rather than its limits, start it with the
    settings in benches/gateway.toml. Ctrl-C ends the measurement early.

    \b
    Examples:
      palaver bench relay
      palaver bench fanout --room-size 1000 --duration 5 --json
      palaver bench relay --rate 2000 --plot latency.svg
      palaver bench my-scenario.toml --url wss://node.example/v1 --config palaver.toml
    """
    import secrets

    import msgspec
    from rich.console import Console

    from palaver.bench.plan_builder import build_plan
    from palaver.bench.plot import latency_plot
    from palaver.bench.results import results_of
    from palaver.bench.scenario import with_options
    from palaver.bench.server_process import ServerProcess, find_listener
    from palaver.bench.table import show
    from palaver.bench.target import check_reachable, parse_target

    test_scenario = with_options(
        _find_scenario(scenario),
        scenario,
        seconds=None if duration is None else option_seconds("--duration", duration),
        warm_up=None if warm_up is None else option_seconds("--warm-up", warm_up),
        sessions=sessions,
        pairs=pairs,
        clients=clients,
        rooms=rooms,
        room_size=room_size,
        window=window,
        rate=rate,
        bytes=size,
        replies=replies,
    )
    _check_options(test_scenario, config, token_key, plot)
    target = check_reachable(parse_target(url, ca))
    ensure_complete_core()
    server: ServerProcess | None
    if pid:
        server = ServerProcess(*pid)
        server.check()
    else:
        server = find_listener(target.port, target.host)
    token = token_maker(config, token_key, state_dir)
    with Console(stderr=True, quiet=json).status("preparing clients and their tokens"):
        plan = build_plan(test_scenario, target, token, f"bench-{secrets.token_hex(3)}")
    measurement = _run_plan(test_scenario, plan, server, quiet=json)
    results = results_of(scenario, url, test_scenario, measurement, () if server is None else server.pids)
    if json:
        print_json(msgspec.to_builtins(results))
    else:
        show(results, Console())
    if plot is not None:
        plot.write_text(latency_plot(results), "utf-8")
    if results.is_empty:
        raise typer.Exit(EXIT_FAILED)


def _find_scenario(name: str) -> Scenario:
    from palaver.bench.scenario import PRESETS, load_preset, load_scenario

    if name in PRESETS:
        return load_preset(name)
    if name.endswith(".toml"):
        return load_scenario(Path(name))
    if suggestions := difflib.get_close_matches(name, PRESETS, n=1):
        hint = f"; did you mean {suggestions[0]}?"
    else:
        hint = f": one of {', '.join(PRESETS)}, or a file that ends in .toml"
    raise typer.BadParameter(f"there is no scenario {name!r}{hint}", param_hint="SCENARIO")


def _check_options(scenario: Scenario, config: Path | None, key: str | None, plot: Path | None) -> None:
    """Raise BadParameter for options that contradict each other or the scenario, before the test starts."""
    from palaver.bench.scenario import IdleStage, JoinsStage, JoinStormStage

    if key is not None and config is None:
        raise typer.BadParameter("names a key of a settings file: add the file with --config", param_hint="--token-key")
    if plot is not None and not (plot.parent.is_dir() and os.access(plot if plot.exists() else plot.parent, os.W_OK)):
        raise typer.BadParameter(f"{plot} cannot be written", param_hint="--plot")
    for stage in scenario.stage:
        if stage.rate is not None and stage.window > 1:
            raise typer.BadParameter(
                f"{stage.label} has a rate, which sends regardless of messages in flight: leave out the window",
                param_hint="--window",
            )
        if isinstance(stage, IdleStage | JoinsStage | JoinStormStage) and stage.window > 1:
            raise typer.BadParameter(f"{stage.label} has no window", param_hint="--window")
        if isinstance(stage, IdleStage | JoinStormStage) and stage.rate is not None:
            raise typer.BadParameter(f"{stage.label} has no rate", param_hint="--rate")
        if isinstance(stage, IdleStage) and stage.sessions % 2:
            raise typer.BadParameter(
                f"{stage.sessions} sessions of {stage.label}: every room has two participants, so the number must "
                "be even",
                param_hint="--sessions",
            )


def token_maker(config: Path | None, key: str | None, state_dir: Path | None) -> TokenMaker:
    """Return a function that signs tokens with the same key as `palaver token`."""
    from palaver.signaling.tokens import mint

    auth, key_id, secret = signing_settings(config, key, state_dir, "--token-key")
    now, ttl = time.time(), min(86_400.0, auth.max_ttl_seconds)

    def make(identity: str, room: str, role: str) -> str:
        return mint(
            key_id,
            secret,
            identity=identity,
            now=now,
            room=room,
            role=cast("Role", role),
            ttl_seconds=ttl,
            audience=auth.audience or None,
        )

    return make


def _run_plan(scenario: Scenario, plan: Plan, server: ServerProcess | None, *, quiet: bool) -> RunMeasurement:
    """Run the plan and return its results. Ctrl-C ends the run early, a second one immediately."""
    from rich.console import Console
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

    from palaver.bench.load_test import LoadTestRun

    columns = (
        TextColumn("{task.description:<11}"),
        BarColumn(),
        TextColumn("{task.fields[counts]}"),
        TimeElapsedColumn(),
    )
    # Each update of the display takes one or two milliseconds of the interpreter's time.
    with Progress(
        *columns,
        console=Console(stderr=True),
        refresh_per_second=4,
        transient=True,
        disable=quiet or not sys.stderr.isatty(),
    ) as bar:
        task = bar.add_task("connecting", total=scenario.warm_up + scenario.seconds, counts="")
        runner = LoadTestRun(plan, server)
        began = None
        while True:
            try:
                for progress in runner.watch():
                    if began is None and progress.phase in ("warming", "measuring"):
                        began = time.monotonic()
                    done = 0.0 if began is None else time.monotonic() - began
                    counts = f"{progress.ready:,} joined, {progress.messages:,} messages"
                    bar.update(task, description=progress.phase, completed=done, counts=counts)
                return runner.finish()
            except KeyboardInterrupt:
                runner.stop()
