"""Calls on the meeting page."""

from collections.abc import Iterable
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from typing import Any

import pytest
from playwright.async_api import Browser, Page

from harness.browsers.browser import SMALL_CAMERA, BrowserClient, Participant, WebSocketProxy, join_link, participant
from harness.processes.node import RunningNode, running_node
from harness.rtc.media import LOOPBACK
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import Client as PythonClient
from palaver.client import connect

MODES = pytest.mark.parametrize("mode", ["node", "p2p"])
NODE_MODE_IN_CI = pytest.mark.parametrize("mode", ["node", *for_soak("p2p")])
ROOM = "garden"
# Page without audio. Three voices at 50 packets per second each way would leave a small machine no capacity for video.
SILENT = """const ask = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
    navigator.mediaDevices.getUserMedia = (what) => ask({ ...what, audio: false });"""
PUT_ELEMENT = """async (attributes) => {
    await import("/palaver-element.js");
    const call = document.createElement("palaver-call");
    for (const [name, value] of Object.entries(attributes)) call.setAttribute(name, value);
    document.body.replaceChildren(call);
}"""
BOTH_PLAY = """() => {
    const videos = (root) => [...root.querySelectorAll("*")].flatMap((one) =>
        one.shadowRoot ? videos(one.shadowRoot) : one.localName === "video" ? [one] : []);
    return videos(document).filter((one) => one.videoWidth && one.currentTime).length === 2;
}"""


def join_url(node: RunningNode, identity: str, mode: str = "node", auto: bool = True, **claims: Any) -> str:
    return join_link(node.http, node.token(identity, **{"room": ROOM, **claims}), ROOM, mode, auto)


async def wait_for_mutual_video(*people: Participant) -> None:
    for one in people:
        await one.wait_until_connected(len(people))
    for one in people:
        for other in people:
            if one is not other:
                await one.wait_for_video(other.identity)


class Meeting:
    """A node with the meeting page, and participants in separate browser profiles. All stay until the test ends."""

    def __init__(self, browser: Browser, stack: AsyncExitStack) -> None:
        self.browser = browser
        self._stack = stack
        self._node: RunningNode | None = None

    async def enter_context[T](self, somebody: AbstractAsyncContextManager[T]) -> T:
        """Enter a context that ends with the test."""
        return await self._stack.enter_async_context(somebody)

    async def node(self, **parts: Any) -> RunningNode:
        """Return the node, which starts at the first call. `parts` are arguments of `node_settings`."""
        if self._node is None:
            self._node = await self.enter_context(running_node(demo=True, **parts))
        return self._node

    async def open(self, address: str, identity: str = "", *how: Any, **more: Any) -> Participant:
        """Open an address in a new profile. `how` and `more` are arguments of `participant`."""
        return await self.enter_context(participant(self.browser, address, identity, *how, **more))

    async def join(
        self,
        identity: str,
        mode: str = "node",
        scripts: Iterable[str] = (),
        wire: WebSocketProxy | None = None,
        auto: bool = True,
        camera: str = SMALL_CAMERA,
        **claims: Any,
    ) -> Participant:
        """Open a join link in a new profile. `claims` belong to its token."""
        address = join_url(await self.node(), identity, mode, auto, **claims)
        return await self.open(address, identity, scripts, wire, camera)

    async def two_participants(
        self, mode: str = "node", wire: WebSocketProxy | None = None, scripts: Iterable[str] = ()
    ) -> tuple[Participant, Participant]:
        """Return two connected participants, "anna" and "ben". `wire` belongs to "anna"."""
        anna, ben = await self.join("anna", mode, scripts, wire), await self.join("ben", mode, scripts)
        await wait_for_mutual_video(anna, ben)
        return anna, ben

    async def page(self, **how: Any) -> Page:
        """Return the node's page without a join link. `how` has arguments of `participant`."""
        return (await self.open((await self.node()).http, **how)).page

    async def client(
        self, identity: str, page: Page | None = None, wire: WebSocketProxy | None = None, **claims: Any
    ) -> BrowserClient:
        """Join with the JavaScript client, in `page` or a new one."""
        node = await self.node()
        token = node.token(identity, room=ROOM, **claims)
        return await BrowserClient.join(page or await self.page(wire=wire), node.url, token)

    async def bot(self, identity: str, **claims: Any) -> PythonClient:
        """Join with the Python client."""
        node = await self.node()
        token = node.token(identity, room=ROOM, **claims)
        client = await self.enter_context(connect(node.url, token, addresses=LOOPBACK))
        await client.join(ROOM)
        return client

    async def page_with_element(self, scripts: Iterable[str] = (), **attributes: str) -> Page:
        """Return a page with only `<palaver-call>`. Its Content Security Policy is the strictest of all pages."""
        page = await self.page(scripts=scripts)
        await page.evaluate(PUT_ELEMENT, {"url": (await self.node()).url, **attributes})
        return page


async def join_as_two_people(meeting: Meeting, url: str, *names: str) -> list[Page]:
    """Return the pages of two people, by default Anna and Ben, who see each other."""
    pages = [(await meeting.open(url)).page for _ in range(2)]
    for page, name in zip(pages, names or ("anna", "ben"), strict=True):
        await page.get_by_label("Your name").fill(name)
        await page.get_by_role("button", name="Join").click()
    for page in pages:
        await page.wait_for_function(BOTH_PLAY, timeout=TIMEOUT_SECONDS * 1000)
    return pages
