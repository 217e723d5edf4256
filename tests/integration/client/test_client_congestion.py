"""Congestion on the link of a Python client, which sends receiver reports and REMB but no transport-wide feedback."""

import asyncio
from contextlib import AsyncExitStack, closing
from fractions import Fraction

import pytest
from aiortc import MediaStreamTrack
from av import Packet

from harness.clients.barrier import catch_up
from harness.networks import shaped_link
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.process import serving_process
from harness.suite.waiting import wait_until
from palaver.client import connect

pytestmark = [
    needs_hosts(),
    pytest.mark.skipif(shaped_link.missing_requirement() is not None, reason="no shaped links"),
    pytest.mark.shaped_link,
]
NODE, PUBLISHER, VIEWER = 1, 2, 3
GATEWAY_PORT = 7880
FPS = 20


class EncodedCamera(MediaStreamTrack):
    """VP8 frames of 160 kbit/s with two key frames a second. The frames cost no encoding, and cannot be decoded."""

    kind = "video"

    def __init__(self):
        super().__init__()
        self._frames = 0
        self._start = None

    async def recv(self):
        now = asyncio.get_running_loop().time()
        self._start = self._start or now
        await asyncio.sleep(self._start + self._frames / FPS - now)
        is_delta = self._frames % (FPS // 2) > 0
        packet = Packet(bytes([is_delta]) + bytes(999))
        packet.pts, packet.time_base = self._frames, Fraction(1, FPS)
        self._frames += 1
        return packet


@pytest.mark.soak
async def test_eight_cameras_have_their_full_frame_rate_within_twenty_seconds_after_congestion(tmp_path):
    async with AsyncExitStack() as stack:
        network = stack.enter_context(closing(HostNetwork()))
        network.add(NODE)
        network.add(PUBLISHER)
        link = network.add_shaped(VIEWER)
        flags = ("--port", str(GATEWAY_PORT), "--set", "gateway.host=0.0.0.0", "--set", "media.embedded=true")
        flags += ("--set", "media.engine=native")
        node = stack.enter_context(serving_process(tmp_path, "", *flags, before=network.command(NODE)))
        url = f"ws://{network.address(NODE)}:{GATEWAY_PORT}/v1"
        cameras = []
        with network.inside(PUBLISHER):
            for number in range(8):
                publisher = await stack.enter_async_context(connect(url, node.token(f"camera{number}")))
                await publisher.join("garden", call="node")
                cameras.append(await publisher.publish(EncodedCamera()))
        # Congestion can make the client reconnect, and its new sockets must be on the same host.
        stack.enter_context(network.inside(VIEWER))
        viewer = await stack.enter_async_context(connect(url, node.token("viewer"), decode=False))
        await viewer.join("garden")
        received = [0] * len(cameras)

        async def count_frames(number):
            await catch_up(viewer)
            subscription = await viewer.subscribe(cameras[number].id)
            while True:
                await subscription.track.recv()
                received[number] += 1

        for number in range(len(cameras)):
            stack.callback(asyncio.create_task(count_frames(number)).cancel)
        await wait_until(lambda: all(received), "frames of all cameras")

        async def count_complete_cameras(seconds):
            """Return how many cameras arrive at their full frame rate while the first one sends `seconds` of video."""
            before, last = received.copy(), cameras[0].frames + seconds * FPS
            await wait_until(lambda: cameras[0].frames >= last)
            return sum(new - old >= 0.85 * seconds * FPS for new, old in zip(received, before, strict=True))

        async def count_seconds_until_complete():
            for second in range(21):
                if await count_complete_cameras(1) == len(cameras):
                    return second
            pytest.fail("some cameras lack frames after 20 s")

        await count_seconds_until_complete()
        link.shape(round_trip_ms=40, kbit=300)
        assert await count_complete_cameras(8) <= 2
        link.shape(round_trip_ms=40)
        print(f"all cameras are complete after {await count_seconds_until_complete()} s")
        assert await count_complete_cameras(5) == len(cameras)
