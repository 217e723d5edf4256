"""Command `palaver members`: a table of the cluster's members."""

from __future__ import annotations

from palaver.cli.local_node import AdminToken, LocalNode, Url, find_node
from palaver.cli.member_table import MEMBER_COLUMNS, member_rows, sorted_by_name
from palaver.cli.options import Every, Json, StateDir, Verbose, Watch
from palaver.cli.view import TableView, show_or_watch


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

    \b
    Examples:
      palaver members
      palaver members --watch
      palaver members --json --url http://127.0.0.1:7881
    """
    node = find_node(url, admin_token, state_dir)
    show_or_watch(lambda: members_view(node), live=watch, every=every, json=json)


def members_view(node: LocalNode) -> TableView:
    """Query a node for the cluster's members, and return them as a table."""
    view, member_list = node.get("/v1/cluster"), sorted_by_name(node.members(with_rooms=True))
    title = f"{view['cluster']}, as {view['name']} sees it: {view['members']} take part"
    verb = "is banned from" if view["state"] == "banned" else "has left"
    remark = "" if member_list else f"this node {verb} its cluster, and has no members to show"
    return TableView(member_list, MEMBER_COLUMNS, member_rows(member_list), title, remark=remark)
