import asyncio
import sys

from palaver.client import connect


async def token() -> str:
    return sys.argv[1]  # ask your own server for a new one here


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", token) as client:
        await client.join("garden")
        print("joined: now stop the node, and start it again")
        async for event in client.events():
            if event.name in ("reconnecting", "resumed", "rejoined"):
                print(event)
            if event.name in ("resumed", "rejoined"):
                break


asyncio.run(main())
