"""The node of a first `make run` starts with aiortc, and switches to the native engine when that has been built."""

import asyncio
import re
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import av
import pytest
from livekit import api

from harness.clients.barrier import catch_up
from harness.livekit.client import python_client
from harness.processes.counters import assert_metrics
from harness.processes.node import running_node
from harness.releases.first_run import DevNode, FreshClone
from harness.rtc.encoder import encoder, write_certificate
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.whip import OBS, PLAYER, WHIP_ENABLED, Reply, ask, endpoint_url, player
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, connect
from palaver.rtc.patterns import TestPicture, TestTone

ON_LOOPBACK = ("--set", "media.addresses=127.0.0.1")
BEING_BUILT = (
    r"need the native media engine, which is still being built \(\d+% done\) and will be ready in about \d+ \w+"
)


@pytest.fixture
def clone(tmp_path: Path) -> FreshClone:
    return FreshClone(tmp_path)


class Call:
    """Call in which one participant receives the camera and the microphone of another."""

    def __init__(self, sender: Client, receiver: Client, sinks: list[Sink]) -> None:
        self.sender = sender
        self._receiver = receiver
        self._sinks = sinks
        self._first_transports = self._transports()

    def _transports(self) -> set[object]:
        return {transport for client in (self.sender, self._receiver) for transport in client.media._transports}

    async def is_seen_and_heard(self) -> None:
        picture, sound = self._sinks
        await picture.wait_for_frames(15)
        await sound.wait_for_frames(50)
        await wait_until(lambda: sound.last.to_ndarray().max() > 1000, "the tone is heard")

    async def continues_on_new_connections(self) -> None:
        await wait_until(lambda: not self._transports() & self._first_transports, "the clients reconnect their media")
        await self.is_seen_and_heard()


@asynccontextmanager
async def call(sender_at: DevNode, receiver_at: DevNode) -> AsyncIterator[Call]:
    """Run a call during the block."""
    alice = sender_at.where["participants"][0]["token"]
    async with (
        connect(sender_at.url, alice, addresses=LOOPBACK) as sender,
        connect(receiver_at.url, sender_at.demo_token("bob"), addresses=LOOPBACK) as receiver,
    ):
        await receiver.join("demo")
        await sender.join("demo")
        published = [await sender.publish(track) for track in (TestPicture(), TestTone())]
        await catch_up(receiver)
        running = Call(sender, receiver, [Sink((await receiver.subscribe(track.id)).track) for track in published])
        await running.is_seen_and_heard()
        yield running


def media_issues(node: DevNode) -> list[str]:
    return [issue["message"] for issue in node.get("/v1/node")["attention"] if issue["kind"] == "media"]


async def refusal(node: DevNode, text: str) -> Reply:
    """Publish by WHIP until the answer contains the text, and return that answer."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while text not in (reply := await ask(node.where["whip"], body=OBS)).text:
            assert reply.status == 503
    return reply


def recorded_frames(folder: Path) -> int:
    frames = 0
    for path in folder.rglob("*.webm"):
        try:
            with av.open(str(path)) as file:
                frames += sum(1 for _ in file.decode(video=0)) if file.streams.video else 0
        except av.FFmpegError:  # the file has no complete header yet
            continue
    return frames


@pytest.mark.parametrize("has_cluster", ["true", *for_soak("false")])
async def test_call_and_recording_continue_when_the_node_switches_from_aiortc_to_the_native_engine(
    clone: FreshClone, has_cluster: str
) -> None:
    folder = clone.root / "calls"
    with clone.node(
        *ON_LOOPBACK, "--set", f"recording.folder={folder}", "--set", f"cluster.enabled={has_cluster}"
    ) as node:
        async with call(node, node) as running:
            ends: list[object] = []
            running.sender.on("recordingEnded", ends.append)
            await running.sender.call("startRecording")
            await wait_until(lambda: recorded_frames(folder) > 0, "the call is recorded")
            (issue,) = media_issues(node)
            assert "media use aiortc" in issue
            assert "still being built" in issue
            await assert_metrics(node.http, {'palaver_node_attention{kind="media"}': 1})

            clone.tell_cargo("finish")
            await wait_until(lambda: node.has_switched, "the node reports the switch")
            await running.continues_on_new_connections()
            frames = recorded_frames(folder)
            await wait_until(lambda: recorded_frames(folder) > frames + 60, "the recording grows")
            assert not ends
            assert not media_issues(node)
            await assert_metrics(node.http, {'palaver_node_attention{kind="media"}': 0})
            await assert_metrics(node.http, {"palaver_media_producers": 2})


async def test_livekit_client_is_asked_to_retry_until_the_native_media_engine_is_built_and_then_gets_video(
    clone: FreshClone,
) -> None:
    with clone.node() as node:
        async with python_client() as anna, python_client() as ben:
            with pytest.raises(AssertionError, match=f"ConnectError: .*LiveKit clients {BEING_BUILT}"):
                await anna.join(node.livekit_url, node.demo_token("anna"))
            async with api.LiveKitAPI(*node.where["livekit"].values()) as server:
                assert (await server.room.create_room(api.CreateRoomRequest(name="demo"))).name == "demo"

            clone.tell_cargo("finish")
            await wait_until(lambda: node.has_switched, "the node reports the switch")
            await anna.join(node.livekit_url, node.demo_token("anna"))
            await ben.join(node.livekit_url, node.demo_token("ben"))
            await anna.run("publish")
            await ben.receives("anna", "video")
            await ben.hears("anna")


@pytest.mark.soak  # the same refusal as for FFmpeg, and the same switch as for LiveKit's clients
async def test_whip_and_whep_clients_are_asked_to_retry_until_the_native_media_engine_is_built(
    clone: FreshClone,
) -> None:
    with clone.node(*ON_LOOPBACK) as node:
        whip, whep = node.where["whip"], node.where["whip"].replace("/whip/", "/whep/")
        for url, offer in ((whip, OBS), (whep, PLAYER)):
            reply = await ask(url, body=offer)
            assert (reply.status, reply.headers["Retry-After"]) == (503, "300")
            assert re.search(BEING_BUILT, reply.text)
        await wait_until(lambda: bool(node.logged("refused a client: WHIP encoders need")), "the terminal shows why")

        clone.tell_cargo("finish")
        await wait_until(lambda: node.has_switched, "the node reports the switch")
        async with player(whep) as watching, encoder(whip, "", clone.root):
            await watching.wait_for_playback()


def test_ffmpeg_whip_client_prints_the_retry_delay_while_the_native_media_engine_is_being_built(
    clone: FreshClone,
) -> None:
    with clone.node() as node, av.logging.Capture() as printed:
        level = av.logging.get_level()
        av.logging.set_level(av.logging.INFO)  # the default of the ffmpeg command
        try:
            with av.open(node.where["whip"], "w", format="whip", options=write_certificate(clone.root)) as output:
                output.add_stream("libopus", rate=48_000, layout="stereo")
                with pytest.raises(av.FFmpegError):
                    output.start_encoding()
        finally:
            av.logging.set_level(level)
    assert re.search(f"WHIP encoders {BEING_BUILT}", "".join(message for _, _, message in printed))


@pytest.mark.soak  # another test here switches one node
async def test_nodes_of_one_git_checkout_share_one_build_of_the_native_media_engine_and_all_switch_to_it(
    clone: FreshClone,
) -> None:
    with clone.node(*ON_LOOPBACK) as first, clone.node(*ON_LOOPBACK, "--join", first.where["gossip"]) as second:
        await wait_until(lambda: len(first.cluster_nodes) == 2, "the nodes form a cluster")
        clone.show_progress(0, 103)
        clone.show_progress(100, 103)
        for node in (first, second):
            assert int((await refusal(node, "65% done")).headers["Retry-After"]) < 240
        async with call(first, second) as running:
            clone.tell_cargo("finish")
            await wait_until(lambda: first.has_switched and second.has_switched, "both nodes report the switch")
            await running.continues_on_new_connections()
        assert not [
            issue for node in first.cluster_nodes for issue in node.get("attention", ()) if issue["kind"] == "media"
        ]


@pytest.mark.soak  # another test here switches a node during a call
async def test_call_continues_when_its_remote_media_node_switches_from_aiortc_to_the_native_engine(
    clone: FreshClone,
) -> None:
    """The room's owner has no media engine, so only the other node's announcement tells the owner of the switch."""
    without_media = ("--set", "media.embedded=false")
    with clone.node(*without_media) as owner:
        async with connect(owner.url, owner.demo_token("host")) as host:
            await host.join("demo", call="node")
            with clone.node(*ON_LOOPBACK, "--join", owner.where["gossip"]) as media:
                await wait_until(lambda: len(owner.cluster_nodes) == 2, "the nodes form a cluster")
                async with call(owner, owner) as running:
                    clone.tell_cargo("finish")
                    await wait_until(lambda: media.has_switched, "the node reports the switch")
                    await running.continues_on_new_connections()
                    await assert_metrics(media.http, {"palaver_media_consumers": 2})


async def test_failed_build_of_the_native_media_engine_is_reported_and_a_manual_rebuild_activates_it(
    clone: FreshClone,
) -> None:
    with clone.node() as node:
        clone.tell_cargo("fail")
        reply = await refusal(node, "could not be built (see .venv/engine.log); correct that and run `make engine`")
        assert "Retry-After" not in reply.headers
        assert "linker cc not found" in (clone.root / ".venv/engine.log").read_text()
        await wait_until(
            lambda: bool(node.logged("the native media engine could not be built")), "the terminal shows why"
        )
        with clone.make_engine():
            await refusal(node, "still being built")
            clone.tell_cargo("finish")
        await wait_until(lambda: node.has_switched, "the node reports the switch")
        assert (await ask(node.where["whip"], body=OBS)).status == 201


@pytest.mark.soak  # another test here has a build that fails
async def test_node_reports_that_cargo_is_too_old_to_build_the_native_media_engine(tmp_path: Path) -> None:
    with FreshClone(tmp_path, cargo_version="1.70.0").node() as node:
        assert re.search(r"needs Rust 1\.\d+ or newer", (await refusal(node, "this is cargo 1.70.0")).text)


@pytest.mark.soak  # another test here has a build that fails
async def test_calls_stay_on_aiortc_if_the_native_media_engine_cannot_start(clone: FreshClone) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        with clone.node(*ON_LOOPBACK, "--set", f"media.port={port}") as node:
            async with call(node, node) as running:
                clone.tell_cargo("finish")
                await refusal(node, f"is built but cannot start (media.port {port} cannot be opened")
                await running.is_seen_and_heard()


async def test_node_configured_for_aiortc_builds_no_native_engine_and_serves_audio_to_livekit_clients(
    clone: FreshClone,
) -> None:
    with clone.node("--set", "media.engine=aiortc") as node:
        async with python_client() as anna, python_client() as ben:
            await anna.join(node.livekit_url, node.demo_token("anna"))
            await ben.join(node.livekit_url, node.demo_token("ben"))
            await anna.run("speak")
            await ben.hears("anna")
        assert not media_issues(node)
        assert not (clone.root / ".venv/engine.lock").exists()


async def test_whip_and_whep_work_with_the_aiortc_media_engine(tmp_path: Path) -> None:
    async with (
        running_node(doors=WHIP_ENABLED, media={"engine": "aiortc"}) as node,
        player(endpoint_url(node, "/whep"), node.token("viewer", "studio")) as watching,
        encoder(endpoint_url(node, "/whip"), node.token("encoder", "studio"), tmp_path),
    ):
        await watching.wait_for_playback()
