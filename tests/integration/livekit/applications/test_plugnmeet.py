"""A meeting as plugNmeet 2.4.0 (ff3c4ac) holds it, without SIP and RTMP: a join opens the room, and `room_finished` ends it."""

from datetime import timedelta
from pathlib import Path

import pytest
from livekit import api

from harness.apps.webhook_receiver import webhook_receiver
from harness.browsers.browser import chromium
from harness.livekit.client import javascript_client, python_client
from harness.livekit.server_sdks import http_url, python_server
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import needs_npm
from harness.rtc.encoder import encoder
from harness.suite.waiting import wait_until

ROOM = "room01"
CLIENT = """
globalThis.createRoom = ({ Room, VideoPresets: { h90, h180, h360 } }) =>
  new Room({ publishDefaults: { videoCodec: "vp8", videoSimulcastLayers: [h90, h180, h360], stopMicTrackOnMute: true } });
"""


def token_for(user: str, **grants: bool) -> str:
    token = api.AccessToken(KEY_ID, SECRET).with_identity(user).with_name(user.title()).with_ttl(timedelta(minutes=10))
    return token.with_grants(api.VideoGrants(room_join=True, room=ROOM, **grants)).to_jwt()


@pytest.mark.soak  # test_livekit_python.py has the server's requests, and test_livekit_meet.py an application
@needs_npm
async def test_plugnmeet_meeting_outlasts_a_reload_and_obeys_its_server(tmp_path: Path) -> None:
    async with (
        webhook_receiver() as server,
        running_node(
            doors={"livekit": True},
            rooms={"remote_unmute": True},
            webhooks={"urls": (server.url,), "key": KEY_ID, "format": "livekit"},
        ) as node,
        python_server(node) as call,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as livekit,
        chromium() as browser,
        javascript_client(browser, scripts=[CLIENT]) as host,
        python_client() as transcriber,
    ):

        def events(name: str) -> list[dict]:
            return [event for event in server.taken if event["event"] == name]

        url = node.url.removesuffix("/v1")
        async with javascript_client(browser, scripts=[CLIENT]) as first_page:
            await first_page.join(url, token_for("host", room_admin=True))
            await first_page.page.reload()
            await wait_until(lambda: events("participant_left"), "the reload has emptied the room")
        await host.join(url, token_for("host", room_admin=True), adaptiveStream=True, dynacast=True)
        await host.run("speak")
        await transcriber.join(url, token_for("transcriber", hidden=True))
        await transcriber.hears("host")
        assert [*(await host.run("state"))["participants"]] == ["host"]

        (microphone,) = (await call("getParticipant", ROOM, "host"))["tracks"]
        await call("mutePublishedTrack", ROOM, "host", microphone["sid"], True)
        for client in host, transcriber:
            await client.until(
                lambda state: not state["participants"]["host"]["tracks"]["microphone"], "shows the mute"
            )
        await call("mutePublishedTrack", ROOM, "host", microphone["sid"], False)
        await transcriber.until(lambda state: state["participants"]["host"]["tracks"]["microphone"], "shows the unmute")
        await transcriber.hears("host")
        await call("removeParticipant", ROOM, "transcriber")
        await transcriber.until(lambda state: state["log"] == ["disconnected PARTICIPANT_REMOVED"], "is removed")

        stream = {"name": f"{ROOM}:1", "room_name": ROOM, "participant_identity": "stream", "participant_name": "OBS"}
        ingress = await livekit.ingress.create_ingress(api.CreateIngressRequest(input_type="WHIP_INPUT", **stream))
        async with encoder(ingress.url, ingress.stream_key, tmp_path):
            await host.receives("stream", "audio")
            assert [user["name"] for user in await call("listParticipants", ROOM)].count("OBS") == 1

        assert (len(events("room_started")), events("room_finished")) == (1, [])
        await call("deleteRoom", ROOM)
        await host.until(lambda state: state["log"] == ["disconnected ROOM_DELETED"], "sees the end")
        await wait_until(lambda: events("room_finished"), "the server learns of the end")
