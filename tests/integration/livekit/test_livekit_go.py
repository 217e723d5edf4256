"""Programs with LiveKit's Go SDK publish and receive tracks, with two peer connections (the default) or one."""

import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from harness.livekit.client import HERE, LiveKitClient, process_client, python_client
from harness.livekit.go_sdk import build_go_participant, needs_go
from harness.livekit.scenarios import ROOM, follow_a_move, join, ours
from harness.processes.cluster import process_cluster
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.go import go_program
from harness.rtc.encoder import encoder
from harness.rtc.video_measurements import NATIVE, joined_client
from harness.rtc.whip import endpoint_url
from harness.suite.suites import for_soak
from harness.suite.waiting import wait_until
from palaver.auth.tokens import mint
from palaver.client import Client
from palaver.doors import websocket
from palaver.doors.client import InProcessClient
from palaver.doors.livekit.publications import TRANSPORT
from palaver.doors.livekit.subscriber_connection import SUBSCRIBER
from palaver.rtc.patterns import TestPicture, TestTone

pytestmark = [needs_go, pytest.mark.timeout(900)]  # the first run downloads and compiles the SDK


@pytest.fixture(scope="session", params=["pinned", pytest.param("newest Pion", marks=pytest.mark.newest)])
def program(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> list[Path]:
    return build_go_participant(tmp_path_factory.mktemp("go"), has_newest_pion=request.param != "pinned")


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors={"livekit": True}) as running:
        yield running


@pytest.fixture(params=[True, False], ids=["two connections", "one connection"])
async def gus(program: list[Path], request: pytest.FixtureRequest) -> AsyncIterator[LiveKitClient]:
    async with process_client(program, has_two_connections=request.param) as client:
        yield client


two_connections_in_ci = pytest.mark.parametrize(
    "gus", [True, *for_soak(False)], ids=["two connections", "one connection"], indirect=True
)


async def test_livekit_go_sdk_receives_tracks_published_before_it_joins(node: RunningNode, gus: LiveKitClient) -> None:
    async with ours(node, "otto") as otto:
        await otto.publish(TestPicture(160, 90, fps=5), source="camera")
        await otto.publish(TestTone(), source="microphone")
        await join(gus, node, "gus")
        await gus.receives("otto", "audio", "video")


@two_connections_in_ci
async def test_livekit_go_sdk_receives_audio_published_after_it_joins(node: RunningNode, gus: LiveKitClient) -> None:
    await join(gus, node, "gus")
    async with ours(node, "otto") as otto, ours(node, "nora") as nora:
        await otto.publish(TestTone(), source="microphone")
        await gus.receives("otto", "audio")
        await nora.publish(TestTone(), source="microphone")
        await gus.receives("nora", "audio")
        await nora.publish(TestPicture(160, 90, fps=5), source="camera")
        await gus.receives("nora", "video", "audio")


@pytest.mark.soak  # other tests here renegotiate
async def test_livekit_go_sdk_receives_another_codec_in_a_section_that_was_unused_for_two_offers(
    node: RunningNode, program: list[Path]
) -> None:
    async with (
        ours(node, "otto") as otto,
        python_client() as lena,
        process_client(program, has_two_connections=True) as gus,
    ):
        await otto.publish(TestPicture(160, 90, fps=5), source="camera")
        await join(gus, node, "gus")
        await gus.receives("otto", "video")  # in the only section that lists all codecs
        await join(lena, node, "lena")
        for codec in ("VP8", "H264"):  # the section of the first is too narrow for the second
            await lena.run("publish", codec)
            subscribed = f"subscribed lena video video/{codec}"
            await gus.until(lambda state, subscribed=subscribed: subscribed in state["log"], subscribed)
            await gus.receives("lena", "video", "audio")
            for source, kind in ("camera", "video"), ("microphone", "audio"):
                await lena.run("unpublish", source)
                await gus.until(lambda state, kind=kind: f"ended lena {kind}" in state["log"], f"has lost the {kind}")


@pytest.mark.soak
async def test_livekit_go_sdk_receives_four_h264_cameras_that_declare_no_codec(
    program: list[Path], tmp_path: Path
) -> None:
    async with (
        running_node(doors={"livekit": True, "whip": True}) as node,
        process_client(program, has_two_connections=True) as gus,
        AsyncExitStack() as stack,
    ):
        await join(gus, node, "gus")
        for name in ("north", "east", "south", "west"):
            (folder := tmp_path / name).mkdir()
            await stack.enter_async_context(encoder(endpoint_url(node, "/whip"), node.token(name, ROOM), folder))
            await gus.receives(name, "video", "audio")


async def test_livekit_go_sdk_keeps_receiving_a_track_after_a_resume(node: RunningNode, gus: LiveKitClient) -> None:
    async with ours(node, "otto") as otto:
        await otto.publish(TestTone(), source="microphone")
        await join(gus, node, "gus")
        await gus.receives("otto", "audio")
        # The SDK cannot resume while its first offer has no answer.
        participants = node.node.plane.sessions.rooms[ROOM].participants.values()
        own = next(participant for participant in participants if participant.identity == "gus")
        await wait_until(lambda: TRANSPORT in own.transports and own.transports[TRANSPORT].state == "connected")
        await gus.run("resume")
        await gus.until(lambda state: "reconnected" in state["log"], "resumed")
        await gus.receives("otto", "audio")
        assert (await gus.run("state"))["log"] == ["subscribed otto audio audio/opus", "reconnected"]


@two_connections_in_ci
async def test_livekit_go_sdk_subscribes_to_a_muted_track_and_receives_it_when_unmuted(
    node: RunningNode, gus: LiveKitClient
) -> None:
    async with ours(node, "otto") as otto:
        microphone = await otto.publish(TestTone(), source="microphone")
        await otto.call("pauseProducer", id=microphone.id)
        await join(gus, node, "gus")
        await gus.until(lambda state: state["log"] == ["subscribed otto audio audio/opus"], "has the track")
        await otto.call("resumeProducer", id=microphone.id)
        await gus.until(lambda state: state["received"].get("otto audio", 0) > 20, "receives more than padding")


async def test_audio_and_video_published_by_the_livekit_go_sdk_reach_a_subscriber(
    node: RunningNode, gus: LiveKitClient
) -> None:
    async with python_client() as lena:
        await join(lena, node, "lena")
        await join(gus, node, "gus")
        await gus.run("publish")
        await lena.hears("gus")
        await lena.sees_height("gus", 90)


@pytest.mark.soak  # the Python and JavaScript SDKs send simulcast in CI
async def test_simulcast_camera_of_the_livekit_go_sdk_keeps_its_layers_after_a_second_offer(
    node: RunningNode, program: list[Path]
) -> None:
    async with python_client() as lena, process_client(program, has_two_connections=True) as gus:
        await join(lena, node, "lena")
        await join(gus, node, "gus")
        await gus.run("simulcast")
        await lena.until(lambda state: state["participants"].get("gus", {}).get("tracks"), "knows the camera")
        await gus.run("speak")
        await lena.hears("gus")
        await gus.run("film")
        await lena.sees_height("gus", 180)
        await lena.run("quality", "gus", "LOW")
        await lena.sees_height("gus", 90)


@pytest.mark.soak  # test_livekit_python.py has the same scenario
async def test_livekit_go_sdk_follows_a_move_to_another_room_with_its_tracks(
    node: RunningNode, program: list[Path]
) -> None:
    await follow_a_move(node, lambda: process_client(program, has_two_connections=True))


async def test_two_livekit_go_sdk_clients_receive_each_others_audio(
    node: RunningNode, gus: LiveKitClient, program: list[Path]
) -> None:
    async with process_client(program, has_two_connections=True) as gina:
        await join(gus, node, "gus")
        await join(gina, node, "gina")
        await gina.run("speak")
        await gus.receives("gina", "audio")
        await gus.run("speak")
        await gina.receives("gus", "audio")
        await gus.receives("gina", "audio")


@two_connections_in_ci
async def test_livekit_go_sdk_receives_more_tracks_after_it_has_published(
    node: RunningNode, gus: LiveKitClient
) -> None:
    """With one connection, the SDK offers three audio sections, and publishes in one of them."""
    await join(gus, node, "gus")
    await gus.run("speak")
    async with AsyncExitStack() as stack:
        for number in range(4):  # the node forwards five microphones
            guest = await stack.enter_async_context(ours(node, f"guest{number}"))
            await guest.publish(TestTone(), source="microphone")
            await gus.receives(f"guest{number}", "audio")


async def test_livekit_go_sdk_can_send_a_message_as_soon_as_it_has_connected(
    node: RunningNode, program: list[Path]
) -> None:
    async with ours(node, "otto") as otto, process_client(program, has_two_connections=True) as gus:
        heard: list[str] = []
        otto.on("message", lambda event: heard.append(event["data"]))
        await join(gus, node, "gus", greeting="hello")
        await wait_until(lambda: heard == ["hello"], "the message arrives")


async def exchange_messages(gus: LiveKitClient, otto: Client) -> None:
    """Check that Gus gets Otto's messages once and in order, before and after he has sent one himself."""
    sent: list[str] = []
    heard: list[str] = []
    otto.on("message", lambda event: heard.append(event["data"]))

    async def send(count: int, *, lossy: bool = False) -> None:
        for _ in range(count):
            sent.append(str(len(sent)))
            await otto.call("sendMessage", topic="chat", data=sent[-1], lossy=lossy)
        await gus.until(lambda state: state["messages"] == sent, "has all messages")

    await send(10)
    await gus.run("say", "hello")
    await wait_until(lambda: heard == ["hello"], "the answer arrives")
    await send(5)
    await send(1, lossy=True)


async def test_livekit_go_sdk_gets_data_channels_on_its_primary_connection(
    node: RunningNode, program: list[Path]
) -> None:
    async with ours(node, "otto") as otto, process_client(program, has_two_connections=True) as gus:
        await join(gus, node, "gus")
        await exchange_messages(gus, otto)
        (media,) = node.node.plane.streams.nodes.values()
        (primary,) = (transport for handle, transport in media._transports.items() if handle.transport == SUBSCRIBER)
        assert primary.connection.data_channels.keys() == {"_reliable", "_lossy", "_data_track"}


@pytest.mark.soak  # compiles a second SDK
@pytest.mark.parametrize("has_track", [False, True], ids=["silent room", "room with a track"])
async def test_livekit_go_sdk_without_fast_publish_receives_messages_before_it_has_sent_any(
    tmp_path: Path, has_track: bool
) -> None:
    listener = go_program(HERE / "go_listener")
    with process_cluster(tmp_path, "", "--set", "doors.livekit=true") as cluster:
        cluster.start("media", *NATIVE, "--set", "cluster.weight=0")
        owner = cluster.start("a")
        async with joined_client(owner, "otto") as otto, process_client([listener], has_two_connections=True) as gus:
            if has_track:
                await otto.publish(TestTone(), source="microphone")
            token = mint(KEY_ID, SECRET, identity="gus", room=ROOM, now=time.time())
            await gus.join(f"ws://{urlsplit(owner.running.url).netloc}", token)
            await exchange_messages(gus, otto)


async def test_livekit_go_sdk_connects_and_publishes_without_the_grant_to_subscribe(
    node: RunningNode, program: list[Path]
) -> None:
    async with process_client(program, has_two_connections=True) as gus:
        await join(gus, node, "gus", grants={"can_subscribe": False})
        await gus.run("speak")
        (participant,) = node.node.plane.sessions.rooms[ROOM].participants.values()
        assert not participant.grants.can_subscribe
        await wait_until(lambda: participant.producers, "the track is published")


async def test_idle_livekit_go_sdk_client_keeps_its_connection(
    node: RunningNode, program: list[Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The SDK sends no pings. Its answers to those of the node also confirm the events that it has received."""
    monkeypatch.setattr(websocket, "HEARTBEAT_SECONDS", 2.0)
    async with process_client(program, has_two_connections=True) as gus:
        await join(gus, node, "gus")
        (participant,) = node.node.plane.sessions.rooms[ROOM].participants.values()
        connection = participant.session.sink
        assert isinstance(connection, InProcessClient)
        for identity in ("otto", "nora"):  # the SDK's last offer may confirm the first events
            async with ours(node, identity):
                await wait_until(lambda: connection.acknowledged_seq == connection.resume_point.last_seq)
        assert participant.session.sink is connection


async def test_audio_track_in_the_join_request_of_the_livekit_go_sdk_reaches_a_subscriber(
    node: RunningNode, program: list[Path]
) -> None:
    async with python_client() as lena, process_client(program, has_two_connections=False) as gus:
        await join(lena, node, "lena")
        await join(gus, node, "gus", speakAtJoin=True)
        await lena.hears("gus")


@pytest.mark.soak
async def test_livekit_go_sdk_renegotiates_with_a_dedicated_media_node_after_the_rooms_owner_was_killed(
    tmp_path: Path, gus: LiveKitClient
) -> None:
    with process_cluster(tmp_path, "", "--set", "doors.livekit=true") as cluster:
        cluster.start("media", *NATIVE, "--set", "cluster.weight=0")
        owner = cluster.start("a")
        owner.post(f"/v1/rooms/{ROOM}/open", {"waitS": 300})
        successor = cluster.start("b")
        async with joined_client(successor, "otto") as otto:
            token = mint(KEY_ID, SECRET, identity="gus", room=ROOM, now=time.time())
            await gus.join(f"ws://{urlsplit(successor.running.url).netloc}", token)
            await otto.publish(TestTone(), source="microphone")
            await gus.receives("otto", "audio")
            assert cluster.owners(ROOM) == [owner]
            owner.running.kill()
            await otto.publish(TestPicture(160, 90, fps=5), source="camera")
            await gus.receives("otto", "audio", "video")
            assert cluster.owners(ROOM) == [successor]
