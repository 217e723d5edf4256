"""Browsers and other TLS libraries exchange messages with a gateway that terminates TLS, also after a move between workers."""

import asyncio
import json
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import trustme
from playwright.async_api import Browser

from harness.browsers.firefox import firefox, needs_firefox
from harness.livekit.go_sdk import needs_go
from harness.processes.counters import assert_metrics
from harness.processes.process import serving_process
from harness.programs.go import TLS_TUNNEL, go_program
from harness.services.tls import certificate
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from unit.gateway.raw_websocket import TEXT, Recorder, frame, request, serving

ECHO = """async ([url, sizes]) => {
    const socket = new WebSocket(url);
    const next = (type) => new Promise((resolve) => socket.addEventListener(type, resolve, { once: true }));
    const closed = next("close");
    await Promise.race([next("open"), closed]);
    const intact = [];
    for (const size of sizes) {
        const message = "0123456789".repeat(size / 10);
        socket.send(message);
        intact.push((await Promise.race([next("message"), closed])).data === message);
    }
    socket.close(1000);
    const { code, wasClean } = await closed;
    return { intact, code, wasClean };
}"""


async def test_chromium_exchanges_small_and_large_messages_over_tls_and_closes_cleanly(
    browser: Browser, tmp_path: Path
) -> None:
    handler = Recorder()
    settings = {"max_message_bytes": 2 << 20, "outbox_close_bytes": 8 << 20, **certificate(tmp_path, trustme.CA())}
    async with serving(handler, **settings) as gateway, await browser.new_context(ignore_https_errors=True) as context:
        page = await context.new_page()
        address = "{}:{}".format(*gateway.address)
        await page.goto(f"https://{address}/")  # the gateway admits pages of its own origin
        result = await page.evaluate(ECHO, [f"wss://{address}/v1", [10, 89_000, 2_000_000, 10]])
        assert result == {"intact": [True] * 4, "code": 1000, "wasClean": True}
        assert [connection.tls is not None for connection in handler.connections] == [True]


ASK = """async (url, message) => {
    globalThis.sockets ??= {};
    if (!sockets[url]) {
        sockets[url] = new WebSocket(url, "palaver.v1");
        await new Promise((resolve, reject) => Object.assign(sockets[url], { onopen: resolve, onerror: reject }));
    }
    sockets[url].send(message);
    return new Promise((resolve, reject) => Object.assign(sockets[url], {
        onmessage: ({ data }) => "id" in JSON.parse(data) && resolve(data),
        onclose: reject,
    }));
}"""
Exchange = Callable[[str], Awaitable[str | bytes]]
"""Function that sends a request on a client's WebSocket, and returns the reply."""


@asynccontextmanager
async def tunnelled(url: str, *command: str | Path, **environment: str) -> AsyncIterator[Exchange]:
    """Open a WebSocket through a program that connects its stdin and stdout to a TLS server.

    OpenSSL updates the keys of both sides before each request.
    """
    pipe, target = asyncio.subprocess.PIPE, urlsplit(url)
    program = await asyncio.create_subprocess_exec(
        *command, target.netloc, stdin=pipe, stdout=pipe, stderr=pipe, env=os.environ | environment
    )

    async def exchange(message: str) -> bytes:
        if command[0] == "openssl":
            program.stdin.write(b"K\n")
            await program.stderr.readuntil(b"KEYUPDATE")
        program.stdin.write(frame(TEXT, message.encode()))
        while True:
            kind, size = await program.stdout.readexactly(2)
            size = int.from_bytes(await program.stdout.readexactly(2)) if size == 126 else size
            payload = await program.stdout.readexactly(size)
            if kind == 0x80 | TEXT and "id" in json.loads(payload):
                return payload

    try:
        program.stdin.write(request(f"{target.path}?{target.query}"))
        assert (await program.stdout.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101")
        yield exchange
    finally:
        program.kill()
        await program.communicate()


@pytest.mark.soak  # test_workers.py and test_gateway_tls_clients.py move sockets of Python and OpenSSL
@needs_firefox
@needs_go
async def test_sockets_of_chromium_firefox_openssl_and_go_move_between_workers_and_outlast_a_renewed_certificate(
    browser: Browser, tmp_path: Path
) -> None:
    first = trustme.CA()
    flags = [f"--set=gateway.{name}={path}" for name, path in certificate(tmp_path, first).items()]
    tunnel, authority_file = await asyncio.to_thread(go_program, TLS_TUNNEL), tmp_path / "authority.pem"
    (profile := tmp_path / "firefox").mkdir()
    with serving_process(tmp_path, "", "--workers", "2", "--set=gateway.origins=*", *flags) as node:
        async with AsyncExitStack() as stack, asyncio.timeout(2 * TIMEOUT_SECONDS):
            workers, clients = node.where["workers"], []
            page = await (
                await stack.enter_async_context(await browser.new_context(ignore_https_errors=True))
            ).new_page()
            fox = await stack.enter_async_context(firefox(profile, acceptInsecureCerts=True))
            origin = node.url.replace("wss:", "https:").removesuffix("v1")
            fox_page = await fox.open(origin)
            await page.goto(origin)

            async def call(exchange: Exchange, method: str, **params: Any) -> Any:
                reply = await exchange(json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}))
                return json.loads(reply)["result"]

            async def join_everywhere(query: str, authority: trustme.CA) -> None:
                """Join with each program at each worker. OpenSSL and Go accept only the certificate of `authority`."""
                authority.cert_pem.write_to_path(authority_file)
                openssl = (
                    "openssl",
                    "s_client",
                    "-brief",
                    "-verify_return_error",
                    "-CAfile",
                    authority_file,
                    "-connect",
                )
                for url in (f"{worker['ownGateway']}?{query}" for worker in workers):
                    for exchange in (
                        lambda message, url=url: page.evaluate(f"([...all]) => ({ASK})(...all)", [url, message]),
                        partial(fox.call, fox_page, ASK, url),
                        await stack.enter_async_context(tunnelled(url, *openssl)),
                        await stack.enter_async_context(tunnelled(url, tunnel, SSL_CERT_FILE=str(authority_file))),
                    ):
                        joined = await call(exchange, "join", room="room", token=node.token(f"{len(clients)}"))
                        assert len(joined["peers"]) == len(clients)
                        clients.append(exchange)

            await join_everywhere("room=room", first)
            certificate(tmp_path, second := trustme.CA())
            node.reload()
            await wait_until(lambda: len(node.logged("settings reloaded")) == len(workers))
            await join_everywhere("room=", second)
            for exchange in clients:
                assert await call(exchange, "sendMessage", topic="t", data="x" * 5000)
            await assert_metrics(
                node.side_ports, {"palaver_gateway_connections": len(clients), "palaver_rooms_visitors": 0}
            )
