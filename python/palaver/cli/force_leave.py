"""Command `palaver force-leave`: declares an unreachable cluster member dead."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import typer

from palaver.cli.local_node import AdminToken, Url, find_node, member_path
from palaver.cli.options import Json, StateDir, Verbose
from palaver.cli.output import EXIT_FAILED, print_result


def force_leave(
    member: Annotated[str, typer.Argument(help="Id or name of the member, or name of a machine with workers.")],
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Declare an unreachable member dead.

    This has no effect if the member answers or most of the cluster reaches it. Then ban it instead (`palaver cluster keys
    revoke`). A node that reaches no majority also stops counting the member's machine for the majority. Do that only if the
    machine has ended for good: otherwise both sides grant leases.

    Example: palaver force-leave node-b
    """
    node = find_node(url, admin_token, state_dir)
    targets = _find_workers(node.members(), member) or {member: member}
    results = [node.post(member_path(id, "/force-leave")) for id in targets]
    states = ("has left" if result["status"] == "left" else f"is {result['status']}" for result in results)
    lines = (f"{name} {state}" for name, state in zip(targets.values(), states, strict=True))
    lost_vote = any(result.get("lostVote") for result in results)
    text = "\n".join([*lines, *([f"{member} no longer counts for the majority"] if lost_vote else [])])
    print_result(results[0] if member in targets else {"workers": results}, text, json=json)
    if not lost_vote and any(result["status"] in ("alive", "unreachable") for result in results):
        raise typer.Exit(EXIT_FAILED)


def _find_workers(members: Sequence[Mapping[str, Any]], machine: str) -> dict[str, str]:
    """Return the names of a machine's workers by node id: the members `machine`-1, -2, …, if all of them have one host."""
    workers = [member for member in members if re.fullmatch(rf"{re.escape(machine)}-\d+", member["name"])]
    hosts = {worker["address"].rpartition(":")[0] for worker in workers if worker.get("address")}
    if len(hosts) > 1 or any(member["name"] == machine for member in members):
        return {}
    return {worker["nodeId"]: worker["name"] for worker in sorted(workers, key=lambda worker: worker["name"])}
