"""Pending requests, which survive the loss of a socket and are sent again after the session has been resumed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from typing import Any

from palaver.client.codec import Codec, Message
from palaver.client.errors import ClientError, RequestRefused, RequestTimeout
from palaver.timeouts import timeout_after

SOCKET_BOUND_METHODS = frozenset({"auth", "join", "heartbeat", "leave"})
"""Methods whose pending requests fail with their socket instead of being sent again after a resume."""


TraceParent = Callable[[], str | None]
"""Function that returns the current W3C trace context for a request, or None."""


class PendingRequest:
    def __init__(self, id: int | str, method: str, params: dict[str, Any], message: bytes = b"") -> None:
        self.id = id
        self.method = method
        self.params = params
        self.message = message
        """Encoded request, sent again unchanged after a resume."""
        self.reply: asyncio.Future[dict[str, Any]] = asyncio.get_running_loop().create_future()
        self.on_result: Callable[[dict[str, Any]], None] = lambda result: None
        """Callback for the result. Runs before the next message is processed, which may be an event that refers to the result."""


class PendingRequests:
    def __init__(self, traceparent: TraceParent | None = None, codec: Codec | None = None) -> None:
        self._codec = codec or Codec("json")
        self._traceparent = traceparent
        self._pending: dict[int | str, PendingRequest] = {}
        self._last_id = 0

    def new(self, method: str, params: dict[str, Any], unique_id: str = "") -> PendingRequest:
        """Encode and register a request, with the next number as its id unless it has a `unique_id`.

        Raise the codec's exception for params that cannot be encoded; then nothing is registered.
        """
        self._last_id += 1
        id = unique_id or self._last_id
        keeps_null = method.startswith("app.")  # only the application knows whether null differs from a missing field
        present_params = {key: value for key, value in params.items() if value is not None or keeps_null}
        # A heartbeat does not belong to the trace in which its task was started.
        traceparent = None if method == "heartbeat" or self._traceparent is None else self._traceparent()
        message = self._codec.request(id, method, present_params, traceparent)
        request = PendingRequest(id, method, present_params, message)
        self._pending[request.id] = request
        return request

    async def wait(self, call: PendingRequest, seconds: float) -> dict[str, Any]:
        try:
            async with timeout_after(seconds):
                return await call.reply
        except TimeoutError:
            raise RequestTimeout(f"{call.method}: no answer in {seconds:.3g} s") from None
        finally:
            self._pending.pop(call.id, None)

    def settle(self, message: Message) -> None:
        """Complete the request that a reply belongs to. Ignore the reply if the request has timed out."""
        request = None if message.id is None else self._pending.pop(message.id, None)
        if request is None or request.reply.done():
            return
        if (refusal := message.error) is not None:
            code, text, data = int(refusal.get("code", -32603)), str(refusal.get("message", "")), refusal.get("data")
            details = data if isinstance(data, dict) else {}
            request.reply.set_exception(RequestRefused(request.method, code, text, details))
            return
        result = message.result if isinstance(message.result, dict) else {}
        try:
            request.on_result(result)
        except (KeyError, TypeError, AttributeError, ValueError) as error:
            request.reply.set_exception(ClientError(f"{request.method}: the answer breaks the protocol: {error!r}"))
            raise
        request.reply.set_result(result)

    def fail(self, error: Exception, *, only: frozenset[str] | None = None) -> None:
        """Fail all pending requests, or those of the given methods."""
        for request in list(self._pending.values()):
            if (only is None or request.method in only) and not request.reply.done():
                del self._pending[request.id]
                request.reply.set_exception(error)

    def __iter__(self) -> Iterator[PendingRequest]:
        return iter(list(self._pending.values()))
