import asyncio
import sys

from palaver.client import connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        room = await client.join("garden")
        for producer in list(room.producers.values()):
            subscription = await client.subscribe(producer.id)
            frame = await subscription.track.recv()
            print(room.peers[producer.peer].identity, producer.source, frame)
            await subscription.close()


asyncio.run(main())
