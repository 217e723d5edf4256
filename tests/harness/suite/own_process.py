"""OwnProcesses: a new process for each file whose tests enter network namespaces.

Threads, sockets and caches that begin in a namespace stay there, and would break later tests. The processes are forked from a
copy of pytest that has collected the tests but has run none.
"""

import os
import signal
import socket
import sys
import traceback
from collections.abc import Callable, Sequence
from multiprocessing.connection import Connection
from typing import NoReturn

import pytest

from harness.suite.fork_server import ForkedProcess, ForkServer, serve_forks, socket_pair

RunTest = Callable[[pytest.Item, pytest.Item | None], list[pytest.TestReport]]
"""Function that runs a test and returns its reports. The second argument is the next test, whose fixtures are kept."""


class OwnProcesses:
    """Runner of the tests of some files in processes of their own. Create it before any test runs, and `close` it at the end."""

    def __init__(self, config: pytest.Config, tests: Sequence[pytest.Item], run_test: RunTest) -> None:
        for test in tests:
            if "subtests" in getattr(test, "fixturenames", ()):
                raise pytest.UsageError(f"{test.nodeid} runs in a process of its own, which cannot report subtests")
        self._config = config
        self._tests = {test.nodeid: test for test in tests}
        self._child: tuple[ForkedProcess, Connection] | None = None
        config._tmp_path_factory.getbasetemp()  # the first call empties the folder
        ours, theirs = socket_pair()
        self._server_pid = os.fork()
        if self._server_pid == 0:
            ours.close()
            self._serve(theirs, run_test)
        theirs.close()
        self._server = ForkServer(ours)

    def __contains__(self, test: pytest.Item | None) -> bool:
        return test is not None and test.nodeid in self._tests

    def run(self, test: pytest.Item, following: pytest.Item | None) -> list[pytest.TestReport]:
        """Run a test and return its reports. The process ends unless the following test is in the same file."""
        if self._child is None:
            ours, theirs = socket.socketpair()
            with theirs:
                self._child = self._server.fork(None, [theirs.fileno()]), Connection(ours.detach())
        process, connection = self._child
        keeps_process = following is not None and following.path == test.path
        try:
            connection.send((test.nodeid, following.nodeid if keeps_process else None))
            data = connection.recv()
        except KeyboardInterrupt:  # the signal may have been sent only to this process
            process.send_signal(signal.SIGINT)
            raise
        except EOFError, ConnectionError:
            self.end_process()
            return _crash_reports(test, f"the process of this file ended with {process.returncode}")
        if not keeps_process:
            self.end_process()
        return [self._config.hook.pytest_report_from_serializable(config=self._config, data=each) for each in data]

    def end_process(self) -> None:
        """Let the current process tear down its fixtures, and wait for its end."""
        if self._child is not None:
            (process, connection), self._child = self._child, None
            connection.close()
            process.wait()

    def close(self) -> None:
        self.end_process()
        self._server.close()
        os.waitpid(self._server_pid, 0)

    def _serve(self, requests: socket.socket, run_test: RunTest) -> NoReturn:
        code = 1
        try:
            _, (descriptor,) = serve_forks(requests)
            os.set_inheritable(descriptor, False)
            signal.signal(signal.SIGINT, _interrupt_once)
            self._run_requested_tests(Connection(descriptor), run_test)
            code = 0
        except Exception:
            traceback.print_exc()
            sys.stderr.flush()
        finally:
            os._exit(code)  # pytest's own exit would write its reports a second time

    def _run_requested_tests(self, connection: Connection, run_test: RunTest) -> None:
        config = self._config
        for plugin in config.pluginmanager.get_plugins():
            if type(plugin).__name__ == "WorkerInteractor":  # only the original process may write to xdist's pipe
                config.pluginmanager.unregister(plugin)
        try:
            while True:
                name, following = connection.recv()
                reports = run_test(self._tests[name], self._tests.get(following))
                connection.send(
                    [config.hook.pytest_report_to_serializable(config=config, report=each) for each in reports]
                )
        except EOFError, ConnectionError:
            pass
        finally:
            tear_down_fixtures(next(iter(self._tests.values())).session)


def tear_down_fixtures(session: pytest.Session) -> None:
    """Tear down the fixtures of all scopes. pytest has no public function for this."""
    session._setupstate.teardown_exact(None)


def _interrupt_once(*_: object) -> NoReturn:
    """Raise KeyboardInterrupt, and ignore further signals. Ctrl-C arrives twice, and must not interrupt the teardown."""
    signal.signal(signal.SIGINT, lambda *_: None)
    raise KeyboardInterrupt


def _crash_reports(test: pytest.Item, message: str) -> list[pytest.TestReport]:
    results = (("setup", "passed", None), ("call", "failed", message), ("teardown", "passed", None))
    return [pytest.TestReport(test.nodeid, test.location, {}, outcome, text, when) for when, outcome, text in results]
