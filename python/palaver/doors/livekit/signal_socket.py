"""WebSocket of a LiveKit client, with Protobuf messages."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from google.protobuf.message import Message
from livekit.protocol.rtc import Ping, SignalRequest, SignalResponse

from palaver.doors.guard import AdmittedUpgrade
from palaver.doors.livekit.parsing import parse_protobuf
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError
from palaver.signaling.media_negotiator import SHARED_TRANSPORT_FACTOR

PING_SECONDS: Final = 5
"""Interval at which clients send pings, in seconds."""
SILENT_SECONDS: Final = 15
"""Time after which a client that has received no pong considers the node lost, in seconds."""
URGENT_PING_SECONDS: Final = 1.0
"""Minimum time between two pings that are answered ahead of waiting requests, in seconds. A flood of pings waits for its turn."""
MAX_PING_BYTES: Final = 32
_PING_TAG: Final = SignalRequest(ping_req=Ping()).SerializeToString()[:-1]
"""First bytes of an encoded ping."""
CLOSE_SECONDS: Final = 1.0
"""Time that a client has to close its WebSocket after a request to resume, in seconds."""
MAX_READ_AHEAD: Final = 16
"""Maximum number of requests that `wait_for` keeps in memory."""
REPEAT_SECONDS: Final = 0.5
"""Delay before `send_twice` repeats a message, in seconds. The Rust SDK waits 5 s for a response."""
MAX_REPEATS: Final = 1024
"""Maximum number of messages that wait for their repetition, which covers the default `limits.request_burst`."""
WITH_SDP: Final = ("offer", "answer", "sync_state")
"""Request types that contain the SDP of a connection."""


class SignalSocket:
    """WebSocket that sends SignalResponse messages in order and receives SignalRequest messages.

    The node joins the room before it accepts the WebSocket, so that it can still refuse with an HTTP status. Messages wait until
    `open`.
    """

    def __init__(self, request: AdmittedUpgrade) -> None:
        self._request = request
        self._early: list[bytes] = []
        self._is_finished = False
        self._size_factor = 1
        self._ponged = asyncio.Event()
        self._read_ahead: list[asyncio.Task[SignalRequest | None]] = []
        self._pinged_at = -math.inf
        self._repeats: deque[tuple[float, SignalResponse]] | None = None
        """Messages to repeat, each with its due time, or None if there are none. They share one timer."""

    def open(self, on_pong: Callable[[], None], on_ping: Callable[[Ping], None] | None = None) -> None:
        """Accept the WebSocket, and send the messages queued so far. Raise ConnectionError if the client has gone.

        `on_ping` gets the client's regular pings at once instead of `receive`, so that a busy node does not look dead.
        """
        socket = self._request.accept()

        def handle_pong() -> None:
            self._ponged.set()
            on_pong()

        socket.on_pong = handle_pong
        if on_ping is not None:
            socket.intercept = partial(self._intercept_ping, on_ping)
            socket.defer_routine()
        socket.message_size_factor = self._size_factor
        for message in self._early:
            socket.send(message)
        self._early.clear()
        if self._is_finished:
            socket.close()

    def _intercept_ping(self, on_ping: Callable[[Ping], None], data: bytes) -> bool:
        if len(data) > MAX_PING_BYTES or not data.startswith(_PING_TAG):
            return False
        now = asyncio.get_running_loop().time()
        if now - self._pinged_at < URGENT_PING_SECONDS:
            return False
        self._pinged_at = now
        try:
            request, _ = parse_protobuf(SignalRequest, data)
        except ProtocolError:
            return False  # `receive` closes the socket
        if request.HasField("ping_req"):
            on_ping(request.ping_req)
        return request.HasField("ping_req")

    def allow_large_sdp(self) -> None:
        """Accept larger messages with an SDP from now on, because each track that the client sends or receives adds a section."""
        self._size_factor = SHARED_TRANSPORT_FACTOR
        if self._request.socket is not None:
            self._request.socket.message_size_factor = self._size_factor

    def send(self, message: SignalResponse, *, droppable: bool = False) -> None:
        socket = self._request.socket
        if socket is not None:
            socket.send(message.SerializeToString(), droppable)
        elif not self._is_finished:
            self._early.append(message.SerializeToString())

    def send_twice(self, message: SignalResponse) -> None:
        """Send a message now, and again after `REPEAT_SECONDS`. Beyond `MAX_REPEATS`, the oldest repetition is dropped."""
        self.send(message)
        if self._repeats is None:
            self._repeats = deque(maxlen=MAX_REPEATS)
            self.call_later(REPEAT_SECONDS, self._send_repeats)
        self._repeats.append((asyncio.get_running_loop().time() + REPEAT_SECONDS, message))

    def _send_repeats(self) -> None:
        now = asyncio.get_running_loop().time()
        while self._repeats and self._repeats[0][0] <= now:
            self.send(self._repeats.popleft()[1])
        if self._repeats:
            self.call_later(self._repeats[0][0] - now, self._send_repeats)
        else:
            self._repeats = None

    async def ping(self) -> None:
        """Send a ping on the open WebSocket, and wait for the pong. Without a pong, wait until cancelled."""
        assert self._request.socket is not None, "the request was upgraded"
        self._ponged.clear()
        self._request.socket.ping()
        await self._ponged.wait()

    async def receive(self) -> SignalRequest | None:
        """Return the next request, or None after the WebSocket was closed."""
        if self._read_ahead:
            return await self._read_ahead.pop(0)
        return await receive_message(self._request, SignalRequest)

    async def wait_for(self, kind: str, seconds: float) -> None:
        """Wait up to `seconds` for a request of a kind. `receive` still returns every request, in order. Call this only once."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                for _ in range(MAX_READ_AHEAD):
                    reading = asyncio.create_task(receive_message(self._request, SignalRequest), name="LiveKit request")
                    self._read_ahead.append(reading)
                    request = await asyncio.shield(reading)  # a cancelled read could lose its request
                    if request is None or request.WhichOneof("message") == kind:
                        return

    def call_later(self, seconds: float, callback: Callable[[], object]) -> asyncio.TimerHandle:
        """Call `callback` after `seconds`, unless the client's connection has ended by then."""
        return self._request.call_later(seconds, callback)

    def finish(self) -> None:
        """Close the socket after the queued messages, without waiting. `receive` then returns None."""
        self._is_finished = True
        if self._request.socket is not None:
            self._request.socket.close()

    def finish_later(self) -> None:
        """Give the client time to close the socket itself, and then call `finish`.

        SDKs based on Rust take a close that follows a request to resume for a second failure, and join again instead.
        """
        self.call_later(CLOSE_SECONDS, self.finish)


async def receive_message[M: Message](request: AdmittedUpgrade, kind: type[M]) -> M | None:
    """Return the next message from the WebSocket of a request, or None at its end. An invalid message closes the WebSocket."""
    socket = request.socket
    assert socket is not None, "the request was upgraded"
    data = await socket.receive()
    if data is None:
        return None
    try:
        message, fields = parse_protobuf(kind, data)
    except ProtocolError as error:
        socket.close(CloseCode.TOO_BIG if error.reason == "too_large" else CloseCode.INVALID_TEXT, str(error))
        return None
    if len(data) > (limit := socket.usual_message_bytes) and message.WhichOneof("message") not in WITH_SDP:
        socket.close(CloseCode.TOO_BIG, f"a message without an SDP can have at most {limit} bytes")
        return None
    request.charge_items(fields)
    return message
