import asyncio
import sys

from aiortc import VideoStreamTrack
from av import VideoFrame

from palaver.client import connect


class Dawn(VideoStreamTrack):
    brightness = 0

    async def recv(self) -> VideoFrame:
        self.brightness = (self.brightness + 1) % 256
        frame = VideoFrame(320, 180, "gray")
        frame.planes[0].update(bytes([self.brightness]) * frame.planes[0].buffer_size)
        frame.pts, frame.time_base = await self.next_timestamp()
        return frame.reformat(format="yuv420p")


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        await client.join("garden")
        camera = await client.publish(Dawn())
        while camera.frames < 30:
            await asyncio.sleep(0.1)
        await camera.pause()
        print("paused after", camera.frames, "frames")


asyncio.run(main())
