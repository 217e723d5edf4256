"""Command `palaver bot`: an automated participant that sends, receives and records media."""

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple

import typer

from palaver.base.text.printable import printable
from palaver.cli.options import Json, StateDir, Verbose, option_seconds, path_parser, protocol_name, strip_option
from palaver.cli.output import print_json, print_text
from palaver.cli.participant import (
    Addresses,
    GatewayUrl,
    development_token,
    find_gateway,
    handle_signals,
    run_participant,
)

ModeName = Literal["media", "p2p"]


def bot(
    room: Annotated[str, typer.Option(help="The room to join.")],
    url: GatewayUrl = None,
    token: Annotated[
        str | None,
        typer.Option(
            envvar="PALAVER_TOKEN",
            callback=strip_option,
            help="Token of the bot. Default: a token for the local node, as from `palaver token`.",
        ),
    ] = None,
    identity: Annotated[str, typer.Option(help="Identity of the bot, if no token is given.")] = "bot",
    file: Annotated[
        Path | None,
        typer.Option(
            help="Media file to send once, instead of the test pattern.",
            metavar="<file>",
            parser=path_parser("file", exists=True),
        ),
    ] = None,
    record: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Record the received media to a file: .mp4, .mkv, .webm or .wav.",
            parser=path_parser("file"),
        ),
    ] = None,
    mode: Annotated[
        ModeName | None,
        typer.Option(help="Kind of call: through the media node or peer to peer. Default: as the room."),
    ] = None,
    duration: Annotated[str | None, typer.Option(help="Leave after this time: 30, 90s, 15m.")] = None,
    count: Annotated[
        int, typer.Option(help="Number of bots, with the identities identity-1, identity-2, …", min=1)
    ] = 1,
    address: Addresses = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Join a room as an automatic participant.

    It sends a moving test picture and a tone, or a media file, receives all other participants, and can record each of them to a
    file. It ends with Ctrl-C, at the end of the file, or after --duration.

    \b
    Examples:
      palaver bot --room demo
      palaver bot --room demo --record out.mp4 --duration 30
      palaver bot --room demo --mode p2p --count 2
    """
    import asyncio

    from palaver.client import connect
    from palaver.client.bot import Bot
    from palaver.client.recording import RecordingError, check_path

    seconds = None if duration is None else option_seconds("--duration", duration)
    room = protocol_name("--room", room)
    if token is not None and count > 1:
        raise typer.BadParameter("a token is for one participant only", param_hint="--count")
    url = find_gateway(url, state_dir)
    names = [identity] if count == 1 else [f"{identity}-{n}" for n in range(1, count + 1)]
    files = _recording_paths(record, count)
    try:
        for path in filter(None, files):
            check_path(path)
    except RecordingError as error:
        raise typer.BadParameter(str(error), param_hint="--record") from None
    tokens = [token] if token is not None else [development_token(room, name, state_dir) for name in names]

    async def run_bots() -> None:
        bots = []
        for name, bot_token, path in zip(names, tokens, files, strict=True):
            reporter = BotEventPrinter(name, shows_name=count > 1, json=json)
            client = connect(url, bot_token, addresses=tuple(address or ()))
            bots.append(Bot(client, room=room, mode=mode, file=file, record=path, report=reporter.report))

        def stop() -> None:
            for running_bot in bots:
                running_bot.stop()

        handle_signals(stop)
        async with asyncio.TaskGroup() as group:
            for running_bot in bots:
                group.create_task(running_bot.run(seconds), name="bot")

    run_participant(run_bots(), url, is_dev_token=token is None)


class BotEventPrinter(NamedTuple):
    """Printer of a bot's events, as sentences or as lines of JSON."""

    name: str
    shows_name: bool
    json: bool

    def report(self, event: str, details: Mapping[str, Any]) -> None:
        if self.json:
            print_json({"event": event, "bot": self.name, **details})
        else:
            prefix = f"{self.name}: " if self.shows_name else ""
            print_text(printable(prefix + _describe_event(event, details)))


def _describe_event(event: str, details: Mapping[str, Any]) -> str:
    match event:
        case "joined":
            others = ", ".join(details["peers"]) or "nobody else yet"
            return f"joined {details['room']} as {details['identity']}; here: {others}"
        case "sending":
            return f"sending {' and '.join(details['kinds'])}"
        case "watching":
            return f"receiving {details['what']}"
        case "unwatched":
            return f"no longer receiving {details['what']} ({details['frames']} frames)"
        case "recording":
            return f"recording to {details['file']}"
        case "peerJoined":
            return f"{details['identity']} joined"
        case "peerLeft":
            return f"{details.get('identity') or details['peer']} left ({details.get('reason', 'left')})"
        case "connection":
            return f"connection with {details['peer']}: {details['state']}"
        case "reconnecting":
            return f"connection lost ({details['reason']}); attempt {details['attempt']}"
        case "problem":
            return f"problem: {details['message']}"
        case "progress" | "left":
            sent = ", ".join(f"{count} {kind}" for kind, count in details["sent"].items() if count)
            received = ", ".join(f"{count} of {track}" for track, count in details["received"].items())
            summary = f"frames sent: {sent or 'none'}; received: {received or 'none'}"
            return summary if event == "progress" else f"left; {summary}"
        case _:
            return event


def _recording_paths(record: Path | None, count: int) -> list[Path | None]:
    if record is None or count == 1:
        return [record] * count
    return [record.with_stem(f"{record.stem}-bot{n}") for n in range(1, count + 1)]
