"""Remote procedure calls between participants (`Client.ask` and `Client.answer`).

Request and answer are messages to one peer (protocol § 5). Each is delivered once, even if sockets or nodes fail, so no
method is executed twice.
"""

import asyncio
import inspect
import logging
from collections.abc import Awaitable, Callable
from typing import Any, Final

from msgspec import Struct

from palaver.base.tasks import TaskSet
from palaver.client.codec import new_id
from palaver.client.errors import ClientError, PeerRefused, RequestRefused, RequestTimeout, SessionLost
from palaver.client.events import Event
from palaver.client.room import Peer, Room

REQUEST_TOPIC: Final = "palaver.ask"
ANSWER_TOPIC: Final = "palaver.answer"
"""Topics of the room messages that carry calls between participants and their answers. The application never sees them."""
MAX_CONCURRENT_ANSWERS: Final = 100
"""Maximum number of handlers that run concurrently. Further requests are refused."""

MethodHandler = Callable[[Any, Peer], Any]
"""Method handler. Receives the params and the calling peer, and returns the answer or an awaitable."""
SendRequest = Callable[[str, dict[str, Any], float | None], Awaitable[dict[str, Any]]]
"""Function that sends a protocol request: method, params, and timeout in seconds."""

_log = logging.getLogger(__name__)


class _PendingPeerRequest(Struct):
    peer: str
    method: str
    answer: asyncio.Future[Any]


class PeerRequests:
    def __init__(self, send_request: SendRequest) -> None:
        self._send_request = send_request
        self.handlers: dict[str, MethodHandler] = {}
        """Handlers of this client by method name."""
        self.answer_tasks = TaskSet()
        """Tasks that answer requests of other participants."""
        self._pending: dict[str, _PendingPeerRequest] = {}
        self._running_handlers = 0

    async def ask(self, room: Room, peer: str, method: str, params: Any, seconds: float) -> Any:
        if peer not in room.peers:
            raise PeerRefused("gone", f"{method}: there is no such peer in the room")
        if room.peers[peer].role == "observer":
            raise PeerRefused("forbidden", f"{method}: observers say nothing, so they cannot answer")
        id = new_id()
        request = self._pending[id] = _PendingPeerRequest(peer, method, asyncio.get_running_loop().create_future())
        try:
            async with asyncio.timeout(seconds):
                await self._send(peer, REQUEST_TOPIC, {"id": id, "method": method, "params": params}, seconds)
                return await request.answer
        except TimeoutError:
            raise RequestTimeout(f"{method}: no answer in {seconds:.3g} s") from None
        except (RequestRefused, TypeError) as error:
            if isinstance(error, RequestRefused) and error.reason == "not_found":
                raise PeerRefused("gone", f"{method}: the peer has left") from None
            error.args = (f"{method}: {_without_envelope(error)}",)
            raise
        finally:
            del self._pending[id]
            if not request.answer.cancel() and not request.answer.cancelled():
                # Marks the exception as retrieved, because nobody may have awaited the answer yet.
                request.answer.exception()

    def handle_event(self, room: Room, event: Event) -> bool:
        """Handle an event. Return whether the event is a request or answer, which the application must not see."""
        if event.name == "peerLeft":
            self._fail_pending(PeerRefused("gone", "the peer has left without an answer"), event["peer"])
        elif event.name == "rejoined":
            self._fail_pending(SessionLost("the session was lost before the answer arrived"))
        elif event.name == "message" and event["topic"] in (REQUEST_TOPIC, ANSWER_TOPIC):
            peer, payload = room.peers.get(event["from"]), event["data"]
            if peer is not None and isinstance(payload, dict):
                (self._handle_answer if event["topic"] == ANSWER_TOPIC else self._start_answer)(peer, payload)
            return True
        return False

    def close(self, error: ClientError) -> None:
        """Fail all requests and cancel all answers, because the session has ended."""
        self._fail_pending(error)
        for task in self.answer_tasks:
            if task is not asyncio.current_task():
                task.cancel()

    def _fail_pending(self, error: ClientError, peer: str | None = None) -> None:
        """Fail all pending requests, or those to one peer."""
        for request in self._pending.values():
            if peer in (None, request.peer) and not request.answer.done():
                request.answer.set_exception(error)

    def _handle_answer(self, peer: Peer, payload: dict[str, Any]) -> None:
        request = self._pending.get(str(payload.get("id")))
        if request is None or request.peer != peer.id or request.answer.done():
            return
        error = payload.get("error")
        if isinstance(error, dict):
            text = f"{request.method}: {error.get('message') or 'refused'}"
            request.answer.set_exception(PeerRefused(str(error.get("reason")), text, error.get("data")))
        else:
            request.answer.set_result(payload.get("result"))

    async def _send(self, peer: str, topic: str, data: dict[str, Any], seconds: float | None) -> None:
        await self._send_request("sendMessage", {"topic": topic, "data": data, "to": [peer], "id": new_id()}, seconds)

    # --- requests of others ---

    def _start_answer(self, peer: Peer, request: dict[str, Any]) -> None:
        """Start the handler at once, so that no listener of a later message overtakes it."""
        self.answer_tasks.start_now(self._answer(peer, request), "answer")

    async def _answer(self, peer: Peer, request: dict[str, Any]) -> None:
        id, outcome = request.get("id"), await self._call_handler(peer, request)
        try:
            try:
                await self._send(peer.id, ANSWER_TOPIC, {"id": id, **outcome}, None)
            except Exception as error:
                if not isinstance(error, ClientError):
                    _log.error("the answer to %s cannot be sent: %s", request.get("method"), _without_envelope(error))
                elif not isinstance(error, RequestRefused):
                    raise
                is_large = isinstance(error, RequestRefused) and error.reason == "too_large"
                refusal = _error("too_large", "the answer is too large") if is_large else INTERNAL_ERROR
                await self._send(peer.id, ANSWER_TOPIC, {"id": id, **refusal}, None)
        except ClientError as error:
            _log.debug("an answer could not be sent to %s: %s", peer.identity, error)

    async def _call_handler(self, peer: Peer, request: dict[str, Any]) -> dict[str, Any]:
        method = request.get("method")
        handler = self.handlers.get(method) if isinstance(method, str) else None
        if handler is None:
            return _error("method_not_found", "the peer has no handler for this method")
        if self._running_handlers >= MAX_CONCURRENT_ANSWERS:
            return _error("limit", f"the peer already runs {MAX_CONCURRENT_ANSWERS} handlers: await earlier answers")
        self._running_handlers += 1
        try:
            answer = handler(request.get("params"), peer)
            return {"result": await answer if inspect.isawaitable(answer) else answer}
        except PeerRefused as refused:
            return _error(refused.reason, str(refused), refused.data)
        except Exception:
            _log.exception("the answer to %s failed", method)
            return INTERNAL_ERROR
        finally:
            self._running_handlers -= 1


def _without_envelope(error: Exception) -> str:
    """Return the text of an error without the names of the message that carries a request or an answer."""
    return str(error).removeprefix("sendMessage: ").removeprefix("params.data.")


def _error(reason: str, message: str, data: Any = None) -> dict[str, Any]:
    return {"error": {"reason": reason, "message": message, "data": data}}


INTERNAL_ERROR: Final = _error("internal", "the answer failed")
"""Answer if a handler raises an unexpected exception, whose own text may contain confidential data."""
