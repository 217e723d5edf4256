"""Programs of a user of the wheel. They import only Palaver, so that they run in the environment of the installed wheel.

python -P wheel_user.py call URL TOKEN TOKEN   # prints the numbers of five decoded pictures, and the pitch that was heard
python -P wheel_user.py broadcast TEXT         # prints the text as a second member received it
python -P wheel_user.py import                 # imports every module, and prints their names
"""

import asyncio
import importlib
import json
import pkgutil
import sys
from itertools import pairwise
from typing import Any

import palaver

LOOPBACK = ("127.0.0.1",)
TONE_HERTZ = 440
LOUD_SAMPLE = 1_000
"""Amplitude above which a frame counts as sound. The tone has 3,277."""


async def watch(track: Any) -> list[int]:
    """Return the numbers that five frames of a test picture show."""
    from palaver.rtc.patterns import read_number

    return [read_number(await track.recv()) for _ in range(5)]


async def listen(track: Any) -> float:
    """Return the median pitch of 25 loud frames, in hertz."""
    pitches: list[float] = []
    while len(pitches) < 25:
        frame = await track.recv()
        left = memoryview(bytes(frame.planes[0])).cast("h")[: 2 * frame.samples : 2]
        if max(left) > LOUD_SAMPLE:
            periods = sum((before < 0) != (after < 0) for before, after in pairwise(left)) / 2
            pitches.append(periods * frame.sample_rate / frame.samples)
    return sorted(pitches)[len(pitches) // 2]


async def call(url: str, sender_token: str, receiver_token: str) -> dict[str, object]:
    from palaver.client import connect
    from palaver.rtc.patterns import TestPicture, TestTone

    async with (
        connect(url, sender_token, addresses=LOOPBACK) as sender,
        connect(url, receiver_token, addresses=LOOPBACK) as receiver,
    ):
        await sender.join("call")
        camera, microphone = await sender.publish(TestPicture()), await sender.publish(TestTone(TONE_HERTZ))
        await receiver.join("call")
        video, audio = await receiver.subscribe(camera.id), await receiver.subscribe(microphone.id)
        pictures, hertz = await asyncio.gather(watch(video.track), listen(audio.track))
    return {"pictures": pictures, "hertz": hertz}


async def broadcast(text: str) -> str:
    from palaver.core import AsyncCluster, BroadcastReceived

    async with AsyncCluster("127.0.0.1:0") as reader, AsyncCluster("127.0.0.1:0", seeds=[reader.address]) as origin:
        await origin.broadcast(text.encode())
        async for event in reader:
            if isinstance(event, BroadcastReceived):
                return event.payload.decode()
    raise RuntimeError("the reader has ended without a broadcast")


async def import_modules() -> list[str]:
    names = [module.name for module in pkgutil.walk_packages(palaver.__path__, "palaver.")]
    # Only pytest imports the plugin, so the wheel does not depend on pytest.
    names = [name for name in names if not name.endswith(("__main__", ".pytest_plugin"))]
    for name in names:
        importlib.import_module(name)
    return names


if __name__ == "__main__":
    programs: dict[str, Any] = {"call": call, "broadcast": broadcast, "import": import_modules}
    print(json.dumps(asyncio.run(programs[sys.argv[1]](*sys.argv[2:]))))
