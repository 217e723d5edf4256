"""Viewer of impaired_calls.py with the Python client, which receives all videos of a room without decoding them.

    python -m benches.networks.impaired_viewer URL TOKEN ROOM

The program answers each line of stdin with a `Sample` as JSON, and ends with stdin. All frames have the height 0.
"""

import asyncio
import json
import sys
import time

from palaver.client import Client, connect


async def record_frames(client: Client, producer: str, frames: list[tuple[float, int]]) -> None:
    subscription = await client.subscribe(producer)
    while True:
        await subscription.track.recv()
        frames.append((time.time(), 0))


async def watch(url: str, token: str, room: str) -> None:
    async with connect(url, token, decode=False) as client, asyncio.TaskGroup() as group:
        joined = await client.join(room)
        videos: dict[str, list[tuple[float, int]]] = {producer: [] for producer in joined.producers}
        tasks = [group.create_task(record_frames(client, producer, frames)) for producer, frames in videos.items()]
        while await asyncio.to_thread(sys.stdin.readline):
            print(json.dumps({"time": time.time(), "videos": list(videos.values())}), flush=True)
        for task in tasks:
            task.cancel()


if __name__ == "__main__":
    asyncio.run(watch(*sys.argv[1:]))
