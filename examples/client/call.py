import asyncio
import sys
from contextlib import suppress

from palaver.client import TestPicture, connect


async def main(token: str) -> None:
    async with connect("ws://127.0.0.1:7880/v1", token) as client:
        room = await client.join("garden")
        print("here:", [peer.identity for peer in room.peers.values()])
        await client.publish(TestPicture())
        async for event in client.events():
            print(event.name, event.params)
            if event.name == "producerAdded":
                subscription = await client.subscribe(event.params["id"])
                frame = await subscription.track.recv()
                print("first frame", frame)


with suppress(KeyboardInterrupt):
    asyncio.run(main(sys.argv[1]))
