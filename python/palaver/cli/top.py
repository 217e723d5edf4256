"""Command `palaver top`: a live view of a node's gossip traffic and the cluster's members."""

import time
from collections.abc import Mapping
from typing import Annotated

import typer

from palaver.cli.local_node import AdminToken, Url, find_node
from palaver.cli.members import MEMBER_COLUMNS, member_rows
from palaver.cli.options import Json, StateDir, Verbose
from palaver.cli.output import pause_output
from palaver.cli.view import TableView, show, watch

ALWAYS_SHOWN = ("sent", "received", "sent_bytes", "received_bytes", "probes")
GAUGES = frozenset({"connections"})
"""Names of a node's gossip statistics that are gauges and not counters, so that no rate is shown for them."""


def top(
    every: Annotated[float, typer.Option(help="Interval between updates, in seconds.", min=0.1)] = 1.0,
    once: Annotated[bool, typer.Option("--once", help="Print one measurement over the interval, and exit.")] = False,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Show the gossip traffic of a node, and its members, live.

    Packets and bytes are those of this node per second. Members are sorted by load.

    \b
    Examples:
      palaver top
      palaver top --once --json
    """
    node = find_node(url, admin_token, state_dir)
    before, measured_at = node.get("/v1/cluster/diagnostics")["counters"], time.monotonic()

    def query() -> TableView:
        nonlocal before, measured_at
        pause_output(max(0.0, measured_at + every - time.monotonic()))  # also before the first view
        counts, now = node.get("/v1/cluster/diagnostics")["counters"], time.monotonic()
        rates = {
            name: round((value - before.get(name, 0)) / (now - measured_at), 2)
            for name, value in counts.items()
            if name not in GAUGES
        }
        before, measured_at = counts, now
        members = sorted(node.members(with_rooms=True), key=lambda member: -member["load"])
        return TableView(
            {"perSecond": rates, "members": members}, MEMBER_COLUMNS, member_rows(members), head=headline(rates)
        )

    if once:
        show(query(), json=json)
    else:
        watch(query, every, json=json)


def headline(rates: Mapping[str, float]) -> str:
    """Format the rates per second as one line. The counters that are always shown come first, so that they keep their place."""
    others = sorted(name for name, rate in rates.items() if rate and name not in ALWAYS_SHOWN)
    parts = [f"{name.replace('_', ' ')} {rates.get(name, 0):g}" for name in (*ALWAYS_SHOWN, *others)]
    return "per second: " + ", ".join(parts)
