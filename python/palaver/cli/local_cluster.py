"""Cluster of several local processes for `palaver cluster try`."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from types import FrameType
from typing import Any

from palaver.cli.local_node import find_node
from palaver.cli.members import members_view
from palaver.cli.output import print_error
from palaver.cli.view import TableView, watch
from palaver.errors import StartError
from palaver.settings import DEV_KEY_ID

STOP_SECONDS = 10.0
"""Time that a node has to leave the cluster before it is killed, in seconds."""


def run_local_cluster(nodes: int) -> None:
    """Start the nodes and show their members until Ctrl-C. Raises StartError if a node does not start.

    SIGTERM and SIGHUP have the same effect as Ctrl-C, because the nodes run in their own sessions and would otherwise continue.
    """
    interrupted = False

    def interrupt(number: int, frame: FrameType | None) -> None:
        nonlocal interrupted
        if not interrupted:  # a second signal must not interrupt the cleanup
            interrupted = True
            raise KeyboardInterrupt

    def query_members() -> TableView:
        if interrupted:  # Python discards the handler's exception if the signal arrives during a finalizer
            raise KeyboardInterrupt
        return members_view(node)

    with ExitStack() as stack:
        for number in (signal.SIGTERM, signal.SIGHUP):
            stack.callback(signal.signal, number, signal.signal(number, interrupt))
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="palaver-cluster-")))
        processes: list[subprocess.Popen[str]] = []
        stack.callback(_stop_nodes, processes)
        _start_node(processes, root)
        first = _read_announcement(processes[0])
        # The other nodes start in parallel, because each takes a second for its imports.
        for _ in range(nodes - 1):
            _start_node(processes, root, "--join", first["gossip"])
        infos = [first, *(_read_announcement(process) for process in processes[1:])]
        for process in processes:
            print_error(f"node {process.pid} runs")
        print_error(f"to join: palaver dev --join {first['gossip']}")
        if nodes > 1:
            print_error("a call across two nodes, which continues when you kill one of them:")
            for info, participant in zip(infos, first["participants"], strict=False):
                page = participant["link"].replace(first["http"], info["http"])
                print_error(f"{participant['identity']}: {page}")
            print_error(f"guests: {first['guests'].replace(first['http'], infos[-1]['http'])}")
        node = find_node(None, None, root / "1")
        watch(query_members, 1.0, json=False)


def _start_node(processes: list[subprocess.Popen[str]], root: Path, *flags: str) -> None:
    number = len(processes) + 1
    directory = root / str(number)
    if number > 1:  # all nodes share the development key, so tokens are valid at each of them
        directory.mkdir(mode=0o700)
        shutil.copy(root / "1" / DEV_KEY_ID, directory)
    command = [
        *(sys.executable, "-m", "palaver.cli", "dev", "--json", "--port", "0", "--http-port", "0"),
        *("--gossip-port", "0", "--state-dir", str(directory)),
        *("--set", "media.embedded=false", "--set", "log.level=error", "--set", f"node.name=node-{number}"),
        *flags,
    ]
    environ = {name: value for name, value in os.environ.items() if not name.startswith("PALAVER_")}
    # With a separate session, Ctrl-C only reaches this process, which then stops the nodes.
    process = subprocess.Popen(command, env=environ, stdout=subprocess.PIPE, text=True, start_new_session=True)
    processes.append(process)


def _read_announcement(process: subprocess.Popen[str]) -> dict[str, Any]:
    assert process.stdout is not None, "stdout is a pipe"
    line = process.stdout.readline()
    if not line:
        raise StartError(f"node {process.pid} does not start; see above")
    info: dict[str, Any] = json.loads(line)
    return info


def _stop_nodes(processes: list[subprocess.Popen[str]]) -> None:
    for process in processes:
        process.terminate()
    for process in processes:
        try:
            process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
