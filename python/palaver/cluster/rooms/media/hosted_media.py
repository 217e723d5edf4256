"""Media of rooms that other nodes own, served by this node's engine."""

import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, cast

from msgspec import Struct, field
from msgspec.structs import astuple

from palaver.cluster.links.port import CallLater, CallSoon, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.media.rpc import COMMANDS, EVENTS, room_of
from palaver.rooms.tracks import LOSSY_CHANNEL
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import BadSdp, MediaEventListener, MediaNode, MediaUnavailable, SfuTransportId

log = logging.getLogger(__name__)

OWNERLESS_SECONDS: Final = 30.0
"""Time for which this node keeps forwarding the media of a room without an owner, in seconds. A takeover is much faster."""

MAX_BUFFERED_BYTES: Final = 8 << 20
"""Maximum total size of the data channel messages of a room that wait for its next owner, in bytes: two seconds of a file that a
client sends at the maximum rate."""
MESSAGE_OVERHEAD_BYTES: Final = 100
"""Size that is counted for each buffered message in addition to its payload, in bytes. Bounds the memory for tiny messages."""

BUSY_NEGOTIATIONS: Final = 50
"""Number of negotiations for other nodes within a second that make a media node busy: those of about five new participants."""
BUSY_SECONDS: Final = 60.0
"""Time for which a media node stays busy, in seconds. After each change, some sockets are first steered to the wrong worker."""

HELD_EVENTS: Final = frozenset({"speakers", "connection_quality", "transport_state"})
"""Events of the engine that pile up during a stall of the event loop, and that wait until the owners of all rooms are known. In
a room that has moved meanwhile, the resulting room events would get numbers that the new owner lacks, and its clients could not
resume. A failed transport causes such an event, too, because its peer leaves the speakers."""
RECOVERY_POLL_SECONDS: Final = 0.05

EngineFactory = Callable[[MediaEventListener], MediaNode | None]
"""Function that creates this node's media engine, or returns None if there is none. The engine reports to the given listener."""


class _HostedRoom(Struct):
    """Media of one room that another node owns."""

    owner: NodeIncarnation | None = None
    """Node that owns the room and controls its media; None until the next owner takes over."""
    term: int = 0
    transports: set[SfuTransportId] = field(default_factory=set)
    timer_generation: int = 0
    """Number of the current timer that closes the room's media if no owner uses the media. Older timers do nothing."""


class _BufferedChannelMessages(Struct):
    """Data channel messages that arrived while a room had no owner."""

    calls: list[Struct] = field(default_factory=list)
    size: int = 0


class MediaRpcServer:
    """Server side of RemoteMediaNode: runs the commands of other nodes on this node's media engine, and sends them its events.

    `begin` must be called once there are links. Events about rooms that this node `owns` go to its own signaling. Speakers,
    connection quality and transport states wait while RoomRouter's `may_read` is false, as after a stall (HELD_EVENTS).
    """

    def __init__(
        self,
        later: CallLater,
        soon: CallSoon,
        owns: Callable[[str], bool],
        engine: EngineFactory,
        may_read: Callable[[], bool],
    ) -> None:
        self.engine = engine(cast("MediaEventListener", self))
        self._later = later
        self._soon = soon
        self._owns = owns
        self._may_read = may_read
        self._held: list[tuple[str, str, Struct]] = []
        """HELD_EVENTS that wait for the end of a recovery, with their rooms."""
        self._links: Links
        self._plane: SignalingPlane
        self._rooms: dict[str, _HostedRoom] = {}
        self._buffered_data: dict[str, _BufferedChannelMessages] = {}
        """Data channel messages for the next owner, by room."""
        self._negotiations = 0
        """Number of negotiations in the current second."""
        self._busy_seconds = 0
        """Number of seconds with at least BUSY_NEGOTIATIONS within the last BUSY_SECONDS."""

    @property
    def is_busy(self) -> bool:
        return self._busy_seconds > 0

    def __len__(self) -> int:
        return len(self._rooms)

    def begin(self, links: Links, plane: SignalingPlane) -> None:
        self._links, self._plane = links, plane

    def replace_engine(self, engine: MediaNode) -> None:
        """Run further commands on another engine, and forget the rooms of the previous one."""
        self.engine = engine
        self._rooms.clear()
        self._buffered_data.clear()

    # --- from a room's owner ---

    def handle_call(self, member: NodeIncarnation, message: wire.MediaRpcRequest) -> None:
        signature = COMMANDS.get(message.method)
        call = None if signature is None else signature.decode(message.arguments)
        hosted = None if call is None else self._room_for(member, message)
        if call is None or hosted is None:
            if message.number:
                reason = "the media node does not know this command" if call is None else "another node owns the room"
                wire.send(self._links, member, _error_result(message, MediaUnavailable(reason)))
            return
        self._track_transports(message.room, hosted, message.method, call)
        if message.number:
            self._count_negotiation()
            self._plane.spawn(self._call_and_reply(member, message, call))
        else:  # Previously started coroutines must run their first step before this command.
            self._soon(partial(self._call_engine, message.method, call))
            if message.method == "keep_only":
                self._deliver_soon(message.room)

    def _count_negotiation(self) -> None:
        if not self._negotiations:
            self._later(1.0, self._end_second)
        self._negotiations += 1
        if self._negotiations == BUSY_NEGOTIATIONS:
            self._busy_seconds += 1
            self._later(BUSY_SECONDS, self._forget_busy_second)

    def _end_second(self) -> None:
        self._negotiations = 0

    def _forget_busy_second(self) -> None:
        self._busy_seconds -= 1

    def _room_for(self, member: NodeIncarnation, message: wire.MediaRpcRequest) -> _HostedRoom | None:
        """Return the hosted room that a command is for, or None if the sender must not control the room's media.

        A new owner continues existing media by sending the resynchronization command `keep_only` first. Any other first command
        starts with new media.
        """
        if self.engine is None or self._owns(message.room):
            return None
        hosted = self._rooms.get(message.room)
        if hosted is None or (hosted.owner is None and message.method != "keep_only"):
            self.close_room(message.room)
            hosted = self._rooms[message.room] = _HostedRoom()
        owner = hosted.owner
        if owner not in (None, member) and (message.term, member) < (hosted.term, owner):
            return None
        hosted.owner, hosted.term = member, message.term
        return hosted

    def _track_transports(self, room: str, hosted: _HostedRoom, method: str, call: Struct) -> None:
        first = getattr(call, call.__struct_fields__[0])
        if method == "keep_only":
            hosted.transports = {*call.transports}  # type: ignore[attr-defined]
        elif method == "close_transport":
            hosted.transports.discard(first)
        elif isinstance(first, SfuTransportId):
            hosted.transports.add(first)
        if not hosted.transports:
            self._start_timeout(room, hosted)

    def _call_engine(self, method: str, call: Struct) -> None:
        try:
            getattr(self.engine, method)(*astuple(call))
        except MediaUnavailable as error:
            log.info("the media node did not carry out a command: %s", error, extra={"verb": method})

    async def _call_and_reply(self, member: NodeIncarnation, message: wire.MediaRpcRequest, call: Struct) -> None:
        try:
            value = await self._plane.within(getattr(self.engine, message.method)(*astuple(call)))
            result = wire.MediaRpcReply(message.number, wire.encode(value))
        except (BadSdp, MediaUnavailable) as error:
            result = _error_result(message, error)
        except TimeoutError:
            result = _error_result(message, MediaUnavailable("the media node does not answer"))
        except Exception:
            log.exception("the media node failed", extra={"verb": message.method, "room": message.room})
            result = _error_result(message, MediaUnavailable("the media node failed"))
        wire.send(self._links, member, result)

    # --- change of owner ---

    def owner_left(self, member: NodeIncarnation, room: str) -> None:
        hosted = self._rooms.get(room)
        if hosted is not None and hosted.owner == member:
            hosted.owner = None
            self._start_timeout(room, hosted)

    def unlinked(self, member: NodeIncarnation) -> None:
        for room in [room for room, hosted in self._rooms.items() if hosted.owner == member]:
            self.owner_left(member, room)

    def release(self, room: str) -> None:
        """Stop hosting a room for another node because this node has opened the room. Close media that no participant uses."""
        if self._links.me.node in self._plane.sessions.rooms[room].media.nodes():
            self._rooms.pop(room, None)
            self._deliver_soon(room)
        else:
            self.close_room(room)

    def close_room(self, room: str) -> None:
        """Close all transports of a hosted room, because no owner has continued the room or a new room has the same name."""
        self._buffered_data.pop(room, None)
        if (hosted := self._rooms.pop(room, None)) is not None:
            for handle in hosted.transports:
                self._call_engine("close_transport", COMMANDS["close_transport"].arguments(handle))

    def keep_room(self, room: str, transports: Iterable[SfuTransportId]) -> None:
        """Keep the media of a room that this node has given up, for the next owner."""
        if self.engine is None:
            return
        hosted = self._rooms[room] = _HostedRoom(transports=set(transports))
        self._start_timeout(room, hosted)

    def _start_timeout(self, room: str, hosted: _HostedRoom) -> None:
        hosted.timer_generation = generation = hosted.timer_generation + 1

        def close_if_unused() -> None:
            is_unused = hosted.owner is None or not hosted.transports
            if self._rooms.get(room) is hosted and hosted.timer_generation == generation and is_unused:
                self.close_room(room)

        self._later(OWNERLESS_SECONDS, close_if_unused)

    # --- from the engine ---

    def __getattr__(self, event: str) -> Callable[..., None]:
        if event not in EVENTS:
            raise AttributeError(f"{type(self).__name__} has no {event}")
        forward = partial(self._forward_event, event)
        setattr(self, event, forward)
        return forward

    def _forward_event(self, event: str, *arguments: Any, **keywords: Any) -> None:
        call = EVENTS[event].arguments(*arguments, **keywords)
        room = room_of(call)
        hosted = self._rooms.get(room)
        # A room that is still hosted although this node owns it is being restored.
        is_between_owners = hosted is not None and (hosted.owner is None or self._owns(room))
        if event == "data" and (is_between_owners or room in self._buffered_data):
            self._buffer_data(room, call)
        elif event in HELD_EVENTS and (self._held or not self._may_read()):
            if not self._held:
                self._later(RECOVERY_POLL_SECONDS, self._release_held)
            self._held.append((event, room, call))
        else:
            self._deliver(event, room, call)

    def _release_held(self) -> None:
        if not self._may_read():
            self._later(RECOVERY_POLL_SECONDS, self._release_held)
            return
        held, self._held = self._held, []
        for event, room, call in held:
            self._deliver(event, room, call)

    def _deliver(self, event: str, room: str, call: Struct) -> None:
        hosted = self._rooms.get(room)
        if hosted is None or self._owns(room):
            deliver_event(self._plane, self._links.me.node, event, call)
        elif hosted.owner is not None:
            wire.send(self._links, hosted.owner, wire.MediaEvent(event, wire.encode(call)))

    # --- data channel messages between two owners ---

    def _buffer_data(self, room: str, call: Any) -> None:
        """Buffer a data channel message for the room's next owner. Lossy messages are dropped, because they would be outdated."""
        buffered = self._buffered_data.setdefault(room, _BufferedChannelMessages())
        if call.label != LOSSY_CHANNEL and buffered.size <= MAX_BUFFERED_BYTES:
            buffered.size += len(call.data) + MESSAGE_OVERHEAD_BYTES
            buffered.calls.append(call)
            if buffered.size > MAX_BUFFERED_BYTES:
                log.warning("data channel messages are lost until the room has an owner", extra={"room": room})

    def _deliver_soon(self, room: str) -> None:
        """Deliver the buffered data channel messages to the new owner, after the engine has reported the open channels."""

        def deliver() -> None:
            if (buffered := self._buffered_data.pop(room, None)) is not None:
                for call in buffered.calls:
                    self._deliver("data", room, call)

        self._soon(partial(self._soon, deliver))


def deliver_event(plane: SignalingPlane, node: str, event: str, call: Struct) -> None:
    """Pass an event of a media node to this node's signaling, unless the room or the participant no longer uses that node."""
    room = plane.sessions.rooms.get(room_of(call))
    if room is None or node not in room.media.nodes():
        return
    arguments = astuple(call)
    if isinstance(handle := arguments[0], SfuTransportId):
        participant = room.participants.get(handle.peer)
        if participant is None or participant.media_at != node:
            return
    if event == "speakers":
        plane.media_reports.speakers(*arguments, node=node)
    else:
        getattr(plane.media_reports, event)(*arguments)


def _error_result(call: wire.MediaRpcRequest, error: Exception) -> wire.MediaRpcReply:
    line, limit = (error.line, error.limit) if isinstance(error, BadSdp) else (None, None)
    return wire.MediaRpcReply(call.number, b"", type(error).__name__, str(error), line, limit)
