"""Callbacks of an application that runs in the node's process, in place of `auth.ask` and of a webhook URL."""

import logging
from collections.abc import Awaitable, Callable
from typing import Any, Final, NamedTuple

import msgspec

from palaver.errors import PalaverError
from palaver.features.app_methods.methods import AppCallTimeout
from palaver.settings import WebhookSettings
from palaver.webhooks.delivery import ERROR_ATTEMPTS, TIMEOUT_ATTEMPTS, EventRefused, EventSender, MarkDone, ReadEvent

log = logging.getLogger(__name__)

Callback = Callable[[Any, float], Awaitable[object]]
"""Function that calls the application with the decoded body that an HTTP receiver would get, for at most a number of seconds.
Raises the application's exception, or AppCallTimeout."""

JOIN_CALLBACK: Final = "on_join"
"""Name of the callback for joins, in logs and health issues."""
EVENT_CALLBACK: Final = "on_event"
"""Name of the callback for events, in logs, metrics and health issues, and key of its queue in the journal."""


class ApplicationCallbacks(NamedTuple):
    """Callbacks of the application that a node runs. None: the application has no such callback."""

    on_join: Callback | None = None
    on_event: Callback | None = None
    description: tuple[str, ...] = ()
    """Value by which the nodes of a cluster compare their applications (`NodeStatus.app`)."""


class CallbackFailed(PalaverError):
    """Error for a callback that has raised or timed out. The message has no text of the application, which may be private."""

    def __init__(self, message: str, *, is_late: bool = False) -> None:
        super().__init__(message)
        self.is_late = is_late


async def run_callback(name: str, callback: Callback, body: bytes, seconds: float) -> object:
    """Call a callback with a decoded JSON body, and return its result. Log any failure, and raise CallbackFailed."""
    try:
        return await callback(msgspec.json.decode(body), seconds)
    except Exception as error:
        is_late = isinstance(error, AppCallTimeout)
        failure = f"has not returned within {seconds:g} s" if is_late else f"has raised {type(error).__name__}"
        log.exception("%s %s", name, failure)
        raise CallbackFailed(f"{name} {failure}", is_late=is_late) from None


class CallbackEventSender(EventSender):
    """Delivery to the application's `on_event`. An event has arrived when the callback returns."""

    event_description = "an event for on_event"

    def __init__(self, callback: Callback, settings: WebhookSettings, read_event: ReadEvent, settle: MarkDone) -> None:
        super().__init__(EVENT_CALLBACK, EVENT_CALLBACK, settings, read_event, settle)
        self._callback = callback

    async def run(self) -> None:
        await self._deliver_all()

    async def _send(self, body: bytes) -> str:
        try:
            await run_callback(EVENT_CALLBACK, self._callback, body, self._timeout)
        except CallbackFailed as error:
            attempts = TIMEOUT_ATTEMPTS if error.is_late else ERROR_ATTEMPTS
            raise EventRefused(str(error), attempts, suggests_outage=error.is_late) from None
        return ""
