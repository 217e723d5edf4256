"""Updates of the media addresses that a running node announces, after a change of its public address or of media.advertise."""

import asyncio
import logging
import time
from typing import Final

from palaver.errors import StartError
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.media_host import MediaHost
from palaver.settings import LiveSettings

log = logging.getLogger(__name__)

REFRESH_SECONDS: Final = 30.0
"""Interval at which the source of the public addresses is asked while no connection fails, in seconds."""
CHECK_SECONDS: Final = 3.0
"""Time after a failed connection within which the source is asked, and the minimum pause between two queries, in seconds."""
TIMEOUT_SECONDS: Final = 2.0
"""Time for which a query waits for the source, in seconds. A shutdown may have to wait for the query."""


class AddressWatcher:
    """Service that keeps the announced addresses of the native media engine current. `run` must run in a task."""

    def __init__(self, live: LiveSettings, host: MediaHost, rooms: RoomRouterDriver | None) -> None:
        self._live, self._host, self._rooms = live, host, rooms
        self._error = ""
        """Reason why the latest query has failed, or an empty string."""

    async def run(self) -> None:
        """Ask for the public addresses regularly, and soon after a connection has failed."""
        refreshed_at, failure_count = time.monotonic(), 0
        while self._host.engine is not None:
            await asyncio.sleep(CHECK_SECONDS)
            media = self._host.engine
            if media.failure_count != failure_count or time.monotonic() - refreshed_at >= REFRESH_SECONDS:
                refreshed_at, failure_count = time.monotonic(), media.failure_count
                try:
                    await self.refresh()
                except Exception:  # the next query may succeed
                    log.exception("the public media addresses cannot be updated")

    async def refresh(self) -> None:
        """Ask the source of the public addresses, and announce the result. A failure keeps the previous addresses."""
        from palaver.media.address_discovery import address_source

        media = self._host.engine
        if media is None or not media.announced_addresses:
            return
        discovered: tuple[str, ...] = ()
        if (source := address_source(self._live.tree)) is not None:
            try:
                discovery = await asyncio.to_thread(source.discover, TIMEOUT_SECONDS)
            except StartError as error:
                if not self._error:
                    log.warning("the node keeps announcing its previous media addresses: %s", error)
                self._error = str(error)
                return
            discovered = discovery.completed_by(media.discovered_addresses)
        self._error = ""
        if {*discovered} != {*media.discovered_addresses}:
            media.discovered_addresses = discovered
            self.announce()

    def announce(self) -> None:
        """Make the engine announce the discovered addresses and the current media.advertise."""
        media, rooms = self._host.engine, self._rooms
        if media is None:
            return
        before = media.announced_addresses
        if unserved := media.announce((*media.discovered_addresses, *self._live.media.advertise)):
            log.warning("these media addresses only take effect after a restart: %s", ", ".join(unserved))
        if media.announced_addresses == before:
            return
        hosts = ", ".join(host for host, _ in media.announced_addresses)
        log.info("the announced media addresses have changed", extra={"addresses": hosts})
        if rooms is not None and rooms.has_started:
            rooms.router.roster.set_status(pipe_addresses=media.pipe_addresses)
