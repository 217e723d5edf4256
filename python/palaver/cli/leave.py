"""Command `palaver leave`: asks a running node to leave its cluster."""

from palaver.cli.local_node import AdminToken, Url, find_node
from palaver.cli.options import Json, StateDir, Verbose
from palaver.cli.output import print_result

TIMEOUT_SECONDS = 310.0
"""Timeout for the leave request, in seconds: above the maximum of cluster.leave_seconds (300)."""


def leave(
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Let a running node leave its cluster.

    The node joins again after a restart. Until then it serves its clients, but grants no leases; with rooms.partition = refuse,
    it refuses its clients. To stop a node, send SIGTERM; it then leaves by itself.
    On a machine with workers, only one worker leaves, and its clients no longer meet those of the others.

    Example: palaver leave
    """
    node = find_node(url, admin_token, state_dir)
    node.timeout = TIMEOUT_SECONDS
    result = node.post("/v1/cluster/leave")
    print_result(result, f"left the cluster; members that confirmed the departure: {result['acknowledged']}", json=json)
