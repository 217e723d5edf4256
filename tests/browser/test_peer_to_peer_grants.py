"""Grants are enforced in peer-to-peer calls, also against modified clients."""

from typing import Any

from playwright.async_api import Browser

from harness.browsers.meeting_page import ROOM, Meeting
from harness.rtc.cheating_client import CheatingClient, cheating_client


async def test_a_modified_peer_to_peer_client_cannot_send_or_receive_beyond_its_permissions(
    browser: Browser, meeting: Meeting
) -> None:
    """Pat may do everything, eve nothing, and vic may watch. All three send, and take what comes."""
    node = await meeting.node()

    async def comes(name: str, says: str, **claims: Any) -> CheatingClient:
        token = node.token(name, room=ROOM, **claims)
        return await meeting.enter_context(cheating_client(browser, node, token, says, whom="alice"))

    pat = await comes("pat", "sendrecv")
    eve = await comes("eve", "inactive", role="observer", canPublish=False, canSubscribe=False)
    alice = await meeting.join("alice", "p2p")
    vic = await comes("vic", "recvonly", canPublish=False)

    await alice.wait_until_connected(4)
    await alice.wait_for_video("pat")
    for each in (pat, eve, vic):
        await each.wait_until_sent(50)
    assert await pat.received() > 0
    assert await vic.received() > 0
    assert await eve.received() == 0
    for name in ("eve", "vic"):
        await alice.wait_for_tile(name, camera="off", microphone="off")
        tracks = "(video) => video.srcObject?.getTracks().length ?? 0"
        assert await alice.tile(name).locator("video").evaluate(tracks) == 0
    assert alice.problems == []


async def test_media_of_a_modified_client_that_ignores_a_moderator_mute_are_not_played(
    browser: Browser, meeting: Meeting
) -> None:
    """Eve's client neither heeds a mute nor announces what it sends."""
    node = await meeting.node()
    alice = await meeting.join("alice", "p2p")
    eve = await meeting.enter_context(
        cheating_client(browser, node, node.token("eve", room=ROOM), "sendrecv", whom="alice")
    )
    await alice.wait_until_connected(2)
    await alice.wait_for_video("eve")
    mo = await meeting.bot("mo", role="moderator")
    target = {"peer": next(peer for peer, known in mo.room.peers.items() if known.identity == "eve")}
    await mo.call("mute", target=target)
    enabled = "(video) => video.srcObject.getTracks().map((track) => track.enabled)"
    for _ in range(2):
        await alice.wait_for_tile("eve", camera="off", microphone="off")
        assert await alice.tile("eve").locator("video").evaluate(enabled) == [False, False]
        await eve.renegotiate()
    await mo.call("unmute", target=target)
    await alice.wait_for_video("eve")
    assert alice.problems == []
