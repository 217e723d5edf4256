"""Client requests on their way through the handlers, and the rate-limit state of their senders."""

from collections import OrderedDict, deque
from collections.abc import Callable, Container, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary, ref

from msgspec import UNSET, Raw, Struct, UnsetType

from palaver.auth.anonymous import AddressBudget
from palaver.protocol.codec import JSON, MSGPACK, Codec
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.conversation import UpdateRoom
from palaver.protocol.methods.room_admin import LockRoom, RoomVersionResult, UnlockRoom
from palaver.protocol.methods.session import MAX_NODES, Heartbeat, HeartbeatResult
from palaver.protocol.request import Request
from palaver.rooms.observer import EXTERNAL_ACTOR
from palaver.rooms.participant import Participant, request_key
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.turns import NO_ROOM
from palaver.signaling.ports import Connection, Span, Tracer

type Outcome = Struct | Exception | Wait | Forward | Coroutine[Any, Any, Outcome]
"""Return value of a handler: a result, an error (which it may also raise), a wait, a forward, or a coroutine that returns one."""
type Step = Callable[[], Outcome]
"""Rest of a handler, which runs after a wait. The room and the session may have changed meanwhile."""
type Resume = Callable[[Step | None], None]
"""Function that ends a wait by running a step, or with None the whole handler again. Does nothing if the request is answered.
Must not be called by the handler of another request, whose reply would then follow the events of this one."""


class Wait(NamedTuple):
    """Outcome of a request that has changed nothing yet. `begin` is called at once, and must call its argument now or later."""

    begin: Callable[[Resume], object]
    refusal: Exception | None = None
    """Error that a program gets instead of waiting. Without one, the program gets a coroutine, and the wait needs a step."""


class Forward(NamedTuple):
    """Outcome of a request about a room of another node. A join takes its connection there; another request only its params."""

    room: str


class RateLimiter:
    """Rate limiter that admits `rate` events per second on average and `burst` at once (GCRA)."""

    __slots__ = ("_interval", "_theoretical", "_tolerance")

    def __init__(self, rate: float, burst: float) -> None:
        if rate <= 0 or burst < 1:
            raise ValueError(f"a bucket needs rate > 0 and burst >= 1, not rate={rate}, burst={burst}")
        self._interval = 1.0 / rate
        self._tolerance = (burst - 1) * self._interval
        self._theoretical = float("-inf")

    def admit(self, now: float, cost: float = 1.0) -> float:
        """Count the event and return 0.0 if it conforms. Otherwise, count nothing and return the seconds to wait."""
        theoretical = max(self._theoretical, now)
        wait = theoretical + (cost - 1) * self._interval - self._tolerance - now
        if wait > 1e-9:
            return wait
        self._theoretical = theoretical + cost * self._interval
        return 0.0


class RateLimitState:
    """Rate-limit state of one connection, address or identity: the theoretical arrival time (GCRA) for each class of requests."""

    __slots__ = ("__weakref__", "times")

    def __init__(self, classes: int) -> None:
        self.times = [0.0] * classes


class RateLimitTable:
    """Rate-limit states by IP address or identity, which all connections of that address or identity share.

    The `idle` most recently used states are remembered, so that a client cannot reset its limits by reconnecting. Older states
    live only as long as a connection refers to them, which bounds the memory.
    """

    def __init__(self, classes: int, idle: int) -> None:
        self.idle = idle
        self._classes = classes
        self._recent: OrderedDict[str, RateLimitState] = OrderedDict()
        self._evicted: WeakValueDictionary[str, RateLimitState] = WeakValueDictionary()
        """States that were evicted from the LRU list but that an open connection still uses."""
        self._has_evicted = False

    def __len__(self) -> int:
        return len(self._recent) + len(self._evicted)

    def of(self, name: str) -> RateLimitState:
        recent = self._recent
        meter = recent.get(name)
        if meter is not None:
            recent.move_to_end(name)
            return meter
        if self._has_evicted and (meter := self._evicted.get(name)) is not None:
            del self._evicted[name]
        else:
            meter = RateLimitState(self._classes)
        recent[name] = meter
        while len(recent) > self.idle:
            oldest, evicted = recent.popitem(last=False)
            self._evicted[oldest] = evicted
            self._has_evicted = True
        return meter

    def forget_rested(self, now: float) -> Iterator[None]:
        """Drop, in steps, each state that no connection uses and whose limits have recovered, so that it equals a new one."""
        for name in [*self._recent]:
            if name in self._recent and max(self._recent[name].times) <= now:
                reference = ref(self._recent.pop(name))
                if (in_use := reference()) is not None:
                    self._recent[name] = in_use
            yield


UPKEEP_PER_SECOND: Final = 2.0
UPKEEP_BURST: Final = 10


class AnonymousLimits:
    """Rate limits of one anonymous connection."""

    __slots__ = ("budget", "upkeep")

    def __init__(self, budget: AddressBudget) -> None:
        self.budget = budget
        self.upkeep = RateLimiter(UPKEEP_PER_SECOND, UPKEEP_BURST)
        """Allowance for the requests that keep the session alive while others behind the address have used up its budget."""


NO_NODES: Final[frozenset[str]] = frozenset()
"""Empty set of failover URLs that all connections share. A separate set for each connection would take 216 bytes."""


MAX_BACKLOG_BYTES: Final = 4 << 20
"""Maximum size of one client's messages that wait for their room's turn, in bytes. Only a client whose socket this node cannot
pause, such as one at another node, can reach the limit. The client's queued replies have the same limit."""
MESSAGE_OVERHEAD_BYTES: Final = 64
"""Memory that a waiting message needs besides its content, in bytes."""
MIN_UNIQUE_ID: Final = 16
"""Length from which a request's string id counts as unique, in characters. Clients may reuse shorter ids for new calls."""
MAX_HEARTBEAT_BYTES: Final = 256
"""Size of the longest message that is examined for being a heartbeat while other messages wait, in bytes."""


def as_heartbeat(connection: Connection, message: bytes) -> Request | None:
    """Return the decoded request if a client's message is a single heartbeat, and otherwise None."""
    if len(message) > MAX_HEARTBEAT_BYTES or b"heartbeat" not in message:
        return None
    request = (MSGPACK if connection.binary else JSON).request(message)
    return request if request is not None and type(request.params) is Heartbeat else None


def answer_heartbeat(connection: Connection, heartbeat: Request, last_seq: int, wall: float) -> None:
    """Answer a heartbeat without the client's room, which is not available yet. The next heartbeat repeats the acknowledgment."""
    if heartbeat.id is not UNSET:
        result = HeartbeatResult(heartbeat.params.t, int(wall * 1000), last_seq)
        connection.send((MSGPACK if connection.binary else JSON).reply(heartbeat.id, result))


class ClientBacklog:
    """Input of one client that waits because the current turn of the event loop has no time left for the client's room."""

    __slots__ = ("_size", "close_code", "is_running", "last_seq", "messages", "room")

    def __init__(self, room: str, last_seq: int | None = None) -> None:
        self.room = room
        self.last_seq = last_seq
        """Last event that the client has received, if the client must first be attached to its session from another node."""
        self.messages: deque[bytes] = deque()
        self.close_code: int | None = None
        """Close code, if the connection has ended after the messages."""
        self.is_running = False
        """Whether the messages are being handled now, so that no later input can overtake them on the fast path."""
        self._size = 0

    def add(self, messages: list[bytes]) -> bool:
        """Append messages. Drop all messages and return False if they exceed MAX_BACKLOG_BYTES."""
        self.messages += messages
        self._size += sum(map(len, messages)) + MESSAGE_OVERHEAD_BYTES * len(messages)
        if self._size <= MAX_BACKLOG_BYTES:
            return True
        self.messages.clear()
        return False

    def take(self) -> bytes:
        """Remove and return the oldest message."""
        message = self.messages.popleft()
        self._size -= len(message) + MESSAGE_OVERHEAD_BYTES
        return message


@dataclass(eq=False, repr=False, slots=True)
class ClientConnectionState:
    """Connection of one client with its session, rate-limit state and recent errors."""

    connection: Connection
    session: SignalingSession
    meter: RateLimitState
    """Rate-limit state of this connection."""
    address: RateLimitState
    """Rate-limit state shared by all connections from the client's address."""
    token: str | None
    """Token with which the client last authenticated before joining. Passed on if the connection is forwarded."""
    identity: RateLimitState | None = None
    """Rate-limit state shared by all connections of the client's identity; None before authentication."""
    replies: list[QueuedReply] = field(default_factory=list)
    """Replies that have a place among the session's events but cannot be sent yet, in order. The first one is incomplete."""
    reply_bytes: int = 0
    """Total size of the queued replies, in bytes."""
    early: int = 0
    """Number of requests that the client has sent before authenticating."""
    errors: list[float] = field(default_factory=list)
    """Times of recent error replies, without those about rate limits."""
    refusals: int = 0
    """Number of consecutive requests over a rate limit."""
    stopped_queues: int = 0
    """Bit mask of the client's queues in which a request has to be repeated before any other may pass."""
    checked_urls: tuple[str, ...] | None = None
    """Result of `ClientForwarder.failover_urls` for which `nodes` is known to be current."""
    nodes: frozenset[str] = NO_NODES
    """URLs of the other nodes that were last sent to the client for failover."""
    connected_at: float = 0.0
    """Time of the connection, in monotonic seconds."""
    is_forwarded: bool = False
    """Whether another node has accepted the client's token and forwarded the connection to this node."""
    pending: dict[Message, QueuedReply | None] = field(default_factory=dict)
    """Requests that wait, each with its queued reply or that of its batch, if any."""
    wanted_room: str = NO_ROOM
    """Room that the client has last asked to join. The client's requests use this room's share of a turn before the join, too."""
    behind_join: dict[Message, Resume] | None = None
    """Requests that need a seat and have followed a join that waits for admission. None if no join waits."""
    backlog: ClientBacklog | None = None
    """Input that waits for a later turn of the event loop, or None."""
    anonymous: AnonymousLimits | None = None
    """Further rate limits if the client is anonymous."""

    @property
    def is_waiting(self) -> bool:
        """Whether the client has input that waits for a later turn."""
        return self.backlog is not None and not self.backlog.is_running

    def has_outdated_nodes(self, nodes: Sequence[str]) -> bool:
        """Return whether the client's list of nodes for failover is outdated: a node has gone, or more are available."""
        return len(self.nodes) != min(len(nodes), MAX_NODES) or not self.nodes.issubset(nodes)

    @property
    def meters(self) -> dict[str, RateLimitState]:
        """Rate-limit state of the connection, its address and (once authenticated) its identity, in this order."""
        meters = {"connection": self.meter, "address": self.address}
        return meters if self.identity is None else meters | {"identity": self.identity}


class Message(Struct, eq=False, gc=False):
    """Client request with its sender and context, as passed to a handler."""

    caller: ClientConnectionState
    codec: Codec
    method: str
    id: int | str | UnsetType
    now: float
    size: int
    """Size of the received message, in bytes."""
    params: Any = None
    raw: Raw = Raw(b"")
    """Encoded params of the request, which the router decodes if `params` is still None."""
    reply_precedes_events: bool = False
    """Whether the reply must precede all events of the session, because the request has joined a room."""
    span: Span | None = None
    """Trace span of the request; None without a trace collector."""
    close_after_reply: tuple[int, str] | None = None
    """Code and reason with which the connection is closed after the reply."""
    work: int = 0
    """Number of items that the handler examined or changed. The rate limiter charges one request for every 20."""
    is_admitted: bool = False
    """Whether the request is a join that has waited for admission, and must not be counted or wait there again."""
    has_awaited_keys: bool = False
    queue: int | None = None
    """Queue of the client to which the request belongs, if any."""
    error_reason: str = ""
    """Reason of the error with which the request was answered, if any."""
    is_decision: bool = False
    """Whether the reply must wait for the room's successor, although that of the method usually does not."""
    is_applied: bool = False
    """Whether the request has made its change, and only its reply waits for the room's successor."""
    finish: Callable[[Message, Any], Any] | None = None
    """Function that the router applies to the handler's outcome if a program has made the request, so that no reply follows."""

    @property
    def session(self) -> SignalingSession:
        return self.caller.session

    @property
    def unique_id(self) -> str | None:
        """Id of the request, if a repetition can be recognized by that id."""
        return self.id if isinstance(self.id, str) and len(self.id) >= MIN_UNIQUE_ID else None

    @property
    def queued_id(self) -> str | None:
        """Unique id of a request in a queue. Repeating its change would undo those of later requests."""
        return None if self.queue is None else self.unique_id

    def begin_span(self, tracer: Tracer, traceparent: str | UnsetType | None, methods: Container[str]) -> None:
        """Start a trace span. Methods outside `methods` share the name "unknown", so that clients cannot create span names."""
        method = self.method if self.method in methods else "unknown"
        parent = None if traceparent is UNSET else traceparent
        self.span = tracer.begin(method, parent, self.session.room_id)

    @property
    def room_and_participant(self) -> tuple[Room, Participant]:
        """The caller's room and participant. Raises ProtocolError wrong_state if the caller is not in a room."""
        session = self.caller.session
        if session.room is None or session.participant is None:
            raise ProtocolError("wrong_state", "join a room first")
        return session.room, session.participant


type MessageOrDict = Message | Mapping[str, Any]
"""Request as a program passes it. A dict has the arguments of `SignalingMessageHandler.make_message` as its keys."""


@dataclass(eq=False, repr=False, slots=True)
class QueuedReply:
    """Reply that keeps a place among its session's events: that of one request, or of a whole batch (JSON-RPC 2.0 § 6)."""

    unanswered: int = 1
    batch_codec: Codec | None = None
    parts: list[bytes] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    size: int = 0
    """Memory that the parts need, in bytes."""
    follows_seq: int | None = None
    """Sequence number of the last event that precedes the reply. None until a request has a result or an error."""
    joins: int = 0
    """Number of joins in the batch so far. Only the first may cause the connection to be forwarded to another node."""

    def add(self, caller: ClientConnectionState, part: bytes | None, message: Message | None) -> None:
        """Add the encoded reply to one request, or None for a notification."""
        self.unanswered -= 1
        size = MESSAGE_OVERHEAD_BYTES + len(part or b"")
        self.size += size
        caller.reply_bytes += size
        if part is not None:
            self.parts.append(part)
        if message is not None:
            self.messages.append(message)

    def take_place(self, caller: ClientConnectionState) -> None:
        """Join the caller's queue, behind the events that the room has delivered and before those that the request has caused.

        A batch keeps the place of its first result in a room.
        """
        session, room = caller.session, caller.session.room
        if self.follows_seq is not None or (room is None and self.batch_codec is not None and self.unanswered):
            return
        self.follows_seq = 0 if room is None else room.dispatcher.delivered_seq
        caller.replies.append(self)
        if session.sink is caller.connection and not session.corked:
            session.cork(self.follows_seq)

    def would_overtake(self, session: SignalingSession) -> bool:
        """Return whether a `disconnect` has left earlier events to the resume, after which the client repeats the request."""
        return (self.follows_seq or 0) > session.corked_at and not any(sent.close_after_reply for sent in self.messages)


def apply_idempotently(
    message: Message, params: LockRoom | UnlockRoom | UpdateRoom, change: Callable[[], RoomVersionResult]
) -> RoomVersionResult:
    """Apply a change to the room, or return the cached result if a conditional (`ifVersion`) or queued request is a retry.

    Without the cache, a retry would fail with a version conflict, or undo later changes. Raise what `change` raises.
    """
    key = message.queued_id if params.if_version is None else request_key(params)
    if key is None:
        return change()
    room, actor = message.room_and_participant
    cached = actor.reply_cache.replies(RoomVersionResult)
    if key in cached:
        if cached[key].version != room.version:  # The client applies the reply, which a later change may have outdated.
            current_state = room.settings_event if isinstance(params, UpdateRoom) else room.lock_event
            room.notify(current_state(EXTERNAL_ACTOR), to=actor.peer)
        return cached[key]
    result = change()
    actor.reply_cache.add(key, result)
    return result


def ask_again() -> ProtocolError:
    return ProtocolError("unavailable", "ask again", after_ms=100)


HandlerMethod = Callable[[Message, Any], Outcome]
