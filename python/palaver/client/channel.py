"""Named channel for text and bytes to the peers of a peer-to-peer room. Does not import aiortc."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final, Protocol

from msgspec import Struct

from palaver.base.time_slice import TimeSlice
from palaver.client.channel_stream import WINDOW_BYTES
from palaver.client.errors import ChannelError
from palaver.client.events import Event

if TYPE_CHECKING:
    from palaver.client.media_context import MediaContext

MAX_MESSAGE_BYTES: Final = 256 << 20
"""Default limit of a received message, in bytes."""
LINGER_SECONDS: Final = 10.0
"""Time for which a closing channel waits for the acknowledgements of its messages, in seconds."""
MESSAGE_OVERHEAD_BYTES: Final = 128
"""Memory of an unread message beyond its data, in bytes. Without it, empty messages could pile up."""

_log = logging.getLogger(__name__)


Outcome = asyncio.Future[ChannelError | None]
"""Result of a send or a flush to one peer: None, or the error with which the peer was lost."""


class Link(Protocol):
    """Part of `ChannelLink` that its channel uses."""

    peer: str

    @property
    def current_peer(self) -> str: ...

    @property
    def identity(self) -> str: ...

    @property
    def has_unsent(self) -> bool: ...

    def send(self, payload: bytes, *, is_text: bool) -> Outcome: ...

    def flush(self) -> Outcome: ...

    def acknowledge(self) -> None: ...


class ChannelMessage(Struct, frozen=True):
    peer: str
    """Id that the sender had when the channel opened to it. Stays even if the sender gets a new session."""
    identity: str
    data: str | bytes


class Channel:
    """Channel to every peer that has asked for the same name, created by `Client.channel`.

    `async for` returns each received `ChannelMessage` once, and ends after this side has closed the channel or left. A program
    that stops reading stops its reliable senders.
    """

    def __init__(self, media: MediaContext, name: str, *, reliable: bool, max_message_bytes: int) -> None:
        self.name = name
        self.reliable = reliable
        self.max_message_bytes = max_message_bytes
        self.is_closing = False
        """Whether `send` takes no further message."""
        self.ended = asyncio.Event()
        self.on_close: Callable[[], None] = lambda: None
        """Function that `Channels` sets to learn of the end."""
        self._media = media
        self._links: dict[Link, None] = {}
        """Links to the open peers, as an ordered set."""
        self._unread = deque[ChannelMessage]()
        self._unread_bytes = 0
        self._loss: ChannelError | None = None
        """Latest loss of reliable messages that neither `send` nor `flush` has raised."""
        self._changed = asyncio.Event()
        self._slice = TimeSlice()

    @property
    def peers(self) -> list[str]:
        """Ids of the peers with which messages can flow both ways."""
        return [link.peer for link in self._links]

    async def wait_for_peer(self) -> str:
        """Return the first of `peers`, as soon as there is one. Raise ChannelError if the channel closes first."""
        while not self._links:
            self._check_open()
            self._changed.clear()
            await self._changed.wait()
        return self.peers[0]

    async def send(self, data: str | bytes | bytearray | memoryview, *, to: Sequence[str] | None = None) -> None:
        """Send a message of any size to these peers, or to all of `peers`. Return when there is room for more.

        Messages leave in the order of the calls. After a cancellation, each peer gets the whole message or none of it. Raise
        ChannelError if a grant is missing, if a peer in `to` is not open or is lost meanwhile, or without `to` if a reliable
        channel is open to nobody.
        """
        if not isinstance(data, str | bytes | bytearray | memoryview):
            raise TypeError(f"send: a channel carries str or bytes, not {type(data).__name__}")
        links = self._choose_links(to if to is None or isinstance(to, str) else [*to])
        payload = data.encode() if isinstance(data, str) else bytes(data)
        errors = await _wait_for_all([link.send(payload, is_text=isinstance(data, str)) for link in links])
        if errors and (to is not None or self.is_closing):
            self._raise_loss(errors[0])
        await self._slice.share()

    async def flush(self) -> None:
        """Wait until the peers have acknowledged all earlier messages, or until unreliable messages have left.

        Raise ChannelError if reliable messages were lost with their peer, also before this call.
        """
        errors = await _wait_for_all([link.flush() for link in self._links])
        if error := next(iter(errors), self._loss):
            self._raise_loss(error)

    def close(self) -> None:
        """Close the channel once the peers have acknowledged its messages, at the latest after 10 s. `ended` is set then."""
        if not self.is_closing:
            self.is_closing = True
            if any(link.has_unsent for link in self._links):
                self._media.spawn(self._linger(), f"end of the channel {self.name}")
            else:
                self.end()

    def __aiter__(self) -> Channel:
        return self

    async def __anext__(self) -> ChannelMessage:
        await self._slice.share()
        while not self._unread:
            if self.ended.is_set():
                raise StopAsyncIteration
            self._changed.clear()
            await self._changed.wait()
        message, was_behind = self._unread.popleft(), self.is_behind
        self._unread_bytes -= len(message.data) + MESSAGE_OVERHEAD_BYTES
        if was_behind and not self.is_behind:
            for link in self._links:
                link.acknowledge()
        return message

    def _check_open(self) -> None:
        if self.is_closing:
            raise ChannelError("closed", f"the channel {self.name} is closed")

    def _choose_links(self, to: Sequence[str] | None) -> list[Link]:
        self._check_open()
        if to is not None and (isinstance(to, str) or not all(isinstance(peer, str) for peer in to)):
            raise TypeError("send: `to` takes a list of peer ids, which are strings")
        room = self._media.client.room
        if obstacle := room.channel_obstacle():
            raise ChannelError("forbidden", obstacle)
        if to is None:
            if self.reliable and not self._links:
                advice = "await wait_for_peer(), or wait for the event channelOpen"
                raise ChannelError("not_open", f"the channel {self.name} is open to nobody: {advice}")
            return [*self._links]
        links = {peer: link for link in self._links for peer in (link.peer, link.current_peer)}
        for peer in to:
            if obstacle := room.channel_obstacle(links[peer].current_peer if peer in links else peer):
                raise ChannelError("forbidden", obstacle)
            if peer not in links:
                raise ChannelError("not_open", f"the channel {self.name} is not open to {peer}")
        return [*dict.fromkeys(links[peer] for peer in to)]

    def _raise_loss(self, error: ChannelError) -> None:
        if error is self._loss:
            self._loss = None
        raise error

    async def _linger(self) -> None:
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(LINGER_SECONDS):
                    await _wait_for_all([link.flush() for link in self._links])
        finally:
            self.end()

    # --- for Channels and ChannelLink ---

    @property
    def is_behind(self) -> bool:
        """Whether so much is unread that senders have to wait."""
        return self._unread_bytes > WINDOW_BYTES

    def deliver(self, message: ChannelMessage) -> None:
        self._unread.append(message)
        self._unread_bytes += len(message.data) + MESSAGE_OVERHEAD_BYTES
        self._changed.set()

    def add_link(self, link: Link) -> None:
        self._links[link] = None
        self._changed.set()
        self._emit("channelOpen", link)

    def remove_link(self, link: Link, loss: ChannelError | None) -> None:
        del self._links[link]
        if loss is not None:
            self._loss = loss
            # A closing program may never look at an event or call `flush` again.
            _log.log(logging.WARNING if self.is_closing else logging.INFO, "%s", loss)

    def emit_close(self, link: Link, cause: ChannelError, unsent_bytes: int) -> None:
        self._emit("channelClose", link, reason=cause.reason, message=str(cause), unsentBytes=unsent_bytes)

    def end(self) -> None:
        """Close the channel without waiting for acknowledgements."""
        if not self.ended.is_set():
            self.is_closing = True
            self.ended.set()
            self._changed.set()
            self.on_close()

    def _emit(self, name: str, link: Link, **params: object) -> None:
        self._media.client.emit(
            Event(name, {"channel": self.name, "peer": link.peer, "identity": link.identity, **params})
        )


async def _wait_for_all(outcomes: Sequence[Outcome]) -> list[ChannelError]:
    """Return the errors among the outcomes. A cancellation cancels all outcomes."""
    try:
        return [error for outcome in outcomes if (error := await outcome)]
    finally:
        for outcome in outcomes:
            outcome.cancel()
