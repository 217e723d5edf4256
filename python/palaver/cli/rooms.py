"""Command `palaver rooms`: tables of the cluster's rooms and of one room's participants."""

import time
from collections.abc import Mapping
from typing import Annotated, Any, Final
from urllib.parse import quote

import typer

from palaver.cli.columns import TableLayout
from palaver.cli.local_node import AdminToken, LocalNodeClient, Url, find_node
from palaver.cli.options import Every, Json, StateDir, Verbose, Watch
from palaver.cli.output import counted
from palaver.cli.view import TableView, show_or_watch


def rooms(
    name: Annotated[
        str | None, typer.Argument(help="Name of one room, to show its participants. Default: all rooms.")
    ] = None,
    history: Annotated[
        bool, typer.Option("--history", help="Show the room's earlier meetings, with each participant's call quality.")
    ] = False,
    watch: Watch = False,
    every: Every = 1.0,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Show the rooms of the cluster and their participants.

    Each room has an owner node, and a successor with a replica that continues the room if the owner fails. Any node can answer.
    "away" is the number of participants who are disconnected and may still resume their session. "media" lists the media nodes
    with their numbers of participants. "direct" counts peer-to-peer connections, and those of them with data channels.

    \b
    Examples:
      palaver rooms
      palaver rooms demo
      palaver rooms demo --history
      palaver rooms --json --url http://127.0.0.1:7881
    """
    if name == "":
        raise typer.BadParameter("a room's name has 1 to 128 characters", param_hint="NAME")
    if history and name is None:
        raise typer.BadParameter("--history needs the name of a room", param_hint="NAME")
    node = find_node(url, admin_token, state_dir)

    def query() -> TableView:
        if name is None:
            return _all_rooms(node)
        return _history(node, name) if history else _one_room(node, name)

    show_or_watch(query, live=watch, every=every, json=json)


def describe_silent_nodes(pages: list[dict[str, Any]]) -> str:
    """Return a remark about the nodes whose rooms these pages lack, or an empty string."""
    silent = {member["id"]: member["name"] or member["id"] for page in pages for member in page.get("silent", ())}
    names = ", ".join(silent.values())
    return names and f"{names} did not answer: rooms that no other node has taken over are not shown"


def _all_rooms(node: LocalNodeClient) -> TableView:
    pages = list(node.pages("/v1/rooms", cluster="true"))
    room_list = [room for page in pages for room in page["rooms"]]
    nodes = pages[-1].get("nodes", ())
    remarks = [remark] if (remark := describe_silent_nodes(pages)) else []
    if not room_list:
        remarks.append("no room is open")
    if not nodes:
        remarks.append("this node is not in a cluster, so only its own rooms are shown")
    return TableView(
        room_list,
        ROOM_COLUMNS,
        [room_row(room) for room in room_list],
        title=f"{counted(len(room_list), 'room')} at {counted(len(nodes) or 1, 'node')}",
        remark="; ".join(remarks),
    )


def _one_room(node: LocalNodeClient, name: str) -> TableView:
    path = f"/v1/rooms/{quote(name, safe='')}"
    room = node.get(path)
    participants = [participant for page in node.pages(f"{path}/participants") for participant in page["participants"]]
    return TableView(
        {**room, "people": participants},
        PARTICIPANT_COLUMNS,
        [participant_row(participant) for participant in participants],
        head=headline(room),
    )


def _history(node: LocalNodeClient, name: str) -> TableView:
    log = node.get(f"/v1/rooms/{quote(name, safe='')}/log", quality="true")
    meetings: dict[str, list[Mapping[str, Any]]] = {}
    for event in log["events"]:
        meetings.setdefault(event["room"]["sid"], []).append(event)
    rows = []
    for events in meetings.values():
        start = time.localtime(min(event["createdAt"] - event["quality"]["seconds"] for event in events))
        rows += [(time.strftime("%Y-%m-%d %H:%M", start), *call_row(event)) for event in events]
    remark = "only the latest calls are shown" if log.get("more") else ""
    return TableView(log["events"], CALL_COLUMNS, rows, remark=remark if rows else "no call in this room was measured")


CALL_COLUMNS: Final = TableLayout(
    ("meeting", "name", "minutes", "quality", "rating", "loss", "delay", "path", "browser"),
    right=frozenset({"minutes", "delay"}),
    optional=("browser", "minutes", "path", "delay", "quality"),
    truncated=frozenset({"name", "browser"}),
)
BARS: Final = "▁▂▃▄▅▆▇█"
ROOM_COLUMNS: Final = TableLayout(
    ("room", "node", "successor", "people", "term", "since", "media", "direct"),
    right=frozenset({"term"}),
    optional=("since", "term", "direct", "media", "successor"),
    truncated=frozenset({"room"}),
)
PARTICIPANT_COLUMNS: Final = TableLayout(
    ("identity", "role", "socket at", "name", "peer", "media at", "direct"),
    right=frozenset(),
    optional=("peer", "name", "direct", "media at"),
    truncated=frozenset({"identity", "name"}),
)
DAY_SECONDS: Final = 86_400


def room_row(room: Mapping[str, Any]) -> tuple[str, ...]:
    return (
        room["id"],
        _node_name(room.get("node")),
        _node_name(room.get("successor")),
        _participant_count(room),
        str(room.get("term") or "-"),
        _format_time(room.get("since")),
        _media_nodes(room) or "-",
        _direct_connections(room),
    )


def participant_row(participant: Mapping[str, Any]) -> tuple[str, ...]:
    return (
        participant["identity"],
        ", ".join([participant["role"], *filter(participant.get, ("anonymous", "hidden"))]),
        _node_name(participant.get("node")) if participant["state"] == "joined" else "none now",
        participant.get("name") or "-",
        participant["peer"],
        participant.get("mediaNode") or "-",
        _direct_connections(participant),
    )


def call_row(event: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the cells about one participant's call, from its event `participant_left`."""
    participant, quality = event["participant"], event["quality"]
    losses = {"sending": quality["lossUp"], "receiving": quality["lossDown"]}
    if quality["loss"] > max(losses.values()):
        losses["either way"] = quality["loss"]
    return (
        participant.get("name") or participant["identity"],
        f"{quality['seconds'] / 60:.0f}",
        "".join(BARS[round(score / 5 * (len(BARS) - 1))] for score in quality["scores"]),
        "poor" if quality["poor"] else "good",
        ", ".join(f"{loss:.0%} {direction}" for direction, loss in losses.items() if loss >= 0.01) or "none",
        f"{quality['rttMs']} ms",
        quality.get("path", "-") + (f" (TURN over {quality['relay']})" if "relay" in quality else ""),
        quality.get("browser", "-"),
    )


def headline(room: Mapping[str, Any]) -> str:
    """Return the summary line above a room's participants: occupancy, schedule, owner, successor, media nodes and lock."""
    occupancy = "not opened yet" if _is_unopened(room) else f"{_participant_count(room)} in it"
    parts = [f"{room['id']}: {occupancy}"]
    if "prepared" in room:
        parts.append(_schedule(room["prepared"]))
    if "node" in room:
        parts.append(f"owned by {_node_name(room['node'])} since {_format_time(room['since'])}, term {room['term']}")
        successor = room.get("successor")
        parts.append("copied to nobody" if successor is None else f"copied to {_node_name(successor)}")
    if media_nodes := _media_nodes(room):
        pipes = sum(node.get("pipes", 0) for node in room.get("mediaNodes", ()))
        parts.append(f"media at {media_nodes}" + (f", {counted(pipes, 'pipe')}" if pipes else ""))
    if room["locked"]:
        parts.append("locked")
    return "; ".join(parts)


def _is_unopened(room: Mapping[str, Any]) -> bool:
    return "prepared" in room and not room["epoch"]


def _schedule(prepared: Mapping[str, Any]) -> str:
    """Return the scheduled start and end of a room that an operator has configured in advance."""
    parts = ["prepared"]
    for verb in ("opens", "ends"):
        if when := prepared.get(f"{verb}At"):
            parts.append(f"{verb} {time.strftime('%Y-%m-%d %H:%M', time.localtime(when))}")
    return ", ".join(parts)


def _participant_count(room: Mapping[str, Any]) -> str:
    if _is_unopened(room):
        return "prepared"
    labels = {"anonymous": "anonymous", "suspended": "away"}
    details = ", ".join(f"{room[field]} {label}" for field, label in labels.items() if room.get(field))
    return f"{room['participants']}" + (details and f" ({details})")


def _media_nodes(room: Mapping[str, Any]) -> str:
    """Return the room's media nodes with their numbers of participants."""
    return ", ".join(f"{_node_name(node)} ({node['participants']})" for node in room.get("mediaNodes", ()))


def _direct_connections(view: Mapping[str, Any]) -> str:
    """Return the number of peer-to-peer connections of a room or participant, and how many carry data channels."""
    with_data = view.get("dataLinks", 0)
    return f"{view.get('links') or '-'}" + (f" ({with_data} with data)" if with_data else "")


def _node_name(node: Mapping[str, Any] | None) -> str:
    return "-" if node is None else node["name"] or node["id"]


def _format_time(since: int | None) -> str:
    """Return the time of day, or the date if it is more than a day ago."""
    if since is None:
        return "-"
    return time.strftime("%H:%M:%S" if time.time() - since < DAY_SECONDS else "%Y-%m-%d", time.localtime(since))
