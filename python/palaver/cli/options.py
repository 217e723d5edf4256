"""Options that several commands share, and the parsing of their values."""

import os
import re
import stat
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

import typer

from palaver.base.storage.disk_access import DiskAccess

if TYPE_CHECKING:
    from palaver.settings import Override, Settings


class Verbosity:
    """Process-wide flag that --verbose sets, so that `palaver.cli.app` prints tracebacks of errors."""

    tracebacks = False


def _set_verbose(value: bool) -> bool:
    Verbosity.tracebacks = Verbosity.tracebacks or value
    return value


def strip_option(value: str | None) -> str | None:
    """Strip surrounding line breaks and quotes from an option's value, which may come from an environment variable."""
    from palaver.settings.keys import normalize_secret

    return value and normalize_secret(value)


def path_parser(
    kind: Literal["file", "dir", "path"], *, exists: bool = False, readable: bool = True
) -> Callable[[str], Path]:
    """Return the `parser` that every option and argument with a path needs. Typer's own checks are no DiskAccess."""

    def parse(text: str) -> Path:
        path, name = Path(text), f"{kind} {typer.format_filename(text)!r}"
        with DiskAccess(text):
            try:
                mode = path.stat().st_mode
            except OSError:
                if exists:
                    raise typer.BadParameter(f"{name} does not exist.") from None
                return path
            if kind == "dir" and stat.S_ISREG(mode):
                raise typer.BadParameter(f"{name} is a file.")
            if kind == "file" and stat.S_ISDIR(mode):
                raise typer.BadParameter(f"{name} is a directory.")
            if readable and not os.access(path, os.R_OK):
                raise typer.BadParameter(f"{name} is not readable.")
        return path

    return parse


Verbose = Annotated[
    bool,
    typer.Option("--verbose", "-v", help="Show tracebacks; for a node, log at debug level.", callback=_set_verbose),
]
Json = Annotated[bool, typer.Option("--json", help="Print one line of JSON instead of text.")]
Watch = Annotated[bool, typer.Option("--watch", "-w", help="Refresh the output continuously until Ctrl-C.")]
Every = Annotated[float, typer.Option(help="Interval of --watch in seconds.", min=0.1)]
StateDir = Annotated[
    Path | None,
    typer.Option(
        help="Directory for keys and durable state. Overrides $PALAVER_STATE_DIR and node.state_dir.",
        metavar="<dir>",
        parser=path_parser("dir", readable=False),  # a later error message explains more about missing permissions
    ),
]
Config = Annotated[
    Path | None,
    typer.Option(
        "--config",
        "-c",
        help="TOML file with the settings.",
        metavar="<path>",
        parser=path_parser("path", readable=False),
    ),
]
Assignments = Annotated[
    list[str] | None,
    typer.Option("--set", metavar="GROUP.NAME=VALUE", help="Set any setting from `config-doc`. Repeatable."),
]
Host = Annotated[
    str | None, typer.Option(help="Address for clients and the side port (127.0.0.1); 0.0.0.0 for all interfaces.")
]
Port = Annotated[int | None, typer.Option(help="Port of the WebSocket gateway (7880); 0 picks a free one.")]
Join = Annotated[
    list[str] | None, typer.Option("--join", metavar="HOST:PORT", help="Join a cluster through this node. Repeatable.")
]
GossipPort = Annotated[
    int | None, typer.Option(help="Port for gossip with other nodes, UDP and TCP (7882); 0 picks a free one.")
]
Workers = Annotated[
    str | None,
    typer.Option(metavar="N|auto", help="Number of processes that serve the port together; auto: one for each core."),
]
AppName = Annotated[
    str | None, typer.Option("--app", metavar="MODULE:NAME", help="Run this palaver.app.App in the node.")
]
Domain = Annotated[
    str | None,
    typer.Option(
        metavar="NAME",
        help="Run a public server with this host name: port 443, certificate, meeting page, TURN server and generated "
        "secrets. --host then applies only to clients.",
    ),
]
HttpPort = Annotated[
    int | None, typer.Option(help="Port for health, metrics and the admin API (7881); 0 picks a free one.")
]


def overrides(
    assignments: Iterable[str] | None = None,
    *,
    domain: str | None = None,
    host: str | None = None,
    port: int | None = None,
    http_port: int | None = None,
    join: Iterable[str] | None = None,
    gossip_port: int | None = None,
    workers: int | str | None = None,
    app: str | None = None,
    verbose: bool = False,
) -> list[Override]:
    """Return the options as overrides of settings. Specific options have priority over --set."""
    from palaver.settings import Override

    if domain is not None and not domain.strip():
        raise typer.BadParameter("must be a host name, such as call.example.org", param_hint="--domain")
    result = []
    for assignment in assignments or ():
        path, has_value, value = assignment.partition("=")
        if not has_value:
            raise typer.BadParameter(f"{assignment!r} is not GROUP.NAME=VALUE", param_hint="--set")
        result.append(Override("--set", path.strip(), value))
    flags: tuple[tuple[str, str, object], ...] = (
        ("--host", "gateway.host", host),
        (
            "--host",
            "http.host",
            None if domain else host,
        ),  # the address of a public server must not expose the side port
        ("--domain", "node.domain", domain),
        ("--port", "gateway.port", port),
        ("--http-port", "http.port", http_port),
        ("--gossip-port", "cluster.port", gossip_port),
        ("--workers", "gateway.workers", workers),
        ("--app", "node.app", app),
        ("--join", "cluster.enabled", True if join else None),
        ("--join", "cluster.seeds", list(join) if join else None),
        ("--verbose", "log.level", "debug" if verbose else None),
    )
    result += [Override(flag, path, value) for flag, path, value in flags if value is not None]
    return result


def find_state_dir(option: Path | None, settings: Settings | None = None) -> Path:
    """Return the state directory from --state-dir, or else from the environment, the settings or the default."""
    from palaver.settings import state_dir

    return state_dir(option, environ=os.environ, settings=settings)


def protocol_name(option: str, text: str) -> str:
    """Return a room name or identity in Unicode NFC, as a terminal may send NFD. Raises BadParameter if it is invalid."""
    import msgspec

    from palaver.protocol.text import broken_rule, in_nfc
    from palaver.protocol.types import Name

    text = in_nfc(text)  # docs/protocol.md § 1
    if broken_rule(text) is None:
        with suppress(msgspec.ValidationError):
            return msgspec.convert(text, Name)
    raise typer.BadParameter("must be 1 to 128 characters, without control characters", param_hint=option)


_NUMBER = r"[0-9]{1,9}"
_DECIMAL = rf"{_NUMBER}(?:\.{_NUMBER})?"
_DURATION = re.compile(rf"(?=.)(?:({_NUMBER})d)?(?:({_NUMBER})h)?(?:({_NUMBER})m)?(?:({_DECIMAL})s)?|({_DECIMAL})")


def parse_duration(text: str) -> float:
    """Return the seconds of a duration such as "3600", "1h", "1h30m", "2d", "0.5" or "2.5s". Raises ValueError."""
    match = _DURATION.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not a duration such as 3600, 2.5, 90s, 15m, 1h or 1h30m")
    days, hours, minutes, seconds, bare_seconds = (float(number or 0) for number in match.groups())
    return ((days * 24 + hours) * 60 + minutes) * 60 + seconds + bare_seconds


def option_seconds(option: str, text: str) -> float:
    """Parse the duration given for a command-line option, and return seconds. Raises BadParameter that names `option`."""
    try:
        return parse_duration(text)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=option) from None
