"""Chromium exchanges messages with a gateway that terminates TLS."""

from __future__ import annotations

from pathlib import Path

import trustme
from playwright.async_api import Browser

from harness.tls import certificate
from unit.gateway.raw_websocket import Recorder, serving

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
