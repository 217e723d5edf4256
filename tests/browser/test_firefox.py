"""Behaviour in which Firefox differs from Chromium."""

import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from harness.browsers.firefox import Firefox, firefox, needs_firefox
from harness.browsers.meeting_page import join_url
from harness.processes.node import running_node
from palaver.settings.addresses import BLOCKED_PORTS

pytestmark = needs_firefox


@pytest_asyncio.fixture(scope="module", loop_scope="package")
async def browser(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Firefox]:
    async with firefox(tmp_path_factory.mktemp("profile")) as one:
        yield one


# Which of these URLs keep it from making a connection, each by itself, and whether it makes one with all others at once.
REFUSED = """(blocked, others) => {
    const refuses = (urls) => {
        try {
            new RTCPeerConnection({ iceServers: [{ urls }] }).close();
            return false;
        } catch {
            return true;
        }
    };
    return [JSON.parse(blocked).every((url) => refuses([url])), refuses(JSON.parse(others))];
}"""

# Resolves once the other's video plays.
SEES = """async (other) => {
    const video = () => document.querySelector(`.tile[data-identity=${other}] video`);
    while (!(video()?.videoWidth > 0 && video().currentTime > 0))
        await new Promise((done) => setTimeout(done, 50));
}"""


@pytest.mark.soak
async def test_ports_that_the_configuration_treats_as_blocked_by_browsers_match_those_of_firefox(
    browser: Firefox,
) -> None:
    urls = {port: f"stun:a.example:{port}" for port in range(1, 11_000)}
    blocked = [urls.pop(port) for port in BLOCKED_PORTS]
    page = await browser.open("about:blank")
    assert await browser.call(page, REFUSED, json.dumps(blocked), json.dumps([*urls.values()])) == [True, False]


@pytest.mark.parametrize("engine", ["native", pytest.param("aiortc", marks=pytest.mark.soak)])
async def test_two_people_with_firefox_see_each_other(browser: Firefox, engine: str) -> None:
    # It sends nothing from another address of the machine to 127.0.0.1, and a node with the native engine waits to be asked.
    async with running_node(demo=True, media={"engine": engine, "port": 0, "addresses": ()}) as node:
        pages = {who: await browser.open(join_url(node, who)) for who in ("ann", "bob")}
        for who, other in (("ann", "bob"), ("bob", "ann")):
            await browser.call(pages[who], SEES, other)


# What pages report as errors, from their beginning.
REPORTED = """() => {
    globalThis.reported = [];
    addEventListener("error", ({ message }) => reported.push(message));
    addEventListener("unhandledrejection", ({ reason }) => reported.push(String(reason)));
}"""
# Resolves once the page asks for a gesture, or does so no more.
ASKS = """async (asks) => {
    const isAsking = () => document.querySelector("#notice").textContent.includes("Tap or click anywhere");
    while (isAsking() !== JSON.parse(asks)) await new Promise((done) => setTimeout(done, 50));
}"""

# Opens the list of people once there is a tile, and closes it again. Resolves once the tile has had both sizes.
RESIZE = """async () => {
    while (!document.querySelector(".tile")) await new Promise(requestAnimationFrame);
    for (let frame = 0; frame < 10; frame++) {
        if (frame % 5 === 0) document.querySelector("#people-button").click();
        await new Promise(requestAnimationFrame);
    }
}"""


@pytest.mark.soak
async def test_the_first_click_starts_playback_if_autoplay_is_blocked(tmp_path: Path) -> None:
    blocked = {"media.autoplay.default": 1, "media.autoplay.blocking_policy": 0}
    media = {"engine": "native", "port": 0, "addresses": ()}
    async with firefox(tmp_path, blocked) as browser, running_node(demo=True, media=media) as node:
        await browser.do("script.addPreloadScript", functionDeclaration=REPORTED)
        page = await browser.open(join_url(node, "ann"))
        await browser.call(page, RESIZE)
        await browser.open(join_url(node, "bob"))
        await browser.call(page, ASKS, "true")
        await browser.click(page, 300, 300)
        await browser.call(page, SEES, "bob")
        await browser.call(page, ASKS, "false")
        assert await browser.call(page, "() => reported") == []
