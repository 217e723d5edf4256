"""Features that applications with LiveKit's SDKs use, each as a scenario that every SDK runs against a node.

`FEATURES` and `BROWSER_FEATURES` name the scenarios. The list in docs/coming-from-livekit.md is generated from these names.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

from livekit.protocol.room import MoveParticipantRequest, UpdateSubscriptionsRequest
from playwright.async_api import Error

from harness.livekit.balancer import balancer
from harness.livekit.client import LiveKitClient, Sdk
from harness.livekit.server_api import call_api, server_token
from harness.processes.cluster import process_cluster
from harness.processes.node import RunningNode
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.video_measurements import NATIVE
from harness.suite.waiting import wait_until
from palaver.auth.tokens import mint
from palaver.client import Client, connect
from palaver.rtc.patterns import TestPicture, TestTone

ROOM = "garden"


def livekit_url(node: RunningNode) -> str:
    return node.url.removesuffix("/v1")


async def join(client: LiveKitClient, node: RunningNode, identity: str, **options: object) -> None:
    grants = options.pop("grants", {})
    assert isinstance(grants, dict)
    token = node.token(identity, ROOM, name=identity.title(), **grants)
    await client.join(str(options.pop("url", livekit_url(node))), token, **options)


@asynccontextmanager
async def ours(node: RunningNode, identity: str, **token: Any) -> AsyncIterator[Client]:
    """Join the room with our own Python client."""
    async with connect(
        node.url, node.token(identity, ROOM, name=identity.title(), **token), addresses=LOOPBACK
    ) as client:
        await client.join(ROOM)
        yield client


def _tracks(identity: str) -> Callable[[dict[str, Any]], dict[str, bool]]:
    """Return a function for the tracks of a participant by source, and whether each is on."""
    return lambda state: state["participants"].get(identity, {}).get("tracks", {})


async def exchange_audio_and_video(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto:
        await join(lena, node, "lena")
        await lena.run("publish")
        await wait_until(lambda: len(otto.room.producers) == 2, "both tracks are announced")
        for producer in list(otto.room.producers.values()):
            await Sink((await otto.subscribe(producer.id)).track).wait_for_frames()
        await otto.publish(TestPicture(320, 180, fps=5), source="camera")
        await otto.publish(TestTone(), source="microphone")
        await lena.receives("otto", "video", "audio")


async def see_names_and_mutes(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto:
        await join(lena, node, "lena")
        await lena.run("publish")
        await wait_until(lambda: len(otto.room.producers) == 2, "both tracks are announced")
        tracks = {track.source: track for track in otto.room.producers.values()}
        assert [peer.name for peer in otto.room.peers.values()] == ["Lena"]
        state = await lena.until(lambda state: "otto" in state["participants"], "sees Otto")
        assert state["participants"]["otto"]["name"] == "Otto"

        await lena.run("mute", "microphone", True)
        await wait_until(lambda: tracks["microphone"].paused, "Lena's mute is visible")
        await lena.run("mute", "microphone", False)
        await wait_until(lambda: not tracks["microphone"].paused, "she speaks again")
        await lena.run("unpublish", "camera")
        await wait_until(lambda: [*otto.room.producers] == [tracks["microphone"].id], "her camera is off")

        published = await otto.publish(TestTone(), source="microphone")
        await lena.until(lambda state: _tracks("otto")(state) == {"microphone": True}, "sees the track")
        await otto.call("pauseProducer", id=published.id)
        await lena.until(lambda state: _tracks("otto")(state) == {"microphone": False}, "sees the mute")


async def change_name_metadata_and_attributes(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto:
        await join(lena, node, "lena", grants={"canUpdateOwnMetadata": True})
        await lena.run("describe", "Lena L.", "a doctor", {"hand": "raised"})
        peer = next(iter(otto.room.peers.values()))
        await wait_until(lambda: peer.attributes.get("hand") == "raised", "Otto sees the attribute")
        assert peer.name == "Lena L."
        assert peer.attributes["lk.metadata"] == "a doctor"
        await otto.call("updatePeer", attributes={"lk.metadata": "a patient", "mood": "fine"})
        state = await lena.until(
            lambda state: state["participants"]["otto"]["attributes"] == {"mood": "fine"}, "sees the change"
        )
        assert state["participants"]["otto"]["metadata"] == "a patient"


async def obey_a_moderator(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto", role="moderator") as otto:
        await join(lena, node, "lena")
        await lena.run("publish")
        await wait_until(lambda: len(otto.room.producers) == 2, "both tracks are announced")
        peer = next(iter(otto.room.peers))
        await otto.call("mute", target={"peer": peer, "source": "microphone"})
        await lena.until(lambda state: not _tracks("lena")(state)["microphone"], "is muted")
        await otto.call("kickUser", peer=peer)
        await lena.until(lambda state: state["log"] == ["disconnected PARTICIPANT_REMOVED"], "is removed")


async def restrict_who_receives_tracks(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto, ours(node, "nora") as nora, balancer(node.url) as proxy:
        await join(lena, node, "lena", url=proxy.url)
        await lena.run("publish")
        await wait_until(lambda: len(otto.room.producers) == len(nora.room.producers) == 2, "both see tracks")
        await lena.run("restrict", ["otto"])
        await wait_until(lambda: not nora.room.producers, "Nora sees none")
        await wait_until(lambda: len(otto.room.producers) == 2, "Otto still does")
        for producer in list(otto.room.producers.values()):
            await Sink((await otto.subscribe(producer.id)).track).wait_for_frames()

        proxy.gate.clear()
        proxy.cut()
        await lena.until(lambda state: state["log"] == ["reconnecting"], "notices the lost connection")
        await lena.run("restrict", None)
        proxy.gate.set()
        await wait_until(lambda: len(nora.room.producers) == 2, "the resumed session lifts the restriction")


async def select_a_simulcast_layer(node: RunningNode, sdk: Sdk) -> None:
    """With dynacast, the publisher stops the layers that nobody receives, and must start one of them again."""
    async with sdk() as lena, sdk() as mike:
        await join(lena, node, "lena")
        await join(mike, node, "mike", dynacast=True)
        await mike.run("simulcast")
        await lena.sees_height("mike", 540)
        for quality, height in (("LOW", 180), ("MEDIUM", 360)):
            await lena.run("quality", "mike", quality)
            await lena.sees_height("mike", height)


async def adapt_to_the_video_element(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, sdk() as mike:
        await join(lena, node, "lena", adaptiveStream=True)
        await join(mike, node, "mike", dynacast=True)
        await mike.run("simulcast")
        await lena.receives("mike", "video")
        large, small = "width: 640px; height: 360px", "width: 160px; height: 90px"
        for style, height in ((large, 360), (small, 180)):
            await lena.run("display", "mike", style)
            await lena.sees_height("mike", height)

        room = node.node.plane.sessions.rooms[ROOM]
        (consumer,) = room.participants[room.peer_of["lena"]].consumers.values()
        await lena.run("display", "mike", "display: none")
        await wait_until(lambda: consumer.paused)
        await lena.run("display", "mike", large)
        await lena.sees_height("mike", 360)
        await lena.run("quality", "mike", "LOW")  # the SDK compares the size of this layer with that of the element
        await lena.sees_height("mike", 180)


async def see_active_speakers(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto:
        announced: list[str] = []
        otto.on("activeSpeakers", lambda event: announced.extend(event["peers"]))
        await join(lena, node, "lena")
        microphone = await otto.publish(TestTone(), source="microphone")
        await lena.until(lambda state: state["speakers"] == ["otto"], "sees that Otto speaks")
        await otto.call("pauseProducer", id=microphone.id)
        await lena.until(lambda state: not state["speakers"], "sees that Otto is silent")
        await lena.run("speak")
        (peer,) = otto.room.peers
        await wait_until(lambda: peer in announced, "Otto sees that Lena speaks")


async def receive_a_changing_set_of_tracks(node: RunningNode, sdk: Sdk) -> None:
    """More videos than the client has offered sections for, and tracks that take over the sections of others."""
    async with sdk() as lena, AsyncExitStack() as stack:
        await join(lena, node, "lena")
        others = [await stack.enter_async_context(ours(node, f"guest{number}")) for number in range(5)]
        published = [await guest.publish(TestPicture(160, 90, fps=5), source="camera") for guest in others]
        for guest in others:
            await lena.receives(guest.room.you.identity, "video")
        for guest, track in zip(others[:2], published, strict=False):
            await guest.media.unpublish(track)
        for guest in others[:2]:
            await guest.publish(TestPicture(160, 90, fps=5), source="screen")
            await lena.receives(guest.room.you.identity, "video")


async def exchange_messages_with_other_clients(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto:
        heard: list[list[Any]] = []
        otto.on("message", lambda event: heard.append([event["identity"], event["topic"], event["data"]]))
        await join(lena, node, "lena")
        await _wait_for_data_channels(node, 1)
        await lena.run("say", "hello", "chat", [], True)
        await lena.run("say", '{"x": 1}', "cursor", ["otto"], False)
        await wait_until(lambda: len(heard) == 2, "both messages arrive")
        assert sorted(heard) == [["lena", "chat", "hello"], ["lena", "cursor", {"x": 1}]]
        await otto.say("hi", topic="chat")
        await otto.say([2], topic="cursor")
        state = await lena.until(lambda state: len(state["messages"]) == 2, "both messages arrive")
        assert state["messages"] == [["otto", "chat", "hi"], ["otto", "cursor", "[2]"]]


async def exchange_data_packets(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, sdk() as mike, sdk() as nora:
        for identity, client in (("lena", lena), ("mike", mike), ("nora", nora)):
            await join(client, node, identity)
        await lena.until(lambda state: len(state["participants"]) == 3, "sees everybody")
        await lena.run("say", "only you", "chat", ["mike"], True)
        await lena.run("say", "all", "chat", [], True)
        assert await lena.run("call", "mike", "hello") == "lena says hello"
        await lena.run("text", "long text " * 5000, ["mike"])
        digest = await lena.run("file", 5_000_000, ["mike"])
        state = await mike.until(lambda state: len(state["messages"]) == 4, "all messages arrive")
        assert state["messages"] == [
            ["lena", "chat", "only you"],
            ["lena", "chat", "all"],
            ["lena", "text", "long text " * 5000],
            ["lena", "file", digest],
        ]
        assert (await nora.run("state"))["messages"] == [["lena", "chat", "all"]]


async def resume_after_a_lost_connection(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto, balancer(node.url) as proxy:
        await join(lena, node, "lena", url=proxy.url)
        await lena.run("publish")
        await wait_until(lambda: len(otto.room.producers) == 2, "both tracks are announced")
        peers, producers = dict(otto.room.peers), dict(otto.room.producers)
        await otto.publish(TestTone(), source="microphone")
        await lena.receives("otto", "audio")
        async with ours(node, "guest"):
            await lena.until(lambda state: "guest" in state["participants"], "sees the guest")
            proxy.gate.clear()
            proxy.cut()
        await otto.publish(TestPicture(320, 180, fps=5), source="camera")
        proxy.gate.set()
        state = await lena.until(lambda state: state["log"][-1:] == ["reconnected"], "is back")
        await lena.receives("otto", "audio", "video")
        assert sorted(state["participants"]) == ["lena", "otto"], "the guest has left in the meantime"
        assert (otto.room.peers.keys(), otto.room.producers.keys()) == (peers.keys(), producers.keys())


async def follow_a_move(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto, ours(node, "nora") as nora:
        await join(lena, node, "lena")
        await lena.run("publish")
        await otto.publish(TestTone(), source="microphone")
        await wait_until(lambda: len(otto.room.producers) == 2, "both tracks are announced")
        await lena.receives("otto", "audio")
        await nora.publish(TestPicture(160, 90, fps=5), source="camera")
        token = server_token(roomAdmin=True, room=ROOM, destinationRoom="shed")
        for identity in ("nora", "lena"):
            request = MoveParticipantRequest(room=ROOM, identity=identity, destination_room="shed")
            assert await call_api(node, token, "MoveParticipant", request) == ("ok", b"")
            await wait_until(lambda: nora.room.id == "shed", "our client has followed")
        await wait_until(lambda: len(nora.room.producers) == 2, "Lena's tracks are in the new room")
        for producer in list(nora.room.producers.values()):
            await Sink((await nora.subscribe(producer.id)).track).wait_for_frames()
        await lena.receives("nora", "video")
        state = await lena.until(lambda state: state["room"] == "shed", "knows the new room")
        assert "moved" in state["log"]
        if "participants" in state:  # the Go program does not report them
            assert sorted(state["participants"]) == ["lena", "nora"]
        await wait_until(lambda: not otto.room.peers, "both have left the previous room")


async def receive_what_the_server_assigns(node: RunningNode, sdk: Sdk) -> None:
    async with sdk() as lena, ours(node, "otto") as otto, balancer(node.url) as proxy:
        await join(lena, node, "lena", url=proxy.url, autoSubscribe=False)
        camera = await otto.publish(TestPicture(160, 90, fps=5), source="camera")
        token = server_token(roomAdmin=True, room=ROOM)
        request = UpdateSubscriptionsRequest(room=ROOM, identity="lena", track_sids=[f"TR_{camera.id}"], subscribe=True)
        assert await call_api(node, token, "UpdateSubscriptions", request) == ("ok", b"")
        await lena.receives("otto", "video")

        proxy.cut()
        await lena.until(lambda state: state["log"][-1:] == ["reconnected"], "has resumed")
        await lena.receives("otto", "video")
        room = node.node.plane.sessions.rooms[ROOM]
        consumers = room.participants[room.peer_of["lena"]].consumers
        assert len(consumers) == 1

        request.subscribe = False
        assert await call_api(node, token, "UpdateSubscriptions", request) == ("ok", b"")
        await wait_until(lambda: not consumers)


async def survive_the_loss_of_a_node(directory: Path, sdk: Sdk) -> None:
    """Two participants behind a load balancer, on two nodes. Each node is killed once.

    The first node owns the room but has no media engine, so both participants keep their seats. The second node forwards the
    media, so they join again.
    """
    with process_cluster(directory, "", "--set", "doors.livekit=true") as cluster:
        owner = cluster.start("a")
        owner.post(f"/v1/rooms/{ROOM}/open", {"waitS": 300})
        media_node = cluster.start("b", *NATIVE)
        async with sdk() as lena, sdk() as mike, balancer(owner.running.url, media_node.running.url) as proxy:
            for identity, client in (("lena", lena), ("mike", mike)):
                token = mint(KEY_ID, SECRET, identity=identity, room=ROOM, now=time.time())
                await client.join(proxy.url, token)
                await client.run("publish")
            await _talk(lena, mike)
            assert cluster.owners(ROOM) == [owner]
            seats = await _sids(lena)

            owner.running.kill()
            await lena.until(lambda state: state["log"][-1:] == ["reconnected"], "has resumed")
            await _talk(lena, mike)
            assert await _sids(lena) == await _sids(mike) == seats, "a participant has joined again"

            # In a thread, because this event loop runs the balancer.
            restarted = await asyncio.to_thread(cluster.start, "a", *NATIVE)
            proxy.add(restarted.running.url)
            media_node.running.kill()
            await _talk(lena, mike)


async def _sids(client: LiveKitClient) -> dict[str, str]:
    """Return the sid of each participant that a client knows, by identity."""
    participants = (await client.run("state"))["participants"]
    return {identity: participant["sid"] for identity, participant in participants.items()}


async def _talk(lena: LiveKitClient, mike: LiveKitClient) -> None:
    """Wait until both see and hear each other, and one can call the other."""
    await lena.receives("mike", "video", "audio")
    await mike.receives("lena", "video", "audio")

    async def is_answered() -> bool:
        try:
            return await lena.run("call", "mike", "hello") == "lena says hello"
        except AssertionError, Error:  # a call fails while a client reconnects
            return False

    await wait_until(is_answered, pause=0.5)


async def deliver_frame(publisher: LiveKitClient, subscriber: LiveKitClient, track: str, size: int) -> None:
    """Send frames on a data track until one arrives, because data tracks are lossy."""
    sent: set[str] = set()

    async def has_arrived() -> bool:
        if sent.intersection((await subscriber.run("state"))["dataTracks"].get(track, ())):
            return True
        sent.add(await publisher.run("push_frame", track, size))
        return False

    await wait_until(has_arrived, pause=0.1)


async def _wait_for_data_channels(node: RunningNode, number: int) -> None:
    """Wait until LiveKit clients can receive lossy packets."""
    media = node.node.plane.sessions.rooms[ROOM].media
    await wait_until(lambda: len(media.data_channels("_reliable")) == number, "the data channels are open")


FEATURES: dict[str, Callable[[RunningNode, Sdk], Awaitable[None]]] = {
    "audio and video": exchange_audio_and_video,
    "names, tracks and mutes": see_names_and_mutes,
    "metadata and attributes": change_name_metadata_and_attributes,
    "mute and removal by a moderator": obey_a_moderator,
    "permission to receive tracks": restrict_who_receives_tracks,
    "simulcast, `setVideoQuality` and dynacast": select_a_simulcast_layer,
    "active speakers": see_active_speakers,
    "tracks that come and go": receive_a_changing_set_of_tracks,
    "messages": exchange_messages_with_other_clients,
    "data, RPC, text streams and files": exchange_data_packets,
    "resume after a lost connection": resume_after_a_lost_connection,
    "`MoveParticipant`": follow_a_move,
    "`UpdateSubscriptions`": receive_what_the_server_assigns,
}
BROWSER_FEATURES: dict[str, Callable[[RunningNode, Sdk], Awaitable[None]]] = {
    "adaptive stream": adapt_to_the_video_element,
}
"""Features that only livekit-client has."""
