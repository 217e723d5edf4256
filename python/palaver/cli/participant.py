"""Common parts of the commands that join a room: tokens, signal handlers, and advice for connection errors."""

import signal
import time
from collections.abc import Callable, Coroutine
from ipaddress import ip_address
from pathlib import Path
from typing import Annotated, Any

import typer

from palaver.cli.local_node import NodeError, find_connection_info, find_node_directory
from palaver.cli.options import protocol_name
from palaver.cli.token import signing_settings


def _parse_ip_address(text: str) -> str:
    try:
        return str(ip_address(text))
    except ValueError:
        raise typer.BadParameter(f"{text!r} is not an IP address") from None


Addresses = Annotated[
    list[str] | None,
    typer.Option(
        "--address",
        metavar="IP",
        parser=_parse_ip_address,
        help="Local IP address for media. Repeatable. Default: all suitable addresses.",
    ),
]


GatewayUrl = Annotated[
    str | None,
    typer.Option(
        "--url",
        help="URL of the node's gateway. Default: that of the node with this state directory, or ws://127.0.0.1:7880/v1.",
    ),
]


def find_gateway(url: str | None, state_dir: Path | None) -> str:
    """Return the gateway URL: `url` if given, else that of the node running with the state directory, else the default."""
    if url is not None:
        return url
    return find_connection_info(find_node_directory(state_dir)).get("gateway") or "ws://127.0.0.1:7880/v1"


def development_token(room: str, identity: str, state_dir: Path | None, **grants: bool) -> str:
    """Return a token for the node that runs with the state directory, or else for `palaver dev`."""
    from palaver.auth.tokens import mint

    auth, key_id, secret = signing_settings(None, None, state_dir, option=None)
    return mint(
        key_id,
        secret,
        identity=protocol_name("--identity", identity),
        room=room,
        ttl_seconds=int(min(86_400, auth.max_ttl_seconds)),
        grants=grants,
        audience=auth.audience or None,
        now=time.time(),
    )


def run_participant(work: Coroutine[Any, Any, None], url: str, is_dev_token: bool) -> None:
    """Run the coroutine of a participant on uvloop. Raises NodeError with advice for common connection errors.

    `is_dev_token` means that the token comes from `development_token`.
    """
    import uvloop

    try:
        uvloop.run(work)
    except Exception as error:
        # If there are several errors, report only the first one.
        first = error.exceptions[0] if isinstance(error, ExceptionGroup) else error
        if (advice := _advice(first, url, is_dev_token)) is not None:
            raise NodeError(advice) from first
        raise first from first.__cause__


def handle_signals(stop: Callable[[], object], terminate: Callable[[], object] | None = None) -> None:
    """Call `stop` on SIGINT, and `terminate` (default: `stop`) on SIGTERM, while the event loop runs."""
    import asyncio

    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGINT, stop)
    loop.add_signal_handler(signal.SIGTERM, terminate or stop)


def _advice(error: Exception, url: str, is_dev_token: bool) -> str | None:
    """Return advice for a refused connection or a rejected development token, or None for other errors."""
    from palaver.client import ClientError, RequestRefused

    if isinstance(error, ClientError) and isinstance(error.__cause__, ConnectionRefusedError):
        return f"no server listens at {url}: start a node with `palaver dev`, or select one with --url"
    if is_dev_token and isinstance(error, RequestRefused) and error.reason == "token_invalid":
        return (
            f"{url} rejects the development key of this state directory, which only `palaver dev` accepts: for "
            "other nodes, pass a token from `palaver token --config` with --token"
        )
    return None
