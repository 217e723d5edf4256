"""NodeForker: nodes and commands that are forked after the imports, at a fifth of the cost of a real start.

`main` runs in the prepared process, whose argument is the descriptor on which requests arrive.
"""

import gc
import importlib
import os
import runpy
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from harness.networks.namespaces import NAMED_NAMESPACES, OWN_NAMESPACE, enter_namespace
from harness.suite import uses
from harness.suite.fork_server import ForkedProcess, ForkServer, serve_forks, socket_pair
from harness.suite.wait_monitor import FORK_SERVER

PALAVER = (sys.executable, "-m", "palaver.cli")
IMPORTS = (
    *("uvloop", "palaver.cli.structured", "palaver.cli.workers", "palaver.node.node", "palaver.media.native"),
    *("palaver.doors.livekit.adapter", "palaver.doors.livekit.server_rpc", "palaver.cli.disk_watchdog"),
    *("pydantic.fields", "pydantic.type_adapter"),  # Typer imports these to parse the options of any command
)
"""Modules that the server imports in addition to those of the commands."""
SERVERS = 2
"""Number of servers that take turns. The children of one server share its hash seed, which the nodes of a cluster never do."""


def _without_settings(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that the loader, Python or a library may read before the command begins."""
    return {name: value for name, value in environment.items() if not name.startswith(("PALAVER_", "PYTEST_"))}


class NodeForker:
    """Fork servers for nodes and commands, which start on first use. Call `close` at the end."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment
        self._servers: list[ForkServer] = []
        self._processes: list[subprocess.Popen[bytes]] = []
        self._forks = 0
        self._lock = threading.Lock()

    def start(self) -> None:
        """Start the servers unless they run. The call does not wait for their imports."""
        with self._lock:
            while len(self._servers) < SERVERS:
                ours, theirs = socket_pair()
                with theirs:
                    program = f"import sys; sys.path.append({str(Path(__file__).parents[2])!r}); import {__name__} as m; m.main()"
                    command = [sys.executable, "-P", "-c", program, str(theirs.fileno())]
                    self._processes.append(
                        subprocess.Popen(
                            command, env=self._environment, stdin=subprocess.DEVNULL, pass_fds=[theirs.fileno()]
                        )
                    )
                self._servers.append(ForkServer(ours))

    def fork(self, command: Sequence[str | Path], environment: Mapping[str, str]) -> ForkedProcess | None:
        """Run a command of `palaver` with pipes for stdout and stderr, or return None if only a real start has its effect.

        The command may begin with `ip netns exec`. Another prefix, another Python, or a variable such as LD_PRELOAD needs a real
        start.
        """
        words, namespace = [*map(str, command)], OWN_NAMESPACE
        if words[:3] == ["ip", "netns", "exec"]:
            namespace, words = NAMED_NAMESPACES / words[3], words[4:]
        if tuple(words[:3]) != PALAVER or _without_settings(environment) != _without_settings(self._environment):
            return None
        self.start()
        self._forks += 1
        request = {"arguments": words[3:], "environment": dict(environment), "directory": os.getcwd()}
        (stdout, stdout_end), (stderr, stderr_end) = os.pipe(), os.pipe()
        with ExitStack() as stack:
            descriptors = [os.open(namespace, os.O_RDONLY), stdout_end, stderr_end]
            for descriptor in descriptors:
                stack.callback(os.close, descriptor)
            process = self._servers[self._forks % SERVERS].fork(request, descriptors)
        process.stdout, process.stderr = os.fdopen(stdout), os.fdopen(stderr)
        return process

    def close(self) -> None:
        for server in self._servers:
            server.close()
        for process in self._processes:
            process.wait()


forker: NodeForker | None = None
"""Forker of this test session. `harness.suite.runner` sets the variable, so benchmarks and other programs have real starts."""


def fork_node(command: Sequence[str | Path], environment: Mapping[str, str]) -> ForkedProcess | None:
    """Fork a node or a command for the running test, or return None if the test or the command needs a real start."""
    if forker is None or uses.running_test is None or uses.running_test.get_closest_marker("real_start"):
        return None
    return forker.fork(command, environment)


def main() -> None:
    """Import what nodes need and serve forks. Each child continues as `python -m palaver.cli` would."""
    Path("/proc/self/comm").write_text(FORK_SERVER)
    from palaver.cli.app import build_app

    build_app()
    for module in IMPORTS:
        importlib.import_module(module)
    assert threading.active_count() == 1, "an import has started a thread, which a forked node would lack"
    gc.freeze()  # a collection in a child would copy the pages of all these objects

    request, (namespace, stdout, stderr) = serve_forks(socket.socket(fileno=int(sys.argv[1])))
    os.dup2(stdout, 1)
    os.dup2(stderr, 2)
    enter_namespace(namespace)
    for descriptor in (namespace, stdout, stderr):
        os.close(descriptor)
    Path("/proc/self/comm").write_text("palaver")
    os.chdir(request["directory"])
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.path[:] = [request["directory"], *sys.path[:-1]]
    sys.argv[1:] = request["arguments"]
    runpy.run_module("palaver.cli", run_name="__main__", alter_sys=True)
