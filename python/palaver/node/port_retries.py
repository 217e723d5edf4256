"""Retries of taken ports, for a node inside a web server, where a failed start would end the whole site."""

import asyncio
import errno
import logging
import socket
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

from palaver.base.net.acceptor import BACKLOG
from palaver.base.net.listening import explain_bind_error, listen, open_datagram_sockets
from palaver.base.tasks import TaskSet, cancel_and_wait
from palaver.errors import StartError
from palaver.node.embedding import PortReservation
from palaver.node.health import HealthIssue

log = logging.getLogger(__name__)

MIN_BACKOFF_SECONDS: Final = 0.1
MAX_BACKOFF_SECONDS: Final = 5.0

Attempt = Callable[[], Awaitable[None]]


class PortRetries:
    """Ports that a node still has to open, each named by its group of settings, such as "media".

    Unless `is_enabled`, a taken port raises StartError like any other failure. With `fails_start`, that also holds until the
    node has started. Call `close` before any part of the node closes.
    """

    def __init__(
        self, tasks: TaskSet, *, is_enabled: bool, fails_start: bool = False, reserve: PortReservation | None = None
    ) -> None:
        self.is_enabled, self._fails_start = is_enabled, fails_start
        self.errors: dict[str, str] = {}
        """Reason why each missing port is not open."""
        self._reserve = reserve
        self.may_retry = asyncio.Event()
        """Event that the node sets at the end of its start, with which no attempt may interleave."""
        self._tasks = tasks

    async def open(self, group: str, attempt: Attempt) -> bool:
        """Run `attempt`. If its port is taken, return False, and repeat it in the background."""
        try:
            await attempt()
        except StartError as error:
            self.tolerate(group, error)
            self.retry(group, attempt)
            return False
        return True

    async def open_or_give_up(self, group: str, attempt: Attempt) -> None:
        """Run `attempt` like `open`, in a node that already serves, so that any other failure is only reported."""
        try:
            await self.open(group, attempt)
        except StartError as error:
            self._give_up(group, error)

    async def listen(
        self, group: str, host: str, port: int, on_late: Callable[[list[socket.socket]], None]
    ) -> list[socket.socket]:
        """Return listeners at a TCP port. If it is taken, return some at a free port; `on_late` later gets the right ones."""

        async def bind(port: int) -> list[socket.socket]:
            if port and self._reserve is not None:
                await self._reserve(group, host, port)
            try:
                return await listen(host, port, backlog=BACKLOG, shared=bool(port and self._reserve))
            except OSError as error:
                raise StartError(explain_bind_error(group, host, port, error)) from error

        async def attempt() -> None:
            on_late(await bind(port))

        try:
            return await bind(port)
        except StartError as error:
            self.tolerate(group, error)
        listeners = await bind(0)
        self.retry(group, attempt)
        return listeners

    def tolerate(self, group: str, error: StartError) -> None:
        """Report a taken port, for which the caller must call `retry`. Raise `error` if the node must not go on."""
        is_starting = not self.may_retry.is_set()
        if not (self.is_enabled and _is_taken(error)) or (self._fails_start and is_starting):
            raise error
        self.errors[group] = str(error)
        advice = ". To get a StartError instead, pass require_ports=True to `embed` or `asgi`" if is_starting else ""
        log.error("the node runs without %s.port, and keeps trying: %s%s", group, error, advice)

    def retry(self, group: str, attempt: Attempt) -> None:
        self._tasks.start(self._repeat(group, attempt), f"retry of {group}.port")

    def _give_up(self, group: str, error: StartError) -> None:
        """Report a failure that waiting does not cure."""
        self.errors[group] = f"{error}; then reload the web server"
        log.error("the node runs without %s.port: %s", group, self.errors[group])

    async def _repeat(self, group: str, attempt: Attempt) -> None:
        await self.may_retry.wait()
        backoff = MIN_BACKOFF_SECONDS
        while group in self.errors:
            await asyncio.sleep(backoff)
            try:
                await attempt()
                del self.errors[group]
            except StartError as error:
                if not _is_taken(error):
                    self._give_up(group, error)
                    return
                backoff = min(2 * backoff, MAX_BACKOFF_SECONDS)
        log.warning("%s.port is open now", group)

    def issues(self) -> Iterator[HealthIssue]:
        for group, error in self.errors.items():
            kind = "media" if group in ("media", "turn") else "settings"
            yield HealthIssue(kind, f"{group}.port is not open", error, subject=f"{group}.port")

    async def close(self) -> None:
        await cancel_and_wait(*self._tasks)


async def check_gossip_port(host: str, port: int) -> None:
    """Raise StartError unless the port is free for TCP and UDP. A member cannot try by itself, because it starts only once."""
    try:
        for probe in await listen(host, port):
            probe.close()
        for probe in open_datagram_sockets([host], port):
            probe.close()
    except OSError as error:
        raise StartError(explain_bind_error("cluster", host, port, error)) from error


def _is_taken(error: StartError) -> bool:
    return isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.EADDRINUSE
