"""Command `palaver check-config`: validates a settings file without starting a node."""

import os
import time
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from palaver.cli.local_node import find_base_settings
from palaver.cli.options import Json, StateDir, path_parser
from palaver.cli.output import EXIT_USAGE, print_error, print_json, print_text
from palaver.errors import SettingsError

if TYPE_CHECKING:
    from palaver.settings import AuthSettings, Settings


def check_config(
    file: Annotated[
        Path, typer.Argument(help="TOML file with the settings.", parser=path_parser("path", readable=False))
    ],
    environment: Annotated[
        bool,
        typer.Option(
            "--env/--no-env",
            help="Also apply the PALAVER_… variables and the files in CREDENTIALS_DIRECTORY, as `serve` does. --no-env "
            "checks the file alone.",
        ),
    ] = True,
    json: Json = False,
    state_dir: StateDir = None,
) -> None:
    """Check a settings file.

    Prints the line and the rule of each error that prevents `palaver serve` from using the file in the same environment.

    Example: palaver check-config palaver.toml
    """
    import msgspec

    from palaver.settings import Problem, read, remarks

    environ = os.environ if environment else {}
    base = find_base_settings(file, state_dir) if environment else None
    settings, problems = read(file, environ=environ, base=base, state=state_dir)
    warnings: list[str] = []
    if settings is not None:
        warnings += [*remarks(settings, environ), *_expiry_warnings(settings), *_seed_warnings(settings)]
        errors = [*_invitation_errors(settings, state_dir, environ), *_key_set_errors(settings.auth, warnings)]
        errors += _app_errors(settings.node.app)
        problems = [Problem(str(file), None, message) for message in errors]
    if problems:
        warnings = []
    if json:
        result = {"ok": not problems, "file": str(file), "problems": problems, "warnings": warnings}
        print_json(msgspec.to_builtins(result))
    else:
        for text in (*map(str, problems), *(f"{file}: warning: {warning}" for warning in warnings)):
            print_error(text)
        if not problems:
            print_text(f"{file}: ok")
    if problems:
        raise typer.Exit(EXIT_USAGE)


def _expiry_warnings(settings: Settings) -> Iterator[str]:
    """Yield warnings about expired certificates."""
    from palaver.settings.tls import certificate_expiry

    for group, file in (("gateway", settings.gateway.tls_certificate), ("http", settings.http.tls_certificate)):
        end = certificate_expiry(Path(file).read_text("utf-8", "replace")) if file else None
        if end is not None and end < time.time():
            yield f"{group}.tls_certificate expired on {datetime.fromtimestamp(end, UTC):%Y-%m-%d}: renew it"


def _seed_warnings(settings: Settings) -> Iterator[str]:
    """Yield warnings about the seed lists that exist. No name is resolved."""
    files = [
        seed
        for seed in settings.cluster.seeds
        if seed.startswith("file:") and os.path.exists(seed.removeprefix("file:"))
    ]
    if files:
        from palaver.cluster import BootstrapConfig

        seeds = BootstrapConfig(files, resolver=lambda host, port: ())
        seeds.get_seed_nodes()
        yield from (f"cluster.seeds: {problem}" for problem in seeds.problems)


def _invitation_errors(settings: Settings, state_dir: Path | None, environ: Mapping[str, str]) -> Iterator[str]:
    """Yield the error that cluster.invitation would cause when the node starts, if any."""
    if not settings.cluster.enabled or not (settings.cluster.invitation or settings.gateway.workers > 1):
        return
    from palaver import settings as sources
    from palaver.cluster.membership.identity import check_invitation

    try:
        check_invitation(settings, sources.state_dir(state_dir, environ=environ, settings=settings))
    except SettingsError as error:
        yield f"cluster.invitation: {error}"


def _app_errors(reference: str) -> Iterator[str]:
    """Yield the error that importing node.app would cause when the node starts, if any."""
    if not reference:
        return
    from palaver.app.loading import load_app

    try:
        load_app(reference)
    except SettingsError as error:
        yield str(error)


def _key_set_errors(auth: AuthSettings, warnings: list[str]) -> Iterator[str]:
    """Yield the error that the files in auth.jwks would cause when the node starts. Append lesser problems to `warnings`."""
    files = tuple(source for source in auth.jwks if "://" not in source)
    if not files:
        return
    import asyncio
    import logging

    from msgspec.structs import replace

    from palaver.http import KeySets

    async def read() -> None:
        sets = KeySets(replace(auth, jwks=files))
        try:
            await sets.start()
            warnings.extend(sets.unusable)
        finally:
            await sets.close()

    # Suppresses log messages, because problems are printed anyway.
    logging.getLogger("palaver").addHandler(logging.NullHandler())
    try:
        asyncio.run(read())
    except SettingsError as error:
        yield str(error)
