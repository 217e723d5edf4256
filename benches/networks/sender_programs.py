"""Senders of impaired_senders.py that are Python programs. Each sends video until it is ended.

python -m benches.networks.sender_programs ffmpeg WHIP_URL CLIP
python -m benches.networks.sender_programs python URL TOKEN ROOM
"""

import asyncio
import sys
import time
from fractions import Fraction
from itertools import cycle
from pathlib import Path
from tempfile import mkdtemp

import av
from aiortc import VideoStreamTrack

from benches.networks.sender_clips import ENCODED_FRAME_RATE, draw_frames
from harness.rtc.encoder import write_certificate
from palaver.client import connect


class ClipTrack(VideoStreamTrack):
    """Video of 360 lines at aiortc's frame rate."""

    def __init__(self) -> None:
        super().__init__()
        self._frames = cycle(draw_frames(360, 30))

    async def recv(self) -> av.VideoFrame:
        frame = next(self._frames)
        frame.pts, frame.time_base = await self.next_timestamp()
        return frame


async def send_with_python_client(url: str, token: str, room_name: str) -> None:
    async with connect(url, token) as client:
        room = await client.join(room_name)
        if room.call == "p2p":
            (viewer,) = room.peers
            await client.call_peer(viewer, [ClipTrack()])
        else:
            await client.publish(ClipTrack())
        async for _ in client.events():
            pass


def send_with_ffmpeg(url: str, clip: str) -> None:
    """Repeat a clip with the WHIP muxer of PyAV's FFmpeg. The program on the PATH may be 8.0, which resends no packets."""
    certificate = write_certificate(Path(mkdtemp(dir=Path(clip).parent)))
    with av.open(clip) as source, av.open(url, "w", format="whip", options=certificate) as output:
        stream = output.add_stream_from_template(source.streams.video[0])
        frames = [(bytes(packet), packet.is_keyframe) for packet in source.demux() if packet.size]
        output.start_encoding()
        began = time.monotonic()
        for number, (data, is_keyframe) in enumerate(cycle(frames)):
            time.sleep(max(0, began + number / ENCODED_FRAME_RATE - time.monotonic()))
            packet = av.Packet(data)
            packet.stream, packet.is_keyframe = stream, is_keyframe
            packet.time_base = Fraction(1, ENCODED_FRAME_RATE)
            packet.pts = packet.dts = number
            output.mux(packet)


if __name__ == "__main__":
    if sys.argv[1] == "ffmpeg":
        send_with_ffmpeg(*sys.argv[2:])
    else:
        asyncio.run(send_with_python_client(*sys.argv[2:]))
