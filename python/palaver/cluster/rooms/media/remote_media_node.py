"""Media node in another process: the interface MediaNode over a link. MediaRpcServer is the other end."""

from collections import defaultdict
from collections.abc import Callable, Generator
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any, Final, Protocol

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.cluster.links.port import Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.media.rpc import COMMANDS, room_of
from palaver.cluster.rooms.media.sections import RoomSdpSectionAllocator
from palaver.protocol.sdp import Description, Offer, SdpError, complete_answer
from palaver.protocol.sdp.codecs import NATIVE_CODECS
from palaver.protocol.sdp.streams import set_stream_ids
from palaver.protocol.sdp.text import MAX_NATIVE_SECTIONS
from palaver.protocol.sdp.translation import TranslatedOffer
from palaver.rooms.tracks import DataChannels
from palaver.signaling.ports import (
    BadSdp,
    CodecUnsupported,
    Direction,
    Kind,
    MediaUnavailable,
    Restart,
    SdpWithConsumerMids,
    SfuTransportId,
)

ERROR_CLASSES: Final = {kind.__name__: kind for kind in (BadSdp, CodecUnsupported, MediaUnavailable)}


class FutureLike(Protocol):
    """Awaitable result of a call to a remote media node: the subset of asyncio.Future that RemoteMediaNode needs."""

    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> object: ...
    def set_exception(self, error: BaseException, /) -> object: ...
    def __await__(self) -> Generator[Any, None, Any]: ...


@dataclass(eq=False, repr=False)
class RemoteMediaNode:
    """Client stub for the media node of another member: sends each call of the MediaNode interface over a link."""

    data_channels = True
    """Whether data channels may be offered. Always true, because an engine without them rejects only their media section."""

    links: Links
    member: NodeIncarnation
    node: str
    """Name of the media node."""
    term_of: Callable[[str], int]
    """Function that returns this node's ownership term for a room, by which the media node rejects commands of former owners."""
    new_future: Callable[[], FutureLike]
    pipe_addresses: tuple[str, ...] = ()
    may_translate: Callable[[], bool] = lambda: False
    """Function that returns whether this node translates the next SDP in place of the media node."""

    def __post_init__(self) -> None:
        self._numbers = count(1)
        self._pending: dict[int, tuple[FutureLike, str, Struct]] = {}
        """Commands without a reply so far, by number."""
        self._unsent: set[int] = set()
        """Numbers of the pending commands that were held back, or may have been lost with a link."""
        self._unsynchronized: set[str] = set()
        """Rooms whose next command must be `keep_only`. Any other would make the media node close the room's media."""
        self.is_reachable = True
        self._sections: defaultdict[str, RoomSdpSectionAllocator] = defaultdict(RoomSdpSectionAllocator)
        """Predicted assignment of consumers to SDP media sections, by room."""

    def __getattr__(self, method: str) -> Callable[..., Any]:
        if method not in COMMANDS:
            raise AttributeError(f"{type(self).__name__} has no {method}")
        call = partial(self._call_and_wait if COMMANDS[method].has_result else self._call, method)
        setattr(self, method, call)
        return call

    def stats(self) -> dict[str, int]:
        """Return no statistics, because the other node reports its own metrics."""
        return {}

    # --- methods with local state ---

    async def accept_offer(self, handle: SfuTransportId, direction: Direction, sdp: str) -> SdpWithConsumerMids:
        if not self.may_translate():
            return await self._negotiate("accept_offer", handle, direction, sdp)
        try:
            offer = Offer.parse(sdp, NATIVE_CODECS, data=True, max_sections=MAX_NATIVE_SECTIONS)
        except SdpError as error:
            raise BadSdp(str(error), error.line, error.limit) from error
        if not offer.accepted:  # only the media node knows whether such an offer ends a connection
            return await self._negotiate("accept_offer", handle, direction, sdp)
        result = await self._negotiate("apply_offer", handle, direction, TranslatedOffer.of(offer, sdp, simulcast=True))
        return replace(result, sdp=set_stream_ids(complete_answer(offer, result.sdp), result.streams))

    async def accept_answer(self, handle: SfuTransportId, sdp: str) -> None:
        if not self.may_translate():
            await self._call_and_wait("accept_answer", handle, sdp)
            return
        try:
            answer = Description.parse(sdp, max_sections=MAX_NATIVE_SECTIONS)
        except SdpError as error:
            raise BadSdp(str(error), error.line, error.limit) from error
        await self._call_and_wait("apply_answer", handle, answer)

    async def make_offer(
        self, handle: SfuTransportId, restart: Restart | None = None, channels: DataChannels = ()
    ) -> SdpWithConsumerMids:
        offer = await self._negotiate("make_offer", handle, restart, channels)
        self._sections[handle.room].transport(handle).expect_changes()  # the client may reject sections
        return offer

    async def _negotiate(self, command: str, handle: SfuTransportId, *arguments: Any) -> SdpWithConsumerMids:
        transport = self._sections[handle.room].transport(handle)
        transport.pending_offers += 1
        try:
            answer: SdpWithConsumerMids = await self._call_and_wait(command, handle, *arguments)
        finally:
            transport.pending_offers -= 1
        transport.apply_answer(answer)
        return answer

    def consume(
        self, handle: SfuTransportId, consumer: str, producer: str, kind: Kind, paused: bool, sync_group: str = ""
    ) -> str | None:
        self._call("consume", handle, consumer, producer, kind, paused, sync_group)
        return self._sections[handle.room].consume(handle, consumer, producer, kind, sync_group)

    def close_consumer(self, room: str, consumer: str) -> None:
        self._call("close_consumer", room, consumer)
        self._sections[room].close_consumer(consumer)

    def close_producer(self, room: str, producer: str) -> None:
        self._call("close_producer", room, producer)
        self._sections[room].close_producer(producer)

    def close_transport(self, handle: SfuTransportId) -> None:
        self._call("close_transport", handle)
        sections = self._sections[handle.room]
        sections.close_transport(handle)
        if not sections.transports:
            del self._sections[handle.room]

    def release_room(self, room: str) -> None:
        """Stop controlling the room's media, because another owner or media node takes over."""
        self._sections.pop(room, None)
        wire.send(self.links, self.member, wire.MediaReleased(room))

    # --- sending ---

    def _call(self, method: str, *arguments: Any, **keywords: Any) -> None:
        self._send(method, COMMANDS[method].arguments(*arguments, **keywords))

    async def _call_and_wait(self, method: str, *arguments: Any, **keywords: Any) -> Any:
        future = self.new_future()
        self._send(method, COMMANDS[method].arguments(*arguments, **keywords), future)
        return await future

    def _send(self, method: str, call: Struct, future: FutureLike | None = None) -> None:
        number, room = 0, room_of(call)
        if future is not None:
            number = next(self._numbers)
            self._pending[number] = future, method, call
        if method == "keep_only":
            self._unsynchronized.discard(room)
        if (
            not self.is_reachable or room in self._unsynchronized
        ):  # the resynchronization replaces commands without a result
            if number:
                self._unsent.add(number)
            return
        message = wire.MediaRpcRequest(room, self.term_of(room), method, wire.encode(call), number)
        wire.send(self.links, self.member, message)

    # --- replies ---

    def handle_result(self, message: wire.MediaRpcReply) -> None:
        future, method, _ = self._pending.pop(message.number, (None, "", None))
        if future is None or future.done():
            return
        if message.error:
            future.set_exception(_error(message))
        else:
            future.set_result(msgspec.msgpack.decode(message.result, type=COMMANDS[method].result))

    def link_lost(self) -> None:
        self.is_reachable = False
        self._unsent.update(self._pending)

    def hold(self, room: str) -> None:
        """Send no command about a room before `keep_only` or `release_hold`."""
        self._unsynchronized.add(room)

    def release_hold(self, room: str) -> None:
        self._unsynchronized.discard(room)
        self.retry_pending(lambda other: other == room)

    def retry_pending(self, is_due: Callable[[str], bool]) -> None:
        """Send the unanswered commands that may not have arrived, for the rooms that are due."""
        for number in sorted(self._unsent):
            if number not in self._pending:  # answered after all
                self._unsent.remove(number)
            elif is_due(room_of(self._pending[number][2])):
                self._unsent.remove(number)
                future, method, call = self._pending.pop(number)
                if not future.done():
                    self._send(method, call, future)

    def fail_pending(self) -> None:
        """Fail all pending commands after the media node was lost."""
        requests, self._pending = self._pending, {}
        for future, _, _ in requests.values():
            if not future.done():
                future.set_exception(MediaUnavailable("the connection to the media node was lost"))


def _error(message: wire.MediaRpcReply) -> Exception:
    kind = ERROR_CLASSES.get(message.error, MediaUnavailable)
    if issubclass(kind, BadSdp):
        return kind(message.error_message, message.line, message.limit)
    return kind(message.error_message)
