"""Command `palaver record`: joins a room and writes each participant's media to a file."""

import contextlib
import os
import signal
import ssl
import time
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from palaver.base.net.outgoing import create_trust
from palaver.base.text.printable import printable
from palaver.cli.local_node import pinned_tls_context
from palaver.cli.mix import Layout, mix
from palaver.cli.options import Json, StateDir, Verbose, path_parser, protocol_name, strip_option
from palaver.cli.output import is_drawable, print_json
from palaver.cli.participant import (
    Addresses,
    GatewayUrl,
    development_token,
    find_gateway,
    handle_signals,
    run_participant,
)
from palaver.errors import SettingsError

if TYPE_CHECKING:
    from palaver.client.session import Tls

ORPHAN_SECONDS = 10.0
"""Time for which a recorder whose node has died looks for another node, in seconds."""


def record(
    room: Annotated[str, typer.Option(help="Room to record.")],
    to: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="Directory for the files. A recording already in the directory is continued. Default: a new directory "
            "named after room and time.",
            parser=path_parser("dir"),
        ),
    ] = None,
    seconds: Annotated[
        float | None, typer.Option(help="Maximum duration in seconds. Default: until Ctrl-C.", min=0.0)
    ] = None,
    layout: Annotated[
        Layout | None,
        typer.Option("--mix", help="Afterwards, mix the files into room.mp4 with this layout, as `palaver mix` does."),
    ] = None,
    url: GatewayUrl = None,
    token: Annotated[
        str | None,
        typer.Option(
            envvar="PALAVER_TOKEN",
            callback=strip_option,
            help="Token with the grants hidden and recorder. Default: a token for the local node, as from "
            "`palaver token`.",
        ),
    ] = None,
    address: Addresses = None,
    certificate: Annotated[
        Path | None,
        typer.Option(
            help="Certificate (PEM) of the gateway, if no trusted authority has signed it.",
            metavar="<file>",
            parser=path_parser("file", exists=True),
        ),
    ] = None,
    for_node: Annotated[
        bool,
        typer.Option(
            help="Run as started by a node: do not wait for participants, and after SIGTERM record until another "
            "recorder continues.",
            hidden=True,
        ),
    ] = False,
    video: Annotated[bool, typer.Option(help="Record video as well as audio.", hidden=True)] = True,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Record a room to a media file for each participant.

    Audio and video are stored as sent, without encoding them again. All participants are notified. The recording ends with
    Ctrl-C, after --seconds, or one minute after the last participant has left.

    \b
    Examples:
      palaver record --room demo
      palaver record --room demo --to monday --seconds 600 --mix grid
    """
    import asyncio
    import secrets

    from palaver.client import connect
    from palaver.recording.room_recorder import NO_NODE_SECONDS, RoomRecorder

    if not for_node:  # a node passes the exact name, which may be a wide one
        room = protocol_name("--room", room)
    url = find_gateway(url, state_dir)
    trust: Tls | None = None
    if certificate is not None and for_node:
        trust = partial(node_tls_contexts, certificate)
    elif certificate is not None:
        trust = _pinned_file(certificate)
    folder = to or Path(time.strftime("%Y-%m-%d-%H%M%S-") + room.replace("/", "_"))
    secret = token or development_token(room, f"recorder-{secrets.token_hex(4)}", state_dir, hidden=True, recorder=True)

    async def run_recorder() -> None:
        client = connect(url, secret, addresses=tuple(address or ()), tls=trust, decode=False)
        recorder = RoomRecorder(client, folder, waits=not for_node, report=RecordingProgressPrinter(json).report)
        recorder.records_video = video
        if for_node:  # recording/recorders.py lists the signals
            node_pid, hand_over = os.getppid(), partial(recorder.stop, goes_on_elsewhere=True)
            # systemd restarts a crashed node only after its recorders have ended, so its recorders must exit at once.
            handle_signals(
                recorder.stop, lambda: recorder.request_replacement() if os.getppid() == node_pid else hand_over()
            )
            asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, hand_over)
            client.uses_ice_servers = False
            # Without its node, the recorder has been replaced by then, and its lock would keep the restarted node from mixing.
            recorder.patience = lambda: NO_NODE_SECONDS if os.getppid() == node_pid else ORPHAN_SECONDS
        else:
            handle_signals(recorder.stop)
        await recorder.run(room, seconds)

    run_participant(run_recorder(), url, is_dev_token=token is None)
    if layout is not None:
        mix(folder, layout, json=json)


def node_tls_contexts(file: Path, url: str) -> list[ssl.SSLContext]:
    """Return the TLS contexts with which a recorder whose node has died verifies another node, the likeliest first.

    `file` is the certificate chain of the dead node. The other node's certificate must be the same, or be valid for the host of
    `url` and come from an authority of the system or of `file`.
    """
    from palaver.settings.tls import read_certificate, read_pem

    contexts = [by_authority := create_trust()]
    with contextlib.suppress(OSError, ValueError, SettingsError):  # a renewal may be writing the file right now
        by_authority.load_verify_locations(cadata=read_pem(str(file)).decode("ascii", "ignore"))
        contexts.append(pinned_tls_context(read_certificate(str(file))))
    return contexts


def _pinned_file(certificate: Path) -> ssl.SSLContext:
    """Return a TLS context that accepts only the certificates in a file. Raise SettingsError if the file has none."""
    try:
        return pinned_tls_context(certificate.read_text())
    except (ssl.SSLError, TypeError, ValueError) as error:  # TypeError: text that is not ASCII
        raise SettingsError(f"--certificate: {certificate} is not a PEM certificate") from error


class RecordingProgressPrinter:
    """Printer of a recorder's events, as sentences or as JSON lines. On a terminal, progress is updated in place."""

    def __init__(self, json: bool) -> None:
        self._json = json
        self._updates_in_place = is_drawable() and not json
        self._shows_progress = False

    def report(self, event: str, details: Mapping[str, Any]) -> None:
        if self._json:
            print_json({"event": event, **details})
            return
        text = printable(_describe_event(event, details))
        erase_line = "\r\x1b[K" if self._shows_progress else ""
        self._shows_progress = self._updates_in_place and event == "progress"
        print(erase_line + text, end="" if self._shows_progress else "\n", flush=True)


def _describe_event(event: str, details: Mapping[str, Any]) -> str:
    match event:
        case "recording":
            return f"recording {details['room']} to {details['folder']}"
        case "file":
            return f"{details['identity']}: {' and '.join(details['sources'])} to {Path(details['file']).name}"
        case "reconnecting":
            return f"connection lost ({details['reason']}); attempt {details['attempt']}"
        case "resumed" | "rejoined":
            return "connected again"
        case "problem":
            return f"problem: {details['message']}"
        case "progress":
            return _describe_progress(details)
        case "ended":
            return f"ended ({details['reason']}): {_describe_progress(details)}"
        case _:
            return event


def _describe_progress(details: Mapping[str, Any]) -> str:
    minutes, seconds = divmod(int(details["seconds"]), 60)
    files = "1 file" if details["files"] == 1 else f"{details['files']} files"
    return f"{minutes}:{seconds:02}, {files}, {details['bytes'] / 1e6:.1f} MB"
