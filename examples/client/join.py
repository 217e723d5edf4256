import asyncio
import sys

from palaver.client import connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        room = await client.join("garden", name="Ada")
        print("here:", [peer.identity for peer in room.peers.values()])
        async for event in client.events():
            print(event.name, dict(event.params))
            if event.name == "peerLeft":
                break


asyncio.run(main())
