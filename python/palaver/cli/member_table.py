"""Table of cluster members for `members` and `top`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from palaver.cli.columns import TableLayout

COLOURS = {"alive": "green", "unreachable": "red", "dead": "red dim", "left": "dim", "banned": "magenta"}
HEADINGS = ("name", "status", "address", "zone", "load", "sessions", "rtt", "heard", "id", "rooms")
RIGHT_ALIGNED = frozenset({"load", "sessions", "rtt", "heard", "rooms"})
OPTIONAL_COLUMNS = ("id", "zone", "rooms", "heard", "address", "sessions", "rtt", "load")


def sorted_by_name(members: Iterable[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return the members sorted by name, with the queried node first."""
    return sorted(members, key=lambda member: (not member["self"], member["name"], member["nodeId"]))


def member_rows(members: Iterable[Mapping[str, Any]]) -> list[tuple[str, ...]]:
    return [_row(member) for member in members]


def _row(member: Mapping[str, Any]) -> tuple[str, ...]:
    status = member["status"]
    if status == "alive" and member["suspected"]:
        status = "alive?"  # only the queried node misses answers of this member
    if member["draining"]:
        status += ", draining"
    silence, rtt, rooms = member.get("heardS"), member.get("rttMs"), member.get("rooms")
    return (
        (member["name"] or "-") + (" (this)" if member["self"] else ""),
        status,
        member.get("address") or "-",
        "/".join(filter(None, (member["region"], member["zone"]))) or "-",
        f"{member['load'] / 10:.1f} %",
        str(member["sessions"]),
        "-" if rtt is None else f"{rtt:.1f} ms",
        "-" if silence is None else f"{silence:.1f} s ago",
        member["nodeId"],
        "-" if rooms is None else str(rooms),
    )


def _colour(heading: str, cell: str) -> str:
    if heading != "status":
        return ""
    return "yellow" if cell.startswith("alive?") else COLOURS.get(cell.split(",")[0], "")


MEMBER_COLUMNS = TableLayout(HEADINGS, RIGHT_ALIGNED, OPTIONAL_COLUMNS, _colour)
