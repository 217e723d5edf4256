"""Command `palaver reachability`: shows which members a running node can reach."""

import typer

from palaver.cli.local_node import AdminToken, Url, find_node
from palaver.cli.options import Json, StateDir, Verbose
from palaver.cli.output import EXIT_FAILED, print_json, print_text


def reachability(
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Show which members a running node can reach.

    The exit code is 1 if a member is unreachable or hidden, or if the node is alone although it has seeds.

    Example: palaver reachability
    """
    node = find_node(url, admin_token, state_dir)
    report = node.get("/v1/cluster/reachability")
    if json:
        print_json(report)
    else:
        names = {entry["nodeId"]: entry["name"] for entry in node.members()}
        for finding in report["findings"]:
            print_text(finding)
        kinds = {id: kind for kind in ("suspected", "unreachable", "hidden", "dead") for id in report.get(kind, ())}
        for member, kind in kinds.items():
            print_text(f"  {kind:<12} {names.get(member) or '-'}  {member}")
    alone = report["members"] == 1 and report["seeds"] in ("asking", "silent")
    if alone or any(map(report.get, ("unreachable", "hidden", "suspected", "partitionSuspected"))):
        raise typer.Exit(EXIT_FAILED)
