"""Drain of all workers of a machine, which an operator can start and cancel at any of them.

Workers share a port, so they must drain together. Each announcement between workers carries the latest order that its sender
knows, and the later order wins. So concurrent orders converge, and a restarted worker learns of a drain from the others.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Final

from palaver.node.drain import NodeDrain
from palaver.node.worker_handoff import DrainOrder, DrainReport, WorkerHandoff
from palaver.settings import LiveSettings

log = logging.getLogger(__name__)

CONFIRM_SECONDS: Final = 2.0
"""Maximum time that a reply to the operator waits for the other workers, in seconds."""


class MachineDrain:
    """Control of the drain of this worker and the others. `sessions()` returns the number of sessions at this worker."""

    def __init__(
        self, settings: LiveSettings, drain: NodeDrain, handoff: WorkerHandoff, sessions: Callable[[], int]
    ) -> None:
        self._settings = settings
        self._drain = drain
        self._handoff = handoff
        self._sessions = sessions
        self._order = DrainOrder(0, None)
        self._confirmed: dict[int, int] = {}
        """Number of sessions at each other worker that has confirmed the latest order, by worker number."""
        self._all_confirmed = asyncio.Event()

    # --- interface for the admin API ---

    @property
    def is_on(self) -> bool:
        return self._drain.is_on

    def begin(self, seconds: float | None) -> None:
        self._issue(self._settings.gateway.drain_seconds if seconds is None else seconds)

    def undrain(self) -> None:
        """Cancel the drain at all workers. Raises ProtocolError wrong_state if this worker is stopping."""
        self._drain.undrain()
        self._issue(None)

    async def wait_for_workers(self) -> int:
        """Wait until the other workers have applied the latest order, and return the number of their sessions."""
        try:
            async with asyncio.timeout(CONFIRM_SECONDS):
                await self._all_confirmed.wait()
        except TimeoutError:
            missing = sorted(self._handoff.other_workers - self._confirmed.keys())
            log.warning("workers have not confirmed the start or end of a drain yet", extra={"workers": missing})
        return sum(self._confirmed.values())

    # --- interface for WorkerHandoff ---

    def report(self) -> DrainReport:
        return DrainReport(self._order, self._sessions())

    def handle_report(self, worker: int, report: DrainReport) -> None:
        if report.order.issued_ns > self._order.issued_ns:
            self._apply(report.order)
        if report.order == self._order:
            self._confirmed[worker] = report.sessions
            if self._confirmed.keys() == self._handoff.other_workers:
                self._all_confirmed.set()

    def _issue(self, seconds: float | None) -> None:
        self._apply(DrainOrder(time.monotonic_ns(), seconds))
        self._handoff.announce()

    def _apply(self, order: DrainOrder) -> None:
        self._order, self._confirmed = order, {}
        self._all_confirmed.clear()
        if order.seconds is not None:
            elapsed = round((time.monotonic_ns() - order.issued_ns) / 1e9, 2)
            self._drain.begin(max(0.0, order.seconds - elapsed), with_siblings=True)
        elif not self._drain.is_stopping:
            self._drain.undrain()
