"""Calls between the meeting page of the first release and the current one."""

import mimetypes
from subprocess import CalledProcessError

import pytest
from aiohttp import web
from playwright.async_api import expect

from harness.apps.web_app import serve_application
from harness.browsers.browser import Participant, join_link
from harness.browsers.meeting_page import ROOM, Meeting, wait_for_mutual_video
from harness.processes.node import RunningNode
from harness.releases.earlier_release import file_of
from palaver.protocol.types import Role

FIRST = "4f86923"


def earlier_page(node: RunningNode) -> web.AbstractRouteDef:
    async def serve(request: web.Request) -> web.Response:
        name = request.match_info["name"] or "index.html"
        if name == "config.json":
            return web.json_response({"gateway": node.url})
        body = file_of(FIRST, f"python/palaver/http/static/{name}")
        return web.Response(body=body, content_type=mimetypes.guess_type(name)[0])

    return web.get("/{name:[^/]*}", serve)


async def comes_with_it(meeting: Meeting, identity: str, role: Role = "participant") -> Participant:
    """Somebody joins with the page of the first release."""
    try:
        file_of(FIRST, "README.md")
    except CalledProcessError:
        pytest.skip("the history of this repository is not here")
    node = await meeting.node()
    earlier = await meeting.enter_context(serve_application(earlier_page(node)))
    return await meeting.open(join_link(earlier, node.token(identity, role=role), ROOM, "p2p"), identity)


@pytest.mark.soak  # the next test also has a call on the oldest release's page
async def test_a_screen_share_replaces_the_camera_on_the_meeting_page_of_the_oldest_release(meeting: Meeting) -> None:
    ben = await comes_with_it(meeting, "ben")
    await ben.wait_until_connected(1)
    # The room does not know of which kind the call is; today's page does as the earlier one.
    anna = await meeting.join("anna")
    await wait_for_mutual_video(anna, ben)
    await expect(ben.page.locator("#screen")).to_have_count(0)
    await anna.click("screen")
    await expect(anna.page.locator("#screen")).to_have_attribute("aria-pressed", "true")
    await ben.wait_for_video("anna")
    await anna.click("screen")
    await expect(anna.page.locator("#screen")).to_have_attribute("aria-pressed", "false")
    await wait_for_mutual_video(anna, ben)
    assert (anna.problems, ben.problems) == ([], [])


async def test_meeting_page_of_the_oldest_release_shows_an_observer_promoted_to_participant(meeting: Meeting) -> None:
    """None of them offers again by itself."""
    anna = await comes_with_it(meeting, "anna")
    ben = await comes_with_it(meeting, "ben", "observer")
    await ben.wait_until_connected(2)
    await ben.wait_for_video("anna")
    await anna.wait_for_tile("ben", camera="off")
    olga = await meeting.bot("olga", role="owner")
    peer = next(peer for peer, known in olga.room.peers.items() if known.identity == "ben")
    await olga.call("setRole", peer=peer, role="participant")
    await ben.click("camera")
    await anna.wait_for_video("ben")
    await ben.wait_for_video("anna")
    assert (anna.problems, ben.problems) == ([], [])
