"""Guests of a call: Chromium or Firefox on a device in one of the networks of `guest_networks`.

The browsers keep their default settings, apart from synthetic devices that need no permission. They verify certificates, and
trust one more authority.
"""

import asyncio
import shlex
import shutil
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from playwright.async_api import Browser, Page, Playwright, async_playwright

from harness.browsers.browser import HEADLESS_FLAGS, KEPT, SMALL_CAMERA, chromium_path
from harness.browsers.firefox import firefox
from harness.livekit.client import HERE as LIVEKIT_PROJECT
from harness.networks import host_network, shaped_link
from harness.networks.guest_networks import Device, Internet, Network
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.programs.npm import installed
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

UDP, TCP, TURN_UDP, TURN_TLS = "udp", "tcp", "TURN over udp", "TURN over tls"
"""Paths of a guest's media. The first two are direct."""
APPLICATION = "https://app.example.org"
"""Origin of an application's page, which the browser's driver serves."""
CHROMIUM_FLAGS = (*HEADLESS_FLAGS, "--ip-address-space-overrides=[2001:db8::]/32=public")
"""Flags of Chromium, which would take the IPv6 addresses for documentation as local ones, and hide them from public pages."""
FIREFOX_DEFAULTS = {
    "media.autoplay.default": 1,
    "media.peerconnection.ice.loopback": False,
    "media.peerconnection.ice.obfuscate_host_addresses": True,
}
"""Defaults of the preferences that other tests change."""

# Enters the name, and puts the button into the top left corner. Only a real click allows a page to play audio.
_PREPARE_JOIN = """async (name) => {
    const visible = async (selector) => {
        while (!document.querySelector(selector)?.checkVisibility()) await new Promise((done) => setTimeout(done, 20));
        return document.querySelector(selector);
    };
    const field = await visible("#guest-name");
    field.value = name;
    field.dispatchEvent(new Event("input", { bubbles: true }));
    const button = await visible("#join:enabled");
    button.style = "position: fixed; inset: 0; z-index: 1000"; // the preview may still move the button
}"""
# The quick start of livekit-client.
JOIN_WITH_LIVEKIT = """async (url, token) => {
    const room = (globalThis.room = new LivekitClient.Room());
    room.on("trackSubscribed", (track) => document.body.append(track.attach()));
    await room.connect(url, token);
    await room.localParticipant.enableCameraAndMicrophone();
}"""
# Counts only the tracks that an element plays. Firefox never answers `getStats` of a new connection that is closed meanwhile.
_RECEIVED = """async () => {
    const playing = [...document.querySelectorAll("audio, video")].filter(({ paused }) => !paused);
    const played = playing
        .flatMap(({ srcObject: stream, muted }) => (muted ? stream?.getVideoTracks() : stream?.getTracks()) ?? []);
    const total = { packets: 0, energy: 0, frames: 0 };
    for (const pc of kept.filter(({ connectionState }) => !["new", "closed"].includes(connectionState)))
        for (const stream of (await pc.getStats()).values()) {
            if (stream.type !== "inbound-rtp" || !played.some(({ id }) => id === stream.trackIdentifier)) continue;
            if (stream.kind === "audio") total.packets += stream.packetsReceived ?? 0;
            total.energy += stream.totalAudioEnergy ?? 0;
            total.frames += stream.framesDecoded ?? 0;
        }
    return total;
}"""
_PATHS = """async () => {
    const paths = [];
    for (const pc of kept.filter(({ connectionState }) => connectionState === "connected")) {
        const stats = await pc.getStats();
        const selected = [...stats.values()].find((entry) => entry.selectedCandidatePairId || entry.selected);
        const pair = stats.get(selected?.selectedCandidatePairId) ?? selected;
        const local = stats.get(pair?.localCandidateId);
        if (local) paths.push(local.candidateType === "relay" ? `TURN over ${local.relayProtocol}` : local.protocol);
    }
    return paths;
}"""
_STATE = """() => ({
    page: document.body.innerText.slice(0, 600),
    connections: kept.filter(({ signalingState }) => signalingState !== "closed")
        .map((pc) => ({
            states: [pc.signalingState, pc.iceGatheringState, pc.connectionState],
            servers: pc.getConfiguration().iceServers.map(({ urls }) => urls),
            local: pc.localDescription?.sdp.match(/^a=candidate.*/gm),
            remote: pc.remoteDescription?.sdp.match(/^a=candidate.*/gm),
        })),
})"""
AUDIBLE_ENERGY = 1e-4
"""Energy that counts as a sound. A beep of Chromium's synthetic microphone has more than ten times as much."""


def missing_requirement() -> str | None:
    """Return why this machine cannot run guests, or None if it can."""
    if missing := [program for program in ("chromium", "certutil", "tinyproxy") if shutil.which(program) is None]:
        return f"needs {' and '.join(missing)} (Debian: chromium, libnss3-tools, tinyproxy-bin)"
    return host_network.missing_requirement() or shaped_link.missing_requirement()


def needs_guests() -> pytest.MarkDecorator:
    problem = missing_requirement()
    return needs_hosts() if problem is None else pytest.mark.skip(reason=f"no guests: {problem}")


class PageControls(NamedTuple):
    """Operations on a page, which each browser's driver has in another form."""

    navigate: Callable[[str], Awaitable[Any]]
    call: Callable[..., Awaitable[Any]]
    """Runs an async JavaScript function with text arguments, and returns its result."""
    click: Callable[[int, int], Awaitable[None]]


class Guest:
    """Person with one page in a browser."""

    def __init__(self, name: str, device: Device, page: PageControls, tab: Page | None = None) -> None:
        self.name, self.device = name, device
        self.tab = tab
        """Playwright's page, if the browser is Chromium."""
        self._page = page

    async def call(self, function: str, *arguments: str) -> Any:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return await self._page.call(function, *arguments)

    async def follow_invitation(self, link: str) -> None:
        """Open the meeting page, enter the guest's name, and join."""
        await self._page.navigate(link)
        await self.call(_PREPARE_JOIN, self.name)
        await self._page.click(20, 20)

    async def join_with_livekit(self, url: str, token: str) -> None:
        await self.load_livekit()
        await self.call(JOIN_WITH_LIVEKIT, url, token)

    async def load_livekit(self) -> None:
        """Open the page of an application with livekit-client."""
        await self.open_application()
        sdk = installed("livekit-client/dist/livekit-client.umd.js", LIVEKIT_PROJECT).read_text()
        await self.call(f"() => {{ {sdk}\n}}")

    async def open_application(self) -> None:
        """Open an empty page at the origin `APPLICATION`. Needs Chromium."""
        await self._page.navigate(APPLICATION)

    async def received(self) -> dict[str, float]:
        """Return the totals of the open connections: audio `packets`, audio `energy`, and decoded video `frames`."""
        totals: dict[str, float] = await self.call(_RECEIVED)
        return totals

    async def wait_for_media(self) -> None:
        """Wait until new audio packets arrive, the decoded audio is audible, and video is decoded, twice in a row.

        The first time may still be the content of a jitter buffer.
        """
        for _ in range(2):
            try:
                await wait_until(partial(self._has_new_media, await self.received()), pause=0.1)
            except AssertionError:
                state = await self.received(), await self.call(_STATE)
                raise AssertionError(f"{self.name} does not hear and see the other guest: {state}") from None

    async def _has_new_media(self, before: dict[str, float]) -> bool:
        now = await self.received()
        if now["packets"] < before["packets"]:  # a new connection has replaced the old one
            before.update(now)
        gain = {name: now[name] - before[name] for name in now}
        return gain["packets"] >= 10 and gain["energy"] > AUDIBLE_ENERGY and gain["frames"] > 0

    async def wait_for_path(self, path: str) -> None:
        """Wait until the guest's ends of all connections use this path. ICE may begin with a worse one."""
        paths: list[str] = []

        async def has_path() -> bool:
            paths[:] = await self.call(_PATHS)
            return {*paths} == {path}

        await wait_until(has_path, lambda: f"the path of {self.name} is {path}, and not {paths}")


async def wait_for_mutual_media(*guests: Guest) -> None:
    await asyncio.gather(*(guest.wait_for_media() for guest in guests))


@asynccontextmanager
async def new_profile(name: str, device: Device, browser: Browser) -> AsyncIterator[Guest]:
    """Yield a guest with an empty profile in a running Chromium."""
    async with await browser.new_context(viewport={"width": 640, "height": 480}) as context:
        context.set_default_timeout(TIMEOUT_SECONDS * 1000)
        await context.add_init_script(f"{SMALL_CAMERA}\n{KEPT}")
        await context.route(f"{APPLICATION}/", lambda route: route.fulfill(body="", content_type="text/html"))
        page = await context.new_page()

        async def call(function: str, *arguments: str) -> Any:
            return await page.evaluate(f"(all) => ({function})(...all)", list(arguments))

        yield Guest(name, device, PageControls(page.goto, call, page.mouse.click), page)


class Guests:
    """Factory of guests, whose browsers trust the authority with the certificate in the PEM file `authority`."""

    def __init__(self, internet: Internet, playwright: Playwright, authority: Path) -> None:
        self.internet = internet
        self._playwright, self._authority = playwright, authority

    @asynccontextmanager
    async def running_chromium(self, network: Network) -> AsyncIterator[tuple[Device, Browser]]:
        with self.internet.device(network) as device:
            self._trust_authority(device.directory / ".pki/nssdb")
            wrapper = device.directory / "chromium"
            wrapper.write_text(f'#!/bin/sh\nexec {shlex.join(device.command)} {chromium_path()} "$@"\n')
            wrapper.chmod(0o755)
            async with await self._playwright.chromium.launch(executable_path=wrapper, args=CHROMIUM_FLAGS) as browser:
                yield device, browser

    @asynccontextmanager
    async def with_chromium(self, name: str, network: Network) -> AsyncIterator[Guest]:
        async with self.running_chromium(network) as (device, browser), new_profile(name, device, browser) as guest:
            yield guest

    @asynccontextmanager
    async def with_firefox(self, name: str, network: Network) -> AsyncIterator[Guest]:
        async with AsyncExitStack() as stack:
            device = stack.enter_context(self.internet.device(network))
            self._trust_authority(device.directory)
            with self.internet.hosts.inside(device.host):
                browser = await stack.enter_async_context(firefox(device.directory, FIREFOX_DEFAULTS, device.command))
            await browser.do("script.addPreloadScript", functionDeclaration=f"() => {KEPT}")
            page = await browser.open("about:blank")

            async def navigate(url: str) -> None:
                await browser.do("browsingContext.navigate", context=page, url=url, wait="complete")

            yield Guest(name, device, PageControls(navigate, partial(browser.call, page), partial(browser.click, page)))

    def _trust_authority(self, database: Path) -> None:
        """Create a certificate database of NSS, which both browsers read."""
        database.mkdir(parents=True, exist_ok=True)
        add = ("-A", "-n", "authority", "-t", "C,,", "-i", self._authority)
        for arguments in (("-N", "--empty-password"), add):
            subprocess.run(["certutil", "-d", f"sql:{database}", *arguments], check=True)


@asynccontextmanager
async def guests_of(
    hosts: HostNetwork, directory: Path, names: Mapping[str, Sequence[int]], authority: Path
) -> AsyncIterator[Guests]:
    """Yield the factory of guests for some servers. See `Internet` and `Guests` for the arguments."""
    async with async_playwright() as playwright:
        yield Guests(Internet(hosts, directory, names), playwright, authority)
