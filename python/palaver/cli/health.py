"""Command `palaver health`: a liveness check of the local node."""

from typing import Annotated, Final

import typer

from palaver.cli.local_node import NodeError, find_node_directory, running_nodes
from palaver.cli.options import StateDir, Verbose
from palaver.cli.output import print_text

TIMEOUT_SECONDS: Final = 5.0


def health(
    ready: Annotated[bool, typer.Option("--ready", help="Also check whether the node accepts clients.")] = False,
    state_dir: StateDir = None,
    verbose: Verbose = False,
) -> None:
    """Check whether the local node is alive.

    The exit code is 1 if not, so that a supervisor such as Docker can restart the node. The command needs no options or token.

    \b
    Examples:
      palaver health
      palaver health --ready
    """
    directory = find_node_directory(state_dir)
    nodes = list(running_nodes(directory))
    if not nodes:
        raise NodeError(f"no node runs with the state directory {directory}")
    for node in nodes:
        node.timeout = TIMEOUT_SECONDS
        node.health("/readyz" if ready else "/livez")
    print_text("ok")
