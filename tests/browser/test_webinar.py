"""Webinars on the meeting page."""

import asyncio
from pathlib import Path

import pytest
from playwright.async_api import Locator, expect

from harness.browsers.browser import Participant, join_link
from harness.browsers.meeting_page import ROOM, Meeting
from harness.processes.cluster import process_cluster
from harness.suite.waiting import poll_until, wait_until
from palaver.client import Client, RequestRefused, connect

VIEWERS = 200
FLAGS = (
    *("--set", "http.demo=true", "--set", "gateway.origins=http://127.0.0.1:*", "--set", "rooms.listed_peers=1"),
    *("--set", "media.embedded=true", "--set", "media.addresses=127.0.0.1"),
)


async def manage(row: Locator, action: str) -> None:
    await row.get_by_role("button", name="Manage").click()
    await row.get_by_role("button", name=action).click()


def message(person: Participant, text: str) -> Locator:
    return person.page.locator("#messages li", has_text=text)


async def write(person: Participant, text: str) -> None:
    await person.page.locator("#line").fill(text)
    await person.page.locator("#line").press("Enter")


@pytest.mark.soak  # the next test has a smaller webinar, and test_rooms_span_nodes.py kills an owner
async def test_moderator_runs_a_webinar_with_200_viewers_while_the_room_owner_is_killed(
    meeting: Meeting, tmp_path: Path
) -> None:
    with process_cluster(tmp_path, "abc", *FLAGS) as cluster:
        nodes = [*cluster.nodes.values()]

        async def join_viewer(number: int) -> Client:
            node = nodes[number % len(nodes)].running
            viewer = await meeting.enter_context(connect(node.url, node.token(f"viewer-{number}", role="observer")))
            await viewer.join(ROOM)
            return viewer

        opener = await join_viewer(VIEWERS)
        (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
        home = next(node for node in nodes if node is not owner)
        olga = await meeting.open(join_link(home.http, home.running.token("olga", role="moderator"), ROOM), "olga")
        await olga.click("people-button")
        await olga.page.get_by_label("Speakers and viewers").click()
        await opener.leave()
        viewers = [await join_viewer(number) for number in range(VIEWERS)]
        vera = await meeting.open(join_link(home.http, home.running.token("vera", role="observer"), ROOM), "vera")
        await expect(olga.page.locator("#count")).to_have_text("1 + 201")
        await expect(vera.page.locator("#microphone")).to_be_disabled()

        heckler = viewers.pop()
        notified: set[Client] = set()
        for viewer in viewers:
            viewer.on("messagesDeleted", lambda _, viewer=viewer: notified.add(viewer))
        for person in olga, vera:
            await person.click("chat-button")
        await heckler.say("Boo!", keep=True)
        await write(vera, "May I ask?")
        await manage(message(olga, "May I ask?"), "Let speak")
        await vera.page.get_by_role("button", name="Turn on", exact=True).click()
        await expect(olga.tile("vera")).to_be_visible()
        await olga.wait_for_audio("vera")

        owner.running.kill()
        await asyncio.to_thread(poll_until, lambda: cluster.owners(ROOM))
        await heckler.say("Boo again!", keep=True)
        await expect(message(vera, "Boo")).to_have_count(2)
        await olga.wait_for_audio("vera")

        await manage(message(olga, "May I ask?"), "Back to the audience")
        await expect(olga.tile("vera")).to_have_count(0)
        await expect(vera.page.locator("#microphone")).to_have_attribute("data-on", "false")
        await manage(message(olga, "Boo!"), "Remove…")
        await olga.page.get_by_label("Ban them for a day").check()
        await olga.page.get_by_label("Delete their messages").check()
        await olga.page.get_by_role("button", name="Remove", exact=True).click()
        await write(vera, "Thanks")
        for person in olga, vera:
            await expect(person.page.locator("#messages p")).to_have_text(["May I ask?", "Thanks"])
            await expect(person.page.locator("#count")).to_have_text("1 + 200")
        await wait_until(lambda: len(notified) == len(viewers), "all viewers learn of the deletion")
        assert {len(viewer.room.peers) for viewer in viewers} == {1}
        nodes = cluster.owners(ROOM)
        with pytest.raises(RequestRefused, match="banned"):
            await join_viewer(VIEWERS - 1)
        assert olga.problems == vera.problems == []
        await asyncio.gather(*(viewer.leave() for viewer in viewers))


@pytest.mark.soak
@pytest.mark.parametrize(("mode", "engine"), [("node", "native"), ("node", "aiortc"), ("p2p", "native")])
async def test_viewer_from_the_waiting_room_is_heard_on_each_turn_in_every_kind_of_call(
    meeting: Meeting, mode: str, engine: str
) -> None:
    await meeting.node(rooms={"listed_peers": 1}, media={"engine": engine})
    olga = await meeting.join("olga", mode, role="owner")
    await olga.click("people-button")
    await olga.page.get_by_label("Speakers and viewers").click()
    await olga.page.get_by_label("Whoever asks and is let in").click()
    await expect(olga.page.locator("#locked")).to_be_visible()
    vera = await meeting.join("vera", mode, role="observer")
    await olga.page.locator("#knocks").get_by_role("button", name="Let in").click()
    for person in olga, vera:
        await person.click("chat-button")
    await write(vera, "May I ask?")
    for _ in range(2):
        await vera.wait_for_audio("olga")
        await manage(message(olga, "May I ask?"), "Let speak")
        await vera.page.get_by_role("button", name="Turn on", exact=True).click()
        await expect(olga.tile("vera")).to_be_visible()
        await olga.wait_for_audio("vera")
        await manage(message(olga, "May I ask?"), "Back to the audience")
        await expect(vera.page.locator("#microphone")).to_have_attribute("data-on", "false")


@pytest.mark.soak
async def test_unlisted_viewer_of_a_peer_to_peer_call_connects_to_a_later_speaker(meeting: Meeting) -> None:
    await meeting.node(rooms={"listed_peers": 1, "call": "p2p"})
    first = await meeting.bot("first")
    vera = await meeting.client("vera", role="observer")
    await first.leave()
    await wait_until(lambda: vera.evaluate("client.peers.size === 0"))
    await vera.evaluate("import('/palaver-media.js').then(({ callOf }) => (window.call = callOf(client)).start())")
    await meeting.join("olga", "p2p", role="owner")
    await wait_until(lambda: vera.evaluate("call.state.participants[1]?.tracks.microphone?.muted === false"))


async def test_moderator_deletes_a_message_closes_the_chat_and_finds_a_viewer(meeting: Meeting) -> None:
    node = await meeting.node(rooms={"listed_peers": 1})
    olga = await meeting.join("olga", role="owner", canPublish=False, canPublishData=True)
    await olga.click("people-button")
    await olga.page.get_by_label("Speakers and viewers").click()
    asker = await meeting.bot("asker", role="observer")
    element = await meeting.page_with_element(token=node.token("viewer", room=ROOM, role="observer"), auto="")
    await wait_until(lambda: asker.room.chat == "everybody")
    for text in "first remark", "second remark", "third remark":
        await asker.say(text, keep=True)
    await expect(element.get_by_text("remark")).to_have_count(3)
    await olga.click("chat-button")
    await manage(message(olga, "second remark"), "Delete the message")
    for texts in olga.page.locator("#messages p"), element.get_by_text("remark"):
        await expect(texts).to_have_text(["first remark", "third remark"])

    await olga.click("people-button")
    await olga.page.get_by_label("Only moderators").click()
    await olga.page.get_by_text("Show the audience").click()
    await manage(olga.page.locator("#viewer-list li", has_text="asker"), "Let speak")
    await wait_until(lambda: (asker.room.chat, asker.room.you.role) == ("moderators", "participant"))
    await expect(olga.page.locator("#locked")).to_be_hidden()
    await olga.page.get_by_label("Nobody new").click()
    await expect(olga.page.locator("#locked")).to_be_visible()

    await olga.page.set_viewport_size({"width": 390, "height": 800})
    margin = "(label) => (label.parentElement.clientWidth - label.scrollWidth) / 2"
    assert await olga.page.locator("#camera span").evaluate(margin) >= 3
