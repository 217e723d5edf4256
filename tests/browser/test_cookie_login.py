"""A login by cookie in a real browser, which also sends the cookie for pages of other origins."""

from playwright.async_api import Browser
from starlette.responses import HTMLResponse
from starlette.routing import Route

from harness.apps.embedding import NO_MEDIA
from harness.apps.mounted import login_app, site, web_server
from harness.suite.waiting import wait_until

PAGE = """<script type="module" src="/rtc/palaver-element.js"></script>
<palaver-call url="/rtc/v1" room="garden" name="Ada" microphone="off" camera="off" auto></palaver-call>"""
JOIN = """async (url) => {
    const { Palaver } = await import("/rtc/palaver.js");
    return new Palaver(url).join({ room: "garden" }).then(() => "joined", (error) => error.reason);
}"""
CALL = "document.querySelector('palaver-call')"


async def test_the_cookie_admits_the_own_page_until_the_logout_and_never_another_origin(browser: Browser) -> None:
    app, sessions = login_app()
    rtc = app.asgi(NO_MEDIA | {"gateway.origins": ["*"]})
    application = site(rtc, Route("/", HTMLResponse(PAGE)), Route("/empty", HTMLResponse("")))
    async with (
        web_server(application) as host,
        web_server(application, lifespan="off") as other_port,
        await browser.new_context() as context,
    ):
        await context.add_cookies([{"name": "session", "value": "ada", "url": f"http://{host}", "sameSite": "Strict"}])
        page = await context.new_page()
        await page.goto(f"http://{other_port}/empty")
        assert await page.evaluate("document.cookie") == "session=ada"  # cookies ignore ports
        assert await page.evaluate(JOIN, f"ws://{host}/rtc/v1") == "unauthenticated"

        await page.goto(f"http://{host}/")
        await page.wait_for_function(f"{CALL}.view?.state === 'joined'")

        async def check_the_login_again() -> None:
            (participant,) = rtc.node.sessions.rooms["garden"].participants.values()
            closes = rtc.node.gateway.counters.closes
            before, participant.session.renews_at = closes[4005], 0
            rtc.node.message_handler.auth.token_expiry.schedule(participant.session)
            await wait_until(lambda: closes[4005] > before)

        await check_the_login_again()
        assert await page.evaluate(f"{CALL}.client.call('app.whoami')") == {"identity": "ada", "knows": True}
        del sessions["ada"]
        await check_the_login_again()
        await page.wait_for_function(
            f"{CALL}.view.error?.reason === 'unauthenticated' && {CALL}.view.state === 'closed'"
        )
