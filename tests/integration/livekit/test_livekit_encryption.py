"""End-to-end encrypted tracks of LiveKit clients pass through the node, and only clients with the key play them."""

import asyncio
import logging
from collections.abc import AsyncIterator

import pytest
from aiohttp import ClientWebSocketResponse
from livekit.protocol.models import Encryption

from harness.inputs.offers import media, offer
from harness.livekit.client import python_client
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.scenarios import ROOM, join, ours
from harness.processes.node import RunningNode, running_node
from harness.rtc.whip import endpoint_url, player
from palaver.client import MediaEnded


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors={"livekit": True, "whip": True}) as running:
        yield running


async def send_offer(socket: ClientWebSocketResponse, *track_ids: str) -> None:
    sdp = offer(*(media("opus", "a=sendonly", f"a=msid:- {id}") for id in track_ids))
    await send(socket, offer={"type": "offer", "sdp": sdp})


def published_mids(node: RunningNode) -> list[str | None]:
    return [producer.mid for producer in node.node.plane.sessions.rooms[ROOM].media.producers]


async def test_only_livekit_clients_with_the_e2ee_key_decode_the_audio_video_and_data_of_a_publisher(
    node: RunningNode, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "palaver.doors.media_session")
    async with python_client() as lena, python_client(True) as max, python_client() as eve, ours(node, "otto") as otto:
        await asyncio.gather(
            join(eve, node, "eve"),
            join(max, node, "max", sharedKey="a secret"),
            join(lena, node, "lena", sharedKey="a secret"),
        )
        await lena.run("publish")
        await eve.until(lambda state: state["received"].get("lena audio", 0) >= 100, "receives audio")
        await max.until(lambda state: state["tones"].get("lena", 0) >= 100, "hears the tone")
        await max.until(lambda state: state["received"].get("lena video", 0) >= 20, "decodes the video")
        await lena.run("say", "for key holders", "chat", [], True)
        await max.until(lambda state: state["messages"] == [["lena", "chat", "for key holders"]], "reads the message")

        # Ciphertext sometimes passes as a VP8 frame, and noise as a tone.
        state, reference = await eve.run("state"), await max.run("state")
        assert state["received"].get("lena video", 0) < reference["received"]["lena video"] / 2
        assert state["tones"].get("lena", 0) < state["received"]["lena audio"] / 10
        assert not state["messages"]
        assert [producer.encrypted for producer in otto.room.producers.values()] == [True, True]
        with pytest.raises(MediaEnded, match="end-to-end encrypted"):
            await otto.subscribe(next(iter(otto.room.producers)))

        async with player(endpoint_url(node, f"/whep/{ROOM}"), node.token("tv", ROOM)):
            room = node.node.plane.sessions.rooms[ROOM]
            assert [len(producer.consumers) for producer in room.media.producers] == [2, 2]  # Max and Eve
            assert caplog.text.count("skips the end-to-end encrypted producer") == 2


async def test_livekit_subscriber_switches_between_the_spatial_layers_of_encrypted_vp9(node: RunningNode) -> None:
    """LiveKit leaves no byte of a VP9 frame in the clear."""
    async with python_client() as lena, python_client(True) as max:
        await asyncio.gather(
            join(max, node, "max", sharedKey="a secret"), join(lena, node, "lena", sharedKey="a secret")
        )
        await lena.run("simulcast", "VP9", "L3T3_KEY")
        await max.receives("lena", "video")
        for quality, height in (("MEDIUM", 270), ("LOW", 136)):
            await max.run("quality", "lena", quality)
            await max.sees_height("lena", height)
        (camera,) = node.node.plane.sessions.rooms[ROOM].media.producers
        assert (camera.info.codec, camera.info.encrypted) == ("VP9", True)


@pytest.mark.parametrize("encryption", [Encryption.GCM, Encryption.CUSTOM], ids=["GCM", "CUSTOM"])
@pytest.mark.parametrize("is_offer_first", [False, True])
async def test_livekit_track_is_marked_as_encrypted_in_either_order_of_sdp_offer_and_add_track(
    node: RunningNode, encryption: Encryption.Type, is_offer_first: bool
) -> None:
    async with joined(node, node.token("bob", ROOM)) as bob, joined(node, node.token("ann", ROOM)) as ann:
        if is_offer_first:
            await send_offer(ann, "secret")
        await send(ann, add_track={"cid": "secret", "encryption": encryption})
        if not is_offer_first:
            await send_offer(ann, "secret")
        assert (await receive(ann, "track_published")).track_published.track.encryption == encryption
        update = await receive(bob, "update", lambda message: any(who.tracks for who in message.update.participants))
        assert update.update.participants[0].tracks[0].encryption == encryption


async def test_livekit_track_without_add_track_is_not_matched_to_the_add_track_request_of_another(
    node: RunningNode,
) -> None:
    async with joined(node, node.token("ann", ROOM)) as ann:
        await send(ann, add_track={"cid": "clear"})
        await send_offer(ann, "secret", "clear")
        await receive(ann, "answer")
        assert published_mids(node) == ["1"]


async def test_livekit_track_without_add_track_is_not_forwarded_in_the_sdp_section_of_an_earlier_track(
    node: RunningNode,
) -> None:
    async with joined(node, node.token("ann", ROOM)) as ann:
        await send(ann, add_track={"cid": "clear"})
        for track_id, mids in (("clear", ["0"]), ("clear", ["0"]), ("secret", [])):
            await send_offer(ann, track_id)
            await receive(ann, "answer")
            assert published_mids(node) == mids
