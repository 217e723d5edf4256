"""Rooms whose media use several node processes, with our Python client, LiveKit's SDK, WHIP, WHEP and a recorder."""

import asyncio
import json
import time
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from functools import partial
from pathlib import Path
from subprocess import Popen
from typing import Any

import av
import numpy as np
import pytest

from harness.livekit.balancer import balancer
from harness.livekit.client import LiveKitClient, python_client
from harness.networks.host_cluster import host_cluster
from harness.networks.host_network import needs_hosts
from harness.processes.cluster import ClusterNode
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.encoder import encoder
from harness.rtc.media import Sink
from harness.rtc.media_room import subscribe_and_wait
from harness.rtc.spanning_rooms import FPS, exchange_video, media_nodes, room_in_regions, wait_for_video
from harness.rtc.video_measurements import NATIVE, ROOM, joined_client, without_congestion, without_ice_timeout
from harness.rtc.whip import Player, endpoint_url, player
from harness.suite.waiting import poll_until, wait_until
from palaver.auth.tokens import mint
from palaver.client import Client, Event
from palaver.rtc.patterns import TestPicture, TestTone, read_number


def offers(client: Client) -> list[tuple[object, str]]:
    """Return each peer connection of a client with its latest offer."""
    return [(transport.pc, transport.pc.localDescription.sdp) for transport in client.media._transports]


def note_failure(failures: list[str], name: str, event: Event) -> None:
    """Append a client's name to `failures` if a `transportState` event reports a failure."""
    if event["state"] == "failed":
        failures.append(name)


async def wait_for_sound(sink: Sink) -> None:
    """Wait until a further audio frame is louder than silence."""
    await sink.wait_for_frames()
    await wait_until(lambda: np.max(sink.last.to_ndarray()) > 1_000, "a tone is heard")


@pytest.mark.measured_gaps
@without_congestion
@without_ice_timeout
async def test_call_across_three_media_nodes_survives_the_loss_of_the_room_owner_and_one_media_node(
    tmp_path: Path,
) -> None:
    async with room_in_regions(tmp_path, "oabc") as cluster, AsyncExitStack() as stack:
        clients = {name: await stack.enter_async_context(joined_client(cluster.nodes[name], name)) for name in "abc"}
        speakers: list[set[str]] = []
        clients["c"].on("activeSpeakers", lambda event: speakers.append({*event["peers"]}))
        microphones = [await clients[name].publish(TestTone(), source="microphone") for name in "ab"]
        both = {clients[name].room.you.id for name in "ab"}
        await wait_until(lambda: both in speakers, "the speakers of two nodes are announced together")
        await microphones[1].close()
        sound = await subscribe_and_wait(clients["c"], microphones[0])
        await wait_for_sound(sound)
        sinks = await exchange_video(clients)
        assert await media_nodes(cluster.nodes["o"]) == {"a": "a", "b": "b", "c": "c"}

        failures: list[str] = []
        for name, client in clients.items():
            client.on("transportState", partial(note_failure, failures, name))
        before = {name: offers(client) for name, client in clients.items()}
        cluster.nodes["o"].process.kill()
        # Four seconds outlast the takeover, in which the successor replaces all pipes.
        missing = await asyncio.gather(*(sink.missing_frames(4 * FPS) for sink in sinks.values()))
        assert dict(zip(sinks, missing, strict=True)) == {pair: [] for pair in sinks}
        await wait_for_sound(sound)
        assert failures == []

        (owner,) = await asyncio.to_thread(cluster.owners, ROOM)
        lost = next(name for name in "abc" if name != owner.name)
        others = [name for name in "abc" if name != lost]
        cluster.nodes[lost].running.kill()
        assert await sinks[others[0], others[1]].missing_frames(2 * FPS) == []
        await wait_for_video(sinks.values(), 2 * FPS)
        await wait_for_sound(sound)
        assert {*failures} <= {lost}
        assert [offers(clients[name]) for name in others] == [before[name] for name in others]
        assert (await media_nodes(owner))[lost] in others


async def check_livekit_call(sender: LiveKitClient, name: str, receiver: LiveKitClient, receiver_name: str) -> None:
    """Check that a participant's sound, mute and reliable data reach another participant."""

    def is_on(state: dict[str, Any]) -> bool | None:
        return state["participants"].get(name, {}).get("tracks", {}).get("microphone")

    await receiver.hears(name)
    await sender.run("mute", "microphone", True)
    await receiver.until(lambda state: is_on(state) is False, "sees the mute")
    await sender.run("mute", "microphone", False)
    await receiver.until(is_on, "sees the end of the mute")
    await receiver.hears(name)
    digest = await sender.run("file", 200_000, [receiver_name])
    await receiver.until(lambda state: [name, "file", digest] in state["messages"], "has the file")


@pytest.mark.measured_gaps
@pytest.mark.soak
async def test_livekit_clients_at_two_nodes_continue_after_one_media_node_was_killed(tmp_path: Path) -> None:
    async with (
        room_in_regions(tmp_path, "abc", "--set", "doors.livekit=true") as cluster,
        python_client() as lena,
        python_client() as mike,
        balancer(cluster.nodes["b"].running.url) as proxy,
    ):
        a, b, c = (cluster.nodes[name].running for name in "abc")
        await lena.join(a.url.removesuffix("/v1"), mint(KEY_ID, SECRET, identity="lena", room=ROOM, now=time.time()))
        await mike.join(proxy.url, mint(KEY_ID, SECRET, identity="mike", room=ROOM, now=time.time()))
        await mike.run("simulcast")
        await lena.run("publish")
        await lena.sees_height("mike", 540)
        await lena.run("quality", "mike", "LOW")
        await lena.sees_height("mike", 180)
        await mike.run("speak")

        async def check_call(mikes_node: str) -> None:
            await check_livekit_call(lena, "lena", mike, "mike")
            await check_livekit_call(mike, "mike", lena, "lena")
            await mike.receives("lena", "video")
            await lena.receives("mike", "video")
            assert await media_nodes(cluster.nodes["a"]) == {"lena": "a", "mike": mikes_node}

        await check_call("b")
        proxy.use(c.url)
        b.kill()
        await mike.until(lambda state: state["log"][-1:] == ["reconnected"], "has reconnected")
        await check_call("c")
        await lena.sees_height("mike", 540)
        assert (await lena.run("state"))["log"] == []


async def wait_for_stream(*players: Player) -> None:
    for watching in players:
        await watching.video.wait_for_frames(15)
        await wait_for_sound(watching.audio)


@pytest.mark.soak
@pytest.mark.measured_gaps
@without_congestion
async def test_whep_players_survive_the_loss_of_an_unrelated_node_and_of_the_node_of_the_whip_encoder(
    tmp_path: Path,
) -> None:
    async with room_in_regions(tmp_path, "abcd", "--set", "doors.whip=true") as cluster, AsyncExitStack() as stack:
        a, b, c, d = (cluster.nodes[name] for name in "abcd")

        async def watch(node: ClusterNode) -> Player:
            url, token = endpoint_url(node.running, f"/whep/{ROOM}"), node.running.token(f"viewer-{node.name}")
            return await stack.enter_async_context(player(url, token))

        def publish(node: ClusterNode, keyframe_interval: int = 0) -> AbstractAsyncContextManager[Popen[bytes]]:
            url = endpoint_url(node.running, f"/whip/{ROOM}")
            return encoder(url, node.running.token("stage"), tmp_path, keyframe_interval=keyframe_interval)

        def transport_states() -> list[str]:
            participants = a.get(f"/v1/rooms/{ROOM}/participants")["participants"]
            return [transport["state"] for participant in participants for transport in participant["lines"]]

        # With a single keyframe, a late viewer only gets a picture from the video that the encoder's node has kept.
        async with publish(b, keyframe_interval=1_000_000) as ffmpeg:
            await asyncio.to_thread(poll_until, lambda: transport_states() == ["connected"])
            first = await watch(a)
            await first.video.wait_for_frames(50)
            late, doomed = await watch(c), await watch(d)
            await wait_for_stream(first, late, doomed)
            assert await media_nodes(a) == {"viewer-a": "a", "stage": "b", "viewer-c": "c", "viewer-d": "d"}
            d.running.kill()
            await wait_for_stream(first, late)
            b.running.kill()
            assert await asyncio.to_thread(ffmpeg.wait, 60) != 0
        # The sessions of the killed nodes must end, or the players would never change to a backup.
        await asyncio.to_thread(poll_until, lambda: transport_states() == ["connected"] * 2)
        async with publish(c):
            # On a busy machine, the players may still be decoding frames of the first encoder.
            await asyncio.to_thread(poll_until, lambda: transport_states() == ["connected"] * 3)
            await wait_for_video([first.video, late.video], 75)
            await wait_for_stream(first, late)
            assert await media_nodes(a) == {"viewer-a": "a", "stage": "c", "viewer-c": "c"}


@pytest.mark.soak
@pytest.mark.measured_gaps
async def test_recording_includes_tracks_from_other_media_nodes_and_survives_the_loss_of_one(tmp_path: Path) -> None:
    folder = tmp_path / "calls"

    def size(identity: str) -> int:
        return sum(file.stat().st_size for file in folder.glob(f"*/{identity}*.webm"))

    async def wait_for_growth() -> None:
        goals = {identity: size(identity) + 60_000 for identity in ("bob", "carol")}
        await wait_until(lambda: all(size(identity) > goal for identity, goal in goals.items()), "the files grow")

    async with (
        room_in_regions(tmp_path, "abc", "--set", f"recording.folder={folder}") as cluster,
        joined_client(cluster.nodes["b"], "bob") as bob,
        joined_client(cluster.nodes["c"], "carol") as carol,
    ):
        owner, pictures = cluster.nodes["a"], {"bob": TestPicture(), "carol": TestPicture()}
        for client, picture in zip((bob, carol), pictures.values(), strict=True):
            await client.publish(TestTone(), source="microphone")
            await client.publish(picture)
        await asyncio.to_thread(owner.post, f"/v1/rooms/{ROOM}/recording")
        await wait_for_growth()
        (index,) = folder.glob("*/recording.json")
        assert await media_nodes(owner) == {"bob": "b", "carol": "c", index.parent.name: "a"}
        cluster.nodes["c"].running.kill()
        killed_at = {identity: picture.frames for identity, picture in pictures.items()}
        await wait_for_growth()
        await wait_for_growth()
        await asyncio.to_thread(owner.delete, f"/v1/rooms/{ROOM}/recording")
        await wait_until(lambda: '"ended": "stopped"' in index.read_text(), "the files are complete")
        assert len(owner.running.logged("recording")) == 1, "the recorder was not replaced"

    files = json.loads(index.read_text())["files"]
    assert sorted(file["identity"] for file in files) == ["bob", "carol"]
    for file in files:
        with av.open(str(index.with_name(file["file"]))) as container:
            frames = [*container.decode()]
        numbers = {frame.time: read_number(frame) for frame in frames if isinstance(frame, av.VideoFrame)}
        sounds = [frame for frame in frames if isinstance(frame, av.AudioFrame)]
        loud_times = [frame.time for frame in sounds if np.max(frame.to_ndarray()) > 0.05]
        after_kill = [seconds for seconds, number in numbers.items() if number > killed_at[file["identity"]]]
        assert [*numbers.values()] == sorted(numbers.values())
        assert 15 < len(after_kill) < len(numbers)
        assert loud_times[0] < after_kill[0] < after_kill[15] < loud_times[-1]


def regional_host_flags() -> dict[int, tuple[str, ...]]:
    """Return the flags that make each of two hosts a media node in a region of its own."""
    settings = ("media.addresses=10.77.0.{}", "gateway.host=10.77.0.{}", "node.region=region-{}")
    return {host: (*NATIVE, *(f"--set={setting.format(host)}" for setting in settings)) for host in (1, 2)}


@pytest.mark.soak  # test_remote_media_machine.py simulates cuts, and another test here blocks the path
@pytest.mark.default_timeouts
@pytest.mark.measured_gaps
@needs_hosts()
@without_congestion
async def test_nobody_moves_after_a_dropout_of_two_seconds_between_media_nodes(tmp_path: Path) -> None:
    with host_cluster(tmp_path, 2, regional_host_flags()) as cluster:
        network, (owner, other) = cluster.network, cluster.alive
        network.add(3)
        with network.inside(3):
            join = partial(joined_client, addresses=[network.address(3)])
            async with join(owner, "alice") as alice, join(other, "bob") as bob:
                sinks = await exchange_video({"alice": alice, "bob": bob})
                placement = await media_nodes(owner)
                assert len({*placement.values()}) == 2
                network.block_udp(1, 2, except_port=7882)
                await asyncio.sleep(2.3)  # the length of the dropout
                network.remove_faults()
                await wait_for_video(sinks.values(), 3 * FPS)
                assert await media_nodes(owner) == placement


@pytest.mark.default_timeouts
@needs_hosts()
@without_ice_timeout
async def test_call_falls_back_to_one_media_node_if_a_firewall_blocks_media_between_nodes(tmp_path: Path) -> None:
    with host_cluster(tmp_path, 2, regional_host_flags()) as cluster:
        network, (owner, other) = cluster.network, cluster.alive
        network.add(3)
        network.block_udp(1, 2, except_port=7882)
        with network.inside(3):
            join = partial(joined_client, addresses=[network.address(3)])
            async with join(owner, "alice") as alice, join(other, "bob") as bob:
                failures: list[str] = []
                for name, client in (("alice", alice), ("bob", bob)):
                    client.on("transportState", partial(note_failure, failures, name))
                sinks = await exchange_video({"alice": alice, "bob": bob})
                await wait_for_video(sinks.values(), 2 * FPS)
                assert len({*failures}) == 1, "only one client reconnects"
                assert len(failures) <= 2, "its two transports fail once"
                assert len({*(await media_nodes(owner)).values()}) == 1

        def media_issues() -> list[str]:
            return [issue["message"] for issue in owner.get("/v1/node")["attention"] if issue["kind"] == "media"]

        (message,) = await asyncio.to_thread(poll_until, media_issues)
        assert all(text in message for text in ("10.77.0.1:", "10.77.0.2:", "allow UDP"))
