"""Reconnection after a lost socket: backoff with jitter, and staggered attempts at several nodes (RFC 8305 § 5)."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from palaver.client.errors import ClientError, ConnectionLost, RequestRefused, RequestTimeout, TokenUnavailable
from palaver.client.events import Event
from palaver.client.node_selector import NodeSelector
from palaver.client.websocket import SessionSocket
from palaver.protocol.close_codes import CloseCode

FIRST_ATTEMPT_JITTER_SECONDS = 0.1
"""Maximum random delay of the first attempt, in seconds, because many clients may have lost the same node."""
BACKOFF_SECONDS = 0.5
BACKOFF_LIMIT_SECONDS = 10.0
"""Upper limit of the exponential backoff after all nodes were tried, in seconds. The actual delay is random between 0 and the
backoff (full jitter), which spreads the clients of a restarted node.
"""
STAGGER_SECONDS = 0.3
"""Delay before the next node is tried in parallel, in seconds. A healthy node has usually answered by then."""
REDIAL_SECONDS = 2.0
"""Delay before the URLs that have failed are tried again while attempts at others are still open, in seconds."""
SEAT_RETRY_SECONDS = 1.0
"""Mean of the longest interval between two attempts at a URL while a node may have the seat, in seconds. Varies by a quarter."""
GRACE_EXTENSION_SECONDS = 60.0
"""Time by which a takeover or an overload can prolong a grace period, in seconds."""
LAST_CHANCE_SECONDS = 1.9
"""Time before the end of the grace period at which an unanswered attempt at the lost URL starts again, in seconds."""
ENDING_SECONDS = 3.0
"""Last part of the grace period, in seconds. Attempts are twice as frequent then, which leaves time for a crowd to resume."""
KNOCK_SECONDS = 0.9
"""Interval at which a guest asks to be admitted to a locked room, in seconds."""
RETRY_SECONDS = 3.0
RETRY_LIMIT_SECONDS = 10.0
"""Maximum delay that a node's `afterMs` can impose on a waiting join, in seconds."""
RETRY_AFTER_LIMIT_SECONDS = 60.0
"""Maximum delay that the header `Retry-After` can impose, in seconds."""
TRANSIENT_STATUSES = frozenset({408, 426, 429})
"""HTTP statuses below 500 after which a handshake may succeed."""
REPORTED_AT_ONCE = frozenset({"banned", "room_full"})
"""Refusals that end even a waiting join, although they may not last: the user has to learn of them at once."""
UNAUTHENTICATED = frozenset({CloseCode.BAD_TOKEN, CloseCode.TOO_MANY_ERRORS})
"""Close codes of a socket that has been without a session for too long, or for too many requests. A bad token gets an error
reply."""


def _requested_seconds(error: ClientError) -> float:
    return float(error.data.get("afterMs") or 0) / 1000 if isinstance(error, RequestRefused) else 0.0


def join_retry_seconds(error: ClientError, rng: random.Random) -> float | None:
    """Return the delay before a client with `wait=True` repeats a failed join, in seconds, or None if the error is permanent."""
    if isinstance(error, RequestRefused):
        if error.data.get("busy") and error.wait is not None:
            return min(error.wait, RETRY_LIMIT_SECONDS)  # the node has added jitter
        if error.reason == "room_locked":
            return KNOCK_SECONDS if error.data.get("mode") == "knock" else None
        if error.retry == "never" or error.reason in REPORTED_AT_ONCE:
            return None
    elif isinstance(error, ConnectionLost):
        is_refused = error.status is not None and error.status < 500 and error.status not in TRANSIENT_STATUSES
        if is_refused or not (error.reconnect or error.code in UNAUTHENTICATED):
            return None
        if error.retry_after > 0:
            return min(error.retry_after, RETRY_AFTER_LIMIT_SECONDS) + rng.uniform(0, RETRY_SECONDS / 2)
    elif not isinstance(error, RequestTimeout | TokenUnavailable):
        return None
    return min(max(_requested_seconds(error), rng.uniform(RETRY_SECONDS / 2, RETRY_SECONDS)), RETRY_LIMIT_SECONDS)


async def repeat_while_busy[T](join: Callable[[], Coroutine[Any, Any, T]], is_stopped: Callable[[], bool]) -> T:
    """Call `join` until a busy node admits the client, or `is_stopped`. Unlike `wait=True`, raise every other error at once."""
    while True:
        try:
            return await join()
        except RequestRefused as error:
            if not error.data.get("busy") or is_stopped():
                raise
            await asyncio.sleep(min(error.wait or RETRY_SECONDS, RETRY_LIMIT_SECONDS))


@dataclass
class Reconnector:
    """Sequence of reconnection attempts after one lost WebSocket.

    The caller must report the loss to `nodes`, and then call `open` until the session continues. `open` backs off once per round
    over all nodes, not per node. While a node may have the seat, no delay is much longer than a second.
    """

    nodes: NodeSelector
    connect: Callable[[str], Coroutine[Any, Any, SessionSocket]]
    on_attempt: Callable[[Event], None]
    """Function that receives a `reconnecting` event before each attempt."""
    rng: random.Random
    attempts: int = 0
    rounds: int = 0
    seat: Mapping[str, Any] | None = None
    """`session` of the last join's result. The caller must clear it when a node reports that the session is gone."""

    def __post_init__(self) -> None:
        self._now = asyncio.get_running_loop().time
        self._lost_url = self.nodes.current
        self._lost_at = self._round_began_at = self._now()

    @property
    def _may_have_seat(self) -> bool:
        """Whether the grace period may still run. It starts when a node notices the loss, which can take 2.5 ping intervals."""
        if self.seat is None:
            return False
        seconds: float = (2.5 * self.seat["pingMs"] + self.seat.get("graceMs", 0)) / 1000 + GRACE_EXTENSION_SECONDS
        return self._now() - self._lost_at < seconds

    @property
    def _grace_seconds(self) -> float:
        """Rest of a grace period that has begun with the loss."""
        return self._lost_at + float((self.seat or {}).get("graceMs", 0)) / 1000 - self._now()

    def seconds_on_socket(self, refusal: RequestRefused) -> float:
        """Return the delay before a refused join is repeated on its socket. An earlier one would only meet a rate limit again."""
        if refusal.wait is None:
            return self._limit(self.next_backoff())
        return refusal.wait if refusal.reason == "rate_limited" else self._limit(refusal.wait)

    def _limit(self, seconds: float, spent: float = 0.0) -> float:
        """Shorten a delay that could cost the seat. `spent` seconds have passed since the previous attempt began."""
        if not self._may_have_seat:
            return seconds
        mean = SEAT_RETRY_SECONDS / 2 if 0 < self._grace_seconds < ENDING_SECONDS else SEAT_RETRY_SECONDS
        return min(seconds, max(0.0, mean * (0.75 + self.rng.random() / 2) - spent))

    def _timeout(self, url: str) -> float | None:
        """Return the timeout of an attempt, in seconds, or None for that of `connect`.

        A handshake that a failed proxy has swallowed looks like one in a busy node's queue, so only the lost URL gets a new one,
        once, while there is still time to resume.
        """
        rest = self._grace_seconds - LAST_CHANCE_SECONDS
        return rest if url == self._lost_url and rest > REDIAL_SECONDS else None

    async def open(self, cause: ClientError, get_token: Callable[[], Awaitable[str]]) -> SessionSocket:
        """Get a token, and return a socket to the first node that answers. `cause` is the previous error. Raise ClientError."""
        wait = 0.0
        if not self.nodes.untried or isinstance(cause, TokenUnavailable):
            self.nodes.begin_round()
            is_delayed = isinstance(cause, RequestRefused) and cause.retry != "same"
            wait = self.next_backoff() + (_requested_seconds(cause) if is_delayed else 0.0)
            wait = self._limit(wait, self._now() - self._round_began_at)
            self._round_began_at = self._now() + wait
        url = self._next_url(cause, wait)
        await asyncio.sleep(wait)
        await get_token()
        return await first_success(self._connection_attempts(url, cause), lambda late: late.socket.close())

    def _connection_attempts(
        self, url: str, cause: ClientError
    ) -> Iterator[Coroutine[Any, Any, SessionSocket] | float]:
        """Yield the attempts of this round. While some are open, yield further rounds of the other URLs, each after a pause."""
        pending: set[str] = set()

        async def attempt(url: str) -> SessionSocket:
            pending.add(url)
            try:
                async with asyncio.timeout(self._timeout(url)):
                    return await self.connect(url)
            except TimeoutError:
                raise ConnectionLost(1006, f"cannot connect to {url}: no answer in time") from None
            finally:
                pending.remove(url)

        yield attempt(url)
        while True:
            while self.nodes.untried:
                yield attempt(self._next_url(cause, 0.0))
            if pending:
                yield SEAT_RETRY_SECONDS if self._may_have_seat else REDIAL_SECONDS
            if not pending:
                return
            self.nodes.begin_round(pending)

    def _next_url(self, cause: ClientError, wait: float) -> str:
        url = self.nodes.next()
        self.attempts += 1
        params = {"attempt": self.attempts, "waitSeconds": round(wait, 3), "reason": str(cause), "url": url}
        self.on_attempt(Event("reconnecting", params))
        return url

    def next_backoff(self) -> float:
        """Count a round, and return the random delay before it, in seconds."""
        max_jitter = FIRST_ATTEMPT_JITTER_SECONDS
        if self.rounds:
            doublings = min(self.rounds - 1, 32)  # a float overflows after 1,024 doublings
            max_jitter = min(BACKOFF_LIMIT_SECONDS, BACKOFF_SECONDS * 2**doublings)
        self.rounds += 1
        return self.rng.uniform(0, max_jitter)


def _stagger_seconds(count: int) -> float:
    """Return the delay before a further attempt while `count` are open. Three silent nodes are more often busy than dead."""
    return STAGGER_SECONDS * (1 if count < 3 else 5 * (count - 2))


async def first_success[T](attempts: Iterator[Coroutine[Any, Any, T] | float], discard: Callable[[T], None]) -> T:
    """Race connection attempts as in Happy Eyeballs: start the next when one fails or is slow. Return the first result.

    The other attempts are cancelled, and results that they still produce are passed to `discard`. If all fail, raise the last
    exception. `attempts` must not be empty. A number among them is a pause in seconds, which ends when no attempt is running.
    """
    now = asyncio.get_running_loop().time
    running: set[asyncio.Task[T]] = set()
    failure: Exception | None = None
    paused_until = 0.0
    try:
        while True:
            seconds: float | None = None
            if running and (rest := paused_until - now()) > 0:
                seconds = rest
            elif isinstance(step := next(attempts, None), Coroutine):
                running.add(asyncio.create_task(step))
                seconds, paused_until = _stagger_seconds(len(running)), 0.0
            elif step is not None:
                paused_until = now() + step
                continue
            elif not running:
                assert failure is not None, "at least one attempt has run"
                raise failure
            for task in await _wait_for_first(running, seconds):
                running.remove(task)
                error = task.exception()
                if error is None:
                    return task.result()
                if not isinstance(error, Exception):
                    raise error
                failure = error
    finally:
        for task in running:
            task.cancel()
        for late in await asyncio.gather(*running, return_exceptions=True):
            if not isinstance(late, BaseException):
                discard(late)


async def _wait_for_first[T](running: set[asyncio.Task[T]], seconds: float | None) -> set[asyncio.Task[T]]:
    """Wait for the first completed attempt, or until the timeout.

    After a stall of the event loop, wait once more, because answers may not have been read yet.
    """
    loop = asyncio.get_running_loop()
    for _ in range(2):
        began = loop.time()
        done, _ = await asyncio.wait(running, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        if done or seconds is None or loop.time() - began < 1.5 * seconds:
            break
    return done
