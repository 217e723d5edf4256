"""Table of the subcommands of `palaver`, and conversion of their exceptions to messages and exit codes.

Each command is a module with a function of the same name, or with a Typer object if it has subcommands. Slow imports belong into
the function, so that `palaver --help` stays fast.
"""

import importlib
import os
import sys
import traceback
from collections.abc import Sequence
from typing import Annotated, Final

import typer

from palaver.cli.invalid_values import CommandGroup
from palaver.cli.options import Verbosity
from palaver.cli.output import EXIT_FAILED, EXIT_USAGE, print_error
from palaver.cli.version import version as print_version
from palaver.errors import PalaverError, SettingsError

COMMANDS: Final = (
    "dev",
    "serve",
    "token",
    "invite",
    "bot",
    "record",
    "mix",
    "members",
    "rooms",
    "agents",
    "top",
    "monitor",
    "rtt",
    "reachability",
    "leave",
    "force-leave",
    "cluster",
    "schema",
    "bench",
    "simulate",
    "health",
    "doctor",
    "check-config",
    "default-config",
    "config-doc",
    "env-doc",
    "version",
)


def build_app() -> typer.Typer:
    app = typer.Typer(
        name="palaver",
        cls=CommandGroup,
        no_args_is_help=True,
        add_completion=True,
        # Plain help and tracebacks, because importing rich takes longer than everything else.
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback()(_palaver)
    for command in COMMANDS:
        name = command.replace("-", "_")
        module = importlib.import_module(f"palaver.cli.{name}")
        implementation = getattr(module, name)
        if isinstance(implementation, typer.Typer):
            app.add_typer(implementation, name=command)
        else:
            app.command(command)(implementation)
    return app


def _show_version(is_requested: bool) -> None:
    if is_requested:
        print_version()
        raise typer.Exit


def _palaver(
    version: Annotated[
        bool, typer.Option("--version", help="Print the version and exit.", is_eager=True, callback=_show_version)
    ] = False,
) -> None:
    """Run a distributed WebRTC signaling node. Begin with `palaver dev`; each command has --help with examples."""


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the command line and exit with 0 (success), 1 (failure), or 2 (invalid arguments or settings)."""
    try:
        build_app()(arguments, prog_name="palaver")
    except SettingsError as error:
        _exit_with_error(error, str(error), EXIT_USAGE)
    except PalaverError as error:
        _exit_with_error(error, str(error), EXIT_FAILED)
    except ImportError as error:
        _exit_with_error(error, _missing_module_message(error), EXIT_FAILED)
    except OSError as error:
        reason = error.strerror or str(error)
        _exit_with_error(error, f"{error.filename}: {reason}" if error.filename else reason, EXIT_FAILED)


def _missing_module_message(error: ImportError) -> str:
    name = error.name or "a module"
    if name.startswith("palaver.core"):
        reason = f"cannot be loaded ({error})" if error.path else "is not built for this Python"
        return f"the native core {reason}; run `make setup`"
    if name in ("aiortc", "aioice", "av"):
        return (
            f'{name} is not installed, but bots, recordings and media.engine = "aiortc" need it: '
            "install palaver with all its dependencies (an image has them with --build-arg WITHOUT=)"
        )
    return f"{name} cannot be imported ({error}); run `make setup`"


def _exit_with_error(error: Exception, message: str, code: int) -> None:
    if Verbosity.tracebacks:
        traceback.print_exception(error)
    print_error(f"palaver: {message}")
    try:
        print(end="", flush=True)
    except OSError:  # Python would try again at its exit, and then print a traceback and exit with 120
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    sys.exit(code)
