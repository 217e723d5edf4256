"""Program that stays in a call without requests of its own. Runs with the client of any release.

    python listener.py URL TOKEN ROOM

The program prints `in` after joining, and then the number of speakers whenever they are announced.
"""

import asyncio
import sys

from palaver.client import connect


async def listen(url: str, token: str, room: str) -> None:
    async with connect(url, token) as client:
        client.on("activeSpeakers", lambda event: print(len(event["peers"]), flush=True))
        await client.join(room)
        print("in", flush=True)
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(listen(*sys.argv[1:]))
