"""Drain of a node: moving its rooms and clients to other nodes, with the option to abort."""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from typing import Any

from palaver.gateway import ClientGateway
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.protocol.errors import ProtocolError
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings

log = logging.getLogger(__name__)


class DrainState:
    """Whether a node drains, for the components that NodeDrain itself is built on."""

    def __init__(self) -> None:
        self.is_on = False
        """Whether the node refuses new clients because of a drain. Remains true after the drain until `undrain`."""
        self._failing_until = 0.0

    def switch(self, is_on: bool) -> None:
        self.is_on = is_on

    @property
    def fails_health_checks(self) -> bool:
        """Whether health checks of load balancers fail because of a real or simulated drain."""
        return self.is_on or time.monotonic() < self._failing_until

    def fail_health_checks_for(self, seconds: float) -> None:
        """Fail the health checks of load balancers for some time, to simulate a drain for the request `chaosInject`."""
        self._failing_until = time.monotonic() + seconds


class NodeDrain:
    """Control of a node's drain. `end_allocations` ends the allocations of the node's TURN server."""

    def __init__(
        self,
        *,
        state: DrainState,
        settings: LiveSettings,
        sessions: SessionManager,
        gateway: ClientGateway,
        rooms: RoomRouterDriver | None,
        end_allocations: Callable[[], None],
        spawn: Callable[[Coroutine[Any, Any, object]], object],
    ) -> None:
        self._state = state
        self._settings = settings
        self._sessions = sessions
        self._gateway = gateway
        self._rooms = rooms
        self._end_allocations = end_allocations
        self._spawn = spawn
        self._drain_task: asyncio.Task[None] | None = None
        self.is_stopping = False
        """Whether the drain precedes a shutdown, and cannot be cancelled."""
        self._with_siblings = False

    @property
    def is_on(self) -> bool:
        return self._state.is_on

    async def drain(self, seconds: float | None = None) -> bool:
        """Disconnect all clients, spread over `seconds` (gateway.drain_seconds). Return False if another call interrupts."""
        return await _has_completed(self._start(seconds))

    def begin(self, seconds: float | None, *, with_siblings: bool = False) -> None:
        """Start a drain without waiting for its end. `with_siblings`: the other workers drain too, and must get no rooms."""
        self._with_siblings = with_siblings
        self._spawn(_has_completed(self._start(seconds)))

    def _start(self, seconds: float | None) -> asyncio.Task[None]:
        if seconds is None:
            seconds = self._settings.gateway.drain_seconds
        self._cancel()
        self._set_draining(True)
        log.info("draining", extra={"connections": len(self._gateway.table.sockets), "seconds": seconds})
        self._drain_task = asyncio.create_task(self._move_rooms_and_clients(seconds), name="drain")
        return self._drain_task

    async def drain_before_shutdown(self, seconds: float | None = None) -> None:
        """Drain before a shutdown. If another drain with a different deadline starts meanwhile, wait for that one as well."""
        self.is_stopping = True
        if self._rooms is not None:
            self._rooms.announce_stop()
        try:
            await self.drain(seconds)
            while self._drain_task is not None and not self._drain_task.done():
                await asyncio.wait({self._drain_task})
            if self._rooms is not None:
                await self._rooms.finish_handovers()
        finally:
            self.is_stopping = False

    async def _move_rooms_and_clients(self, seconds: float) -> None:
        """Move rooms first. Their participants move with them and then need not reconnect twice."""
        if self._rooms is not None and await self._rooms.hand_over(seconds / 2):
            seconds /= 2
        await self._gateway.drain(seconds)
        # Only now have all clients received the TURN servers of another node, which their ICE restarts need.
        self._end_allocations()

    def undrain(self) -> None:
        """Abort the drain and accept clients again. Raises ProtocolError wrong_state during a shutdown."""
        if self.is_stopping:
            raise ProtocolError("wrong_state", "the node is stopping and accepts no clients any more")
        self._cancel()
        self._with_siblings = False
        if self.is_on:
            self._set_draining(False)
            log.info("the drain was cancelled", extra={"connections": len(self._gateway.table.sockets)})

    def close(self) -> None:
        """Refuse new clients and cancel a running drain, because the node closes."""
        self._state.switch(True)
        self._cancel()

    def _cancel(self) -> None:
        """Cancel a running drain. The node still refuses new clients."""
        if self._drain_task is not None:
            self._drain_task.cancel()
            self._drain_task = None

    def _set_draining(self, is_on: bool) -> None:
        self._state.switch(is_on)
        self._sessions.capacity.is_draining = is_on
        self._gateway.set_draining(is_on)
        if self._rooms is not None:
            self._rooms.set_draining(is_on, with_siblings=self._with_siblings)


async def _has_completed(task: asyncio.Task[None]) -> bool:
    """Wait for a task, and return False if the task was cancelled. Raises the task's exception."""
    await asyncio.wait({task})
    if task.cancelled():
        return False
    task.result()
    return True
