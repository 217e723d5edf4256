"""A peer-to-peer call on the meeting page continues on the same connection without its node, until somebody ends it."""

import pytest
from playwright.async_api import expect

from harness.browsers.browser import KEPT, Participant, WebSocketProxy
from harness.browsers.meeting_page import ROOM, Meeting, join_url, wait_for_mutual_video
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import wait_until
from palaver.client import connect

STATES = "kept.map((pc) => pc.connectionState)"


async def working_connection(person: Participant) -> int:
    """Return the index of the page's only working connection among all that it has created."""
    states = await person.page.evaluate(STATES)
    assert states.count("connected") == 1, states
    return int(states.index("connected"))


async def restart_without_ben(meeting: Meeting, wire: WebSocketProxy) -> tuple[RunningNode, Participant, Participant]:
    async with running_node(demo=True) as node:
        anna = await meeting.open(join_url(node, "anna", "p2p", role="moderator"), "anna", [KEPT])
        ben = await meeting.open(join_url(node, "ben", "p2p"), "ben", [KEPT], wire)
        await wait_for_mutual_video(anna, ben)
        before = [await working_connection(person) for person in (anna, ben)]
        settings = node.settings
        wire.gate.clear()
    await expect(anna.page.locator("#state")).to_have_attribute("data-state", "reconnecting")
    node = await meeting.enter_context(running_node(settings))
    await anna.wait_until_connected(2)
    await expect(anna.tile("ben")).to_contain_text("Reconnecting")
    await anna.wait_for_video("ben")
    await ben.wait_for_video("anna")
    assert [await working_connection(person) for person in (anna, ben)] == before
    return node, anna, ben


async def test_connection_outlasts_a_restart_and_can_still_be_renegotiated(meeting: Meeting) -> None:
    wire = WebSocketProxy()
    _, anna, ben = await restart_without_ben(meeting, wire)
    before = [await working_connection(person) for person in (anna, ben)]
    wire.gate.set()
    await expect(anna.tile("ben")).not_to_contain_text("Reconnecting")
    await wait_for_mutual_video(anna, ben)
    await anna.wait_for_audio("ben")
    await anna.click("screen")
    await ben.wait_for_screen("anna")
    await ben.click("camera")
    await anna.wait_for_tile("ben", camera="off")
    assert [await working_connection(person) for person in (anna, ben)] == before


@pytest.mark.soak
async def test_ban_of_a_peer_who_has_not_returned_ends_the_connection(meeting: Meeting) -> None:
    node, anna, _ = await restart_without_ben(meeting, WebSocketProxy())
    async with connect(node.url, node.token("olga", room=ROOM, role="owner")) as olga:
        await olga.join(ROOM)
        await olga.call("kickUser", identity="ben", ban={})
    await anna.wait_until_connected(1)
    assert "connected" not in await anna.page.evaluate(STATES)


@pytest.mark.soak
async def test_peer_without_a_socket_keeps_seat_and_video_beyond_the_grace_period_until_a_kick(
    meeting: Meeting,
) -> None:
    wire = WebSocketProxy()
    anna, ben = await meeting.two_participants("p2p", wire, [KEPT])
    olga = await meeting.bot("olga", role="moderator")
    node = await meeting.node()
    await anna.click("microphone")
    await ben.wait_for_tile("anna", microphone="off")
    wire.gate.clear()
    await wire.cut()
    await anna.click("microphone")
    sessions = node.node.plane.sessions
    end = sessions.now() + 1.8 * node.settings.rooms.grace_ms / 1000
    await wait_until(lambda: sessions.now() > end, "the grace period has passed")
    await ben.wait_for_video("anna")
    await anna.wait_for_video("ben")
    assert {peer.identity: peer.suspended for peer in olga.room.peers.values()} == {"anna": True, "ben": False}
    wire.gate.set()
    await ben.wait_for_tile("anna", microphone="on")
    await ben.wait_for_audio("anna")
    wire.gate.clear()
    await wire.cut()
    await olga.call("kickUser", identity="anna")
    await expect(ben.tile("anna")).to_have_count(0)
    assert "connected" not in await ben.page.evaluate(STATES)
