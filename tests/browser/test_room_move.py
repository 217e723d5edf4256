"""The meeting page follows the admin API to another room, and receives only the tracks that the server leaves it."""

import asyncio

from playwright.async_api import expect

from harness.browsers.meeting_page import ROOM, Meeting, wait_for_mutual_video
from harness.clients.operator import ADMIN_TOKEN
from harness.suite.waiting import wait_until
from palaver.server import Admin


async def test_participants_moved_to_another_room_see_each_other_and_obey_admin_subscription_changes(
    meeting: Meeting,
) -> None:
    node = await meeting.node(http={"admin_token": ADMIN_TOKEN})
    admin, rooms = Admin(node.http, ADMIN_TOKEN), node.node.plane.sessions.rooms
    anna, ben = await meeting.two_participants()
    for page in (anna, ben):
        await asyncio.to_thread(admin.move, ROOM, rooms[ROOM].peer_of[page.identity], "shed")
        await expect(page.page.locator("#room-name")).to_have_text("shed")
    await wait_until(lambda: [len(person.consumers) for person in rooms["shed"].participants.values()] == [2, 2])
    await wait_for_mutual_video(anna, ben)

    viewer = rooms["shed"].participants[rooms["shed"].peer_of["anna"]]
    camera = [consumer.source.id for consumer in viewer.consumers.values() if consumer.kind == "video"]
    await asyncio.to_thread(admin.assign, "shed", viewer.peer, unsubscribe=camera)
    await wait_until(lambda: [consumer.kind for consumer in viewer.consumers.values()] == ["audio"])
    await asyncio.to_thread(admin.assign, "shed", viewer.peer, subscribe=camera)
    await wait_until(lambda: len(viewer.consumers) == 2)
    await anna.wait_for_video("ben")
