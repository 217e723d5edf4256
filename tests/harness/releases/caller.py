"""Program that sends requests continuously during a call, to test updates between releases. Runs with the client of any
release.

    python caller.py URL TOKEN ROOM

It prints `in` after joining, and its statistics as JSON after SIGTERM.
"""

import asyncio
import json
import signal
import sys
import time

from palaver.client import RequestRefused, SessionLost, connect

REQUEST_INTERVAL_SECONDS = 0.05


async def call(url: str, token: str, room: str) -> None:
    over = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, over.set)
    asked, afresh, longest = 0, 0, 0.0
    refused: list[str] = []
    began = time.monotonic()
    async with connect(url, token) as client:
        await client.join(room)
        joined = time.monotonic() - began
        print("in", flush=True)
        while not over.is_set():
            began = time.monotonic()
            try:
                await client.call("roomInfo", seconds=60)
                asked += 1
            except SessionLost:
                afresh += 1
            except RequestRefused as error:
                refused.append(error.reason)
            longest = max(longest, time.monotonic() - began)
            await asyncio.sleep(REQUEST_INTERVAL_SECONDS)
    met = {"joined": joined, "asked": asked, "afresh": afresh, "refused": refused, "longest": longest}
    print(json.dumps(met), flush=True)


if __name__ == "__main__":
    asyncio.run(call(*sys.argv[1:]))
