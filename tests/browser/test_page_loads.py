"""Loading of the meeting page over a high-latency link, and with files that fail to load."""

from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import pytest
from playwright.async_api import Page, Route, expect

from harness.browsers.browser import chromium_path
from harness.browsers.console import node_of_an_operator
from harness.browsers.distant_browser import distant_browser
from harness.browsers.meeting_page import Meeting
from harness.networks import shaped_link
from harness.networks.host_network import needs_hosts
from harness.suite.suites import for_soak

FIRST_FILES: Final = {"/", "/icon.svg", "/starting.js", "/demo-bundle.js", "/demo-bundle.css", "/config.json"}
"""Paths of the HTML and of the files that it names, which a browser requests all at once."""


@pytest.mark.shaped_link
@needs_hosts()
@pytest.mark.skipif(shaped_link.missing_requirement() is not None, reason="links cannot be shaped here")
@pytest.mark.skipif(chromium_path() is None, reason="needs Chromium")
@pytest.mark.parametrize("language", [*for_soak("en"), "de"])
async def test_meeting_page_name_field_is_editable_before_all_scripts_have_loaded(
    language: str, tmp_path: Path
) -> None:
    """`make bench-networks` measures how long the guest waits."""
    needed = FIRST_FILES | {f"/demo-words-{language}.js"}  # a translation takes one more request
    with distant_browser(tmp_path) as distant:
        async with distant.guest(language) as page:
            # All other requests and the WebSocket stay without an answer.
            await page.route(lambda url: urlsplit(url).path not in needed, lambda route: None)
            await page.route_web_socket("ws://**", lambda socket: None)
            await distant.open_invitation(page, round_trip_ms=600)
            await expect(page.locator("#guest-name")).to_be_editable()


async def lose(route: Route) -> None:
    await route.abort()


async def invited(meeting: Meeting) -> tuple[str, Page]:
    """Return the link of an invitation, and an empty page in which it has not been opened."""
    olga = await meeting.bot("olga", role="owner")
    created: dict[str, Any] = await olga.call("createInvitation")
    return f"{(await meeting.node()).http}/#{created['code']}", (await meeting.open("about:blank")).page


@pytest.mark.parametrize("lost", ["demo-bundle.js", "demo-bundle.css", "config.json"])
async def test_meeting_page_retries_an_asset_that_fails_to_load_once(meeting: Meeting, lost: str) -> None:
    address, page = await invited(meeting)
    await page.route(f"**/{lost}*", lose, times=1)
    await page.goto(address)
    await page.get_by_label("Your name").fill("Anna")
    await page.click("#join")
    await expect(page.locator(".tile")).to_have_count(2)
    await expect(page.locator("#join-view")).to_be_hidden()


@pytest.mark.parametrize("lost", ["demo-bundle.js*", *for_soak("*.js*")])
async def test_meeting_page_shows_an_error_for_a_missing_script_and_keeps_the_invitation_on_reload(
    meeting: Meeting, lost: str
) -> None:
    address, page = await invited(meeting)
    await page.route(f"**/{lost}", lose)
    await page.goto(address)
    message = page.locator("#starting")
    await expect(message).to_be_visible()
    await expect(message).to_contain_text("has not loaded completely")
    await page.unroute(f"**/{lost}")
    await page.get_by_text("Reload").click()
    await expect(page.get_by_label("Your name")).to_be_visible()
    await expect(message).to_have_count(0)
    await expect(page).to_have_url(address)


@pytest.mark.soak  # another test here has the meeting page without its script
async def test_admin_console_shows_an_error_if_its_script_is_missing(meeting: Meeting) -> None:
    node = await meeting.enter_context(node_of_an_operator())
    page = (await meeting.open("about:blank")).page
    await page.route("**/console-bundle.js*", lose)
    await page.goto(f"{node.http}/console")
    await expect(page.locator("#starting")).to_be_visible()
    await page.unroute("**/console-bundle.js*")
    await page.get_by_text("Reload").click()
    await expect(page.locator("#starting")).to_have_count(0)
    await expect(page.get_by_label("Admin token")).to_be_visible()
