import asyncio
import sys

from palaver.client import connect


async def main() -> None:
    async with connect("ws://127.0.0.1:7880/v1", sys.argv[1]) as client:
        await client.join("garden")
        await client.say("hello", keep=True)
        await client.call("updatePeer", attributes={"hand": "raised"})
        async for event in client.events():
            if event.name == "message":
                print(event["topic"], event["data"])
                break


asyncio.run(main())
