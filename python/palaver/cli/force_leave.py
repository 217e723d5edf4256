"""Command `palaver force-leave`: declares an unreachable cluster member dead."""

from __future__ import annotations

from typing import Annotated

import typer

from palaver.cli.local_node import AdminToken, Url, find_node, member_path
from palaver.cli.options import Json, StateDir, Verbose
from palaver.cli.output import EXIT_FAILED, print_result


def force_leave(
    member: Annotated[str, typer.Argument(help="Id or name of the member.")],
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Declare an unreachable member dead.

    This has no effect if the member answers or most of the cluster reaches it. Then ban it instead (`palaver cluster keys
    revoke`).

    Example: palaver force-leave node-b
    """
    node = find_node(url, admin_token, state_dir)
    result = node.post(member_path(member, "/force-leave"))
    print_result(result, f"{member} is {result['status']}", json=json)
    if result["status"] in ("alive", "unreachable"):
        raise typer.Exit(EXIT_FAILED)
