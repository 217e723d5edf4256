"""Clients of this node whose rooms other nodes own.

Their messages are forwarded to the owner, and its frames to the client. If the owner fails or gives the room away,
clients keep their sockets and continue at the next owner from a ResumePoint.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import accumulate, compress
from typing import Final

from msgspec import UNSET

from palaver.cluster.links.port import CallSoon, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.client_links import ClientTrafficLinks
from palaver.cluster.rooms.clients.resume_point import ResumePoint, tracked_frames
from palaver.cluster.rooms.ownership import Ownership
from palaver.native import ClientProxy, ClientTrafficLink, HeartbeatReplyCache, HeartbeatReplyContext
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import JSON, KEEPALIVE_FRAMES, MSGPACK, split_frames
from palaver.protocol.errors import ProtocolError, Retry
from palaver.signaling.message import answer_heartbeat, as_heartbeat
from palaver.signaling.message_handler import SignalingMessageHandler
from palaver.signaling.ports import Connection, ForwardedClient, accepts_keepalives, anonymous_handshake

RETRY_MS: Final = 500
MAX_BUFFERED_BYTES: Final = 4 << 20
"""Maximum size of a client's messages that are buffered during the search for its room's owner, in bytes. An owner accepts
about as much at once."""

HEARTBEAT_FORWARD_SECONDS: Final = 60.0
"""Interval at which a client's heartbeats are forwarded to the room's owner, in seconds, so that the owner can drop
acknowledged events. This node answers all other heartbeats itself."""
MIN_HEARTBEAT_SECONDS: Final = 1.0
"""Minimum interval between heartbeats that this node answers itself, in seconds. More frequent ones go to the room's owner,
which enforces the rate limits."""
OVERDUE_SECONDS: Final = 0.25
"""Interval between two checks for heartbeats that a room's owner has not answered, in seconds. A client gets a keepalive at the
second check. Clients leave a node 1.5 s after a heartbeat, and browsers after 0.7 s if their media have stopped."""

ProcessHandoff = Callable[[NodeIncarnation, wire.ClientAttached, Connection, list[bytes]], bool]
"""Function that passes a client with its socket and buffered messages to another process on this machine.
Returns False if the client stays here."""


class BufferedMessages(list[bytes]):
    """Client messages that wait for the search for the room's owner. Closes the connection above MAX_BUFFERED_BYTES."""

    __slots__ = ("_size",)

    def __init__(self, messages: Iterable[bytes] = ()) -> None:
        super().__init__(messages)
        self._size = 0

    def add(self, connection: Connection, messages: list[bytes]) -> None:
        self += messages
        self._size += sum(map(len, messages))
        if self._size > MAX_BUFFERED_BYTES:
            self.clear()
            connection.close(CloseCode.RATE_LIMITED, "the client sends faster than its room can receive")


class _ProxiedClient:
    """State of one local client whose messages are forwarded to the node that owns its room."""

    __slots__ = (
        "buffered",
        "connection",
        "heartbeats",
        "last_token",
        "link",
        "owner",
        "resume_point",
        "room",
        "span",
        "token",
    )

    def __init__(self, client: ForwardedClient, caches: HeartbeatReplyContext) -> None:
        self.connection = client.connection
        self.room = client.room
        self.token = client.token
        self.last_token = client.shown or client.token
        """Token that the client has sent most recently, which a new owner of the room must verify."""
        self.buffered = BufferedMessages(client.messages)
        self.resume_point = ResumePoint(client.session, client.connection.binary)
        self.heartbeats = HeartbeatReplyCache(caches, self.resume_point, self.connection.binary)
        self.owner: NodeIncarnation | None = None
        """Node to which the client is forwarded; None during the search for the room's owner."""
        self.link: ClientTrafficLink | None = None
        """Native link to the room's owner, which forwards the client's messages."""
        self.span = client.span
        if self.span is not None:
            codec = MSGPACK if self.connection.binary else JSON
            self.buffered[0] = codec.with_traceparent(self.span.traceparent, self.buffered[0])


@dataclass(eq=False, repr=False, kw_only=True)
class ClientProxies:
    """Proxy between this node's clients and the nodes that own their rooms."""

    links: Links
    client_links: ClientTrafficLinks
    ownership: Ownership
    signaling: SignalingMessageHandler
    soon: CallSoon
    caches: HeartbeatReplyContext
    hand_off: ProcessHandoff | None
    is_routed: Callable[[Connection], bool]

    def __post_init__(self) -> None:
        self._proxies: dict[int, _ProxiedClient] = {}
        self._slow: set[int] = set()
        """Connection ids of the clients that their rooms' owners must treat as slow."""
        self._unanswered: dict[_ProxiedClient, dict[int | str | None, bytes]] = {}
        """`ResumePoint.unanswered` of the clients that accept keepalives, so that a check runs no Python for idle clients."""
        self._unanswered_checks: dict[tuple[_ProxiedClient, object], int] = {}
        """Number of checks at which a forwarded request was unanswered, by client and request id."""
        self._next_check = 0.0

    def __len__(self) -> int:
        return len(self._proxies)

    def __contains__(self, connection_id: int) -> bool:
        return connection_id in self._proxies

    def connections(self) -> list[Connection]:
        return [proxy.connection for proxy in self._proxies.values()]

    # --- from the client ---

    def forward(self, client: ForwardedClient) -> None:
        proxy = self._proxies[client.connection.id] = _ProxiedClient(client, self.caches)
        if accepts_keepalives(proxy.connection):
            self._unanswered[proxy] = proxy.resume_point.unanswered
        proxy.connection.fast_path = None  # the fast path led to peers in a previous room
        is_routed = self.is_routed(proxy.connection)
        find = partial(self.ownership.find, proxy.room, partial(self._owner_found, proxy), is_routed=is_routed)
        if self.hand_off is None:
            find()
        else:  # Messages received together with the request must arrive first.
            self.soon(find)

    def _owner_found(self, proxy: _ProxiedClient, owner: NodeIncarnation | None) -> None:
        connection, resume_point = proxy.connection, proxy.resume_point
        if proxy.span is not None:
            proxy.span.end(resume_point.session, proxy.room)
            proxy.span = None
        if self._proxies.get(connection.id) is not proxy:
            return  # the client has disconnected meanwhile
        buffered, proxy.buffered = proxy.buffered, BufferedMessages()
        if owner is None and resume_point.last_seq is not None:
            self._reject_requests(connection, buffered)
            connection.close(CloseCode.STATE_GAP, "the node that owns the room is unreachable right now: resume")
        elif owner is None or owner == self.links.me:
            self._forget(proxy)
            connection.bearer = proxy.token
            self.signaling.connected(
                connection, resume_point.session, resume_point.last_seq, proxy.room, resume_point.ticket
            )
            if owner is None:
                self._reject_requests(connection, buffered)
            else:
                self.signaling.received_together(connection, buffered)
        else:
            attached = wire.ClientAttached(
                connection.id,
                proxy.room,
                connection.address,
                connection.host,
                connection.binary,
                resume_point.session,
                proxy.token,
                resume_point.last_seq,
                resume_point.ticket,
                anonymous_handshake(connection),
            )
            if self.hand_off is not None and self.hand_off(owner, attached, connection, buffered):
                self._forget(proxy)
                return
            proxy.owner = owner
            self.links.send(owner, wire.encode(attached))
            if connection.id in self._slow:
                self._report_backpressure(proxy, True)
            for message in buffered:  # one at a time, because there may be many
                self.received_together(connection, [message])
            self._open_fast_path(proxy, owner)

    def _open_fast_path(self, proxy: _ProxiedClient, owner: NodeIncarnation) -> None:
        """Let the native core forward the client's messages from now on, if they are JSON."""
        connection, link = proxy.connection, self.client_links.get(owner)
        if link is not None and connection.is_open and not connection.binary:
            proxy.link = link
            native = ClientProxy(link, connection.id, connection, proxy.resume_point, proxy.heartbeats)
            link.proxies[connection.id] = connection.fast_path = native

    def _close_fast_path(self, proxy: _ProxiedClient) -> None:
        if proxy.link is not None:
            proxy.link.proxies.pop(proxy.connection.id)
            proxy.link = proxy.connection.fast_path = None

    def _forget(self, proxy: _ProxiedClient) -> None:
        del self._proxies[proxy.connection.id]
        self._unanswered.pop(proxy, None)
        self._slow.discard(proxy.connection.id)

    def received_together(self, connection: Connection, messages: list[bytes]) -> None:
        proxy = self._proxies.get(connection.id)
        if proxy is None:
            return
        if proxy.owner is None:
            if others := [message for message in messages if not self._answer_heartbeat(proxy, message)]:
                proxy.buffered.add(connection, others)
                self.signaling.sessions.turns.prioritize(proxy.room)
            return
        if len(messages) == 1 and (reply := proxy.heartbeats.answer(messages[0])) is not None:
            connection.send_frame(reply)
            return
        for message in messages:
            proxy.resume_point.record_request(message)
        wire.send(self.links, proxy.owner, wire.MessagesFromClient(connection.id, messages))

    def _answer_heartbeat(self, proxy: _ProxiedClient, message: bytes) -> bool:
        """Answer the heartbeat of a participant whose room has no known owner right now. Return False for any other message."""
        last_seq = proxy.resume_point.last_seq
        if last_seq is None or (heartbeat := as_heartbeat(proxy.connection, message)) is None:
            return False
        answer_heartbeat(proxy.connection, heartbeat, last_seq, self.signaling.wall())
        return True

    def send_keepalives(self, now: float) -> None:
        """Show the clients whose heartbeats wait for a room's owner that this node is alive. Must be called at every tick.

        A link outlasts a frozen owner for longer than clients wait for a reply. They would leave this node, and gain nothing.
        """
        if now < self._next_check:
            return
        self._next_check, earlier = now + OVERDUE_SECONDS, self._unanswered_checks
        self._unanswered_checks = {}
        for proxy in compress(self._unanswered, self._unanswered.values()):
            for id, message in self._unanswered[proxy].items():
                checks = self._unanswered_checks[proxy, id] = earlier.get((proxy, id), 0) + 1
                if checks == 2 and as_heartbeat(proxy.connection, message) is not None:
                    proxy.connection.send_frame(KEEPALIVE_FRAMES[proxy.connection.binary])

    def disconnected(self, connection: Connection, code: int) -> None:
        proxy = self._proxies.get(connection.id)
        if proxy is None:
            return
        self._forget(proxy)
        self._close_fast_path(proxy)
        if proxy.owner is not None:
            self.links.send(proxy.owner, wire.encode(wire.ClientDetached(connection.id, code)))

    # --- from the room's owner ---

    def send_frames(self, member: NodeIncarnation, message: wire.FramesToClient) -> None:
        proxy = self._proxies.get(message.client)
        if proxy is None or proxy.owner != member:
            return
        for frame in split_frames(message.frames):
            proxy.resume_point.record_frame(frame)
            proxy.connection.send_frame(frame)
        self._check_backpressure(proxy)

    def send_shared_frames(self, member: NodeIncarnation, message: wire.FramesToClients) -> None:
        frames = [*split_frames(message.frames)]
        tracked = tracked_frames(frames)
        for proxy in map(self._proxies.get, accumulate(message.client_gaps)):
            if proxy is None or proxy.owner != member:
                continue
            for frame in tracked:
                proxy.resume_point.record_frame(frame)
            for frame in frames:
                proxy.connection.send_frame(frame)
            self._check_backpressure(proxy)

    def _check_backpressure(self, proxy: _ProxiedClient) -> None:
        if proxy.connection.is_slow and proxy.connection.id not in self._slow:
            self._slow.add(proxy.connection.id)
            self._report_backpressure(proxy, True)

    def close(self, member: NodeIncarnation, message: wire.CloseClient) -> None:
        proxy = self._proxies.get(message.client)
        if proxy is not None and proxy.owner == member:
            proxy.connection.close(message.code, message.reason)

    def redirect(self, member: NodeIncarnation, message: wire.ClientRedirected) -> None:
        """Forward a client to the new owner of its room."""
        proxy = self._proxies.get(message.client)
        if proxy is not None and proxy.owner == member:
            self.links.send(member, wire.encode(wire.ClientDetached(message.client, CloseCode.STATE_GAP)))
            self._find_new_owner(proxy)

    def link_lost(self, member: NodeIncarnation) -> None:
        """Forward the clients of a lost node to the new owners of their rooms."""
        for proxy in [proxy for proxy in self._proxies.values() if proxy.owner == member]:
            self._find_new_owner(proxy)

    def _find_new_owner(self, proxy: _ProxiedClient) -> None:
        """Find the current owner of a client's room, and repeat unanswered requests there."""
        self._close_fast_path(proxy)
        proxy.owner = None
        unanswered = proxy.resume_point.take_unanswered()
        proxy.buffered = BufferedMessages(each for each in unanswered if not self._answer_heartbeat(proxy, each))
        proxy.token = proxy.last_token
        proxy.heartbeats = HeartbeatReplyCache(self.caches, proxy.resume_point, proxy.connection.binary)
        proxy.room = proxy.resume_point.room or proxy.room  # the client may have asked for another room first
        self._take_turn(proxy, partial(self.ownership.find, proxy.room, partial(self._new_owner_found, proxy)))

    def _new_owner_found(self, proxy: _ProxiedClient, owner: NodeIncarnation | None) -> None:
        turns = self.signaling.sessions.turns
        if owner is not None and turns.must_wait(proxy.room, is_urgent=bool(proxy.buffered)):
            # The owner may change again while the client waits.
            self._take_turn(proxy, partial(self.ownership.find, proxy.room, partial(self._owner_found, proxy)))
        else:
            self._take_turn(proxy, partial(self._owner_found, proxy, owner))

    def _take_turn(self, proxy: _ProxiedClient, work: Callable[[], None]) -> None:
        """Schedule a step of a client's move to a new owner. Thousands may move together, so those with requests go first."""
        self.signaling.sessions.turns.call(proxy.room, work, is_urgent=bool(proxy.buffered))

    def update_slow_clients(self) -> None:
        """Notify the room owners of clients that have caught up with their send queue. Must be called regularly."""
        for number in [number for number in self._slow if not self._proxies[number].connection.is_slow]:
            self._slow.remove(number)
            self._report_backpressure(self._proxies[number], False)

    def _report_backpressure(self, proxy: _ProxiedClient, is_slow: bool) -> None:
        if proxy.owner is not None:
            self.links.send(proxy.owner, wire.encode(wire.ClientBackpressure(proxy.connection.id, is_slow)))

    def _reject_requests(self, connection: Connection, messages: list[bytes]) -> None:
        """Reject requests whose room is unreachable. If this node is isolated, the error advises clients to try another node."""
        if self.ownership.is_cut_off:
            cause = "this node reaches no majority of its cluster, and rooms.partition is refuse"
            reject_requests(connection, messages, "elsewhere", cause)
        elif self.ownership.roster.lacks_app and not self.ownership.roster.eligible:
            reject_requests(connection, messages, "same", "no node with the cluster's application is available")
        else:
            reject_requests(connection, messages, "same", "the node that owns the room is unreachable right now")


def reject_requests(connection: Connection, messages: list[bytes], retry: Retry, cause: str) -> None:
    codec = MSGPACK if connection.binary else JSON
    error = ProtocolError("unavailable", cause, after_ms=RETRY_MS, retry=retry)
    for message in messages:
        requests, is_batch = codec.requests(message)
        replies = [codec.failure(request.id, error) for request in requests if request.id is not UNSET]
        if replies:
            connection.send(codec.batch(replies) if is_batch else replies[0])
