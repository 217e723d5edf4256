"""Replay of LiveKit Meet 0.2.0 (6da2b8e): a call with chat, and a recording to S3.

Its room is the percent-encoded path of the page, and its identities begin with the typed names. It receives no webhooks.
"""

import json
from pathlib import Path
from urllib.parse import quote

import pytest

from harness.browsers.browser import chromium, chromium_path, headless_shell_path
from harness.livekit.client import HERE, javascript_client, process_client
from harness.livekit.scenarios import livekit_url
from harness.livekit.server_sdks import http_url
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import installed
from harness.rtc.mp4 import Mp4, needs_fonts
from harness.services.object_store import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore, needs_store
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

pytestmark = [needs_fonts, needs_store, pytest.mark.skipif(chromium_path() is None, reason="needs Chromium")]

ROOM = quote("еженедельная-встреча-отдела-продаж")
BENGALI_NAME = "\u09ae\u09be\u09df\u09be"
"""Name as a Bengali keyboard types it, which is not in NFC."""
MAYA, BEN = f"{BENGALI_NAME}__k3x9", "Ben__7qpa"
ROOM_OPTIONS = """globalThis.createRoom = ({ Room, VideoPresets: { h216, h540 } }) => globalThis.room = new Room({
    publishDefaults: { videoCodec: "vp9", videoSimulcastLayers: [h540, h216], red: true, dtx: false } });"""


async def test_people_with_any_names_talk_chat_and_record(tmp_path: Path) -> None:
    installed("", HERE)
    with ObjectStore(tmp_path / "store").running() as store:
        recording = {"folder": str(tmp_path / "recordings"), "s3_allowed_endpoints": (store.url,)}
        async with (
            running_node(doors={"livekit": True}, recording=recording) as node,
            process_client(["node", HERE / "meet_server.mjs", http_url(node), KEY_ID, SECRET], False) as server,
        ):

            async def has_status(status: str) -> bool:
                (current,) = await server.run("statuses", ROOM)
                assert current != "EGRESS_FAILED"
                return current == status

            async with (
                chromium(headless_shell_path()) as browser,
                javascript_client(browser, scripts=[ROOM_OPTIONS]) as maya,
                javascript_client(browser, scripts=[ROOM_OPTIONS]) as ben,
            ):
                for client, identity in (maya, MAYA), (ben, BEN):
                    token = await server.run("token", ROOM, identity, identity.partition("__")[0])
                    await client.join(livekit_url(node), token, adaptiveStream=True, dynacast=True)
                    await client.run("show")
                    await client.run("speak")
                await ben.receives(MAYA, "video", "audio")
                await maya.receives(BEN, "video", "audio")
                await maya.run("text", "Hello", [])
                await ben.until(lambda state: state["messages"] == [[MAYA, "text", "Hello"]], "reads the chat")

                assert await server.run("statuses", ROOM) == []
                key = f"2026-05-04T09:30:00.000Z-{ROOM}.mp4"
                s3 = {"endpoint": store.url, "accessKey": ACCESS_KEY, "secret": SECRET_KEY, "bucket": BUCKET}
                id = await server.run("record", ROOM, key, s3 | {"region": "us-east-1"})
                await wait_until(lambda: has_status("EGRESS_ACTIVE"), "the recording runs")
                await ben.page.wait_for_function("room.isRecording")
                folder = tmp_path / "recordings" / id.removeprefix("EG_")
                await wait_until(lambda: recorded_cameras(folder) == {MAYA, BEN}, "both cameras are recorded")
                await server.run("stop", id)
                await ben.page.wait_for_function("!room.isRecording")
            await wait_until(lambda: has_status("EGRESS_COMPLETE"), "the file is uploaded", 2 * TIMEOUT_SECONDS)
        (tmp_path / "call.mp4").write_bytes(store.read(key))
    video = Mp4(tmp_path / "call.mp4")
    assert sorted(video.codecs) == ["aac", "h264"]
    colors = video.picture(video.seconds / 2)
    assert (colors.max(axis=2) - colors.min(axis=2) > 100).mean() > 0.02, "the picture has no camera's color"


def recorded_cameras(folder: Path) -> set[str]:
    index = folder / "recording.json"
    return (
        {file["identity"] for file in json.loads(index.read_text())["files"] if file["codec"]}
        if index.exists()
        else set()
    )
