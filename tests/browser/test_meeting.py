"""A complete meeting of three participants on the page, with a network outage and recovery."""

import pytest
from playwright.async_api import expect

from harness.browsers.browser import WebSocketProxy
from harness.browsers.meeting_page import ROOM, Meeting, join_url, wait_for_mutual_video
from harness.clients.raw_client import joined_client
from harness.processes.node import running_node

LIVENESS = {"gateway": {"ping_ms": 2000}, "rooms": {"grace_ms": 15_000}}
"""Who is away for 20 s has lost the seat: the node waits for 2.5 pings, and then for the grace period."""


@pytest.mark.soak  # combines test_demo_page_reconnects.py, test_moderation.py and test_screen_share.py
@pytest.mark.default_timeouts(seconds=5)
async def test_a_peer_to_peer_meeting_of_three_survives_a_network_outage_of_one_participant(meeting: Meeting) -> None:
    await meeting.node(**LIVENESS)
    maud = await meeting.join("maud", "p2p", role="moderator", canPublish=False)
    anna = await meeting.join("anna", "p2p")
    ben = await meeting.join("ben", "p2p")
    everybody = maud, anna, ben
    for one in everybody:
        await one.wait_until_connected(3)
    await ben.wait_for_tile("anna", speaks="")

    await anna.click("screen")
    await ben.wait_for_screen("anna")
    await maud.wait_for_screen("anna")

    await ben.click("chat-button")
    await ben.page.type("#line", "Can you all read this?")
    await ben.page.press("#line", "Enter")
    await ben.click("hand")
    await maud.wait_for_tile("ben", hand="")
    await maud.click("people-button")
    await maud.page.get_by_role("button", name="Manage ben").click()
    await maud.page.get_by_role("button", name="Mute", exact=True).click()
    await anna.wait_for_tile("ben", microphone="off")

    async with ben.offline():
        await anna.wait_for_frozen_video("ben")
        await expect(anna.tile("ben")).to_have_count(0)
        await expect(ben.page.locator("#state")).to_have_text("Reconnecting…")
    for one in everybody:
        await one.wait_until_connected(3)
    await maud.wait_for_video("ben")
    await ben.wait_for_screen("anna")
    await anna.wait_for_tile("ben", microphone="off")
    await expect(ben.page.locator("#messages li p")).to_have_text(["Can you all read this?"])

    await maud.page.get_by_role("button", name="Manage anna").click()
    await maud.page.get_by_role("button", name="End the screen share").click()
    await expect(anna.page.locator("#screen")).to_have_attribute("aria-pressed", "false")
    await expect(ben.page.locator(".screen")).to_have_count(0)
    assert (maud.problems, anna.problems) == ([], [])


async def test_the_first_participant_determines_whether_a_call_is_peer_to_peer_or_uses_the_sfu(
    meeting: Meeting,
) -> None:
    """Also where the links say something else, and where the room is lost and made anew."""
    wire = WebSocketProxy()
    async with running_node(demo=True) as node:
        anna = await meeting.open(join_url(node, "anna", "p2p"), "anna", wire=wire)
        await anna.wait_until_connected(1)
        ben = await meeting.open(join_url(node, "ben", "node"), "ben")
        await wait_for_mutual_video(anna, ben)
        assert all("to" in one["params"] for one in wire.sent if one["method"] == "sdpOffer")
        wire.gate.clear()
        await ben.page.close()
        again = node.settings
    await meeting.enter_context(
        joined_client(await meeting.enter_context(running_node(again)), "cleo", ROOM, call="node")
    )
    offers = len(wire.sent)
    wire.gate.set()
    await anna.wait_until_connected(2)
    await anna.page.get_by_role("button", name="Turn on: Microphone, Camera").click()  # Cleo is a stranger
    await wire.wait_for_request("sdpOffer", 1 + [one["method"] for one in wire.sent[:offers]].count("sdpOffer"))
    assert "to" not in next(one for one in wire.sent[offers:] if one["method"] == "sdpOffer")["params"]
