"""ForkServer: a prepared process that forks on request, so that its children skip the preparation. Needs Linux.

A request is one message with a JSON value and descriptors. Its first descriptor is a socket on which the server sends the
child's pid, and later its exit code. Processes that have inherited a `ForkServer` can therefore all use it.
"""

import json
import os
import signal
import socket
import subprocess
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import IO, Any

from harness.suite.waiting import is_readable

MAX_REQUEST_BYTES = 128 * 1024
MAX_DESCRIPTORS = 8


def socket_pair() -> tuple[socket.socket, socket.socket]:
    """Return connected sockets that keep the boundaries of messages."""
    return socket.socketpair(type=socket.SOCK_SEQPACKET)


class ForkedProcess:
    """Child of a fork server, with the methods of `subprocess.Popen` that wait for a process and send it signals."""

    stdout: IO[str] | None = None
    stderr: IO[str] | None = None

    def __init__(self, status: socket.socket) -> None:
        self._status = status
        self._lock = threading.Lock()
        self.returncode: int | None = None
        self.pid = self._receive_number()

    def _receive_number(self) -> int:
        if message := self._status.recv(32):
            return int(message)
        raise ChildProcessError("the fork server has ended")

    def poll(self) -> int | None:
        with self._lock:
            if self.returncode is None and is_readable(self._status, within=0):
                self.returncode = self._receive_number()
                self._status.close()
            return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        with self._lock:
            if self.returncode is not None:
                return self.returncode
            status = self._status.dup()  # another thread may close the original
        with status:
            is_readable(status, within=-1 if timeout is None else timeout)
        if (code := self.poll()) is None:
            raise subprocess.TimeoutExpired(f"process {self.pid}", timeout or 0)
        return code

    def communicate(self, timeout: float) -> tuple[str, str]:
        """Wait for the end, and return stdout and stderr. After `timeout` seconds, kill the process and raise TimeoutExpired."""
        assert self.stdout is not None and self.stderr is not None, "both are pipes"
        with self.stdout, self.stderr, ThreadPoolExecutor() as threads:
            stdout, stderr = threads.submit(self.stdout.read), threads.submit(self.stderr.read)
            try:
                self.wait(timeout)
            finally:
                self.kill()
            return stdout.result(), stderr.result()

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


class ForkServer:
    """Client of a process that runs `serve_forks` with the other end of `requests`."""

    def __init__(self, requests: socket.socket) -> None:
        self._requests = requests

    def fork(self, request: Any, descriptors: Sequence[int]) -> ForkedProcess:
        """Start a child, which receives `request` and copies of the descriptors."""
        ours, theirs = socket_pair()
        with theirs:
            socket.send_fds(self._requests, [json.dumps(request).encode()], [theirs.fileno(), *descriptors])
        return ForkedProcess(ours)

    def close(self) -> None:
        """Let the server kill its remaining children and exit, even if other processes have inherited this client."""
        self._requests.shutdown(socket.SHUT_RDWR)
        self._requests.close()


def serve_forks(requests: socket.socket) -> tuple[Any, list[int]]:
    """Fork for each request, and return the request and its descriptors in the child. The server itself never returns."""
    statuses: dict[int, socket.socket] = {}  # by pid
    signals, wakeup = socket.socketpair()
    wakeup.setblocking(False)
    signal.set_wakeup_fd(wakeup.fileno())
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # after Ctrl-C, the clients still wait for exit codes
    while True:
        is_readable(requests, signals, within=-1)
        if is_readable(signals, within=0):
            signals.recv(4096)
            _report_exits(statuses)
            continue
        message, descriptors, _, _ = socket.recv_fds(requests, MAX_REQUEST_BYTES, MAX_DESCRIPTORS)
        if not message:
            for pid in statuses:
                os.kill(pid, signal.SIGKILL)
            os._exit(0)
        status = socket.socket(fileno=descriptors.pop(0))
        if (pid := os.fork()) == 0:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            signal.signal(signal.SIGINT, signal.default_int_handler)
            for inherited in (requests, signals, wakeup, status, *statuses.values()):
                inherited.close()
            return json.loads(message), descriptors
        for descriptor in descriptors:
            os.close(descriptor)
        statuses[pid] = status
        with suppress(OSError):  # the client has ended
            status.send(b"%d" % pid)


def _report_exits(statuses: dict[int, socket.socket]) -> None:
    for pid in [*statuses]:
        has_ended, wait_status = os.waitpid(pid, os.WNOHANG)
        if has_ended:
            with statuses.pop(pid) as status, suppress(OSError):  # the client has ended
                status.send(b"%d" % os.waitstatus_to_exitcode(wait_status))
