"""LiveKit's SDK, an encoder and a player in a room with an audience, which gets its events in batches."""

from __future__ import annotations

from pathlib import Path

from harness.encoder import encoder
from harness.livekit.client import python_client
from harness.livekit.scenarios import ROOM, _wait_for_data_channels, join, ours
from harness.node import running_node
from harness.waiting import wait_until
from harness.whip import WHIP_ENABLED, endpoint_url, player
from palaver.rtc.patterns import TestTone


async def test_livekit_clients_in_the_audience_of_a_large_room_listen_chat_and_become_speakers() -> None:
    async with running_node(doors={"livekit": True}, rooms={"listed_peers": 1}) as node:
        node.node.plane.sessions.delivery.max_immediate = 0
        async with ours(node, "host", role="owner") as host, python_client() as lena, python_client() as mike:
            heard: list[tuple[str, str]] = []
            host.on("message", lambda event: heard.append((event["name"], event["data"])))
            await join(lena, node, "lena")
            await join(mike, node, "mike")
            await host.publish(TestTone(), source="microphone")
            await lena.hears("host")
            await wait_until(lambda: host.room.audience == 2, "the host learns the size of the audience")
            state = await lena.until(lambda state: state["size"] == 3, "learns the size of the room")
            assert "mike" not in state["participants"] and not host.room.peers

            await _wait_for_data_channels(node, 2)
            await lena.run("say", "a question", "chat", [], True)
            await wait_until(lambda: heard == [("Lena", "a question")], "the host gets the question")
            await host.say("an answer", topic="chat")
            state = await mike.until(lambda state: len(state["messages"]) >= 2, "gets both messages")
            assert [text for _, _, text in state["messages"]] == ["a question", "an answer"]

            await lena.run("publish")
            await mike.receives("lena", "video", "audio")
            assert [peer.name for peer in host.room.peers.values()] == ["Lena"]


async def test_whep_player_in_the_audience_of_a_large_room_plays_a_whip_stream_that_starts_later(
    tmp_path: Path,
) -> None:
    async with running_node(doors=WHIP_ENABLED, rooms={"listed_peers": 1}) as node, ours(node, "host") as host:
        node.node.plane.sessions.delivery.max_immediate = 0
        async with player(endpoint_url(node, "/whep"), node.token("viewer", ROOM)) as viewer:
            with encoder(endpoint_url(node, "/whip"), node.token("encoder", ROOM), tmp_path):
                await viewer.wait_for_playback()
                await wait_until(lambda: host.room.audience == 1, "the player is counted")
                assert [peer.identity for peer in host.room.peers.values()] == ["encoder"]
