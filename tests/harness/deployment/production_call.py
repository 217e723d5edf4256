"""A call between two meeting pages in the production cluster, which loses the machine that owns the call's room."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

from playwright.async_api import Browser

from harness.browsers.browser import Participant, join_link, participant
from harness.browsers.steady_tone import TONE, listen, longest_pause, wait_for_sound
from harness.deployment.production_site import DOMAIN, NODES, Site
from palaver.server import make_token


class MachineLoss(NamedTuple):
    pause: float
    """Longest time without sound at either page, in seconds."""
    had_whole_call: bool
    """Whether the lost machine was also the home and the media node of both pages. A busy node leaves work to others."""


async def lose_machine(site: Site, browser: Browser, room: str, *, has_proxy: bool) -> MachineLoss:
    """Start a call in a new room, silence the machine of its owner, and wait until both pages hear each other again.

    With `has_proxy`, the pages use the nginx of that machine. The machine stays silent. Raise AssertionError if a seat is lost.
    """
    async with _joined(site, browser, room, "scout") as scout:
        lost = (await _get(site, "a", room))["node"]["name"]
        await scout.click("leave")
    survivor = next(name for name in NODES if name != lost)
    site.prefer_proxy(lost if has_proxy else survivor)
    async with _joined(site, browser, room, "ada") as ada, _joined(site, browser, room, "ben") as ben:
        await asyncio.gather(ada.wait_until_connected(2), ben.wait_until_connected(2))  # the scout has left
        await asyncio.gather(listen(ada, "ben"), listen(ben, "ada"))
        assert {await _proxy_address(ada), await _proxy_address(ben)} == {site.records[DOMAIN][0]}
        owner = (await _get(site, survivor, room))["node"]["name"]
        before = (await _get(site, survivor, f"{room}/participants"))["participants"]
        await asyncio.gather(longest_pause(ada), longest_pause(ben))
        site.silence(lost)
        for _ in range(3):  # a further interruption may follow the first sound
            await asyncio.gather(wait_for_sound(ada), wait_for_sound(ben))
        pause = max(await longest_pause(ada), await longest_pause(ben))
        after = (await _get(site, survivor, f"{room}/participants"))["participants"]
    assert {seat["session"] for seat in after} == {seat["session"] for seat in before}, "a seat was lost"
    used = {owner, *(name for seat in before for name in (seat["node"]["name"], seat["mediaNode"]))}
    return MachineLoss(pause, used == {lost})


@asynccontextmanager
async def _joined(site: Site, browser: Browser, room: str, identity: str) -> AsyncIterator[Participant]:
    link = join_link(f"https://{DOMAIN}", make_token("prod", site.secret("auth.keys.prod"), identity, room), room)
    async with participant(browser, link, identity, camera=TONE) as person:
        await person.page.locator("#state[data-state=joined]").wait_for(state="attached")
        yield person


async def _proxy_address(person: Participant) -> str:
    async with person.page.expect_response("**/config.json") as response:
        await person.page.evaluate("fetch('config.json', { cache: 'no-store' })")
    return (await (await response.value).server_addr())["ipAddress"]


async def _get(site: Site, name: str, path: str) -> dict[str, Any]:
    """Return the answer of a node's admin API for a path below /v1/rooms/."""
    header = f"Authorization: Bearer {site.secret('http.admin_token')}"
    url = f"http://10.0.0.{NODES[name]}:7881/v1/rooms/{path}"
    return json.loads(await site.machines[name].run(f"curl -sSf --retry 5 -H '{header}' {url}"))
