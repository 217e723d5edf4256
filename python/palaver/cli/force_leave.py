"""Command `palaver force-leave`: declares an unreachable cluster member dead."""

import re
from collections.abc import Mapping, Sequence
from typing import Annotated, Any, NamedTuple

import typer

from palaver.base.net.host_and_port import split_address
from palaver.cli.local_node import AdminToken, LocalNodeClient, Url, find_node, member_path
from palaver.cli.options import Json, StateDir, Verbose
from palaver.cli.output import EXIT_FAILED, print_error, print_result


def force_leave(
    member: Annotated[
        list[str], typer.Argument(help="Id or name of each member, or name of a voter or of a machine with workers.")
    ],
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Declare unreachable members dead.

    This has no effect if a member answers or most of the cluster reaches it. Then ban it instead (`palaver cluster keys
    revoke`). At a node without a majority, name the missing voters, and the remaining machines choose new ones. Do that only if
    the missing ones have stopped: otherwise both sides grant the same leases. They may stay listed as unreachable until you
    replace them.

    Example: palaver force-leave node-b node-c
    """
    node = find_node(url, admin_token, state_dir)
    members, view = node.members(), node.get("/v1/cluster")
    if len(member) > 1:
        _check_names(member, members, view.get("missingVoters", ()))
    outcomes = [_force_leave(node, members, name) for name in member]
    results, lines = [outcome.result for outcome in outcomes], [line for outcome in outcomes for line in outcome.lines]
    print_result(results[0] if len(results) == 1 else {"members": results}, "\n".join(lines), json=json)
    if any(outcome.lost_vote for outcome in outcomes) and not (json or view.get("leader")):
        print_error(f"palaver: the voters are now {', '.join(node.get('/v1/cluster').get('voters', ()))}")
        print_error("palaver: a removed machine that runs without reaching this one may grant the same leases")
    if not all(outcome.lost_vote or outcome.is_gone for outcome in outcomes):
        raise typer.Exit(EXIT_FAILED)


class _Outcome(NamedTuple):
    result: Mapping[str, Any]
    lines: list[str]
    lost_vote: bool
    is_gone: bool


def _check_names(names: Sequence[str], members: Sequence[Mapping[str, Any]], missing_voters: Sequence[str]) -> None:
    """Exit if a name is unknown, because the names before it could already replace the voters."""
    known = {*missing_voters, *(listed[field] for listed in members for field in ("name", "nodeId"))}
    if unknown := [name for name in names if name not in known and not _find_workers(members, name)]:
        print_error(f"palaver: there is no such member or voter: {', '.join(unknown)}; nothing was changed")
        raise typer.Exit(EXIT_FAILED)


def _force_leave(node: LocalNodeClient, members: Sequence[Mapping[str, Any]], member: str) -> _Outcome:
    targets = _find_workers(members, member)
    is_own_name = any(
        listed["self"] and (listed["name"] == member or listed["nodeId"] in targets) for listed in members
    )
    # A rebuilt machine has the name of the voter that it replaces.
    subject = f"the former disk of {member}" if is_own_name else member
    if is_own_name or not targets:
        targets = {member: subject}
    results = [node.post(member_path(id, "/force-leave")) for id in targets]
    states = ("has left" if result["status"] == "left" else f"is {result['status']}" for result in results)
    lines = [f"{name} {state}" for name, state in zip(targets.values(), states, strict=True)]
    if lost_vote := any(result.get("lostVote") for result in results):
        lines.append(f"{subject} no longer counts for the majority")
    is_gone = not any(result["status"] in ("alive", "unreachable") for result in results)
    return _Outcome(results[0] if member in targets else {"workers": results}, lines, lost_vote, is_gone)


def _find_workers(members: Sequence[Mapping[str, Any]], machine: str) -> dict[str, str]:
    """Return the names of a machine's workers by node id: the members `machine`-1, -2, …, if all of them have one host."""
    workers = [member for member in members if re.fullmatch(rf"{re.escape(machine)}-\d+", member["name"])]
    hosts = {split_address(worker["address"])[0] for worker in workers if worker.get("address")}
    if len(hosts) > 1 or any(member["name"] == machine for member in members):
        return {}
    return {worker["nodeId"]: worker["name"] for worker in sorted(workers, key=lambda worker: worker["name"])}
