"""Routing of requests to their handlers, setup of the native fast path, and queries about rooms that other nodes own."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Protocol

import msgspec
from msgspec import UNSET, Raw, Struct

from palaver.base.construction import part_of_node
from palaver.native import FastPath, FastPathContext
from palaver.observe import Histogram
from palaver.observe.histogram import REQUEST_SECONDS
from palaver.protocol.codec import MSGPACK
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.table import METHODS, Method
from palaver.protocol.text import NAME_PATHS
from palaver.protocol.types import Params, Role
from palaver.rooms.peer_to_peer import PeerConnection
from palaver.rooms.rights import UNRESTRICTED, Claims
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.signaling.admission import LARGE_BYTES, WORK_PER_REQUEST, AdmissionController
from palaver.signaling.message import (
    ClientConnectionState,
    Forward,
    HandlerMethod,
    Message,
    MessageOrDict,
    Outcome,
    Resume,
    Wait,
)
from palaver.signaling.ports import ClientForwarder, Connection, FastPathHandler, MeteredFastPath, RoomDirectory

AcceptedMessage = tuple[str, str, str, int, list[SignalingSession]]
"""Chat message that the fast path may send: the sender's peer id and identity, the message's id and time, and the recipients."""
MessageAcceptor = Callable[[SignalingSession, str, str | None], AcceptedMessage | None]
LevelAcceptor = Callable[[SignalingSession, float, float], bool]
HeldLevelAcceptor = Callable[[SignalingSession, float, int], bool]
NATIVE_METHODS: Final = ("sdpOffer", "sdpAnswer", "iceCandidate", "heartbeat", "audioLevel", "sendMessage")
"""Methods whose ordinary requests the fast path handles."""


class Handler(Protocol):
    """Handler for a group of methods. Changes one room and returns the result, without I/O."""

    @property
    def routes(self) -> Mapping[str, HandlerMethod]: ...


AppHandler = Callable[[Any, Any], Awaitable[object]]
DEFAULT_SECONDS: Final = 5.0
"""Default time limit of a handler, in seconds: a third of the time for which clients wait for a reply."""
_APP_METHOD: Final = Method("App", Params, dict, "Call the application.", copied="never")
"""Table row of every method of an application. AppMethod decodes the params, and admin operations replicate their own changes."""


@part_of_node("node.router")
class SignalingRouter:
    """Table of a node's methods, which directs each request to its handler."""

    def __init__(
        self, handlers: Iterable[Handler], admission: AdmissionController, *, wide_names: bool = False
    ) -> None:
        self._admission = admission
        self.any_form = NAME_PATHS if wide_names else None
        """JSON paths of the params that need not be in NFC."""
        self._handlers: dict[str, HandlerMethod] = {}
        for handler in handlers:
            self.add(handler)
        self.create_app_method: Callable[[str, AppHandler, Any, Role, float], HandlerMethod] | None = None
        """Function that checks and wraps the arguments of `register`. Set by the feature for the methods of applications."""
        self.methods = dict(METHODS)
        """Built-in methods and those of the application, by name."""
        self.calls = dict.fromkeys(METHODS, 0)
        """Number of requests by method, to which the fast path adds its own."""
        self.slow_calls = dict.fromkeys(METHODS, 0)
        """Number of requests by method that Python has handled."""
        self.seconds = {method: Histogram(REQUEST_SECONDS) for method in METHODS}
        """Histograms of request durations by method, from decoding to reply, including the wait for media nodes."""

    def add(self, handler: Handler) -> None:
        """Route the methods of a handler. Raise ValueError for a method that has a handler already, or is not in METHODS."""
        for method, function in handler.routes.items():
            if method in self._handlers or method not in METHODS:
                raise ValueError(f"{method} is routed twice, or is not in METHODS")
            self._handlers[method] = function

    def check_complete(self) -> None:
        """Raise ValueError unless each method of METHODS has a handler."""
        if missing := METHODS.keys() - self._handlers.keys():
            raise ValueError(f"no handler for {', '.join(sorted(missing))}")

    def register(
        self, name: str, handler: AppHandler, *, params: Any, role: Role, seconds: float = DEFAULT_SECONDS
    ) -> None:
        """Add a method `app.…`, which participants with `role` or a higher one may call. `App.method` is the usual way to do so.

        `handler(caller, params)` is awaited for at most `seconds`, with params of the type `params`. Raise ValueError or
        TypeError for an invalid argument, and ValueError if the name is taken.
        """
        assert self.create_app_method is not None, "every node registers the feature"
        method = self.create_app_method(name, handler, params, role, seconds)
        if name in self.methods:
            raise ValueError(f"{name} is declared twice")
        self._handlers[name] = method
        self.methods[name], self.seconds[name] = _APP_METHOD, Histogram(REQUEST_SECONDS)
        self.calls[name] = self.slow_calls[name] = 0

    def route(self, message: MessageOrDict) -> Outcome:
        """Admit a request, decode its params and call its handler. Raise ProtocolError, with nothing changed.

        A program passes `{"sender": …, "method": …, "params": …}`. The program gets the result, or a coroutine that must be
        awaited if the handler waits, for example for a media node.
        """
        if type(message) is not Message:
            message = self._admission.from_dict(message)
        method = message.method
        if method not in self._handlers:
            if method.startswith("app."):  # only the rate limits bound these errors
                self._admission.validate(message)
            raise ProtocolError("method_not_found", f"there is no method {method!r}")
        if not message.is_admitted:
            self.calls[method] += 1
            self.slow_calls[method] += 1
            self._admission.validate(message)
        if message.params is None and method in METHODS:  # AppMethod decodes its own params
            try:
                message.params = message.codec.decode_params(message.raw, self.methods[method].params, self.any_form)
            except ProtocolError as error:
                if message.finish is not None and "path" in error.extra:  # a program's traceback shows only the text
                    error.args = (f"{error} at {error.extra['path']}",)
                raise
        room = message.caller.session.room
        before = 0 if room is None else room.dispatcher.work
        if room is not None and room.dispatcher.audience is not None and message.session.participant is not None:
            room.dispatcher.catch_up(message.session.participant)  # the reply may depend on these events
        outcome = self.call_handler(message)
        if room is not None:
            message.work += room.dispatcher.work - before
        if message.work >= WORK_PER_REQUEST and not isinstance(outcome, Wait | Forward):
            self._admission.charge_work(message)
        return outcome if message.finish is None else message.finish(message, outcome)

    def call_handler(self, message: Message) -> Outcome:
        """Call the handler of a request that has been admitted and decoded."""
        return self._handlers[message.method](message, message.params)


class FastPathFactory:
    """Factory of the native fast path of each connection, for SDP, ICE candidates, heartbeats, audio levels and chat messages.

    `calls` and `seconds` are the request counters and histograms of the slow path, by method. A heartbeat takes the slow path if
    `has_outdated_nodes` returns True, because its reply must then list other nodes.
    """

    def __init__(
        self,
        *,
        admission: AdmissionController,
        sessions: SessionManager,
        settings: LiveSettings,
        calls: dict[str, int],
        seconds: dict[str, Histogram],
        clock: Callable[[], float],
        wall: Callable[[], float],
        has_outdated_nodes: Callable[[Connection], bool],
    ) -> None:
        self._admission = admission
        self._settings = settings
        self._seconds = seconds
        self._sessions = sessions
        self._turns = sessions.turns
        self._accept_level: LevelAcceptor | None = None
        self._accept_held_level: HeldLevelAcceptor | None = None
        self._accept_message: MessageAcceptor | None = None
        self._shared = FastPathContext(clock, calls, seconds, unless=[sessions.faults.active, sessions.undelivered])
        self._wall = wall
        self._has_outdated_nodes = has_outdated_nodes
        self.configure()

    def configure(self) -> None:
        """Apply the rate limits of the current settings, also to open connections."""
        rate_of = self._admission.rate_of
        self._shared.limit(
            sdp_bytes=self._settings.limits.sdp_bytes,
            offers=rate_of("sdpOffer"),
            answers=rate_of("sdpAnswer"),
            candidates=rate_of("iceCandidate"),
            large_bytes=LARGE_BYTES,
            large=self._admission.rate_of_bytes,
        )
        self._shared.open_connections(
            kind=PeerConnection, rights=UNRESTRICTED, limit=self._settings.limits.transports_per_peer
        )
        self._shared.answer_heartbeats(
            rate=rate_of("heartbeat"),
            wall=self._wall,
            seconds=self._seconds["heartbeat"],
            has_news=self._has_outdated_nodes,
            acknowledge=self._acknowledge,
        )
        self._shared.take_audio_levels(
            rate=rate_of("audioLevel"),
            seconds=self._seconds["audioLevel"],
            accept=self._take_level,
            held=(self._take_held_level, self._sessions.deliver_all),
        )
        if self._accept_message is not None:
            self._shared.send_messages(
                rate=rate_of("sendMessage"),
                byte_rate=self._admission.rate_of_broadcasts,
                seconds=self._seconds["sendMessage"],
                accept=self._accept_message,
                turns=self._turns,
            )

    def send_messages(self, accept: MessageAcceptor) -> None:
        """Let the fast paths send the chat messages for which `accept(session, topic, id)` does not return None."""
        self._accept_message = accept
        self.configure()

    def take_audio_levels(self, accept: LevelAcceptor, accept_held: HeldLevelAcceptor) -> None:
        """Let the fast paths answer the audio levels that these functions accept: without `holdMs`, and with it."""
        self._accept_level, self._accept_held_level = accept, accept_held

    def _take_level(self, session: SignalingSession, level: float, now: float) -> bool:
        if self._accept_level is None or self._admission.shedding or not self._may_change_room(session):
            return False
        return self._accept_level(session, level, now)

    def _take_held_level(self, session: SignalingSession, level: float, hold_ms: int) -> bool:
        if self._accept_held_level is None or self._admission.shedding or not self._may_change_room(session):
            return False
        return self._accept_held_level(session, level, hold_ms)

    def _acknowledge(self, session: SignalingSession, seq: int) -> bool:
        if not self._may_change_room(session):
            return False
        self._sessions.acknowledge(session, seq)
        return True

    def _may_change_room(self, session: SignalingSession) -> bool:
        """Return whether the slow path would pass a request of this session straight to its handler."""
        room = session.room
        return not (
            room is None or session.previous_ticket or session.has_foreign_seq or self._turns.must_wait(room.id)
        )

    def set_behind(self, is_behind: bool) -> None:
        """Set whether heartbeats stay on the fast path. Their acknowledgments and lists of nodes then wait for a later one."""
        self._shared.set_behind(is_behind)

    def enable(self, caller: ClientConnectionState) -> None:
        """Give a connection its fast path, if the connection is open, its client is in a room, and nothing waits."""
        connection, session = caller.connection, caller.session
        room, participant = session.room, session.participant
        if connection.fast_path is not None or not connection.is_open or caller.replies or caller.stopped_queues:
            return
        if room is None or participant is None:
            return  # the client has left meanwhile
        meters = [meter.times for meter in self._admission.meters_of(caller)]
        native = FastPath(self._shared, session, connection, room.log, participant.peer, meters)
        anonymous = caller.anonymous
        connection.fast_path = (
            native if anonymous is None else MeteredFastPath(native, anonymous.budget, self._sessions.now)
        )


MAX_REPLY_BYTES: Final = 3 << 20
"""Maximum size of the reply to a query from another node, in bytes. The reply must fit into one message between nodes."""


class ForwardedRoomQuery(Struct, frozen=True, array_like=True):
    """Read-only request, such as roomInfo, that a node forwards to a room's owner for a client outside the room."""

    method: str
    room: str
    claims: Claims | None
    params: Raw


class RoomQueryReply(Struct, frozen=True, array_like=True):
    """Answer to a ForwardedRoomQuery: the result, or a ProtocolError as reason, text, retry delay (ms) and extra fields."""

    result: Any = None
    error: tuple[str, str, int | None, dict[str, Any]] | None = None


_encode = msgspec.msgpack.encode


def query_owner(forwarding: ClientForwarder | None, room: str, message: Message, resume: Resume) -> None:
    """Forward a request to the owner of a room, and resume the request with the owner's result or error."""
    assert forwarding is not None, "a single node owns every room"
    params = Raw(_encode(message.params))
    query = _encode(ForwardedRoomQuery(message.method, room, message.session.claims, params))
    forwarding.ask(room, query, lambda encoded: resume(partial(_decode_reply, encoded)))


def _decode_reply(encoded: bytes | None) -> Any:
    try:
        reply = RoomQueryReply() if encoded is None else msgspec.msgpack.decode(encoded, type=RoomQueryReply)
    except msgspec.MsgspecError:  # from a node with another release
        reply = RoomQueryReply()
    if reply.result is not None:
        return reply.result
    if reply.error is None:
        return ProtocolError("unavailable", "the node that owns the room cannot answer right now", after_ms=500)
    reason, text, after_ms, extra = reply.error
    return ProtocolError(reason, text, after_ms=after_ms, **extra)  # type: ignore[arg-type]


@dataclass(eq=False, repr=False)
class RoomQueryHandler:
    """Handler of the queries about local rooms that other nodes forward for their clients."""

    router: Callable[[], SignalingRouter]
    sessions: SessionManager
    admission: AdmissionController
    directory: RoomDirectory
    _room: str | None = None
    """Room of the forwarded query being answered, or None."""

    def is_here(self, room: str) -> bool:
        """Return whether this node owns a room. True for the room of a forwarded query, which must not be forwarded again."""
        self.sessions.turns.finish_operation(room)  # most joins have waited for it in the room's queue
        return room == self._room or self.directory.is_here(room)

    def answer(self, query: bytes) -> bytes:
        """Execute an encoded query from another node, and return the encoded result or error. Never raise."""
        try:
            outcome = self._execute(query)
        except ProtocolError as error:
            return _encode_error(error)
        except msgspec.MsgspecError, KeyError:  # the query is from another release
            return _encode(RoomQueryReply())
        if isinstance(outcome, Forward):
            rule = "the request concerns rooms of two nodes: check tokens for other rooms with a token for any room"
            return _encode_error(ProtocolError("unavailable", rule, retry="never"))
        reply = _encode(RoomQueryReply(None if isinstance(outcome, Wait) else outcome))  # None: the client asks again
        if len(reply) > MAX_REPLY_BYTES:
            return _encode_error(ProtocolError("too_large", "the reply is too large: request fewer fields"))
        return reply

    def _execute(self, query: bytes) -> Any:
        decoded = msgspec.msgpack.decode(query, type=ForwardedRoomQuery)
        params = MSGPACK.decode_params(decoded.params, METHODS[decoded.method].params, self.router().any_form)
        connection = _ForwardedQueryConnection()
        session = self.sessions.new_session(connection)
        session.state, session.claims = "authed", decoded.claims
        caller = self.admission.new_caller(connection, session)
        self._room, now = decoded.room, self.sessions.now()
        try:
            return self.router().call_handler(Message(caller, MSGPACK, decoded.method, UNSET, now, 0, params))
        finally:
            self._room = None


def _encode_error(error: ProtocolError) -> bytes:
    return _encode(RoomQueryReply(error=(error.reason, str(error), error.after_ms, error.extra)))


class _ForwardedQueryConnection:
    """Dummy connection for the client of a forwarded query. Handlers need a connection, but nothing is sent on it."""

    id = 0
    address = host = ""
    bearer: str | None = None
    binary = True
    authenticated = True
    fast_path: FastPathHandler | None = None
    is_open = is_slow = False

    def send(self, message: bytes, droppable: bool = False) -> bool:
        return False

    def send_frame(self, frame: bytes, droppable: bool = False) -> bool:
        return False

    def close(self, code: int, reason: str = "") -> None:
        """Do nothing: there is no socket to close."""
