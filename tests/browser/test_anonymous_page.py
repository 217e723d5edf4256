"""A static page of another origin that joins without a token."""

from aiohttp import web
from aiohttp.test_utils import TestServer
from playwright.async_api import Browser, Page, expect

from harness.processes.node import running_node

HTML = """<p id="you"></p><p id="heard"></p>
<script type="module">
  import { Palaver } from "http://NODE/palaver.js";
  const client = (window.client = new Palaver("ws://NODE/v1"));
  client.on("message", ({ data }) => (heard.textContent = data));
  await client.join({ room: "anonymous-" + location.hash.slice(1), anonymous: true }).then(
    () => (you.textContent = client.you.identity),
    (error) => (you.textContent = error.message),
  );
</script>"""
WRONG_JOINS = """(url) => {
    const requests = [{ room: "lobby" }, { anonymous: true }, { room: "anonymous-a", anonymous: true, call: "sfu" }];
    const joins = [...requests.map((request) => new client.constructor(url).join(request)), client.join({ room: "other" })];
    return Promise.all(joins.map((join) => join.catch(({ message }) => message)));
}"""
CAUSES = "`anonymous: true`", "needs a `room`", "call: Invalid enum value", "create a new client"


async def identity_on(page: Page) -> str:
    await expect(page.locator("#you")).to_contain_text("palaver-anonymous-")
    return await page.inner_text("#you")


async def test_two_tabs_are_two_participants_who_keep_their_identities(browser: Browser) -> None:
    settings = {"gateway": {"origins": ()}, "auth": {"keys": {}}, "anonymous": {"origins": ("http://localhost:*",)}}
    async with running_node(**settings) as node, await browser.new_context() as context:
        html = HTML.replace("NODE", "{}:{}".format(*node.node.gateway_address))

        async def serve(request: web.Request) -> web.Response:
            return web.Response(text=html, content_type="text/html")

        site = web.Application()
        site.router.add_get("/", serve)
        async with TestServer(site) as server:
            first, second, stranger = [await context.new_page() for _ in range(3)]
            identities = []
            for tab in first, second:
                await tab.goto(f"http://localhost:{server.port}/#garden")
                identities.append(await identity_on(tab))
            assert identities[0] != identities[1]

            for tab, identity in zip((first, second), identities, strict=True):
                await tab.reload()
                assert await identity_on(tab) == identity
            await first.evaluate("client.say('hello')")
            await expect(second.locator("#heard")).to_have_text("hello")

            refusals = await first.evaluate(WRONG_JOINS, node.url)
            for refusal, cause in zip(refusals, CAUSES, strict=True):
                assert cause in refusal

            await stranger.goto(f"http://127.0.0.1:{server.port}/#garden")
            await expect(stranger.locator("#you")).to_contain_text("anonymous.origins")
