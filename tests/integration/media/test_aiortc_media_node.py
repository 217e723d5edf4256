"""Behaviour specific to the aiortc media node, which transcodes and closes connections slowly."""

import asyncio

from aiortc import RTCRtpReceiver, RTCSessionDescription

from harness.rtc.media import Peer, connected_peers, send_video
from palaver.rtc.patterns import TestPicture


async def test_aiortc_media_node_transcodes_video_of_odd_dimensions_for_h264_and_vp8_subscribers() -> None:
    async with connected_peers("alice", "bob", "carol") as (node, (alice, *viewers)):
        await alice.publish(screen=TestPicture(width=321, height=241, fps=30))
        sinks = []
        for viewer, codec in zip(viewers, ("H264", "VP8"), strict=True):
            codecs = RTCRtpReceiver.getCapabilities("video").codecs
            transceiver = viewer.receiving.addTransceiver("video", "recvonly")
            transceiver.setCodecPreferences([each for each in codecs if each.name == codec])
            node.consume(viewer.recv, codec, "screen", "video", False)
            sinks.append(viewer.sink((await viewer.offer(viewer.recv)).consumers[codec]))
        for sink in sinks:
            await sink.wait_for_frames(10)
            assert (sink.last.width, sink.last.height) == (320, 240)


async def test_aiortc_media_node_accepts_a_new_peer_connection_while_the_previous_one_is_closing() -> None:
    async with connected_peers("alice", "bob") as (node, (alice, bob)):
        sink = await send_video(alice, bob)
        again = Peer(node, "alice")
        again.sending.addTransceiver(TestPicture(), "sendonly")
        await again.sending.setLocalDescription(await again.sending.createOffer())
        ending = node._transports[alice.send].connection
        closing = asyncio.ensure_future(ending._pc.close())
        await asyncio.sleep(0)
        answer = await node.accept_offer(alice.send, "send", again.sending.localDescription.sdp)
        await again.sending.setRemoteDescription(RTCSessionDescription(answer.sdp, "answer"))
        await sink.wait_for_frames(10)
        await closing
        await again.close()
