"""Invitation links: a host presses "Invite", and guests join with only a name."""

import asyncio
import re
import time
from pathlib import Path

import pytest
from playwright.async_api import expect

from harness.browsers.browser import BrowserClient, Participant, join_link
from harness.browsers.meeting_page import ROOM, Meeting
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import connected_client
from harness.processes.cluster import process_cluster
from harness.suite.waiting import wait_until
from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom
from palaver.protocol.methods.room_admin import LockRoom
from palaver.rooms.rule_values import RoomLock
from palaver.signaling.administration import OPERATOR

FLAGS = ("--set", "http.demo=true", "--set", "gateway.origins=http://127.0.0.1:*")
PHONE = {"viewport": {"width": 390, "height": 780}, "has_touch": True, "is_mobile": True}
HIDDEN = ("#token-fields", "#travel", "#other-token")


async def come_in(guest: Participant, name: str) -> None:
    await expect(guest.page.locator("#summary")).to_contain_text(ROOM)
    for each in HIDDEN:
        await expect(guest.page.locator(each)).to_be_hidden()
    await guest.page.get_by_label("Your name").fill(name)
    await guest.click("join")


async def invited(host: Participant, knocking: bool = False) -> str:
    """The link that a moderator gets."""
    await host.click("people-button")
    await host.click("invite-button")
    field = host.page.locator("#invite-link")
    await expect(field).not_to_have_value("")
    if knocking:
        open_to_all = await field.input_value()
        await host.page.get_by_label("Each guest knocks").check()
        await expect(field).not_to_have_value(open_to_all)
        await expect(field).not_to_have_value("")
    return await field.input_value()


@pytest.mark.soak  # integration/auth/test_invitations.py has guests at two nodes, and the next test has phones
async def test_two_phones_with_one_invitation_link_join_as_separate_guests_at_two_nodes(
    meeting: Meeting, tmp_path: Path
) -> None:
    with process_cluster(tmp_path, "ab", *FLAGS) as cluster:
        first, second = cluster.nodes["a"], cluster.nodes["b"]
        token = first.running.token("olga", role="owner")
        olga = await meeting.open(join_link(first.http, token, ROOM, "p2p"), "olga")
        await olga.wait_until_connected(1)
        address = await invited(olga)
        assert len(address) < 60
        anna = await meeting.open(address, **PHONE)
        ben = await meeting.open(address.replace(first.http, second.http), **PHONE)
        await come_in(anna, "<b>Anna</b>")
        await come_in(ben, "Ben")
        for each in (olga, anna, ben):
            await each.wait_until_connected(3)
        roll = olga.page.locator("#roll .name")
        await expect(roll.filter(has_text="<b>Anna</b>")).to_have_count(1)
        await expect(roll.filter(has_text="Ben")).to_have_count(1)
        await expect(anna.page.locator("#invite-button")).to_be_hidden()
        queries: list[str] = []
        anna.page.on("websocket", lambda socket: queries.append(socket.url.partition("?")[2]))
        await anna.page.reload()
        await expect(anna.page.get_by_label("Your name")).to_have_value("<b>Anna</b>")
        await anna.click("join")
        await anna.wait_until_connected(3)
        assert queries == ["", f"room={ROOM}"]  # the call's socket names the room, for load balancers
        assert anna.problems == ben.problems == olga.problems == []


@pytest.mark.soak  # test_guest_moderation.py simulates revocations
async def test_revoking_an_invitation_rejects_new_guests_but_keeps_an_admitted_guest_in_the_call(
    meeting: Meeting,
) -> None:
    olga = await meeting.join("olga", "p2p", role="owner")
    await olga.wait_until_connected(1)
    address = await invited(olga, knocking=True)
    anna, ben = [await meeting.open(address, **PHONE) for _ in range(2)]
    await come_in(anna, "Anna")
    await expect(anna.page.locator("#problem")).to_contain_text("You have knocked")
    await olga.page.keyboard.press("Escape")
    await expect(olga.page.locator("#notice")).to_contain_text("Anna would like to come in")
    await olga.page.get_by_role("button", name="Not now").click()
    await expect(olga.page.locator("#notice")).not_to_contain_text("would like to come in")
    await olga.page.locator("#waiting li", has_text="Anna").get_by_role("button", name="Let in").click()
    await asyncio.gather(anna.wait_until_connected(2), olga.wait_until_connected(2))
    await olga.click("invite-button")
    await olga.page.get_by_role("button", name="Revoke this link").click()
    await expect(olga.page.locator("#invite-done")).to_contain_text("The link is revoked")
    await come_in(ben, "Ben")
    await expect(ben.page.locator("#problem")).to_contain_text("This invitation has been taken back.")
    await ben.page.reload()
    await expect(ben.page.locator("#problem")).to_contain_text("This invitation has been taken back.")
    await anna.wait_until_connected(2)


async def test_a_hosts_link_leaves_the_address_bar_and_the_host_chooses_the_lifetime_of_invitations(
    meeting: Meeting,
) -> None:
    node = await meeting.node(http={"admin_token": ADMIN_TOKEN})
    path = f"/v1/rooms/{ROOM}/invitations"
    code = (await node.ask(path, "POST", {"role": "moderator", "ttlS": None})).json["code"]
    host = await meeting.open(f"{node.http}/#{code}&mode=p2p")
    page, public_address = host.page, f"{node.http}/#room={ROOM}&mode=p2p"
    await expect(page).to_have_url(public_address)
    await page.reload()
    await come_in(host, "Hanna")
    await host.wait_until_connected(1)
    await page.evaluate(f"location.hash = '{code}'")
    await expect(page).to_have_url(public_address)

    links, field = {"7 days": await invited(host)}, page.locator("#invite-link")
    for choice in ("1 hour", "without limit", "7 days"):
        await page.get_by_label("The link lasts").select_option(label=choice)
        await expect(field).not_to_have_value("")
        assert links.setdefault(choice, await field.input_value()) == await field.input_value()
    ends = {f"{node.http}/#{made['code']}": made.get("until") for made in (await node.ask(path)).json["invitations"]}
    assert [ends[link] and round((ends[link] - time.time()) / 3600) for link in links.values()] == [168, 1, None]

    guest = await meeting.open(public_address)
    await guest.click("join")
    await expect(guest.page.locator("#problem")).to_contain_text("join link")
    await guest.page.goto(links["1 hour"])
    await expect(guest.page.get_by_label("Your name")).to_be_visible()
    await expect(guest.page.locator("#summary")).to_have_text(re.compile(f"Join .?{ROOM}"))
    assert guest.page.url == links["1 hour"]

    # On another day, the host's link gives another identity, which can still revoke the lasting link.
    await page.evaluate("sessionStorage.clear()")
    await page.goto("about:blank")
    await page.goto(f"{node.http}/#{code}&mode=p2p")
    await come_in(host, "Hanna")
    assert await invited(host) == links["7 days"]
    await page.get_by_label("The link lasts").select_option(label="without limit")
    await expect(field).to_have_value(links["without limit"])
    await host.click("invite-revoke")
    await expect(page.locator("#invite-done")).to_contain_text("revoked. Guests")
    assert links["without limit"][-len(code) :] not in str((await node.ask(path)).json)


@pytest.mark.soak
async def test_promoted_guest_reloads_the_meeting_page_of_a_locked_room_and_can_still_speak(meeting: Meeting) -> None:
    node = await meeting.node()
    olga = await meeting.bot("olga", role="owner")
    code = (await olga.call("createInvitation", role="observer"))["code"]
    anna = await meeting.open(f"{node.http}/#{code}")
    await come_in(anna, "Anna")
    room = node.node.plane.sessions.rooms[ROOM]
    await wait_until(lambda: len(room.participants) == 2)
    _, peer = room.participants
    await olga.call("setRole", peer=peer, role="presenter")
    await olga.call("lockRoom")
    await anna.page.reload()
    await anna.click("join")
    await wait_until(lambda: len(room.participants) == 2 and peer not in room.participants)
    assert [participant.role for participant in room.participants.values()] == ["owner", "presenter"]
    await expect(anna.page.locator("#microphone")).to_be_visible()
    await expect(anna.page.locator("#microphone")).to_be_enabled()


async def test_js_client_joins_a_room_with_only_an_invitation_code(meeting: Meeting) -> None:
    node = await meeting.node()
    olga = await meeting.join("olga", "p2p", role="owner")
    await olga.wait_until_connected(1)
    code = (await invited(olga)).partition("#")[2]
    apps = [await BrowserClient.load(olga.page, node.url) for _ in range(2)]
    for app in apps:
        assert await app.call_method("join", {"token": code, "name": "App"}) is None
        assert await app.evaluate("client.room.id") == ROOM
    assert len({await app.evaluate("client.you.identity") for app in apps}) == 2
    await olga.wait_until_connected(3)


async def test_a_single_use_invitation_keeps_the_guests_identity_on_reload_and_is_rejected_in_another_tab(
    meeting: Meeting,
) -> None:
    node = await meeting.node()
    olga = await meeting.bot("olga", role="owner")
    single = (await olga.call("createInvitation", uses=1))["code"]
    page = await meeting.page()
    app = await BrowserClient.load(page, node.url)
    assert await app.call_method("join", {"token": single}) is None
    identity = await app.evaluate("client.you.identity")
    other = await page.context.new_page()
    await other.goto(page.url)
    error = await (await BrowserClient.load(other, node.url)).call_method("join", {"token": single})
    assert (error["reason"], error["data"]["why"]) == ("invitation_over", "used")
    await page.reload()
    app = await BrowserClient.load(page, node.url)
    assert await app.call_method("join", {"token": single}) is None
    assert await app.evaluate("client.you.identity") == identity


@pytest.mark.soak
async def test_a_waiting_client_joins_after_the_room_opens_and_a_moderator_admits_it(meeting: Meeting) -> None:
    node = await meeting.node()
    rooms = node.node.plane.administration.prepared
    rooms.prepare(PrepareRoom(ROOM, opens_at=time.time() + 3600, lock=LockRoom("knock")))
    page = await meeting.page()
    anna = await BrowserClient.load(page, node.url)
    token = node.token("anna", room=ROOM)
    joined = asyncio.create_task(anna.call_method("join", {"room": ROOM, "token": token, "wait": True}))
    await anna.wait_for_state("waiting room_not_open")
    rooms.change(ROOM, ChangeRoomSettings(opens_at=None))
    olga = await meeting.bot("olga", role="owner")
    await anna.wait_for_state("waiting room_locked")
    await olga.call("admit", identity="anna")
    assert await joined is None
    assert [peer.identity for peer in olga.room.peers.values()] == ["anna"]


async def test_an_invited_guest_enters_a_name_requests_admission_and_is_admitted(meeting: Meeting) -> None:
    olga = await meeting.bot("olga", role="owner")
    invitation = await olga.call("createInvitation", knock=True)
    page = await meeting.page_with_element(token=invitation["code"], microphone="off", camera="off")
    await page.get_by_label("Your name").fill("Anna <b>")
    await page.get_by_role("button", name="Join").click()
    knock = await anext(event async for event in olga.events() if event.name == "peerKnocking")
    await expect(page.get_by_role("status")).to_have_text("Somebody inside has to let you in.")
    await olga.call("admit", identity=knock["identity"])
    await expect(page.locator("palaver-tile", has_text="Anna <b>")).to_be_visible()
    await expect(page.locator("palaver-tile", has_text="olga")).to_be_visible()
    (anna,) = olga.room.peers.values()
    assert (anna.identity, anna.name) == (knock["identity"], "Anna <b>")


async def test_lone_host_reloads_to_a_locked_room_with_its_chat_and_ends_the_meeting_by_leaving(
    meeting: Meeting,
) -> None:
    node = await meeting.node()
    olga = await meeting.join("olga", "p2p", role="owner", auto=False)
    await olga.click("join")
    await olga.wait_until_connected(1)
    await olga.click("chat-button")
    await olga.page.fill("#line", "Agenda")
    await olga.page.press("#line", "Enter")
    await expect(olga.page.locator("#messages li")).to_have_count(1)
    sessions = node.node.plane.sessions
    node.node.plane.administration.set_lock(sessions.rooms[ROOM], RoomLock("knock"), OPERATOR)

    async def strangers_refusal() -> str | None:
        await wait_until(lambda: not sessions.rooms, "the room has closed")
        async with connected_client(node.url) as eve:
            reply = await eve.ask("join", room=ROOM, token=node.token("eve"))
        return reply.get("error", {}).get("data", {}).get("reason")

    await olga.page.reload()
    assert await strangers_refusal() == "room_locked"
    await olga.click("join")
    await olga.wait_until_connected(1)
    await expect(olga.page.locator("#messages li")).to_contain_text("Agenda")
    await olga.click("leave")
    assert await strangers_refusal() is None
