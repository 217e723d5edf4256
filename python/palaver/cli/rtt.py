"""Command `palaver rtt`: shows the round-trip times from a running node to other members."""

from typing import Annotated

import typer

from palaver.cli.local_node import AdminToken, Url, find_node, member_path
from palaver.cli.options import Json, StateDir, Verbose
from palaver.cli.output import print_json, print_text


def rtt(
    member: Annotated[str | None, typer.Argument(help="Id or name of one member. Default: all members.")] = None,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Show round-trip times from a running node to members.

    The times are averages over the zone of a member. "-" means that there is no measurement yet.

    \b
    Examples:
      palaver rtt
      palaver rtt node-b --json
    """
    node = find_node(url, admin_token, state_dir)
    if member is not None:
        times = [node.get(member_path(member, "/rtt"))]
    else:
        times = [
            {name: entry[name] for name in ("nodeId", "name", "rttMs") if name in entry}
            for entry in node.members()
            if not entry["self"]
        ]
    if json:
        print_json(times[0] if member is not None else times)
        return
    for entry in times:
        time = entry.get("rttMs")
        print_text(f"{'-' if time is None else f'{time:.3f} ms':>12}  {entry['name'] or '-'}  {entry['nodeId']}")
