"""Client written only from docs/protocol.md, like that of an application in another language.

It sends messages, reads those of others, and keeps its session when its node fails.
"""

import asyncio
import json
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from aiohttp import ClientError, ClientSession, ClientWebSocketResponse, ClientWSTimeout, WSMsgType

# Values from docs/protocol.md § 2
STAGGER_SECONDS: Final = 0.3
QUIET_SECONDS: Final = 2.5
ANSWER_SECONDS: Final = 1.5


class Refused(Exception):
    def __init__(self, error: dict[str, Any]) -> None:
        super().__init__(error["message"])
        self.reason: str = error["data"]["reason"]
        self.retry: str = error["data"]["retry"]
        self.after: float = error["data"].get("afterMs", 0) / 1000


class DocumentedClient:
    def __init__(
        self, http: ClientSession, url: str, token: str, room: str, on_message: Callable[[dict[str, Any]], None]
    ) -> None:
        self.peers: list[str] = []
        """Own peer id after each join and resume."""
        self._http = http
        self._on_message = on_message
        self._nodes = [url]
        """URL of the client's node, then those of the others."""
        self._join = {"room": room, "token": token}
        self._seat: dict[str, Any] = {}
        """Params of a resume: `ticket`, `lastSeq` and `epoch`."""
        self._known: set[str] = set()
        self._unanswered: dict[str, tuple[dict[str, Any], asyncio.Future[None]]] = {}
        """Params and future of unacknowledged messages, by id."""
        self._socket: ClientWebSocketResponse | None = None
        self._ping_seconds = 10.0

    async def send_message(self, data: Any, id: str) -> None:
        """Send a message. Returns when a node has acknowledged it, possibly after reconnects."""
        params = {"topic": "numbers", "data": data, "id": id}
        answered = asyncio.get_running_loop().create_future()
        self._unanswered[id] = params, answered
        await self._send(id, "sendMessage", params)
        await answered

    async def stay_connected(self) -> None:
        """Join, and reconnect after each loss. Returns only by cancellation, or raises if the node refuses permanently."""
        while True:
            socket = await self._open()
            try:
                await self._send_join(socket)
                self._socket = socket
                for id, (params, _) in [*self._unanswered.items()]:
                    await self._send(id, "sendMessage", params)
                await self._listen(socket)
            except TimeoutError:  # the node may be suspended
                self._nodes.append(self._nodes.pop(0))
            except Refused as refused:
                if refused.reason == "not_found" and self._seat:
                    self._seat = {}
                elif refused.retry == "never":
                    raise
                elif refused.retry == "elsewhere":
                    self._nodes.append(self._nodes.pop(0))
                await asyncio.sleep(refused.after)
            finally:
                self._socket = None
                await socket.close()
            if (socket.close_code or 0) >= 4500:
                raise ConnectionError(f"the node has closed with {socket.close_code}")

    async def _open(self) -> ClientWebSocketResponse:
        """Connect to the first node that answers."""
        while True:
            pending: set[asyncio.Task[ClientWebSocketResponse]] = set()
            try:
                for url in self._nodes:
                    pending.add(asyncio.create_task(self._connect(url), name=url))
                    last = url == self._nodes[-1]
                    patience = QUIET_SECONDS + ANSWER_SECONDS if last else STAGGER_SECONDS
                    done, pending = await asyncio.wait(pending, timeout=patience, return_when=asyncio.FIRST_COMPLETED)
                    for task in done:
                        if task.exception() is None:
                            self._nodes = [*dict.fromkeys([task.get_name(), *self._nodes])]
                            return task.result()
            finally:
                for task in pending:
                    task.cancel()
            await asyncio.sleep(STAGGER_SECONDS)

    async def _connect(self, url: str) -> ClientWebSocketResponse:
        at_once = ClientWSTimeout(ws_close=0.1)
        return await self._http.ws_connect(url, protocols=["palaver.v1"], timeout=at_once)

    async def _send_join(self, socket: ClientWebSocketResponse) -> None:
        resume = {"resume": self._seat} if self._seat else {}
        await socket.send_json({"jsonrpc": "2.0", "id": 0, "method": "join", "params": self._join | resume})
        frame = await socket.receive(QUIET_SECONDS + ANSWER_SECONDS)
        if frame.type is not WSMsgType.TEXT:
            raise TimeoutError
        answer = json.loads(frame.data)
        if "error" in answer:
            raise Refused(answer["error"])
        reply = answer["result"]
        self._nodes = [*dict.fromkeys([self._nodes[0], *reply.get("nodes", ())])]
        self._ping_seconds = reply["session"]["pingMs"] / 1000
        self.peers.append(reply["you"]["peer"])
        for message in reply.get("messages", ()):
            if message["id"] not in self._known:
                self._read(message)
        missed = reply.get("missed", "snapshot")
        for event in () if missed == "snapshot" else missed:
            self._handle_event(event)
        ticket, epoch = reply["session"]["ticket"], reply["room"]["epoch"]
        self._seat = {"ticket": ticket, "lastSeq": reply["seq"], "epoch": epoch}

    async def _listen(self, socket: ClientWebSocketResponse) -> None:
        """Read messages until the socket closes or an event is missing. Raises TimeoutError if the node is silent."""
        asked, is_silent = time.monotonic(), False
        while True:
            try:
                frame = await socket.receive(ANSWER_SECONDS if is_silent else QUIET_SECONDS)
            except TimeoutError:
                if is_silent:
                    raise
                is_silent = True
            else:
                is_silent = False
                if frame.type is not WSMsgType.TEXT or not self._handle_message(json.loads(frame.data)):
                    return
            if is_silent or time.monotonic() - asked > self._ping_seconds:
                asked = time.monotonic()
                await self._send(0, "heartbeat", {"t": asked, "seqSeen": self._seat["lastSeq"]})

    def _handle_message(self, told: dict[str, Any]) -> bool:
        """Handle a message. Return False if an event before it is missing."""
        if "method" in told:
            return self._handle_event(told)
        if told["id"] in self._unanswered:
            _, answered = self._unanswered.pop(told["id"])
            if "error" in told:
                answered.set_exception(Refused(told["error"]))
            else:
                answered.set_result(None)
        elif nodes := told.get("result", {}).get("nodes"):
            self._nodes = [*dict.fromkeys([self._nodes[0], *nodes])]
        return True

    def _handle_event(self, event: dict[str, Any]) -> bool:
        params = event["params"]
        if params["prev"] != self._seat["lastSeq"]:
            return False
        self._seat["lastSeq"] = params["seq"]
        if event["method"] == "message":
            self._read(params)
        return True

    def _read(self, message: dict[str, Any]) -> None:
        self._known.add(message["id"])
        self._on_message(message)

    async def _send(self, id: int | str, method: str, params: dict[str, Any]) -> None:
        """Send a request if connected. `stay_connected` repeats lost messages."""
        if self._socket is not None:
            with suppress(ClientError, ConnectionError):
                await self._socket.send_json({"jsonrpc": "2.0", "id": id, "method": method, "params": params})
