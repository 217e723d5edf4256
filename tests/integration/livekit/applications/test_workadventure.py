"""A recorded meeting as WorkAdventure (f03bc68) holds it: names with the map's URL, thumbnails, and a webhook per recording."""

import json
from pathlib import Path
from urllib.parse import urlencode

import pytest
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.browsers.browser import chromium, chromium_path
from harness.livekit.client import javascript_client
from harness.livekit.server_sdks import ServerRefused, javascript_server
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID
from harness.programs.npm import needs_npm
from harness.rtc.mp4 import Mp4
from harness.services.object_store import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore, needs_store
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.recording.recording_folder import read_index

MAP = "https://play.example.org/_/global/maps.example.org/" + "headquarters/" * 5 + "office.tmj"
ROOM, ADA, BEN = f"localWorld.{MAP}#17#1772460005007", f"{MAP}_1", f"{MAP}_2"
VIDEO, THUMBNAIL = (f"ada@example.org/{kind}-2026-03-02T14:00:05" for kind in ("recording", "thumbnail"))
QUERY = {"space": ROOM, "recordingSessionId": "7d1c"}
GRANTS = {"room": ROOM, "roomJoin": True, "canPublish": True, "canSubscribe": True}
SOURCES = {"canPublishSources": ["camera", "microphone", "screen_share", "screen_share_audio"]}
CAMERA = {"videoCodec": "vp9", "simulcast": True, "backupCodec": {"codec": "vp8"}, "backupCodecPolicy": 1}


@pytest.mark.soak  # test_livekit_meet.py records a call, and test_livekit_egress.py has images and webhooks
@needs_npm
@needs_store
@pytest.mark.skipif(chromium_path() is None, reason="needs Chromium: apt-get install chromium")
async def test_workadventure_records_a_meeting_with_thumbnails_and_learns_of_its_start_and_end(tmp_path: Path) -> None:
    requests = []

    async def receive(request: web.Request) -> web.Response:
        requests.append((dict(request.query), await request.text(), request.headers["Authorization"]))
        return web.Response(status=204)

    with ObjectStore(tmp_path / "store").running() as store:
        async with (
            serve_application(web.post("/livekit/egress/webhook", receive)) as play,
            running_node(
                doors={"livekit": True},
                recording={"folder": str(tmp_path / "calls"), "s3_allowed_endpoints": (store.url,)},
                webhooks={"egress_allowed_urls": (f"{play}/livekit/egress/webhook",)},
            ) as node,
            javascript_server(node) as call,
        ):
            assert await call("listRooms", [ROOM]) == []
            await call("createRoom", {"name": ROOM})
            async with chromium() as browser, javascript_client(browser) as ada, javascript_client(browser) as ben:
                for client, identity in (ada, ADA), (ben, BEN):
                    profile = {"identity": identity, "name": "Woka", "metadata": json.dumps({"userId": identity})}
                    token = await call("createToken", profile, "", GRANTS | SOURCES, {})
                    await client.join(
                        node.url.removesuffix("/v1"), token, autoSubscribe=False, adaptiveStream=True, dynacast=True
                    )
                await ada.run("publishCamera", CAMERA)
                await ada.run("speak")
                await ben.until(lambda state: len(state["participants"][ADA]["tracks"]) == 2, "Ada has published")
                await ben.run("subscribeTo", ADA)
                await ben.receives(ADA, "audio", "video")

                s3 = {"endpoint": store.url, "bucket": BUCKET, "accessKey": ACCESS_KEY, "secret": SECRET_KEY}
                s3 |= {"region": "us-east-1", "forcePathStyle": True}
                file = {"fileType": "MP4", "filepath": VIDEO, "disableManifest": True, "s3": s3}
                images = {"captureInterval": 10, "width": 320, "height": 180, "filenamePrefix": THUMBNAIL, "s3": s3}
                webhook = {"url": f"{play}/livekit/egress/webhook?{urlencode(QUERY)}", "signingKey": KEY_ID}
                id = (await call("startEgress", ROOM, file, images, {"layout": "grid", "webhooks": [webhook]}))[
                    "egressId"
                ]
                folder = tmp_path / "calls" / id.removeprefix("EG_")
                await wait_until((folder / "recording.json").exists, "the recorder has joined")
                await wait_until(
                    lambda: any(file.codec and file.seconds > 1 for file in read_index(folder).files),
                    "video is recorded",
                )
                await call("stopEgress", id)
            await call("deleteRoom", ROOM)
            await wait_until(lambda: "egress_ended" in requests[-1][1], "the recording has ended", 2 * TIMEOUT_SECONDS)
            events = [await call("receive", body, signature) for _, body, signature in requests]
            with pytest.raises(ServerRefused, match="failed_precondition"):
                await call("stopEgress", id)

        assert all(query == QUERY and SECRET_KEY not in body for query, body, _ in requests)
        assert [event["event"] for event in events if event["event"] != "egress_updated"] == [
            "egress_started",
            "egress_ended",
        ]
        info = events[-1]["egressInfo"]
        assert (info["egressId"], info["roomName"], info["status"]) == (id, ROOM, "EGRESS_COMPLETE")
        (result,) = info["imageResults"]
        keys = [
            entry["Key"] for entry in store.client.list_objects_v2(Bucket=BUCKET, Prefix="ada@example.org/")["Contents"]
        ]
        assert result["filenamePrefix"] == THUMBNAIL
        assert keys == [f"{VIDEO}.mp4", *(f"{THUMBNAIL}_{index:05}.jpeg" for index in range(int(result["imageCount"])))]
        assert store.client.head_object(Bucket=BUCKET, Key=keys[1])["ContentType"] == "image/jpeg"
        (tmp_path / "video.mp4").write_bytes(store.read(keys[0]))
        (tmp_path / "thumbnail.jpeg").write_bytes(store.read(keys[1]))

    video, thumbnail = Mp4(tmp_path / "video.mp4"), Mp4(tmp_path / "thumbnail.jpeg")
    assert video.audible_seconds(440) > 0.5 and thumbnail.size == (320, 180)
    for picture in video.picture(video.seconds - 0.5), thumbnail.picture(0):
        assert (picture.max(axis=2) - picture.min(axis=2) > 100).mean() > 0.2, "the camera's colors are visible"
