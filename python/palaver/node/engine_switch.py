"""Switch of a running node from aiortc to the native media engine, and the error for clients that need the native engine."""

import asyncio
import importlib
import logging
import math
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from palaver.base.version import debug_build_warning
from palaver.errors import StartError
from palaver.protocol.errors import ProtocolError

if TYPE_CHECKING:  # commands import this module without a node
    from palaver.node.media_host import MediaHost

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 0.5
"""Interval at which the node checks whether the engine has been built, in seconds."""


class BuildStatus(NamedTuple):
    """State of an unfinished build of the native engine."""

    seconds_left: float = 0.0
    """Estimated time until a running build ends, in seconds."""
    percent_done: int = 0
    failure: str = ""
    """Reason why no build is running, or an empty string while one is running."""


class EngineBuild(Protocol):
    """Build of the native engine that runs in another process."""

    def status(self) -> BuildStatus | None:
        """Return the state of the build, or None once the engine exists."""


class EngineSwitch:
    """Service that replaces aiortc by the native engine when a build has produced the engine. `run` must run in a task.

    Rooms handle the switch as the loss of their media node: the clients negotiate new connections and keep their sessions.
    """

    def __init__(self, host: MediaHost, build: EngineBuild | None) -> None:
        self._host = host
        self._build = build
        self._start_error = ""
        """Reason why the engine could not start after its build."""
        self._last_refusal = ""

    @property
    def is_pending(self) -> bool:
        """Whether the node uses aiortc only because the switch has not happened yet, or has failed."""
        return self._build is not None

    async def run(self) -> None:
        """Wait for the engine and switch to it. Keep waiting after a failed build, because `make engine` may still succeed."""
        if self._build is None:
            return
        logged_failure = ""
        while (status := self._build.status()) is not None:
            if status.failure and status.failure != logged_failure:
                log.warning("the native media engine %s", self.explain()[0])
            logged_failure = status.failure
            await asyncio.sleep(CHECK_SECONDS)
        await self._switch()

    async def _switch(self) -> None:
        previous = self._host.engine
        assert previous is not None, "only a node with a media engine waits for a build"
        importlib.invalidate_caches()  # Python has cached the directory listing without the engine
        try:
            self._host.replace_engine("native")
        except StartError as error:
            self._start_error = str(error)
            log.error("the native media engine %s", self.explain()[0])
            return
        self._build = None
        log.warning("the native media engine is built, and this node now uses it; running calls reconnect their media")
        if (warning := debug_build_warning()) is not None:  # `make test` may have finished its engine first
            log.warning("%s", warning)
        # Closing starts in this turn of the event loop, so that no report of the previous engine can affect a new connection.
        await previous.close()

    def explain(self) -> tuple[str, int | None]:
        """Return why the switch is still pending, and the estimated wait in seconds, or None if waiting is useless.

        The text continues a sentence whose subject is the engine.
        """
        if self._start_error:
            return f"is built but cannot start ({self._start_error}); correct that and restart the node", None
        assert self._build is not None, "only a pending switch has an explanation"
        status = self._build.status() or BuildStatus(percent_done=100)
        if status.failure:
            cure = "correct that and run `make engine`, after which the node switches by itself"
            return f"could not be built ({status.failure}); {cure}", None
        seconds, duration = round_wait(status.seconds_left)
        return f"is still being built ({status.percent_done}% done) and will be ready in about {duration}", seconds

    def refusal(self, clients: str) -> ProtocolError | None:
        """Return the error for clients that must wait for the switch, or None if none is pending. `clients` is a plural."""
        if not self.is_pending:
            return None
        explanation, seconds = self.explain()
        message = f"{clients} need the native media engine, which {explanation}"
        if message != self._last_refusal:  # some clients show only the HTTP status to their users
            self._last_refusal = message
            log.warning("refused a client: %s", message)
        return ProtocolError("media_unavailable", message, after_ms=None if seconds is None else seconds * 1000)


def round_wait(seconds: float) -> tuple[int, str]:
    """Round an estimate up to ten seconds, or from 90 seconds on to minutes. Return the result in seconds and in words."""
    if seconds > 90:
        minutes = math.ceil(seconds / 60)
        return 60 * minutes, f"{minutes} minutes"
    rounded = 10 * max(math.ceil(seconds / 10), 1)
    return rounded, f"{rounded} seconds"
