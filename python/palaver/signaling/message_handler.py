"""Message path of signaling: decode, admit, route, reply, then send the events that the request caused."""

import logging
import math
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass
from functools import partial
from types import CoroutineType
from typing import Any, Final, cast

import msgspec
from msgspec import UNSET, Raw, Struct

from palaver.base.construction import part_of_node
from palaver.observe import Histogram
from palaver.observe.histogram import JOIN_SECONDS
from palaver.observe.logs import trace_context
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import JSON, KEEPALIVE_FRAMES, MSGPACK, Codec, encode_nodes
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.conversation import SendMessage
from palaver.protocol.methods.session import MAX_NODES, Join
from palaver.protocol.request import Envelope, Request, UndecodableRequest
from palaver.records.write_queue import ResultFuture, completed
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.turns import NO_ROOM, Steps
from palaver.settings import LiveSettings
from palaver.signaling.admission import (
    LARGE_BYTES,
    RELAYED,
    AdmissionController,
    ClientErrorLimiter,
    RefusedJoins,
    enter_queue,
    stop_queue,
)
from palaver.signaling.handlers.auth import AuthHandler
from palaver.signaling.join_queue import wait_behind_join
from palaver.signaling.media_negotiator import BUSY_RETRY_MS
from palaver.signaling.message import (
    MAX_BACKLOG_BYTES,
    ClientBacklog,
    ClientConnectionState,
    Forward,
    Message,
    MessageOrDict,
    Outcome,
    QueuedReply,
    Resume,
    Step,
    Wait,
    answer_heartbeat,
    as_heartbeat,
    ask_again,
)
from palaver.signaling.ports import (
    GOING_AWAY,
    GOING_AWAY_SECONDS,
    SOCKET_LOST,
    SOCKET_NODE_LOST,
    ClientForwarder,
    Connection,
    ForwardedClient,
    QueryNeedsOwnerError,
    RoomDirectory,
    RoomOwnedByOtherNode,
    Tracer,
    accepts_keepalives,
    check_connection,
    is_pausable,
)
from palaver.signaling.router import FastPathFactory, SignalingRouter, query_owner

log = logging.getLogger(__name__)

FAST_PATH_METHODS: Final = RELAYED | {"heartbeat"}
"""Methods whose success in Python gives a connection the native fast path. A `sendMessage` or an offer to a peer does so
before it is handled, and the join of a peer-to-peer call with its reply."""
ANNOUNCEMENTS_PER_TICK: Final = 500
"""Number of clients that are told of a new node in one tick of 50 ms, so that 20,000 writes spread over 2 s."""
NEWCOMERS: Final = "\0newcomers"
"""Name of the queue of the joins that arrive when the budget of a turn is spent. No room has such a name."""
WAITING_JOINS: Final = "\0joins"
"""Name of the share of a turn for the joins that have waited for admission. No room has such a name."""
KEEPALIVE_SECONDS: Final = 0.75
"""Interval between two keepalive notifications to a client whose socket is not read, in seconds. Clients suspect a node that
sends nothing for 1.5 s after a heartbeat."""
_WAITING_OUTCOMES: Final = frozenset({Wait, Forward, CoroutineType})
_NOT_CONNECTED: Final = "its socket has closed, was not passed to connected(), or belongs to a room of another node"
_DICT_KEYS: Final = ("sender", "method", "params", "jsonrpc", "id")
"""Keys of a program's request. The last two let a program pass on a client's decoded request, which the program then answers."""


@part_of_node("node.message_handler")
@dataclass(eq=False, repr=False, kw_only=True)
class SignalingMessageHandler:
    """Entry point for client messages.

    The gateway calls `connected`, `received` and `disconnected` on one event loop. `spawn` runs coroutines that wait
    for a media node; `clock` returns monotonic seconds, `wall` seconds since the Unix epoch.

    Input for which this turn of the event loop has no time left waits in the client's backlog (`TurnScheduler`). Heartbeats do
    not wait, so that clients can tell a busy node from a dead one. A client with several waiting messages is not read until they
    are handled, and gets keepalive notifications instead.

    A reply takes its place among the client's events when the request has its result or error. If the reply cannot be sent then,
    because the room's successor must confirm the change or a batch is incomplete, later events wait in the room's log and later
    replies in a queue. Only the replies to heartbeats overtake them.
    """

    router: SignalingRouter
    admission: AdmissionController
    sessions: SessionManager
    auth: AuthHandler
    settings: LiveSettings
    clock: Callable[[], float]
    wall: Callable[[], float]
    spawn: Callable[[Coroutine[Any, Any, None]], object]
    new_future: Callable[[], ResultFuture]
    tracer: Tracer | None
    forwarding: ClientForwarder | None
    directory: RoomDirectory
    refused_joins: RefusedJoins

    def __post_init__(self) -> None:
        self._error_limiter = ClientErrorLimiter(self.settings)
        self.errors = self._error_limiter.by_reason
        """Number of error replies by reason, for metrics."""
        self.seconds = self.router.seconds
        self._methods = self.router.methods
        self.join_seconds = Histogram(JOIN_SECONDS)
        """Durations from connecting to having joined a room."""
        self._turns = self.sessions.turns
        self._callers: dict[int, ClientConnectionState] = {}
        self._keepalives: OrderedDict[ClientConnectionState, float] = OrderedDict()
        """Clients whose sockets were paused for a backlog, with the times of their next keepalives, earliest first."""
        self._failover_urls: tuple[str, ...] = ()
        """Result of `ClientForwarder.failover_urls` at the previous tick."""
        self._uninformed: list[Connection] = []
        """Connections that have yet to be told of a new node."""
        self._entry_points: dict[str, Callable[[Message], Outcome]] = {
            "join": self.handle_join,
            "sdpOffer": self.handle_offer,
            "sdpAnswer": self.handle_answer,
            "iceCandidate": self.handle_ice,
        }
        self.sessions.handle_join = self.handle_join
        self.admission.from_dict = self._from_dict
        self.fast_paths = FastPathFactory(
            admission=self.admission,
            sessions=self.sessions,
            settings=self.settings,
            calls=self.router.calls,
            seconds=self.seconds,
            clock=self.clock,
            wall=self.wall,
            has_outdated_nodes=self._has_outdated_nodes,
        )

    # --- interface for the gateway ---

    def connected(
        self,
        connection: Connection,
        session: str | None = None,
        last_seq: int | None = None,
        room: str = NO_ROOM,
        ticket: str = "",
    ) -> None:
        """Register a new client connection.

        `session` is the id of a session that began at another node. `last_seq` is given if this node has taken over the client's
        `room`, and is the last event that the client has received. `ticket` is then the resume ticket of the socket, if known.
        Raise ValueError if a program registers a connection twice.
        """
        if session is None:
            check_connection(connection, "the connection must be")
            if connection.id in self._callers or (self.forwarding is not None and self.forwarding.has(connection)):
                raise ValueError("the connection was already passed to connected()")
        caller = self.admission.new_caller(connection, self.sessions.new_session(connection, session))
        caller.connected_at = self.clock()
        caller.is_forwarded = session is not None
        self._callers[connection.id] = caller
        if last_seq is not None:
            caller.wanted_room, caller.session.ticket = room, ticket
            if self._turns.must_wait(room, is_urgent=False):
                self._start_backlog(caller, room, last_seq)
            else:
                self._turns.call(room, partial(self._attach_to_moved_session, caller, last_seq), is_urgent=False)
        elif connection.bearer is not None:
            self.auth.authenticate_handshake(caller, connection.bearer)

    def caller(self, connection: Connection) -> ClientConnectionState:
        """Return the signaling state of an open connection. Raise KeyError if the connection was forwarded to another node."""
        return self._callers[connection.id]

    def received(self, connection: Connection, message: bytes) -> None:
        """Handle one message. Every request with an id gets exactly one reply."""
        self.received_together(connection, [message])

    def received_together(self, connection: Connection, messages: list[bytes]) -> None:
        """Handle messages that were received together, in order, until the connection closes."""
        caller = self._callers.get(connection.id)
        if caller is None:
            if self.forwarding is not None and self.forwarding.has(connection):
                self.forwarding.received_together(connection, messages)
            elif connection.is_open:
                raise ValueError("the connection was not passed to connected(), or has ended")
            return
        turns = self._turns
        for index, message in enumerate(messages):
            if turns.queues or turns.is_budget_spent:
                room = self._queue_for(caller, message)
                if caller.backlog is not None or self._must_wait(room):
                    if len(messages) > 1 or not self._answer_heartbeat(caller, message):
                        self._add_to_backlog(caller, room, messages[index:])
                    return
            joined_room, began = caller.session.room, turns.clock()
            try:
                if (join := self._handle_message(caller, message)) is not None:
                    self._forward(join, messages[index:])
                    return
            finally:
                turns.charge(caller.wanted_room if joined_room is None else joined_room.id, began)
            if not connection.is_open:
                return

    def received_lossy(self, session: SignalingSession, message: bytes) -> None:
        """Handle a message from a client's data channel.

        Only a lossy `sendMessage` without an id is accepted, because data channels carry no replies. Anything else is
        ignored.
        """
        caller = self._caller_of(session)
        now, size = self.clock(), len(message)
        if caller is None or (size > LARGE_BYTES and not self.admission.admits_large(caller, size, now)):
            return
        request = JSON.request(message)
        if request is None or request.id is not UNSET:
            return
        if isinstance(request.params, SendMessage) and request.params.lossy:
            self._dispatch(Message(caller, JSON, request.method, UNSET, now, size, request.params), None)

    def send_message(self, session: SignalingSession, params: SendMessage) -> None:
        """Send a chat message on behalf of a participant whose client uses another protocol, such as LiveKit's.

        The rights and rate limits of `sendMessage` apply. There is no reply: a refused message is lost.
        """
        caller = self._caller_of(session)
        if caller is not None:
            # Encoded, so that the limits of all fields apply.
            raw = msgspec.json.encode(params)
            message = Message(caller, JSON, "sendMessage", UNSET, self.clock(), len(raw), raw=Raw(raw))
            try:
                self.router.route(message)
            except ProtocolError as error:
                log.debug("a message from a data channel was refused: %s", error)

    def disconnected(self, connection: Connection, code: int) -> None:
        """Handle a closed socket. The participant stays in the room for the grace period."""
        if code == GOING_AWAY and is_pausable(connection):
            code = SOCKET_LOST
        caller = self._callers.get(connection.id)
        if caller is None:
            assert self.forwarding is not None, "the connection was not passed to connected(), or has ended"
            self.forwarding.disconnected(connection, code)
        elif caller.backlog is not None:
            caller.backlog.close_code = code
        else:
            del self._callers[connection.id]
            if (room := caller.session.room) is None:
                self._release_session(caller, code)
            elif caller.session.sink is connection:
                self._turns.call(room.id, partial(self._release_session, caller, code), is_urgent=False)

    def _release_session(self, caller: ClientConnectionState, code: int) -> None:
        """Suspend or end the session of a connection that has closed with this code."""
        session = caller.session
        for request in caller.pending:
            self.admission.joins.discard(request)
        caller.replies.clear()
        if session.sink is not caller.connection:
            return  # another socket has resumed the session, or the session has ended
        if session.state == "joined":
            lost_at = self.sessions.failure_noticed_by() if code == SOCKET_NODE_LOST else self.clock()
            max_seconds = GOING_AWAY_SECONDS if code == GOING_AWAY else math.inf
            if code == GOING_AWAY and session.blocked_channels is not None:
                max_seconds = 0  # an encoder or player whose token has expired cannot resume
            self.sessions.suspend(session, lost_at, max_seconds)
        else:
            self.sessions.end(session, "left")

    def _has_outdated_nodes(self, connection: Connection) -> bool:
        caller, urls = (
            self._callers[connection.id],
            None if self.forwarding is None else self.forwarding.failover_urls(),
        )
        if urls is None or caller.checked_urls is not urls:
            if caller.has_outdated_nodes(self.directory.nodes(connection.host)):
                return True
            caller.checked_urls = urls
        return False

    def _caller_of(self, session: SignalingSession) -> ClientConnectionState | None:
        return None if session.sink is None else self._callers.get(cast("Connection", session.sink).id)

    def _attach_to_moved_session(self, caller: ClientConnectionState, last_seq: int) -> None:
        """Attach a connection to its session in a room that this node has taken over from another node.

        Close the connection with STATE_GAP if the client has to resume: its session is unknown, has had a later socket, or
        `last_seq` comes from the other side of a partition. A socket that the client has given up would repeat old requests.
        """
        connection, session = caller.connection, self.sessions.sessions.get(caller.session.session_id)
        is_replaced = session and (session.sink is not None or caller.session.ticket not in ("", session.ticket))
        if session is None or is_replaced or session.is_foreign_seq(last_seq):
            self.sessions.end(caller.session, "left")
            connection.close(CloseCode.STATE_GAP, "the session was not transferred with its room: resume")
            return
        caller.session, connection.authenticated = session, True
        session.continue_on(connection, last_seq)
        room, participant = session.room, session.participant
        if room is not None and participant is not None:
            room.media.announce_failed_transports(participant)
        self.auth.take_over_anonymous(caller)
        self.sessions.deliver_all()

    def _forward(self, join: Message, messages: list[bytes]) -> None:
        """Forward a connection to the node that owns the room, together with the message that contains the join."""
        assert self.forwarding is not None, "a single node owns every room"
        caller, connection, session, params = join.caller, join.caller.connection, join.session, join.params
        del self._callers[connection.id]
        session.sink = None
        session.transition("end")
        connection.authenticated = True  # The token of the join, or an earlier one, was valid.
        token = caller.token or (None if params.token else connection.bearer)
        self.forwarding.forward(
            ForwardedClient(connection, params.room, session.session_id, token, messages, join.span, params.token)
        )

    # --- input that waits for a later turn ---

    def _queue_for(self, caller: ClientConnectionState, message: bytes) -> str:
        """Return the room in whose queue a client's message waits if the message cannot be handled now.

        Newcomers who only lack budget share one queue, so that a rush takes few turns from running calls.
        """
        if caller.session.room is not None:
            return caller.session.room.id
        request = (MSGPACK if caller.connection.binary else JSON).request(message)
        if request is None or type(request.params) is not Join:
            return caller.wanted_room
        join = request.params
        is_newcomer = join.resume is None and self._turns.is_budget_spent and join.room not in self._turns.queues
        return NEWCOMERS if is_newcomer else join.room

    def _must_wait(self, room: str) -> bool:
        """Return whether a message must wait in a room's queue. Newcomers wait for admission instead, which costs little."""
        return self._turns.must_wait(room) and not (room == NEWCOMERS and self.admission.joins.is_limiting)

    def _answer_heartbeat(self, caller: ClientConnectionState, message: bytes) -> bool:
        """Answer a heartbeat ahead of the work that waits for its room. Return False for any other message."""
        session, connection = caller.session, caller.connection
        if (heartbeat := as_heartbeat(connection, message)) is None:
            return False
        if session.room is not None and session.room.id not in self._turns.operations and not self._turns.is_paused:
            self._handle_message(caller, message)
        elif session.room is not None:
            answer_heartbeat(connection, heartbeat, session.last_seq, self.wall())
        elif caller.backlog is not None and caller.backlog.last_seq is not None:
            answer_heartbeat(connection, heartbeat, caller.backlog.last_seq, self.wall())
        else:
            return False
        return True

    def _start_backlog(self, caller: ClientConnectionState, room: str, last_seq: int | None = None) -> ClientBacklog:
        """Make all further input of a client wait for the room. With `last_seq`, attach the client to its moved session first."""
        backlog = caller.backlog = ClientBacklog(room, last_seq)
        caller.connection.fast_path = None  # later messages must not overtake the backlog
        self._turns.defer(room, self._handle_backlog(caller, backlog), is_urgent=False)
        return backlog

    def _add_to_backlog(self, caller: ClientConnectionState, room: str, messages: list[bytes]) -> None:
        turns = self._turns
        if room in turns.queues or len(messages) > 1:
            turns.sparse_rooms.pop(room, None)
        elif caller.session.room is not None and caller.backlog is None:  # the new backlog creates the room's queue
            turns.sparse_rooms[room] = None
        connection, backlog = caller.connection, caller.backlog or self._start_backlog(caller, room)
        turns.prioritize(backlog.room)
        if not backlog.add(messages):
            connection.close(CloseCode.RATE_LIMITED, "the client sends faster than its room can receive")
        elif is_pausable(connection) and (len(backlog.messages) > 1 or not connection.authenticated):
            # A read costs more than handling its message, so reading ahead would starve the handlers. The kernel collects the
            # rest for one read. A client that only awaits one reply is still read, so that its heartbeats are answered.
            connection.pause_reading()
            if connection.authenticated:
                self._keepalives.setdefault(caller, self.clock() + KEEPALIVE_SECONDS)

    def send_keepalives(self) -> None:
        """Show the clients whose heartbeats may wait unread that this node is alive. Must be called at least every 100 ms."""
        now, keepalives = self.clock(), self._keepalives
        while keepalives and next(iter(keepalives.values())) <= now:
            caller, _ = keepalives.popitem(last=False)
            caller.connection.send_frame(KEEPALIVE_FRAMES[caller.connection.binary])
            if caller.backlog is not None:
                keepalives[caller] = now + KEEPALIVE_SECONDS

    def announce_nodes(self) -> None:
        """Send a new node's URL to the clients with sockets here, who need it if this node stops next. Call at every tick.

        The loss of a node can wait for the heartbeats, and so can a new node if the clients' lists are full.
        """
        if self.forwarding is None:
            return
        before, urls = self._failover_urls, self.forwarding.failover_urls()
        self._failover_urls = urls
        if urls is not before and len(before) < MAX_NODES and not set(urls).issubset(before):
            self._uninformed = [
                caller.connection for caller in self._callers.values() if caller.session.room is not None
            ]
            self._uninformed += self.forwarding.connections()
        for connection in self._uninformed[:ANNOUNCEMENTS_PER_TICK]:
            if accepts_keepalives(connection):
                nodes = self.forwarding.sort_by_distance(connection, self.directory.nodes(connection.host))
                connection.send(encode_nodes(nodes[:MAX_NODES], is_binary=connection.binary))
        del self._uninformed[:ANNOUNCEMENTS_PER_TICK]

    def _handle_backlog(self, caller: ClientConnectionState, backlog: ClientBacklog) -> Steps:
        """Handle a client's waiting messages, including those sent just before the connection ended, and then that end."""
        connection, backlog.is_running = caller.connection, True
        try:
            if backlog.last_seq is not None:
                self._attach_to_moved_session(caller, backlog.last_seq)
            if backlog.close_code is not None and backlog.room == NEWCOMERS:
                backlog.messages.clear()  # a newcomer who has given up must not take a seat
            while backlog.messages:
                message, was_open = backlog.take(), connection.is_open
                if (join := self._handle_message(caller, message)) is not None:
                    self._forward(join, [message, *backlog.messages])
                    break
                if was_open and not connection.is_open:
                    break
                if backlog.messages and self._turns.is_share_spent():
                    backlog.is_running, connection.fast_path = False, None
                    yield
                    backlog.is_running = True
        except Exception:
            log.exception("the message handler failed; connection %d is closed with 1011", connection.id)
            connection.close(CloseCode.INTERNAL_ERROR, "internal error")
        caller.backlog = None
        if backlog.close_code is None:
            if is_pausable(connection):
                connection.resume_reading()
                if connection.queued_bytes:  # otherwise the client may have heard nothing, and its heartbeat be unread
                    self._keepalives.pop(caller, None)
        elif self._callers.get(connection.id) is caller:
            del self._callers[connection.id]
            self._release_session(caller, backlog.close_code)
        else:  # the connection has been forwarded
            self.disconnected(connection, backlog.close_code)

    # --- entry points into the router ---
    # Each returns and raises what `SignalingRouter.route` does.

    def handle_join(self, message: MessageOrDict) -> Outcome:
        """Handle a `join`: let the sender enter a room, or resume its session."""
        if type(message) is not Message or message.method != "join":
            message = self._to_message("join", message)
        return self.router.route(message)

    def handle_offer(self, message: MessageOrDict) -> Outcome:
        """Handle an `sdpOffer`: pass it to a peer, or get the media node's answer."""
        if type(message) is not Message or message.method != "sdpOffer":
            message = self._to_message("sdpOffer", message)
        return self.router.route(message)

    def handle_answer(self, message: MessageOrDict) -> Outcome:
        """Handle an `sdpAnswer`: pass it to the peer or media node that has made the offer."""
        if type(message) is not Message or message.method != "sdpAnswer":
            message = self._to_message("sdpAnswer", message)
        return self.router.route(message)

    def handle_ice(self, message: MessageOrDict) -> Outcome:
        """Handle an `iceCandidate`: pass the candidates to a peer or the media node."""
        if type(message) is not Message or message.method != "iceCandidate":
            message = self._to_message("iceCandidate", message)
        return self.router.route(message)

    def _to_message(self, method: str, source: MessageOrDict) -> Message:
        """Return the message for a dict. Raise ValueError for a message of another method."""
        message = source if isinstance(source, Message) else self._from_dict(source, method)
        if message.method != method:
            raise ValueError(f"expected a message of the method {method}, not of {message.method}")
        return message

    # --- requests that a program makes for a client ---

    def _from_dict(self, request: object, default_method: str | None = None) -> Message:
        """Return the message for a program's dict. Raise TypeError, ProtocolError invalid_request, or as `make_message`."""
        if not isinstance(request, Mapping):
            raise TypeError(f"expected a dict or a message from make_message, not {type(request).__name__}")
        if request.get("sender") is None:
            raise ProtocolError("invalid_request", 'the message has no "sender": a session, its id or a connection')
        if unknown := [key for key in request if key not in _DICT_KEYS]:
            raise ProtocolError("invalid_request", f'unknown keys {unknown}: the fields of a request go into "params"')
        if not isinstance(method := request.get("method", default_method), str):
            raise ProtocolError("invalid_request", 'the message needs a "method", such as "join"')
        return self.make_message(request["sender"], method, request.get("params"))

    def make_message(
        self, sender: SignalingSession | str | Connection, method: str, params: Mapping[str, Any] | None = None
    ) -> Message:
        """Return a request of a connected client, for `SignalingRouter.route` and the `handle_` methods.

        The request has the rights and rate limits of the client. The program gets its result or error, and the client only the
        resulting events. A string as `sender` is a `session_id`. Raise ProtocolError method_not_found, not_found for an unknown
        id, or wrong_state if the client is not connected to this handler.
        """
        if isinstance(sender, str):
            if sender not in self.sessions.sessions:
                raise ProtocolError("not_found", f"unknown sender: no active session has the session_id {sender!r}")
            sender = self.sessions.sessions[sender]
        elif not isinstance(sender, SignalingSession):
            check_connection(sender, "the sender must be a session, its session_id or")
        if method not in self._methods:
            raise ProtocolError("method_not_found", f"there is no method {method!r}")
        if isinstance(sender, SignalingSession) and sender.room is not None:
            self._turns.finish_operation(sender.room.id)
        caller = self._caller_of(sender) if isinstance(sender, SignalingSession) else self._callers.get(sender.id)
        if caller is None:
            raise ProtocolError("wrong_state", f"the sender is not connected: {_NOT_CONNECTED}")
        raw = msgspec.json.encode(params)  # encoded, so that the limits of all fields apply
        return Message(
            caller, JSON, method, UNSET, self.clock(), len(raw), raw=Raw(raw), finish=self._finish_for_program
        )

    def _finish_for_program(self, message: Message, outcome: Outcome) -> Outcome:
        """Turn the outcome of a program's request into a result, a coroutine or an exception. Replicate and send its changes."""

        async def finish_later(work: Awaitable[Any], is_step: bool) -> Any:
            value = await work
            return await completed(self._finish_for_program(message, value() if is_step else value))

        if isinstance(outcome, Forward):
            raise (RoomOwnedByOtherNode if message.method == "join" else QueryNeedsOwnerError)(outcome.room)
        if isinstance(error := outcome.refusal if isinstance(outcome, Wait) else outcome, Exception):
            raise error
        if isinstance(outcome, Wait):
            future = self.new_future()
            outcome.begin(cast("Resume", lambda step: future.done() or future.set_result(step)))  # done: cancelled
            return finish_later(future, is_step=True)
        if isinstance(outcome, Coroutine):
            return finish_later(outcome, is_step=False)
        self._dispatch(message, None, lambda: outcome)
        return outcome

    # --- request processing ---

    def _handle_message(self, caller: ClientConnectionState, message: bytes) -> Message | None:
        """Handle a request or a batch. Return the join, if any, for which the connection must be forwarded with this message."""
        connection, faults = caller.connection, self.sessions.faults
        if not connection.is_open and caller.session.sink is not connection:
            return None  # the session has ended or moved while the message was waiting
        if faults.active and faults.is_partitioned(caller.session):
            return None
        if self.sessions.undelivered:
            self.sessions.deliver_all()  # earlier events precede the reply
        if connection.fast_path is None and (b"sendMessage" in message or b"p2p" in message) and caller.session.room:
            self._enable_fast_path_early(caller)
        fast = connection.fast_path
        if fast is not None and fast.pass_on(message):
            return None
        if len(message) > LARGE_BYTES and not self.admission.admits_large(caller, len(message), self.clock()):
            connection.close(CloseCode.RATE_LIMITED, "the client sends more bytes than the rate limit allows")
            return None
        codec = MSGPACK if connection.binary else JSON
        request = codec.request(message)
        if request is None:
            return self._handle_envelopes(caller, codec, message)
        if type(request.params) is Join:
            caller.wanted_room = request.params.room
        return self._handle_request(caller, codec, request, len(message), None)

    def _enable_fast_path_early(self, caller: ClientConnectionState) -> None:
        """Give a connection the fast path before its first use, unless Python has yet to see a request succeed."""
        if self.tracer is None and not (caller.is_waiting or caller.refusals or caller.session.previous_ticket):
            self.fast_paths.enable(caller)

    def _prepare_for_offers(self, join: Message) -> None:
        """Give the fast path to a client that has joined a peer-to-peer call, whose offers follow at once."""
        caller, room = join.caller, join.caller.session.room
        if room is None or room.call != "p2p" or caller.pending or join.finish:
            return
        if self.forwarding is None or not self.forwarding.is_recovering:  # no message may overtake the buffered ones
            self._enable_fast_path_early(caller)

    def _handle_envelopes(self, caller: ClientConnectionState, codec: Codec, message: bytes) -> Message | None:
        """Handle a batch, or a request that could not be decoded in one pass."""
        requests, is_batch = codec.requests(message)
        batch = QueuedReply(len(requests), codec) if is_batch else None
        for entry in requests:
            if isinstance(entry, UndecodableRequest):
                self._error_limiter.count(caller, entry.error, self.clock())
                reply = None if entry.id is UNSET else codec.failure(entry.id, entry.error)
                self._respond(caller, reply, None, batch)
            else:
                if is_batch and caller.session.room is not None:  # an earlier entry may have begun an operation
                    self._turns.finish_operation(caller.session.room.id)
                size = len(memoryview(entry.params)) if is_batch else len(message)
                if caller.anonymous is not None:  # the budget also counts the bytes around the params
                    size = max(size, len(message) // len(requests))
                if (join := self._handle_request(caller, codec, entry, size, batch)) is not None:
                    return join
        if batch is not None and batch.unanswered:
            self._send_replies(caller)
        return None

    def _handle_request(
        self,
        caller: ClientConnectionState,
        codec: Codec,
        request: Request | Envelope,
        size: int,
        batch: QueuedReply | None,
    ) -> Message | None:
        now = self.clock()
        if caller.session.previous_ticket or caller.session.has_foreign_seq:
            caller.session.confirm_ticket()
        if isinstance(request, Envelope):
            message = Message(caller, codec, request.method, request.id, now, size, raw=request.params)
        else:
            message = Message(caller, codec, request.method, request.id, now, size, request.params)
        if self.tracer is not None:
            message.begin_span(self.tracer, request.traceparent, self._methods)
        if batch is not None:
            batch.joins += message.method == "join"
        if (queue := request.queue) is not None:
            message.queue = queue
            if caller.stopped_queues and (refusal := enter_queue(caller, queue, restarts=request.restart)):
                self._fail(message, refusal, batch)
                return None
        if request.traceparent is UNSET:
            return self._dispatch(message, batch)
        with trace_context(request.traceparent):
            return self._dispatch(message, batch)

    def _dispatch(self, message: Message, queued: QueuedReply | None, step: Step | None = None) -> Message | None:
        """Run a request's handler, or its `step` after a wait, and act on the outcome. Every wait ends in `_resume`.

        Return the request if it is a join whose connection must be forwarded, for which the caller has the client's messages.
        """
        caller = message.caller
        try:
            outcome: Any = step() if step else self._entry_points.get(message.method, self.router.route)(message)
        except Exception as error:
            if step or caller.behind_join is None or getattr(error, "reason", "") != "wrong_state":
                self._fail(message, error, queued)
                return None
            outcome = wait_behind_join(caller.behind_join, message, BUSY_RETRY_MS)
        kind = type(outcome)
        if kind is Forward and message.method == "join":
            if queued is None or queued.joins == 1:
                return message
            rule = "the rooms of this batch are on several nodes: send this request alone"  # the first join would lead back
            self._fail(message, ProtocolError("unavailable", rule, after_ms=0), queued)
        elif kind in _WAITING_OUTCOMES:
            caller.pending[message], resume = queued, partial(self._resume, message)
            if kind is Wait:
                outcome.begin(resume)
            elif kind is Forward:
                query_owner(self.forwarding, outcome.room, message, resume)
            else:
                self.spawn(_resume_after(outcome, partial(resume, has_changed=True)))
        elif isinstance(outcome, Exception):
            self._fail(message, outcome, queued)
        elif self.forwarding is not None and self._needs_replication_first(message):
            self._reply_after_replication(message, outcome, queued, self.forwarding)
        else:
            self._succeed(message, outcome, queued)
        return None

    def _resume(self, message: Message, step: Step | None, *, has_changed: bool = False) -> None:
        """Continue a waiting request with a step, or with None from its start, unless the request has been answered.

        Undelivered events precede the reply, unless the request `has_changed` the room already.
        """
        caller = message.caller
        if message not in caller.pending:
            return
        if not has_changed:
            self.sessions.deliver_all()
        queued, is_open = caller.pending.pop(message), caller.connection.is_open
        if self._dispatch(message, queued, step or (None if is_open else ask_again)) is not None:
            # The room has moved while the join waited. Other input of the client could not follow the join in order.
            is_alone = not (queued or caller.pending or caller.backlog or caller.session.room)
            if is_alone and is_open and message.id is not UNSET:
                self._forward(message, [message.codec.encode_request(message.id, message.method, message.params)])
            else:
                self._fail(message, ask_again(), queued)
        if queued is not None and queued.unanswered:
            self._send_replies(caller)

    def finish_waiting_joins(self) -> None:
        """Handle the waiting joins that are admitted now, and refuse the overdue ones. Must be called regularly."""

        def steps() -> Steps:
            while self.admission.joins.finish_next(self.clock()):
                yield

        if self.admission.joins and WAITING_JOINS not in self._turns.queues:
            self._turns.run(WAITING_JOINS, steps())

    def _needs_replication_first(self, message: Message) -> bool:
        """Return whether the reply to a request must still wait until its change is replicated to the room's successor.

        A `join` that repeats an earlier one changes nothing and need not wait.
        """
        is_first = (message.is_decision or self._methods[message.method].copied == "first") and not message.is_applied
        return is_first and (message.reply_precedes_events or message.method != "join")

    def _reply_after_replication(
        self, message: Message, result: Struct, queued: QueuedReply | None, forwarding: ClientForwarder
    ) -> None:
        """Delay the reply until the change is replicated to the room's successor, if the room has one."""
        caller, room, participant = message.caller, message.session.room, message.session.participant
        if room is None or participant is None:
            self._succeed(message, result, queued)
            return
        message.is_applied, caller.pending[message] = True, queued
        room.mark_changed(participant.peer)
        resume = partial(self._resume, message, lambda: result, has_changed=True)
        forwarding.confirm(room.id, resume, message.method == "join")
        if message in caller.pending:
            reply = caller.pending[message] = queued or QueuedReply()
            reply.take_place(caller)
            self._send_replies(caller)

    def _refuse_pending(self, caller: ClientConnectionState) -> None:
        """Refuse the waiting requests that have changed nothing yet, because the socket is about to close."""
        for message in [message for message in caller.pending if not message.is_applied]:
            if message.session.state == "gone":
                error = ProtocolError("wrong_state", "the session has ended in the meantime")
            else:
                error = ProtocolError("unavailable", "the socket is closing; repeat the request on the next one")
            self._fail(message, error, caller.pending.pop(message))

    def _succeed(self, message: Message, result: Any, batch: QueuedReply | None) -> None:
        caller = message.caller
        self.seconds[message.method].observe(self.clock() - message.now)
        caller.refusals = 0
        if self.forwarding is not None and self._methods[message.method].copied == "soon":
            caller.session.mark_changed()
        if message.method in FAST_PATH_METHODS and self.tracer is None and not (caller.is_waiting or message.finish):
            # With a tracer, every request must take the slow path to be traced. A program may read its client's socket itself.
            self.fast_paths.enable(caller)
        if message.span is not None:
            message.span.end(message.session.session_id, message.session.room_id)
        reply = None if message.id is UNSET else message.codec.reply(message.id, result)
        self._respond(caller, reply, message, batch)

    def _fail(self, message: Message, error: Exception, batch: QueuedReply | None) -> None:
        if not isinstance(error, ProtocolError):
            reference = self.sessions.new_id("e")
            log.error("handler failed", exc_info=error, extra={"method": message.method, "ref": reference})
            error = ProtocolError("internal", ref=reference)
        if message.span is not None:
            message.span.end(message.session.session_id, message.session.room_id, error.code, error.reason)
        message.error_reason = error.reason
        if message.queue is not None:
            stop_queue(message.caller, message.queue, error)
        self._error_limiter.count(message.caller, error, message.now, message.method)
        self.refused_joins.record_failure(message, error)
        reply = None if message.id is UNSET else message.codec.failure(message.id, error)
        self._respond(message.caller, reply, message, batch)

    def _respond(
        self, caller: ClientConnectionState, reply: bytes | None, message: Message | None, queued: QueuedReply | None
    ) -> None:
        """Send a reply (None for a notification), or queue it behind earlier ones. Then send the events that follow it."""
        if message is not None and (caller.pending or caller.replies):
            if message.close_after_reply is not None:
                self._refuse_pending(caller)
            is_ordered = message.close_after_reply or (reply is not None and message.method != "heartbeat")
            if queued is None and caller.replies and is_ordered:
                queued = QueuedReply()
        if queued is not None:
            queued.add(caller, reply, message)
            queued.take_place(caller)
            if not queued.unanswered:
                self._send_replies(caller)
            return
        if reply is not None:
            caller.connection.send(reply)
        if message is not None:
            if message.reply_precedes_events and caller.session.sink is caller.connection:
                caller.session.uncork()
            self._after_reply(message)
        if caller.errors or caller.refusals:
            self._error_limiter.close_if_excessive(caller)

    def _send_replies(self, caller: ClientConnectionState) -> None:
        """Send the complete replies at the head of a client's queue, each followed by the events up to the next reply."""
        connection, session, queue = caller.connection, caller.session, caller.replies
        while queue and not queue[0].unanswered:
            reply = queue.pop(0)
            caller.reply_bytes -= reply.size
            if reply.parts and not (session.state == "suspended" and reply.would_overtake(session)):
                connection.send(reply.parts[0] if reply.batch_codec is None else reply.batch_codec.batch(reply.parts))
            if session.sink is connection:
                session.uncork(queue[0].follows_seq if queue else None)
            for message in reply.messages:
                self._after_reply(message)
            if not queue and (caller.errors or caller.refusals):
                self._error_limiter.close_if_excessive(caller)
        if self.sessions.undelivered:
            self.sessions.deliver_all()
        if queue:
            connection.fast_path = None  # its replies would overtake the queue
            if caller.reply_bytes > MAX_BACKLOG_BYTES:
                connection.close(CloseCode.RATE_LIMITED, "the client sends faster than its room can reply")

    def _after_reply(self, message: Message) -> None:
        """Finish a request after its reply: send the events that it caused, then close the connection if requested."""
        if message.reply_precedes_events:
            self.join_seconds.observe(self.clock() - message.caller.connected_at)
            self._prepare_for_offers(message)
        if self.sessions.undelivered:
            self.sessions.deliver_all()
        if message.close_after_reply is not None:
            message.caller.connection.close(*message.close_after_reply)


async def _resume_after(work: Coroutine[Any, Any, Any], resume: Resume) -> None:
    try:
        outcome = await work
    except Exception as error:
        outcome = error
    resume(lambda: outcome)
    outcome = None  # the traceback of an error refers to this frame
