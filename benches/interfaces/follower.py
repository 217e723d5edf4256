"""Participant with the Python client, which obeys a JSON array on each line of its input, and prints a line when it is done.

follower.mjs does the same with the TypeScript client.
"""

import asyncio
import json
import sys

from palaver.client import connect

COUNTED_EVENTS = ("message", "peerJoined", "peerLeft")


async def main() -> None:
    events = asyncio.Semaphore(0)
    while line := await asyncio.to_thread(sys.stdin.readline):
        match json.loads(line):
            case ["join", url, token, room]:
                client = await connect(url, token)
                await client.join(room)
                for name in COUNTED_EVENTS:
                    client.on(name, lambda _: events.release())
            case ["receive", count]:
                for _ in range(count):
                    await events.acquire()
            case ["send", count, data, peer]:
                await asyncio.gather(*(client.say(data, to=[peer]) for _ in range(count)))
            case ["leave"]:
                await client.leave()
        print(flush=True)


if __name__ == "__main__":
    asyncio.run(main())
