"""Pending requests: their order, their repetition after a refusal or a resume, and their size.

Requests whose order matters share a queue, and are pipelined within a window. When a node asks for the repetition of one, it
refuses the rest of that queue until a request restarts it. A request that a later one has overtaken nevertheless, as at a node
before release 0.9, fails instead of being repeated. `palaver-requests.ts` has the same rules.
"""

import asyncio
import math
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from palaver.client.codec import Codec, Message, new_id
from palaver.client.errors import ClientError, RequestRefused, RequestTimeout
from palaver.protocol.methods.conversation import MAX_DATA

SOCKET_BOUND_METHODS = frozenset({"auth", "join", "heartbeat", "leave"})
"""Methods whose pending requests fail with their socket instead of being sent again after a resume."""
QUEUES: Final = {
    **dict.fromkeys(("sendMessage", "deleteMessages", "updatePeer", "updateRoom", "lockRoom", "unlockRoom"), 0),
    **dict.fromkeys(("kickUser", "setRole", "mute", "unmute", "admit", "createInvitation", "revokeInvitation"), 0),
    **dict.fromkeys(("startRecording", "stopRecording"), 0),
    **dict.fromkeys(("pauseProducer", "resumeProducer", "pauseConsumer", "resumeConsumer", "preferredLayers"), 1),
    **dict.fromkeys(("replaceTrack", "updateProducer", "changeEncoding"), 1),
}
"""Queue by method; `app.` methods have queue 0. Tracks have their own, so that a microphone is not paused behind a chat."""
APPLIED_ONCE: Final = frozenset({"updatePeer", "updateRoom", "lockRoom", "unlockRoom"})
"""Methods, besides `app.…`, whose repetition the node recognizes by a unique request id."""
MAX_WINDOW: Final = 64
"""Maximum number of unanswered requests of a queue. A node recognizes as many repeated messages, and tolerates 100 refusals."""
WINDOW_BYTES: Final = 128 * 1024
"""Maximum size of the unanswered requests of a queue, in bytes. Heartbeats and offers share the line with them."""
MAX_BACKLOG_REQUESTS: Final = 10_000
MAX_BACKLOG_BYTES: Final = 8 << 20
"""Maximum size of the requests of a queue, in bytes. The default rate limit passes them in half a minute."""
MIN_PAUSE_SECONDS: Final = 0.05
"""Minimum pause of a queue after a refusal, in which other requests get their share of the rate limit."""
OFFER_RETRY_SECONDS: Final = 1.0
"""Delay before an offer is repeated that the media node has not answered in time, in seconds."""
REPLY_SECONDS: Final = 2.0
"""Time for the reply to a request whose turn has come just before its timeout, in seconds."""
FIRST_MESSAGE_BYTES: Final = 4096
"""Default size limit of a node before authentication, in bytes."""
RESTART_BYTES: Final = len(',"restart":true')
HARMLESS_BYTES: Final = 1024
"""Size up to which no request is blamed for the close code 1009, in bytes."""

TraceParent = Callable[[], str | None]
"""Function that returns the current W3C trace context for a request, or None."""


@dataclass(eq=False, slots=True)
class _Queue:
    is_shared: bool = False
    """Whether the node knows the queue. Every other one has a single request."""
    requests: list[PendingRequest] = field(default_factory=list)
    size: int = 0
    window: int = MAX_WINDOW
    must_restart: bool = False
    advanced_at: float = -math.inf
    """Time at which the oldest request has last succeeded."""
    refusal: RequestRefused | None = None
    """Refusal that has caused the current backlog."""


@dataclass(eq=False, slots=True, kw_only=True)
class PendingRequest:
    id: int | str
    method: str
    params: dict[str, Any]
    message: bytes
    """Encoded request, which may be sent more than once."""
    queue: _Queue
    seconds: float
    expires_at: float
    reply: asyncio.Future[dict[str, Any]]
    is_direct: bool
    """Whether the request is sent in any state of the session, and is not repeated after a refusal."""
    is_patient: bool
    """Whether the timeout starts again while earlier requests of the queue succeed."""
    on_result: Callable[[dict[str, Any]], None] = lambda result: None
    """Callback for the result. Runs before the next message is processed, which may be an event that refers to the result."""
    is_repetition: bool = False
    """Whether the request repeats an acknowledged message, so that no caller waits for it."""
    is_sent: bool = False
    sent_at: float = 0.0
    is_in_doubt: bool = False
    """Whether a lost socket may have delivered the request."""
    is_overtaken: bool = False
    refusal: RequestRefused | None = None
    """Refusal after which the request waits for its repetition."""
    pause: asyncio.TimerHandle | None = None
    timeout: asyncio.TimerHandle | None = None

    @property
    def last_turn_at(self) -> float:
        """Time after which the request is not sent any more."""
        return max(self.expires_at, self.queue.advanced_at + self.seconds if self.is_patient else 0)


class PendingRequests:
    """Requests that wait for their turn or their reply. The session must call `resume` after each resume."""

    def __init__(
        self,
        codec: Codec,
        send: Callable[[str, bytes], None],
        may_send: Callable[[], bool],
        traceparent: TraceParent | None = None,
    ) -> None:
        self.max_bytes: float = FIRST_MESSAGE_BYTES
        """Size above which the node closes the socket. Does not apply to `auth` and `join`."""
        self.node_has_queues = False
        """Whether the node stops a queue. Otherwise a backlog is sent one by one."""
        self._codec, self._send, self._may_send, self._traceparent = codec, send, may_send, traceparent
        self._pending: dict[int | str, PendingRequest] = {}
        self._queues = _Queue(is_shared=True), _Queue(is_shared=True)
        self._last_id = 0

    def new(
        self, method: str, params: dict[str, Any], seconds: float, *, is_direct: bool = False, is_patient: bool = False
    ) -> PendingRequest:
        """Encode a request for `run`. Raise TypeError for params that are not JSON."""
        is_app, loop = method.startswith("app."), asyncio.get_running_loop()
        self._last_id += 1
        id = new_id() if is_app or method in APPLIED_ONCE else self._last_id
        # Only the application knows whether null differs from a missing field.
        params = {key: value for key, value in params.items() if value is not None or is_app or key == "data"}
        # A heartbeat does not belong to the trace in which its task was started.
        traceparent = None if method == "heartbeat" or self._traceparent is None else self._traceparent()
        queue = 0 if is_app else QUEUES.get(method)
        return PendingRequest(
            id=id,
            method=method,
            params=params,
            message=self._codec.request(id, method, params, traceparent, queue),
            queue=_Queue() if queue is None else self._queues[queue],
            seconds=seconds,
            expires_at=loop.time() + seconds,
            reply=loop.create_future(),
            is_direct=is_direct,
            is_patient=is_patient,
        )

    async def run(self, request: PendingRequest) -> dict[str, Any]:
        """Send a request in its turn, and return its result. A cancelled request is not sent any more."""
        queue, size = request.queue, len(request.message)
        if error := self._check_size(request) or self._check_data_size(request):
            raise error
        if len(queue.requests) >= MAX_BACKLOG_REQUESTS or (queue.size and queue.size + size > MAX_BACKLOG_BYTES):
            rule = f"at most {MAX_BACKLOG_REQUESTS} requests of 8 MiB in all can wait: await earlier ones"
            raise RequestRefused(request.method, -32014, rule, {"reason": "limit", "retry": "same"})
        self._add(request, len(queue.requests))
        try:
            self._advance(queue)
            return await request.reply
        finally:
            if self._remove(request):
                # Later, because the tasks of the following requests may have been cancelled together with this one.
                asyncio.get_running_loop().call_soon(self._advance, queue)

    async def drain(self, seconds: float) -> None:
        """Wait up to `seconds` for the end of the calls to the room, if any waits for its turn."""
        requests = self._queues[0].requests
        if not all(request.is_sent for request in requests):
            await asyncio.wait([request.reply for request in requests], timeout=seconds)

    def repeat_messages(self, repetitions: Iterable[dict[str, Any]], seconds: float) -> None:
        """Put the repetitions of acknowledged messages, given by their params, ahead of all waiting requests."""
        self._add_repetitions(repetitions, seconds)
        self._advance(self._queues[0])

    def resume(self, repetitions: Iterable[dict[str, Any]], seconds: float) -> None:
        """Send the repetitions of messages, and then the pending requests in the order of their calls, on a new socket."""
        for request in self:
            request.is_in_doubt |= request.is_sent
            request.is_sent = False
            if request.is_repetition:
                self._remove(request)
        waiting = list(self)
        self._add_repetitions(repetitions, seconds)
        for request in waiting:
            self._advance(request.queue, request)
        self._advance(self._queues[0])

    def settle(self, message: Message) -> None:
        """Complete or repeat the request that a reply belongs to. Ignore the reply if the request has timed out."""
        request = None if message.id is None else self._pending.get(message.id)
        if request is None:
            return
        if (refusal := message.error) is not None:
            code, text, data = int(refusal.get("code", -32603)), str(refusal.get("message", "")), refusal.get("data")
            self._on_refusal(
                request, RequestRefused(request.method, code, text, data if isinstance(data, dict) else {})
            )
        else:
            self._on_result(request, message.result if isinstance(message.result, dict) else {})
        self._advance(request.queue)

    def fail(self, error: Exception, *, only: frozenset[str] | None = None) -> None:
        """Fail all pending requests, or those of the given methods."""
        for request in self:
            if only is None or request.method in only:
                self._fail(request, error)

    def fail_largest(self, cause: str) -> None:
        """Fail the requests that are too large for the other side, which has closed the socket without naming its limit."""
        size = max((len(request.message) for request in self if request.is_sent), default=0)
        for request in self:
            if len(request.message) >= size > HARMLESS_BYTES:
                text = f"a request of {size} bytes has closed the connection: {cause}"
                self._fail(request, RequestRefused(request.method, -32015, text, {"reason": "too_large"}))

    def __iter__(self) -> Iterator[PendingRequest]:
        return iter(list(self._pending.values()))

    def _check_size(self, request: PendingRequest) -> RequestRefused | None:
        size = len(request.message) + RESTART_BYTES * request.queue.is_shared
        if size <= self.max_bytes or request.method in ("auth", "join"):
            return None
        text = f"the request has {size} bytes, but the node takes at most {self.max_bytes}"
        data = {"reason": "too_large", "limit": {"name": "messageBytes", "max": self.max_bytes}}
        return RequestRefused(request.method, -32015, text, data)

    def _check_data_size(self, request: PendingRequest) -> RequestRefused | None:
        may_exceed = request.method == "sendMessage" and (self._codec.binary or len(request.message) > MAX_DATA)
        if not may_exceed or self._codec.json_size(request.message) <= MAX_DATA:
            return None
        data = {"reason": "too_large", "path": "$.data", "limit": {"name": "dataBytes", "max": MAX_DATA}}
        return RequestRefused(request.method, -32015, f"a message can have at most {MAX_DATA} bytes as JSON", data)

    def _add(self, request: PendingRequest, index: int) -> None:
        self._pending[request.id] = request
        request.queue.requests.insert(index, request)
        request.queue.size += len(request.message)
        request.timeout = asyncio.get_running_loop().call_at(
            request.expires_at, self._expire, request, request.expires_at
        )

    def _add_repetitions(self, repetitions: Iterable[dict[str, Any]], seconds: float) -> None:
        for index, params in enumerate(repetitions):
            request = self.new("sendMessage", params, seconds, is_patient=True)
            request.is_repetition = True
            request.reply.cancel()
            self._add(request, index)

    def _remove(self, request: PendingRequest) -> bool:
        """Forget a request, and return whether it was pending."""
        if self._pending.pop(request.id, None) is None:
            return False
        queue = request.queue
        queue.requests.remove(request)
        queue.size -= len(request.message)
        if not queue.requests:
            queue.window, queue.refusal = MAX_WINDOW, None
        for timer in filter(None, (request.timeout, request.pause)):
            timer.cancel()
        return True

    def _fail(self, request: PendingRequest, error: Exception) -> None:
        self._remove(request)
        if not request.reply.done():
            request.reply.set_exception(error)

    def _advance(self, queue: _Queue, last: PendingRequest | None = None) -> None:
        """Send the requests of a queue that fit into its window, up to `last`."""
        size = 0
        for index, request in enumerate(queue.requests[: queue.window]):
            size += len(request.message)
            if not request.is_sent:
                if request.pause or (index and size > WINDOW_BYTES) or not (request.is_direct or self._may_send()):
                    return
                if queue.must_restart and any(later.is_sent for later in queue.requests[index:]):
                    return  # only their replies tell whether they have overtaken this request
                if request.reply.cancelled() and not request.is_repetition:
                    return  # its task is about to remove the request
                if error := self._check_size(request):
                    self._fail(request, error)
                    asyncio.get_running_loop().call_soon(self._advance, queue)
                    return
                self._transmit(request)
            if request is last:
                return

    def _transmit(self, request: PendingRequest) -> None:
        message = self._codec.as_restart(request.message) if request.queue.must_restart else request.message
        request.is_sent, request.sent_at, request.refusal = True, asyncio.get_running_loop().time(), None
        request.queue.must_restart = False
        self._send(request.method, message)

    def _on_result(self, request: PendingRequest, result: dict[str, Any]) -> None:
        queue = request.queue
        overtaken = queue.requests[: queue.requests.index(request)]
        for earlier in overtaken:
            earlier.is_overtaken = True
            if earlier.refusal is not None:
                self._fail(earlier, earlier.refusal)
        if not overtaken:
            queue.advanced_at = asyncio.get_running_loop().time()
        queue.window = min(queue.window + self.node_has_queues, MAX_WINDOW)
        self._remove(request)
        if request.reply.done():
            return
        try:
            request.on_result(result)
        except (KeyError, TypeError, AttributeError, ValueError) as error:
            request.reply.set_exception(ClientError(f"{request.method}: the answer breaks the protocol: {error!r}"))
            raise
        request.reply.set_result(result)

    def _on_refusal(self, request: PendingRequest, refusal: RequestRefused) -> None:
        queue, loop, delay = request.queue, asyncio.get_running_loop(), refusal.wait
        if delay is None and request.method == "sdpOffer" and refusal.reason == "timeout":
            delay = OFFER_RETRY_SECONDS
        if delay is not None and queue.is_shared:
            queue.must_restart, queue.window = True, min(queue.window, queue.requests.index(request) + 1)
            queue.refusal = refusal if delay else queue.refusal or refusal
            delay = max(delay, MIN_PAUSE_SECONDS)
        if delay is None or request.is_direct or request.is_overtaken:
            self._fail(request, refusal)
        elif loop.time() + delay > request.last_turn_at:
            self._fail(request, _timeout(request) if request.is_in_doubt else refusal)
        else:
            request.is_sent, request.refusal = False, refusal
            request.pause = loop.call_later(delay, self._end_pause, request)

    def _end_pause(self, request: PendingRequest) -> None:
        request.pause = None
        self._advance(request.queue)

    def _expire(self, request: PendingRequest, now: float) -> None:
        """Fail a request whose time is over. A request that has waited for its turn gets more time."""
        queue, due = request.queue, request.last_turn_at
        if request.is_sent and queue.is_shared:
            due = max(due, min(request.sent_at, due) + min(request.seconds, REPLY_SECONDS))
        if due > now:
            request.timeout = asyncio.get_running_loop().call_at(due, self._expire, request, due)
            return
        cause = None if request.is_sent or request.is_in_doubt else queue.refusal
        if cause is None:
            self._fail(request, _timeout(request))
        else:
            self._fail(request, RequestRefused(request.method, cause.code, cause.message, cause.data))
        asyncio.get_running_loop().call_soon(self._advance, queue)  # after the timeouts of the same moment


def _timeout(request: PendingRequest) -> RequestTimeout:
    return RequestTimeout(f"{request.method}: no answer in {request.seconds:.3g} s")
