"""Session of a client, which continues over successive sockets.

Connects, joins, sends requests and heartbeats, updates the room's state and detects missing events. After a loss, the client
reconnects to the same node or another one. The session is resumed if a node still has it; otherwise the client joins again.
"""

import asyncio
import logging
import math
import random
import ssl
import time
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Literal

from palaver.client.absent_peers import AbsentPeers, Calls
from palaver.client.codec import Codec, Encoding, Message
from palaver.client.credentials import Credentials, Token
from palaver.client.errors import ClientError, ConnectionLost, RequestRefused, RequestTimeout, SessionLost
from palaver.client.events import Event, EventStream
from palaver.client.lease_keeper import LeaseKeeper
from palaver.client.message_order import LateMessages, SentMessages, missed_seqs
from palaver.client.node_selector import NodeSelector
from palaver.client.peer_requests import PeerRequests
from palaver.client.pending_requests import (
    FIRST_MESSAGE_BYTES,
    SOCKET_BOUND_METHODS,
    PendingRequest,
    PendingRequests,
    TraceParent,
)
from palaver.client.reconnector import UNAUTHENTICATED, Reconnector, join_retry_seconds
from palaver.client.room import Room
from palaver.client.websocket import SessionSocket
from palaver.protocol.close_codes import CLOSING_METHOD, KEEPALIVE_METHOD, RESET_METHOD, CloseCode
from palaver.protocol.methods.session import KEEP_WAITING_SECONDS

if TYPE_CHECKING:
    from aiortc import RTCDataChannel, RTCPeerConnection

State = Literal["new", "open", "waiting", "joined", "reconnecting", "closed"]
Tls = ssl.SSLContext | Callable[[str], Sequence[ssl.SSLContext]]
"""TLS context for all nodes, or a function that returns one or more contexts for a node's URL. The client tries the contexts in
order, until one accepts the node's certificate."""

MAX_REDIRECTS = 4
"""Maximum number of redirects that the first join follows. More indicate a loop."""
ENVELOPE_BYTES = 128
"""Upper bound for the size of a request's `id` and `traceparent`, in bytes."""
MEDIA_SETUP_METHODS = frozenset({"sdpOffer", "createProducer", "createConsumer", "resumeConsumer"})
MEDIA_SETUP_TIMEOUT_FACTOR = 4
"""Factor for the timeout of requests that set up media. Starting again after a failure adds work for a busy node."""
PROBE_AFTER_SECONDS = 2.5
"""Idle time after which the client sends an extra heartbeat, in seconds. TCP alone does not detect a stalled node, whose kernel
still acknowledges packets.
"""
MIN_HEARTBEAT_TIMEOUT_SECONDS = 1.5
"""Minimum timeout of a heartbeat, in seconds. The timeout is four round-trip times if that is longer."""
MAX_HEARTBEAT_TIMEOUT_SECONDS = 6.0
"""Maximum timeout of a heartbeat, in seconds. The last round trip may have included a stall of the node."""
SLOW_LINE_BYTES_PER_SECOND = 2000
"""Upload rate of the slowest supported line (16 kbit/s). Buffers on the way hide the real rate."""
SILENCE_SECONDS = 5.0
"""Time that a silent socket gets to recover before the application is told of it, and before a refusal elsewhere ends the client,
in seconds."""
CONNECT_SECONDS = 10.0
RECONNECT_TIMEOUT_FACTOR = 2
"""Factor for the timeout of repeated connection attempts. A new attempt would start at the end of a busy node's queue."""
READ_AFTER_STALL_SECONDS = 0.1
"""Time to read messages that arrived during a stall of the event loop, in seconds, before the node is considered silent."""
SESSION_ENDS = frozenset({CloseCode.KICKED, CloseCode.BANNED, CloseCode.REPLACED, CloseCode.ROOM_CLOSED})
OVERSIZED = frozenset({CloseCode.TOO_BIG, 4409})
"""Close codes for an oversized message. Daphne allows only the second."""
SILENT_REASON = "the node does not respond"
LOSSY_LABEL = "lossy"
MAX_LOSSY_MESSAGE_BYTES = 16 * 1024
"""Maximum size of a message on the data channel, in bytes. Larger ones use the WebSocket, where errors get a reply."""
MAX_LOSSY_BUFFERED_BYTES = 64 * 1024
"""Size of the data channel's send buffer above which new messages are dropped, in bytes."""

_log = logging.getLogger(__name__)


@dataclass
class SilentSocket:
    """Socket of the session after its node has missed a heartbeat. The client uses it until another one has the session."""

    connection: SessionSocket
    announcement: asyncio.TimerHandle
    has_answered: bool = False
    """Whether a message has arrived since the last missed heartbeat."""
    attempt: Event | None = None
    """Latest attempt at another socket, which the application is not told of at first."""


class Session:
    """Signaling state machine of a `Client`, across reconnects. After `open`, call `end` and then `await closed()`."""

    def __init__(
        self,
        url: str,
        token: Token,
        *,
        encoding: Encoding,
        reconnect: bool,
        timeout: float,
        tls: Tls | None,
        headers: dict[str, str] | None,
        chance: random.Random,
        traceparent: TraceParent | None = None,
    ) -> None:
        self._nodes = NodeSelector(url)
        self.state: State = "new"
        self.is_waiting = False
        """Whether the first join has failed, and is being repeated."""
        self.room: Room | None = None
        self.events = EventStream()
        self.listeners: dict[str, dict[object, Callable[[Event], None]]] = {}
        self.rtt_seconds: float | None = None
        self.join_params: dict[str, Any] = {}
        self._credentials = Credentials(token)
        self._codec = Codec(encoding)
        self._may_reconnect = reconnect
        self._timeout = timeout
        self._tls = tls
        self._headers = headers
        self._rng = chance
        self._socket: SessionSocket | None = None
        """Socket that has the session, or on which the client joins or resumes."""
        self._silent: SilentSocket | None = None
        self._needs_other_node = False
        """Whether a node has failed the current join or resume, so that a load balancer should not select it by room again."""
        self._may_replace_itself = False
        """Whether a resume was sent beside a silent socket. The node closes that socket with 4504, even if its reply is lost."""
        self._suspected_end: ConnectionLost | None = None
        """Sign that a decision has ended the session, such as a close code. Ends the client only if the session is gone."""
        self._doubts_close_codes = False
        """Whether the node confirms the ends of sessions, so that a close code alone ends nothing."""
        self._previous: dict[str, Any] | None = None
        """Latest session, which a join names when it replaces that session."""
        self._sockets: set[SessionSocket] = set()
        self._requests = PendingRequests(self._codec, self._send, self._may_send, traceparent)
        self._authenticated_socket: SessionSocket | None = None
        self._sent_messages = SentMessages(self._codec)
        self._late_messages = LateMessages()
        self._absent_peers: AbsentPeers | None = None
        self.peer_requests = PeerRequests(self.call)
        self._lease_keeper = LeaseKeeper(self._call, self._emit)
        self.unreliable_channel = UnreliableChannel(self._emit)
        self._ticket: str | None = None
        self._ticket_url = self.url
        self._seat: dict[str, Any] | None = None
        """`session` of the last join's result."""
        self._reconnector: Reconnector | None = None
        self.last_seq = 0
        """Sequence number of the last event that the client has received."""
        self._last_message_at = 0.0
        self._has_missed_heartbeat = False
        """Whether a heartbeat has been missed, and none answered since. If a resume succeeds, the line may only be slow."""
        self._join_seconds = timeout
        """Timeout of a join. Doubles after each timeout, because a slow line may need longer for a large reply."""
        self._end_error: ClientError | None = None
        self.ended = asyncio.Event()
        self._tasks: dict[str, asyncio.Task[None]] = {}

    @property
    def url(self) -> str:
        """URL of the node that has the session, or of the next attempt."""
        return self._nodes.current

    # --- interface for Client ---

    async def open(self) -> None:
        """Get a token, and then open a socket if there is none. Raise TokenUnavailable or ConnectionLost."""
        if self.state == "closed":
            raise ClientError("this client is closed; create a new one")
        await self.token()  # first, because a node closes a socket that sends no token in time
        if self._socket is None:
            self._use_socket(await self._connect(self.url))

    async def _connect(self, url: str) -> SessionSocket:
        if callable(self._tls) and url.startswith("ws:"):
            return await self._open_socket(url, None)
        *preferred, last = self._tls(url) if callable(self._tls) else [self._tls]
        for tls in preferred:
            try:
                return await self._open_socket(url, tls)
            except ConnectionLost as error:
                if not isinstance(error.__cause__, ssl.SSLCertVerificationError):
                    raise
        return await self._open_socket(url, last)

    async def _open_socket(self, url: str, tls: ssl.SSLContext | None) -> SessionSocket:
        connection = SessionSocket(url, self._on_message, self._on_socket_closed)
        room = self.join_params.get("room") or self._credentials.room
        has_audience = self.room is not None and self.room.audience > 0
        spreads = has_audience or self._credentials.is_viewer or self._needs_other_node
        factor = RECONNECT_TIMEOUT_FACTOR if self.is_waiting or self.room is not None else 1
        await connection.open(factor * min(CONNECT_SECONDS, self._timeout), tls, self._headers, room, spreads=spreads)
        self._sockets.add(connection)
        return connection

    def _use_socket(self, connection: SessionSocket) -> None:
        if self.state == "closed":
            connection.socket.close()
            raise ClientError("the client was closed in the meantime")
        if connection.close_error is not None:
            raise connection.close_error
        self._socket, self._nodes.current = connection, connection.url
        if self.state == "new":
            self.state = "open"

    async def enter(self, *, wait: bool = False) -> None:
        """Join for the first time. Follow redirects, wait for an unavailable node, and with `wait` outlast transient errors."""
        now = asyncio.get_running_loop().time
        deadline, redirects, was_refused = now() + self._timeout, 0, False
        is_queued = False
        while True:
            try:
                await self.attempt(keep_waiting=is_queued)
                return
            except asyncio.CancelledError:
                if self.state == "open":
                    self._abandon_socket(CloseCode.NORMAL, "")  # withdraws a join that the node holds
                raise
            except ClientError as error:
                quick_delay = _quick_retry_seconds(error, was_refused=was_refused)
                delay = join_retry_seconds(error, self._rng) if wait else None
                was_refused = isinstance(error, RequestRefused)
                is_queued = wait and isinstance(error, RequestRefused) and bool(error.data.get("busy"))
                if quick_delay is not None and not is_queued and now() + quick_delay < deadline:
                    await self._sleep(quick_delay)
                elif isinstance(error, ConnectionLost) and redirects < MAX_REDIRECTS and self._nodes.sent(error):
                    redirects += 1
                    self._nodes.next()
                elif delay is not None:
                    if not (
                        isinstance(error, RequestRefused) and (error.retry == "same" or error.reason == "room_locked")
                    ):
                        self._abandon_socket(CloseCode.NORMAL, "")  # another node may answer
                    self._needs_other_node |= isinstance(error, RequestRefused) and error.retry == "elsewhere"
                    self.is_waiting = True
                    await self._sleep(delay)
                    deadline, redirects = now() + self._timeout, 0
                else:
                    raise

    async def _sleep(self, seconds: float) -> None:
        """Wait for `seconds`, or until the session ends."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.ended.wait()

    async def attempt(self, *, keep_waiting: bool = False) -> None:
        """Make one attempt to connect and join, resuming the previous session if possible.

        With `keep_waiting`, a busy node may hold the join for a minute.
        """
        await self.open()
        params = self.join_params | {"token": await self.token() or None}
        if self.room is not None:  # A room that has to be created again keeps its kind of call.
            params["call"] = self.room.call
        if self._ticket is not None and self.room is not None:
            resume = {"ticket": self._ticket, "lastSeq": self.last_seq, "epoch": self.room.epoch}
            try:
                await self._join(params | {"resume": resume})
                return
            except RequestRefused as error:
                if error.retry != "never" or (self._silent is not None and self._silent.has_answered):
                    raise
                if self._suspected_end is not None:
                    raise self._suspected_end from None
                if self._reconnector is not None and error.reason == "not_found":
                    self._reconnector.seat = None
                if self.url == self._ticket_url and error.reason == "not_found":  # another node may not know the ticket
                    self._ticket = None  # the ticket was used already, or has expired
        await self._join(params | {"keepWaiting": True} if keep_waiting else params)

    async def _join(self, params: dict[str, Any]) -> None:
        if self._socket is None:
            raise ConnectionLost(1006)
        if self._silent is not None:
            self._may_replace_itself = True
            self._announce_silence(self._silent)
        held_seconds = KEEP_WAITING_SECONDS if params.get("keepWaiting") else 0.0
        if self._previous is not None and "resume" not in params:
            params = params | {"previous": self._previous}
        try:
            await self._authenticate_large_join(params)
            await self.call_now("join", params, self._on_joined, seconds=self._join_seconds + held_seconds)
        except RequestTimeout:
            self._join_seconds = min(2 * self._join_seconds, 4 * self._timeout)
            raise
        except RequestRefused as error:
            self._credentials.check_refusal(error)
            if move := error.data.get("move"):
                self._ticket = None
                self._emit(Event("youMoved", move))
                await asyncio.sleep(0)  # `_follow_move` must precede the next attempt
                raise ConnectionLost(CloseCode.STATE_GAP, error.message) from None
            is_temporary_ban = self._previous is not None and (error.reason, error.retry) == ("banned", "same")
            if error.reason == "session_ended" or is_temporary_ban:  # the end of a ban brings nobody back
                raise ConnectionLost(error.data.get("closeCode", CloseCode.BANNED), error.message) from None
            raise

    async def _authenticate_large_join(self, params: dict[str, Any]) -> None:
        """Authenticate the socket if the join may exceed the size that a node accepts before authentication."""
        size = len(self._codec.notification("join", params)) + ENVELOPE_BYTES
        if size > FIRST_MESSAGE_BYTES and self._socket is not self._authenticated_socket:
            try:
                await self.authenticate(params["token"])
            except RequestRefused as error:
                if error.reason != "wrong_state":  # a header of the handshake, or a refused join, has authenticated it
                    raise

    async def authenticate(self, token: str | None) -> dict[str, Any]:
        connection = self._socket
        result = await self.call_now("auth", {"token": token})
        self._authenticated_socket = connection
        self._requests.max_bytes = result.get("limits", {}).get("messageBytes", math.inf)
        return result

    def allow_anonymous(self) -> None:
        self._credentials.allow_anonymous()

    async def token(self) -> str:
        return await self._credentials.token()

    async def call(self, method: str, params: dict[str, Any], seconds: float | None) -> dict[str, Any]:
        if method in ("claim", "release") and isinstance(params.get("name"), str):
            return await self._lease_keeper.call(method, params, seconds or self._timeout)
        return await self._call(method, params, seconds)

    async def _call(self, method: str, params: dict[str, Any], seconds: float | None) -> dict[str, Any]:
        """Send a request in its turn, or after the current reconnect. Repeat it within its timeout if the node asks for that."""
        if self.state in ("new", "closed"):
            code, cause = int(CloseCode.NORMAL), "the client is not connected"
            if isinstance(self._end_error, ConnectionLost):
                code, cause = self._end_error.code, f"the session has ended: {self._end_error.reason}"
            raise ConnectionLost(code, f"{method}: {cause}")
        factor = MEDIA_SETUP_TIMEOUT_FACTOR if method in MEDIA_SETUP_METHODS else 1
        request = self._requests.new(method, params, seconds or factor * self._timeout, is_patient=not seconds)
        request.on_result = partial(self._apply_result, request)
        return await self._requests.run(request)

    def _apply_result(self, request: PendingRequest, result: dict[str, Any]) -> None:
        """Apply the parts of a result that no event reports: own producers, and new credentials."""
        if request.method == "refreshToken":
            self._credentials.update_token(result.get("token") or request.params.get("token"))
        elif request.method == "sendMessage" and request.params.get("id"):
            self._sent_messages.add(request.message, result)
        if self.room is not None:
            self.room.replied(request.method, request.params, result)

    async def call_now(
        self,
        method: str,
        params: dict[str, Any],
        on_result: Callable[[dict[str, Any]], None] | None = None,
        *,
        seconds: float | None = None,
    ) -> dict[str, Any]:
        """Send a request on the current socket without waiting for a join or resume, and return the result.

        `on_result` gets the result before any later event is handled. `seconds` is the timeout.
        """
        if self._socket is None and self._silent is None:
            raise ConnectionLost(1006)
        request = self._requests.new(method, params, seconds or self._timeout, is_direct=True)
        if on_result is not None:
            request.on_result = on_result
        return await self._requests.run(request)

    async def drain(self, seconds: float) -> None:
        if self.state == "joined":
            await self._requests.drain(seconds)

    def end(self, error: ClientError | None) -> None:
        """End the session permanently and fail its pending requests. `error` is the cause, or None if the client has left."""
        if self.state == "closed":
            return
        self.state, self._end_error = "closed", error
        self.ended.set()
        self._lease_keeper.set_peer("")
        for task in (*self._tasks.values(), *self._lease_keeper.tasks):
            if task is not asyncio.current_task():
                task.cancel()
        self._take_silent()
        for connection in self._sockets:
            connection.socket.close()
        cause = error or ConnectionLost(CloseCode.NORMAL, "you left")
        self._requests.fail(cause)
        self.peer_requests.close(cause)
        self.events.end(error)

    async def closed(self) -> None:
        """Wait for all tasks and sockets of an ended session."""
        tasks = {*self._tasks.values(), *self.peer_requests.answer_tasks, *self._lease_keeper.tasks}
        if tasks := tasks - {asyncio.current_task()}:
            await asyncio.wait(tasks)
        for connection in list(self._sockets):
            await connection.closed.wait()

    def emit(self, event: Event) -> None:
        """Deliver an event that the client itself has generated."""
        self._emit(event, is_applied=True)

    def start_once(self, name: str, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `work` as a task until the session ends, unless a task with this name has been started."""
        if name not in self._tasks and self.state != "closed":
            self._start_task(name, work())

    # --- joining ---

    def _on_joined(self, reply: dict[str, Any]) -> None:
        self._ticket, self._ticket_url, self._seat = reply["session"]["ticket"], self.url, reply["session"]
        self._may_replace_itself, self._suspected_end = False, None
        self._doubts_close_codes = self._may_reconnect and reply["session"].get("confirmsEnds", False)
        epoch, joined_at = reply["room"]["epoch"], reply["you"].get("joinedAt")
        self._previous = {"ticket": self._ticket, "lastSeq": 0, "epoch": epoch, "joinedAt": joined_at}
        self._needs_other_node, self._join_seconds = False, self._timeout
        if (previous := self._take_silent()) is not None:
            previous.socket.close(CloseCode.NO_PONG, SILENT_REASON)
            self._requests.fail(ConnectionLost(CloseCode.NO_PONG), only=frozenset({"heartbeat"}))
        self._nodes.set_cluster_urls(reply.get("nodes") or ())
        missed = reply.get("missed")
        is_rejoin = self.room is not None
        resumed = is_rejoin and bool(reply.get("resumed"))
        self._authenticated_socket = self._socket
        self._requests.max_bytes = reply.get("limits", {}).get("messageBytes", math.inf)
        self._requests.node_has_queues = reply["session"].get("hasQueues", False)
        withheld = self._withhold_messages(reply) if resumed and not isinstance(missed, list) else []
        self._lease_keeper.set_peer(reply["you"]["peer"])
        if self.room is None:
            self.room = Room(reply, self._lease_keeper.leases)
            changes = [*self.room.news(reply)]
        elif resumed and isinstance(missed, list):
            self.room.resumed(reply)
            changes = [Event.from_wire(wire["method"], wire.get("params", {})) for wire in missed]
            # The previous socket may have delivered some of the events meanwhile.
            changes = [event for event in changes if event.seq is None or event.seq > self.last_seq]
        else:
            if not resumed:
                self._requests.fail(SessionLost("the session was lost, and the client joined the room again"))
                self._sent_messages = SentMessages(self._codec)
            self._late_messages.correct(reply.get("messages", ()))
            changes = [*self.room.replace(reply)]
            # Missed messages get a number, because programs take a message without one for history.
            seqs = missed_seqs([event["id"] for event in changes if event.name == "message"], reply)
            changes = [
                Event(event.name, event.params, self.room.epoch, seqs[event["id"]])
                if event.name == "message"
                else event
                for event in changes
            ]
        self.state = "joined"
        self.last_seq = reply["seq"]
        last_id = reply["you"].get("lastMessage")
        if resumed:  # before the events, because their listeners may send newer requests
            identity = self.room.you.identity
            if any(event.name == "messagesDeleted" and event["identity"] == identity for event in changes):
                self._sent_messages.withdraw()
            self._requests.resume(self._sent_messages.repeat_after(last_id), self._timeout)
        self._sent_messages.follow_resume(None, None)  # a missed event must not cause the previous repetitions
        for event in changes:
            self._emit(event, is_applied=not isinstance(missed, list))
        if withheld:
            self._emit(Event("messagesWithheld", {"ids": withheld}))
        if is_rejoin:
            # A node of release 0.8 does not say whether its snapshot is complete.
            may_lack = resumed and not isinstance(missed, list) and reply.get("mayLackMessages") is not False
            self._emit(Event("resumed" if resumed else "rejoined", {"mayLackMessages": True} if may_lack else {}))
        if resumed:
            self._sent_messages.follow_resume(last_id, self.room.chat)
        if self._absent_peers is not None:
            self._start_task("absent peers", self._absent_peers.run())
        self._start_task("heartbeats", self._send_heartbeats(reply["session"]["pingMs"] / 1000))

    def _withhold_messages(self, reply: dict[str, Any]) -> list[str]:
        """Give up the messages that were meant for a locked room, if the snapshot has no lock, and a stranger.

        Return the ids of those that a node has acknowledged. The calls of the others fail.
        """
        if self.room is None or not self.room.locked or reply["room"]["locked"]:
            return []
        known = {peer.identity for peer in self.room.peers.values()}
        if all(peer["identity"] in known for peer in reply["peers"]):
            return []
        ids = [params["id"] for params in self._sent_messages.repeat_after(reply["you"].get("lastMessage"))]
        self._sent_messages.withdraw()
        refusal = RequestRefused(
            "sendMessage", -32008, "the room has lost its lock, and has a stranger", {"reason": "conflict"}
        )
        self._requests.fail(refusal, only=frozenset({"sendMessage"}))
        return ids

    def _stop_task(self, name: str) -> None:
        task = self._tasks.pop(name, None)
        if task is not None:
            task.cancel()

    def _start_task(self, name: str, work: Coroutine[Any, Any, None]) -> None:
        """Start a background task, replacing the one with the same name."""
        self._stop_task(name)
        self._tasks[name] = asyncio.create_task(work, name=f"{name}: {self.url}")

    async def _send_heartbeats(self, interval: float) -> None:
        """Send regular heartbeats, and an additional one when the node has been silent for a while.

        Look for another socket if no answer comes.
        """
        now = time.monotonic
        sent_at = now()
        while True:
            due = min(max(self._last_message_at, sent_at) + min(PROBE_AFTER_SECONDS, interval), sent_at + interval)
            if due > now():
                await asyncio.sleep(due - now())
                continue
            sent_at = now()
            upload_seconds = (
                sum(len(request.message) for request in self._requests if request.is_sent) / SLOW_LINE_BYTES_PER_SECOND
            )
            seconds = min(max(4 * (self.rtt_seconds or 0.0), upload_seconds), MAX_HEARTBEAT_TIMEOUT_SECONDS)
            seconds = max(MIN_HEARTBEAT_TIMEOUT_SECONDS, seconds)
            if self._has_missed_heartbeat:  # yet another socket would only start the upload again
                seconds += upload_seconds
            try:
                await self._heartbeat(seconds)
            except RequestTimeout:
                await asyncio.sleep(READ_AFTER_STALL_SECONDS)
                if self._last_message_at < sent_at:
                    self._has_missed_heartbeat = True
                    self._on_silence()
            except ClientError as error:
                _log.debug("a heartbeat failed: %s", error)

    async def _heartbeat(self, seconds: float) -> None:
        """Send a heartbeat. Raise RequestTimeout if no answer arrives within `seconds`."""
        rtt = None if self.rtt_seconds is None else round(self.rtt_seconds * 1000)
        # The node's fast path takes only integers.
        timestamp, sent = int(time.time() * 1000), time.monotonic()
        params = {"t": timestamp, "rttMs": rtt, "seqSeen": self.last_seq, "mayWait": True}
        reply = await self.call_now("heartbeat", params, seconds=seconds)
        waited = max(0, reply.get("t", timestamp) - timestamp - 1) / 1000  # the node's clock counts whole milliseconds
        self.rtt_seconds, self._has_missed_heartbeat = max(0.0, time.monotonic() - sent - waited), False
        if "nodes" in reply:
            self._nodes.set_cluster_urls(reply["nodes"])
        node_time = reply.get("serverTime", 0) / 1000
        if self._credentials.is_due or (
            self.room and self._credentials.needs_ice_servers(self.room.ice_servers, node_time)
        ):
            self._renew_credentials()

    def _renew_credentials(self) -> None:
        if "renewal" not in self._tasks or self._tasks["renewal"].done():
            self._start_task("renewal", self._credentials.send_token(self.call))

    # --- messages ---

    def _may_send(self) -> bool:
        return self.state in ("open", "joined") or self._silent is not None

    def _send(self, method: str, message: bytes) -> None:
        """Send a request on the socket that has the session, an `auth` or `join` on the new one, and `leave` on both."""
        self._doubts_close_codes &= method not in ("leave", "disconnect")
        if method == "leave":
            self._lease_keeper.set_peer("", "left")
            self._suspected_end = ConnectionLost(CloseCode.NORMAL, "you left")
        if self._silent is not None and method not in ("auth", "join"):
            self._silent.connection.socket.send(message, self._codec.binary)
        if self._socket is not None and (self._silent is None or method in ("auth", "join", "leave")):
            self._socket.socket.send(message, self._codec.binary)

    @property
    def _is_joining(self) -> bool:
        """Whether a `join` awaits its reply."""
        return any(request.method == "join" for request in self._requests)

    @property
    def _session_socket(self) -> SessionSocket | None:
        return self._socket if self._silent is None else self._silent.connection

    def _on_message(self, connection: SessionSocket, data: bytes) -> None:
        if connection is self._session_socket:
            self._last_message_at = time.monotonic()
            if self._silent is not None:
                self._silent.has_answered = True
                if not self._is_joining:
                    self._return_to_silent()
        try:
            for message in self._codec.decode(data):
                if connection not in (self._socket, self._session_socket):
                    return
                if message.method == RESET_METHOD:
                    self._on_reset(connection, ConnectionLost(CloseCode.STATE_GAP, (message.params or {})["reason"]))
                elif message.method == CLOSING_METHOD and (params := message.params):
                    connection.socket.close()
                    closing = ConnectionLost(params["code"], params["reason"])
                    closing.is_remote = True
                    self._on_connection_lost(connection, closing)
                elif message.method != KEEPALIVE_METHOD:
                    self._handle_message(message)
                elif message.params and "nodes" in message.params:
                    self._nodes.set_cluster_urls(message.params["nodes"])
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            _log.warning("%s sent a message that breaks the protocol: %r", self.url, error)
            connection.socket.close(CloseCode.PROTOCOL_ERROR, "not a message of this protocol")

    def _handle_message(self, message: Message) -> None:
        if message.method is None:
            self._requests.settle(message)
            return
        params = message.params or {}
        event = Event.from_wire(message.method, params)
        if event.seq is not None:
            if params.get("prev") != self.last_seq or self.room is None or event.epoch != self.room.epoch:
                self._abandon_socket(CloseCode.STATE_GAP, "an event is missing")
                return
            self.last_seq = event.seq
        self._emit(event)

    def _emit(self, event: Event, *, is_applied: bool = False) -> None:
        if event.name == "youToken":
            self._credentials.update_token(event.get("token"))
            if self._credentials.is_due:
                self._renew_credentials()
        if self.room is not None and not is_applied and not self._apply(self.room, event):
            return
        if self.room and (self.peer_requests.handle_event(self.room, event) or self._lease_keeper.handle_event(event)):
            return
        if event.name == "message" and self._late_messages.record(event.params, is_applied):
            event = Event(event.name, {**event.params, "late": True}, event.epoch, event.seq)
        elif event.name == "messagesDeleted" and self.room and event["identity"] == self.room.you.identity:
            self._sent_messages.withdraw()
        elif event.name == "roomUpdated":
            self._requests.repeat_messages(self._sent_messages.follow_chat(event.get("chat")), self._timeout)
        for listener in list(self.listeners.get(event.name, {}).values()):
            try:
                listener(event)
            except Exception:
                _log.exception("a listener of %s failed", event.name)
        self.events.put(event)
        if event.name == "youMoved":  # later, because the event may be one of several in the reply to a resume
            asyncio.get_running_loop().call_soon(self._follow_move, event)

    def _apply(self, room: Room, event: Event) -> bool:
        """Apply an event to the room, after emitting the events that it implies. Return whether to emit the event itself."""
        if event.name == "peerLeft" and room.holds_back(event):
            if not room.peers[event["peer"]].suspended:
                self._emit(Event("peerSuspended", {"peer": event["peer"]}))
            return False
        if event.name == "peerLeft":
            params = {"peer": event["peer"], "reason": event.get("reason", "")}
            for id in room.sent_by(event["peer"]):
                self._emit(Event("producerClosed", {"id": id, **params}))
        is_new = room.apply(event)
        for peer in [*room.seatless] if event.name == "peerJoined" else ():
            if room.peers[peer].identity == event["identity"]:
                self._emit(room.departure_of(peer))
        return is_new

    def keep_peers(self, room: Room, calls: Calls) -> None:
        """Keep peers in the room who lose their node while their calls work."""
        self._absent_peers = AbsentPeers(room, calls, lambda: self.state == "joined", self.call, self._emit)
        self.start_once("absent peers", self._absent_peers.run)

    def _follow_move(self, event: Event) -> None:
        """Leave the room, and join the destination of a move as a new session with the same name and attributes."""
        if self.state == "closed" or self.room is None:
            return
        you = self.room.you
        self.join_params |= {"room": event["room"], "name": you.name or None, "attributes": you.attributes}
        if self._previous is not None:  # only a client that follows late yields to a newer device
            self._previous |= {"epoch": event.get("roomEpoch")} | ({"joinedAt": None} if self._ticket else {})
        self._ticket = None
        self._lease_keeper.set_peer("", "left")
        self._return_to_silent()
        if token := event.get("token"):
            self._credentials = Credentials(token)  # a token function would return tokens for the previous room
        if self._socket is not None:
            self._socket.socket.send(self._codec.notification("leave", {}), self._codec.binary)
        self._abandon_socket(CloseCode.NORMAL, "moved to another room", is_move=True)

    # --- reconnecting ---

    def _abandon_socket(self, code: int, reason: str, *, is_move: bool = False) -> None:
        """Close the socket of the session and handle the loss at once, without waiting for the close handshake."""
        if (connection := self._session_socket) is not None:
            connection.socket.close(code, reason)
            self._on_connection_lost(connection, ConnectionLost(code, reason), is_move=is_move)

    def _on_socket_closed(self, connection: SessionSocket, error: ConnectionLost) -> None:
        self._sockets.discard(connection)
        if connection in (self._socket, self._session_socket):
            if error.is_remote and self._doubts_close_codes:
                if error.code in SESSION_ENDS and connection is self._session_socket:
                    self._suspected_end = ConnectionLost(error.code, error.reason)
                error.reconnect = True
            self._on_connection_lost(connection, error)

    def _on_connection_lost(self, connection: SessionSocket, error: ConnectionLost, *, is_move: bool = False) -> None:
        silent = self._silent
        if error.is_remote and self.room is not None and connection is self._session_socket:
            self._survive_bad_request(error)
        if connection is self._socket:
            self._socket = None
            if self.state == "open":
                self.state = "new"
                self._requests.fail(error)
                return
            if self.state != "joined" or silent is not None:  # the current attempt handles the error
                self._requests.fail(error, only=SOCKET_BOUND_METHODS if silent is None else frozenset({"auth", "join"}))
                return
        self._take_silent()
        self._stop_task("heartbeats")
        if error.code == CloseCode.REPLACED and self._may_replace_itself:
            self._suspected_end = error
        if not (is_move or error is self._suspected_end or (error.reconnect and self._may_reconnect)):
            self.end(error)
        elif silent is None:
            self._start_reconnecting(error)
        else:
            self._requests.fail(error, only=SOCKET_BOUND_METHODS - {"auth", "join"})
            self._announce_silence(silent)

    def _survive_bad_request(self, error: ConnectionLost) -> None:
        """Resume after a close that requests have caused, without sending those requests again."""
        if self.state != "joined" and self._silent is None:
            return
        if error.code in OVERSIZED:
            self._requests.fail_largest(error.reason)
            error.reconnect = True
        elif error.code == CloseCode.TOO_MANY_ERRORS:  # each of the requests has got its error
            self._sent_messages.withdraw()
            error.reconnect = True

    def _on_reset(self, connection: SessionSocket, error: ConnectionLost) -> None:
        """Resume on a socket whose session the node has detached. The node ignores all requests before the next `join`."""
        if self.state != "joined" or self._silent is not None or self._is_joining or not self._may_reconnect:
            connection.socket.close(error.code, error.reason)
            self._on_connection_lost(connection, error)
            return
        self._stop_task("heartbeats")
        self._start_reconnecting(error)
        self._emit(Event("reconnecting", {"attempt": 1, "waitSeconds": 0.0, "reason": str(error), "url": self.url}))

    def _start_reconnecting(self, error: ConnectionLost) -> None:
        self.state = "reconnecting"
        self._requests.fail(error, only=SOCKET_BOUND_METHODS)
        self._start_task("reconnecting", self._reconnect(error))

    def _on_silence(self) -> None:
        """Look for another socket after a missed heartbeat, and keep the current one."""
        if self._silent is not None:
            self._silent.has_answered = False
        elif not self._may_reconnect:
            self._abandon_socket(CloseCode.NO_PONG, SILENT_REASON)
        elif self._socket is not None:
            timer = asyncio.get_running_loop().call_later(SILENCE_SECONDS, lambda: self._announce_silence(self._silent))
            self._silent, self._socket = SilentSocket(self._socket, timer), None
            loss = ConnectionLost(CloseCode.NO_PONG, SILENT_REASON)
            self._start_task("reconnecting", self._reconnect(loss, is_silent=True))

    def _announce_silence(self, silent: SilentSocket | None) -> None:
        """Enter the state `reconnecting`, once the silence is more than a short stall of the node."""
        if silent is not None and self.state == "joined":
            self.state = "reconnecting"
            if silent.attempt is not None:
                self._emit(silent.attempt)

    def _take_silent(self) -> SessionSocket | None:
        """Stop treating a socket as silent, and return that socket."""
        silent, self._silent = self._silent, None
        if silent is None:
            return None
        silent.announcement.cancel()
        return silent.connection

    def _return_to_silent(self) -> None:
        """Give up the search for another socket, if there is one, and continue on the socket that was silent."""
        if (kept := self._take_silent()) is None:
            return
        self._tasks["reconnecting"].cancel()
        for connection in self._sockets - {kept}:
            connection.socket.close()
        self._socket, self._nodes.current = kept, kept.url
        if self.state == "reconnecting":
            self.state = "joined"
            self._emit(Event("resumed", {}))

    def _on_attempt(self, attempt: Event) -> None:
        if self._silent is not None and self.state == "joined":
            self._silent.attempt = attempt
        else:
            self._emit(attempt)

    async def _reconnect(self, loss: ConnectionLost, *, is_silent: bool = False) -> None:
        cause: ClientError = loss
        self._nodes.lost(loss, is_silent=is_silent)
        seat = self._seat if self._ticket else None
        reconnector = self._reconnector = Reconnector(
            self._nodes, self._connect, self._on_attempt, self._rng, seat=seat
        )
        while True:
            try:
                if self._socket is None:
                    self._use_socket(await reconnector.open(cause, self.token))
                await self.attempt()
                return
            except ClientError as error:
                cause = error
            except Exception as error:  # The caller's `tls` and `traceparent` may raise anything.
                cause = ClientError(f"no attempt to reconnect: {error!r}")
            if self.state == "closed":
                return
            if self._silent is not None and self._silent.has_answered:
                self._return_to_silent()
                return
            self._announce_silence(self._silent)
            if isinstance(cause, RequestRefused) and cause.retry == "same":
                await self._wait_on_socket(reconnector.seconds_on_socket(cause))
                continue
            self._needs_other_node |= isinstance(cause, RequestRefused | RequestTimeout)
            connection, self._socket = self._socket, None
            if connection is not None:
                connection.socket.close()
            if self._record_failure(cause):
                if self._silent is not None:
                    await asyncio.sleep(SILENCE_SECONDS)
                self.end(cause)
                return

    def _record_failure(self, error: ClientError) -> bool:
        """Update the order of nodes after a failed attempt, and return whether the failure is final."""
        if isinstance(error, ConnectionLost):
            self._nodes.sent(error)
            return not error.reconnect and error.code not in UNAUTHENTICATED
        if (
            not isinstance(error, RequestRefused) or error.reason == "limit"
        ):  # another node may have space, or this one later
            return False
        return error.retry == "never" and not self._nodes.refused(error.reason)

    async def _wait_on_socket(self, seconds: float) -> None:
        """Wait before a refused join is repeated. Stop early if the node goes away, because the delay is for that node only."""
        connection = self._socket
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                if connection is not None:
                    await connection.closed.wait()
                    if connection.close_error is not None and connection.close_error.code not in UNAUTHENTICATED:
                        return
                await self.ended.wait()


def _quick_retry_seconds(error: ClientError, *, was_refused: bool) -> float | None:
    """Return the delay after which any client repeats its first join, or None. `was_refused`: the previous attempt was refused.

    A full room gives no delay, and a banned client must report the ban at once.
    """
    if isinstance(error, RequestRefused):
        return error.wait if error.reason in ("unavailable", "rate_limited") else None
    return 0.0 if was_refused and isinstance(error, ConnectionLost) and error.code in UNAUTHENTICATED else None


class UnreliableChannel:
    """Unordered data channel to the media node without retransmissions, for lossy messages. `on_event` gets each one received."""

    def __init__(self, on_event: Callable[[Event], None]) -> None:
        self._on_event = on_event
        self._channel: RTCDataChannel | None = None
        self._codec = Codec("json")

    def open(self, pc: RTCPeerConnection) -> None:
        """Create the channel on a connection before its next offer, replacing any earlier channel."""
        self._channel = channel = pc.createDataChannel(LOSSY_LABEL, ordered=False, maxRetransmits=0)
        channel.on("message", self._on_message)

    def send(self, params: dict[str, Any]) -> bool:
        """Send a `sendMessage` notification. Return False if the WebSocket must be used instead."""
        channel = self._channel
        if channel is None or channel.readyState != "open":
            return False
        message = self._codec.notification("sendMessage", params)
        if len(message) > MAX_LOSSY_MESSAGE_BYTES:
            return False
        if channel.bufferedAmount <= MAX_LOSSY_BUFFERED_BYTES:
            channel.send(message.decode())
        return True

    def _on_message(self, data: str | bytes) -> None:
        for message in self._codec.decode(data.encode() if isinstance(data, str) else data):
            if message.method is not None:
                self._on_event(Event.from_wire(message.method, message.params or {}))
