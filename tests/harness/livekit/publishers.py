"""Many video publishers with LiveKit's Python SDK in one process, which takes commands like python_sdk.py."""

import asyncio

import numpy as np
from livekit import rtc

from harness.livekit.python_sdk import Participant, main

WIDTH, HEIGHT = 320, 180
NOISY_LINES = 16


async def _film_noise(source: rtc.VideoSource) -> None:
    """Capture 10 frames a second with a strip of noise, which fills the bitrate at little cost for the encoder."""
    random, picture = np.random.default_rng(1), np.full((HEIGHT * 3 // 2, WIDTH), 128, np.uint8)
    while True:
        picture[:NOISY_LINES] = random.integers(96, 160, (NOISY_LINES, WIDTH))
        source.capture_frame(rtc.VideoFrame(WIDTH, HEIGHT, rtc.VideoBufferType.I420, picture.tobytes()))
        await asyncio.sleep(0.1)


class Publishers(Participant):
    def __init__(self) -> None:
        super().__init__()
        self._rooms: list[rtc.Room] = []

    async def add_publishers(self, url: str, tokens: list[str]) -> None:
        """Join with each token, and publish a camera. All options have their defaults."""
        source = rtc.VideoSource(WIDTH, HEIGHT)

        async def publish(token: str) -> rtc.Room:
            room = rtc.Room()
            await room.connect(url, token)
            await room.local_participant.publish_track(rtc.LocalVideoTrack.create_video_track("camera", source))
            return room

        self._rooms += await asyncio.gather(*map(publish, tokens))
        self._start(_film_noise(source))

    async def uplinks(self) -> list[dict[str, float]]:
        """Return each publisher's number of sent frames, and its bandwidth estimate in bits per second."""
        uplinks = []
        for room in self._rooms:
            entries = (await room.get_rtc_stats()).publisher_stats
            frames = sum(entry.outbound_rtp.outbound.frames_sent for entry in entries)
            estimates = (entry.candidate_pair.candidate_pair.available_outgoing_bitrate for entry in entries)
            uplinks.append({"frames": frames, "estimate": max(estimates, default=0)})
        return uplinks


if __name__ == "__main__":
    asyncio.run(main(Publishers))
