"""Browsers whose media get nowhere: what the guests read, and what the node tells its operator."""

import asyncio

import pytest
from playwright.async_api import Error, expect

from harness.browsers.meeting_page import SILENT
from harness.livekit.client import javascript_client
from harness.livekit.scenarios import join
from harness.networks.limited_udp_proxy import limited_udp_proxy
from harness.processes.node import running_node
from harness.suite.waiting import wait_until

UNBOUND = {"advertise": ("127.0.0.9",)}
"""Media settings that announce a loopback address at which the engine does not listen."""
HASTY = "{ const wait = setTimeout; globalThis.setTimeout = (f, ms, ...more) => wait(f, ms === 12_000 ? 100 : ms, ...more); }"
WITHHOLD_CANDIDATES = """{
    const { addIceCandidate, setRemoteDescription } = RTCPeerConnection.prototype;
    const released = new Promise((resolve) => (globalThis.release = resolve));
    RTCPeerConnection.prototype.addIceCandidate = async function (candidate) {
        released.then(() => addIceCandidate.call(this, candidate));
    };
    RTCPeerConnection.prototype.setRemoteDescription = function ({ type, sdp }) {
        return setRemoteDescription.call(this, { type, sdp: sdp.replace(/a=(candidate|end-of-candidates).*\\r\\n/g, "") });
    };
}"""
"""Script that keeps the peer's candidates from a page until `release()`."""
LONG_SECONDS = 60


def issues(node):
    return [issue.message for issue, _ in node.node.health.current_issues() if issue.kind == "connectivity"]


async def expect_blocked(person):
    notice = person.page.locator(".notice", has_text="The server or your network may be at fault")
    await expect(notice).to_be_visible(timeout=LONG_SECONDS * 1000)
    await expect(person.page.locator("#state")).to_have_text("No sound or video")


async def expect_recovered(person):
    await expect(person.page.locator("#state")).to_have_text("Connected", timeout=LONG_SECONDS * 1000)
    await expect(person.page.locator(".notice", has_text="may be at fault")).to_have_count(0)


async def test_peers_that_cannot_reach_each_other_see_a_notice_and_the_node_names_the_cure(meeting):
    node = await meeting.node()
    people = [await meeting.join(name, "p2p", [SILENT, WITHHOLD_CANDIDATES, HASTY]) for name in ("anna", "ben")]
    await asyncio.gather(*map(expect_blocked, people))
    await wait_until(lambda: issues(node))
    assert "no STUN or TURN server: set turn.enabled" in issues(node)[0]
    for person in people:
        await person.page.evaluate("release()")
    await asyncio.gather(*map(expect_recovered, people))
    await wait_until(lambda: not issues(node))
    assert node.node.plane.peer_outcomes.counts == {("failed", "p2p"): 1, ("connected", "p2p"): 1}


@pytest.mark.soak
async def test_guest_who_moves_into_a_blocked_network_sees_a_notice_until_media_return(meeting):
    node = await meeting.node(media={"engine": "native"})
    line = await meeting.enter_context(limited_udp_proxy(node.node.media.port))
    await meeting.join("anna", scripts=[SILENT])
    ben = await meeting.join("ben", scripts=[SILENT, line.script])
    await ben.wait_for_video("anna")
    line.rate = 0
    await expect_blocked(ben)
    line.rate = 1e9
    await expect_recovered(ben)
    await ben.wait_for_video("anna")
    assert not issues(node), "one participant raises no issue"


@pytest.mark.soak
async def test_two_guests_at_a_closed_media_port_raise_the_issue(meeting):
    node = await meeting.node(media=UNBOUND)
    people = [await meeting.join(name, scripts=[SILENT]) for name in ("anna", "ben")]
    await expect(people[1].page.locator("#state")).to_have_text("Connecting…")
    await asyncio.gather(*map(expect_blocked, people))
    await wait_until(lambda: issues(node), seconds=LONG_SECONDS)
    assert "nothing from them has arrived at port" in issues(node)[0]


@pytest.mark.soak
async def test_livekit_clients_that_give_up_raise_the_issue(browser):
    async def give_up(identity):
        async with javascript_client(browser, False) as client:
            with pytest.raises(Error, match="could not establish pc connection"):
                await join(client, node, identity)

    async with running_node(doors={"livekit": True}, media=UNBOUND) as node:
        await asyncio.gather(give_up("lena"), give_up("luis"))
        await wait_until(lambda: issues(node), seconds=LONG_SECONDS)
        assert {*node.node.media.outcomes.counts} == {("failed", "none")}
