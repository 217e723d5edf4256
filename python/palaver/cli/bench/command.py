"""Command `palaver bench`: a load test against a running node."""

import difflib
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, cast

import typer

from palaver.cli.native_build import ensure_complete_core
from palaver.cli.options import Config, Json, StateDir, Verbose, option_seconds, path_parser
from palaver.cli.output import EXIT_FAILED, print_error, print_json, print_text
from palaver.cli.token import signing_settings

if TYPE_CHECKING:
    from palaver.cli.bench.benchmark import Benchmark
    from palaver.cli.bench.load_test import RunProgress
    from palaver.cli.bench.plan_builder import TokenMaker
    from palaver.cli.bench.results import LoadTestResults
    from palaver.cli.bench.scenario import Scenario
    from palaver.protocol.types import Role

RAMP_SECONDS: Final = 3.0
"""Default duration of the measurement in each step of a ramp, in seconds."""
RAMP_WARM_UP_SECONDS: Final = 1.0


def bench(
    scenario: Annotated[
        str,
        typer.Argument(
            metavar="SCENARIO",
            help="relay, trickle, fanout, messages, joins, storm, idle, slow-reader, mixed, people-1k, people-15k, "
            "calls, large-room, media, or a file.",
        ),
    ] = "relay",
    url: Annotated[str, typer.Option(help="URL of the node's gateway.")] = "ws://127.0.0.1:7880/v1",
    duration: Annotated[
        str | None,
        typer.Option(
            help="Duration of the measurement: 5, 30s, 1m. Default: from the scenario, usually 10 s; 3 s for each step "
            "of a ramp. A storm ends when all clients have joined."
        ),
    ] = None,
    warm_up: Annotated[
        str | None,
        typer.Option(help="Duration of the warm-up before the measurement. Default: from the scenario, usually 2 s."),
    ] = None,
    sessions: Annotated[
        int | None,
        typer.Option(help="Number of sessions, for calls (1,000), idle (5,000), large-room (5,000) and storm (300)."),
    ] = None,
    pairs: Annotated[
        int | None, typer.Option(help="Number of rooms with two participants, for relay and trickle (64).")
    ] = None,
    clients: Annotated[
        int | None, typer.Option(help="Number of clients that join at the same time, for joins (64).")
    ] = None,
    rooms: Annotated[int | None, typer.Option(help="Number of rooms, for fanout, messages and media (1).")] = None,
    room_size: Annotated[
        int | None,
        typer.Option(
            help="Number of participants per room, for fanout and messages (100), media (6), calls (4) and joins (1)."
        ),
    ] = None,
    listed_peers: Annotated[
        int | None, typer.Option(help="Number of participants that the room lists, for large-room (50). 0: everybody.")
    ] = None,
    publishers: Annotated[
        int | None, typer.Option(help="Number of participants per room who send video, for media (1).")
    ] = None,
    window: Annotated[int | None, typer.Option(help="Closed loop: number of messages in flight per room (1).")] = None,
    rate: Annotated[
        float | None, typer.Option(help="Open loop: total number of messages per second, regardless of replies.")
    ] = None,
    size: Annotated[
        int | None,
        typer.Option(
            "--bytes", help="Size of each SDP (2,048), candidate (200), event (2,048) or video frame (2,048)."
        ),
    ] = None,
    replies: Annotated[
        bool | None, typer.Option("--replies", help="For relay: send requests instead of notifications.")
    ] = None,
    ramp: Annotated[
        bool, typer.Option("--ramp", help="Find the highest rate that the node sustains, starting at --rate (100).")
    ] = False,
    max_latency: Annotated[
        float | None,
        typer.Option(
            metavar="MS", help="For --ramp: highest 99th percentile of the latency (100; 500 for large-room)."
        ),
    ] = None,
    config: Config = None,
    token_key: Annotated[
        str | None, typer.Option(metavar="ID", help="Id of the signing key in auth.keys. Requires --config.")
    ] = None,
    ca: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="CA certificates (PEM) to trust for a wss:// URL.",
            parser=path_parser("path", exists=True),
        ),
    ] = None,
    pid: Annotated[
        list[int] | None,
        typer.Option(
            help="Process id of the node or of its supervisor, to measure CPU and memory. Repeatable. Default: the "
            "local node that listens on the port."
        ),
    ] = None,
    plot: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Write a latency plot to an SVG file.", parser=path_parser("file")),
    ] = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Load a running node, and measure its performance.

    The clients run in a native thread. Tokens are signed as by `palaver token`: for the node of the state directory,
    or with a key from --config. Nodes limit the rates of clients: to measure a node rather than its limits, start it with the
    settings in benches/gateway.toml. Ctrl-C or SIGTERM ends the measurement early. The exit code is 1 if the run
    has failed.

    \b
    Examples:
      palaver bench relay
      palaver bench fanout --room-size 1000 --duration 5 --json
      palaver bench relay --rate 2000 --plot latency.svg
      palaver bench joins --ramp
      palaver bench my-scenario.toml --url wss://node.example/v1 --config palaver.toml
    """
    import msgspec
    from rich.console import Console

    from palaver.cli.bench.benchmark import Benchmark
    from palaver.cli.bench.plot import latency_plot
    from palaver.cli.bench.ramp import find_capacity
    from palaver.cli.bench.scenario import with_options
    from palaver.cli.bench.table import describe_step, show, show_ramp
    from palaver.cli.bench.target import check_reachable, parse_target

    if max_latency is not None and not ramp:
        raise typer.BadParameter("decides which steps of a ramp pass: add --ramp", param_hint="--max-latency")
    test_scenario = _find_scenario(scenario)
    if ramp:
        test_scenario = with_options(test_scenario, scenario, seconds=RAMP_SECONDS, warm_up=RAMP_WARM_UP_SECONDS)
    test_scenario = with_options(
        test_scenario,
        scenario,
        seconds=None if duration is None else option_seconds("--duration", duration),
        warm_up=None if warm_up is None else option_seconds("--warm-up", warm_up),
        max_latency_ms=max_latency,
        sessions=sessions,
        pairs=pairs,
        clients=clients,
        rooms=rooms,
        room_size=room_size,
        listed_peers=listed_peers,
        publishers=publishers,
        window=window,
        rate=rate,
        bytes=size,
        replies=replies,
    )
    _check_options(test_scenario, config, token_key, plot)
    if ramp:
        _check_ramp(test_scenario)
    target = check_reachable(parse_target(url, ca))
    ensure_complete_core()
    benchmark = Benchmark(scenario, url, target, token_maker(config, token_key, state_dir), pid or ())
    run = partial(_run_with_progress, benchmark, quiet=json)
    with _stop_on_signals(benchmark):
        if ramp:
            ramp_results = find_capacity(
                test_scenario,
                run,
                is_stopped=lambda: benchmark.is_stopped,
                on_step=lambda step: None if json else print_text(describe_step(step)),
            )
            results, errors = ramp_results.results, ramp_results.errors
            if json:
                print_json(msgspec.to_builtins(ramp_results))
            else:
                show_ramp(ramp_results, Console())
        else:
            results = run(test_scenario)
            errors = results.errors
            if json:
                print_json(msgspec.to_builtins(results))
            else:
                show(results, Console())
        if plot is not None and results is not None:
            plot.write_text(latency_plot(results), "utf-8")
        for error in errors:
            print_error(f"palaver: {error}")
    if errors:
        raise typer.Exit(EXIT_FAILED)


@contextmanager
def _stop_on_signals(benchmark: Benchmark) -> Iterator[None]:
    """Let SIGINT and SIGTERM end the run instead of the process, so that the results are printed."""
    numbers = (signal.SIGINT, signal.SIGTERM)
    previous_handlers = [signal.signal(number, lambda *_: benchmark.stop()) for number in numbers]
    try:
        yield
    finally:
        for number, handler in zip(numbers, previous_handlers, strict=True):
            signal.signal(number, handler)


def _find_scenario(name: str) -> Scenario:
    from palaver.cli.bench.scenario import PRESETS, load_preset, load_scenario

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
    from palaver.cli.bench.scenario import CallsStage, IdleStage, JoinsStage, JoinStormStage, MediaStage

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
        if isinstance(stage, CallsStage | IdleStage | JoinsStage | JoinStormStage | MediaStage) and stage.window > 1:
            raise typer.BadParameter(f"{stage.label} has no window", param_hint="--window")
        if isinstance(stage, CallsStage | IdleStage | JoinStormStage | MediaStage) and stage.rate is not None:
            raise typer.BadParameter(f"{stage.label} has no rate", param_hint="--rate")
        if isinstance(stage, MediaStage) and stage.publishers > stage.room_size:
            raise typer.BadParameter(f"a room has only {stage.room_size} participants", param_hint="--publishers")
        if isinstance(stage, CallsStage) and stage.sessions % stage.room_size:
            raise typer.BadParameter(
                f"{stage.sessions} sessions do not fill calls of {stage.room_size}", param_hint="--sessions"
            )
        if isinstance(stage, IdleStage) and stage.sessions % 2:
            raise typer.BadParameter(
                f"{stage.sessions} sessions of {stage.label}: every room has two participants, so the number must "
                "be even",
                param_hint="--sessions",
            )


def _check_ramp(scenario: Scenario) -> None:
    """Raise BadParameter unless the scenario has a single rate that a ramp can change."""
    from palaver.cli.bench.scenario import CallsStage, IdleStage, JoinStormStage, MediaStage

    stage, *other_stages = scenario.stage
    if other_stages or isinstance(stage, CallsStage | IdleStage | JoinStormStage | MediaStage):
        raise typer.BadParameter(
            "needs a scenario of one stage with a rate, such as relay or joins", param_hint="--ramp"
        )
    if stage.window > 1:
        raise typer.BadParameter(
            "a ramp sends regardless of messages in flight: leave out the window", param_hint="--window"
        )


def token_maker(config: Path | None, key: str | None, state_dir: Path | None) -> TokenMaker:
    """Return a function that signs tokens with the same key as `palaver token`."""
    from palaver.auth.tokens import mint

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


def _run_with_progress(benchmark: Benchmark, scenario: Scenario, *, quiet: bool) -> LoadTestResults:
    """Run a scenario, with a progress bar on a terminal."""
    from rich.console import Console
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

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
        task = bar.add_task("preparing", total=scenario.warm_up + scenario.seconds, counts="")
        began = None

        def show_progress(progress: RunProgress) -> None:
            nonlocal began
            if began is None and progress.phase in ("warming", "measuring"):
                began = time.monotonic()
            done = 0.0 if began is None else time.monotonic() - began
            counts = f"{progress.ready:,} joined, {progress.messages:,} messages"
            bar.update(task, description=progress.phase, completed=done, counts=counts)

        return benchmark.run(scenario, show_progress)
