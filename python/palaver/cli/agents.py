"""Command `palaver agents`: a table of the jobs in all rooms of a cluster, and the load of their workers."""

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote

from palaver.cli.columns import TableLayout
from palaver.cli.local_node import AdminToken, LocalNodeClient, Url, find_node
from palaver.cli.options import Every, Json, StateDir, Verbose, Watch
from palaver.cli.output import counted
from palaver.cli.rooms import describe_silent_nodes
from palaver.cli.view import TableView, show_or_watch

REGISTRY: Final = "agents:"
"""Name prefix of the rooms in which agent workers wait for jobs. Copied from `rooms.reserved`, which is slow to import."""
COLUMNS: Final = TableLayout(
    ("room", "agent", "identity", "state", "takeovers"),
    right=frozenset({"takeovers"}),
    optional=("identity",),
    truncated=frozenset({"room"}),
)


def agents(
    watch: Watch = False,
    every: Every = 1.0,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Show the agents of all rooms, and their workers.

    "waiting" agents have no worker right now, and "failed" ones get none until they are retried.
    "takeovers" is the number of times that another worker had to continue.

    \b
    Examples:
      palaver agents
      palaver agents --watch
    """
    node = find_node(url, admin_token, state_dir)
    show_or_watch(lambda: _fetch_view(node), live=watch, every=every, json=json)


def _fetch_view(node: LocalNodeClient) -> TableView:
    pages = list(node.pages("/v1/rooms", cluster="true"))
    rooms = [room for page in pages for room in page["rooms"]]
    jobs = [{"room": room["id"], **job} for room in rooms for job in room.get("agents", ())]
    workers = [
        {"agent": room["id"].removeprefix(REGISTRY), "identity": person["identity"], **person["worker"]}
        for room in rooms
        if room["id"].startswith(REGISTRY)
        for page in node.pages(f"/v1/rooms/{quote(room['id'], safe='')}/participants")
        for person in page["participants"]
        if "worker" in person and person["state"] == "joined"
    ]
    return TableView(
        {"agents": jobs, "workers": workers},
        COLUMNS,
        [_format_row(job) for job in jobs],
        title=counted(len(jobs), "agent"),
        head=_summarize(workers),
        remark=describe_silent_nodes(pages) or ("" if jobs else "no room has requested an agent"),
    )


def _format_row(job: Mapping[str, Any]) -> tuple[str, ...]:
    state = f"failed: {job['error']}" if job.get("error") else "running" if job.get("connected") else "waiting"
    return job["room"], job["agent"], job["id"], state, str(max(0, job["attempts"] - 1))


def _summarize(workers: list[dict[str, Any]]) -> str:
    """Return one line with the number of workers, running jobs and free job slots for each agent name."""
    parts = []
    for name in sorted({worker["agent"] for worker in workers}):
        group = [worker for worker in workers if worker["agent"] == name]
        jobs, free = sum(worker["jobs"] for worker in group), sum(worker["free"] for worker in group)
        parts.append(f"{name}: {len(group)} workers with {jobs} jobs, {free} more possible")
    return "; ".join(parts) or "no workers are connected"
