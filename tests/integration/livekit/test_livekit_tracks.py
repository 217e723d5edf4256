"""Tracks of LiveKit clients keep their codecs and properties. The orders of messages are those of the SDKs for phones."""

import asyncio
import re
from collections.abc import AsyncIterator
from typing import Any

import pytest
from aiohttp import ClientWebSocketResponse
from livekit.protocol.models import (
    AudioTrackFeature,
    Encryption,
    TrackInfo,
    TrackSource,
    TrackType,
    VideoLayer,
    VideoQuality,
)
from livekit.protocol.rtc import RequestResponse, SignalResponse

from harness.clients.silent_publishers import silent_publishers
from harness.inputs.offers import CODECS, media, offer
from harness.livekit.balancer import balancer
from harness.livekit.client import LiveKitClient, python_client
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.scenarios import ROOM, join, livekit_url, ours
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.doors.livekit import subscriptions
from palaver.doors.livekit.devices import START_BITRATE
from palaver.doors.livekit.ids import participant_sid, producer_of
from palaver.rooms.room import Room

Socket = ClientWebSocketResponse
LAYERS = [
    {"quality": VideoQuality.MEDIUM, "width": 640, "height": 360, "bitrate": 500_000},
    {"quality": VideoQuality.LOW, "width": 320, "height": 180, "bitrate": 150_000},
]


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors={"livekit": True}) as running:
        yield running


@pytest.fixture
async def ann(node: RunningNode) -> AsyncIterator[Socket]:
    async with joined(node, node.token("ann", ROOM)) as socket:
        yield socket


@pytest.fixture
async def bob(node: RunningNode) -> AsyncIterator[Socket]:
    async with joined(node, node.token("bob", ROOM)) as socket:
        yield socket


def room_of(node: RunningNode) -> Room:
    return node.node.plane.sessions.rooms[ROOM]


def section(id: str, first: str, *others: str) -> list[str]:
    """Return a sending section with several codecs, in the order of the client's preference."""
    line, *lines = media(first, "a=sendonly", f"a=msid:- {id}", *(f"a=rtpmap:{CODECS[codec]}" for codec in others))
    fmtp = ["a=fmtp:102 packetization-mode=1;profile-level-id=42e01f"] if "H264" in (first, *others) else []
    return [" ".join([line, *(CODECS[codec].split()[0] for codec in others)]), *lines, *fmtp]


def camera(*codecs: str, **fields: Any) -> dict[str, Any]:
    declared = [{"codec": codec} for codec in codecs]
    request = {"cid": "cam", "type": TrackType.VIDEO, "source": TrackSource.CAMERA, "layers": LAYERS}
    return request | {"simulcast_codecs": declared} | fields


async def announce(socket: Socket, request: dict[str, Any]) -> TrackInfo:
    await send(socket, add_track=request)
    return (await receive(socket, "track_published")).track_published.track


async def negotiate(socket: Socket, *sections: list[str]) -> str:
    await send(socket, offer={"type": "offer", "sdp": offer(*sections)})
    return (await receive(socket, "answer")).answer.sdp


def first_codecs(answer: str) -> list[str]:
    """Return the codec that a client sends in each section."""
    names = dict(re.findall(r"a=rtpmap:(\d+) (\w+)", answer))
    return [names[type] for type in re.findall(r"^m=\S+ \S+ \S+ (\d+)", answer, re.MULTILINE)]


async def next_track(socket: Socket) -> TrackInfo:
    """Wait for an update of a participant with a track, and return that participant's only track."""
    message = await receive(socket, "update", lambda message: any(who.tracks for who in message.update.participants))
    (track,) = message.update.participants[0].tracks
    return track


async def requested_codecs(socket: Socket) -> list[str]:
    update = (await receive(socket, "subscribed_quality_update")).subscribed_quality_update
    return [codec.codec for codec in update.subscribed_codecs if any(quality.enabled for quality in codec.qualities)]


async def refusal(socket: Socket, **request: Any) -> RequestResponse.Reason:
    await send(socket, **request)
    return (await receive(socket, "request_response")).request_response.reason


async def test_livekit_python_sdk_decodes_video_in_each_codec_that_the_application_chooses(node: RunningNode) -> None:
    async with python_client() as lena, python_client(True) as max:
        await asyncio.gather(join(lena, node, "lena"), join(max, node, "max"))
        await max.until(lambda state: "lena" in state["participants"], "sees Lena")
        for codec in ("H264", "VP9", "AV1"):
            await lena.run("publish", codec)
            await max.until(lambda state: len(state["participants"]["lena"]["tracks"]) == 2, "sees both tracks")
            await max.receives("lena", "video")
            assert [producer.codec for producer in room_of(node).media.producers] == [codec, "opus"]
            for source in ("camera", "microphone"):
                await lena.run("unpublish", source)
            await max.until(lambda state: not state["participants"]["lena"]["tracks"], "sees no track")


async def sends_video(client: LiveKitClient, packets: int = 10) -> None:
    """Wait until a participant with the Python SDK has sent further video packets."""
    goal = (await client.run("video_packets"))["sent"] + packets

    async def has_sent() -> bool:
        return (await client.run("video_packets"))["sent"] >= goal

    await wait_until(has_sent, "video is sent")


@pytest.mark.parametrize("has_two_connections", [False, True], ids=["new section", "reused section"])
async def test_no_video_packet_reaches_a_stream_of_libwebrtc_before_the_sdp_that_names_its_track(
    node: RunningNode, has_two_connections: bool
) -> None:
    """A packet that libwebrtc handles while an SDP replaces the packet's stream can leave the video without a sink."""
    async with (
        balancer(livekit_url(node)) as proxy,
        silent_publishers(node.url, ROOM, 3),  # for the sections that the SDK offers in advance
        python_client() as lena,
        python_client(has_two_connections) as max,
    ):
        await asyncio.gather(join(lena, node, "lena"), join(max, node, "max", url=proxy.url))
        if has_two_connections:  # the node sends nothing in a new section until the client has answered
            await lena.run("publish")
            await max.receives("lena", "video", "audio")
            proxy.hold_from(b"a=inactive")
            await lena.run("unpublish", "camera")
            await wait_until(lambda: proxy.is_holding, "the offer without the camera is delayed")
        else:
            proxy.hold_from(f"a=msid:{participant_sid(room_of(node).peer_of['lena'])}".encode())
        await max.run("record_debug_log")
        before = (await max.run("video_packets"))["received"]
        await lena.run("show", [255, 0, 0])
        await wait_until(lambda: proxy.is_holding, "the SDP is delayed")
        await sends_video(lena)
        assert (await max.run("video_packets"))["received"] == before
        proxy.release()
        await max.receives("lena", "video")
        await wait_until(lambda: max.run("search_debug_log", "webrtc_video_engine.cc"), "libwebrtc's log arrives")
        attempts = await max.run("search_debug_log", "Creating default receive stream")
        # Nothing acknowledges an answer, so with one connection a packet may arrive just after the SDP has added its stream.
        # libwebrtc then finds that stream, and creates no other.
        too_late = [] if has_two_connections else await max.run("search_debug_log", "Could not create default receive")
        assert len(attempts) == len(too_late), attempts


@pytest.mark.parametrize("sends_offer", [True, False], ids=["until the offer", "until the time limit"])
async def test_received_video_pauses_while_the_python_sdk_prepares_the_offer_for_its_first_video(
    node: RunningNode, sends_offer: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The SDK changes the codecs of all video sections in that offer, so libwebrtc recreates the streams of received videos."""
    if sends_offer:
        monkeypatch.setattr(subscriptions, "MAX_HOLD_SECONDS", 10 * TIMEOUT_SECONDS)
    async with balancer(livekit_url(node)) as proxy, python_client() as lena, python_client() as max:
        await asyncio.gather(join(lena, node, "lena"), join(max, node, "max", url=proxy.url))
        await lena.run("publish")
        await max.receives("lena", "video", "audio")
        room = room_of(node)
        consumers = room.participants[room.peer_of["max"]].consumers.values()

        def paused_kinds() -> list[str]:
            return [consumer.source.kind for consumer in consumers if consumer.paused]

        await max.run("record_debug_log")
        proxy.hold_from(b"camera")
        await max.run("begin", "simulcast")
        await wait_until(lambda: proxy.is_holding, "the response to add_track is delayed")
        assert paused_kinds() == ["video"]
        if sends_offer:
            proxy.release()
            await lena.receives("max", "video")
        await wait_until(lambda: not paused_kinds(), "the video resumes")
        await max.receives("lena", "video")
        if sends_offer:
            await wait_until(
                lambda: max.run("search_debug_log", f"Applying {START_BITRATE}"), "the SDK changes its offer"
            )
            proxy.hold_from(b"color")
            await max.run("begin", "show", [255, 0, 0])
            await wait_until(lambda: proxy.is_holding, "the response for the second video is delayed")
            assert not paused_kinds()


@pytest.mark.parametrize(
    ("declared", "offered", "sent"),
    [("h264", "VP8", "H264"), ("video/VP9", "VP8", "VP9"), ("theora", "H264", "VP8"), ("", "H264", "H264")],
)
async def test_sdp_answer_and_livekit_track_info_name_the_codec_that_the_publisher_chose(
    ann: Socket, bob: Socket, declared: str, offered: str, sent: str
) -> None:
    enabled = (await receive(ann, "join")).join.enabled_publish_codecs
    assert f"video/{sent}" in [codec.mime for codec in enabled]
    published = await announce(ann, camera(declared))
    assert published.codecs[0].mime_type == (declared and f"video/{sent}")
    video = section("cam", *dict.fromkeys([offered, "VP8", "VP9", "H264"]))
    for _ in range(2):
        assert first_codecs(await negotiate(ann, video)) == [sent]
    track = await next_track(bob)
    assert track.mime_type == track.codecs[0].mime_type == f"video/{sent}"
    assert track.simulcast == (sent != "VP9")
    assert (track.codecs[0].video_layer_mode == VideoLayer.MULTIPLE_SPATIAL_LAYERS_PER_STREAM) == (sent == "VP9")
    assert [(layer.height, layer.bitrate) for layer in track.layers] == [(180, 150_000), (360, 500_000)]


@pytest.mark.parametrize(
    ("device", "excluded"),
    [
        ("os=android&device_model=Xiaomi 2201117TI", ["H264"]),
        ("os=Linux&browser=Firefox", ["H264"]),
        ("browser=Safari&browser_version=18.4", ["VP9", "AV1"]),
        ("browser=Safari&browser_version=18.3", ["AV1"]),
    ],
)
async def test_livekit_client_on_a_device_with_a_known_broken_encoder_publishes_in_another_codec(
    node: RunningNode, bob: Socket, device: str, excluded: list[str]
) -> None:
    async with joined(node, node.token("ann", ROOM), f"/rtc?{device}") as ann:
        enabled = [codec.mime for codec in (await receive(ann, "join")).join.enabled_publish_codecs]
        assert [codec for codec in ("VP8", "H264", "VP9", "AV1") if f"video/{codec}" not in enabled] == excluded
        await announce(ann, camera(excluded[0]))
        answer = await negotiate(ann, section("cam", excluded[0], "VP8"))
        assert first_codecs(answer) == ["VP8"] and f" {excluded[0]}/" not in answer
        assert (await next_track(bob)).mime_type == "video/VP8"


MAC = "(Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 (KHTML, like Gecko)"


@pytest.mark.parametrize(
    ("user_agent", "excluded"),
    [
        ("(X11; Ubuntu; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0", ["H264"]),
        ("(Android 15; Mobile; rv:140.0) Gecko/140.0 Firefox/140.0", ["H264"]),
        ("(Windows NT 10.0; Win64; x64; rv:140.0) Gecko/20100101 Firefox/140.0", []),
        (f"{MAC} Version/18.4 Safari/605.1.15", ["VP9", "AV1"]),
        (f"{MAC} Version/18.3 Safari/605.1.15", ["AV1"]),
        (f"{MAC} Chrome/140.0.0.0 Safari/537.36", []),
        ("(Linux; Android 15; wv) AppleWebKit/537.36 (KHTML, like Gecko) Version/4.0 Chrome/140.0 Safari/537.36", []),
    ],
)
async def test_browser_with_a_known_broken_encoder_is_recognized_by_its_user_agent(
    node: RunningNode, user_agent: str, excluded: list[str]
) -> None:
    async with joined(node, node.token("ann", ROOM), "/rtc?sdk=js", user_agent=f"Mozilla/5.0 {user_agent}") as ann:
        enabled = [codec.mime for codec in (await receive(ann, "join")).join.enabled_publish_codecs]
        assert [codec for codec in ("VP8", "H264", "VP9", "AV1") if f"video/{codec}" not in enabled] == excluded


async def test_livekit_track_is_published_if_its_sdp_offer_arrives_before_its_add_track_request(
    ann: Socket, bob: Socket
) -> None:
    assert first_codecs(await negotiate(ann, section("cam", "H264", "VP8"))) == ["H264"]
    published = await announce(ann, camera("h264"))
    track = await next_track(bob)
    assert (track.sid, track.mime_type) == (published.sid, "video/H264")


@pytest.mark.parametrize("is_offer_first", [False, True])
@pytest.mark.parametrize("cid", ["sender", "cam"], ids=["Swift", "Android"])
async def test_livekit_backup_video_codec_is_requested_on_demand_and_added_to_the_same_track(
    node: RunningNode, ann: Socket, cid: str, is_offer_first: bool
) -> None:
    sid = (await announce(ann, camera("vp9", "vp8"))).sid
    primary, backup = section("cam", "VP9", "VP8"), section("sender", "VP8", "VP9")
    await negotiate(ann, primary)
    async with ours(node, "otto") as otto:
        await otto.call("createConsumer", id="c", producer=producer_of(sid), transport="t", paused=False)
        assert await requested_codecs(ann) == ["vp9"]
        node.node.plane.media_reports.consumer_layers(ROOM, f"{otto.room.you.id}/c", -1, 0, "codec")
        assert await requested_codecs(ann) == ["vp9", "vp8"]

        if is_offer_first:
            await negotiate(ann, primary, backup)
        request = camera(cid=cid, sid=sid, simulcast_codecs=[{"codec": "vp8", "cid": "sender"}])
        assert (await announce(ann, request)).sid == sid
        assert first_codecs(await negotiate(ann, primary, backup)) == ["VP9", "VP8"]
        (producer,) = room_of(node).media.producers
        assert (producer.mid, producer.backup_mid) == ("0", "1")

        await otto.call("closeConsumer", id="c")
        assert await requested_codecs(ann) == []
    await negotiate(ann, primary, media("VP8", "a=inactive"))
    assert (producer.mid, producer.backup_mid) == ("0", None)


async def test_livekit_backup_audio_codec_is_requested_on_demand(node: RunningNode, ann: Socket) -> None:
    sid = (
        await announce(ann, {"cid": "mic", "simulcast_codecs": [{"codec": "audio/PCMU"}, {"codec": "audio/opus"}]})
    ).sid
    await negotiate(ann, section("mic", "PCMU"))
    async with ours(node, "otto") as otto:
        await otto.call("createConsumer", id="c", producer=producer_of(sid), transport="t", paused=False)
        node.node.plane.media_reports.consumer_layers(ROOM, f"{otto.room.you.id}/c", -1, 0, "codec")
        for expected in (["pcmu"], ["pcmu", "opus"]):
            update = (await receive(ann, "subscribed_audio_codec_update")).subscribed_audio_codec_update
            assert [entry.codec for entry in update.subscribed_audio_codecs if entry.enabled] == expected


async def test_livekit_answer_prefers_redundant_audio_unless_the_track_disables_it_or_is_encrypted(ann: Socket) -> None:
    def with_red(id: str) -> list[str]:
        line, *lines = section(id, "opus", "PCMU")
        return [f"{line} 63", *lines, "a=rtpmap:63 red/48000/2", "a=fmtp:63 111/111"]

    tracks = {
        "default": ({}, "red"),
        "stereo": ({"audio_features": [AudioTrackFeature.TF_STEREO]}, "red"),
        "disabled": ({"disable_red": True}, "opus"),
        "encrypted": ({"encryption": Encryption.GCM}, "opus"),
        "phone": ({"simulcast_codecs": [{"codec": "audio/PCMU"}]}, "PCMU"),
    }
    for id, (fields, _) in tracks.items():
        await announce(ann, {"cid": id, **fields})
    await announce(ann, {"cid": "plain"})
    answer = await negotiate(ann, *map(with_red, tracks), with_red("unannounced"), section("plain", "opus"))
    assert first_codecs(answer) == [*(codec for _, codec in tracks.values()), "opus", "opus"]


async def test_invalid_livekit_add_track_and_update_track_requests_are_refused(ann: Socket) -> None:
    sid = (await announce(ann, camera("vp8"))).sid
    await negotiate(ann, section("cam", "VP8"))
    for fields in ({"sid": sid}, {"type": TrackType.DATA}, {"stream": "x" * 257}, {"layers": LAYERS * 5}):
        assert await refusal(ann, add_track=camera("vp8", cid="other", **fields)) == RequestResponse.INVALID_REQUEST
    assert await refusal(ann, add_track=camera("vp8", sid="TR_unknown")) == RequestResponse.NOT_FOUND
    assert await refusal(ann, update_video_track={"track_sid": "TR_unknown"}) == RequestResponse.NOT_FOUND
    too_many = {"track_sid": sid, "features": range(33)}
    assert await refusal(ann, update_audio_track=too_many) == RequestResponse.INVALID_REQUEST


async def test_livekit_participants_see_the_declared_properties_of_an_audio_track_and_their_changes(
    ann: Socket, bob: Socket
) -> None:
    buffered, stereo = AudioTrackFeature.TF_PRECONNECT_BUFFER, AudioTrackFeature.TF_STEREO
    sid = (await announce(ann, {"cid": "mic", "stream": "my music", "disable_red": True, "disable_dtx": True})).sid
    await send(ann, update_audio_track={"track_sid": sid, "features": [buffered, stereo]})
    assert ";stereo=1" in await negotiate(ann, section("mic", "opus"))
    track = await next_track(bob)
    assert (track.stream, track.source, track.mime_type) == ("my music", TrackSource.UNKNOWN, "audio/opus")
    assert (track.audio_features, track.stereo, track.disable_red) == ([stereo, buffered], True, True)

    await send(ann, update_audio_track={"track_sid": sid, "features": [AudioTrackFeature.TF_NO_DTX]})
    track = await next_track(bob)
    assert (track.stereo, track.disable_dtx, track.stream) == (False, True, "my music")


async def test_livekit_participants_see_the_updated_resolution_of_a_video_track(ann: Socket, bob: Socket) -> None:
    sid = (await announce(ann, camera("vp8", packet_trailer_features=[1]))).sid
    await negotiate(ann, section("cam", "VP8"))
    assert (await next_track(bob)).height == 360
    await send(ann, update_video_track={"track_sid": sid, "width": 360, "height": 640})
    track = await next_track(bob)
    assert (track.width, track.height, track.packet_trailer_features) == (360, 640, [1])


async def test_livekit_audio_track_gets_no_quality_updates_and_is_unpublished_when_its_grant_is_withdrawn(
    node: RunningNode, ann: Socket
) -> None:
    sid = (await announce(ann, {"cid": "mic"})).sid
    await negotiate(ann, section("mic", "opus"))
    async with ours(node, "otto", roomAdmin=True) as otto:
        await otto.call("createConsumer", producer=producer_of(sid), transport="t", paused=False)
        await receive(ann, "track_subscribed")
        await otto.call("setRole", peer=room_of(node).peer_of["ann"], role="observer")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while not (message := SignalResponse.FromString(await ann.receive_bytes())).HasField("track_unpublished"):
                assert not message.HasField("subscribed_quality_update")
        assert message.track_unpublished.track_sid == sid
