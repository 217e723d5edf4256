"""LiveKit's SDK, an encoder, a player and the manual's example in a room with an audience."""

from pathlib import Path

import pytest
from livekit.protocol.room import UpdateParticipantRequest

from harness.livekit.client import python_client
from harness.livekit.scenarios import ROOM, _wait_for_data_channels, join, ours
from harness.livekit.server_api import call_api, server_token
from harness.processes.node import running_node
from harness.programs.manual import GATEWAY, code_blocks, run_example, wait_for_line
from harness.rtc.encoder import encoder
from harness.rtc.whip import WHIP_ENABLED, endpoint_url, player
from harness.suite.waiting import wait_until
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
            await mike.until(lambda state: state["messages"], "gets the question")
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
        async with (
            player(endpoint_url(node, "/whep"), node.token("viewer", ROOM)) as viewer,
            encoder(endpoint_url(node, "/whip"), node.token("encoder", ROOM), tmp_path),
        ):
            await viewer.wait_for_playback()
            await wait_until(lambda: host.room.audience == 1, "the player is counted")
            assert [peer.identity for peer in host.room.peers.values()] == ["encoder"]


@pytest.mark.parametrize("key", ["", pytest.param("secret", marks=pytest.mark.soak)], ids=["plain", "encrypted"])
async def test_livekit_application_sees_who_chats_and_moves_a_viewer_to_the_stage_and_back(key: str) -> None:
    async with (
        running_node(doors={"livekit": True}, rooms={"listed_peers": 1}) as node,
        python_client() as host,
        python_client() as lena,
    ):

        async def update(**fields: object) -> None:
            request = UpdateParticipantRequest(room=ROOM, identity="lena", **fields)
            await call_api(node, server_token(room=ROOM, roomAdmin=True), "UpdateParticipant", request)

        async def allow_publishing(is_allowed: bool) -> None:
            await update(permission={"can_publish": is_allowed, "can_publish_data": True, "can_subscribe": True})
            await lena.until(lambda state: state["participants"]["lena"]["canPublish"] == is_allowed, "is told")
            await host.until(lambda state: ("lena" in state["participants"]) == is_allowed, "sees the change")

        await join(host, node, "host", sharedKey=key)
        await join(lena, node, "lena", sharedKey=key, grants={"canPublish": False, "canPublishData": True})
        await update(metadata="hand raised")
        await host.until(lambda state: state["participants"].get("lena", {}).get("metadata"), "sees the hand")
        for is_allowed in True, False, True:
            await allow_publishing(is_allowed)
        await lena.run("speak")
        await host.until(lambda state: state["tones"].get("lena", 0) > 10, "hears the viewer")
        await allow_publishing(False)

        await _wait_for_data_channels(node, 2)
        await lena.run("say", "thanks", "chat", [], True)
        state = await host.until(lambda state: state["messages"], "gets the message")
        assert state["messages"] == [["lena", "chat", "thanks"]]


async def test_documented_webinar_host_lets_a_viewer_speak_and_removes_a_spammer(tmp_path: Path) -> None:
    (program,) = code_blocks("docs/webinars.md", "python")
    async with running_node() as node:
        token = node.token("host", ROOM, role="moderator")
        async with run_example(program, token, folder=tmp_path, places={GATEWAY: node.url, "garden": ROOM}) as host:
            await wait_for_line("the webinar is open", host)
            async with ours(node, "vera", role="observer") as vera, ours(node, "sam", role="observer") as sam:
                await vera.say("May I speak?")
                await wait_until(lambda: vera.room.grants["canPublish"] and len(sam.room.peers) == 2)
                await vera.say("Thank you")
                await wait_until(lambda: not vera.room.grants["canPublish"] and len(sam.room.peers) == 1)
                deleted: list[str] = []
                vera.on("messagesDeleted", lambda event: deleted.append(event["identity"]))
                await sam.say("buy now")
                await wait_until(lambda: deleted == ["sam"])
