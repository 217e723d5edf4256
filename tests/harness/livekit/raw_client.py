"""LiveKit client without an SDK and without media, for requests and failures that SDKs do not produce on demand."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import ClientSession, ClientWebSocketResponse
from livekit.protocol.rtc import SignalRequest, SignalResponse

from harness.processes.node import RunningNode
from harness.processes.process import NodeProcess
from harness.rtc.whip import endpoint_url
from harness.suite.waiting import TIMEOUT_SECONDS


@asynccontextmanager
async def joined(
    node: RunningNode | NodeProcess, token: str, path: str = "/rtc", *, autoping: bool = True, user_agent: str = ""
) -> AsyncIterator[ClientWebSocketResponse]:
    """Keep a WebSocket open during the block. The seat remains afterwards, as after a lost connection."""
    async with (
        ClientSession(headers={"User-Agent": user_agent}) as http,
        http.ws_connect(endpoint_url(node, path), params={"access_token": token}, autoping=autoping) as socket,
    ):
        yield socket


async def send(socket: ClientWebSocketResponse, **request: Any) -> None:
    await socket.send_bytes(SignalRequest(**request).SerializeToString())


async def receive(
    socket: ClientWebSocketResponse, kind: str, condition: Callable[[SignalResponse], bool] = lambda _: True
) -> SignalResponse:
    """Return the next message of a kind that fulfils a condition, and skip others."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while True:
            message = SignalResponse.FromString(await socket.receive_bytes())
            if message.WhichOneof("message") == kind and condition(message):
                return message
