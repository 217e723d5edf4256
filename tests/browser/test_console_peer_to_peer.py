"""Console's view of a static page with data channels, and of the clients of PeerJS and y-webrtc."""

import asyncio

from playwright.async_api import Browser, expect

from harness.browsers.console import console, node_of_an_operator
from harness.suite.waiting import wait_until
from integration.doors.test_relay_doors import doors

MARKUP = "<img src=x onerror=alert(1)>"
JOIN = """async (url) => {
  const [{ Palaver }, { callOf }] = await Promise.all([import("/palaver.js"), import("/palaver-media.js")]);
  const client = new Palaver(url);
  await client.join({ room: "anonymous-chess", anonymous: true });
  await new Promise((resolve) => callOf(client).channel("moves").on("open", resolve));
}"""


async def test_console_shows_data_connections_anonymous_participants_and_relay_clients(browser: Browser) -> None:
    async with (
        node_of_an_operator(demo=True, anonymous={"origins": ("*",)}) as node,
        doors(node.url) as door,
        await browser.new_context() as context,
    ):
        players = [await context.new_page() for _ in range(2)]
        for player in players:
            await player.goto(node.http)
        await asyncio.gather(*(player.evaluate(JOIN, node.url) for player in players))
        await wait_until(lambda: node.node.plane.sessions.rooms["anonymous-chess"].negotiation.connections.data_count)
        _sockets = [
            await door.peer(MARKUP, key="<b>game</b>"),
            await door.peer("bob", node.token("bob", "garden"), origin=None),
            await door.subscriber(*(f"https://notes.example/{number}/{'x' * 200}" for number in range(5))),
        ]
        async with console(browser, node) as page:
            await page.get_by_role("link", name="1 data connection").click()
            await expect(page.locator("#room-facts")).to_contain_text("2 anonymous · 1 direct connection (1 with data)")
            await expect(page.locator("#people-rows td:first-of-type")).to_have_text(["data channels"] * 2)
            await expect(page.locator("#numbers")).to_contain_text(
                "Anonymous participants2Data connections1PeerJS and y-webrtc3"
            )
            await expect(page.locator("#attention")).to_be_hidden()
            rows = page.locator("#relay-rows tr")
            await expect(rows).to_contain_text([MARKUP, "garden", "and 2 more topics"])
            await expect(rows.first).to_contain_text("<b>game</b>")
            await page.get_by_label("Search PeerJS and y-webrtc clients").fill("EXAMPLE/4")
            await expect(rows).to_contain_text(["notes.example/4"])
            await expect(rows).to_have_count(1)
