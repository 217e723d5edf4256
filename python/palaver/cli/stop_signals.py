"""Handling of SIGTERM and SIGINT in a process that runs a node.

Before the node runs and after it has closed, a signal ends the process immediately with exit code 0. In between, the node is
notified. Uses Python's signal handlers, because those of an event loop only exist while the loop runs.
"""

import os
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

GRACEFUL: Final = 1
IMMEDIATE: Final = 2
SUPERVISOR_SIGNALS: Final = {GRACEFUL: signal.SIGUSR1, IMMEDIATE: signal.SIGUSR2}
"""Signal that the supervisor sends to its worker processes for a graceful stop, and for an immediate stop."""

Listener = Callable[[int], object]
"""Callback for a stop request, with its urgency. Runs as a signal handler: in the main thread, between any two bytecodes."""


class StopSignals:
    """Escalation of stop signals: the first requests a graceful shutdown, and each further one raises the urgency."""

    def __init__(self) -> None:
        self.ends_process = False
        """Whether the process only runs a node, so that `exit_process` may end it. Set for `palaver dev` and `serve`."""
        self.urgency = 0
        self._signals = 0
        self._listener: Listener = _end_process

    def install_handlers(self) -> None:
        """Handle SIGTERM and SIGINT for the rest of the process's life."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: self._count_signal())

    def handle_supervisor_signals(self) -> None:
        """Stop gracefully on SIGUSR1 and immediately on SIGUSR2. These signals from the supervisor do not add up with SIGTERM."""
        signal.signal(SUPERVISOR_SIGNALS[GRACEFUL], lambda *_: self._request_stop(GRACEFUL))
        signal.signal(SUPERVISOR_SIGNALS[IMMEDIATE], lambda *_: self._request_stop(IMMEDIATE))

    def set_listener(self, listener: Listener | None) -> None:
        """Set the callback for stop requests. With None, a stop request ends the process immediately."""
        self._listener = listener or _end_process

    def exit_process(self) -> None:
        """Exit at once if `ends_process` is set. A normal exit would wait for threads with unfinished DNS requests."""
        if self.ends_process:
            with suppress(OSError):  # nobody reads stdout any more
                sys.stdout.flush()
            _end_process(self.urgency)

    def _count_signal(self) -> None:
        self._signals += 1
        self._request_stop(self._signals)

    def _request_stop(self, urgency: int) -> None:
        if urgency > self.urgency:
            self.urgency = urgency
            self._listener(urgency)


def _end_process(urgency: int) -> None:
    os._exit(0)


process_stop: Final = StopSignals()
"""The only StopSignals instance, because signal handlers are process-wide."""
