"""DistantBrowser: a browser on a simulated host whose link to the node has a long round trip."""

import asyncio
import json
import subprocess
import urllib.request
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing, contextmanager
from pathlib import Path
from typing import Final

from playwright.async_api import Browser, Page

from harness.browsers.browser import chromium, chromium_path, participant
from harness.browsers.firefox import firefox
from harness.networks.host_network import HostNetwork
from harness.networks.shaped_link import ShapedLink
from harness.processes.process import NodeProcess, serving_process
from harness.suite.waiting import TIMEOUT_SECONDS

NODE, PERSON = 1, 2
GATEWAY_PORT, PAGE_PORT = 7880, 7881
ADMIN_TOKEN: Final = "an-admin-token-for-a-node-of-a-test"
SETTINGS: Final = f"""
[gateway]
host = "0.0.0.0"
[http]
host = "0.0.0.0"
demo = true
admin_token = "{ADMIN_TOKEN}"
"""

# Connects three times, and returns the fewest milliseconds from the answer of the node to the end of the DTLS handshake.
_CONNECT: Final = """async ([url, token]) => {
    const { Palaver } = await import("/palaver.js");
    const client = new Palaver(url);
    await client.join({ room: "garden", token });
    const connections = globalThis.connections = []; // Firefox collects one that nobody refers to
    const times = [];
    for (const transport of ["first", "second", "third"]) {
        const pc = new RTCPeerConnection();
        connections.push(pc);
        pc.createDataChannel("any");
        await pc.setLocalDescription();
        const offer = { transport, direction: "send", sdp: pc.localDescription.sdp, generation: 1 };
        const { sdp } = await client.call("sdpOffer", offer);
        const start = performance.now();
        const connected = new Promise((done) => {
            pc.onconnectionstatechange = () => pc.connectionState === "connected" && done(performance.now() - start);
        });
        await pc.setRemoteDescription({ type: "answer", sdp });
        times.push(await connected);
        pc.close();
    }
    return Math.min(...times);
}"""
# Resolves with the milliseconds from the beginning of the navigation until a guest can write a name.
_NAME_FIELD: Final = """() => new Promise((done) => {
    const field = () => document.querySelector("#guest-name");
    const look = () => (field()?.checkVisibility() ? done(performance.now()) : requestAnimationFrame(look));
    look();
})"""


class DistantBrowser:
    """Node and host of a browser. Each scenario starts its browser, and delays the link afterwards."""

    def __init__(self, hosts: HostNetwork, node: NodeProcess, link: ShapedLink, directory: Path) -> None:
        self._hosts, self._node, self._link, self._directory = hosts, node, link, directory
        self._page = f"http://{hosts.address(NODE)}:{PAGE_PORT}"
        self._url = f"ws://{hosts.address(NODE)}:{GATEWAY_PORT}/v1"

    async def connect_chromium(self, round_trip_ms: int) -> float:
        """Connect Chromium to the media node, and return the duration of ICE and DTLS in round trips."""
        async with self._chromium() as browser:
            page = await browser.new_page()
            await page.goto(self._page)
            self._link.shape(round_trip_ms=round_trip_ms)
            async with asyncio.timeout(TIMEOUT_SECONDS):
                return float(await page.evaluate(_CONNECT, [self._url, self._node.token("maud")])) / round_trip_ms

    async def connect_firefox(self, round_trip_ms: int) -> float:
        """Connect Firefox to the media node, and return the duration of ICE and DTLS in round trips."""
        # Firefox offers only the address of the default route.
        subprocess.run([*self._hosts.command(PERSON), "ip", "route", "add", "default", "dev", "eth0"], check=True)
        profile = self._directory / "profile"
        profile.mkdir()
        with self._hosts.inside(PERSON):
            async with firefox(profile) as browser:
                page = await browser.open(self._page)
                self._link.shape(round_trip_ms=round_trip_ms)
                connect = f"(...all) => ({_CONNECT})(all)"
                return float(await browser.call(page, connect, self._url, self._node.token("maud"))) / round_trip_ms

    @asynccontextmanager
    async def guest(self, language: str) -> AsyncIterator[Page]:
        """Yield an empty page in a Chromium with this language."""
        async with (
            self._chromium() as browser,
            participant(browser, f"{self._page}/livez", "nobody"),  # the hosts learn each other's hardware address
            participant(browser, "about:blank", "anna", locale=language) as anna,
        ):
            yield anna.page

    async def open_invitation(self, page: Page, round_trip_ms: int) -> float:
        """Open an invitation at 1.6 Mbit/s, and return the time until the guest can write a name, in round trips."""
        headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self._page}/v1/rooms/garden/invitations", b"{}", headers)
        with self._hosts.inside(NODE), urllib.request.urlopen(request) as answer:
            code = json.load(answer)["code"]
        self._link.shape(round_trip_ms=round_trip_ms, kbit=1600)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await page.goto(f"{self._page}/#{code}", wait_until="commit")
            return float(await page.evaluate(_NAME_FIELD)) / round_trip_ms

    def _chromium(self) -> AbstractAsyncContextManager[Browser]:
        wrapper = self._directory / "chromium"
        wrapper.write_text(f'#!/bin/sh\nexec {" ".join(self._hosts.command(PERSON))} {chromium_path()} "$@"\n')
        wrapper.chmod(0o755)
        return chromium(str(wrapper), f"--unsafely-treat-insecure-origin-as-secure={self._page}")


@contextmanager
def distant_browser(directory: Path) -> Iterator[DistantBrowser]:
    with closing(HostNetwork()) as hosts:
        hosts.add(NODE)
        link = hosts.add_shaped(PERSON)
        ports = ("--port", str(GATEWAY_PORT), "--http-port", str(PAGE_PORT))
        media = ("--set", "media.embedded=true", "--set", "media.engine=native")
        with serving_process(directory, SETTINGS, *ports, *media, before=hosts.command(NODE)) as node:
            yield DistantBrowser(hosts, node, link, directory)
