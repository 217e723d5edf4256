"""Voice channels as Stoat 0.15.1 (99b3ea1) runs them: its member list comes from webhooks, and its tokens last 10 s."""

import json

import pytest
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.browsers.browser import chromium, chromium_path
from harness.livekit.client import javascript_client, python_client
from harness.livekit.server_sdks import python_server, rust_server
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID
from harness.programs.npm import needs_npm
from harness.suite.waiting import wait_until

CHANNEL = "01JH4Z0V6T3Q8M2K5N7P9R1S0C"
ADA, BEN, DELETED = (f"01JH4Z0V6T3Q8M2K5N7P9R1S0{letter}" for letter in "ABD")


class Backend:
    """Chat server that answers 500 to webhooks without the room's metadata, and to tracks of an unknown user."""

    def __init__(self):
        self.call = None
        self.members = {}
        """Sources of each member's tracks, with their size."""
        self.calls_started = 0
        self.rooms = set()

    async def admit(self, user):
        grants = {"roomJoin": True, "room": CHANNEL, "canPublish": True, "canSubscribe": True, "canPublishData": False}
        grants["canPublishSources"] = ["microphone", "camera", "screen_share", "screen_share_audio"]
        profile = {"identity": user, "name": "user#0042", "metadata": json.dumps({"_id": user}), "attributes": {}}
        token = await self.call("createToken", profile | {"ttl": 10}, "", grants, {})
        await self.call("createRoom", {"name": CHANNEL, "emptyTimeout": 300, "metadata": '{"server":null}'})
        return token

    async def set_may_speak(self, user, may_speak):
        permission = {"canSubscribe": True, "canPublish": may_speak, "canPublishData": may_speak}
        await self.call("updateParticipant", CHANNEL, user, {"permission": permission})

    async def receive(self, request):
        event = await self.call("receive", await request.text(), request.headers["Authorization"])
        user, track = event.get("participant", {}).get("identity"), event.get("track")
        if "metadata" not in event["room"] or (track and user == DELETED):
            return web.Response(status=500)
        match event["event"]:
            case "room_started":
                self.rooms.add(event["room"]["sid"])
            case "participant_joined":
                self.calls_started += len(await self.call("listParticipants", CHANNEL)) == 1
                self.members[user] = {}
            case "participant_left":
                del self.members[user]
            case "track_published":
                self.members[user][track["source"]] = (track.get("width"), track.get("height"))
            case "track_unpublished":
                del self.members[user][track["source"]]
            case "room_finished":
                self.rooms.remove(event["room"]["sid"])
        return web.Response(status=204)

    async def shows(self, members):
        await wait_until(lambda: self.members == members, lambda: f"{members} in {self.members}")


@pytest.mark.soak  # test_livekit_webhooks.py has the webhooks, and test_livekit_python.py the moderation
@needs_npm
@pytest.mark.skipif(chromium_path() is None, reason="needs Chromium: apt-get install chromium")
@pytest.mark.parametrize("server", [python_server, rust_server])
async def test_stoat_voice_channel_keeps_its_member_list_and_moderation(server):
    backend = Backend()
    async with (
        serve_application(web.post("/worldwide", backend.receive)) as address,
        running_node(
            doors={"livekit": True}, webhooks={"urls": (f"{address}/worldwide",), "key": KEY_ID, "format": "livekit"}
        ) as node,
        server(node) as backend.call,
        chromium() as browser,
        javascript_client(browser) as ada,
        javascript_client(browser) as deleted,
        python_client() as ben,
    ):
        url = node.url.removesuffix("/v1")
        await deleted.join(url, await backend.admit(DELETED))
        await backend.shows({DELETED: {}})
        await deleted.run("speak")
        token = await backend.admit(ADA)
        await deleted.run("leave")  # between Ada's CreateRoom and her join
        await ada.join(url, token)
        await backend.shows({ADA: {}})

        await ben.join(url, await backend.admit(BEN))
        await ada.run("show")
        await ada.run("speak")
        await ben.hears(ADA)
        await ben.sees_height(ADA, 90)
        # Stoat removes a member whose video has no permitted size.
        await backend.shows({ADA: {"CAMERA": (160, 90), "MICROPHONE": (None, None)}, BEN: {}})
        assert backend.calls_started == 2

        await backend.set_may_speak(ADA, False)
        await backend.shows({ADA: {}, BEN: {}})
        await backend.set_may_speak(ADA, True)
        await ada.until(lambda state: state["canPublish"], "may speak again")
        await ada.run("speak")
        await backend.shows({ADA: {"MICROPHONE": (None, None)}, BEN: {}})
        await ben.hears(ADA)

        await backend.call("removeParticipant", CHANNEL, ADA)
        await ada.until(lambda state: state["log"] == ["disconnected PARTICIPANT_REMOVED"], "is removed")
        await backend.shows({BEN: {}})
        await backend.call("deleteRoom", CHANNEL)
        await wait_until(lambda: not backend.rooms, "the room has finished")
        assert backend.members == {}
