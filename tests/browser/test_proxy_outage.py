"""Pages keep their seats through outages of a proxy, although browsers delay WebSockets after failed ones."""

from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from playwright.async_api import Browser

from harness.browsers.firefox import firefox, needs_firefox
from harness.networks.failing_proxy import FailingProxy, failing_proxy
from harness.processes.process import serving_process

pytestmark = [pytest.mark.soak, pytest.mark.measured_gaps]

PAGES = 20
"""Number of pages. Each needs a process of its own, because Chromium counts the failures of a process together."""
JOIN = """async (url, token) => {
    const { Palaver } = await import("/palaver.js");
    globalThis.client = new Palaver(url);
    client.on("state", () => (globalThis.changedAt = Date.now()));
    await client.join({ room: "room", token });
}"""
SEAT = """async () => {
    await client.call("roomInfo", {}, { timeoutMs: 25_000 }).catch(() => {});
    return { peer: client.you.peer, changedAt };
}"""
NOW = "async () => Date.now()"
OUTAGES = [
    ("refused", 1),
    ("refused", 4),
    ("refused", 6),
    ("refused", 8),
    ("502", 8),
    ("swallowed", 8),
    ("refused", 25),
]
"""Kinds of outages, and their lengths in seconds. The last one needs a longer grace period, as after a node's failure."""

Evaluate = Callable[[str], Awaitable]


async def assert_pages_resume_within_two_seconds(proxy: FailingProxy, pages: list[Evaluate], outages: list) -> None:
    peers = [(await evaluate(SEAT))["peer"] for evaluate in pages]
    for outage, seconds in outages:
        await proxy.fail(outage, seconds)
        back_at = await pages[0](NOW)
        seats = [await evaluate(SEAT) for evaluate in pages]
        delay_ms = max(seat["changedAt"] for seat in seats) - back_at
        print(f"{outage} for {seconds} s: the last page has returned after {delay_ms} ms")
        assert [seat["peer"] for seat in seats] == peers
        assert delay_ms < 2000


SCENARIOS = pytest.mark.parametrize(
    ("settings", "outages"),
    [pytest.param("", OUTAGES[:-1], id="default"), pytest.param("[rooms]\ngrace_ms = 35000", OUTAGES[-1:], id="long")],
)


@SCENARIOS
async def test_chromium_keeps_its_seats(browser: Browser, tmp_path: Path, settings: str, outages: list) -> None:
    with serving_process(tmp_path, settings, "--set", "http.demo=true") as node:
        async with failing_proxy(node.url) as proxy, AsyncExitStack() as stack:
            pages = []
            for number in range(PAGES):
                page = await (await stack.enter_async_context(await browser.new_context())).new_page()
                await page.goto(proxy.url.replace("ws", "http").removesuffix("v1"))
                await page.evaluate(f"(given) => ({JOIN})(...given)", [proxy.url, node.token(f"p{number}")])
                pages.append(page.evaluate)
            await assert_pages_resume_within_two_seconds(proxy, pages, outages)


@needs_firefox
@SCENARIOS
async def test_firefox_keeps_its_seat(tmp_path: Path, settings: str, outages: list) -> None:
    (profile := tmp_path / "profile").mkdir()
    with serving_process(tmp_path, settings, "--set", "http.demo=true") as node:
        async with failing_proxy(node.url) as proxy, firefox(profile) as browser:
            page = await browser.open(proxy.url.replace("ws", "http").removesuffix("v1"))
            await browser.call(page, JOIN, proxy.url, node.token("ada"))
            await assert_pages_resume_within_two_seconds(proxy, [lambda code: browser.call(page, code)], outages)
