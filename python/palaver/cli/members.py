"""Command `palaver members`: a table of the cluster's members, which `palaver top` also shows."""

from collections.abc import Iterable, Mapping
from typing import Any

from palaver.cli.columns import TableLayout
from palaver.cli.local_node import AdminToken, LocalNodeClient, Url, find_node
from palaver.cli.options import Every, Json, StateDir, Verbose, Watch
from palaver.cli.view import TableView, show_or_watch

COLOURS = {
    "alive": "green",
    "hidden": "yellow",
    "unreachable": "red",
    "dead": "red dim",
    "left": "dim",
    "banned": "magenta",
}
HEADINGS = (
    "name",
    "status",
    "address",
    "zone",
    "load",
    "sessions",
    "rtt",
    "heard",
    "id",
    "rooms",
    "limited by",
    "vote",
)
RIGHT_ALIGNED = frozenset({"load", "sessions", "rtt", "heard", "rooms"})
OPTIONAL_COLUMNS = ("id", "heard", "zone", "limited by", "rooms", "address", "sessions", "rtt", "vote", "load")
MAX_BANNED_ROWS = 8
"""Number of banned keys above which the table only counts them. The ban of one machine covers up to 64."""


def members(
    watch: Watch = False,
    every: Every = 1.0,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Show the members of the cluster.

    The list is the view of one running node. The status "alive?" means that only this node misses answers of the member.
    A "hidden" member is back after a failure, and counts as unreachable until it is stable. "limited by" is the resource
    that the load refers to. New rooms and calls avoid a node that is "full". "vote" marks the members that count for the
    majority, and their leader.

    \b
    Examples:
      palaver members
      palaver members --watch
      palaver members --json --url http://127.0.0.1:7881
    """
    node = find_node(url, admin_token, state_dir)
    show_or_watch(lambda: members_view(node), live=watch, every=every, json=json)


def members_view(node: LocalNodeClient) -> TableView:
    """Query a node for the cluster's members, and return them as a table."""
    view, member_list = node.get("/v1/cluster"), sorted_by_name(node.members(with_rooms=True))
    title = f"{view['cluster']}, as {view['name']} sees it: {view['members']} take part"
    verb = "is banned from" if view["state"] == "banned" else "has left"
    remark = "" if member_list else f"this node {verb} its cluster, and has no members to show"
    shown = [member for member in member_list if member["status"] != "banned"]
    if (banned := len(member_list) - len(shown)) > MAX_BANNED_ROWS:
        remark = f"{banned} banned keys are not shown; --json lists them"
    else:
        shown = member_list
    if member_list and (missing := view.get("missingVoters")):
        remark = "; ".join(filter(None, (f"missing voters: {', '.join(missing)}", remark)))
    return TableView(member_list, MEMBER_COLUMNS, member_rows(shown), title, remark=remark)


def sorted_by_name(members: Iterable[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return the members sorted by name, with the queried node first."""
    return sorted(members, key=lambda member: (not member["self"], member["name"], member["nodeId"]))


def member_rows(members: Iterable[Mapping[str, Any]]) -> list[tuple[str, ...]]:
    return [_row(member) for member in members]


def _row(member: Mapping[str, Any]) -> tuple[str, ...]:
    status = member["status"]
    if status == "alive" and member["suspected"]:
        status = "alive?"  # only the queried node misses answers of this member
    elif member.get("hidden"):
        status = "hidden"
    if member["draining"]:
        status += ", draining"
    silence, rtt, rooms = member.get("heardS"), member.get("rttMs"), member.get("rooms")
    is_alive = member["status"] == "alive" or member.get("hidden")  # the figures of any other member are outdated
    return (
        (member["name"] or "-") + (" (this)" if member["self"] else ""),
        status,
        member.get("address") or "-",
        "/".join(filter(None, (member["region"], member["zone"]))) or "-",
        f"{member['load'] / 10:.1f} %" if is_alive else "-",
        str(member["sessions"]) if is_alive else "-",
        "-" if rtt is None else f"{rtt:.1f} ms",
        "-" if silence is None else f"{silence:.1f} s ago",
        member["nodeId"],
        "-" if rooms is None else str(rooms),
        member.get("scarcestResource", "-").replace("_", " ") + (", full" if member.get("full") else ""),
        member.get("vote", "-"),
    )


def _colour(heading: str, cell: str) -> str:
    if heading == "limited by" and cell.endswith(", full"):
        return "yellow"
    if heading != "status":
        return ""
    return "yellow" if cell.startswith("alive?") else COLOURS.get(cell.split(",")[0], "")


MEMBER_COLUMNS = TableLayout(HEADINGS, RIGHT_ALIGNED, OPTIONAL_COLUMNS, _colour)
