"""Command `palaver monitor`: prints the cluster's events as they occur."""

import time
from typing import Annotated, Any

import typer

from palaver.base.text.printable import printable
from palaver.cli.local_node import AdminToken, Url, find_node
from palaver.cli.options import Json, StateDir, Verbose
from palaver.cli.output import pause_output, print_result


def monitor(
    after: Annotated[int, typer.Option(help="Start after the event with this number.", min=0)] = 0,
    follow: Annotated[bool, typer.Option(help="Continue with new events until Ctrl-C.")] = True,
    url: Url = None,
    admin_token: AdminToken = None,
    state_dir: StateDir = None,
    json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Print the events of the cluster, live.

    The output begins with the last 1,000 events that the node has stored.

    \b
    Examples:
      palaver monitor
      palaver monitor --no-follow --json
    """
    node = find_node(url, admin_token, state_dir)
    try:
        while True:
            events = node.get("/v1/cluster/events", after=after, limit=1000)["events"]
            for event in events:
                after = event["number"]
                print_result(event, _format_event(event), json=json)
            if not events:
                if not follow:
                    return
                pause_output(0.5)
    except KeyboardInterrupt:
        return


def _format_event(event: dict[str, Any]) -> str:
    clock = time.strftime("%H:%M:%S", time.localtime(event["time"]))
    details = " ".join(f"{name}={value}" for name, value in event["facts"].items() if value is not None)
    return printable(f"{clock}  {event['kind']:<18} {details}".rstrip())
