"""Calls as La Suite Meet 1.27.0 makes them: its backend's tokens and API calls, its page, and its subtitle agent."""

import asyncio
import json
import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from livekit import api

from harness.apps.webhook_receiver import WebhookReceiver, webhook_receiver
from harness.browsers.browser import chromium
from harness.livekit.agent_calls import AGENT_TIMEOUT_SECONDS
from harness.livekit.agent_tones import HERTZ
from harness.livekit.agent_workers import sdk_worker
from harness.livekit.client import PageClient, javascript_client
from harness.livekit.scenarios import livekit_url
from harness.livekit.server_sdks import http_url
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import needs_npm
from harness.rtc.mp4 import Mp4, needs_fonts
from harness.services.object_store import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore, needs_store
from harness.suite.waiting import wait_until

pytestmark = needs_npm

ROOM = "6f1c0a52-3b7e-4d19-9c55-0e8a7d2b41f3"
AGENT = "multi-user-transcriber"
SOURCES = ["camera", "microphone", "screen_share", "screen_share_audio"]
CLIENT = """
globalThis.createRoom = ({ Room, RoomEvent, Track }) => {
  globalThis.room = new Room({ publishDefaults: { videoCodec: "vp9" } });
  globalThis.subtitles = [];
  room.on(RoomEvent.TranscriptionReceived, (segments, speaker) =>
    subtitles.push(...segments.map(({ text }) => [speaker?.name, text])));
  globalThis.hum = async (frequency) => {
    const context = new AudioContext();
    const output = context.createMediaStreamDestination();
    globalThis.tone = new OscillatorNode(context, { frequency });
    tone.connect(new GainNode(context, { gain: 0.3 })).connect(output);
    tone.start();
    // Opus would take a steady tone for background noise, and stop sending.
    await room.localParticipant.publishTrack(output.stream.getAudioTracks()[0], { source: Track.Source.Microphone, dtx: false });
  };
  return room;
};
"""


@dataclass
class Meeting:
    """Call in which the host hums the word "one" and the guest "two"."""

    url: str
    backend: api.LiveKitAPI
    webhooks: WebhookReceiver
    host: PageClient
    guest: PageClient

    async def wait_for_webhook(self, name: str) -> dict[str, Any]:
        await wait_until(lambda: name in [event["event"] for event in self.webhooks.taken], name, AGENT_TIMEOUT_SECONDS)
        return next(event for event in self.webhooks.taken if event["event"] == name)

    async def wait_for_subtitle(self, speaker: str, word: str) -> None:
        for client in self.host, self.guest:
            await client.page.wait_for_function(
                "([speaker, word]) => subtitles.some(([name, text]) => name === speaker && text.includes(word))",
                arg=[speaker, word],
                polling=200,
                timeout=1000 * AGENT_TIMEOUT_SECONDS,
            )


def token_for(identity: str) -> str:
    is_host = identity == "host"
    grants = api.VideoGrants(
        room=ROOM, room_join=True, room_admin=is_host, can_publish_sources=SOURCES, can_update_own_metadata=False
    )
    token = api.AccessToken(KEY_ID, SECRET).with_identity(identity).with_name(identity.title()).with_grants(grants)
    return token.with_attributes({"color": "hsl(20, 60%, 40%)", "is_authenticated": json.dumps(is_host)}).to_jwt()


@asynccontextmanager
async def running_meeting(**settings: Any) -> AsyncIterator[Meeting]:
    async with (
        webhook_receiver() as webhooks,
        running_node(
            doors={"livekit": True}, webhooks={"urls": (webhooks.url,), "key": KEY_ID, "format": "livekit"}, **settings
        ) as node,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as backend,
        chromium() as browser,
        javascript_client(browser, scripts=[CLIENT]) as host,
        javascript_client(browser, scripts=[CLIENT]) as guest,
    ):
        webhooks.statuses["room_started"] = 500  # the answer for a room that is not in the backend's database
        for client, identity, word in (host, "host", "one"), (guest, "guest", "two"):
            await client.join(livekit_url(node), token_for(identity), adaptiveStream=True, dynacast=True)
            await client.page.evaluate("(hertz) => hum(hertz)", HERTZ[word])
        yield Meeting(livekit_url(node), backend, webhooks, host, guest)


@pytest.mark.soak  # test_livekit_meet.py has an application in CI
async def test_la_suite_host_is_told_of_the_lobby_and_moderates_a_guest() -> None:
    async with running_meeting() as meeting:
        rooms, host, guest = meeting.backend.room, meeting.host, meeting.guest
        await guest.run("show")
        await host.receives("guest", "video", "audio")

        assert (await rooms.list_rooms(api.ListRoomsRequest(names=[ROOM]))).rooms
        knock = json.dumps({"type": "participantWaiting"})
        await rooms.send_data(api.SendDataRequest(room=ROOM, data=knock.encode(), kind="RELIABLE"))
        await host.until(lambda state: state["messages"] == [["", "", knock]], "is told of the lobby")
        await rooms.update_room_metadata(
            api.UpdateRoomMetadataRequest(room=ROOM, metadata='{"access_level": "trusted"}')
        )
        await guest.page.wait_for_function("room.metadata?.includes('trusted')")

        target = {"room": ROOM, "identity": "guest"}
        await rooms.update_participant(
            api.UpdateParticipantRequest(**target, metadata="null", attributes={"handRaisedAt": "1"})
        )
        await host.until(lambda state: "handRaisedAt" in state["participants"]["guest"]["attributes"], "sees the hand")
        tracks = (await rooms.get_participant(api.RoomParticipantIdentity(**target))).tracks
        (microphone,) = (track.sid for track in tracks if track.source == api.TrackSource.MICROPHONE)
        await rooms.mute_published_track(api.MuteRoomTrackRequest(**target, track_sid=microphone, muted=True))
        permission = api.ParticipantPermission(
            can_subscribe=True, can_publish=True, can_publish_data=True, can_publish_sources=["MICROPHONE"]
        )
        await rooms.update_participant(api.UpdateParticipantRequest(**target, metadata="null", permission=permission))
        for client in host, guest:
            await client.until(
                lambda state: state["participants"]["guest"]["tracks"] == {"microphone": False}, "is muted"
            )
        await rooms.remove_participant(api.RoomParticipantIdentity(**target))
        await guest.until(lambda state: state["log"] == ["disconnected PARTICIPANT_REMOVED"], "is removed")


@pytest.mark.soak
@pytest.mark.default_timeouts
@pytest.mark.timeout(1200)  # the first run installs the SDK
async def test_la_suite_subtitles_come_from_one_hidden_agent_and_continue_after_its_crash() -> None:
    async with (
        running_meeting(agents={"connect_seconds": 120.0, "silent_seconds": 10.0}) as meeting,  # for a busy machine
        sdk_worker(meeting.url, AGENT, program="subtitle_agent.py"),
    ):
        dispatches, press = meeting.backend.agent_dispatch, api.CreateAgentDispatchRequest(agent_name=AGENT, room=ROOM)
        first = await dispatches.create_dispatch(press)
        await meeting.wait_for_subtitle("Host", "one")
        await meeting.wait_for_subtitle("Guest", "two")
        assert (await meeting.host.run("state"))["participants"].keys() == {"host", "guest"}

        async def has_only_first_job() -> bool:
            return [dispatch.id for dispatch in await dispatches.list_dispatch(ROOM)] == [first.id]

        await dispatches.create_dispatch(press)
        await wait_until(has_only_first_job, "the worker rejects the second job")

        agent = await meeting.backend.room.get_participant(
            api.RoomParticipantIdentity(room=ROOM, identity=f"{AGENT}-{ROOM}")
        )
        os.kill(int(agent.attributes["pid"]), signal.SIGKILL)
        await meeting.guest.page.evaluate("(hertz) => tone.frequency.value = hertz", HERTZ["three"])
        await meeting.wait_for_subtitle("Guest", "three")


@needs_fonts
@needs_store
@pytest.mark.soak
@pytest.mark.timeout(600)
async def test_la_suite_video_recording_reaches_its_bucket_and_a_refused_webhook_blocks_no_other(
    tmp_path: Path,
) -> None:
    with ObjectStore(tmp_path / "store").running() as store:
        folder = tmp_path / "recordings"
        async with running_meeting(recording={"folder": str(folder), "s3_allowed_endpoints": (store.url,)}) as meeting:
            await meeting.host.run("show")
            bucket = api.S3Upload(
                endpoint=store.url, bucket=BUCKET, access_key=ACCESS_KEY, secret=SECRET_KEY, force_path_style=True
            )
            output = api.EncodedFileOutput(file_type=api.MP4, filepath="recordings/1.mp4", s3=bucket)
            request = api.RoomCompositeEgressRequest(room_name=ROOM, layout="speaker-light", file_outputs=[output])
            # The backend's settings RECORDING_ENCODING_*, with a small picture to save time.
            request.advanced.MergeFrom(api.EncodingOptions(width=320, height=180, framerate=10, key_frame_interval=4))
            id = (await meeting.backend.egress.start_room_composite_egress(request)).egress_id
            assert (await meeting.wait_for_webhook("egress_updated"))["egressInfo"]["status"] == "EGRESS_ACTIVE"
            await meeting.guest.page.wait_for_function("room.isRecording")
            index = folder / id.removeprefix("EG_") / "recording.json"
            await wait_until(
                lambda: index.exists() and any(file["codec"] for file in json.loads(index.read_text())["files"]),
                "the camera has a file",
            )
            for _ in range(4):
                await meeting.guest.receives("host", "video")
            stopped = await meeting.backend.egress.stop_egress(api.StopEgressRequest(egress_id=id))
            assert stopped.status == api.EGRESS_ENDING  # the backend takes any other status for a failure
            await meeting.host.page.close()
            ended = (await meeting.wait_for_webhook("egress_ended"))["egressInfo"]
            assert (ended["egressId"], ended["status"]) == (id, "EGRESS_COMPLETE")
            await meeting.backend.room.delete_room(api.DeleteRoomRequest(room=ROOM))
            await meeting.wait_for_webhook("room_finished")  # upon which the backend empties the lobby
            assert {event["event"] for event in meeting.webhooks.refused} == {"room_started"}
        (tmp_path / "1.mp4").write_bytes(await asyncio.to_thread(store.read, output.filepath))
    video = Mp4(tmp_path / "1.mp4")
    assert video.audible_seconds(HERTZ["one"]) and video.audible_seconds(HERTZ["two"])
    picture = video.picture(video.seconds - 0.5)
    assert (picture.max(axis=2) - picture.min(axis=2) > 150).mean() > 0.01, "only the camera has saturated colors"
