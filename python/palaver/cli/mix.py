"""Command `palaver mix`: turns the folder of a recording into one MP4, OGG or MP3 file."""

from pathlib import Path
from typing import Annotated, Literal

import typer

from palaver.base.text.printable import printable
from palaver.cli.options import Json, Verbose, path_parser
from palaver.cli.output import is_drawable, print_json

Layout = Literal["grid", "speaker", "audio"]
"""Copy of the type in protocol/mixes.py, whose import would slow down the start of every command."""


def mix(
    folder: Annotated[Path, typer.Argument(help="Directory of the recording.", parser=path_parser("dir", exists=True))],
    layout: Annotated[
        Layout | None,
        typer.Option(
            help="All cameras in equal tiles, the current speaker large, or only audio. Default for MP4: grid."
        ),
    ] = None,
    to: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="File to write: .mp4, .ogg or .mp3. If it exists, the new one gets a number. "
            "Default: room.mp4 in the directory.",
            parser=path_parser("file"),
        ),
    ] = None,
    mp4: Annotated[
        str, typer.Option(metavar="JSON", help='Encoding options as in the admin API, such as {"fps": 25}.')
    ] = "{}",
    channels: Annotated[
        Literal["mixed", "agent", "alternate"],
        typer.Option(help="agent: agents left, all others right. alternate: participants left and right in turn."),
    ] = "mixed",
    labels: Annotated[bool, typer.Option(help="Show the participants' names in their tiles.")] = True,
    for_node: Annotated[
        bool, typer.Option(help="Run as started by a node: replace the result of an interrupted run.", hidden=True)
    ] = False,
    egress: Annotated[str, typer.Option(metavar="JSON", help="Options of a LiveKit egress.", hidden=True)] = "{}",
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Mix a recording into MP4, OGG or MP3, at low CPU priority.

    \b
    Examples:
      palaver mix monday
      palaver mix monday --layout speaker --mp4 '{"width": 1920, "height": 1080}'
      palaver mix monday --to call.ogg --channels agent
    """
    import msgspec

    from palaver.observe.child_processes import lower_priority
    from palaver.protocol.mixes import DEFAULT_FILE, EgressOptions, Mp4Options, encoding_problem, format_of
    from palaver.recording.mixing.mixer import NothingRecorded, mix_recording

    try:
        options = msgspec.json.decode(mp4, type=Mp4Options)
    except msgspec.DecodeError as error:
        raise typer.BadParameter(str(error), param_hint="--mp4") from None
    if options.file:
        raise typer.BadParameter("name the file with --to", param_hint="--mp4")
    target = to or folder / DEFAULT_FILE
    format = format_of(target.name)
    layout = layout or ("grid" if format == "mp4" else "audio")
    if problem := encoding_problem(format, layout, options, channels):
        raise typer.BadParameter(problem[1], param_hint="--layout" if problem[0] == "mix" else "--mp4")
    updates_in_place = is_drawable() and not json

    def print_progress(part: float) -> None:
        if json:
            print_json({"event": "mixing", "progress": round(part, 3)})
        elif updates_in_place:
            print(f"mixing: {part:.0%}", end="\r", flush=True)

    lower_priority()
    try:
        result = mix_recording(
            folder,
            target,
            layout,
            options,
            print_progress,
            channels=channels,
            labels=labels,
            for_node=for_node,
            egress=msgspec.json.decode(egress, type=EgressOptions),
        )
    except NothingRecorded:
        if json:
            print_json({"event": "empty"})
        raise
    if json:
        print_json({"event": "mixed", **msgspec.to_builtins(result)})
        return
    for message in result.missing:
        print(printable(f"missing: {message}"))
    minutes, seconds = divmod(round(result.seconds), 60)
    print(printable(f"mixed to {result.path}: {minutes}:{seconds:02}, {result.bytes / 1e6:.1f} MB"))
