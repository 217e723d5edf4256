"""Agent workers: processes with LiveKit's Agents SDK, and a worker whose messages a test writes."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
from livekit.protocol import agent

from harness.livekit.client import HERE
from harness.livekit.server_sdks import http_url
from harness.processes.node import RunningNode
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.venvs import python_with
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.server import ANY_ROOM, make_token

SDK = "livekit-agents"
"""Name of the lock file for the SDK, which has an environment of its own because it pins many packages."""


@contextlib.asynccontextmanager
async def sdk_worker(
    url: str, name: str = "tone", output: int | None = None, program: str = "agent.py"
) -> AsyncIterator[int]:
    """Run a worker for the agent of `program` during the block. Its process group has the id of the worker."""
    variables = {
        "LIVEKIT_URL": url,
        "LIVEKIT_API_KEY": KEY_ID,
        "LIVEKIT_API_SECRET": SECRET,
        "AGENT_NAME": name,
        "NO_PROXY": "*",
    }
    process = await asyncio.create_subprocess_exec(
        *(await asyncio.to_thread(python_with, SDK), HERE / program, "start"),
        env=os.environ | variables,
        stdout=output,
        start_new_session=True,
    )
    try:
        yield process.pid
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()


class ManualWorker:
    """Agent worker whose messages the test writes. aiohttp answers the pings while `receive` waits."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket

    async def send(self, **message: Any) -> None:
        await self._socket.send_bytes(agent.WorkerMessage(**message).SerializeToString())

    async def receive(self, kind: str) -> Any:
        """Return the next message, which must be of this kind."""
        message = agent.ServerMessage.FromString(await self._socket.receive_bytes(timeout=TIMEOUT_SECONDS))
        assert message.WhichOneof("message") == kind, message
        return getattr(message, kind)


@contextlib.asynccontextmanager
async def manual_worker(
    node: RunningNode, name: str, kind: agent.JobType = agent.JT_ROOM
) -> AsyncIterator[ManualWorker]:
    token = make_token(KEY_ID, SECRET, "worker", ANY_ROOM, agent=True)
    headers = {"Authorization": f"Bearer {token}"}
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{http_url(node)}/agent", headers=headers) as socket,
    ):
        worker = ManualWorker(socket)
        await worker.send(register=agent.RegisterWorkerRequest(type=kind, agent_name=name))
        assert (await worker.receive("register")).worker_id
        yield worker
