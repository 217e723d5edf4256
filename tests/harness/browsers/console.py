"""Operator console in a browser."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from playwright.async_api import Browser, Page, Route, expect

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.node import RunningNode, running_node

PREFIX = "/behind/a/proxy"


@asynccontextmanager
async def node_of_an_operator(**parts: Any) -> AsyncIterator[RunningNode]:
    async with running_node(http={"admin_token": ADMIN_TOKEN}, media={"embedded": False}, **parts) as node:
        yield node


@asynccontextmanager
async def console(browser: Browser, node: RunningNode, width: int = 1280) -> AsyncIterator[Page]:
    """Open the console with the admin token, through a proxy that adds a path prefix. Fails if the page logs an error."""
    context = await browser.new_context(viewport={"width": width, "height": 900}, reduced_motion="reduce")
    problems: list[str] = []

    async def pass_on(route: Route) -> None:
        _, prefix, rest = route.request.url.partition(PREFIX)
        if prefix:
            await route.continue_(url=node.http + rest)
        else:
            await route.fulfill(status=502)

    await context.route("**", pass_on)
    try:
        page = await context.new_page()
        page.on("pageerror", lambda error: problems.append(str(error)))
        page.on("console", lambda line: problems.append(line.text) if line.type == "error" else None)
        await page.goto(f"{node.http}{PREFIX}/console")
        await page.get_by_label("Admin token").fill(ADMIN_TOKEN)
        await page.keyboard.press("Enter")
        await expect(page.locator("#live")).to_have_text("Live")
        yield page
        # Browsers log a 404 for a room that has closed.
        assert [each for each in problems if "status of 404" not in each] == []
    finally:
        await context.close()
