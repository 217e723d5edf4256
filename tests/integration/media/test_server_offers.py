"""A client that receives media by answering offers of the media node over its WebSocket."""

from aiortc import RTCPeerConnection, RTCSessionDescription

from harness.clients.barrier import catch_up
from harness.rtc.media import LOOPBACK, Sink, wait_until_connected
from harness.rtc.media_room import room_with_clients
from palaver.client import Client
from palaver.rtc import peer_connection
from palaver.rtc.patterns import TestPicture


async def test_client_receives_media_by_answering_a_server_offer() -> None:
    async with room_with_clients("alice", "bob", media={"engine": "native"}) as (_, (alice, bob)):
        pc = peer_connection(addresses=LOOPBACK)
        await answer_offer(bob, pc)
        await wait_until_connected(pc)
        camera = await alice.publish(TestPicture())
        await catch_up(bob)
        await bob.call("createConsumer", id="c", producer=camera.id, transport="offered", paused=False)
        mid = (await answer_offer(bob, pc))["c"]
        transceiver = next(each for each in pc.getTransceivers() if each.mid == mid)
        await Sink(transceiver.receiver.track).wait_for_frames()
        await pc.close()


async def answer_offer(client: Client, pc: RTCPeerConnection) -> dict[str, str]:
    """Request an offer of the media node, answer it, and return the sections of the consumers."""
    offer = await client.call("requestOffer", transport="offered")
    await pc.setRemoteDescription(RTCSessionDescription(offer["sdp"], "offer"))
    await pc.setLocalDescription(await pc.createAnswer())
    answer = {"sdp": pc.localDescription.sdp, "generation": offer["generation"]}
    await client.call("sdpAnswer", transport="offered", **answer)
    consumers: dict[str, str] = offer.get("consumers", {})
    return consumers
