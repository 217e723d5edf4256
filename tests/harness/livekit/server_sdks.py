"""LiveKit's SDKs for servers, which manage rooms. Both take the methods of the JavaScript SDK, with the same arguments."""

import asyncio
import contextlib
import json
import os
import re
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict, ParseDict
from livekit import api
from livekit.protocol import room as protocol

from harness.livekit.client import HERE
from harness.networks.namespaces import machine_network
from harness.processes.node import RunningNode
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import installed, needs_npm, needs_websocket, node_command
from harness.suite.waiting import TIMEOUT_SECONDS

Call = Callable[..., Awaitable[Any]]
"""Function that calls a method, and returns the response as JSON or raises ServerRefused."""
ServerSdk = Callable[[RunningNode], AbstractAsyncContextManager[Call]]

REQUESTS: dict[str, tuple[type[Any], tuple[str, ...]]] = {
    "createRoom": (protocol.CreateRoomRequest, ()),
    "listRooms": (protocol.ListRoomsRequest, ("names",)),
    "deleteRoom": (protocol.DeleteRoomRequest, ("room",)),
    "updateRoomMetadata": (protocol.UpdateRoomMetadataRequest, ("room", "metadata")),
    "listParticipants": (protocol.ListParticipantsRequest, ("room",)),
    "getParticipant": (protocol.RoomParticipantIdentity, ("room", "identity")),
    "removeParticipant": (protocol.RoomParticipantIdentity, ("room", "identity")),
    "mutePublishedTrack": (protocol.MuteRoomTrackRequest, ("room", "identity", "trackSid", "muted")),
    "updateParticipant": (protocol.UpdateParticipantRequest, ("room", "identity")),
    "sendData": (protocol.SendDataRequest, ("room", "data", "kind")),
}
"""Request of the Python SDK for each method, and the names of its first arguments. The last argument may be an object."""


class ServerRefused(Exception):
    def __init__(self, code: str) -> None:
        super().__init__(code)
        self.code = code


def http_url(node: RunningNode) -> str:
    return node.url.replace("ws", "http", 1).removesuffix("/v1")


@contextlib.asynccontextmanager
async def python_server(node: RunningNode) -> AsyncIterator[Call]:
    """Use `livekit-api`."""
    async with api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as client:

        async def call(method: str, *arguments: Any) -> Any:
            if method == "createToken":
                return _token(*arguments)
            if method == "receive":
                receiver = api.WebhookReceiver(api.TokenVerifier(KEY_ID, SECRET))
                return MessageToDict(receiver.receive(*arguments))
            request, names = REQUESTS[method]
            fields = dict(zip(names, arguments, strict=False))
            for options in arguments[len(names) :]:
                fields |= options
            try:
                response = await getattr(client.room, _snake_case(method))(ParseDict(fields, request()))
            except api.TwirpError as error:
                raise ServerRefused(error.code) from None
            found = MessageToDict(response)
            return found.get(method.removeprefix("list").lower(), []) if method.startswith("list") else found

        yield call


def _snake_case(name: str) -> str:
    return re.sub("[A-Z]", lambda match: f"_{match[0].lower()}", name)


def _token(options: dict[str, Any], kind: Any, grants: dict[str, Any], room_config: dict[str, Any]) -> str:
    """Create a token as `createToken` of server.mjs does."""
    video = api.VideoGrants(**{_snake_case(name): value for name, value in grants.items()})
    token = api.AccessToken(KEY_ID, SECRET).with_grants(video).with_kind(kind)
    token = token.with_identity(options["identity"]).with_name(options["name"])
    token = token.with_metadata(options["metadata"]).with_attributes(options["attributes"])
    if "ttl" in options:
        token = token.with_ttl(timedelta(seconds=options["ttl"]))
    return token.with_room_config(ParseDict(room_config, protocol.RoomConfiguration())).to_jwt()


@contextlib.asynccontextmanager
async def javascript_server(node: RunningNode) -> AsyncIterator[Call]:
    """Use `livekit-server-sdk` in Node."""
    await asyncio.to_thread(installed, "livekit-server-sdk", HERE)
    async with _process_server(node, *node_command(), str(HERE / "server.mjs")) as call:
        yield call


@contextlib.asynccontextmanager
async def rust_server(node: RunningNode) -> AsyncIterator[Call]:
    """Use the crate `livekit-api`, for the methods in rust/src/main.rs. The first build takes about a minute."""
    program = await asyncio.to_thread(_build_rust_server)
    async with _process_server(node, str(program)) as call:
        yield call


def _build_rust_server() -> Path:
    target = HERE.parents[2] / "target/programs/livekit-rust"
    with machine_network():
        subprocess.run(["cargo", "build", "--quiet", "--locked", "--target-dir", target], cwd=HERE / "rust", check=True)
    return target / "debug/livekit-rust-server"


@contextlib.asynccontextmanager
async def _process_server(node: RunningNode, *program: str) -> AsyncIterator[Call]:
    process = await asyncio.create_subprocess_exec(
        *(*program, http_url(node), KEY_ID, SECRET),
        env=os.environ | {"NO_PROXY": "*"},
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
    )
    assert process.stdin is not None and process.stdout is not None
    stdin, stdout, turn = process.stdin, process.stdout, asyncio.Lock()

    async def call(*command: Any) -> Any:
        async with turn:
            stdin.write(json.dumps(command).encode() + b"\n")
            answer = json.loads(await asyncio.wait_for(stdout.readline(), TIMEOUT_SECONDS))
        if "error" in answer:
            raise ServerRefused(answer["error"])
        return answer["result"]

    try:
        yield call
    finally:
        stdin.close()
        await process.wait()


SERVER_SDKS: dict[str, ServerSdk] = {"livekit-server-sdk": javascript_server, "livekit-api": python_server}
"""SDKs by the names of their packages."""
with_each_sdk = pytest.mark.parametrize(
    "sdk",
    [pytest.param("livekit-server-sdk", marks=[needs_npm, needs_websocket]), "livekit-api"],
)
