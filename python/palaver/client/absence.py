"""Detection of the returns to a room after which no device may send without consent, by the rules of palaver-absence.ts."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Literal

from palaver.client.errors import ClientError
from palaver.client.room import Room
from palaver.client.session import Session

SUSPENDED_SECONDS: Final = 35.0
"""Time for which a program must stand still for an absence, in seconds. By then, the other side has closed its connection."""
OFFLINE_SECONDS: Final = 120.0
"""Time for which a client must reconnect for an absence, in seconds. Longer than the reboot of a server."""
CHECK_SECONDS: Final = 0.5
MAX_KNOWN: Final = 10_000
"""Maximum number of identities that count as known."""

Reason = Literal["away", "strangers"]


async def watch_absences(session: Session, room: Room, on_absence: Callable[[Reason], None]) -> None:
    """Call `on_absence` at each absence, before media connections are restored. Run until the session has closed."""
    changed, strangers, offline_seconds = asyncio.Event(), _StrangerDetector(room), 0.0
    for name in ("resumed", "rejoined", "peerJoined"):
        session.listeners.setdefault(name, {})[changed] = lambda event: changed.set()
    while session.state != "closed":
        wall, monotonic = time.time(), time.monotonic()
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_SECONDS):
                await changed.wait()
        elapsed, is_joined = time.monotonic() - monotonic, session.state == "joined"
        is_away = elapsed > SUSPENDED_SECONDS or (is_joined and offline_seconds > OFFLINE_SECONDS)
        # The machine has slept, which can stop the monotonic clock, or its wall clock was set. Only the latter leaves the
        # socket working.
        if not is_away and time.time() - wall > SUSPENDED_SECONDS:
            is_away = changed.is_set() or not await _has_working_socket(session)
        changed.clear()
        offline_seconds = 0.0 if is_joined or is_away else offline_seconds + elapsed
        if is_away:
            on_absence("away")
        if strangers.check():
            on_absence("strangers")


async def _has_working_socket(session: Session) -> bool:
    with suppress(ClientError):
        return session.state == "joined" and bool(await session.call("heartbeat", {"t": 0}, 1.0))
    return False


class _StrangerDetector:
    """Memory of a room's people, which notices when the room has started again with others."""

    def __init__(self, room: Room) -> None:
        self._room = room
        self._known: set[str] = set()
        self._is_restarted = self._had_audience = False
        self._remember()

    def check(self) -> bool:
        """Return whether the room has started again since the previous call, and has an unknown identity."""
        room = self._room
        seated = room.peers.keys() - room.seatless.keys()
        is_new = room.epoch != self._epoch and self._peers.isdisjoint([room.you.id, *seated])
        is_restarted = room.id == self._id and not self._had_audience and (self._is_restarted or is_new)
        has_stranger = is_restarted and any(peer.identity not in self._known for peer in room.peers.values())
        # In an empty room, the first to arrive shows whether the meeting is the same.
        self._is_restarted = is_restarted and bool(self._known) and not seated
        self._remember()
        return has_stranger

    def _remember(self) -> None:
        room = self._room
        self._id, self._epoch, self._peers = room.id, room.epoch, {room.you.id, *room.peers}
        self._had_audience |= (
            room.audience > 0
        )  # its members are unknown, and any of them may be listed after a restart
        if len(self._known) > MAX_KNOWN:
            self._known.clear()
        self._known.update(peer.identity for peer in room.peers.values())
