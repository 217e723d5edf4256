"""The client's own leases: their renewal, and their end by the clock."""

import asyncio
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import Context
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

from palaver.client.errors import ClientError, RequestRefused, RequestTimeout
from palaver.client.events import Event
from palaver.client.peer_requests import SendRequest
from palaver.client.room import Lease, Leases
from palaver.protocol.methods.lease import MAX_HOLD_MS, MIN_TTL_MS

MAX_ENDED: Final = 1000
"""Number of own ended leases that are remembered, so that no late message brings one back."""


def now_ms() -> float:
    """Return a monotonic time that, unlike `time.monotonic` on Linux and macOS, continues while the machine sleeps."""
    clock = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
    return 1000 * (time.monotonic() if clock is None else time.clock_gettime(clock))


class _Hold(NamedTuple):
    lease: Lease
    sent_at: float
    ttl_ms: float
    """Time for which the application wants the lease, from the sending of the last confirmed claim. May be infinite."""

    def left_ms(self) -> float:
        return self.sent_at + 0.98 * min(self.ttl_ms, MAX_HOLD_MS) - now_ms()  # 2 % for clock drift


class LeaseKeeper:
    """Sender of all claims and releases. `leases` shows this client as a holder only while a node's promise lasts.

    The session must pass each event to `handle_event`, also those from `emit`. It must call `set_peer` at each join, and before
    it sends `leave`, which frees the leases at once.
    """

    def __init__(self, send_request: SendRequest, emit: Callable[[Event], None]) -> None:
        self._send_request, self._emit = send_request, emit
        self.leases = Leases()
        self.leases.is_void = self._is_void
        self.tasks: set[asyncio.Task[None]] = set()
        self._peer = ""
        self._holds: dict[str, _Hold] = {}
        self._ended: dict[Lease, None] = {}
        self._turns = WeakValueDictionary[str, asyncio.Lock]()  # one request per lease, as replies come in any order

    def set_peer(self, peer: str, reason: str = "disconnected") -> None:
        """Set the client's peer id, which is empty without a session. End the leases of an earlier session."""
        if peer != self._peer:
            self._peer = peer
            for name in list(self._holds):
                self._end(name, reason)

    async def call(self, method: str, params: dict[str, Any], seconds: float) -> dict[str, Any]:
        """Send the application's `claim` or `release`. Repeat a claim whose reply is too late to rely on."""
        name, number = params["name"], params.get("number")
        shown = self.leases.prune().get(name)
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds), self._turns.setdefault(name, asyncio.Lock()):
                if method == "release":
                    if (lease := shown or self.leases.prune().get(name)) and number in (None, lease.number):
                        params = params | {"number": lease.number}  # spares the next holder
                        if lease.peer == self._peer:
                            self._drop(name, lease)
                    return await self._send_request(method, params, seconds)
                min_share = 0.0 if name in self._holds else 0.75  # a claim that has waited has little time left
                while number is None or self._find(name, Lease(self._peer, number)):
                    if result := await self._claim(params, seconds, min_share):
                        return result
                    min_share = 0.0
                raise RequestRefused(method, -32007, "you do not hold this lease", {"reason": "not_found"})
        raise RequestTimeout(f"{method}: no answer in {seconds:.3g} s")

    async def _claim(self, params: dict[str, Any], seconds: float, min_share: float = 0.0) -> dict[str, Any] | None:
        """Send one claim. Return the result if more than `min_share` of the claimed time is left."""
        name, sent_at = params["name"], now_ms()
        ttl_ms = float("inf") if params.get("ttlMs") is None else params["ttlMs"]
        asked_ms = min(ttl_ms, MAX_HOLD_MS) if isinstance(ttl_ms, int | float) else ttl_ms  # the node refuses the rest
        result = await self._send_request("claim", params | {"ttlMs": asked_ms}, seconds)
        hold = _Hold(lease := Lease(self._peer, result["number"]), sent_at, ttl_ms)
        if self._is_void(name, lease):
            self._end(name, "expired")
        if lease in self._ended:
            self._drop(name, lease)
            self._start(self._release(name, lease))
            await asyncio.sleep(0)  # the release precedes the next claim
        elif self._peer and hold.left_ms() > min_share * asked_ms:
            self._holds[name] = hold
            self.leases.set_holder(name, lease.peer, lease.number)
            self._start(self._keep(name, hold))
            return result
        return None

    async def _keep(self, name: str, hold: _Hold) -> None:
        """Renew a lease until a confirmed claim replaces `hold`, or end the lease."""
        tried_at = hold.sent_at
        while self._holds.get(name) is hold and hold.left_ms() > 0:
            interval_ms = max(1000, 20 * len(self._holds))  # at most a quarter of the default rate limit
            await asyncio.sleep(min(tried_at + interval_ms - now_ms(), hold.left_ms()) / 1000)
            tried_at = now_ms()
            try:
                async with asyncio.timeout(hold.left_ms() / 1000), self._turns.setdefault(name, asyncio.Lock()):
                    if self._holds.get(name) is hold and hold.left_ms() > 0 and hold.ttl_ms > MAX_HOLD_MS:
                        ttl_ms = max(MIN_TTL_MS, hold.ttl_ms - round(now_ms() - hold.sent_at))
                        params = {"name": name, "number": hold.lease.number, "ttlMs": ttl_ms}
                        await self._claim(params, MAX_HOLD_MS / 1000)
            except (ClientError, TimeoutError) as error:
                if isinstance(error, RequestRefused) and error.retry == "never":
                    break
        if self._holds.get(name) is hold:
            self._end(name, "expired")

    def handle_event(self, event: Event) -> bool:
        """Process an event that the room has applied. Return True if the application must not get the event."""
        if event.name not in ("leaseTaken", "leaseEnded"):
            return False
        name, lease = event["name"], Lease(event["peer"], event["number"])
        hold = self._find(name, lease)
        is_own = hold is not None or lease.peer == self._peer or lease in self._ended
        if event.name == "leaseTaken":
            if hold is None:
                self._end(name, "expired")
            return is_own
        if is_own:
            self._drop(name, lease)
        # The node itself ends a lease when the application's time is over, so that the others see the reason "expired".
        if lease.peer == self._peer and not (hold and hold.ttl_ms <= MAX_HOLD_MS and event["reason"] == "expired"):
            self._start(self._release(name, lease))
        return is_own and hold is None

    def _find(self, name: str, lease: Lease) -> _Hold | None:
        return hold if (hold := self._holds.get(name)) and hold.lease == lease else None

    def _is_void(self, name: str, lease: Lease) -> bool:
        hold = self._find(name, lease)
        return hold.left_ms() <= 0 if hold else lease.peer == self._peer or lease in self._ended

    def _end(self, name: str, reason: str) -> None:
        if hold := self._holds.get(name):
            params = {"name": name, "peer": hold.lease.peer, "number": hold.lease.number, "reason": reason}
            self._emit(Event("leaseEnded", params))

    def _drop(self, name: str, lease: Lease) -> None:
        self._ended[lease] = None
        if len(self._ended) > MAX_ENDED:
            del self._ended[next(iter(self._ended))]
        if self._find(name, lease):
            del self._holds[name]
        self.leases.prune()

    async def _release(self, name: str, lease: Lease) -> None:
        with suppress(ClientError):
            await self._send_request("release", {"name": name, "number": lease.number}, None)

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.add(task := asyncio.create_task(work, context=Context()))  # outside the application's trace
        task.add_done_callback(self.tasks.discard)
