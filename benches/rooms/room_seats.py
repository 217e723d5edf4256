"""Light clients for benchmarks of rooms: a thousand fit into one process.

Like palaver's SDKs, these clients keep their ticket and repeat requests that had no reply. They resume on the open socket after
`socketReset`, and otherwise at their previous node or at the next known one. Unlike the SDKs, they try one node at a time, and do
not notice that their own node is frozen.
"""

import asyncio
import random
import ssl
import time
from collections import Counter
from collections.abc import Iterable
from typing import Any

import msgspec

from palaver.client.errors import ConnectionLost
from palaver.client.reconnector import FIRST_ATTEMPT_JITTER_SECONDS
from palaver.client.websocket import WebSocket

MAX_JOINING = 64
"""Maximum number of clients that join at the same time before a measurement."""


class Refused(Exception):
    """Error reply of a node to a request."""

    def __init__(self, error: dict[str, Any]) -> None:
        self.reason: str = error["data"]["reason"]
        self.wait: float = (error["data"].get("afterMs") or 0) / 1000
        super().__init__(self.reason)


class RoomClient:
    """Client in one room. `nodes` are the gateway URLs that the client tries in turn."""

    def __init__(self, nodes: Iterable[str], room: str, token: str, tls: ssl.SSLContext | None = None) -> None:
        self.room = room
        self.heard: Counter[str] = Counter()
        """Number of times that each announcement of other clients has arrived, by its ID."""
        self.nodes = list(nodes)
        self._tls = tls
        self._params: dict[str, Any] = {"room": room, "token": token}
        self._is_in = False
        self._ended = False
        self._socket: WebSocket | None = None
        self._requests: dict[int, tuple[bytes, asyncio.Future[Any]]] = {}
        self._last = 0
        self._joining: asyncio.Future[Any] | None = None
        self._returning: asyncio.Task[None] | None = None
        self._awaited: dict[str, asyncio.Event] = {}

    async def connect(self) -> None:
        """Open a socket to the first node that accepts one."""
        while self._socket is None:
            try:
                self._socket = await WebSocket.connect(self.nodes[0], self, tls=self._tls)
            except ConnectionLost:
                self.nodes.append(self.nodes.pop(0))

    async def join(self) -> None:
        """Join the room, or resume the session with its ticket. Raise Refused or ConnectionLost."""
        if self._socket is None:
            raise ConnectionLost(1006)
        self._joining = self._request("join", self._params)
        await self._joining

    def _joined(self, reply: dict[str, Any]) -> None:
        """Store the session before anything else runs, because events may follow directly after the reply."""
        self.nodes = [*dict.fromkeys([self.nodes[0], *reply.get("nodes", ())])]
        session, room = reply["session"], reply["room"]
        self._params["resume"] = {"ticket": session["ticket"], "epoch": room["epoch"], "lastSeq": reply["seq"]}
        missed = reply.get("missed")
        for event in missed if isinstance(missed, list) else ():
            self._handle_event(event)
        self._is_in = True

    async def ask(self) -> float:
        """Send a request that changes nothing, and return the time of its reply.

        The request must need the room's owner. A heartbeat does not, because the client's own node can answer it.
        """
        await self._request("roomInfo", {})
        return time.monotonic()

    async def announce_id(self, id: str) -> None:
        """Announce an ID to the other clients in the room, by adding and removing a producer."""
        await self._request("createProducer", {"id": id, "transport": "t", "kind": "data", "source": "data"})
        await self._request("closeProducer", {"id": id})

    async def wait_for_id(self, id: str) -> None:
        """Wait until another client has announced an ID."""
        if id not in self.heard:
            await self._awaited.setdefault(id, asyncio.Event()).wait()

    async def leave(self) -> None:
        self._ended = True
        await self._request("leave", {})
        self.close()

    def close(self) -> None:
        self._ended = True
        if self._returning is not None:
            self._returning.cancel()
        if self._socket is not None:
            self._socket.close()

    def _request(self, method: str, params: dict[str, Any]) -> asyncio.Future[Any]:
        """Send a request now, or after the client has joined. Awaiting the result raises Refused if the node returns an error."""
        self._last += 1
        message = msgspec.json.encode({"jsonrpc": "2.0", "id": self._last, "method": method, "params": params})
        answer = asyncio.get_running_loop().create_future()
        self._requests[self._last] = message, answer
        if self._socket is not None and (self._is_in or method == "join"):
            self._socket.send(message, False)
        return answer

    # --- callbacks of the socket ---

    def on_message(self, message: bytes, binary: bool) -> None:
        said = msgspec.json.decode(message)
        if said.get("method") == "socketReset":
            self._on_reset()
            return
        if "method" in said:
            self._handle_event(said)
            return
        _, answer = self._requests.pop(said["id"])
        if "error" in said:
            answer.set_exception(Refused(said["error"]))
        else:
            if answer is self._joining:
                self._joined(said["result"])
            answer.set_result(said["result"])

    def on_close(self, error: ConnectionLost) -> None:
        self._socket = None
        if self._joining is not None and not self._joining.done():
            self._requests = {number: each for number, each in self._requests.items() if each[1] is not self._joining}
            self._joining.set_exception(error)
        # The delay is random, because many clients may have lost the same node.
        self._start_resume(random.uniform(0, FIRST_ATTEMPT_JITTER_SECONDS))

    def _on_reset(self) -> None:
        if self._is_in:
            self._start_resume(0.0)
        elif self._socket is not None:
            self._socket.close()  # the node may have discarded the unanswered join

    def _start_resume(self, delay_seconds: float) -> None:
        if self._is_in and not self._ended:
            self._is_in = False
            self._returning = asyncio.create_task(self._resume(delay_seconds))

    def _handle_event(self, event: dict[str, Any]) -> None:
        if "seq" in event["params"]:  # notifications about the connection are not events of the room
            self._params["resume"]["lastSeq"] = event["params"]["seq"]
        if event["method"] == "producerAdded":
            id = event["params"]["id"]
            self.heard[id] += 1
            if id in self._awaited:
                self._awaited.pop(id).set()

    async def _resume(self, delay_seconds: float) -> None:
        """Resume the session, on a new socket if necessary. If a node refuses for good, all unanswered requests raise Refused."""
        await asyncio.sleep(delay_seconds)
        while not self._is_in:
            try:
                await self.connect()
                await self.join()
            except ConnectionLost:
                continue
            except Refused as error:
                if not error.wait:
                    for _, answer in self._requests.values():
                        answer.set_exception(error)
                    raise
                await asyncio.sleep(error.wait)
        for message, _ in list(self._requests.values()):
            if self._socket is not None:
                self._socket.send(message, False)


async def connect_all(seats: Iterable[RoomClient]) -> None:
    """Connect all clients and let them join, `MAX_JOINING` at a time."""
    gate = asyncio.Semaphore(MAX_JOINING)

    async def sit(seat: RoomClient) -> None:
        async with gate:
            await seat.connect()
            await seat.join()

    await asyncio.gather(*map(sit, seats))
