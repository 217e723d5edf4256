"""Opening of the client's WebSocket, and the error messages if that fails."""

import asyncio
import json
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

import pytest
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.networks.unreachable_addresses import refusing_address, silent_address
from harness.processes.node import running_node
from harness.programs.npm import CLIENT, needs_websocket, node_command, run
from palaver.client import ConnectionLost, connect


@asynccontextmanager
async def hanging_up() -> AsyncIterator[str]:
    """A server that reads the handshake and closes the connection, as a node does that is killed just then."""

    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        yield f"ws://127.0.0.1:{server.sockets[0].getsockname()[1]}/v1"


async def why(url: str, seconds: float = 10) -> str:
    with pytest.raises(ConnectionLost) as lost:
        await connect(url, "token", timeout=seconds)
    assert lost.value.code == 1006
    return str(lost.value).removesuffix(" (1006)")


async def test_client_reports_why_its_websocket_connection_could_not_be_opened() -> None:
    refusing = refusing_address()
    assert await why(refusing) == f"cannot connect to {refusing}: Connection refused"
    assert await why("ws://[bad/v1") == "cannot connect to ws://[bad/v1: Invalid IPv6 URL"
    async with hanging_up() as url:
        assert await why(url) == f"cannot connect to {url}: it hung up before it answered"


JOIN = """
import { Palaver } from "./dist/index.js";
const why = (url) => new Palaver(url).join({ room: "r", token: "t" }).catch(({ message }) => message);
console.log(JSON.stringify(await Promise.all(process.argv.slice(1).map(why))));
"""


@pytest.mark.slow
@needs_websocket
async def test_python_and_typescript_clients_explain_an_http_response_without_websocket_upgrade() -> None:
    async def answer(request: web.Request) -> web.Response:
        headers = {"Server": "nginx"}
        if request.path == "/moved":
            return web.Response(status=301, headers=headers | {"Location": f"{site}/404"})
        return web.Response(status=int(request.path[1:]), headers=headers)

    async with serve_application(web.get("/{status}", answer)) as site:
        gateway = site.replace("http", "ws")
        causes = {
            "404": "HTTP 404 (the path of the gateway is another, /v1 as a rule)",
            "502": "HTTP 502 (a proxy does not reach the node)",
            "200": "HTTP 200 (it is no gateway)",
            "moved": f"(it redirects to {site}/404)",
        }
        refusing = refusing_address()
        urls = [f"{gateway}/{path}" for path in causes]
        command = *node_command(), "--input-type=module", "--eval", JOIN, *urls, refusing
        *said, refused = json.loads(await asyncio.to_thread(run, *command, cwd=CLIENT))
        for url, cause, in_javascript in zip(urls, causes.values(), said, strict=True):
            for message in (in_javascript, await why(url)):
                assert message.startswith(f"{url} opens no WebSocket: nginx answers with HTTP ")
                assert message.endswith(cause)
        assert refused.startswith(f"nobody answers at {refusing}: ")
        assert "ECONNREFUSED" in refused


async def test_client_connection_to_an_unresponsive_address_times_out() -> None:
    with silent_address() as silent:
        assert await why(silent, 0.05) == f"cannot connect to {silent}: no answer in time"


async def test_client_connects_to_the_next_address_of_a_name_if_the_first_is_silent(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with running_node(media={"embedded": False}) as node:
        with silent_address() as silent:

            async def resolve(*_: object, **__: object) -> list[tuple[object, ...]]:
                ports = (urlsplit(url).port for url in (silent, node.url))
                return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port)) for port in ports]

            monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", resolve)
            async with connect("ws://localhost/v1", node.token("alice")) as alice:
                await alice.join("garden")
                assert alice.state == "joined"
