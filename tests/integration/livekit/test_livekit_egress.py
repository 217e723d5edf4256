"""The record button of a LiveKit application gives an MP4 file of the room, through LiveKit's released SDKs."""

import asyncio
import json
import os
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from itertools import groupby, pairwise
from pathlib import Path
from typing import Any

import av
import msgspec
import pytest
from aiohttp import web
from aiortc import RTCDtlsTransport
from aiortc.rtp import RtpPacket, is_rtcp
from livekit import api

from harness.apps.web_app import serve_application
from harness.apps.webhook_receiver import webhook_receiver
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.livekit.client import python_client
from harness.livekit.server_api import call_api, owner_and_other, server_token, two_nodes
from harness.livekit.server_sdks import http_url
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.media import LOOPBACK
from harness.rtc.mp4 import BLUE, GREEN, RED, Mp4, needs_fonts
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import TestTone, connect
from palaver.features.recording.state import requested_id
from palaver.protocol.mixes import Mix, Mp4Options
from palaver.recording.recording_folder import read_index
from palaver.rtc import fanout
from palaver.server import Admin, AdminError

YELLOW = 220, 220, 20
SMALL = api.EncodingOptions(width=320, height=180, framerate=10)
MEDIA = {"engine": "native", "port": 0}


@asynccontextmanager
async def egress_client(node: RunningNode) -> AsyncIterator[Any]:
    async with api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as client:
        yield client.egress


def composite(filepath: str = "", **fields: Any) -> api.RoomCompositeEgressRequest:
    outputs = [api.EncodedFileOutput(filepath=filepath)]
    return api.RoomCompositeEgressRequest(room_name="room", file_outputs=outputs, **fields)


async def wait_for(egress: Any, id: str, condition: Callable[[api.EgressInfo], bool]) -> api.EgressInfo:
    """Poll an egress as an application does, until a condition holds."""
    async with asyncio.timeout(2 * TIMEOUT_SECONDS):
        while True:
            (info,) = (await egress.list_egress(api.ListEgressRequest(egress_id=id))).items
            if condition(info):
                return info
            await asyncio.sleep(0.1)


def has_ended(info: api.EgressInfo) -> bool:
    return info.status >= api.EGRESS_COMPLETE


@needs_fonts
async def test_livekit_egress_writes_an_mp4_with_the_audio_and_video_of_all_publishers(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The cameras use every codec of LiveKit's SDKs. A third participant's microphone is end-to-end encrypted."""
    events: list[api.WebhookEvent] = []
    receiver = api.WebhookReceiver(api.TokenVerifier(KEY_ID, SECRET))

    async def receive(request: web.Request) -> web.Response:
        event = receiver.receive(await request.text(), request.headers["Authorization"])
        if event.HasField("egress_info"):
            events.append(event)
        return web.Response()

    async with (
        serve_application(web.post("/hook", receive)) as application,
        running_node(
            doors={"livekit": True},
            media=MEDIA,
            recording={"folder": str(tmp_path)},
            webhooks={"urls": (f"{application}/hook",), "key": KEY_ID, "format": "livekit"},
        ) as node,
        python_client() as alice,
        python_client() as bob,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server,
    ):
        for name, client, hertz in ("alice", alice, 400), ("bob", bob, 1000):
            await client.join(node.url.removesuffix("/v1"), node.token(name, "room"))
            await client.run("speak", 10_000, hertz)
        for client, color, codec in (
            (alice, RED, None),
            (bob, BLUE, "H264"),
            (alice, GREEN, "VP9"),
            (bob, YELLOW, "AV1"),
        ):
            await client.run("show", color, codec)
        async with joined_client(node, "carol") as carol:
            await carol.call("createProducer", id="m", transport="t", kind="audio", source="microphone", encrypted=True)
            started = await server.egress.start_room_composite_egress(
                composite("calls/{room_name}-{room_id}", layout="grid", advanced=SMALL)
            )
            folder = tmp_path / started.egress_id.removeprefix("EG_")
            await wait_for(server.egress, started.egress_id, lambda info: info.status == api.EGRESS_ACTIVE)
            (room,) = (await server.room.list_rooms(api.ListRoomsRequest())).rooms
            assert (room.active_recording, room.sid) == (True, started.room_id)

            def has_four_videos() -> bool:
                index = folder / "recording.json"
                return (
                    index.exists() and sum(bool(file["codec"]) for file in json.loads(index.read_text())["files"]) >= 4
                )

            await wait_until(has_four_videos, "each camera has a file")
            codecs = {file["codec"] for file in json.loads((folder / "recording.json").read_text())["files"]}
            await wait_for(server.egress, started.egress_id, lambda info: "carol" in info.details)
            stopped = await server.egress.stop_egress(api.StopEgressRequest(egress_id=started.egress_id))
        await server.room.delete_room(api.DeleteRoomRequest(room="room"))
        info = await wait_for(server.egress, started.egress_id, has_ended)
        await wait_until(lambda: events[-1].event == "egress_ended", "all webhooks have arrived")

    assert (started.status, stopped.status) == (api.EGRESS_STARTING, api.EGRESS_ENDING)
    assert (info.status, info.error) == (api.EGRESS_COMPLETE, "")
    missing = "carol's microphone is end-to-end encrypted and cannot be recorded"
    assert info.details.partition("; gap of")[0] == missing  # a busy machine delays the recorder
    assert (api.EGRESS_ACTIVE, missing) in [(event.egress_info.status, event.egress_info.details) for event in events]
    assert missing in [getattr(record, "why", "") for record in caplog.records]
    assert [state for state, _ in groupby((event.event, event.egress_info.status) for event in events)] == [
        ("egress_started", api.EGRESS_STARTING),
        ("egress_updated", api.EGRESS_ACTIVE),
        ("egress_updated", api.EGRESS_ENDING),
        ("egress_ended", api.EGRESS_COMPLETE),
    ]
    assert events[-1].egress_info == info
    (file,) = info.file_results
    mp4 = Mp4(tmp_path / "calls" / f"room-{room.sid}.mp4")
    assert (file.location, file.size) == (str(mp4.path), mp4.path.stat().st_size)
    assert info.started_at < file.started_at < file.ended_at and info.started_at < info.ended_at
    assert file.duration / 1e9 == pytest.approx(mp4.seconds, abs=0.1)
    assert (mp4.codecs, mp4.size) == (["h264", "aac"], (320, 180))
    assert codecs >= {"VP8", "H264", "VP9", "AV1"}
    assert min(mp4.share(color, mp4.seconds - 0.5) for color in (RED, BLUE, GREEN, YELLOW)) > 0.15
    volumes = {hertz: mp4.volume(hertz, 0, mp4.seconds) for hertz in (400, 1000, 2500)}
    assert min(volumes[400], volumes[1000]) > max(0.02, 5 * volumes[2500])


@pytest.mark.soak  # another test here writes an MP4
async def test_livekit_egress_writes_an_ogg_with_the_agent_left_and_a_lossy_caller_right(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    send = RTCDtlsTransport._send_rtp

    async def send_with_loss(transport: RTCDtlsTransport, data: bytes) -> None:
        if is_rtcp(data) or RtpPacket.parse(data).sequence_number % 16:
            await send(transport, data)

    monkeypatch.setattr(RTCDtlsTransport, "_send_rtp", send_with_loss)
    monkeypatch.setitem(fanout._BACKLOG, "audio", 500)  # a starved caller would skip frames
    agent_token = api.AccessToken(KEY_ID, SECRET).with_identity("agent").with_kind("agent")
    agent_token.with_grants(api.VideoGrants(room_join=True, room="room"))
    async with (
        running_node(doors={"livekit": True}, media=MEDIA, recording={"folder": str(tmp_path)}) as node,
        connect(node.url, node.token("caller", "room"), addresses=LOOPBACK) as caller,
        python_client() as agent,
        egress_client(node) as egress,
    ):
        await agent.join(node.url.removesuffix("/v1"), agent_token.to_jwt())
        await agent.run("speak", 10_000, 1000)
        await caller.join("room")
        await caller.publish(TestTone(400))
        request = composite("call", audio_only=True, audio_mixing=api.DUAL_CHANNEL_AGENT)
        request.file_outputs[0].file_type = api.OGG
        id = (await egress.start_room_composite_egress(request)).egress_id
        folder = tmp_path / id.removeprefix("EG_")
        await wait_until((folder / "recording.json").exists, "the recorder has joined")
        await wait_until(lambda: sum(file.seconds > 3 for file in read_index(folder).files) == 2, "both are recorded")
        (tmp_path / "caller.webm").hardlink_to(folder / "caller.webm")  # the egress deletes the participants' files
        await egress.stop_egress(api.StopEgressRequest(egress_id=id))
        info = await wait_for(egress, id, has_ended)

    assert (info.status, info.file.location) == (api.EGRESS_COMPLETE, str(tmp_path / "call.ogg"))
    assert info.details.partition("gap of")[0] == ""  # a busy machine delays the recorder
    assert (info.room_composite.audio_mixing, info.room_composite.file_outputs[0].file_type) == (
        api.DUAL_CHANNEL_AGENT,
        api.OGG,
    )
    ogg = Mp4(tmp_path / "call.ogg")
    assert (ogg.container, ogg.codecs) == ("ogg", ["opus"])
    for hertz, channel in (1000, 0), (400, 1):
        assert ogg.volume(hertz, 0, ogg.seconds, channel) > max(
            0.02, 10 * ogg.volume(hertz, 0, ogg.seconds, 1 - channel)
        )
    with av.open(str(tmp_path / "caller.webm")) as file:
        steps = [later - earlier for earlier, later in pairwise(packet.pts for packet in file.demux() if packet.size)]
    gaps = [number for number, step in enumerate(steps) if step > 30]
    assert 15 in [later - earlier for earlier, later in pairwise(gaps)], "all packets between two losses are recorded"


async def test_admin_api_takes_the_format_channels_and_labels_of_a_mix(tmp_path: Path) -> None:
    parts: dict[str, Any] = {"doors": {"livekit": True}, "http": {"admin_token": ADMIN_TOKEN}}
    async with running_node(media=MEDIA, recording={"folder": str(tmp_path)}, **parts) as node:
        admin = Admin("http://{}:{}".format(*node.node.http_address), ADMIN_TOKEN)
        for room in "a", "b":
            await call_api(node, server_token(roomCreate=True), "CreateRoom", api.CreateRoomRequest(name=room))
        for options, reason in (
            ({"mix": "grid", "format": "ogg"}, "OGG has no video"),
            ({"format": "ogg", "mp4": {"file": "call.mp3"}}, "must end in .ogg"),
            ({"format": "ogg", "channels": "agent", "mp4": {"audioKbps": 32}}, "at least 64"),
            ({"labels": False}, "need a layout"),
        ):
            with pytest.raises(AdminError, match=reason):
                await asyncio.to_thread(admin.start_recording, "a", **options)
        audio = (await asyncio.to_thread(admin.start_recording, "a", format="mp3", channels="agent"))["mix"]
        video = (await asyncio.to_thread(admin.start_recording, "b", mix="grid", labels=False))["mix"]
    # Nodes of the previous release reject new fields in `mp4`.
    assert (audio["layout"], audio["channels"], audio["mp4"]) == ("audio", "agent", {"file": f"{audio['id']}/room.mp3"})
    assert (video["labels"], video["mp4"]) == (False, {})


async def test_any_node_starts_lists_and_stops_a_livekit_egress(tmp_path: Path) -> None:
    """The room has no participant, so that the egress waits and no recorder starts."""
    async with two_nodes(media=MEDIA, recording={"folder": str(tmp_path)}) as nodes:
        create = api.CreateRoomRequest(name="room", egress=api.RoomEgress(room=composite("first")))
        assert (await call_api(nodes[0], server_token(roomCreate=True), "CreateRoom", create)).code == "ok"
        owner, other = owner_and_other(nodes, "room")
        await wait_until(lambda: requested_id(owner.node.plane.sessions.rooms["room"]), "it is requested")
        async with egress_client(other) as egress:

            async def listed(**filters: Any) -> list[str]:
                return [info.egress_id for info in (await egress.list_egress(api.ListEgressRequest(**filters))).items]

            (first,) = await listed(room_name="room", active=True)
            with pytest.raises(api.TwirpError, match="already_exists"):
                await egress.start_room_composite_egress(composite())
            await egress.stop_egress(api.StopEgressRequest(egress_id=first))
            info = await wait_for(egress, first, has_ended)
            assert (info.status, info.error) == (api.EGRESS_ABORTED, "the recording was stopped before it began")
            assert [*info.file_results] == [api.FileInfo(filename="first.mp4")]

            request = api.StartEgressRequest(
                room_name="room", template={"layout": "speaker-light"}, outputs=[{"file": {}}]
            )
            second = await egress.start_egress(request)
            assert second.room_composite.layout == "speaker-light"
            for id, code in (first, "failed_precondition"), ("EG_unknown", "not_found"):
                with pytest.raises(api.TwirpError, match=code):
                    await egress.stop_egress(api.StopEgressRequest(egress_id=id))
            assert sorted(await listed()) == sorted([first, second.egress_id])
            assert await listed(active=True) == [second.egress_id]
            assert await listed(room_name="another") == []

        requests = {
            "StartRoomCompositeEgress": composite(),
            "StartEgress": request,
            "StopEgress": api.StopEgressRequest(egress_id=second.egress_id),
            "ListEgress": api.ListEgressRequest(room_name="room"),
        }
        for method, message in requests.items():
            without_grant = server_token(roomAdmin=True, roomCreate=True, room="room")
            assert (await call_api(other, without_grant, method, message)).code == "unauthenticated"
            refusal = await call_api(other, server_token(roomRecord=True, room="another"), method, message)
            assert refusal.code == ("not_found" if method == "StopEgress" else "unauthenticated")


async def test_own_webhooks_of_an_egress_survive_an_outage_and_a_restart_and_delay_no_other(tmp_path: Path) -> None:
    async with webhook_receiver() as failing, webhook_receiver() as working:
        parts: dict[str, Any] = {
            "doors": {"livekit": True},
            "media": MEDIA,
            "node": {"state_dir": str(tmp_path / "state")},
            "recording": {"folder": str(tmp_path / "calls")},
            "webhooks": {"egress_allowed_urls": (failing.url, working.url), "key": KEY_ID},
        }
        failing.status = 503
        async with running_node(**parts) as node, egress_client(node) as egress:
            await call_api(node, server_token(roomCreate=True), "CreateRoom", api.CreateRoomRequest(name="room"))
            for fields, named in (
                ({"webhooks": [{"url": working.url + "s"}]}, "webhooks.egress_allowed_urls"),
                ({"webhooks": [{"url": working.url, "signing_key": "unknown"}]}, "auth.keys"),
                ({"image_outputs": [{"filename_prefix": ".hidden"}]}, "filename_prefix"),
            ):
                with pytest.raises(api.TwirpError, match=f"invalid_argument.*{named}"):
                    await egress.start_room_composite_egress(composite(**fields))
            webhooks = [
                {"url": failing.url},
                {"url": working.url, "filter_params": {"exclude_events": ["egress_updated"]}},
            ]
            id = (await egress.start_room_composite_egress(composite(webhooks=webhooks))).egress_id
            await egress.stop_egress(api.StopEgressRequest(egress_id=id))
            await working.wait_for_events(taken=2)
            await failing.wait_for_events(refused=1)
        failing.status = 200
        async with running_node(**parts):
            await failing.wait_for_events(taken=3)
    assert [event["event"] for event in failing.taken] == ["egress_started", "egress_updated", "egress_ended"]
    assert working.taken == failing.taken[::2]


async def test_images_and_own_webhooks_of_an_egress_continue_at_the_next_owner_of_the_room(tmp_path: Path) -> None:
    """The egress waits for its first participant until its first node has stopped. There is no store."""
    images = [
        {"filename_prefix": "images/{room_name}", "filename_suffix": suffix, "capture_interval": 1}
        for suffix in api.ImageFileSuffix.values()
    ]
    async with (
        webhook_receiver() as receiver,
        two_nodes(
            media=MEDIA,
            recording={"folder": str(tmp_path)},
            http={"admin_token": ADMIN_TOKEN},
            webhooks={"egress_allowed_urls": (receiver.url,)},
        ) as nodes,
        python_client() as alice,
    ):
        await call_api(nodes[0], server_token(roomCreate=True), "CreateRoom", api.CreateRoomRequest(name="room"))
        owner, other = owner_and_other(nodes, "room")
        async with egress_client(other) as egress:
            request = composite(
                layout="grid-light",
                advanced={"width": 180, "height": 180, "framerate": 5},
                image_outputs=images,
                webhooks=[{"url": receiver.url, "signing_key": KEY_ID}],
            )
            id = (await egress.start_room_composite_egress(request)).egress_id
            await receiver.wait_for_events(taken=1)
            await owner.node.drain()
            await owner.node.close()
            await alice.join(other.url.removesuffix("/v1"), other.token("alice", "room"))
            await alice.run("show", RED)
            folder = tmp_path / id.removeprefix("EG_")
            await wait_until((folder / "recording.json").exists, "the recorder has joined")
            await wait_until(lambda: any(file.seconds > 1.5 for file in read_index(folder).files), "video is recorded")
            await egress.stop_egress(api.StopEgressRequest(egress_id=id))
            info = await wait_for(egress, id, has_ended)
        await wait_until(lambda: receiver.taken[-1]["event"] == "egress_ended", "the last webhook has arrived")

        result = info.image_results[0]
        assert ([*info.image_results], result.filename_prefix) == ([result] * 3, str(tmp_path / "images/room"))
        assert result.image_count == -(-info.file_results[0].duration // 10**9)
        names = {"room.jpeg"}
        for index in range(result.image_count):
            seconds, milliseconds = divmod(result.started_at // 10**6 + 1000 * index, 1000)
            time = f"{datetime.fromtimestamp(seconds, UTC):%Y%m%d%H%M%S}{milliseconds:03}"
            names |= {f"room_{index:05}.jpeg", f"room_{time}.jpeg"}
        assert {file.name for file in tmp_path.glob("images/*")} == names
        image = Mp4(tmp_path / "images/room_00001.jpeg")
        assert [image.share(color, 0) for color in (RED, (255, 255, 255))] == pytest.approx([0.55, 0.44], abs=0.06)

        await wait_until(lambda: not any(folder.rglob("*.jpeg")), "only the requested images are left")
        assert not any(path.stat().st_mode & 0o077 for path in tmp_path.glob("images/**"))
        (tmp_path / "images/room.jpeg").write_bytes(b"of a later recording")
        admin = Admin("http://{}:{}".format(*other.node.http_address), ADMIN_TOKEN)
        await asyncio.to_thread(admin.delete_recording, folder.name)
        assert [*tmp_path.rglob("*.jpeg")] == [tmp_path / "images/room.jpeg"]


async def test_livekit_egress_request_gets_the_reason_why_the_node_cannot_record() -> None:
    async with running_node(doors={"livekit": True}, media={"embedded": False}) as node, egress_client(node) as egress:
        with pytest.raises(api.TwirpError, match="not_found"):
            await egress.start_room_composite_egress(composite())
        async with joined_client(node, "alice"):
            reply = await call_api(node, server_token(roomRecord=True), "StartRoomCompositeEgress", composite())
            assert b"recording.folder is not set" in reply.body


async def test_composite_recording_cannot_escape_the_recording_folder_through_a_symbolic_link(tmp_path: Path) -> None:
    folder = tmp_path / "calls" / "monday"
    folder.mkdir(parents=True)
    (folder.parent / "out").symlink_to(tmp_path)
    (folder / "recording.json").write_text('{"ended": "stopped"}')
    mix = Mix("monday", "room", 1, "grid", Mp4Options(file="out/call.mp4"), "recording", 1, 1)
    (folder / "mix.json").write_bytes(msgspec.json.encode(mix))
    parts: dict[str, Any] = {"doors": {"livekit": True}, "media": {"embedded": False}}
    async with running_node(recording={"folder": str(folder.parent)}, **parts) as node, egress_client(node) as egress:
        await wait_until(node.node.recorders.mixes.current, "the node has found the recording")
        info = await wait_for(egress, "EG_monday", has_ended)
    assert (info.status, info.error_code) == (api.EGRESS_FAILED, 500)
    assert info.error == "out/call.mp4 leads out of recording.folder through a symbolic link"


async def test_composite_recording_survives_a_node_restart_and_a_mixer_that_always_dies_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The setting asks for the mix, a moderator starts the recording, and the operator watches through `palaver.server`."""
    parts: dict[str, Any] = {
        "recording": {"folder": str(tmp_path), "mix": "audio"},
        "http": {"admin_token": ADMIN_TOKEN},
    }

    async def final_status(node: RunningNode) -> dict[str, Any]:
        await wait_until(lambda: any(mix.is_final for mix in node.node.recorders.mixes.current()), "the mix has ended")
        admin = Admin("http://{}:{}".format(*node.node.http_address), ADMIN_TOKEN)
        (status,) = await asyncio.to_thread(admin.mixes, room="r")
        return status

    async with (
        running_node(media=MEDIA, **parts) as node,
        connect(node.url, node.token("alice", "r", role="owner"), addresses=LOOPBACK) as alice,
    ):
        await alice.join("r")
        await alice.publish(TestTone())
        await alice.call("startRecording")
        await wait_until(lambda: any(tmp_path.glob("*/alice.webm")), "a file is begun")
    (stored,) = tmp_path.glob("*/mix.json")
    unfinished = stored.read_bytes()

    async with running_node(media={"embedded": False}, **parts) as node:
        status = await final_status(node)
    assert (status["state"], status["progress"], status["path"]) == ("complete", 1, str(stored.with_name("room.mp4")))
    assert Mp4(Path(status["path"])).codecs == ["aac"]
    async with running_node(media={"embedded": False}, **parts) as node:
        assert await final_status(node) == status

    stored.write_bytes(unfinished)
    start_process = asyncio.create_subprocess_exec

    async def start_and_kill(*arguments: Any, **options: Any) -> asyncio.subprocess.Process:
        process = await start_process(*arguments, **options)
        os.kill(process.pid, signal.SIGKILL)
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_and_kill)
    monkeypatch.setattr("palaver.recording.lifecycle.MIN_PAUSE_SECONDS", 0.0)
    async with running_node(media={"embedded": False}, **parts) as node:
        status = await final_status(node)
    assert (status["state"], status["error"]) == ("failed", "the mixer was killed by signal 9")
